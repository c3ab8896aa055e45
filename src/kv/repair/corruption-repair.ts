/**
 * Repairs keys whose local record is unreadable or whose body is missing.
 *
 * The key's ballots remain in the index, so the replica still rejects lower ballots. The repair is a write-back: a
 * Paxos round that re-proposes the highest value that any replica can read. The ACCEPT phase of that round restores the
 * local record and body (R6). A value that only this replica had accepted was never chosen and may be lost.
 *
 * After each attempt, the key is verified on disk. If the key is still corrupt, the repair is retried with exponential
 * backoff. The queue is bounded; the next scrub finds any key that did not fit. A lost record is rechecked too, but
 * leaves the queue, so it cannot crowd out keys that can be repaired. Source: protocol#corruption, R5, R6, R8, R16;
 * [Amnesia17].
 */
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { LostItems } from '../../common/domain/lost-items.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { getNextRetryDelayMs } from './retry-delay.ts';

export interface CorruptionRepairDeps {
  readonly clock: Clock;
  readonly log: Log;
  /** Resolves to the object name, or null if this node no longer stores the key. */
  readonly findName: (key: ObjectKey) => Promise<string | null>;
  readonly isIntact: (key: ObjectKey) => Promise<boolean>;
  readonly isRecordLost: (name: string) => Promise<boolean | 'unknown'>;
  /** Looks for the record outside its replica set. Resolves to true if this node has stored it again. */
  readonly restoreRecord: (key: ObjectKey) => Promise<boolean>;
  readonly lostItems: LostItems;
  readonly writeBack: (name: string) => Promise<boolean>;
  readonly onRepaired: () => void;
  /** Called when every queued key has been repaired or found to be lost. */
  readonly onAllIntact: () => void;
}

export interface CorruptionRepairOptions {
  readonly pendingMax: number;
  /** Delay before the first attempt. Doubles up to `delayMaxMs`. */
  readonly delayMinMs: number;
  readonly delayMaxMs: number;
}

export class CorruptionRepair {
  readonly #deps: CorruptionRepairDeps;
  readonly #options: CorruptionRepairOptions;
  /** Maps each key to its retry timer, or to null while a repair attempt is running. */
  readonly #pending = new Map<ObjectKey, Timer | null>();
  /** The keys in `#pending` whose record is lost. The registry bounds their number. */
  readonly #lost = new Set<ObjectKey>();
  #isStopped = false;

  constructor(deps: CorruptionRepairDeps, options: CorruptionRepairOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  get pendingCount(): number {
    return this.#pending.size - this.#lost.size;
  }

  has(key: ObjectKey): boolean {
    return this.#pending.has(key);
  }

  listKeys(): Iterable<ObjectKey> {
    return this.#pending.keys();
  }

  add(key: ObjectKey): void {
    if (this.#isStopped || this.#pending.has(key) || this.pendingCount >= this.#options.pendingMax) return;
    this.#schedule(key, this.#options.delayMinMs);
  }

  /** Rechecks a lost record soon, because it has been overwritten. */
  onAccepted(key: ObjectKey): void {
    const timer = this.#lost.has(key) ? this.#pending.get(key) : null;
    if (timer === null || timer === undefined) return;
    timer.cancel();
    this.#schedule(key, this.#options.delayMinMs);
  }

  stop(): void {
    this.#isStopped = true;
    for (const timer of this.#pending.values()) timer?.cancel();
    this.#pending.clear();
    this.#lost.clear();
  }

  #schedule(key: ObjectKey, delayMs: number): void {
    this.#pending.set(
      key,
      this.#deps.clock.after(delayMs, () => {
        this.#pending.set(key, null);
        void this.#attempt(key).then((isIntact) => {
          if (this.#isStopped) return;
          if (isIntact) this.#complete(key);
          else this.#schedule(key, getNextRetryDelayMs(delayMs, this.#pending.size, this.#options.delayMaxMs));
        });
      }),
    );
  }

  #complete(key: ObjectKey): void {
    this.#pending.delete(key);
    this.#clearLoss(key);
    if (this.pendingCount === 0) this.#deps.onAllIntact();
  }

  #reportLoss(key: ObjectKey, name: string): void {
    const { lostItems, clock, log, onAllIntact } = this.#deps;
    lostItems.report({ key, name, part: 'record', sinceMs: clock.wallNow() });
    if (this.#isStopped || this.#lost.has(key) || lostItems.get(key) === null) return;
    this.#lost.add(key);
    log.error('Record lost: no replica has a readable copy', { key });
    if (this.pendingCount === 0) onAllIntact();
  }

  #reportRepair(key: ObjectKey): true {
    this.#deps.log.info('Repaired corrupt object', { key });
    this.#deps.onRepaired();
    return true;
  }

  #clearLoss(key: ObjectKey): void {
    this.#lost.delete(key);
    this.#deps.lostItems.clear(key, 'record');
  }

  /** Resolves to true if no further attempt is needed. Never rejects: the store reports fatal errors itself. */
  async #attempt(key: ObjectKey): Promise<boolean> {
    const { findName, isIntact, isRecordLost, restoreRecord, lostItems, writeBack, log } = this.#deps;
    try {
      // The read that found the damage has often repaired it already. A lost record is replaced rather than repaired.
      if (await isIntact(key)) return this.#lost.has(key) || this.#reportRepair(key);
      const name = lostItems.get(key)?.name ?? (await findName(key));
      if (name === null || this.#isStopped) return true;
      const isLost = await isRecordLost(name);
      if (isLost === true && !(await restoreRecord(key))) {
        this.#reportLoss(key, name);
        return false;
      }
      if (isLost !== 'unknown') this.#clearLoss(key);
      // The write-back has restored the record. A lost body leaves the queue, which it would otherwise fill.
      if ((await writeBack(name)) && lostItems.get(key)?.part === 'body') return true;
      if (this.#isStopped || !(await isIntact(key))) return false;
      return this.#reportRepair(key);
    } catch (error) {
      if (error instanceof DhtError) return false;
      log.warn('Failed to read corrupt object', { key, error: String(error) });
      return false;
    }
  }
}
