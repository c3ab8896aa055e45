/** Computes the fraction of the ring that each member owns and replicates. */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import { clockwiseDistance, getRingSize } from '../../common/domain/cluster/ring-position.ts';
import { getAllReplicaSets, type ReplicaSets } from './placement.ts';

export interface RingShare {
  /** Fraction for which the member is the primary replica. Sums to 1 over all members. */
  readonly ownedShare: number;
  /**
   * Fraction that the member replicates; `heldShare` is the status API's field name. During a rebalance, it includes
   * both outgoing and incoming ranges. Otherwise it sums to the replication factor over all members, plus one ring
   * position for each additional replica of the system records.
   */
  readonly heldShare: number;
}

export function computeRingShares(layout: Layout): ReadonlyMap<NodeId, RingShare> {
  const sharesByNode = new Map<NodeId, { ownedShare: number; heldShare: number }>(
    layout.members.map((member) => [member.nodeId, { ownedShare: 0, heldShare: 0 }]),
  );
  for (const sets of getAllReplicaSets(layout)) {
    const share = getRangeShare(sets, layout.keyBits);
    const owner = sharesByNode.get(sets.old[0] as NodeId);
    if (owner !== undefined) owner.ownedShare += share;
    for (const nodeId of sets.all) {
      const replica = sharesByNode.get(nodeId);
      if (replica !== undefined) replica.heldShare += share;
    }
  }
  return sharesByNode;
}

/** Returns the fraction of the ring that a range covers. */
export function getRangeShare(sets: Pick<ReplicaSets, 'from' | 'end'>, keyBits: number): number {
  return sets.from === sets.end ? 1 : clockwiseDistance(sets.from, sets.end, keyBits) / getRingSize(keyBits);
}

/** Returns the fraction of the ring that each member replicates before (`old`) or after (`new`) the rebalance. */
export function sumShares(layout: Layout, set: 'old' | 'new'): ReadonlyMap<NodeId, number> {
  const shares = new Map<NodeId, number>();
  for (const sets of getAllReplicaSets(layout))
    for (const nodeId of sets[set]) shares.set(nodeId, (shares.get(nodeId) ?? 0) + getRangeShare(sets, layout.keyBits));
  return shares;
}
