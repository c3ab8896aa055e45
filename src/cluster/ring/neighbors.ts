/**
 * A node's ring neighbors (Chord's predecessor, successor and successor list), derived from the layout and node
 * reachability. They are reported to peers and operators but never determine data ownership.
 *
 * Each active or joining member is placed on the ring at its first token. A decided join or leave is therefore visible
 * immediately, before any data has moved. A leaving node can still compute its own neighbors.
 *
 * Invariants: following `successor` visits every reachable node once, and a lone node is its own successor and
 * predecessor. Ties are broken by nodeId. Members are sorted once per layout, because every ping asks.
 * Source: [Chord] "Stabilization and Failures", but derived instead of stored; see docs/internals/divergences.md.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../common/domain/cluster/layout.ts';
import { MAX_SUCCESSORS } from '../../common/domain/limits.ts';
import type { Position } from '../../common/domain/cluster/ring-position.ts';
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
  const ring = getSortedMembers(layout);
  const ownIndex = ring.indexOf(ownEntry);
  const walk = (direction: 1 | -1, count: number): LayoutMember[] => {
    const found: LayoutMember[] = [];
    for (let step = 1; step < ring.length && found.length < count; step++) {
      const member = ring[(ownIndex + direction * step + ring.length) % ring.length] as LayoutMember;
      if (isOnRing(member, unreachable)) found.push(member);
    }
    return found;
  };
  const clockwise = walk(1, MAX_SUCCESSORS);
  const successors = clockwise.length === 0 ? [ownEntry] : clockwise;
  return { predecessor: walk(-1, 1)[0] ?? ownEntry, successor: successors[0] ?? ownEntry, successors };
}

/** Returns the first reachable node at or after the position, or null if none is reachable. */
export function findSuccessor(
  layout: Layout,
  position: Position,
  unreachable: ReadonlySet<NodeId>,
): LayoutMember | null {
  const ring = getSortedMembers(layout).filter((member) => isOnRing(member, unreachable));
  return ring.find((member) => getFirstToken(member) >= position) ?? ring[0] ?? null;
}

const sortedMembersCache = new WeakMap<Layout, readonly LayoutMember[]>();

function getSortedMembers(layout: Layout): readonly LayoutMember[] {
  const sorted = sortedMembersCache.get(layout) ?? layout.members.toSorted(compareOnRing);
  sortedMembersCache.set(layout, sorted);
  return sorted;
}

function isOnRing({ state, nodeId }: LayoutMember, unreachable: ReadonlySet<NodeId>): boolean {
  return state !== 'leaving' && state !== 'lost' && !unreachable.has(nodeId);
}

function compareOnRing(a: LayoutMember, b: LayoutMember): number {
  return getFirstToken(a) - getFirstToken(b) || (a.nodeId < b.nodeId ? -1 : a.nodeId > b.nodeId ? 1 : 0);
}

function getFirstToken(member: LayoutMember): Position {
  return member.tokens[0] as Position;
}
