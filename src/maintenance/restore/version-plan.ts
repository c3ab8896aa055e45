/**
 * Decides which versions a key has after its registers were merged from snapshots of different times. Pure.
 * Source: protocol#snapshot-restore.
 */
import { NULL_VERSION_ID, type Seq } from '../../model/records/seq.ts';

export interface VersionFacts {
  readonly seq: Seq;
  readonly prev: Seq | null;
  readonly id: string;
  /** The version of the head that holds it, or on whose behalf its row was written. */
  readonly stamp: Seq;
  /** It may have been committed after the first snapshot. */
  readonly isRecent: boolean;
  /** False only for a recent multipart object of which no snapshot has the upload, the manifest or some part. */
  readonly isComplete: boolean;
}

export interface MergedKey<V extends VersionFacts> {
  readonly current: V | null;
  readonly nullSeq: Seq | null;
  readonly rows: readonly V[];
  /** The current versions of the heads that lost the merge. Some were never chosen, or were deleted later. */
  readonly salvaged: readonly V[];
  /** The newest of those heads that had no versions, or was a tombstone. */
  readonly deletedSeq?: Seq | undefined;
}

/** Returns the versions to keep, newest first. The first one is current. */
export function selectVersions<V extends VersionFacts>(key: MergedKey<V>): V[] {
  const { current, nullSeq, rows } = key;
  if (current === null) return [];
  // Of several heads with one version, the last has its latest tags and locks.
  const salvaged = key.salvaged.toSorted((a, b) => compareDescending(a.stamp, b.stamp));
  const stored = new Set(rows);
  const isReplacedNull = ({ id, seq }: V): boolean => id === NULL_VERSION_ID && seq !== nullSeq;
  const skipsRow = ({ seq, prev }: V): boolean =>
    rows.some((row) => row.seq < seq && row.seq > (prev ?? '') && !isReplacedNull(row));
  const chain = [current];
  let newer = current;
  for (const version of [...rows, ...salvaged].sort(compareNewestFirst)) {
    // `prev` skips the versions that were destroyed or never chosen.
    if (newer.prev === null || version.seq > newer.prev) continue;
    if (isReplacedNull(version)) continue;
    // If it became noncurrent before the first snapshot, it had a row. Without one, it was deleted.
    if (!stored.has(version) && !newer.isRecent) continue;
    // A proposal that was never chosen can skip a version that was. Only a successor's `prev` proves otherwise.
    if (!stored.has(version) && version.seq !== newer.prev && skipsRow(version)) continue;
    chain.push(version);
    newer = version;
  }
  const kept = chain.filter(({ isComplete }) => isComplete);
  if (current.isComplete || current.id !== NULL_VERSION_ID) return kept;
  // Deleting a current null version leaves no tombstone in a row, only a later head with an older version or none.
  const wasDeleted = ({ seq }: V): boolean =>
    seq < (key.deletedSeq ?? '') ||
    salvaged.some((head) => head.id !== NULL_VERSION_ID && head.seq < seq && head.stamp > seq);
  // The write that replaced the null version is lost, so the key gets its previous value back.
  const [replaced] = salvaged
    .filter(({ id, seq, isComplete }) => id === NULL_VERSION_ID && isComplete && seq < current.seq)
    .sort(compareNewestFirst);
  const isRestored = replaced !== undefined && replaced.seq > (kept[0]?.seq ?? '') && !wasDeleted(replaced);
  return isRestored ? [replaced, ...kept] : kept;
}

function compareNewestFirst(a: VersionFacts, b: VersionFacts): number {
  return compareDescending(a.seq, b.seq);
}

function compareDescending(a: Seq, b: Seq): number {
  return a === b ? 0 : a < b ? 1 : -1;
}
