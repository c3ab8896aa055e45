/**
 * Selects the members that a node pings: its next reachable successors, plus any unreachable members in between so that
 * their recovery is detected.
 * Source: protocol#liveness.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../common/domain/layout.ts';

/** Maximum unreachable members to ping. */
const MAX_UNREACHABLE_TARGETS = 8;

/** Returns an empty list if `self` is not a member. */
export function selectPingTargets(
  layout: Layout,
  self: NodeId,
  unreachable: ReadonlySet<NodeId>,
  maxReachable: number,
): readonly LayoutMember[] {
  const ring = [...layout.members].sort((a, b) => getNodeKey(a) - getNodeKey(b) || (a.nodeId < b.nodeId ? -1 : 1));
  const selfIndex = ring.findIndex((member) => member.nodeId === self);
  if (selfIndex === -1) return [];
  const targets: LayoutMember[] = [];
  let reachable = 0;
  for (const member of [...ring.slice(selfIndex + 1), ...ring.slice(0, selfIndex)]) {
    if (reachable >= maxReachable || targets.length - reachable >= MAX_UNREACHABLE_TARGETS) break;
    targets.push(member);
    if (!unreachable.has(member.nodeId)) reachable += 1;
  }
  return targets;
}

function getNodeKey(member: LayoutMember): number {
  return member.tokens[0] ?? 0;
}
