/**
 * The memory that the index may take, and what happens near its end:
 *
 *   0 ------------------ 80 % ------------------------- 100 %
 *     everything is taken     no new names of clients         no new names at all: copies wait until there is room
 *
 * Replacements, deletes and reads always go on, and so does what a start finds: nothing is checked while the log is
 * read back.
 *
 * What the index takes is counted from its entries, not asked of the system: so it costs nothing, is the same in each
 * run of a seed, and doesn't jump with the garbage collector. The factors are measured:
 * `test/bench/index-memory-bench.ts`.
 */
import { DhtError } from '../../common/domain/error-catalogue.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { Log } from '../../common/ports/log.ts';
import type { KeyIndex } from './key-index.ts';
import type { NameIndex } from './name-index.ts';
import type { ObjectSource } from '../register-store.ts';

export interface IndexMemory {
  readonly usedBytes: number;
  readonly budgetBytes: number;
  /** New names of clients are refused. */
  readonly isFull: boolean;
}

/** Bytes of memory for each byte of the entries' pages, and of the names' blocks. */
const ENTRY_FACTOR = 1.1;
const NAME_FACTOR = 1.3;

/** Bytes of memory that the index takes. */
export function indexBytes({ index, names }: { readonly index: KeyIndex; readonly names: NameIndex }): number {
  return Math.ceil(ENTRY_FACTOR * index.allocatedBytes + NAME_FACTOR * names.bytes);
}

/** Part of the budget above which clients' new names are refused, and below which they are taken again. */
const FULL_PART = 0.8;
const ROOM_PART = 0.78;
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
    this.changed();
  }

  view(): IndexMemory {
    return { usedBytes: this.#usedBytes, budgetBytes: this.#budgetBytes, isFull: this.#isFull };
  }

  /** To be called after each change of the index. */
  changed(): void {
    const isFull = this.#usedBytes >= (this.#isFull ? ROOM_PART : FULL_PART) * this.#budgetBytes;
    if (isFull === this.#isFull) return;
    this.#isFull = isFull;
    if (isFull)
      this.#log.error(
        `New names are refused: ${this.#detail()}. Give the node more memory, add nodes, or delete objects`,
      );
    else this.#log.info('New names are taken again: the index has memory left');
  }

  /** Why no object from there is taken under this key; null: it is. */
  noRoom(key: ObjectKey, source: ObjectSource): DhtError | null {
    const isClient = source === 'client';
    if (isClient ? !this.#isFull : this.#usedBytes < this.#budgetBytes) return null;
    const entry = this.#index.find(key);
    // A register that is only promised has no name here yet.
    const isNew = entry === null || (isClient && entry.kind === 'none');
    return isNew ? new DhtError('DHT_ERR_INDEX_FULL', this.#detail()) : null;
  }

  get #usedBytes(): number {
    return indexBytes({ index: this.#index, names: this.#names });
  }

  #detail(): string {
    return (
      `the index takes ${Math.floor(this.#usedBytes / MIB)} of the ${Math.floor(this.#budgetBytes / MIB)} MiB of ` +
      'memory that it may have (--index-memory)'
    );
  }
}
