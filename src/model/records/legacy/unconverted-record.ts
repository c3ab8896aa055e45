/**
 * A record without a value is a write of the legacy object model that the migration did not convert: one that
 * reached only a minority of the replicas, or one that a recovery took from a replica that had missed the conversion.
 */
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import type { LiveRecord } from '../../../common/domain/registers/stored-object.ts';

export function isUnconverted({ value }: LiveRecord): boolean {
  return value === undefined;
}

/** @throws DhtError DHT_ERR_DATA_DAMAGED if the record is unconverted. */
export function requireValue({ value }: LiveRecord): string {
  if (value === undefined) throw new DhtError('DHT_ERR_DATA_DAMAGED', 'The record has the format of release 0.2.');
  return value;
}
