/**
 * Enforces the memory budget of the index. At 80% of the budget, new keys from clients are rejected. At 100%, new keys
 * from replication are rejected too. Overwrites, deletes, reads and log replay are never limited. A write that frees
 * space may add keys, such as tombstones, beyond the budget, up to a reserve that keeps the process from running out of
 * memory.
 *
 * Usage is estimated from the index structures rather than process statistics, so it is cheap, deterministic in
 * simulation and independent of garbage collection. The overhead factors come from `test/bench/index-memory-bench.ts`.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Log } from '../../common/ports/log.ts';
import type { KeyIndex } from './key-index.ts';
import type { NameIndex } from './name-index.ts';
import type { WorkIndex } from './work-index.ts';
import type { WriteOrigin } from '../register-store.ts';

export interface IndexMemory {
  readonly usedBytes: number;
  readonly budgetBytes: number;
  /** Whether new keys from clients are rejected. */
  readonly isFull: boolean;
}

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

/** Fractions of the budget at which new keys from clients are rejected, and accepted again (hysteresis). */
export const INDEX_FULL_RATIO = 0.8;
const RESUME_RATIO = 0.78;
/** Fractions of the budget from which deleted names get no trailers (name-trailer.ts), and lose those they have. */
const TRAILER_RATIO = 0.7;
const TRAILER_EVICTION_RATIO = 0.72;
const MIB = 2 ** 20;
/** The reserve for writes that free space, as a fraction of the budget. The minimum holds about 100,000 keys. */
const RESERVE_RATIO = 0.1;
const MIN_RESERVE_BYTES = 16 * MIB;

export type TrailerPolicy = 'add' | 'keep' | 'evict';

/** Trailers only speed up listings, so they must not be what fills the index. */
export function getTrailerPolicy(indexes: Indexes, budgetBytes: number): TrailerPolicy {
  const usedBytes = estimateIndexBytes(indexes);
  if (usedBytes < TRAILER_RATIO * budgetBytes) return 'add';
  return usedBytes < TRAILER_EVICTION_RATIO * budgetBytes ? 'keep' : 'evict';
}

export class IndexBudget {
  readonly #indexes: Indexes;
  readonly #budgetBytes: number;
  readonly #reserveLimitBytes: number;
  readonly #log: Log;
  #isFull = false;

  constructor(indexes: Indexes, budgetBytes: number, log: Log) {
    this.#indexes = indexes;
    this.#budgetBytes = budgetBytes;
    // The index can start above its budget, for example after the budget was lowered. Deletes must still work then.
    this.#reserveLimitBytes =
      Math.max(budgetBytes, this.#usedBytes) + Math.max(MIN_RESERVE_BYTES, RESERVE_RATIO * budgetBytes);
    this.#log = log;
    this.update();
  }

  getUsage(): IndexMemory {
    return { usedBytes: this.#usedBytes, budgetBytes: this.#budgetBytes, isFull: this.#isFull };
  }

  /** Must be called after every index mutation. */
  update(): void {
    const isFull = this.#usedBytes >= (this.#isFull ? RESUME_RATIO : INDEX_FULL_RATIO) * this.#budgetBytes;
    if (isFull === this.#isFull) return;
    this.#isFull = isFull;
    if (isFull)
      this.#log.error(
        `Rejecting new keys: ${this.#describeUsage()}. Increase the node's memory, add nodes, or delete objects`,
      );
    else this.#log.info('Index memory is available; accepting new keys again');
  }

  /** Returns DHT_ERR_INDEX_FULL if a write of this key from `source` must be rejected, otherwise null. */
  checkCapacity(key: ObjectKey, source: WriteOrigin): DhtError | null {
    const isClient = source === 'client';
    const limitBytes = source === 'frees-space' ? this.#reserveLimitBytes : this.#budgetBytes;
    if (isClient ? !this.#isFull : this.#usedBytes < limitBytes) return null;
    const entry = this.#indexes.index.find(key);
    // An entry of kind 'none' holds only a Paxos promise. Accepting a value for it would still grow the name index.
    const isNew = entry === null || (isClient && entry.kind === 'none');
    return isNew ? new DhtError('DHT_ERR_INDEX_FULL', this.#describeUsage()) : null;
  }

  get #usedBytes(): number {
    return estimateIndexBytes(this.#indexes);
  }

  #describeUsage(): string {
    return (
      `the index uses ${Math.floor(this.#usedBytes / MIB)} MiB of its ${Math.floor(this.#budgetBytes / MIB)} ` +
      'MiB memory budget (--index-memory)'
    );
  }
}
