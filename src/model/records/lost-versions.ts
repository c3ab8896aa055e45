/**
 * Stands in for versions whose record is lost, so that listings can show them and a write can replace them. Only the
 * size of a single-part object and the time of the last change are known. Source: protocol#lost-records.
 */
import { formatBallot, getBallotWallMs } from '../../common/domain/ballot.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import { NO_PROTECTION, type Version } from './object-version.ts';
import { EMPTY_HEAD, type Head } from './records.ts';
import { formatVersionId, NULL_VERSION_ID, toSeq, type Seq } from './seq.ts';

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
    content: { size: lost.body.size, etag: '', checksum: null, encryption: null, data: { kind: 'body' } },
    metadata: { contentType: '', user: [], headers: {} },
    protection: NO_PROTECTION,
  };
}
