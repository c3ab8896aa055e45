/**
 * Computes the token ranges of the next layout (the versioned assignment of ranges to nodes). Each range has three
 * fields: `old` and `new` are its replica sets before and after the membership change, and `replicaStartEpochs` maps a
 * node to the epoch in which the node became a replica. An entry is dropped once the node has persisted that epoch
 * (protocol rule L10).
 *
 * The ring is first split at every token and every current range boundary, so that each subrange lies within one
 * current range. Adjacent subranges are then merged if all three fields are equal.
 *
 * Cost: one preference-list walk per token, before and after the change.
 */
import type { Epoch, NodeId } from '../../common/domain/ids.ts';
import type { Layout, LayoutRange, LayoutMember } from '../../common/domain/layout.ts';
import type { Position } from '../../common/domain/ring-position.ts';
import { findReplicaSets, type ReplicaSets } from '../ring/placement.ts';
import { buildPreferenceList } from '../ring/preference-list.ts';
import { buildTokenRing, type TokenRing } from '../ring/token-ring.ts';

/** The members that hold data before and after a change. Both lists are the same for a stable layout. */
export interface MemberSetChange {
  readonly before: readonly LayoutMember[];
  readonly after: readonly LayoutMember[];
}

/**
 * Computes the ranges of layout `current.epoch + 1`.
 *
 * @param persistedEpochs - The highest epoch that each node has reported as persisted.
 */
export function computeNextRanges(
  current: Layout,
  change: MemberSetChange,
  persistedEpochs: ReadonlyMap<NodeId, Epoch>,
): LayoutRange[] {
  const getOldReplicas = createReplicaLookup(change.before, current.replicas);
  const getNewReplicas =
    change.before === change.after ? getOldReplicas : createReplicaLookup(change.after, current.replicas);
  const boundaries = [
    ...change.before.flatMap((member) => member.tokens),
    ...change.after.flatMap((member) => member.tokens),
    ...current.ranges.map((range) => range.end),
  ];
  return buildRanges(
    current,
    boundaries,
    (end) => ({ old: getOldReplicas(end), new: getNewReplicas(end) }),
    persistedEpochs,
  );
}

/**
 * Computes the ranges of the next layout from explicit replica sets.
 *
 * @param boundaries - The current range ends, plus every position at which the replica sets change.
 */
export function buildRanges(
  current: Layout,
  boundaries: readonly Position[],
  getSets: (end: Position) => Pick<LayoutRange, 'old' | 'new'>,
  persistedEpochs: ReadonlyMap<NodeId, Epoch>,
): LayoutRange[] {
  const getReplicaStartEpochs = createStartEpochLookup(current);
  return mergeAdjacentRanges(
    sortUnique(boundaries).map((end): LayoutRange => {
      const sets = getSets(end);
      const currentReplicas = new Set(findReplicaSets(current, end).all);
      const replicaStartEpochs = new Map<NodeId, Epoch>();
      for (const nodeId of new Set([...sets.old, ...sets.new])) {
        const startEpoch = currentReplicas.has(nodeId)
          ? (getReplicaStartEpochs(end).get(nodeId) ?? 0)
          : current.epoch + 1;
        if (startEpoch > (persistedEpochs.get(nodeId) ?? 0)) replicaStartEpochs.set(nodeId, startEpoch);
      }
      return { end, ...sets, replicaStartEpochs };
    }),
  );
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
  const getReplicas = createReplicaLookup(survivors, current.replicas);
  const getReplicaStartEpochs = createStartEpochLookup(current);
  const boundaries = [...survivors.flatMap((member) => member.tokens), ...current.ranges.map((range) => range.end)];
  return mergeAdjacentRanges(
    sortUnique(boundaries).map((end): LayoutRange => {
      const sets = findReplicaSets(current, end);
      const { old, skipsDiscard } = getOldSet(sets);
      const next = getReplicas(end);
      const replicaStartEpochs = new Map<NodeId, Epoch>();
      for (const nodeId of new Set([...old, ...next])) {
        const startEpoch = sets.all.includes(nodeId) ? (getReplicaStartEpochs(end).get(nodeId) ?? 0) : epoch;
        if (!skipsDiscard && startEpoch > 0) replicaStartEpochs.set(nodeId, startEpoch);
      }
      return { end, old, new: next, replicaStartEpochs };
    }),
  );
}

/** Computes the ranges of the initial layout. */
export function computeInitialRanges(members: readonly LayoutMember[], replicas: number): LayoutRange[] {
  const getReplicas = createReplicaLookup(members, replicas);
  return mergeAdjacentRanges(
    sortUnique(members.flatMap((member) => member.tokens)).map((end) => {
      const replicaSet = getReplicas(end);
      return { end, old: replicaSet, new: replicaSet, replicaStartEpochs: new Map() };
    }),
  );
}

function createReplicaLookup(members: readonly LayoutMember[], replicas: number): (position: Position) => NodeId[] {
  const ring: TokenRing = buildTokenRing(members);
  return (position) => buildPreferenceList(ring, position, replicas);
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

function isEqualRange(a: LayoutRange, b: LayoutRange): boolean {
  return (
    isEqualList(a.old, b.old) &&
    isEqualList(a.new, b.new) &&
    a.replicaStartEpochs.size === b.replicaStartEpochs.size &&
    [...a.replicaStartEpochs].every(([nodeId, epoch]) => b.replicaStartEpochs.get(nodeId) === epoch)
  );
}

function isEqualList(a: readonly NodeId[], b: readonly NodeId[]): boolean {
  return a.length === b.length && a.every((nodeId, i) => nodeId === b[i]);
}

function sortUnique(positions: readonly Position[]): Position[] {
  return [...new Set(positions)].sort((a, b) => a - b);
}
