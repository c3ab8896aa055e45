/**
 * Keeps a longer, in-memory operation history for frequently written keys. A record stores only its last MAX_OP_HISTORY
 * operations, which may be too few for a client retry to find its earlier result. This history is lost on restart, and
 * the least recently written keys are evicted first.
 */
import { MAX_OP_HISTORY, type OpResult } from '../../common/domain/registers/stored-object.ts';
import { appendOperations } from '../register/operation-history.ts';

export interface HotKeyHistoryOptions {
  /** Maximum operations returned per key. */
  readonly entriesPerKeyMax: number;
  /** Maximum operations across all keys, at about 200 bytes each. */
  readonly totalEntriesMax: number;
}

export class HotKeyHistory {
  readonly #options: HotKeyHistoryOptions;
  /** Least recently written key first. */
  readonly #histories = new Map<string, OpResult[]>();
  #totalOperations = 0;

  constructor(options: HotKeyHistoryOptions) {
    this.#options = options;
  }

  /** Records the operations of a newly accepted record. */
  add(key: string, ops: readonly OpResult[]): void {
    if (ops.length < MAX_OP_HISTORY) return;
    const history = this.#histories.get(key) ?? [];
    this.#histories.delete(key);
    this.#histories.set(key, history);
    this.#totalOperations += appendOperations(history, ops);
    // Trim in blocks, because shifting the array on every write would cost more than the write itself.
    if (history.length >= 2 * this.#options.entriesPerKeyMax)
      this.#totalOperations -= history.splice(0, this.#options.entriesPerKeyMax).length;
    for (const [oldestKey, { length }] of this.#histories) {
      if (this.#totalOperations <= this.#options.totalEntriesMax) break;
      this.#histories.delete(oldestKey);
      this.#totalOperations -= length;
    }
  }

  /** Returns the key's recent operations, oldest first and without gaps. Empty unless the key is hot. */
  getHistory(key: string): readonly OpResult[] {
    return this.#histories.get(key)?.slice(-this.#options.entriesPerKeyMax) ?? [];
  }
}
