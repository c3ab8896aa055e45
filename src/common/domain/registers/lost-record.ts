/**
 * Placeholders for a record that cannot be read. They carry what the index knows about it: its version, its flags,
 * and its body. Their values are not JSON, so no release can mistake them for an object.
 *
 * A *corrupt copy* describes one replica, appears only in replies, and is never stored. A *lost record* means that no
 * replica can read the value. It is stored only when a rebalance must move it. Source: protocol#lost-records.
 */
import { getBallotWallMs, type Ballot } from './ballot.ts';
import { DhtError } from '../errors/error-catalog.ts';
import { describeEmptyBody, type LiveRecord, type ObjectRecord } from './stored-object.ts';

export const CORRUPT_COPY_VALUE = '\0corrupt';
const LOST_RECORD_VALUE = '\0lost';

export const RECORD_LOST = {
  code: 'DHT_ERR_DATA_LOST',
  detail: 'the metadata record is corrupt on every replica that has it',
} as const;

export const RECORD_UNAVAILABLE = {
  code: 'DHT_ERR_NO_QUORUM',
  detail: 'the metadata record is corrupt on every replica that is up',
} as const;

export class RecordLostError extends DhtError {
  readonly lostRecord: LiveRecord;

  constructor(lostRecord: LiveRecord) {
    super(RECORD_LOST.code, RECORD_LOST.detail);
    this.lostRecord = lostRecord;
  }
}

export function toCorruptCopy(placeholder: LiveRecord): LiveRecord {
  return { ...placeholder, value: CORRUPT_COPY_VALUE };
}

export function isCorruptCopy(record: ObjectRecord | null | undefined): boolean {
  return record?.kind === 'object' && record.value === CORRUPT_COPY_VALUE;
}

export function isLostRecord(record: ObjectRecord | null | undefined): boolean {
  return record?.kind === 'object' && record.value === LOST_RECORD_VALUE;
}

export function toLostRecord(corruptCopy: LiveRecord): LiveRecord {
  return { ...corruptCopy, value: LOST_RECORD_VALUE };
}

/** Returns a lost record of which only the version is known, so it may have had work. */
export function describeUnreadableRecord(version: Ballot): LiveRecord {
  const base = { version, ops: [], historyWatermark: version, createdMs: getBallotWallMs(version) };
  return {
    kind: 'object',
    ...base,
    body: describeEmptyBody(version),
    contentType: '',
    meta: [],
    value: LOST_RECORD_VALUE,
    hasWork: true,
  };
}

export function isDataLost(error: unknown): boolean {
  return error instanceof DhtError && error.code === 'DHT_ERR_DATA_LOST';
}

/** A rejection handler that turns lost data into null. */
export function ignoreLost(error: unknown): null {
  if (isDataLost(error)) return null;
  throw error;
}

/** A rejection handler that returns the lost record that a read found. */
export function getLostRecord(error: unknown): LiveRecord {
  if (error instanceof RecordLostError) return error.lostRecord;
  throw error;
}
