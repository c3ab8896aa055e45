/**
 * CorruptionRepair: makes registers intact again of which this replica can't read the record, or no longer has the
 * body.
 *
 * Such a register isn't forgotten: its promise and its accepted ballot are in the index, so the replica refuses what it
 * has to refuse. It only can't say what it accepted, and therefore answers no PREPARE and no READ of it: never "no
 * value". A re-accept round on the name is all that is needed. A quorum of the others shows the highest value, it is
 * chosen again above every promise, and this replica's ACCEPT takes the whole record and, by rule R6, has to have the
 * body first.
 *
 *   corrupt --re-accept round--> looked at again, past the caches: whole | corrupt: again, with growing pauses
 *
 * A value that only this replica had accepted was never chosen, and may go. The queue is bounded: what it forgets the
 * scrub finds again. Source: protocol#corruption, R5, R6, R8, R16; [Amnesia17].
 */
import { DhtError } from '../../common/domain/error-catalogue.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';

export interface CorruptionRepairDeps {
  readonly clock: Clock;
  readonly log: Log;
  /** Null: nothing of that key is here any more. */
  readonly nameOf: (key: ObjectKey) => Promise<string | null>;
  readonly isIntact: (key: ObjectKey) => Promise<boolean>;
  readonly reaccept: (name: string) => Promise<boolean>;
  readonly onRepaired: () => void;
  /** Nothing waits any more. */
  readonly onAllIntact: () => void;
}

export interface CorruptionRepairOptions {
  /** Registers that wait. */
  readonly pendingMax: number;
  /** Milliseconds before the first attempt; doubles up to `delayMaxMs`. */
  readonly delayMinMs: number;
  readonly delayMaxMs: number;
}

export class CorruptionRepair {
  readonly #deps: CorruptionRepairDeps;
  readonly #options: CorruptionRepairOptions;
  /** Null: an attempt is running. */
  readonly #pending = new Map<ObjectKey, Timer | null>();
  #isStopped = false;

  constructor(deps: CorruptionRepairDeps, options: CorruptionRepairOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  get pendingCount(): number {
    return this.#pending.size;
  }

  add(key: ObjectKey): void {
    if (this.#isStopped || this.#pending.has(key) || this.#pending.size >= this.#options.pendingMax) return;
    this.#schedule(key, this.#options.delayMinMs);
  }

  stop(): void {
    this.#isStopped = true;
    for (const timer of this.#pending.values()) timer?.cancel();
    this.#pending.clear();
  }

  #schedule(key: ObjectKey, delayMs: number): void {
    this.#pending.set(
      key,
      this.#deps.clock.after(delayMs, () => {
        this.#pending.set(key, null);
        void this.#attempt(key).then((isIntact) => {
          if (this.#isStopped) return;
          if (isIntact) this.#done(key);
          else this.#schedule(key, Math.min(delayMs * 2, this.#options.delayMaxMs));
        });
      }),
    );
  }

  #done(key: ObjectKey): void {
    this.#pending.delete(key);
    if (this.#pending.size === 0) this.#deps.onAllIntact();
  }

  /** Never rejects with an error of the store: it has told its owner, who ends the node. */
  async #attempt(key: ObjectKey): Promise<boolean> {
    const { nameOf, isIntact, reaccept, log, onRepaired } = this.#deps;
    try {
      if (await isIntact(key)) return true;
      const name = await nameOf(key);
      if (name === null || this.#isStopped) return true;
      await reaccept(name);
      if (this.#isStopped || !(await isIntact(key))) return false;
      log.info('a damaged object is intact again', { key });
      onRepaired();
      return true;
    } catch (error) {
      if (error instanceof DhtError) return false;
      log.warn('a damaged object could not be read', { key, error: String(error) });
      return false;
    }
  }
}
