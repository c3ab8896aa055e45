/**
 * Builds the cluster status as seen by one node: members, ownership, token range availability, rebalance progress and a
 * health summary.
 */
import { formatDuration } from '../../common/domain/formatting/duration-text.ts';
import type { ErasureCode } from '../../common/domain/bodies/erasure-code.ts';
import type { NodeId } from '../../common/domain/ids.ts';
import type { Layout } from '../../common/domain/cluster/layout.ts';
import type { MemberDrive } from '../../common/domain/drives/member-drive.ts';
import { isSettled } from '../../cluster/layout/next-layout.ts';
import type { Overload } from '../../cluster/ring/cluster-view.ts';
import { getAllReplicaSets, getEffectiveReplicas } from '../../cluster/ring/placement.ts';
import { computeRingShares } from '../../cluster/ring/shares.ts';
import type { ClusterFork } from '../../cluster/membership/fork-detector.ts';
import type { MemberReport } from '../../rpc/protocol/message.ts';
import { adaptMessage } from './health/advice.ts';
import { countAffectedObjects } from './health/affected-objects.ts';
import { listClockWarnings } from './health/clock-report.ts';
import { isOutageWarning } from './health/dependency-health.ts';
import { DriveNames } from './drive-names.ts';
import { assessHealth, isStandalone, type HealthInput, type HealthVerdict } from './health/health-verdict.ts';
import { listFailureDomainWarnings } from './health/domain-warnings.ts';
import { describeNotice, isMemberNotice, listPendingSteps, MEMBER_NOTICES } from './health/member-notices.ts';
import { buildInventory } from './inventory.ts';
import { countLostItems } from './objects/lost-item-pages.ts';
import { describeDownMember, listRecoveryWarnings, assessRemoval, type DownMembers } from './member-report.ts';
import type { Liveness, MemberView, RepairView, RingView } from './node-service.ts';
import { estimateRebalance } from './rebalance-progress.ts';
import { withClusterCount } from './health/repair-report.ts';
import { describeCodeOffer } from './previews/code-offer.ts';
import { NO_TOLERANCE, type Tolerance } from './health/tolerance.ts';
import { computeUsableCapacity, listBalanceWarnings, listWeightWarnings } from './capacity/usable-capacity.ts';

/** One day more than the scrub aims for. */
const MAX_SCRUB_SECONDS = 15 * 24 * 3600;

export interface RingReportInput extends HealthInput {
  readonly keyBits: number;
  readonly down: DownMembers;
  readonly fork: ClusterFork | null;
  readonly overload: Overload;
  /** Description of a problem with the local disk, or null. */
  readonly storageProblem: string | null;
  /** Whether this node is leaving. It keeps data for a while after its removal from the layout. */
  readonly isLeaving?: boolean;
  /** About this node's own configuration. */
  readonly localWarnings?: readonly string[];
  /** @see NodeOptions.plannedCode */
  readonly plannedCode?: ErasureCode | undefined;
  readonly moves: RingView['moves'];
  readonly repair: RepairView;
}

export function buildRingReport(input: RingReportInput): RingView {
  const { layout, keyBits, self, liveness, down, drives = new Map(), overload, moves, repair, reports } = input;
  const { tolerance, ...verdict } = assessHealth(input);
  const { localWarnings = [], deployment } = input;
  if (layout === null || tolerance === null) {
    const openWarning = reports.get(self)?.settingWarnings.filter((text) => text === MEMBER_NOTICES.open) ?? [];
    return { ...buildEmptyReport(keyBits, moves, repair, verdict), warnings: [...openWarning, ...localWarnings] };
  }
  const names = new DriveNames({ ...input, layout });
  const adapt = (message: string): string => adaptMessage({ names, deployment }, message);
  const isRunning = (nodeId: NodeId): boolean => liveness(nodeId) === 'alive';
  const { unavailableRanges, incomplete, unverifiedRecipients: _, ...figures } = tolerance;
  const { coding } = verdict;
  const localCount = Math.max(repair.underReplicatedObjects, coding?.degradedObjects ?? 0);
  const affected = countAffectedObjects(layout, reports, isRunning, localCount);
  // Even a repair that is too recent to be reported delays a removal. So does any member that is down.
  const isAnyDown = layout.members.some(({ nodeId }) => !isRunning(nodeId));
  const incompleteObjects = affected > 0 || isAnyDown ? affected : localCount;
  const { isRemovable, removal } =
    input.isLeaving === true
      ? { isRemovable: false, removal: 'No: this node is still handing off its data.' }
      : assessRemoval(layout, self, isRunning, incompleteObjects, figures.isAvailable, deployment);
  const rebalance = estimateRebalance(layout, reports);
  return {
    clusterId: layout.clusterId,
    epoch: layout.epoch,
    phase: layout.phase,
    M: layout.keyBits,
    replicas: layout.replicas,
    replicationFactor: getEffectiveReplicas(layout),
    members: buildMemberViews({ layout, liveness, down, drives, overload, reports, incomplete, deployment, adapt }),
    hosts: buildInventory({ layout, reports, drives, liveness, overload, incomplete, deployment, rebalance }),
    voters: layout.members.filter((m) => layout.voters.includes(m.nodeId)).map((m) => m.name),
    isSettled: isSettled(layout),
    isWeightedBySize: layout.isWeightedBySize ?? false,
    s3Profile: layout.s3Profile ?? null,
    usableCapacity: computeUsableCapacity(layout, reports),
    tolerance: figures,
    ranges: countRangesByHealth(
      layout,
      unavailableRanges,
      (id) => isRunning(id) && reports.get(id)?.hasIndexGap !== true,
    ),
    moves,
    ...(rebalance && { rebalance: rebalance.total }),
    repair: withClusterCount(repair, affected),
    lostItems: countLostItems(reports),
    ...verdict,
    pending: listPendingSteps({ layout, reports, names }),
    ...(coding && { coding: { ...coding, degradedObjects: affected } }),
    isRemovable,
    removal: adapt(removal),
    recoveries: layout.recoveries,
    warnings: [...new Set([...localWarnings, ...listWarnings(input, layout, names, coding !== undefined)])].map(adapt),
  };
}

function listWarnings(input: RingReportInput, layout: Layout, names: DriveNames, isCoded: boolean): string[] {
  const { self, reports, fork, overload, storageProblem, expectsPeers } = input;
  const member = layout.members.find(({ nodeId }) => nodeId === self);
  const offer = input.plannedCode === undefined ? null : describeCodeOffer(layout, input.plannedCode, reports);
  return [
    ...describeNotice({ layout, reports, names }, 'open'),
    ...[...reports.values()]
      .flatMap(({ nodeId, settingWarnings }) => (nodeId === self ? [] : settingWarnings))
      .filter((warning) => !isOutageWarning(warning) && !isMemberNotice(warning)),
    ...listClockWarnings(layout, reports),
    ...(isStandalone({ layout, expectsPeers }) ? [] : listReplicationWarnings(layout, isCoded, input.listedDrives)),
    ...listFailureDomainWarnings(layout, reports),
    ...(offer === null ? [] : [offer]),
    ...listWeightWarnings(layout, reports, input.drives),
    ...listBalanceWarnings(layout),
    ...listDeliveryWarnings([...reports.values()]),
    ...listRecoveryWarnings(layout, fork),
    ...listOverloadWarnings(layout, overload, names),
    ...listScrubWarnings(layout, reports, names),
    ...(storageProblem === null
      ? []
      : [`${member === undefined ? 'This node' : names.format([member.name])}: ${storageProblem}`]),
  ];
}

function buildEmptyReport(
  keyBits: number,
  moves: RingView['moves'],
  repair: RepairView,
  verdict: Omit<HealthVerdict, 'tolerance'>,
): RingView {
  return {
    clusterId: null,
    epoch: 0,
    phase: 'none',
    M: keyBits,
    replicas: 0,
    replicationFactor: 0,
    members: [],
    hosts: [],
    voters: [],
    isSettled: false,
    isWeightedBySize: false,
    s3Profile: null,
    usableCapacity: null,
    tolerance: NO_TOLERANCE,
    ranges: { total: 0, healthy: 0, degraded: 0, unavailable: 0 },
    moves,
    repair,
    lostItems: 0,
    ...verdict,
    pending: [],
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
  drives,
  overload,
  reports,
  incomplete,
  deployment,
  adapt,
}: Pick<RingReportInput, 'liveness' | 'down' | 'overload' | 'reports' | 'deployment'> & {
  readonly layout: Layout;
  readonly drives: ReadonlyMap<NodeId, MemberDrive>;
  readonly incomplete: Tolerance['incomplete'];
  readonly adapt: (message: string) => string;
}): RingView['members'] {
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
      trouble: downMember === undefined ? null : adapt(describeDownMember(downMember, deployment?.manager)),
      disk: reports.has(m.nodeId) ? describeDisk(overload, m.nodeId) : 'unknown',
      drive: toDriveView(drives.get(m.nodeId)),
      storage: toStorageView(reports.get(m.nodeId)),
      isComplete: reports.get(m.nodeId)?.isServing === true && !incomplete.has(m.nodeId),
      isVoter: layout.voters.includes(m.nodeId),
      ownedShare: share.get(m.nodeId)?.ownedShare ?? 0,
      heldShare: share.get(m.nodeId)?.heldShare ?? 0,
    };
  });
}

function describeDisk({ full, slow }: Overload, nodeId: NodeId): MemberView['disk'] {
  return full.has(nodeId) ? 'nearly full' : slow.has(nodeId) ? 'slow' : 'ok';
}

function toDriveView(drive: MemberDrive | undefined): MemberView['drive'] {
  return drive === undefined ? null : { host: drive.host, path: drive.path, totalBytes: drive.totalBytes };
}

function toStorageView(report: MemberReport | undefined): MemberView['storage'] {
  if (report === undefined) return null;
  const { totalBytes, freeBytes, storedBytes, space, isIndexFull } = report;
  return { totalBytes, freeBytes, storedBytes, level: space, isIndexFull };
}

/** Whether a node with this liveness counts as up for placement decisions. */
export function isLive(liveness: Liveness): boolean {
  return liveness === 'alive' || liveness === 'restarting';
}

/** An available token range is healthy if all its replicas are running with an intact index, and otherwise degraded. */
function countRangesByHealth(
  layout: Layout,
  unavailable: Tolerance['unavailableRanges'],
  isHealthy: (nodeId: NodeId) => boolean,
): RingView['ranges'] {
  const ranges = getAllReplicaSets(layout);
  const healthy = ranges.filter((sets) => !unavailable.has(sets) && sets.all.every(isHealthy)).length;
  const degraded = ranges.length - healthy - unavailable.size;
  return { total: ranges.length, healthy, degraded, unavailable: unavailable.size };
}

function listReplicationWarnings(layout: Layout, isCoded: boolean, listedDrives = 0): string[] {
  const messages: string[] = [];
  const replicas = getEffectiveReplicas(layout);
  const nodeCount = Math.max(listedDrives, layout.members.length);
  const isGrowing = replicas < layout.replicas && nodeCount >= layout.replicas;
  const needsNodes = !isGrowing && nodeCount < 3;
  if (replicas === 1) messages.push(`All data has only one replica.${needsNodes ? ' Add two nodes.' : ''}`);
  if (replicas === 2)
    messages.push(
      'With two replicas, a quorum needs both, so one node failure makes its data unavailable.' +
        (needsNodes ? ' Add a node.' : ''),
    );
  if (!isCoded && layout.replicas % 2 === 0 && replicas === layout.replicas && replicas > 2)
    messages.push('An even replication factor tolerates no more failures than the next lower odd one.');
  return messages;
}

function listOverloadWarnings(layout: Layout, overload: Overload, names: DriveNames): string[] {
  const messages: string[] = [];
  const formatNames = (nodes: ReadonlySet<NodeId>): string =>
    names.format(layout.members.flatMap(({ nodeId, name }) => (nodes.has(nodeId) ? [name] : [])));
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

function listScrubWarnings({ members }: Layout, reports: RingReportInput['reports'], names: DriveNames): string[] {
  const getSeconds = ({ nodeId }: { nodeId: NodeId }): number => reports.get(nodeId)?.details?.scrubSeconds ?? 0;
  const late = members.filter((member) => getSeconds(member) > MAX_SCRUB_SECONDS);
  if (late.length === 0) return [];
  return [
    `Slow scrub: ${names.format(late.map(({ name }) => name))}. A pass takes up to ` +
      `${formatDuration(Math.max(...late.map(getSeconds)))} instead of 14, so corruption is found later. ` +
      'Add drives, or reduce the load on these.',
  ];
}

function listDeliveryWarnings(reports: readonly MemberReport[]): string[] {
  const count = reports.reduce((sum, { stuckDeliveries }) => sum + stuckDeliveries, 0);
  if (count === 0) return [];
  return [
    `Changes to ${count} ${count === 1 ? 'key' : 'keys'} are rejected by a replication target or webhook, or are ` +
      'damaged. Other keys are not affected. The logs name them in "A change cannot be delivered".',
  ];
}
