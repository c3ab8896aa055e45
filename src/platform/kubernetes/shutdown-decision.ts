/**
 * Decides whether a stopping node leaves the cluster or expects to restart.
 *
 * A rolling update, a node drain, an uninstall and a scale-down all send the same SIGTERM. The node leaves only if a
 * fresh read of the pod's owner shows that a scale-down removed this pod. Such a pod will not return, so it waits until
 * it can hand off its data. In all other cases the node keeps its data and membership.
 *
 * Rejected alternatives: preStop hooks (skipped on a crash, may run twice), owner references on the volume claim (set
 * only with whenScaled=Delete), and cached or watched reads (may be stale during a scale-down).
 */
import { majoritySize } from '../../common/domain/cluster/quorum.ts';
import type { DesiredNodes, StatefulSetState } from '../../common/ports/cluster-info.ts';

/** "auto" consults the StatefulSet; "never" and "always" ignore it. */
export type LeavePolicy = 'auto' | 'never' | 'always';

export interface ShutdownRing {
  /** Whether every token range has a live quorum. */
  readonly isEveryRangeAvailable: boolean;
  readonly memberCount: number;
  /** How many of the members are down. */
  readonly downCount: number;
  /** The configured number of replicas or shards. */
  readonly replicationFactor: number;
  readonly isCoded: boolean;
  /** Whether this node is a member that has yet to finish joining or starting. */
  readonly isStarting: boolean;
}

export interface ShutdownInput extends ShutdownRing {
  readonly policy: LeavePolicy;
  /** Null if the pod name has no ordinal. */
  readonly ordinal: number | null;
  /** Whether the pod is known not to belong to the StatefulSet that `desired` describes. */
  readonly hasOtherOwner: boolean;
  readonly desired: DesiredNodes;
  /** Whether a scale-down keeps the volume, as of the last successful read of the StatefulSet. */
  readonly retainsVolumes: boolean;
  /** The last decision during this shutdown, if any. */
  readonly previous: ShutdownDecision | null;
}

export interface ShutdownDecision {
  /** `wait`: keep serving, and decide again later. */
  readonly kind: 'leave' | 'restart' | 'wait';
  readonly reason: string;
}

const WAIT_FOR_API: ShutdownDecision = {
  kind: 'wait',
  reason: 'the replica count cannot be read, and a scale-down would delete this volume',
};

export function decideShutdown(input: ShutdownInput): ShutdownDecision {
  const { policy, desired, previous, retainsVolumes, memberCount } = input;
  const isStopped = isReleaseStopped(desired);
  const isOutage = policy === 'auto' && desired.kind === 'unknown' && !isStopped;
  const awaitsHandoff = previous?.kind === 'wait' && previous !== WAIT_FOR_API;
  // A volume expansion looks like an uninstall at first. After a real one, `waitForForcedStop` ends the wait.
  if (awaitsHandoff && (isOutage || isStopped)) return previous;
  if (isOutage && !retainsVolumes && memberCount > 1) return WAIT_FOR_API;
  return applyLeavePolicy(input);
}

function applyLeavePolicy(input: ShutdownInput): ShutdownDecision {
  const { policy, ordinal, desired, isEveryRangeAvailable, memberCount } = input;
  if (policy === 'never') return restart('the leave policy is "never"');
  if (memberCount <= 1) return restart('this is the last member; the data is kept');
  if (policy === 'always')
    return isEveryRangeAvailable
      ? { kind: 'leave', reason: 'the leave policy is "always"' }
      : restart('a token range has no quorum; the data stays on this volume');
  if (ordinal === null) return restart('the pod name has no ordinal');
  if (desired.kind === 'gone') return restart('the StatefulSet was deleted; an uninstall keeps the data');
  if (desired.kind === 'unknown') return restart(`the desired replica count is unknown: ${desired.detail}`);
  if (desired.isDeleting) return restart('the StatefulSet is being deleted; an uninstall keeps the data');
  if (desired.replicas === 0) return restart('the StatefulSet is scaled to zero; the data is kept');
  if (input.hasOtherOwner) return restart('the pod belongs to an earlier StatefulSet');
  if (ordinal < desired.firstOrdinal + desired.replicas)
    return restart(`ordinal ${ordinal} is within the ${desired.replicas} desired replicas`);
  return decideScaleDown(input, desired);
}

/** Whether the release seems to be uninstalled or scaled to zero. An uninstall also revokes the node's permissions. */
export function isReleaseStopped(desired: DesiredNodes): boolean {
  if (desired.kind === 'known') return desired.isDeleting || desired.replicas === 0;
  return desired.kind === 'gone' || desired.isDenied === true;
}

/** Whether the cluster may shrink to the StatefulSet's replica count. */
export function mayShrink(desired: StatefulSetState, replicationFactor: number): boolean {
  return desired.replicas >= replicationFactor || desired.acceptsFewerReplicas || !desired.retainsVolumes;
}

function decideScaleDown(ring: ShutdownRing, desired: StatefulSetState): ShutdownDecision {
  const { replicationFactor } = ring;
  if (ring.isCoded && desired.replicas < replicationFactor) {
    const reason = `the code needs ${replicationFactor} members`;
    return desired.retainsVolumes
      ? restart(reason)
      : { kind: 'wait', reason: `${reason}, and Kubernetes would delete this volume; scale up again` };
  }
  if (!mayShrink(desired, replicationFactor))
    return restart(`fewer than ${replicationFactor} members would remain, and cluster.acceptFewerReplicas is not set`);
  if (ring.isStarting) return { kind: 'wait', reason: 'the node must finish joining before it can hand off its data' };
  if (!ring.isEveryRangeAvailable) return { kind: 'wait', reason: 'the handoff needs a quorum for every token range' };
  const remaining = Math.min(replicationFactor, ring.memberCount - 1);
  if (remaining - ring.downCount < majoritySize(remaining))
    return { kind: 'wait', reason: 'too many of the remaining members are down to form a quorum' };
  return { kind: 'leave', reason: `the pod is beyond the ${desired.replicas} desired replicas` };
}

function restart(reason: string): ShutdownDecision {
  return { kind: 'restart', reason };
}
