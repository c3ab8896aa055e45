/**
 * Selects the members that a node pings: the next reachable members clockwise on the hash ring. Unreachable members in
 * between are also pinged, so that their recovery is detected.
 * Source: protocol#liveness.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../common/domain/cluster/layout.ts';

const MAX_UNREACHABLE_TARGETS = 8;

/** Returns an empty list if `self` is not a member. */
export function selectPingTargets(
  layout: Layout,
  self: NodeId,
  unreachable: ReadonlySet<NodeId>,
  maxReachable: number,
): readonly LayoutMember[] {
  const ring = [...layout.members].sort(
    (a, b) => getFirstToken(a) - getFirstToken(b) || (a.nodeId < b.nodeId ? -1 : 1),
  );
  const selfIndex = ring.findIndex((member) => member.nodeId === self);
  if (selfIndex === -1) return [];
  const targets: LayoutMember[] = [];
  let reachableCount = 0;
  for (const member of [...ring.slice(selfIndex + 1), ...ring.slice(0, selfIndex)]) {
    if (reachableCount >= maxReachable || targets.length - reachableCount >= MAX_UNREACHABLE_TARGETS) break;
    targets.push(member);
    if (!unreachable.has(member.nodeId)) reachableCount += 1;
  }
  return targets;
}

function getFirstToken(member: LayoutMember): number {
  return member.tokens[0] ?? 0;
}
