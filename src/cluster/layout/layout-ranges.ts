/**
 * Computes the token ranges of the next layout (the versioned assignment of ranges to nodes). Each range has three
 * fields: `old` and `new` are its replica sets before and after the rebalance, and `replicaStartEpochs` maps a node to
 * the epoch in which the node became a replica. An entry is dropped once the node has persisted that epoch (protocol
 * rule L10).
 *
 * The ring is first split at every token, around the system position, and at every current range boundary, so that each
 * subrange lies within one current range. Adjacent subranges are then merged if all three fields are equal, and in a
 * coded layout also their slots (slots.ts).
 *
 * Cost: one preference-list walk per token.
 */
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import {
  findLayoutRange,
  isEqualList,
  type Layout,
  type LayoutRange,
  type LayoutMember,
} from '../../common/domain/cluster/layout.ts';
import { SYSTEM_POSITION } from '../../common/domain/registers/partition.ts';
import type { Position } from '../../common/domain/cluster/ring-position.ts';
import { ALL_RULES, type Rules } from '../../common/domain/rules.ts';
import type { Steps } from '../../common/domain/steps.ts';
import { findReplicaSets, type ReplicaSets } from '../ring/placement.ts';
import { buildPreferenceList } from '../ring/preference-list.ts';
import { buildSystemReplicas, getSystemRange } from '../ring/system-range.ts';
import { buildTokenRing } from '../ring/token-ring.ts';
import { chooseCodedReplicas, inheritSlots, listSlotHolders, numberSlots } from './slots.ts';

/** Estimated CPU time to compute one replica of one range. */
const MICROSECONDS_PER_REPLICA = 2;

/** The placement that a set of members should have. */
interface WantedPlacement {
  /** Every position at which the replica list can change. */
  readonly boundaries: readonly Position[];
  readonly getReplicas: (position: Position) => readonly NodeId[];
}

/**
 * Computes the ranges of the transitional layout that follows the stable layout `current`. `old` is taken from
 * `current` and never recomputed: if the placement rules have changed, a recomputed list would give votes to nodes that
 * have not caught up.
 *
 * @param members - The members that hold data after the rebalance.
 * @param persistedEpochs - The highest epoch that each node has reported as persisted.
 */
export function* computeTransitionalRanges(
  current: Layout,
  members: readonly LayoutMember[],
  persistedEpochs: ReadonlyMap<NodeId, Epoch>,
  rules: Pick<Rules, 'inheritSlot'> = ALL_RULES,
): Steps<LayoutRange[]> {
  const wanted = computeNextPlacement(members, current);
  return yield* buildRanges(
    current,
    [...wanted.boundaries, ...listRangeEnds(current)],
    (end) => ({ old: findReplicaSets(current, end).old, new: wanted.getReplicas(end) }),
    persistedEpochs,
    rules,
  );
}

/** Computes the ranges of the stable layout that completes (`new`) or aborts (`old`) the rebalance of `current`. */
export function computeStableRanges(
  current: Layout,
  keptSet: 'old' | 'new',
  persistedEpochs: ReadonlyMap<NodeId, Epoch>,
): Steps<LayoutRange[]> {
  const getSets = (end: Position): Pick<LayoutRange, 'old' | 'new'> => {
    const replicas = findReplicaSets(current, end)[keptSet];
    return { old: replicas, new: replicas };
  };
  return buildRanges(current, listRangeEnds(current), getSets, persistedEpochs);
}

/** Computes the ranges of a transitional layout in which the ranges with these ends have finished moving (L15). */
export function computeCommittedRanges(
  current: Layout,
  committed: ReadonlySet<Position>,
  persistedEpochs: ReadonlyMap<NodeId, Epoch>,
): Steps<LayoutRange[]> {
  const getSets = (end: Position): Pick<LayoutRange, 'old' | 'new'> => {
    const sets = findReplicaSets(current, end);
    return { old: committed.has(end) ? sets.new : sets.old, new: sets.new };
  };
  return buildRanges(current, listRangeEnds(current), getSets, persistedEpochs);
}

/** The layout leader checks the placement on every tick. */
const placementCache = new WeakMap<Layout, boolean>();

/**
 * Whether the layout is stable and every range has the replicas that the members and the replication factor call for.
 * A stable layout can fail this test if an earlier release created it.
 */
export function isPlacedAsWanted(layout: Layout): boolean {
  if (layout.phase !== 'stable') return false;
  const cached = placementCache.get(layout);
  if (cached !== undefined) return cached;
  const wanted = computeWantedPlacement(layout.members, layout);
  const isAsWanted = sortUnique([...wanted.boundaries, ...listRangeEnds(layout)]).every((end) =>
    isEqualList(findReplicaSets(layout, end).old, wanted.getReplicas(end)),
  );
  placementCache.set(layout, isAsWanted);
  return isAsWanted;
}

/**
 * Computes the ranges of the next layout from explicit replica sets.
 *
 * @param boundaries - The current range ends, plus every position at which the replica sets change.
 */
export function* buildRanges(
  current: Layout,
  boundaries: readonly Position[],
  getSets: (end: Position) => Pick<LayoutRange, 'old' | 'new'>,
  persistedEpochs: ReadonlyMap<NodeId, Epoch>,
  { inheritSlot }: Pick<Rules, 'inheritSlot'> = ALL_RULES,
): Steps<LayoutRange[]> {
  const getReplicaStartEpochs = createStartEpochLookup(current);
  return yield* mapBoundaries(boundaries, (end): LayoutRange => {
    const sets = getSets(end);
    const currentReplicas = new Set(findReplicaSets(current, end).all);
    const replicaStartEpochs = new Map<NodeId, Epoch>();
    for (const nodeId of new Set([...sets.old, ...sets.new])) {
      const startEpoch = currentReplicas.has(nodeId)
        ? (getReplicaStartEpochs(end).get(nodeId) ?? 0)
        : current.epoch + 1;
      if (startEpoch > (persistedEpochs.get(nodeId) ?? 0)) replicaStartEpochs.set(nodeId, startEpoch);
    }
    const range = withSlots({ end, ...sets, replicaStartEpochs }, current, inheritSlot);
    // Sharing an unchanged range saves memory, and time in the garbage collector and in the delta.
    const previous = findLayoutRange(current, end);
    return previous?.end === end && isEqualRange(previous, range) ? previous : range;
  });
}

/**
 * The replicas to stream a range from after a forced recovery (recovery.ts). If `skipsDiscard` is set, nodes keep any
 * data that they already have for the range.
 */
export interface RecoveredSets {
  readonly old: readonly NodeId[];
  readonly skipsDiscard: boolean;
}

/** Computes the ranges of a recovery layout. Each `new` replica set is the preference list over the survivors. */
export function computeRecoveryRanges(
  current: Layout,
  survivors: readonly LayoutMember[],
  epoch: Epoch,
  getOldSet: (sets: ReplicaSets) => RecoveredSets,
): LayoutRange[] {
  const wanted = computeNextPlacement(survivors, current);
  const getReplicaStartEpochs = createStartEpochLookup(current);
  return mergeAdjacentRanges(
    sortUnique([...wanted.boundaries, ...listRangeEnds(current)]).map((end): LayoutRange => {
      const sets = findReplicaSets(current, end);
      const { old, skipsDiscard } = getOldSet(sets);
      const next = wanted.getReplicas(end);
      const replicaStartEpochs = new Map<NodeId, Epoch>();
      for (const nodeId of new Set([...old, ...next])) {
        const startEpoch = sets.all.includes(nodeId) ? (getReplicaStartEpochs(end).get(nodeId) ?? 0) : epoch;
        if (!skipsDiscard && startEpoch > 0) replicaStartEpochs.set(nodeId, startEpoch);
      }
      return withSlots({ end, old, new: next, replicaStartEpochs }, current);
    }),
  );
}

/**
 * Computes the ranges of a restore layout. If a range was moving to entirely different nodes, its present replicas stay
 * in the set until a rebalance removes them. The merge would otherwise take them for previous replicas, and ignore
 * their records below the tombstone watermark. A coded range keeps all its present replicas, so that no shard moves.
 */
export function computeRestoreRanges(newest: Layout, members: readonly LayoutMember[]): LayoutRange[] {
  const wanted = computeWantedPlacement(members, newest);
  const memberIds = new Set(members.map(({ nodeId }) => nodeId));
  return mergeAdjacentRanges(
    sortUnique([...wanted.boundaries, ...listRangeEnds(newest)]).map((end) => {
      const replicaSet = chooseRestoredReplicas(findReplicaSets(newest, end), wanted.getReplicas(end), memberIds);
      return withSlots({ end, old: replicaSet, new: replicaSet, replicaStartEpochs: new Map() }, newest);
    }),
  );
}

function chooseRestoredReplicas(
  sets: ReplicaSets,
  wanted: readonly NodeId[],
  members: ReadonlySet<NodeId>,
): readonly NodeId[] {
  if (sets.slots !== undefined) {
    const holders = listSlotHolders(sets, members);
    const added = wanted.filter((nodeId) => !sets.all.includes(nodeId));
    return [...holders, ...added].slice(0, Math.max(holders.length, wanted.length));
  }
  const present = sets.old.filter((nodeId) => members.has(nodeId));
  return wanted.some((nodeId) => present.includes(nodeId)) ? wanted : [...wanted, ...present];
}

/** Computes the ranges of the initial layout. */
export function* computeInitialRangesInSteps(
  members: readonly LayoutMember[],
  options: Pick<Layout, 'replicas' | 'keyBits' | 'code'>,
): Steps<LayoutRange[]> {
  const { boundaries, getReplicas } = computeWantedPlacement(members, options);
  return yield* mapBoundaries(boundaries, (end) => {
    const replicaSet = getReplicas(end);
    const slots = options.code && { slots: numberSlots(replicaSet) };
    return { end, old: replicaSet, new: replicaSet, replicaStartEpochs: new Map(), ...slots };
  });
}

/** Builds the range that ends at each boundary, and merges those that are equal. */
function* mapBoundaries(boundaries: readonly Position[], build: (end: Position) => LayoutRange): Steps<LayoutRange[]> {
  const ranges: LayoutRange[] = [];
  yield boundaries.length;
  for (const end of sortUnique(boundaries)) {
    const range = build(end);
    ranges.push(range);
    yield MICROSECONDS_PER_REPLICA * range.new.length;
  }
  return mergeAdjacentRanges(ranges);
}

/** Adds the slots to a range of the layout that follows `current`, if that is coded. */
function withSlots(range: LayoutRange, current: Layout, inheritSlot = true): LayoutRange {
  const { slots } = findReplicaSets(current, range.end);
  if (slots === undefined) return range;
  // Without the rule, a newcomer takes its place in the preference list as its slot.
  return { ...range, slots: inheritSlots(inheritSlot ? slots : new Map([...numberSlots(range.new), ...slots]), range) };
}

/** Returns the placement that one rebalance from `current` can reach. */
function computeNextPlacement(members: readonly LayoutMember[], current: Layout): WantedPlacement {
  const wanted = computeWantedPlacement(members, current);
  if (current.code === undefined) return wanted;
  const memberIds = new Set(members.map(({ nodeId }) => nodeId));
  return {
    boundaries: wanted.boundaries,
    getReplicas: (position) =>
      chooseCodedReplicas(findReplicaSets(current, position), wanted.getReplicas(position), memberIds),
  };
}

function computeWantedPlacement(
  members: readonly LayoutMember[],
  { replicas, keyBits }: Pick<Layout, 'replicas' | 'keyBits'>,
): WantedPlacement {
  const ring = buildTokenRing(members);
  const systemReplicas = buildSystemReplicas(members, replicas);
  const { from, to } = getSystemRange(keyBits);
  const hasOwnRange = systemReplicas.length > replicas;
  return {
    boundaries: hasOwnRange ? [...ring.positions, from, to] : ring.positions,
    getReplicas: (position) =>
      position === SYSTEM_POSITION ? systemReplicas : buildPreferenceList(ring, position, replicas),
  };
}

function listRangeEnds(layout: Layout): Position[] {
  return layout.ranges.map((range) => range.end);
}

function createStartEpochLookup(layout: Layout): (position: Position) => ReadonlyMap<NodeId, Epoch> {
  const byEnd = new Map(layout.ranges.map((range) => [range.end, range.replicaStartEpochs]));
  return (position) => byEnd.get(findReplicaSets(layout, position).end) ?? new Map();
}

function mergeAdjacentRanges(ranges: readonly LayoutRange[]): LayoutRange[] {
  const merged = ranges.filter((range, i) => {
    const next = ranges[(i + 1) % ranges.length];
    return next === undefined || !isEqualRange(range, next);
  });
  // If all ranges are equal, the filter removes every one. Keep a single range that covers the ring.
  return merged.length > 0 ? merged : ranges.slice(-1);
}

/** Compares everything but the ends. */
export function isEqualRange(a: LayoutRange, b: LayoutRange): boolean {
  return (
    isEqualList(a.old, b.old) &&
    isEqualList(a.new, b.new) &&
    isEqualMap(a.replicaStartEpochs, b.replicaStartEpochs) &&
    isEqualMap(a.slots, b.slots)
  );
}

function isEqualMap(a?: ReadonlyMap<NodeId, number>, b?: ReadonlyMap<NodeId, number>): boolean {
  if (a === b) return true;
  if (a === undefined || a.size !== b?.size) return false;
  for (const [nodeId, value] of a) if (b.get(nodeId) !== value) return false;
  return true;
}

function sortUnique(positions: readonly Position[]): Position[] {
  const sorted = Array.from(new Float64Array(positions).sort()) as Position[];
  return sorted.filter((position, i) => position !== sorted[i - 1]);
}
