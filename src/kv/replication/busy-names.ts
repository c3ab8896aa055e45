/**
 * Busy names: further history of the names that are written often, kept by their replicas in memory. A client that
 * sends a write again after many others have come is told by it what became of the first one. After a restart a replica
 * knows what the records say. Bounded: the names that were written least recently are forgotten first.
 */
import { OPS_KEPT_MAX, type OpResult } from '../../common/domain/stored-object.ts';
import { appendOperations } from '../register/operation-history.ts';

export interface BusyNamesOptions {
  /** Operations remembered of one name. */
  readonly perNameMax: number;
  /** Operations remembered in all; about 200 bytes each. */
  readonly totalMax: number;
}

export class BusyNames {
  readonly #options: BusyNamesOptions;
  /** The least recently written first. */
  readonly #seen = new Map<string, OpResult[]>();
  #total = 0;

  constructor(options: BusyNamesOptions) {
    this.#options = options;
  }

  /** The replica has accepted a record with these operations. */
  add(name: string, ops: readonly OpResult[]): void {
    if (ops.length < OPS_KEPT_MAX) return;
    const seen = this.#seen.get(name) ?? [];
    this.#seen.delete(name);
    this.#seen.set(name, seen);
    this.#total += appendOperations(seen, ops);
    // A whole block at a time: to move all others for each new one would cost more than the write.
    if (seen.length >= 2 * this.#options.perNameMax) this.#total -= seen.splice(0, this.#options.perNameMax).length;
    for (const [oldest, { length }] of this.#seen) {
      if (this.#total <= this.#options.totalMax) break;
      this.#seen.delete(oldest);
      this.#total -= length;
    }
  }

  /** The latest first known to the last, without gaps; empty for a name that isn't written often. */
  historyOf(name: string): readonly OpResult[] {
    return this.#seen.get(name)?.slice(-this.#options.perNameMax) ?? [];
  }
}
