/**
 * Stands in for versions whose record is lost, so that listings can show them and a write can replace them. Only the
 * size of a single-part object and the time of the last change are known. A stand-in is stored only in a head, when a
 * version whose row is lost becomes current. Source: protocol#lost-records.
 */
import { formatBallot, getBallotWallMs } from '../../common/domain/registers/ballot.ts';
import type { LiveRecord } from '../../common/domain/registers/stored-object.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { RECORD_LOST } from '../../common/domain/registers/lost-record.ts';
import { NO_PROTECTION, type Version } from './object-version.ts';
import { EMPTY_HEAD, type Head } from './records.ts';
import { formatVersionId, NULL_VERSION_ID, toSeq, type Seq } from './seq.ts';

/** Part of the stored format: an upload without a manifest, which no read can mistake for data. */
const LOST_DATA = { kind: 'upload', uploadId: '', manifestId: '', partCount: 0 } as const;

export function isLostVersion(version: Version | null): boolean {
  const data = version?.kind === 'object' ? version.content.data : null;
  return data?.kind === LOST_DATA.kind && data.uploadId === LOST_DATA.uploadId;
}

/** @throws DhtError DHT_ERR_DATA_LOST for a stand-in. */
export function rejectLostVersion(version: Version | null): void {
  if (isLostVersion(version)) throw new DhtError(RECORD_LOST.code, RECORD_LOST.detail);
}

/** The version ID is exact only if the head has not changed since its current version was written. */
export function describeLostHead(lost: LiveRecord, isVersioned: boolean): Head {
  const version = describeLostVersion(lost, toSeq(lost.version), !isVersioned);
  const current = isVersioned ? version : lost.isHidden === true ? null : { ...version, prev: null };
  return { ...EMPTY_HEAD, current, revision: formatBallot(lost.version), hasAliases: isVersioned };
}

/** Its `prev` admits every older row. */
export function describeLostVersion(lost: LiveRecord, seq: Seq, isNull: boolean): Version {
  const identity = {
    seq,
    id: isNull ? NULL_VERSION_ID : formatVersionId(seq),
    prev: (BigInt(`0x${seq}`) - 1n).toString(16).padStart(seq.length, '0'),
    modifiedMs: getBallotWallMs(lost.version),
  };
  if (lost.isHidden === true) return { kind: 'delete-marker', ...identity };
  return {
    kind: 'object',
    ...identity,
    content: { size: lost.body.size, etag: '', checksum: null, encryption: null, data: LOST_DATA },
    metadata: { contentType: '', user: [], headers: {} },
    protection: NO_PROTECTION,
  };
}
