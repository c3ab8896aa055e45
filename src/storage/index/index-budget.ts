/**
 * Enforces the memory budget of the index. At 80% of the budget, new keys from clients are rejected. At 100%, new keys
 * from replication are rejected too. Overwrites, deletes, reads and log replay are never limited.
 *
 * Usage is estimated from the index structures rather than process statistics, so it is cheap, deterministic in
 * simulation and independent of garbage collection. The overhead factors come from `test/bench/index-memory-bench.ts`.
 */
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { Log } from '../../common/ports/log.ts';
import type { KeyIndex } from './key-index.ts';
import type { NameIndex } from './name-index.ts';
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

export function estimateIndexBytes({ index, names }: { readonly index: KeyIndex; readonly names: NameIndex }): number {
  return Math.ceil(ENTRY_FACTOR * index.allocatedBytes + NAME_FACTOR * names.bytes);
}

/** Fractions of the budget at which new keys from clients are rejected, and accepted again (hysteresis). */
const FULL_RATIO = 0.8;
const RESUME_RATIO = 0.78;
const MIB = 2 ** 20;

export class IndexBudget {
  readonly #index: KeyIndex;
  readonly #names: NameIndex;
  readonly #budgetBytes: number;
  readonly #log: Log;
  #isFull = false;

  constructor(
    { index, names }: { readonly index: KeyIndex; readonly names: NameIndex },
    budgetBytes: number,
    log: Log,
  ) {
    this.#index = index;
    this.#names = names;
    this.#budgetBytes = budgetBytes;
    this.#log = log;
    this.update();
  }

  getUsage(): IndexMemory {
    return { usedBytes: this.#usedBytes, budgetBytes: this.#budgetBytes, isFull: this.#isFull };
  }

  /** Must be called after every index mutation. */
  update(): void {
    const isFull = this.#usedBytes >= (this.#isFull ? RESUME_RATIO : FULL_RATIO) * this.#budgetBytes;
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
    if (isClient ? !this.#isFull : this.#usedBytes < this.#budgetBytes) return null;
    const entry = this.#index.find(key);
    // An entry of kind 'none' holds only a Paxos promise. Accepting a value for it would still grow the name index.
    const isNew = entry === null || (isClient && entry.kind === 'none');
    return isNew ? new DhtError('DHT_ERR_INDEX_FULL', this.#describeUsage()) : null;
  }

  get #usedBytes(): number {
    return estimateIndexBytes({ index: this.#index, names: this.#names });
  }

  #describeUsage(): string {
    return (
      `the index uses ${Math.floor(this.#usedBytes / MIB)} MiB of its ${Math.floor(this.#budgetBytes / MIB)} ` +
      'MiB memory budget (--index-memory)'
    );
  }
}
