/**
 * Decides which log segments are compacted, and when deletes start a round. All functions are pure, and need only
 * totals per segment.
 *
 * Rejected alternative: returning nearly all deleted bytes. After scattered deletes, that rewrites the whole log to
 * free space that nothing needs.
 *
 * Source: protocol#checkpoints; [LFS] "Segment cleaning policies".
 */

export interface SegmentCost {
  readonly bytes: number;
  /** Bytes that compacting the segment would append to the log. */
  readonly copyBytes: number;
}

export interface CompactionGoal {
  /** Segments with at most this live fraction are always compacted. */
  readonly minLiveFraction: number;
  /** The bytes that uploads lack. Denser segments are compacted only as far as that requires. */
  readonly shortfallBytes: number;
}

export interface PassCost extends SegmentCost {
  /** The copies and their index rows. */
  readonly requiredBytes: number;
}

export interface PassLimits extends CompactionGoal {
  /** What the copies of one pass should take at most, and what a single segment may take. */
  readonly preferredBytes: number;
  readonly maxBytes: number;
  /** What segments may cost beyond their size. Only a merge frees the index rows that their moves replace. */
  readonly overheadBytes: number;
}

export interface Pass<T> {
  readonly segments: readonly T[];
  /** Whether no selected segment has to wait for another pass. */
  readonly isLast: boolean;
}

/** No shortfall justifies more than 32 bytes of copies per freed byte. */
const MAX_LIVE_FRACTION = 0.97;
const MIN_DELETED_FRACTION = 1 / 4;
/** Deletes at a constant rate count as settled after 32 intervals. */
const SETTLED_FRACTION = 1 / 32;

/** Returns the segments to compact, sparsest first. */
export function selectSegments<T extends SegmentCost>(segments: readonly T[], goal: CompactionGoal): readonly T[] {
  let missingBytes = goal.shortfallBytes;
  return segments
    .toSorted((a, b) => getLiveFraction(a) - getLiveFraction(b))
    .filter((segment) => {
      if (getLiveFraction(segment) > (missingBytes > 0 ? MAX_LIVE_FRACTION : goal.minLiveFraction)) return false;
      missingBytes -= segment.bytes - segment.copyBytes;
      return true;
    });
}

/** Returns the segments to compact before the next checkpoint, which alone can free them. */
export function planPass<T extends PassCost>(candidates: readonly T[], limits: PassLimits): Pass<T> {
  let { overheadBytes } = limits;
  const selected = selectSegments(candidates, limits).filter(({ bytes, requiredBytes }) => {
    const lostBytes = requiredBytes - bytes;
    return lostBytes <= 0 || (overheadBytes -= lostBytes) >= 0;
  });
  let remainingBytes = Math.min(limits.preferredBytes, limits.maxBytes);
  const fitting = selected.filter(({ requiredBytes }) => (remainingBytes -= requiredBytes) >= 0);
  // Earlier releases wrote large segments on any volume.
  const segments =
    fitting.length > 0 ? fitting : selected.filter(({ requiredBytes }) => requiredBytes <= limits.maxBytes).slice(0, 1);
  return { segments, isLast: segments.length === selected.length };
}

/**
 * Returns the garbage that a shortfall would free in any case. It omits what stays in the densest segments, and the
 * index rows that moving the live records adds until a merge.
 */
export function estimateUsableGarbage(garbageBytes: number, logBytes: number, indexBytes: number): number {
  return Math.max(0, Math.floor(garbageBytes - (1 - MAX_LIVE_FRACTION) * logBytes - indexBytes));
}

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

function getLiveFraction({ bytes, copyBytes }: SegmentCost): number {
  return copyBytes / Math.max(1, bytes);
}
