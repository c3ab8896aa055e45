/**
 * Resolves a minority record: a record that this node accepted while it was a replica of the key, but that no majority
 * of the current replicas holds or has superseded. The rebalance did not copy it, so cleanup would wait for
 * acknowledgments forever. This node therefore runs a write-back (a Paxos round that re-proposes the current value)
 * among the current replicas, without contributing its own data (R15).
 *
 * If the write-back chooses a value, that value supersedes the record. If a quorum has no value, the record can be
 * dropped.
 *
 * Proof of the second case: suppose that the record was chosen in an earlier epoch. Every later rebalance copied it
 * from a majority of the old replicas to a majority of the new ones (L5, L8, R11). A replica loses it only by purging a
 * later tombstone (R13), or by discarding its state when it rejoins a replica set (L10), in which case it streams the
 * data again before it votes. Quorums intersect, so an empty quorum proves that the record was never chosen or has been
 * deleted. It cannot be chosen later, because replicas reject ACCEPTs from earlier epochs.
 *
 * The proof does not hold after a forced recovery, when this may be the last surviving replica. The record is then kept
 * on disk but never served, and it does not block the node from leaving. Source: protocol#cleanup, R11, R13, R15.
 */
import type { Layout } from '../../common/domain/layout.ts';
import type { RegisterStore, ScanEntry } from '../../storage/register-store.ts';

/**
 * `settled`: the current replicas now hold a newer ballot. `droppable`: the record can be deleted. `kept`: it is
 * retained because of a forced recovery. `failed`: the caller should retry later.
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
