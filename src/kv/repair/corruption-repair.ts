/**
 * Repairs keys whose local record is unreadable or whose body is missing.
 *
 * The key's ballots remain in the index, so the replica still rejects lower ballots. The repair is a write-back: a
 * Paxos round that re-proposes the highest value that any replica can read. The ACCEPT phase of that round restores the
 * local record and body (R6). A value that only this replica had accepted was never chosen and may be lost.
 *
 * After each attempt, the key is verified on disk. If the key is still corrupt, the repair is retried with exponential
 * backoff. The queue is bounded; the next scrub finds any key that did not fit. A lost record is rechecked too, but
 * is not counted, so it cannot crowd out keys that can be repaired. Source: protocol#corruption, R5, R6, R8, R16;
 * [Amnesia17].
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { MAX_LOST_ITEMS, type LostItems } from '../../common/domain/status/lost-items.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { RetryQueue, type RetryQueueOptions } from '../../common/pacing/retry-queue.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Log } from '../../common/ports/log.ts';

export interface CorruptionRepairDeps {
  readonly scope: TaskScope;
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

/** Has no `workersMax`, because lost records would compete for the workers. */
export type CorruptionRepairOptions = Omit<RetryQueueOptions, 'workersMax'>;

export class CorruptionRepair {
  readonly #deps: CorruptionRepairDeps;
  readonly #options: CorruptionRepairOptions;
  readonly #queue: RetryQueue<ObjectKey>;
  /** The queued keys whose record is lost. The registry bounds their number, so `pendingMax` excludes them. */
  readonly #lost = new Set<ObjectKey>();

  constructor(deps: CorruptionRepairDeps, options: CorruptionRepairOptions) {
    this.#deps = deps;
    this.#options = options;
    const attempt = async (key: ObjectKey): Promise<boolean> => {
      const isDone = await this.#attempt(key);
      if (isDone && !deps.scope.isStopped) this.#clearLoss(key);
      // The write-back may have reported a lost body again. LostBodyRecheck verifies its key from now on.
      if (deps.lostItems.get(key)?.part === 'body') this.#queue.acknowledge(key);
      return isDone;
    };
    const onAttempt = (isDone: boolean): void => {
      if (isDone && this.pendingCount === 0) deps.onAllIntact();
    };
    const pendingMax = options.pendingMax + MAX_LOST_ITEMS;
    this.#queue = new RetryQueue({ scope: deps.scope, attempt, onAttempt }, { ...options, pendingMax });
    deps.scope.onStop(() => this.#lost.clear());
  }

  get pendingCount(): number {
    return this.#queue.size - this.#lost.size;
  }

  /** Includes the lost records. */
  get queue(): Pick<RetryQueue<ObjectKey>, 'has' | 'keys'> {
    return this.#queue;
  }

  add(key: ObjectKey): void {
    if (this.#queue.has(key) || this.pendingCount < this.#options.pendingMax) this.#queue.add(key);
  }

  /** Rechecks a lost record soon, because it has been overwritten. */
  onAccepted(key: ObjectKey): void {
    if (this.#lost.has(key)) this.#queue.wake(key, this.#options.delayMinMs);
  }

  /** A verification covers all earlier reports of corruption. If it fails, it has reported the key itself. */
  async #verify(key: ObjectKey): Promise<boolean> {
    this.#queue.acknowledge(key);
    const isIntact = await this.#deps.isIntact(key);
    if (!isIntact) this.#queue.acknowledge(key);
    return isIntact;
  }

  #reportLoss(key: ObjectKey, name: string): void {
    const { lostItems, scope, log, onAllIntact } = this.#deps;
    lostItems.report({ key, name, part: 'record', sinceMs: scope.clock.wallNow() });
    if (scope.isStopped || this.#lost.has(key) || lostItems.get(key) === null) return;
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
    const { findName, isRecordLost, restoreRecord, lostItems, writeBack, scope, log } = this.#deps;
    try {
      // The read that found the damage has often repaired it already. A lost record is replaced rather than repaired.
      if (await this.#verify(key)) return this.#lost.has(key) || this.#reportRepair(key);
      const name = lostItems.get(key)?.name ?? (await findName(key));
      if (name === null || scope.isStopped) return true;
      const isLost = await isRecordLost(name);
      if (isLost === true && !(await restoreRecord(key))) {
        this.#reportLoss(key, name);
        return false;
      }
      if (isLost !== 'unknown') this.#clearLoss(key);
      // The write-back has restored the record. A lost body leaves the queue, which it would otherwise fill.
      if ((await writeBack(name)) && lostItems.get(key)?.part === 'body') return true;
      if (scope.isStopped || !(await this.#verify(key))) return false;
      return this.#reportRepair(key);
    } catch (error) {
      if (error instanceof DhtError) return false;
      log.warn('Failed to read corrupt object', { key, error: String(error) });
      return false;
    }
  }
}
