/** The one cluster-wide count of the objects that lack a replica or a shard. */
import { isRemoved, type ReplicaSets } from '../../../cluster/ring/placement.ts';
import { filterRanges } from '../../../cluster/ring/replicated-ranges.ts';
import { computeRingShares } from '../../../cluster/ring/shares.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../../common/domain/cluster/layout.ts';
import type { TokenRange } from '../../../common/domain/cluster/ring-position.ts';
import type { MemberReport } from '../../../rpc/protocol/message.ts';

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
 * Exact for members that are down, and an estimate for rebuilds and repairs. Its parts overlap, so it is limited to the
 * number of objects that are known to exist.
 *
 * @param fallback - Used if a report has no details, or if no reports have been collected.
 */
export function countAffectedObjects(
  layout: Layout,
  reports: ReadonlyMap<NodeId, MemberReport>,
  isUp: NodeFilter,
  fallback: number,
): number {
  const shares = computeRingShares(layout);
  const total = { degraded: 0, undisputed: 0, repairs: 0, rebuildShare: 0, objects: 0, heldShare: 0 };
  const objectsByMember = new Map<NodeId, number>();
  for (const { nodeId } of layout.members) {
    const report = reports.get(nodeId);
    if (report?.details === undefined) continue;
    const { details, bodies, overdueKeys, corruptCount, unreachable } = report;
    objectsByMember.set(nodeId, details.objects);
    total.degraded += details.degradedObjects;
    // A member that takes a running one for down also counts that member's ranges.
    if (!unreachable.some((peer) => reports.has(peer))) total.undisputed += details.degradedObjects;
    total.repairs += details.overdueHints + Math.max(bodies.missingShards, overdueKeys, corruptCount);
    total.rebuildShare += details.rebuildShare;
    total.objects += details.objects;
    total.heldShare += (shares.get(nodeId)?.heldShare ?? 0) * (details.rebuild?.progress ?? 1);
  }
  if (objectsByMember.size === 0) return fallback;
  // At least 1, which keeps a repair of system records or tombstones visible.
  const limit = Math.max(1, total.undisputed, countKnownObjects(layout, objectsByMember));
  const isMissing = ({ nodeId }: LayoutMember): boolean =>
    isUp(nodeId) && !objectsByMember.has(nodeId) && (reports.has(nodeId) || reports.size === 1);
  if (layout.members.some(isMissing)) return Math.min(fallback, limit);
  const objects = total.heldShare > 0 ? Math.round(total.objects / total.heldShare) : 0;
  return Math.min(total.degraded + total.repairs + Math.ceil(total.rebuildShare * objects), limit);
}

/** Returns a lower bound, which is exact if every range has equally many complete replicas among these members. */
function countKnownObjects(layout: Layout, objectsByMember: ReadonlyMap<NodeId, number>): number {
  const maxCopies = layout.ranges.reduce(
    (max, { old }) => Math.max(max, old.filter((nodeId) => objectsByMember.has(nodeId)).length),
    1,
  );
  const counts = [...objectsByMember.values()];
  return Math.max(...counts, Math.floor(counts.reduce((sum, count) => sum + count, 0) / maxCopies));
}
