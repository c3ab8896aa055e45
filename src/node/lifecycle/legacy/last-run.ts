/** If a directory has no trusted time, its log and its capacity history show when its node last ran. */
import type { Clock } from '../../../common/ports/clock.ts';
import type { LocalStore } from '../../../storage/local-store.ts';
import type { CapacityHistory } from '../../status/capacity/capacity-history.ts';

/** Returns Unix milliseconds, or null for a node that has never been a member. Without a trace, trusts the clock. */
export async function findLastRunMs(store: LocalStore, history: CapacityHistory, clock: Clock): Promise<number | null> {
  if (store.node.layout() === null) return null;
  const times = [store.node.recoveredBatchMs, ...(await history.getSamples()).map(({ atMs }) => atMs)];
  const knownTimes = times.filter(Number.isFinite);
  return knownTimes.length === 0 ? clock.wallNow() : Math.max(...knownTimes);
}
