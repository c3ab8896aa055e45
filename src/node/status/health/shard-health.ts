/**
 * Derives the state of erasure-coded data from the layout and the members' reports. Counts and sizes are estimates that
 * assume a uniform distribution of keys. Source: docs/internals/erasure-coding.md#status.
 */
import { getAllReplicaSets, isRemoved, type ReplicaSets } from '../../../cluster/ring/placement.ts';
import { computeRingShares, getRangeShare } from '../../../cluster/ring/shares.ts';
import type { CodingJson, ToleranceJson } from '../../../common/domain/http/cluster-types.ts';
import { formatCode } from '../../../common/domain/bodies/erasure-code.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout } from '../../../common/domain/cluster/layout.ts';
import type { Position } from '../../../common/domain/cluster/ring-position.ts';
import type { BodyCount } from '../../../rpc/protocol/health-messages.ts';
import type { MemberReport } from '../../../rpc/protocol/message.ts';
import { findMaxDataShards } from './tolerance.ts';

type Reports = ReadonlyMap<NodeId, MemberReport>;
type NodeFilter = (nodeId: NodeId) => boolean;

export interface CodingInput {
  readonly layout: Layout;
  readonly reports: Reports;
  readonly isUp: NodeFilter;
  readonly tolerance: ToleranceJson;
}

/**
 * Returns the fraction of the ring, among the ranges that a node has yet to receive, in which no other replica stores
 * the shards of its slot.
 */
export function sumRebuildShare(layout: Layout, self: NodeId, gainedEnds: ReadonlySet<Position>): number {
  const needsRebuild = ({ old, slots }: ReplicaSets): boolean =>
    old.includes(self) || old.some((nodeId) => slots?.get(nodeId) === slots?.get(self) && isRemoved(layout, nodeId));
  return sumShare(layout, (sets) => gainedEnds.has(sets.end) && needsRebuild(sets));
}

/** Returns null unless the cluster writes or stores coded bodies, or has yet to sweep their shards. */
export function buildCodingView(input: CodingInput): CodingJson | null {
  const { layout, reports, tolerance } = input;
  const maxDataShards = findMaxDataShards(layout, reports);
  const { code } = layout;
  const unsweptBytes = sum(reports.values(), ({ bodies }) => bodies.pinnedBytes);
  if (code === undefined || (Math.max(code.dataShards, maxDataShards) === 1 && unsweptBytes === 0)) return null;
  const all = estimateBodies(input, () => true);
  const pending = estimateBodies(input, ({ dataShards }) => dataShards !== code.dataShards);
  return {
    code: code.dataShards === 1 ? 'none' : formatCode(code),
    ...code,
    toleratedLosses: tolerance.drives.losses,
    toleratedOutages: tolerance.drives.outages,
    ...estimateMissingShards(input),
    recoding: {
      objectsLeft: pending.count,
      bytesLeft: pending.bytes,
      progress: all.bytes === 0 ? 1 : 1 - pending.bytes / all.bytes,
    },
    unsweptBytes,
  };
}

function estimateMissingShards(input: CodingInput): Pick<CodingJson, 'degradedObjects' | 'rebuild'> {
  const { layout, reports, isUp } = input;
  const coded = estimateBodies(input, ({ dataShards }) => dataShards > 1);
  const states = [...reports.values()].map(({ bodies }) => bodies);
  const rebuildShare = sum(states, (state) => state.rebuildShare);
  // The repair queue does not know which of its keys have coded bodies.
  const knownCount = sum(reports.values(), ({ overdueKeys, bodies }) =>
    Math.max(bodies.missingShards, Math.min(overdueKeys, coded.count)),
  );
  // A slot that a running newcomer is filling is part of `rebuildShare`.
  const isSlotDown = ({ all, slots }: ReplicaSets, nodeId: NodeId): boolean =>
    !isUp(nodeId) &&
    !(isRemoved(layout, nodeId) && all.some((other) => isUp(other) && slots?.get(other) === slots?.get(nodeId)));
  const downShare = sumShare(layout, (sets) => sets.old.some((nodeId) => isSlotDown(sets, nodeId)));
  const shardsLeft = roundNonzero(rebuildShare * coded.count) + knownCount;
  const seconds = states.flatMap((state) => (state.rebuildShare > 0 ? [state.rebuildSeconds ?? Infinity] : []));
  const estimatedSeconds = Math.max(...seconds);
  return {
    degradedObjects: Math.min(Math.max(coded.count, 1), roundNonzero(downShare * coded.count) + shardsLeft),
    rebuild: {
      shardsLeft,
      bytesLeft: coded.count === 0 ? 0 : Math.round((shardsLeft * coded.shardBytes) / coded.count),
      estimatedSeconds: Number.isFinite(estimatedSeconds) ? estimatedSeconds : null,
    },
  };
}

/** Counts each matching body once. `shardBytes` is the size of one shard of each. */
function estimateBodies(
  { layout, reports }: CodingInput,
  isMatch: (bodies: BodyCount) => boolean,
): { readonly count: number; readonly bytes: number; readonly shardBytes: number } {
  const shares = computeRingShares(layout);
  const replicas = sum(
    reports.values(),
    ({ nodeId, bodies }) => (shares.get(nodeId)?.heldShare ?? 0) - bodies.rebuildShare,
  );
  const matches = [...reports.values()].flatMap(listBodies).filter(isMatch);
  const estimate = (select: (bodies: BodyCount) => number): number =>
    replicas <= 0 ? 0 : roundNonzero(sum(matches, select) / replicas);
  return {
    count: estimate(({ count }) => count),
    bytes: estimate(({ bytes }) => bytes),
    shardBytes: estimate(({ bytes, dataShards }) => bytes / dataShards),
  };
}

function listBodies({ bodies }: MemberReport): readonly BodyCount[] {
  return bodies.byCode;
}

function sumShare(layout: Layout, isIncluded: (sets: ReplicaSets) => boolean): number {
  return sum(getAllReplicaSets(layout).filter(isIncluded), (sets) => getRangeShare(sets, layout.keyBits));
}

/** Rounds to the nearest integer, but never hides a remainder by returning 0. */
function roundNonzero(value: number): number {
  return value > 0 ? Math.max(1, Math.round(value)) : 0;
}

function sum<T>(items: Iterable<T>, select: (item: T) => number): number {
  return [...items].reduce((total, item) => total + select(item), 0);
}
