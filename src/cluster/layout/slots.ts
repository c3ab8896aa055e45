/**
 * Assigns the slots of a coded layout. A replica's slot is the number of the shard that it stores, so a replica that
 * changed its slot would lose all its shards of the range at once. Source: docs/internals/erasure-coding/slots.md#c5.
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { LayoutRange } from '../../common/domain/cluster/layout.ts';
import type { ReplicaSets } from '../ring/placement.ts';

type Slots = ReadonlyMap<NodeId, number>;

/** Numbers the replicas in list order. */
export function numberSlots(replicas: readonly NodeId[]): Slots {
  return new Map(replicas.map((nodeId, slot) => [nodeId, slot]));
}

/**
 * Returns the slots of the next layout's range. A current replica keeps its slot. Each other member of `new` takes the
 * lowest slot that is free in `new`, so it inherits the slot of a departing replica unless the set grows.
 */
export function inheritSlots(current: Slots, sets: Pick<LayoutRange, 'old' | 'new'>): Slots {
  const slots = new Map<NodeId, number>();
  const taken = new Set(sets.new.map((nodeId) => current.get(nodeId)));
  let free = 0;
  for (const nodeId of sets.new) {
    while (taken.has(free)) free++;
    slots.set(nodeId, current.get(nodeId) ?? free++);
  }
  // Only a recovery adds to `old`. It never returns to that set, so these slots may repeat.
  for (const [i, nodeId] of sets.old.entries())
    if (!slots.has(nodeId)) slots.set(nodeId, current.get(nodeId) ?? i % sets.new.length);
  return slots;
}

/**
 * Returns the replica set that comes closest to `wanted` without changing a slot. If it differs from `wanted`, a second
 * rebalance follows.
 *
 * A set that shrinks drops its highest slots, because reads need no decoding while the lowest ones are filled.
 *
 * @param members - The nodes that may be replicas.
 */
export function chooseCodedReplicas(
  sets: ReplicaSets,
  wanted: readonly NodeId[],
  members: ReadonlySet<NodeId>,
): readonly NodeId[] {
  const getSlot = (nodeId: NodeId): number => sets.slots?.get(nodeId) ?? 0;
  const holders = listSlotHolders(sets, members).sort((a, b) => getSlot(a) - getSlot(b));
  const eligible = wanted.filter((nodeId) => holders.includes(nodeId) || !sets.all.includes(nodeId));
  const preferred =
    new Set(sets.old).size > wanted.length
      ? [...holders.filter((id) => getSlot(id) < wanted.length), ...eligible.filter((id) => !holders.includes(id))]
      : eligible;
  return [...new Set([...preferred, ...holders])].slice(0, wanted.length);
}

/** Returns the replicas that are among `members`. Of two that share a slot during a rebalance, the old one is kept. */
export function listSlotHolders({ all, slots }: ReplicaSets, members: ReadonlySet<NodeId>): NodeId[] {
  const present = all.filter((nodeId) => members.has(nodeId));
  return present.filter((nodeId) => present.find((other) => slots?.get(other) === slots?.get(nodeId)) === nodeId);
}
