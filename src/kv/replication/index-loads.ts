/**
 * Sheds requests while a replica's disk is behind with loading index entries. Otherwise, requests that have timed out
 * and their retries would queue up, and every load would finish too late. Source: protocol#overload.
 */
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { buildFault, type FaultReply } from '../../rpc/protocol/message.ts';
import type { RegisterStore } from '../../storage/io/store.ts';

type Keys = ObjectKey | readonly ObjectKey[];

export const LOAD_OVERDUE_MS = 1_000;
/** More than one, so that a single hung read does not block the other keys. */
export const MAX_OVERDUE_LOADS = 16;

const BUSY_INDEX_FAULT = buildFault('DHT_ERR_OVERLOADED', 'too many queued reads of the index');

export class IndexLoads {
  readonly #store: Pick<RegisterStore, 'hold'>;
  readonly #clock: Clock;
  /** When each pending load began, oldest first. */
  readonly #startedAt = new Map<Keys, MonotonicMs>();

  constructor(store: Pick<RegisterStore, 'hold'>, clock: Clock) {
    this.#store = store;
    this.#clock = clock;
  }

  /** Like `RegisterStore.hold`, but resolves to a fault if the key's load is overdue, or many others are. */
  hold<T>(keys: Keys, run: () => T | Promise<T>): Promise<T | FaultReply> {
    if (this.#startedAt.size > 0 && this.#isOverloaded(keys)) return Promise.resolve(BUSY_INDEX_FAULT);
    const load = { isDone: false, isTracked: false };
    const finish = (): void => {
      if (load.isTracked && !load.isDone) this.#startedAt.delete(keys);
      load.isDone = true;
    };
    const result = this.#store.hold(keys, () => {
      finish();
      return run();
    });
    if (load.isDone || this.#startedAt.has(keys)) return result;
    load.isTracked = true;
    this.#startedAt.set(keys, this.#clock.monotonicNow());
    result.catch(finish);
    return result;
  }

  #isOverloaded(keys: Keys): boolean {
    const now = this.#clock.monotonicNow();
    let overdueCount = 0;
    for (const [loading, startedAt] of this.#startedAt) {
      if (elapsedMs(startedAt, now) < LOAD_OVERDUE_MS) break;
      if (loading === keys || ++overdueCount === MAX_OVERDUE_LOADS) return true;
    }
    return false;
  }
}
