/**
 * Resolves a minority record: a record that this node accepted while it was a replica of the key, but that no majority
 * of the current replicas holds or has superseded. The rebalance did not copy the record, so post-rebalance cleanup
 * would wait forever for the new replicas to acknowledge it. This node therefore runs a write-back (a Paxos round that
 * re-proposes the current value) among the current replicas, without contributing its own data (R15).
 *
 * If the write-back chooses a value, that value supersedes the record. If a quorum has no value, the record can be
 * dropped.
 *
 * Proof of the second case: suppose that the record was chosen in an earlier epoch. Every later rebalance copied it
 * from a majority of the old replicas to a majority of the new replicas (L5, L8, R11). A replica loses the record only
 * by purging a later tombstone (R13), or by discarding its state when it rejoins a replica set (L10). A rejoining
 * replica streams the data again before it votes. Quorums intersect, so an empty quorum proves that the record was
 * never chosen or has been deleted. The record cannot be chosen later, because replicas reject ACCEPTs from earlier
 * epochs.
 *
 * The proof does not hold after a forced recovery (an operator removed members without a quorum), because this node may
 * hold the last copy. The record is then kept on disk but never served, and it does not block the node from leaving.
 * Source: protocol#cleanup, R11, R13, R15.
 */
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { Store, ScanEntry } from '../../storage/io/store.ts';

/**
 * `superseded`: the current replicas now hold a newer ballot. `droppable`: the record can be deleted. `kept`: the
 * record is retained because of a forced recovery. `failed`: the caller should retry later.
 */
export type MinorityRecordResult = 'superseded' | 'droppable' | 'kept' | 'failed';

/** Writes back the quorum's current value in the given epoch. Resolves to `absent` if there is none. Never rejects. */
export type WriteBackKeyFn = (name: string, epoch: number) => Promise<'chosen' | 'absent' | 'failed'>;

export async function resolveMinorityRecord(
  store: Pick<Store, 'registers'>,
  writeBack: WriteBackKeyFn,
  layout: Layout,
  { key }: ScanEntry,
): Promise<MinorityRecordResult> {
  const name = await store.registers.findName(key);
  if (name === null) return 'failed';
  const result = await writeBack(name, layout.epoch);
  if (result !== 'absent') return result === 'chosen' ? 'superseded' : 'failed';
  return layout.recoveries.length === 0 ? 'droppable' : 'kept';
}
