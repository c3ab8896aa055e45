/**
 * Decides when the log shrinks after deletes, and which segments it gives up. All functions are pure, and need only
 * totals per segment.
 *
 * Rejected alternative: compacting whenever the log is idle. Overwrites in bursts would then copy data that the next
 * burst replaces.
 *
 * Source: protocol#checkpoints.
 */

export interface SegmentCost {
  readonly bytes: number;
  /** Bytes that compacting the segment would append to the log. */
  readonly copyBytes: number;
}

/** Bytes copied per byte of debt, at most. A segment with under 3% of garbage therefore stays. */
const MAX_COPY_FACTOR = 32;
/** Up to this live fraction, a segment is cheap enough to compact whatever has caused its garbage. */
const CHEAP_LIVE_FRACTION = 1 / 4;
const MIN_DELETED_FRACTION = 1 / 4;
/** Deletes at a constant rate count as settled after 32 intervals. */
const SETTLED_FRACTION = 1 / 32;
/** 90 seconds outlast the pauses of a job that runs every minute, and leave three minutes for the compaction. */
const QUIET_INTERVALS = 6;

/** Returns the deleted bytes that justify a round, which reads an index of the given size. */
export function computeShrinkThreshold(segmentBytes: number, indexBytes: number): number {
  return MIN_DELETED_FRACTION * Math.max(segmentBytes, indexBytes);
}

/**
 * Returns whether deletes have subsided, given the deleted bytes at the start and end of an interval. Until then,
 * compaction would copy objects that are about to be deleted.
 */
export function haveDeletesSettled(startBytes: number, endBytes: number): boolean {
  return Math.abs(endBytes - startBytes) <= SETTLED_FRACTION * endBytes;
}

/** Returns whether the writes of an interval are negligible next to the deleted bytes. */
export function isLogQuiet(writtenBytes: number, deletedBytes: number): boolean {
  return writtenBytes <= SETTLED_FRACTION * deletedBytes;
}

/**
 * Returns whether a round that may copy more than it frees must wait. While writes continue, they would take the space
 * again, and ordinary compaction frees it with fewer copies.
 */
export function mustWaitForQuiet(deletedBytes: number, logBytes: number, quietIntervals: number): boolean {
  return deletedBytes < logBytes - deletedBytes && quietIntervals < QUIET_INTERVALS;
}

/** Returns the segments whose compaction frees `debtBytes` with the fewest copies, sparsest first. */
export function selectShrinkSegments<T extends SegmentCost>(segments: readonly T[], debtBytes: number): readonly T[] {
  const selected: T[] = [];
  let remainingBytes = debtBytes;
  for (const segment of segments.toSorted((a, b) => a.copyBytes * b.bytes - b.copyBytes * a.bytes)) {
    const { bytes, copyBytes } = segment;
    const gainBytes = bytes - copyBytes;
    const maxCopyBytes = Math.max(CHEAP_LIVE_FRACTION * bytes, MAX_COPY_FACTOR * Math.min(gainBytes, remainingBytes));
    if (copyBytes > maxCopyBytes) continue;
    selected.push(segment);
    remainingBytes -= gainBytes;
  }
  return selected;
}
