/**
 * Decides what a terminating pod does next. The decision is repeated on fresh reads until the process exits, so that
 * every change can be reverted.
 *
 * A rolling update, a node drain, an uninstall and a scale-down all send the same SIGTERM. The node leaves only if the
 * pod's owner shows that a scale-down removed this pod. In all other cases it keeps its data and membership.
 *
 * Rejected alternatives: preStop hooks (skipped on a crash, may run twice), owner references on the volume claim (set
 * only with whenScaled=Delete), and cached or watched reads (may be stale during a scale-down).
 * Source: protocol#disruptions, protocol#scaling.
 */
import { majoritySize } from '../../common/domain/cluster/quorum.ts';
import type { DesiredNodes, StatefulSetState } from '../../common/ports/cluster-info.ts';
import type { StopSafety } from '../../node/status/health/stop-safety.ts';
import type { NodeViewState } from '../../node/status/node-service.ts';
import type { SpaceCheck } from '../../node/status/previews/change-preview.ts';
import {
  explainStopWait,
  formatList,
  getCondition,
  isFullRestart,
  isOnOneHost,
  isStopping,
  REBALANCING,
} from './disruption-rules.ts';
import type { Pod, ScaleDownObstacle } from './pod-control.ts';
import { isReleaseStopped, isSurplus, mayShrink } from './scaling-rules.ts';

/** What the disruption guard knows after one read of the Kubernetes API and of the members' reports. */
export interface ShutdownObservation {
  readonly desired: DesiredNodes;
  /** Null if the pods cannot be listed. */
  readonly pods: readonly Pod[] | null;
  /** Null unless the node has joined a cluster. */
  readonly cluster: StopSafety | null;
  /** Whether a scale-down keeps the volume, as of the last successful read of the StatefulSet. */
  readonly retainsVolumes: boolean;
  readonly mayListPods: boolean;
  readonly mayLabelPods: boolean;
  readonly hasBudget: boolean;
  readonly isCutOff: boolean;
}

export interface ShutdownState extends ShutdownObservation {
  readonly podName: string;
  readonly statefulSet: string;
  /** Whether the leave policy is "auto". */
  readonly leavesOnScaleDown: boolean;
  readonly nodeState: NodeViewState;
  /** Whether every token range has enough live replicas for a handoff. */
  readonly hasLiveReplicas: boolean;
  /** Whether the data of all surplus pods fits on the others, by pod name. */
  readonly space: SpaceCheck;
  /** Time since the stop signal. */
  readonly elapsedMs: number;
  /** The grace period, counted from the stop signal. Null until it has been read, and 0 once the pod is deleted. */
  readonly graceMs: number | null;
  /** How long the release has been stopped, counted from when a member was down too. */
  readonly releaseStoppedMs: number;
  /** How long the handoff has awaited only the members on this host; see `awaitsOwnHost`. */
  readonly awaitsOwnHostMs: number;
  /** Infinity if no handoff has been canceled for lack of space. */
  readonly sinceCanceledHandoffMs: number;
  readonly previous: ShutdownDecision | null;
}

export interface ShutdownDecision {
  /**
   * - `wait`: keep serving. With an obstacle, also withdraw a leave.
   * - `announce`: change the label so that the other pods see this one as stopping, and decide again.
   * - `leave` and `stop`: drain the clients, and then hand off the data or stop as a member.
   * - `exit`: stop at once.
   */
  readonly action: 'wait' | 'announce' | 'leave' | 'stop' | 'exit';
  readonly reason: string;
  /** `maintenance` is a rolling update or an eviction. `scale-up` has made a surplus pod wanted again. */
  readonly cause?: 'scale-down' | 'scale-up' | 'maintenance' | undefined;
  /** Set if the wait or the handoff lasts until the operator acts. */
  readonly obstacle?: ScaleDownObstacle;
}

/** How long a failed read of the StatefulSet is retried before the stop signal is taken for a restart. */
const API_RETRY_MS = 3_000;
/** The part of a grace period that is left for the shutdown itself. */
export const SHUTDOWN_MS = 60_000;
/** The grace period to assume while the cause of a stop signal cannot be read. */
const UNKNOWN_GRACE_MS = 600_000;
/** How long a stopped release, with a member down, is taken for a volume expansion. */
const MAX_EXPANSION_MS = 30_000;
/** Outlasts the restart of a pod, and lets the latest layout reach its voters. */
const MAX_OWN_HOST_WAIT_MS = 20_000;
/** Canceling a handoff frees the space that it took, so the estimate that allowed it may allow it again at once. */
const HANDOFF_RETRY_MS = 300_000;

export function decideShutdown(state: ShutdownState): ShutdownDecision {
  const { podName, statefulSet, desired, previous } = state;
  const exitReason = explainExit(state);
  if (exitReason !== null) return { action: 'exit', reason: exitReason };
  const wasSurplus = previous?.cause === 'scale-down';
  if (desired.kind !== 'known' || desired.isDeleting) {
    // A volume expansion looks like an uninstall at first. After a real one, `explainExit` ends the wait.
    return wasSurplus ? previous : decideRestart(state);
  }
  // A recreated StatefulSet does not adopt a terminating pod.
  const self = findOwnPod(state);
  const isOwned = wasSurplus || self === undefined || self.ownerUid === desired.uid;
  if (!state.leavesOnScaleDown || !isOwned || !isSurplus(podName, statefulSet, desired)) return decideRestart(state);
  return { ...decideScaleDown(state, desired), cause: 'scale-down' };
}

/** The kubelet does not shorten a termination that it has begun, so the pod would outlast these events by hours. */
function explainExit({ elapsedMs, graceMs, releaseStoppedMs, awaitsOwnHostMs }: ShutdownState): string | null {
  if (graceMs !== null && elapsedMs >= graceMs) return "the pod's grace period has ended";
  if (releaseStoppedMs >= MAX_EXPANSION_MS) return 'the release was uninstalled or scaled to zero';
  return awaitsOwnHostMs >= MAX_OWN_HOST_WAIT_MS
    ? 'the other hosts have all data, and this one is being drained'
    : null;
}

function decideRestart(state: ShutdownState): ShutdownDecision {
  const { podName, desired, pods, cluster, previous } = state;
  const cause = findRestartCause(state);
  const isOutage = desired.kind === 'unknown' && !isReleaseStopped(desired);
  if (isOutage && state.leavesOnScaleDown && (cluster?.members.length ?? 0) > 1) {
    if (!state.retainsVolumes)
      return wait('the replica count cannot be read, and a scale-down would delete this volume', cause);
    if (state.elapsedMs < API_RETRY_MS) return wait('the replica count cannot be read', cause);
  }
  const stop: ShutdownDecision = { action: 'stop', reason: describeRestart(state), cause };
  // Other pods have been waiting for this one since it decided to stop.
  const hasDecided = previous?.action === 'stop' && previous.cause !== 'scale-down';
  const isCauseUnknown = pods === null || isOutage;
  if (
    cluster === null ||
    hasDecided ||
    !(cause !== undefined || isCauseUnknown) ||
    !mayDelayRestart(state, cluster, cause)
  )
    return stop;
  const reason = explainStopWait(cause === 'scale-up' ? ignoreFullMembers(cluster) : cluster, pods ?? [], podName);
  return reason === null ? announceFirst(state, stop) : wait(reason, cause);
}

/**
 * A full member does not catch up by itself, and would hold an undone scale-down for the whole grace period. During
 * the restart, writes to its ranges can fail, and so can reads of the records that it has missed.
 */
function ignoreFullMembers(cluster: StopSafety): StopSafety {
  const members = cluster.members.map((it) =>
    it.condition === 'full' ? { ...it, condition: 'complete' as const } : it,
  );
  return { ...cluster, members };
}

/** Returns undefined for a plain deletion or an uninstall. */
function findRestartCause(state: ShutdownState): ShutdownDecision['cause'] {
  const { desired, previous } = state;
  if (previous?.cause !== undefined) return previous.cause === 'scale-down' ? 'scale-up' : previous.cause;
  const self = findOwnPod(state);
  if (!self?.deletion || desired.kind !== 'known' || desired.isDeleting || self.ownerUid !== desired.uid)
    return undefined;
  return self.deletion.isEviction || self.revision !== desired.updateRevision ? 'maintenance' : undefined;
}

function mayDelayRestart(state: ShutdownState, cluster: StopSafety, cause: ShutdownDecision['cause']): boolean {
  const { podName, statefulSet, desired, pods, elapsedMs, graceMs } = state;
  if (elapsedMs >= (graceMs ?? UNKNOWN_GRACE_MS) - SHUTDOWN_MS) return false;
  // An API server that is starting also denies requests. After an uninstall, `explainExit` ends the wait.
  if (!state.mayListPods && cause === undefined) return false;
  // This node serves no one.
  if (getCondition(cluster, podName) === 'down' || state.isCutOff) return false;
  if (desired.kind === 'known' && (desired.replicas === 0 || isSurplus(podName, statefulSet, desired))) return false;
  // Without a budget, the drain of the only host evicts all pods, and none returns before it has ended.
  if (!state.hasBudget && isOnOneHost(cluster) && findOwnPod(state)?.deletion?.isEviction === true) return false;
  // Scaling can leave every pod terminating or unready although no one has deleted them all.
  const isScaling = cause === 'scale-up' || pods?.some(({ name }) => isSurplus(name, statefulSet, desired)) === true;
  return pods === null || isScaling || !isFullRestart(pods);
}

function describeRestart({ desired, leavesOnScaleDown }: ShutdownState): string {
  if (!leavesOnScaleDown) return 'the leave policy ignores the replica count';
  if (isReleaseStopped(desired)) return 'the release was uninstalled or scaled to zero';
  return desired.kind === 'unknown' ? `the replica count is unknown: ${desired.detail}` : 'the pod was not scaled away';
}

function decideScaleDown(state: ShutdownState, desired: StatefulSetState): ShutdownDecision {
  const { podName, statefulSet, cluster, nodeState, pods } = state;
  if (nodeState === 'leaving') return continueHandoff(state, desired);
  if (cluster === null || nodeState === 'joining') return { action: 'stop', reason: 'the node is not a member' };
  if (cluster.members.length === 1) return { action: 'stop', reason: 'this is the last member; the data is kept' };
  if (cluster.members.some((member) => member.podName === podName && member.change === 'joining'))
    return wait('its join is being canceled');
  const surplus = cluster.members.map((it) => it.podName).filter((name) => isSurplus(name, statefulSet, desired));
  const tooFew = checkMemberCount(cluster, desired);
  // A remaining pod that has yet to restart would wait for this one.
  const isRestartPending = (pods ?? []).some(
    ({ name, deletion, revision }) =>
      !isSurplus(name, statefulSet, desired) && (deletion !== null || revision !== desired.updateRevision),
  );
  if (tooFew !== null && desired.retainsVolumes && !isRestartPending && cluster.canSpare(surplus))
    return announceFirst(state, { action: 'stop', reason: tooFew.detail });
  const obstacle = tooFew ?? checkAvailability(state, cluster, desired, surplus);
  if (obstacle !== null) return block(obstacle);
  if (nodeState === 'starting') return wait('the node must finish starting before it can hand off its data');
  if (cluster.isRebalancing) return wait(REBALANCING);
  // If Kubernetes will delete the volume, a partial handoff is better than none.
  if (!desired.retainsVolumes) return leave(desired);
  const shortage = checkSpace(state, desired);
  if (shortage !== null) return block(shortage);
  const silent = state.space.unknown.filter((name) => getCondition(cluster, name) !== 'down');
  return silent.length > 0 ? wait(`the free space of ${formatList(silent)} is unknown`) : leave(desired);
}

/**
 * A volume can fill up after the handoff has started. A stalled rebalance also fails requests, which need a quorum of
 * the new replicas, so it is canceled unless this pod's volume will be deleted.
 */
function continueHandoff(state: ShutdownState, desired: StatefulSetState): ShutdownDecision {
  const obstacle = checkFullMembers(state, desired);
  if (obstacle === null) return leave(desired);
  const isMember = state.cluster?.members.some(({ podName }) => podName === state.podName) === true;
  return isMember && desired.retainsVolumes ? block(obstacle) : { ...leave(desired), obstacle };
}

function checkFullMembers(
  { cluster, statefulSet }: ShutdownState,
  desired: StatefulSetState,
): ScaleDownObstacle | null {
  const full = (cluster?.members ?? [])
    .filter(({ podName, condition }) => condition === 'full' && !isSurplus(podName, statefulSet, desired))
    .map(({ podName }) => `${podName} is full`);
  return full.length === 0 ? null : { kind: 'space', detail: formatList(full) };
}

function checkSpace(state: ShutdownState, desired: StatefulSetState): ScaleDownObstacle | null {
  const { space, sinceCanceledHandoffMs } = state;
  if (space.overfilled.length > 0)
    return { kind: 'space', detail: `${formatList(space.overfilled)} would run out of space` };
  const full = checkFullMembers(state, desired);
  if (full !== null || sinceCanceledHandoffMs >= HANDOFF_RETRY_MS) return full;
  return { kind: 'space', detail: 'a volume filled up during the handoff, which will be repeated within five minutes' };
}

function checkMemberCount(
  { replicationFactor, isCoded }: StopSafety,
  desired: StatefulSetState,
): ScaleDownObstacle | null {
  if (isCoded && desired.replicas < replicationFactor)
    return { kind: 'code', detail: `the code needs ${replicationFactor} members` };
  if (mayShrink(desired, replicationFactor)) return null;
  const detail = `fewer than ${replicationFactor} members would remain, and cluster.acceptFewerReplicas is not set`;
  return { kind: 'consent', detail };
}

function checkAvailability(
  { podName, hasLiveReplicas }: ShutdownState,
  { members, replicationFactor, isCoded }: StopSafety,
  { replicas, retainsVolumes }: StatefulSetState,
  surplus: readonly string[],
): ScaleDownObstacle | null {
  const remainingCount = members.length - surplus.length;
  if (remainingCount < Math.min(replicas, replicationFactor) && (retainsVolumes || isCoded))
    return { kind: 'members', detail: `only ${remainingCount} of the ${replicas} remaining pods have joined` };
  const down = members.filter((member) => member.condition === 'down' && member.podName !== podName);
  const nextReplicas = Math.min(replicationFactor, members.length - 1);
  const hasQuorum = hasLiveReplicas && nextReplicas - down.length >= majoritySize(nextReplicas);
  // A surplus member does not return, and one on this host returns after a drain that waits for this pod.
  const ownMachine = members.find((member) => member.podName === podName)?.machine;
  const awaited = down.filter((member) => !surplus.includes(member.podName) && member.machine !== ownMachine);
  if (hasQuorum && (awaited.length === 0 || !retainsVolumes)) return null;
  const detail = formatList(down.map((member) => `${member.podName} is down`)) || 'a token range has no quorum';
  return { kind: 'members', detail };
}

/**
 * Two pods can terminate at once. Each stops only after a read in which the other could already see it as stopping, so
 * at least one of them waits.
 */
function announceFirst(state: ShutdownState, stop: ShutdownDecision): ShutdownDecision {
  const self = findOwnPod(state);
  return self?.deletion && !isStopping(self) && state.mayLabelPods ? { ...stop, action: 'announce' } : stop;
}

function findOwnPod({ pods, podName }: ShutdownState): Pod | undefined {
  return pods?.find(({ name }) => name === podName);
}

function wait(reason: string, cause?: ShutdownDecision['cause']): ShutdownDecision {
  return { action: 'wait', reason, cause };
}

function block(obstacle: ScaleDownObstacle): ShutdownDecision {
  return { action: 'wait', reason: obstacle.detail, obstacle };
}

function leave({ replicas }: StatefulSetState): ShutdownDecision {
  return { action: 'leave', reason: `the pod is beyond the ${replicas} desired replicas` };
}
