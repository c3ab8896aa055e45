/**
 * Builds the cluster status as seen by one node: members, ownership, token range availability, rebalance progress and a
 * health summary.
 *
 * Some public API field names are nonstandard: `arcs` (token range counts), `moves` (rebalance progress), `trouble`
 * (why a member is down), `safety` (health summary), `heldShare` (fraction of the ring that a node replicates), `M`
 * (key bits) and `key` (ring position).
 */
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/layout.ts';
import { SYSTEM_POSITION } from '../../common/domain/partition.ts';
import { isMajority } from '../../cluster/layout/next-layout.ts';
import type { Overload } from '../../cluster/ring/cluster-view.ts';
import {
  findReplicaSets,
  getAllReplicaSets,
  getEffectiveReplicas,
  type ReplicaSets,
} from '../../cluster/ring/placement.ts';
import { computeRingShares } from '../../cluster/ring/shares.ts';
import type { ClusterFork } from '../../cluster/membership/fork-detector.ts';
import { describeDownMember, listRecoveryWarnings, assessRemoval, type DownMembers } from './member-report.ts';
import type { Liveness, RepairView, RingView } from './node-service.ts';

export interface RingReportInput {
  readonly layout: Layout | null;
  readonly keyBits: number;
  readonly self: NodeId;
  readonly liveness: (nodeId: NodeId) => Liveness;
  readonly down: DownMembers;
  readonly fork: ClusterFork | null;
  readonly overload: Overload;
  /** Description of a problem with the local disk, or null. */
  readonly storageProblem: string | null;
  readonly moves: RingView['moves'];
  readonly repair: RepairView;
}

export type TokenRangeHealth = 'healthy' | 'degraded' | 'unavailable';

export function buildRingReport({
  layout,
  keyBits,
  self,
  liveness,
  down: downMembers,
  fork,
  overload,
  storageProblem,
  moves,
  repair,
}: RingReportInput): RingView {
  if (layout === null) return buildEmptyReport(keyBits, moves, repair);
  const isUp = (nodeId: NodeId): boolean => isLive(liveness(nodeId));
  const ranges = countRangesByHealth(layout, isUp);
  const { isSafe, safety } = summarizeHealth(layout, ranges, isUp, repair);
  const { isRemovable, removal } = assessRemoval(layout, self, isUp, repair.underReplicatedObjects);
  return {
    clusterId: layout.clusterId,
    epoch: layout.epoch,
    phase: layout.phase,
    M: layout.keyBits,
    replicas: layout.replicas,
    replicationFactor: getEffectiveReplicas(layout),
    members: buildMemberViews({ layout, liveness, down: downMembers, overload }),
    voters: layout.members.filter((m) => layout.voters.includes(m.nodeId)).map((m) => m.name),
    arcs: ranges,
    moves,
    repair,
    isSafe,
    safety,
    isRemovable,
    removal,
    recoveries: layout.recoveries,
    warnings: [
      ...listReplicationWarnings(layout, isUp),
      ...listRecoveryWarnings(layout, fork),
      ...listOverloadWarnings(layout, overload),
      ...(storageProblem === null
        ? []
        : [`${layout.members.find(({ nodeId }) => nodeId === self)?.name ?? 'This node'}: ${storageProblem}`]),
    ],
  };
}

function buildEmptyReport(keyBits: number, moves: RingView['moves'], repair: RepairView): RingView {
  return {
    clusterId: null,
    epoch: 0,
    phase: 'none',
    M: keyBits,
    replicas: 0,
    replicationFactor: 0,
    members: [],
    voters: [],
    arcs: { total: 0, healthy: 0, degraded: 0, unavailable: 0 },
    moves,
    repair,
    isSafe: false,
    safety: 'Unavailable: this node has not joined a cluster yet.',
    isRemovable: true,
    removal: 'Yes: this node is not a member.',
    recoveries: [],
    warnings: [],
  };
}

function buildMemberViews({
  layout,
  liveness,
  down,
  overload,
}: Pick<RingReportInput, 'liveness' | 'down' | 'overload'> & { readonly layout: Layout }): RingView['members'] {
  const share = computeRingShares(layout);
  return layout.members.map((m) => {
    const downMember = down.get(m.nodeId);
    return {
      nodeId: m.nodeId,
      name: m.name,
      advertise: m.advertise,
      key: m.tokens[0] ?? 0,
      tokens: m.tokens,
      zone: m.zone,
      machine: m.machine,
      weight: m.weight,
      state: m.state,
      liveness: liveness(m.nodeId),
      downForMs: downMember?.downForMs ?? 0,
      trouble: downMember === undefined ? null : describeDownMember(downMember),
      disk: overload.full.has(m.nodeId) ? 'nearly full' : overload.slow.has(m.nodeId) ? 'slow' : 'ok',
      isVoter: layout.voters.includes(m.nodeId),
      ownedShare: share.get(m.nodeId)?.ownedShare ?? 0,
      heldShare: share.get(m.nodeId)?.heldShare ?? 0,
    };
  });
}

/** Whether a node with this liveness counts as up for placement decisions. */
export function isLive(liveness: Liveness): boolean {
  return liveness === 'alive' || liveness === 'restarting';
}

/**
 * A token range is healthy if all replicas are up, degraded if each replica set has a quorum, and otherwise
 * unavailable.
 */
export function classifyRangeHealth(sets: ReplicaSets, isUp: (nodeId: NodeId) => boolean): TokenRangeHealth {
  if (sets.all.every(isUp)) return 'healthy';
  return isMajority(sets.old, isUp) && isMajority(sets.new, isUp) ? 'degraded' : 'unavailable';
}

function countRangesByHealth(layout: Layout, isUp: (nodeId: NodeId) => boolean): RingView['arcs'] {
  const count = { total: 0, healthy: 0, degraded: 0, unavailable: 0 };
  for (const sets of getAllReplicaSets(layout)) {
    count.total += 1;
    count[classifyRangeHealth(sets, isUp)] += 1;
  }
  return count;
}

/** Returns a summary that starts with the status: Healthy, Degraded, At risk or Unavailable. */
function summarizeHealth(
  layout: Layout,
  ranges: RingView['arcs'],
  isUp: (nodeId: NodeId) => boolean,
  repair: RepairView,
): Pick<RingView, 'isSafe' | 'safety'> {
  const buildUnsafeSummary = (safety: string): Pick<RingView, 'isSafe' | 'safety'> => ({ isSafe: false, safety });
  const downCount = layout.members.filter(({ nodeId }) => !isUp(nodeId)).length;
  const outage = `${downCount} of ${layout.members.length} nodes ${downCount === 1 ? 'is' : 'are'} down`;
  if (ranges.unavailable > 0)
    return buildUnsafeSummary(
      `Unavailable: ${outage}. ${ranges.unavailable} of ${ranges.total} token ranges ` +
        `${ranges.unavailable === 1 ? 'has' : 'have'} no quorum. ${describeOutageImpact(layout, isUp)}`,
    );
  if (ranges.degraded > 0)
    return buildUnsafeSummary(`Degraded: ${outage}. All data is available with ${formatLiveReplicas(layout, isUp)}.`);
  if (repair.underReplicatedObjects > 0 || repair.comparisonsLeft > 0)
    return buildUnsafeSummary(`Degraded: all nodes are up and all data is available. ${repair.summary}`);
  const replicas = getEffectiveReplicas(layout);
  if (replicas === 1)
    return buildUnsafeSummary('At risk: each object has only one replica. A single disk failure can lose data.');
  if (replicas < layout.replicas)
    return buildUnsafeSummary(`At risk: each object has only ${replicas} of ${layout.replicas} replicas.`);
  if (layout.phase === 'moving')
    return { isSafe: true, safety: 'Healthy: a rebalance is in progress. All data remains fully replicated.' };
  return { isSafe: true, safety: 'Healthy: all nodes are up and all data is fully replicated.' };
}

function describeOutageImpact(layout: Layout, isUp: (nodeId: NodeId) => boolean): string {
  return classifyRangeHealth(findReplicaSets(layout, SYSTEM_POSITION), isUp) === 'unavailable'
    ? 'Buckets and users are affected, so almost all requests fail with 503.'
    : 'Requests for the affected objects fail with 503.';
}

/** Describes the replica set with the fewest live members, such as "2 of 3 replicas". */
function formatLiveReplicas(layout: Layout, isUp: (nodeId: NodeId) => boolean): string {
  const counts = getAllReplicaSets(layout)
    .flatMap((sets) => [sets.old, sets.new])
    .map((set) => ({ live: set.filter(isUp).length, total: set.length }));
  const worst = counts.reduce((min, count) => (count.live < min.live ? count : min));
  const qualifier = counts.some(({ live }) => live > worst.live) ? 'at least ' : '';
  return `${qualifier}${worst.live} of ${worst.total} replicas`;
}

function listReplicationWarnings(layout: Layout, isUp: (nodeId: NodeId) => boolean): string[] {
  const messages: string[] = [];
  const replicas = getEffectiveReplicas(layout);
  if (replicas === 1) messages.push('All data has only one replica. Add two nodes.');
  if (replicas === 2)
    messages.push(
      'With two replicas, a quorum needs both, so one node failure makes its data unavailable. Add a node.',
    );
  if (layout.replicas % 2 === 0 && replicas === layout.replicas && replicas > 2)
    messages.push('An even replication factor tolerates no more failures than the next lower odd one.');
  if (!isMajority(layout.voters, isUp))
    messages.push(
      'The layout voters have no quorum, so nodes cannot join or leave. If the down voters are permanently ' +
        'lost, see docs/operations/recovery.md.',
    );
  return messages;
}

function listOverloadWarnings(layout: Layout, overload: Overload): string[] {
  const messages: string[] = [];
  const formatNames = (nodes: ReadonlySet<NodeId>): string =>
    layout.members
      .filter(({ nodeId }) => nodes.has(nodeId))
      .map(({ name }) => name)
      .join(', ');
  const full = formatNames(overload.full);
  const slow = formatNames(overload.slow);
  if (full !== '')
    messages.push(
      `Nearly full: ${full}. Writes are rejected if too many of their replicas are full; reads and deletes ` +
        'still work. Expand the volumes or add a node.',
    );
  if (slow !== '') messages.push(`Slow disks: ${slow}. Reads prefer other replicas. Check these volumes.`);
  return messages;
}
