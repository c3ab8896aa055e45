/**
 * Maps ring positions to replica sets. Every operation does this lookup, so an index is built once per layout. A lookup
 * is a binary search and does not allocate.
 *
 * A token range is "moving" if a rebalance changes the members of its replica set. Reordering the same members needs no
 * data transfer and no joint quorum. A range whose system records are being restored is always moving, so that the
 * recovery waits for it.
 */
import { assertDefined } from '../../common/domain/errors/assert.ts';
import { getNamePosition } from '../../common/domain/cluster/hasher.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import {
  isEqualList,
  listReplicas,
  type Layout,
  type LayoutRange,
  type LayoutMember,
} from '../../common/domain/cluster/layout.ts';
import { SYSTEM_POSITION } from '../../common/domain/registers/partition.ts';
import type { PeerTarget } from '../../common/domain/cluster/peer-identity.ts';
import { getKeyPosition, type ObjectKey, type Position } from '../../common/domain/cluster/ring-position.ts';

/** The token range (from, end] and its replica sets. If from === end, it covers the whole ring. */
export interface ReplicaSets {
  readonly from: Position;
  readonly end: Position;
  /** The replicas before the rebalance, in preference order. */
  readonly old: readonly NodeId[];
  /** The replicas after the rebalance. */
  readonly new: readonly NodeId[];
  /** If true, a quorum needs a majority of both sets. */
  readonly isMoving: boolean;
  /** The union of `old` and `new`, with `old` first. */
  readonly all: readonly NodeId[];
  /** See `LayoutRange.slots`. */
  readonly slots?: ReadonlyMap<NodeId, number> | undefined;
}

export interface MemberTarget extends PeerTarget {
  readonly nodeId: NodeId;
}

interface LayoutIndex {
  readonly ends: Float64Array;
  readonly sets: readonly ReplicaSets[];
  readonly members: ReadonlyMap<NodeId, LayoutMember>;
  readonly commonSets: ReplicaSets | null;
  /** Size of the largest `old` set, apart from the system records' own range. */
  readonly placedReplicas: number;
}

const indexCache = new WeakMap<Layout, LayoutIndex>();

/** Returns the replica sets of the range that contains the position. */
export function findReplicaSets(layout: Layout, position: Position): ReplicaSets {
  const { ends, sets } = getIndex(layout);
  let low = 0;
  let high = ends.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((ends[middle] as number) < position) low = middle + 1;
    else high = middle;
  }
  return sets[low === ends.length ? 0 : low] as ReplicaSets;
}

/** Returns the replica sets of the register with this index key. */
export function findReplicasOf(layout: Layout, key: ObjectKey): ReplicaSets {
  return findReplicaSets(layout, getKeyPosition(key, layout.keyBits));
}

/** Returns the replica sets of the register with this name. */
export function findReplicasOfName(layout: Layout, name: string): ReplicaSets {
  return findReplicaSets(layout, getNamePosition(name, layout.keyBits));
}

/**
 * Like `findReplicaSets`, but without the additional replicas of the system position. Ownership and the Chord API use
 * these sets; quorums never do.
 */
export function findOrdinaryReplicas(layout: Layout, position: Position): Pick<ReplicaSets, 'old' | 'all'> {
  const sets = findReplicaSets(layout, position);
  if (position !== SYSTEM_POSITION) return sets;
  const old = sets.old.slice(0, layout.replicas);
  return { old, all: [...new Set([...old, ...sets.new.slice(0, layout.replicas)])] };
}

/** Returns the replica sets of all ranges, in layout order. */
export function getAllReplicaSets(layout: Layout): readonly ReplicaSets[] {
  return getIndex(layout).sets;
}

/** If all ranges have the same replicas and none is moving, returns the sets of any of them. Otherwise returns null. */
export function findCommonReplicas(layout: Layout): ReplicaSets | null {
  return getIndex(layout).commonSets;
}

export function findMember(layout: Layout, nodeId: NodeId): LayoutMember | undefined {
  return getIndex(layout).members.get(nodeId);
}

/** Returns the target for calls to a member. A call to a node that is not in the layout fails as `not-sent`. */
export function toTarget(layout: Layout, nodeId: NodeId): MemberTarget {
  return { nodeId, advertise: findMember(layout, nodeId)?.advertise ?? '' };
}

/**
 * Whether the node's data is gone: it was removed while down, or a node with an empty disk is replacing it. It stays in
 * the old replica sets until the rebalance ends.
 */
export function isRemoved(layout: Layout, nodeId: NodeId): boolean {
  const member = findMember(layout, nodeId);
  if (member?.state !== 'leaving') return member?.state === 'lost';
  return layout.members.some(({ name, state }) => state === 'joining' && name === member.name);
}

/**
 * Returns the replication factor, capped at the number of members that have finished joining. A raised factor counts
 * only once its rebalance is complete.
 */
export function getEffectiveReplicas(layout: Layout): number {
  const memberCount = layout.members.filter((member) => member.state !== 'joining').length;
  return Math.min(layout.replicas, memberCount, getIndex(layout).placedReplicas);
}

/**
 * Whether a coded rebalance relies on this member of `new` to store the shard of every chosen value (C5, C6). That
 * holds for a new replica, and for all of `new` if a replica departs without a successor in its slot.
 */
export function isShardRecipient(sets: ReplicaSets, nodeId: NodeId): boolean {
  const { old, slots } = sets;
  if (slots === undefined || !sets.new.includes(nodeId)) return false;
  if (!old.includes(nodeId)) return true;
  const inherited = new Set(sets.new.filter((id) => !old.includes(id)).map((id) => slots.get(id)));
  return old.some((id) => !sets.new.includes(id) && !inherited.has(slots.get(id)));
}

/** Whether the replica sets before and after the rebalance have different members. */
function isMovingRange(range: Pick<LayoutRange, 'old' | 'new'>): boolean {
  if (isEqualList(range.old, range.new)) return false;
  return range.old.length !== range.new.length || range.old.some((nodeId) => !range.new.includes(nodeId));
}

function getIndex(layout: Layout): LayoutIndex {
  const cached = indexCache.get(layout);
  if (cached !== undefined) return cached;
  const { ranges } = layout;
  const systemRange = ranges.find((range) => range.end >= SYSTEM_POSITION) ?? ranges[0];
  const sets = ranges.map((range, i): ReplicaSets => ({
    from: assertDefined(ranges[i === 0 ? ranges.length - 1 : i - 1], 'previous range').end,
    end: range.end,
    old: range.old,
    new: range.new,
    isMoving: isMovingRange(range) || (range === systemRange && layout.restoresSystemRecords === true),
    all: listReplicas(range),
    slots: range.slots,
  }));
  const index: LayoutIndex = {
    ends: Float64Array.from(ranges, (range) => range.end),
    sets,
    members: new Map(layout.members.map((member) => [member.nodeId, member])),
    commonSets: sets.some(({ isMoving, old }) => isMoving || isMovingRange({ old, new: sets[0]?.old ?? [] }))
      ? null
      : (sets[0] ?? null),
    placedReplicas: ranges.reduce(
      (max, { end, old }) => (end === SYSTEM_POSITION && ranges.length > 1 ? max : Math.max(max, old.length)),
      0,
    ),
  };
  indexCache.set(layout, index);
  return index;
}
