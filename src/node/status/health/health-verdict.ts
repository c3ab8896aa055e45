/**
 * Decides the cluster's health from the layout and the members' reports. The status API, the CLI, the console and the
 * metrics all show this one result. Source: protocol#health; docs/operations/health.md.
 */
import { getMachineKey } from '../../../common/domain/cluster/domain-survival.ts';
import { hasQuorum, isMajority } from '../../../common/domain/cluster/quorum.ts';
import { findReplicaSets, getAllReplicaSets, getEffectiveReplicas } from '../../../cluster/ring/placement.ts';
import { isRemoved, isShardRecipient } from '../../../cluster/ring/placement.ts';
import type { CodingJson } from '../../../common/domain/http/cluster-types.ts';
import type { DeploymentStyle } from '../../../common/domain/status/deployment-style.ts';
import type { NodeId } from '../../../common/domain/ids.ts';
import type { Layout, LayoutMember } from '../../../common/domain/cluster/layout.ts';
import type { MemberDrive } from '../../../common/domain/drives/member-drive.ts';
import { SYSTEM_POSITION } from '../../../common/domain/registers/partition.ts';
import { isAtLeast } from '../../../common/domain/drives/space-level.ts';
import type { MemberReport } from '../../../rpc/protocol/message.ts';
import { quoteConversion } from '../capacity/code-capacity.ts';
import { adviseOnJoin, adviseOnReplacement, adviseOnStoppedDrives, formatSetting } from './advice.ts';
import { describeConflict, type ClusterConflict } from './cluster-conflict.ts';
import { checkDependencies } from './dependency-health.ts';
import { DriveNames, formatNames } from '../drive-names.ts';
import { checkHostTolerance } from './host-tolerance.ts';
import { countLostItems } from '../objects/lost-item-pages.ts';
import type { HealthCause, Liveness, RingView } from '../node-service.ts';
import { buildCodingView } from './shard-health.ts';
import {
  computeTolerance,
  findMaxDataShards,
  isFull,
  isRangeAvailable,
  mayLackFiles,
  type Tolerance,
} from './tolerance.ts';

export interface HealthInput {
  /** Null if this node has not joined a cluster. */
  readonly layout: Layout | null;
  readonly self: NodeId;
  /** Omits the members that did not report. */
  readonly reports: ReadonlyMap<NodeId, MemberReport>;
  /** Consulted only for members that did not report. */
  readonly liveness: (nodeId: NodeId) => Liveness;
  /** Why the cluster rejects all clients regardless of its quorums, such as a restore from snapshots, or null. */
  readonly maintenanceReason: string | null;
  /** Whether this node's disk is stalled or its lease is overdue, and no other replicas can serve in its place. */
  readonly isWaitingForDisk?: boolean;
  /** How long the drives have not been probed, so that they can spin down. Null outside of standby. */
  readonly standbyMs?: number | null;
  /** Whether a member rejects this node's cluster secret, and so only seems to be down. */
  readonly hasSecretMismatch: boolean;
  /** Names the members that only seem to be down because they share no protocol version with this node. */
  readonly versionMismatch?: string | null;
  /** A conflict with another cluster that this node has seen itself. Other members report only that they have one. */
  readonly conflict?: ClusterConflict | null;
  /** Whether this node has had other members, or its settings call for them. */
  readonly expectsPeers: boolean;
  /** How many drives the arguments of `dht server` list. Those that are not members join by themselves. */
  readonly listedDrives?: number;
  /** The most host outages that the placement has tolerated. Known only on Kubernetes. */
  readonly expectedHostOutages?: number;
  readonly drives?: ReadonlyMap<NodeId, MemberDrive>;
  readonly deployment?: DeploymentStyle | undefined;
}

export interface HealthVerdict extends Pick<RingView, 'health' | 'causes' | 'isSafe' | 'safety' | 'coding'> {
  /** Null if this node has not joined a cluster. */
  readonly tolerance: Tolerance | null;
}

interface Cluster extends HealthInput {
  readonly layout: Layout;
  readonly names: DriveNames;
  readonly isUp: (nodeId: NodeId) => boolean;
  /** The serving members that may lack recent writes. */
  readonly behind: ReadonlySet<NodeId>;
  /** The largest k in use. */
  readonly dataShards: number;
  readonly tolerance: Tolerance;
  readonly coding: CodingJson | null;
}

/** A rebalance is stuck if no member has received any data for this long. */
export const REBALANCE_STUCK_MS = 120_000;
const ADVISED_COPIES = 3;
const STATUS_LABELS = { degraded: 'Degraded', unavailable: 'Unavailable' } as const;
const HEALTHY_SUMMARIES = {
  copies: {
    stable: 'all nodes are up and all data is fully replicated',
    moving: 'a rebalance is in progress. All data remains fully replicated',
  },
  shards: {
    stable: 'all nodes are up and no shard is missing',
    moving: 'a rebalance is in progress. No shard is missing',
  },
} as const;
const KEEP_DISKS = 'Keep their disks, which may hold data that no other node has.';
const STANDALONE_SUMMARY = 'the node is up. A single node has no redundancy, so keep a backup.';

export function assessHealth(input: HealthInput): HealthVerdict {
  const cluster = input.layout === null ? null : describeCluster(input, input.layout);
  const causes = cluster === null ? [describeNotJoined(input)] : listCauses(cluster);
  const coding = cluster?.coding ?? null;
  const tolerance = cluster && { ...cluster.tolerance, isAvailable: isAvailableHere(cluster) };
  const details = { causes, tolerance, ...(coding !== null && { coding }) };
  const [first] = causes;
  if (first === undefined) {
    const summary = HEALTHY_SUMMARIES[coding === null ? 'copies' : 'shards'][input.layout?.phase ?? 'stable'];
    const safety = isStandalone(input)
      ? STANDALONE_SUMMARY
      : `${summary}${cluster === null ? '' : describeHostRisk(cluster)}.`;
    return {
      health: 'healthy',
      ...details,
      isSafe: true,
      safety: `Healthy: ${safety}${describeInventories(cluster)}${describeStandby(input.standbyMs ?? null)}`,
    };
  }
  const safety = `${STATUS_LABELS[first.health]}: ${first.summary}`;
  // A rolling restart waits for this, and may be what restores the dependency.
  const isSafe = causes.every(({ dependency }) => dependency !== undefined);
  return { health: first.health, ...details, isSafe, safety };
}

/** Complete replicas may still share a host, as while a server grows. Returns a clause to append, or ''. */
function describeHostRisk({ layout, tolerance: { drives, hosts } }: Cluster): string {
  if (new Set(layout.members.map(getMachineKey)).size === 1) return '';
  if (hosts.losses === 0 && drives.losses > 0) return ', but the loss of one host can lose data';
  return hosts.outages === 0 && drives.outages > 0 ? ', but the outage of one host can fail requests' : '';
}

/** Whether the cluster is a single node by intent, as opposed to one that has shrunk or is waiting for more nodes. */
export function isStandalone({ layout, expectsPeers }: Pick<HealthInput, 'layout' | 'expectsPeers'>): boolean {
  if (layout?.members.length !== 1) return false;
  const hasLostMembers = layout.recoveries.some(({ lost }) => lost.length > 0);
  return layout.replicas === 1 || !(expectsPeers || hasLostMembers || layout.code !== undefined);
}

function describeNotJoined(input: HealthInput): HealthCause {
  const summary = 'This node has not joined a cluster yet.';
  const nextStep = `${adviseOnJoin(input)} The log shows what the node is waiting for.`;
  return { code: 'not-joined', health: 'unavailable', nodes: [], summary, nextStep };
}

function describeCluster(input: HealthInput, layout: Layout): Cluster {
  const { reports, liveness, self } = input;
  const newcomers = new Set(
    layout.members.flatMap(({ nodeId, state }) => (state === 'joining' && liveness(nodeId) === 'alive' ? nodeId : [])),
  );
  // A member that is alive but silent is not named as down, although the tolerance does not count it.
  const isUp = (nodeId: NodeId): boolean =>
    newcomers.has(nodeId) || (reports.get(nodeId)?.isServing ?? liveness(nodeId) === 'alive');
  const behind = findBehindMembers(layout, reports);
  const tolerance = computeTolerance({ layout, reports, behind, newcomers, self });
  const coding = buildCodingView({ layout, reports, isUp, tolerance });
  const names = new DriveNames({ ...input, layout });
  return { ...input, layout, names, isUp, behind, dataShards: findMaxDataShards(layout, reports), tolerance, coding };
}

/** Whether this node can read all data without the running members that it cannot connect to. */
function isAvailableHere(cluster: Cluster): boolean {
  const { reports, self, tolerance } = cluster;
  const lostPeers = reports.get(self)?.unreachable.filter((peer) => reports.has(peer)) ?? [];
  if (!tolerance.isAvailable || lostPeers.length === 0) return tolerance.isAvailable;
  const reached = new Map([...reports].filter(([nodeId]) => !lostPeers.includes(nodeId)));
  return computeTolerance({ ...cluster, reports: reached, newcomers: new Set() }).isAvailable;
}

/** Returns the serving members that may lack recent writes. */
export function findBehindMembers(layout: Layout, reports: HealthInput['reports']): ReadonlySet<NodeId> {
  const unverified = findUnverifiedMembers(layout, reports).map(({ nodeId }) => nodeId);
  return new Set([...findLaggingMembers(reports), ...unverified]);
}

function findLaggingMembers(reports: HealthInput['reports']): ReadonlySet<NodeId> {
  const targets = new Set([...reports.values()].flatMap(({ overdueHintTargets }) => overdueHintTargets));
  const behind = [...reports.values()].filter(
    ({ nodeId, isServing, isCatchingUp, overdueKeys }) =>
      isServing && (targets.has(nodeId) || isCatchingUp || overdueKeys > 0),
  );
  return new Set(behind.map(({ nodeId }) => nodeId));
}

/**
 * Lists the members that may lack a write without any node knowing: their last anti-entropy pass started before some
 * other member may have lost hints. Empty if no pass could show otherwise, because a range has no quorum, or because
 * an uncoded cluster is rebalancing.
 */
export function findUnverifiedMembers(layout: Layout, reports: HealthInput['reports']): readonly LayoutMember[] {
  const { members, phase } = layout;
  const isServing = (nodeId: NodeId): boolean => reports.get(nodeId)?.isServing === true;
  if (phase !== 'stable' && layout.code === undefined) return [];
  if (!getAllReplicaSets(layout).every((sets) => hasQuorum(sets, isServing))) return [];
  const latestLosses = [...reports.values()].sort((a, b) => a.hintLossAgeMs - b.hintLossAgeMs).slice(0, 2);
  return members.filter(({ nodeId }) => {
    const report = reports.get(nodeId);
    if (report?.isServing !== true) return false;
    const loss = latestLosses.find((other) => other.nodeId !== nodeId);
    return loss !== undefined && (report.syncAgeMs ?? Infinity) > loss.hintLossAgeMs;
  });
}

/** In order of severity. */
const CHECKS: readonly ((cluster: Cluster) => HealthCause | HealthCause[] | null)[] = [
  checkMaintenance,
  checkOwnDisk,
  checkQuorums,
  checkIndexGaps,
  checkReadability,
  checkWritability,
  checkSplitBrain,
  checkLostItems,
  checkFsckResults,
  checkDownMembersAndLinks,
  checkVoters,
  checkSilentMembers,
  checkLinks,
  checkKeyring,
  checkFullMembers,
  checkCorruption,
  checkMissingShards,
  checkRebalance,
  (cluster) => checkMissingWrites(cluster) ?? checkInventories(cluster),
  checkLostRepairs,
  checkReplicaCount,
  checkHostTolerance,
  checkDependencies,
];

function listCauses(cluster: Cluster): HealthCause[] {
  const rank = ({ health }: HealthCause): number => (health === 'unavailable' ? 0 : 1);
  return CHECKS.flatMap((check) => check(cluster) ?? []).sort((a, b) => rank(a) - rank(b));
}

function checkMaintenance({ maintenanceReason }: Cluster): HealthCause | null {
  if (maintenanceReason === null) return null;
  const nextStep = 'Keep all nodes running. See docs/operations/snapshot-restore.md or docs/operations/upgrade.md.';
  return { code: 'maintenance', health: 'unavailable', nodes: [], summary: `${maintenanceReason}.`, nextStep };
}

function describeStandby(durationMs: number | null): string {
  if (durationMs === null) return '';
  return ` Standby: drives were last checked ${Math.ceil(durationMs / 60_000)} min ago.`;
}

function checkOwnDisk({ isWaitingForDisk }: Cluster): HealthCause | null {
  if (isWaitingForDisk !== true) return null;
  const summary =
    "This node's disk does not respond or rejects all changes, and no other replicas can serve in its place.";
  const nextStep = 'Check the drive or file server, and its free space. The node resumes by itself.';
  return { code: 'disk-stalled', health: 'unavailable', nodes: [], summary, nextStep };
}

function checkQuorums(cluster: Cluster): HealthCause | null {
  const { layout, isUp } = cluster;
  const ranges = getAllReplicaSets(layout);
  const count = ranges.filter((sets) => !hasQuorum(sets, isUp)).length;
  if (count === 0) return null;
  const impact = hasQuorum(findReplicaSets(layout, SYSTEM_POSITION), isUp)
    ? 'Requests for the affected objects fail with 503.'
    : 'Buckets and users are affected, so almost all requests fail with 503.';
  const nodes = listNames(layout, (nodeId) => !isUp(nodeId));
  return {
    code: 'no-quorum',
    health: 'unavailable',
    nodes,
    summary:
      `${describeOutage(cluster)}. ${count} of ${ranges.length} token ranges ${count === 1 ? 'has' : 'have'} no ` +
      `quorum. ${impact}`,
    nextStep: adviseOnDownNodes(cluster, 'Keep their disks. Only if those are destroyed, run "dht recover".'),
  };
}

function checkReadability(cluster: Cluster): HealthCause | null {
  const { layout, reports, isUp, dataShards, tolerance } = cluster;
  const ranges = [...tolerance.unavailableRanges].filter((sets) => hasQuorum(sets, isUp));
  if (ranges.length === 0) return null;
  const replicas = new Set(ranges.flatMap(({ all }) => all));
  const isDoubtful = (nodeId: NodeId): boolean =>
    !isUp(nodeId) || !reports.has(nodeId) || tolerance.incomplete.has(nodeId);
  const isAnyDown = layout.members.some(({ nodeId }) => !isUp(nodeId));
  const shortage =
    dataShards === 1 ? 'no current copy is known to be readable' : `fewer than ${dataShards} shards are confirmed`;
  return {
    code: dataShards === 1 ? 'too-few-copies' : 'too-few-shards',
    health: 'unavailable',
    nodes: listNames(layout, (nodeId) => replicas.has(nodeId) && isDoubtful(nodeId)),
    summary:
      `${isAnyDown ? `${describeOutage(cluster)}. ` : ''}For some objects in ${ranges.length} of ` +
      `${layout.ranges.length} token ranges, ${shortage}. Their reads may fail.`,
    nextStep: isAnyDown
      ? adviseOnDownNodes(cluster, KEEP_DISKS)
      : 'Keep all nodes running and all disks in place. See the other causes.',
  };
}

function checkWritability(cluster: Cluster): HealthCause | null {
  const { layout, reports, isUp, tolerance, names } = cluster;
  const isWritable = (nodeId: NodeId): boolean => isUp(nodeId) && !isFull(reports.get(nodeId));
  const ranges = getAllReplicaSets(layout);
  const count = ranges.filter((sets) => hasQuorum(sets, isUp) && !hasQuorum(sets, isWritable)).length;
  if (count === 0) return null;
  const nodes = listNames(layout, (nodeId) => isFull(reports.get(nodeId)));
  const isDiskFull = reports.values().some(({ space }) => isAtLeast(space, 'full'));
  return {
    code: 'writes-rejected',
    health: 'unavailable',
    nodes,
    summary:
      `Writes to ${count} of ${ranges.length} token ranges fail because ` +
      `${formatSubject(names, nodes, 'is', 'are')} full.` +
      (tolerance.isAvailable ? ' Reads and deletes still work.' : ''),
    nextStep:
      'Free space on the full nodes, or delete objects.' +
      (isDiskFull ? ` ${formatSetting(cluster, '--disk-reserve')} sets how much must stay free.` : ''),
  };
}

function checkSplitBrain(cluster: Cluster): HealthCause | null {
  const { conflict } = cluster;
  if (conflict) return { code: 'split-brain', nodes: [conflict.address], ...describeConflict(conflict) };
  return checkReports(
    cluster,
    'split-brain',
    ({ hasSplitBrain }) => hasSplitBrain,
    (nodes) => ({
      summary: 'This cluster and a separate one contend for the address of a current or removed member.',
      nextStep:
        `Delete nothing. Run "dht status" on ${cluster.names.format(nodes)}, and see ` +
        'docs/operations/runbooks.md#split-brain.',
    }),
  );
}

function checkLostItems(cluster: Cluster): HealthCause | null {
  const count = countLostItems(cluster.reports);
  return checkReports(
    cluster,
    'data-lost',
    ({ lostCount }) => lostCount > 0,
    () => ({
      summary: `At least ${count} ${count === 1 ? 'item is' : 'items are'} lost: no replica has an intact copy.`,
      nextStep: 'List them with "dht lost", then adopt a copy or discard them. See docs/operations/lost-data.md.',
    }),
  );
}

function checkFsckResults({ reports }: Cluster): HealthCause | null {
  const [latest] = [...reports.values()]
    .map(({ fsck }) => fsck)
    .sort((a, b) => b.finishedAtMs - a.finishedAtMs || b.damagedVersions - a.damagedVersions);
  const count = latest?.damagedVersions ?? 0;
  if (count === 0) return null;
  return {
    code: 'objects-damaged',
    health: 'degraded',
    nodes: [],
    summary: `"dht fsck" found ${count} damaged object ${count === 1 ? 'version' : 'versions'}.`,
    nextStep: 'List them with "dht fsck --last", and restore or delete them. Then run "dht fsck --deep" to clear this.',
  };
}

function checkDownMembers(cluster: Cluster): HealthCause | null {
  const { layout, reports, isUp, tolerance, coding } = cluster;
  const nodes = listNames(layout, (nodeId) => !isUp(nodeId));
  // The advice below gives up their data, so it is safe only if the other nodes have all of it.
  if (nodes.length === 0 || !tolerance.isAvailable) return null;
  const isAnyLost = countLostItems(reports) > 0;
  const subject = isAnyLost ? 'The remaining data' : 'All data';
  const replacement = adviseOnReplacement(cluster, listStopped(cluster), layout.members.length > layout.replicas);
  // A node that returns with an empty disk joins under the name of the member that it replaces.
  const running = listNames(layout, isUp);
  const isBeingRemoved = layout.members.every(({ name, state }) => running.includes(name) || state === 'lost');
  return {
    code: 'node-down',
    health: 'degraded',
    nodes,
    summary: `${describeOutage(cluster)}. ${subject} is available with ${formatLiveReplicas(cluster)}.`,
    nextStep: isBeingRemoved
      ? `Wait until the data of ${cluster.names.format(nodes)} has been ` +
        (coding === null ? 're-replicated.' : 'rebuilt.')
      : adviseOnDownNodes(cluster, isAnyLost ? KEEP_DISKS : replacement),
  };
}

/** The live replicas may hold all data, but that does not make it available to a node that cannot connect to them. */
function checkDownMembersAndLinks(cluster: Cluster): HealthCause | null {
  const cause = checkDownMembers(cluster);
  if (cause === null || checkLinks(cluster) === null) return cause;
  const summary = `${describeOutage(cluster)}. Some running nodes cannot reach each other, so requests may fail.`;
  return { ...cause, summary };
}

function checkVoters(cluster: Cluster): HealthCause | null {
  const { layout, isUp } = cluster;
  if (isMajority(layout.voters, isUp)) return null;
  const nodes = listNames(layout, (nodeId) => layout.voters.includes(nodeId) && !isUp(nodeId));
  return {
    code: 'no-voter-quorum',
    health: 'degraded',
    nodes,
    summary: 'The layout voters have no quorum, so nodes cannot join or leave.',
    nextStep: adviseOnDownNodes(cluster, 'If they are permanently lost, see docs/operations/recovery.md.'),
  };
}

function checkSilentMembers({ layout, reports, isUp, names }: Cluster): HealthCause | null {
  const nodes = listNames(layout, (nodeId) => isUp(nodeId) && reports.get(nodeId)?.isServing !== true);
  if (nodes.length === 0) return null;
  return {
    code: 'node-not-reporting',
    health: 'degraded',
    nodes,
    summary: `${formatSubject(names, nodes, 'does', 'do')} not report, so the state of some replicas is unknown.`,
    nextStep: `If this persists, check the process, load and network of ${names.format(nodes)}.`,
  };
}

function checkLinks({ layout, reports, isUp, dataShards, names }: Cluster): HealthCause | null {
  const listLostPeers = (nodeId: NodeId): readonly NodeId[] =>
    reports.get(nodeId)?.unreachable.filter((peer) => reports.get(peer)?.isServing === true) ?? [];
  const sources = layout.members.filter(({ nodeId }) => listLostPeers(nodeId).length > 0);
  const [source] = sources.toSorted(
    (a, b) => listLostPeers(b.nodeId).length - listLostPeers(a.nodeId).length || (a.name < b.name ? -1 : 1),
  );
  if (source === undefined) return null;
  const lostPeers = listLostPeers(source.nodeId);
  const isReached = (nodeId: NodeId): boolean => isUp(nodeId) && !lostPeers.includes(nodeId);
  const isCutOff = getAllReplicaSets(layout).some((sets) => !isRangeAvailable(sets, dataShards, isReached));
  const involved = new Set(sources.flatMap(({ nodeId }) => [nodeId, ...listLostPeers(nodeId)]));
  const nodes = listNames(layout, (nodeId) => involved.has(nodeId));
  const peers = listNames(layout, (nodeId) => lostPeers.includes(nodeId));
  return {
    code: 'partial-partition',
    health: 'degraded',
    nodes,
    summary:
      `Some running nodes cannot reach each other: ` +
      `${names.format([source.name])} cannot reach ${names.format(peers)}.` +
      (isCutOff ? ` Requests sent to ${names.format([source.name])} may fail with 503.` : ''),
    nextStep: `If this persists, check the network, firewalls and DNS between ${formatNames(nodes)}.`,
  };
}

function checkKeyring(cluster: Cluster): HealthCause | null {
  return checkReports(
    cluster,
    'keyring-unreadable',
    ({ hasKeyringFailure }) => hasKeyringFailure,
    (nodes) => ({
      summary:
        `${cluster.names.format(nodes)} cannot unwrap the keyring, ` +
        'which access keys and encrypted objects require.',
      nextStep:
        `Restart ${formatNames([...new Set(nodes.map((it) => cluster.names.locate(it).host))])} ` +
        "with the cluster's secret.",
    }),
  );
}

function checkFullMembers(cluster: Cluster): HealthCause | null {
  const { layout } = cluster;
  const isRecipient = (nodeId: NodeId): boolean =>
    getAllReplicaSets(layout).some((sets) => isShardRecipient(sets, nodeId));
  const recipients = listNames(layout, (nodeId) => isFull(cluster.reports.get(nodeId)) && isRecipient(nodeId));
  const impact =
    recipients.length === 0
      ? ''
      : ` The rebalance may wait for ${cluster.names.format(recipients)} to store more shards.`;
  const advice =
    recipients.length === 0 ? '' : ' If a new node does not join, see docs/operations/capacity.md#if-a-change-waits.';
  const effect = layout.members.length === 1 ? 'uploads fail' : 'new objects get fewer replicas';
  return checkReports(cluster, 'node-full', isFull, (nodes) => ({
    summary: `${formatSubject(cluster.names, nodes, 'is', 'are')} full, so ${effect}.${impact}`,
    nextStep: `Expand the volume, add a node, or delete objects.${advice}`,
  }));
}

function checkIndexGaps({ layout, reports, isUp, names }: Cluster): HealthCause | null {
  const hasGap = (nodeId: NodeId): boolean => reports.get(nodeId)?.hasIndexGap === true;
  const nodes = listNames(layout, hasGap);
  if (nodes.length === 0) return null;
  // A gap may hold any keys, including the records of buckets and users.
  const isAvailable = getAllReplicaSets(layout).every((sets) => hasQuorum(sets, (id) => isUp(id) && !hasGap(id)));
  // A stopped node may be damaged too, and a peer's gap may be found only by the rebuild that it then stalls.
  const remedy =
    layout.members.length === 1
      ? 'Then stop the node and run "dht salvage".'
      : isAvailable
        ? 'The node restarts and is rebuilt once the others are intact.'
        : 'Start any stopped node. If this persists, do not wait for a rebalance: stop all nodes, run "dht salvage" ' +
          'on the damaged ones, and start all with --restore and a new ID.';
  return {
    code: 'index-damaged',
    health: isAvailable ? 'degraded' : 'unavailable',
    nodes,
    summary:
      `${formatSubject(names, nodes, 'has', 'have')} lost part of the index. ` +
      'Requests may fail, and older data may keep its space when deleted.',
    nextStep: `Check the disk, and keep its data. ${remedy} See docs/operations/salvage.md.`,
  };
}

function checkCorruption(cluster: Cluster): HealthCause | null {
  return checkReports(
    cluster,
    'corrupt-replicas',
    ({ corruptCount, hasIndexGap }) => corruptCount > 0 && hasIndexGap !== true,
    (nodes) => ({
      summary: `${formatSubject(cluster.names, nodes, 'has', 'have')} corrupt replicas that are not repaired yet.`,
      nextStep: 'Check the disks. Repair is automatic; if this persists, run "dht fsck --deep".',
    }),
  );
}

function checkMissingShards(cluster: Cluster): HealthCause | null {
  const count = cluster.coding?.rebuild.shardsLeft;
  if (count === undefined) return null;
  const amount = count === 0 ? 'shards' : `about ${count} ${count === 1 ? 'shard' : 'shards'}`;
  return checkReports(cluster, 'shards-missing', lacksShards, (nodes) => ({
    summary: `${formatSubject(cluster.names, nodes, 'has', 'have')} yet to rebuild ${amount}.`,
    nextStep: 'Wait; the rebuild is automatic once the nodes have space. Do not stop another node until then.',
  }));
}

function checkRebalance({ layout, reports }: Cluster): HealthCause | null {
  if (layout.phase !== 'moving' || reports.size === 0) return null;
  if ([...reports.values()].some(({ rebalanceIdleMs }) => rebalanceIdleMs < REBALANCE_STUCK_MS)) return null;
  return {
    code: 'rebalance-stuck',
    health: 'degraded',
    nodes: [],
    summary: `The rebalance has made no progress for over ${REBALANCE_STUCK_MS / 60_000} minutes.`,
    nextStep: 'Resolve the other causes, free space on any node that is full, and check the logs of the new replicas.',
  };
}

function checkMissingWrites({ layout, reports, behind, names }: Cluster): HealthCause | null {
  // With a code, an overdue body is a missing shard.
  const awaitsCopy = (nodeId: NodeId): boolean => layout.code === undefined && reports.get(nodeId)?.awaitsBody === true;
  const nodes = listNames(layout, (nodeId) => behind.has(nodeId) || awaitsCopy(nodeId));
  if (nodes.length === 0) return null;
  return {
    code: 'catching-up',
    health: 'degraded',
    nodes,
    summary: `${formatSubject(names, nodes, 'is', 'are')} catching up and may lack recent writes.`,
    nextStep: 'Wait; repair is automatic once all nodes are up and have space. Do not stop another node until then.',
  };
}

function checkInventories(cluster: Cluster): HealthCause | null {
  // An inventory cannot finish until the index is repaired.
  const isChecking = (report: MemberReport): boolean => mayLackFiles(report) && report.hasIndexGap !== true;
  return checkReports(cluster, 'catching-up', isChecking, (nodes) => ({
    summary: `${formatInventories(cluster, nodes)}.`,
    nextStep:
      'Wait; requests are served meanwhile. This takes seconds, unless the log names missing or unreadable files.',
  }));
}

/** Qualifies a healthy verdict that rests on samples. Returns a sentence to append, or ''. */
function describeInventories(cluster: Cluster | null): string {
  if (cluster === null) return '';
  const nodes = listNames(cluster.layout, (nodeId) => cluster.reports.get(nodeId)?.inventory !== undefined);
  return nodes.length === 0 ? '' : ` Meanwhile, ${formatInventories(cluster, nodes)}; none found so far.`;
}

/** Shows the progress of the slowest node. */
function formatInventories({ layout, reports, names }: Cluster, nodes: readonly string[]): string {
  const members = layout.members.filter(({ name }) => nodes.includes(name));
  const progress = Math.min(...members.map(({ nodeId }) => reports.get(nodeId)?.inventory?.progress ?? 1));
  const percent = Math.floor(100 * progress);
  return `${formatSubject(names, nodes, 'is', 'are')} checking for missing files after a start (${percent}% done)`;
}

function checkLostRepairs(cluster: Cluster): HealthCause | null {
  const { unverifiedRecipients, drives } = cluster.tolerance;
  if (cluster.coding === null || unverifiedRecipients.size === 0) return null;
  const recipients = cluster.names.format(listNames(cluster.layout, (nodeId) => unverifiedRecipients.has(nodeId)));
  return checkReports(
    cluster,
    'shards-unverified',
    ({ bodies }) => bodies.hasLostRepairs,
    (nodes) => ({
      summary:
        `${cluster.names.format(nodes)} restarted or dropped repairs during the rebalance, ` +
        `so ${recipients} may lack new shards.`,
      nextStep:
        'Wait for the rebalance to finish.' + (drives.outages === 0 ? ' Do not stop another node until then.' : ''),
    }),
  );
}

function checkReplicaCount(cluster: Cluster): HealthCause | null {
  const { layout } = cluster;
  const replicas = getEffectiveReplicas(layout);
  if ((replicas > 1 && replicas === layout.replicas) || isStandalone(cluster)) return null;
  const canStayAlone = layout.members.length === 1 && layout.code === undefined;
  const alternative = canStayAlone ? ' To keep only one, run "dht topology replicas 1 --accept-fewer-replicas".' : '';
  const missing = layout.replicas - Math.min(layout.replicas, layout.members.length);
  const withTooFewNodes =
    (cluster.listedDrives ?? 0) >= layout.replicas
      ? 'Wait for the other drives in the arguments to join. If they do not, start their hosts and see the warnings.'
      : `Add ${missing} ${missing === 1 ? 'node' : 'nodes'}.`;
  const withEnoughNodes = (): string =>
    replicas < layout.replicas ? 'Wait for the rebalance.' : adviseOnMoreCopies(cluster);
  return {
    code: 'too-few-replicas',
    health: 'degraded',
    nodes: [],
    summary:
      replicas === 1
        ? 'Each object has only one replica. A single disk failure can lose data.'
        : `Each object has only ${replicas} of ${layout.replicas} replicas.`,
    nextStep: missing === 0 ? withEnoughNodes() : withTooFewNodes + alternative,
  };
}

function adviseOnMoreCopies({ layout, reports }: Cluster): string {
  const copies = Math.min(ADVISED_COPIES, layout.members.length);
  const code = { dataShards: 1, parityShards: copies - 1 };
  const command = quoteConversion(`dht topology replicas ${copies}`, layout, code, reports);
  return `Raise the replication factor with ${command}.`;
}

/** Returns a `degraded` cause if any member's report is affected. */
function checkReports(
  { layout, reports }: Cluster,
  code: HealthCause['code'],
  isAffected: (report: MemberReport) => boolean,
  describe: (nodes: readonly string[]) => Pick<HealthCause, 'summary' | 'nextStep'>,
): HealthCause | null {
  const nodes = listNames(layout, (nodeId) => {
    const report = reports.get(nodeId);
    return report !== undefined && isAffected(report);
  });
  return nodes.length === 0 ? null : { code, health: 'degraded', nodes, ...describe(nodes) };
}

/** A node that is waiting for a majority to confirm its log is running, and a lost one is being removed. */
function listStopped({ layout, reports, isUp }: Cluster): readonly string[] {
  return listNames(layout, (nodeId) => !isUp(nodeId) && !reports.has(nodeId) && !isRemoved(layout, nodeId));
}

function adviseOnDownNodes(cluster: Cluster, adviceIfLost: string): string {
  const { layout, reports, isUp, hasSecretMismatch, versionMismatch = null } = cluster;
  if (versionMismatch !== null) return versionMismatch;
  if (hasSecretMismatch)
    return "The cluster secrets differ. Restart the node that has the wrong secret with the cluster's secret.";
  const stopped = listStopped(cluster);
  if (stopped.length === 0 && layout.members.every(({ nodeId }) => isUp(nodeId) || !reports.has(nodeId)))
    return `Wait for the rebalance. If it cannot finish, start the removed nodes with their disks. ${KEEP_DISKS}`;
  if (stopped.length === 0) return 'Wait for the nodes to finish starting.';
  return `${adviseOnStoppedDrives(cluster, stopped)} ${adviceIfLost}`.trimEnd();
}

function lacksShards({ bodies }: MemberReport): boolean {
  return bodies.missingShards > 0 || bodies.rebuildShare > 0;
}

function describeOutage({ layout, reports, isUp, names }: Cluster): string {
  const absent = layout.members.filter(({ nodeId }) => !isUp(nodeId));
  const running = listNames(layout, isUp);
  // The list of drives already shows a replacement as online.
  const isReplaced = names.hasMultiDriveHost && absent.every(({ name }) => running.includes(name));
  const downState = absent.some(({ nodeId }) => reports.has(nodeId)) ? 'down or starting' : 'down';
  const state = isReplaced ? 'being replaced' : downState;
  // A member and its replacement share a name, and count as one node.
  const countNames = (members: readonly LayoutMember[]): number => new Set(members.map(({ name }) => name)).size;
  const count = countNames(absent);
  const [unit, list] = names.hasMultiDriveHost
    ? ['drives', ` (${names.format(listNames(layout, (nodeId) => !isUp(nodeId)))})`]
    : ['nodes', ''];
  return `${count} of ${countNames(layout.members)} ${unit} ${count === 1 ? 'is' : 'are'} ${state}${list}`;
}

/** Describes the replica set with the fewest complete members, such as "2 of 3 replicas". */
function formatLiveReplicas({ layout, reports, tolerance, dataShards }: Cluster): string {
  const isServing = (nodeId: NodeId): boolean => reports.get(nodeId)?.isServing === true;
  const counts = getAllReplicaSets(layout)
    .flatMap((sets) => [sets.old, sets.new])
    .map((set) => ({ live: set.filter(isServing).length, total: set.length }));
  const worst = counts.reduce((min, count) => (count.live < min.live ? count : min));
  const complete = Math.min(worst.live, dataShards + tolerance.drives.losses);
  // Nothing compares the replicas of an uncoded cluster during a rebalance, so only the write quorum is guaranteed.
  if (
    complete < worst.live &&
    layout.phase === 'moving' &&
    layout.code === undefined &&
    tolerance.incomplete.size === 0
  )
    return (
      `${worst.live} of ${worst.total} replicas. ` +
      `They cannot be compared until the rebalance ends, so the tolerance counts only ${complete}`
    );
  const qualifier = counts.some(({ live }) => live > complete) ? 'at least ' : '';
  return `${qualifier}${complete} of ${worst.total} ${dataShards === 1 ? 'replicas' : 'shards'}`;
}

function listNames(layout: Layout, isIncluded: (nodeId: NodeId) => boolean): readonly string[] {
  return layout.members.flatMap(({ nodeId, name }) => (isIncluded(nodeId) ? [name] : [])).sort();
}

function formatSubject(names: DriveNames, nodes: readonly string[], singularVerb: string, pluralVerb: string): string {
  return `${names.format(nodes)} ${new Set(nodes).size === 1 ? singularVerb : pluralVerb}`;
}
