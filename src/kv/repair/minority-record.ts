/**
 * Resolves a minority record: one that a previous replica accepted but that no majority of the current replicas holds
 * or has superseded. The rebalance did not copy it, so cleanup would wait for acknowledgments forever. The previous
 * replica instead coordinates a write-back among the current replicas, without voting or pushing its own data (R15). In
 * the stable epoch e, the write-back has one of two results.
 *
 * `chosen`: a value was accepted in epoch e and therefore supersedes the record. The next request for acknowledgments
 * succeeds.
 *
 * `absent`: a quorum has no value, so the record can be dropped. Proof: suppose it was chosen at ballot b in an epoch d
 * < e. Every rebalance since then merged a majority of the old replicas into a majority of the new ones (L5, L8, R11),
 * so a majority in e has accepted b or higher. A replica loses such a value only by purging a later tombstone (R13), or
 * by discarding its state when it rejoins a replica set (L10), which catch-up restores before it counts. Quorums
 * intersect, so an empty quorum proves that the record was never chosen or has been deleted. It cannot be chosen later,
 * because epoch e rejects ACCEPTs from epoch d.
 *
 * The proof does not hold after a forced recovery (`layout.recoveries`), when a majority may be lost and this may be
 * the last replica. The record is then kept on disk but never served, and it does not block the node from leaving.
 * Source: protocol#cleanup, R11, R13, R15.
 */
import type { Layout } from '../../common/domain/layout.ts';
import type { RegisterStore, ScanEntry } from '../../storage/register-store.ts';

/**
 * `settled`: the current replicas now hold a newer ballot; request acknowledgments again. `droppable` and `kept`: see
 * above. `failed`: retry later.
 */
export type MinorityRecordResult = 'settled' | 'droppable' | 'kept' | 'failed';

/** Writes back the quorum's current value in the given epoch. Resolves to `absent` if there is none. Never rejects. */
export type SettleKeyFn = (name: string, epoch: number) => Promise<'chosen' | 'absent' | 'failed'>;

export async function settleMinorityRecord(
  store: RegisterStore,
  settle: SettleKeyFn,
  layout: Layout,
  { key, ...head }: ScanEntry,
): Promise<MinorityRecordResult> {
  const loaded = await store.load(key, head);
  if (loaded === null) return 'failed';
  const result = await settle(loaded.name, layout.epoch);
  if (result !== 'absent') return result === 'chosen' ? 'settled' : 'failed';
  return layout.recoveries.length === 0 ? 'droppable' : 'kept';
}
