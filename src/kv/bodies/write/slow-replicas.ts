/**
 * Keeps a slow disk from receiving more than its share. A body that gets a lower k in order to be committed without a
 * slow replica has larger shards, so that replica receives none until it has recovered.
 * Source: docs/internals/erasure-coding/writes.md#slow-disks.
 */
import type { ClusterView } from '../../../cluster/ring/cluster-view.ts';
import { findReplicaSets, type ReplicaSets } from '../../../cluster/ring/placement.ts';
import { getDataShardsFor } from '../../../common/domain/cluster/domain-survival.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import { SYSTEM_POSITION } from '../../../common/domain/registers/partition.ts';
import { getKeyPosition, type ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import { majoritySize } from '../../../common/domain/cluster/quorum.ts';

/**
 * Returns the slow replicas of a coded range if the others are healthy and can do without them, and otherwise none.
 *
 * @param hasTimedOut - Replicas that count as slow without a report, which in a large cluster reaches only neighbors.
 */
export function listDispensableSlowReplicas(
  { layout, unreachable, overload }: ClusterView,
  { all, isMoving }: ReplicaSets,
  hasTimedOut: (nodeId: NodeId) => boolean = () => false,
): readonly NodeId[] {
  if (layout.code === undefined || isMoving) return [];
  if (all.some((id) => unreachable.has(id) || overload.full.has(id))) return [];
  const slow = all.filter((id) => overload.slow.has(id) || hasTimedOut(id));
  return slow.length <= Math.min(layout.code.parityShards, all.length - majoritySize(all.length)) ? slow : [];
}

/** Whether this node is slow, and postpones its shard of a body because that is larger than the code's. */
export function postponesShard(view: ClusterView | null, key: ObjectKey, dataShards = 1): boolean {
  if (view?.overload.slow.has(view.self) !== true) return false;
  const position = getKeyPosition(key, view.layout.keyBits);
  const sets = findReplicaSets(view.layout, position);
  if (position === SYSTEM_POSITION || dataShards >= getDataShardsFor(view.layout, sets.all.length)) return false;
  return listDispensableSlowReplicas(view, sets).includes(view.self);
}
