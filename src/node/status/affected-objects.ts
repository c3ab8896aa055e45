/** The one cluster-wide count of the objects that lack a replica or a shard. */
import { isRemoved, type ReplicaSets } from '../../cluster/ring/placement.ts';
import { filterRanges } from '../../cluster/ring/replicated-ranges.ts';
import { computeRingShares } from '../../cluster/ring/shares.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';
import type { TokenRange } from '../../common/domain/ring-position.ts';
import type { MemberReport } from '../../rpc/protocol/message.ts';

type NodeFilter = (nodeId: NodeId) => boolean;

/**
 * Returns the ranges with a down replica that this node counts. Only the first running replica of a range does, so
 * that the members' counts add up. What a removed member had is counted by those that rebuild it.
 */
export function findCountedRanges(layout: Layout, self: NodeId, isUp: NodeFilter): readonly TokenRange[] {
  const down = new Set(
    layout.members.flatMap(({ nodeId }) => (isUp(nodeId) || isRemoved(layout, nodeId) ? [] : nodeId)),
  );
  const isCounted = ({ old, all }: ReplicaSets): boolean =>
    old.find(isUp) === self && all.some((nodeId) => down.has(nodeId));
  return down.size === 0 ? [] : filterRanges(layout, isCounted);
}

/**
 * Exact for members that are down, and an estimate for rebuilds and repairs.
 *
 * @returns Null unless every running member has reported its part, which release 0.4.0 does not.
 */
export function countAffectedObjects(
  layout: Layout,
  reports: ReadonlyMap<NodeId, MemberReport>,
  isUp: NodeFilter,
): number | null {
  const shares = computeRingShares(layout);
  const total = { degraded: 0, repairs: 0, rebuildShare: 0, objects: 0, heldShare: 0 };
  for (const { nodeId } of layout.members) {
    const report = reports.get(nodeId);
    if (report?.details === undefined) {
      if (isUp(nodeId)) return null;
      continue;
    }
    const { details, bodies, overdueKeys, corruptCount } = report;
    total.degraded += details.degradedObjects;
    total.repairs += details.overdueHints + Math.max(bodies.missingShards, overdueKeys, corruptCount);
    total.rebuildShare += details.rebuildShare;
    total.objects += details.objects;
    total.heldShare += (shares.get(nodeId)?.heldShare ?? 0) * (details.rebuild?.progress ?? 1);
  }
  const objects = total.heldShare > 0 ? Math.round(total.objects / total.heldShare) : 0;
  const estimate = total.degraded + total.repairs + Math.ceil(total.rebuildShare * objects);
  // The parts overlap, but never hide a repair.
  return Math.min(estimate, Math.max(objects, total.degraded, 1));
}
