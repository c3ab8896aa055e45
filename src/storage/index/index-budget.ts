/**
 * Usage is estimated from the index structures rather than process statistics, so it is cheap, deterministic in
 * simulation and independent of garbage collection. The overhead factors come from `test/bench/index-memory-bench.ts`.
 */
import type { KeyIndex } from './key-index.ts';
import type { NameIndex } from './name-index.ts';
import type { WorkIndex } from './work-index.ts';

/** Overhead factors: bytes of process memory per byte of the key index and of the name index. */
const ENTRY_FACTOR = 1.1;
const NAME_FACTOR = 1.3;

interface Indexes {
  readonly index: KeyIndex;
  readonly names: NameIndex;
  readonly work?: WorkIndex;
}

export function estimateIndexBytes({ index, names, work }: Indexes): number {
  return Math.ceil(ENTRY_FACTOR * index.allocatedBytes + NAME_FACTOR * (names.bytes + (work?.names.bytes ?? 0)));
}

/** Fractions of the budget from which deleted names get no trailers (name-trailer.ts), and lose those they have. */
const TRAILER_RATIO = 0.7;
const TRAILER_EVICTION_RATIO = 0.72;

export type TrailerPolicy = 'add' | 'keep' | 'evict';

/** Trailers only speed up listings, so they must not be what fills the index. */
export function getTrailerPolicy(indexes: Indexes, budgetBytes: number): TrailerPolicy {
  const usedBytes = estimateIndexBytes(indexes);
  if (usedBytes < TRAILER_RATIO * budgetBytes) return 'add';
  return usedBytes < TRAILER_EVICTION_RATIO * budgetBytes ? 'keep' : 'evict';
}
