/** What the StatefulSet's replica count means for the members, as pure functions. Source: protocol#scaling. */
import type { DesiredNodes, StatefulSetState } from '../../common/ports/cluster-info.ts';
import type { DisruptionState } from './disruption-rules.ts';
import { parseOrdinal } from './ordinal.ts';
import type { Pod } from './pod-control.ts';

export interface Release {
  readonly releaseName: string;
  readonly statefulSet: string;
  readonly namespace: string;
}

/** Whether the release seems to be uninstalled or scaled to zero. An uninstall also revokes the node's permissions. */
export function isReleaseStopped(desired: DesiredNodes): boolean {
  if (desired.kind === 'known') return desired.isDeleting || desired.replicas === 0;
  return desired.kind === 'gone' || desired.isDenied === true;
}

/** Whether a scale-down is known to have removed the pod's ordinal. */
export function isSurplus(podName: string, statefulSet: string, desired: DesiredNodes): boolean {
  if (desired.kind !== 'known' || isReleaseStopped(desired)) return false;
  return (parseOrdinal(podName, statefulSet) ?? -1) >= desired.firstOrdinal + desired.replicas;
}

/** Whether the cluster may shrink to the StatefulSet's replica count. */
export function mayShrink(desired: StatefulSetState, replicationFactor: number): boolean {
  return desired.replicas >= replicationFactor || desired.acceptsFewerReplicas || !desired.retainsVolumes;
}

/** Whether the rebalance removes a pod that is wanted again or whose data does not fit, or adds a surplus pod. */
export function isRebalanceReverted(
  { cluster, pods, desiredPods }: DisruptionState,
  statefulSet: string,
  desired: StatefulSetState,
): boolean {
  return cluster.members.some(({ podName, change, condition }) => {
    if (change === 'joining') return isSurplus(podName, statefulSet, desired);
    if (change !== 'leaving') return false;
    // A pod labels itself after it has withdrawn its leave. One that has not would only start the rebalance again.
    const waiting = pods.find(({ name, eviction }) => name === podName && eviction === 'blocked');
    return desiredPods.includes(podName)
      ? waiting !== undefined || condition === 'down'
      : waiting?.obstacle?.kind === 'space';
  });
}

/** Returns the reason, the deadline and the remedy if a surplus pod may not leave. */
export function describeBlockedScaleDown(
  { cluster, pods, desiredPods }: DisruptionState,
  release: Release,
): string | null {
  const blocked = listBlockedPods(pods);
  const [first] = blocked;
  if (first === undefined) return null;
  const names = blocked.map(({ name }) => name).sort();
  // A pod that is handing off its data may have left the layout already.
  const previousPods = [...cluster.members.map(({ podName }) => podName), ...names];
  const ordinals = previousPods.map((name) => parseOrdinal(name, release.statefulSet) ?? -1);
  const count = Math.max(...ordinals) + 1;
  const consent =
    first.kind === 'consent'
      ? ` To keep fewer copies instead, run "${formatConsentCommand(release, desiredPods.length)}".`
      : '';
  return (
    `The scale-down is blocked: ${first.detail}. ` +
    `Kubernetes kills ${names.join(', ')} at ${new Date(first.deadlineMs).toISOString()}. ` +
    `To undo the scale-down, run "${formatScaleCommand(release, count)}", or, if kubectl lowered the count, ` +
    `"kubectl --namespace ${release.namespace} scale statefulset/${release.statefulSet} --replicas=${count}".${consent}`
  );
}

/** Returns the surplus pods that may not leave, earliest deadline first. */
export function listBlockedPods(pods: readonly Pod[]) {
  return pods
    .flatMap(({ name, obstacle, deletion }) => (obstacle && deletion ? { name, ...obstacle, ...deletion } : []))
    .sort((a, b) => a.deadlineMs - b.deadlineMs);
}

export function formatScaleCommand({ releaseName, namespace }: Release, count: number): string {
  return (
    `helm upgrade ${releaseName} ./charts/dht --namespace ${namespace} --reset-then-reuse-values ` +
    `--set replicaCount=${count}`
  );
}

/** Returns the command that shrinks the cluster below its replication factor. */
export function formatConsentCommand(release: Release, count: number): string {
  return `${formatScaleCommand(release, count)},cluster.acceptFewerReplicas=true`;
}
