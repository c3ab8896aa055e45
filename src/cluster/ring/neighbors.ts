/**
 * A node's ring neighbors (Chord's predecessor, successor and successor list), derived from the layout and node
 * reachability. They are reported to peers and operators but never determine data ownership.
 *
 * Each active or joining member is placed on the ring at its first token. A decided join or leave is therefore visible
 * immediately, before any data has moved. A leaving node can still compute its own neighbors.
 *
 * Invariants: following `successor` visits every reachable node once, and a lone node is its own successor and
 * predecessor. Ties are broken by nodeId. Cost: O(members) per call.
 * Source: [Chord] "Stabilization and Failures", but derived instead of stored; see docs/internals/divergences.md.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../common/domain/layout.ts';
import { MAX_SUCCESSORS } from '../../common/domain/limits.ts';
import type { Position } from '../../common/domain/ring-position.ts';
import { findMember } from './placement.ts';

export interface RingNeighbors {
  readonly predecessor: LayoutMember;
  readonly successor: LayoutMember;
  /** Up to MAX_SUCCESSORS reachable nodes in clockwise order, or just this node if it is alone. */
  readonly successors: readonly LayoutMember[];
}

/** Returns null if `self` is not a member. */
export function computeNeighbors(layout: Layout, self: NodeId, unreachable: ReadonlySet<NodeId>): RingNeighbors | null {
  const ownEntry = findMember(layout, self);
  if (ownEntry === undefined) return null;
  const others = listReachableMembers(layout, unreachable).filter((member) => member !== ownEntry);
  const successorIndex = others.findIndex((member) => compareOnRing(member, ownEntry) > 0);
  const clockwise =
    successorIndex <= 0 ? others : [...others.slice(successorIndex), ...others.slice(0, successorIndex)];
  const successors = clockwise.length === 0 ? [ownEntry] : clockwise.slice(0, MAX_SUCCESSORS);
  return { predecessor: clockwise.at(-1) ?? ownEntry, successor: successors[0] ?? ownEntry, successors };
}

/** Returns the first reachable node at or after the position, or null if none is reachable. */
export function findSuccessor(
  layout: Layout,
  position: Position,
  unreachable: ReadonlySet<NodeId>,
): LayoutMember | null {
  const ring = listReachableMembers(layout, unreachable);
  return ring.find((member) => getFirstToken(member) >= position) ?? ring[0] ?? null;
}

function listReachableMembers(layout: Layout, unreachable: ReadonlySet<NodeId>): LayoutMember[] {
  return layout.members
    .filter((member) => member.state !== 'leaving' && member.state !== 'lost' && !unreachable.has(member.nodeId))
    .sort(compareOnRing);
}

function compareOnRing(a: LayoutMember, b: LayoutMember): number {
  return getFirstToken(a) - getFirstToken(b) || (a.nodeId < b.nodeId ? -1 : a.nodeId > b.nodeId ? 1 : 0);
}

function getFirstToken(member: LayoutMember): Position {
  return member.tokens[0] as Position;
}
