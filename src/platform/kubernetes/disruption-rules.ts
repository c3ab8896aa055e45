/** The decisions of the disruption guard, as pure functions. Source: protocol#disruptions. */
import { majoritySize } from '../../common/domain/cluster/quorum.ts';
import { abbreviateList } from '../../common/domain/formatting/list-text.ts';
import type { EvictionLabel, Pod } from './pod-control.ts';
import type { MemberCondition, StopSafety } from '../../node/status/health/stop-safety.ts';

export interface DisruptionState {
  readonly cluster: StopSafety;
  readonly pods: readonly Pod[];
  /** The names of the pods within the StatefulSet's replica count. */
  readonly desiredPods: readonly string[];
}

/** A member that is not complete, or whose pod is not ready. */
interface Disruption extends MemberCondition {
  /** Whether the member has stopped or is about to. */
  readonly isAway: boolean;
  readonly description: string;
}

export const REBALANCING = 'a rebalance is in progress';
const MAX_LISTED_REASONS = 3;

/** Returns the label that a pod must have. */
export function decideEviction(state: DisruptionState, pod: Pod): EvictionLabel {
  const { cluster, pods } = state;
  if (isSinglePod(state)) return null;
  const released = pods.filter((other) => other.eviction === 'allowed' || isStopping(other)).map(({ name }) => name);
  const allowIfSpare = (names: readonly string[]): EvictionLabel =>
    cluster.canSpare([...names, ...released]) ? 'allowed' : 'blocked';
  const member = cluster.members.find(({ podName }) => podName === pod.name);
  if (member === undefined) return pod.isReady ? 'blocked' : 'allowed';
  const neighbors = listNeighbors(cluster, pod.name);
  if (!pod.isReady) {
    // A broken pod stays evictable if another fails after it, because its eviction may be what ends the outage.
    if (pod.eviction === 'allowed' && !cluster.canSpare([])) return 'allowed';
    const isSource = cluster.members.some(
      ({ podName, condition }) => condition === 'rebuilding' && podName !== pod.name,
    );
    return isSource ? 'blocked' : allowIfSpare([pod.name]);
  }
  if (cluster.isRebalancing) return 'blocked';
  const disruptions = listDisruptions(state);
  if (disruptions.length === 0) return cluster.canSpare([pod.name]) ? null : 'blocked';
  const isNeighbor = ({ podName }: Disruption): boolean => neighbors.includes(podName);
  // An update waits until a drained host returns, so the rest of that drain must not wait for the update.
  const isDraining = disruptions.some((it) => isNeighbor(it) && it.isAway && !isWaiting(state, it));
  if (disruptions.some((it) => !isNeighbor(it) && !(isDraining && isWaiting(state, it)))) return 'blocked';
  if (disruptions.some(({ isAway }) => isAway)) return allowIfSpare(neighbors);
  return member.condition === 'complete' ? 'blocked' : allowIfSpare(disruptions.map(({ podName }) => podName));
}

/** Returns why the drain of some host would wait, or null. */
export function explainDrainWait(state: DisruptionState): string | null {
  const { cluster, desiredPods } = state;
  if (isSinglePod(state)) return null;
  const members = cluster.members.map(({ podName }) => podName);
  const reasons = [
    ...listDisruptions(state).map(({ description }) => description),
    ...desiredPods.filter((name) => !members.includes(name)).map((name) => `${name} has not joined`),
  ];
  if (reasons.length > 0) return formatList(reasons) + describeCrowdedHost(cluster);
  if (cluster.isRebalancing) return REBALANCING;
  const critical = members.filter((name) => !cluster.canSpare([name]));
  return critical.length === 0 ? null : `the cluster has too few replicas to serve without ${formatList(critical)}`;
}

/**
 * Returns why a terminating pod must keep serving, or null if it can stop. Once all others are complete, it stops even
 * if the cluster tolerates no outage, because waiting would not help.
 */
export function explainStopWait(cluster: StopSafety, pods: readonly Pod[], self: string): string | null {
  const stopping = pods.filter(isStopping).map(({ name }) => name);
  const others = cluster.members.filter(
    ({ podName, condition }) => podName !== self && (condition !== 'complete' || stopping.includes(podName)),
  );
  const neighbors = listNeighbors(cluster, self);
  // A full member does not recover by itself, and the update may be its remedy.
  const isTolerable = ({ podName, condition }: MemberCondition): boolean =>
    condition === 'down' || stopping.includes(podName) ? neighbors.includes(podName) : condition === 'full';
  if (others.length === 0) return cluster.isRebalancing ? REBALANCING : null;
  if (!cluster.isRebalancing && others.every(isTolerable) && cluster.canSpare([self, ...stopping])) return null;
  return formatList(
    others.map(({ podName, condition }) => `${podName} is ${stopping.includes(podName) ? 'terminating' : condition}`),
  );
}

/** An update may be what gives a full pod room, but it reaches the pods in a fixed order. Returns "" or a sentence. */
export function adviseOnFullPod(
  { cluster, pods }: DisruptionState,
  updateRevision: string | null,
  namespace: string,
): string {
  const full = pods.find(({ name, deletion }) => deletion === null && getCondition(cluster, name) === 'full');
  if (full === undefined) return '';
  const isOutdated = updateRevision !== null && full.revision !== updateRevision;
  const update = isOutdated
    ? ` To update it first, run "kubectl --namespace ${namespace} delete pod ${full.name}".`
    : '';
  return ` Expand the volume of ${full.name}, or delete objects.${update}`;
}

/**
 * Whether a pod that has left the layout awaits only members on its own host, while the rest have all data. Those
 * members return after the host's drain, which waits for this pod.
 */
export function awaitsOwnHost(cluster: StopSafety, self: Pick<MemberCondition, 'podName' | 'machine'>): boolean {
  const incomplete = cluster.members.filter(({ condition }) => condition !== 'complete');
  return (
    !cluster.isRebalancing &&
    cluster.members.every(({ podName }) => podName !== self.podName) &&
    incomplete.length > 0 &&
    incomplete.every(({ condition, machine }) => condition === 'down' && machine === self.machine) &&
    cluster.canSpare([])
  );
}

/** Whether all pods have been deleted. A rolling update or a drain always leaves a ready one. */
export function isFullRestart(pods: readonly Pod[]): boolean {
  return pods.every(({ deletion, isReady }) => (deletion === null ? !isReady : !deletion.isEviction));
}

export function hasMajority({ members }: StopSafety): boolean {
  return members.filter(({ isReachable }) => isReachable).length >= majoritySize(members.length);
}

/** Whether a majority of the members is serving beyond this node's reach. */
export function hasMajorityElsewhere({ cluster: { members }, pods }: DisruptionState): boolean {
  const serving = pods.filter(({ isReady, isInMinority }) => isReady && !isInMinority).map(({ name }) => name);
  return members.filter(({ podName }) => serving.includes(podName)).length >= majoritySize(members.length);
}

/** With local volumes, the drain of a host that holds too many replicas stops after its first pod. */
function describeCrowdedHost(cluster: StopSafety): string {
  const [first, ...others] = cluster.members.filter(({ condition }) => condition !== 'complete');
  if (first?.condition !== 'down' || others.some(({ machine }) => machine !== first.machine)) return '';
  const isCrowded = cluster.canSpare([]) && !cluster.canSpare(listNeighbors(cluster, first.podName));
  if (!isCrowded) return '';
  return isOnOneHost(cluster)
    ? `, and all pods are on ${first.machine}. If that is the only host, set podDisruptionBudget.enabled=false`
    : `, and the other hosts cannot serve without ${first.machine}`;
}

export function isOnOneHost({ members }: StopSafety): boolean {
  return members.every(({ machine }) => machine === members[0]?.machine);
}

export function getCondition(cluster: StopSafety | null, pod: string): MemberCondition['condition'] {
  return cluster?.members.find(({ podName }) => podName === pod)?.condition ?? 'down';
}

/** Returns the pods on the same machine as this one, including itself. */
function listNeighbors({ members }: StopSafety, pod: string): readonly string[] {
  const own = members.find(({ podName }) => podName === pod)?.machine;
  return members.filter(({ machine }) => machine === own).map(({ podName }) => podName);
}

function isSinglePod({ cluster, desiredPods }: DisruptionState): boolean {
  return cluster.members.length === 1 && desiredPods.length <= 1;
}

/** A terminating pod that is labeled `blocked` is waiting, and changes its label before it stops. */
export function isStopping({ deletion, eviction }: Pod): boolean {
  return deletion !== null && eviction !== 'blocked';
}

function isWaiting(state: DisruptionState, { podName, condition }: MemberCondition): boolean {
  const pod = state.pods.find(({ name, deletion }) => name === podName && deletion !== null);
  return condition === 'complete' && pod !== undefined && !isStopping(pod);
}

function listDisruptions({ cluster, pods, desiredPods }: DisruptionState): readonly Disruption[] {
  return cluster.members.flatMap((member) => {
    const pod = pods.find(({ name }) => name === member.podName);
    const describe = (text: string, isAway: boolean): Disruption => ({
      ...member,
      isAway,
      description: `${member.podName} is ${text}`,
    });
    if (member.condition === 'down') return describe('down', true);
    if (pod !== undefined && !desiredPods.includes(pod.name)) return describe('being removed', false);
    if (pod?.deletion) return describe('terminating', true);
    if (member.condition !== 'complete') return describe(member.condition, false);
    return pod?.isReady === false ? describe('not ready', false) : [];
  });
}

/** Members that are catching up come last, because they are usually an effect of the other reasons. */
export function formatList(items: readonly string[]): string {
  const rank = (item: string): number => Number(item.endsWith('catching up'));
  const sorted = items.toSorted().sort((a, b) => rank(a) - rank(b));
  return abbreviateList(sorted, MAX_LISTED_REASONS);
}
