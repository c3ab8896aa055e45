/**
 * Tells Kubernetes what the data tolerates. Every node runs a guard, and none of them leads. A guard labels its pod for
 * the disruption budgets, delays its shutdown during a rolling update or an eviction, and withholds its readiness. It
 * acts on another pod only if that pod is broken. Source: protocol#disruptions.
 */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { ClusterInfo, StatefulSetState } from '../../common/ports/cluster-info.ts';
import type { Log } from '../../common/ports/log.ts';
import type { EvictionLabel, Pod, PodControl } from './pod-control.ts';
import type { Random } from '../../common/ports/random.ts';
import type { StopSafety } from '../../node/status/health/stop-safety.ts';
import {
  decideEviction,
  explainDrainWait,
  explainStopWait,
  hasMajority,
  hasMajorityElsewhere,
  isFullRestart,
  type DisruptionState,
} from './disruption-rules.ts';

export interface DisruptionGuardDeps {
  /** Null if the Kubernetes integration is disabled. */
  readonly api: {
    readonly info: Pick<ClusterInfo, 'getDesiredNodes'>;
    readonly pods: PodControl;
    readonly statefulSet: string;
  } | null;
  readonly node: {
    /** Returns null until the node has joined a cluster. */
    fetchStopSafety(): Promise<StopSafety | null>;
    setPlatformWarnings(warnings: readonly string[]): void;
  };
  /** Called when the pod becomes cut off from a serving majority, and when that ends. */
  readonly onCutOff: (isCutOff: boolean) => void;
  readonly scope: TaskScope;
  readonly random: Random;
  readonly log: Log;
}

/** One read of the Kubernetes API. */
interface Observation extends Omit<DisruptionState, 'cluster'> {
  readonly control: PodControl;
  readonly self: Pod;
  /** Null if the StatefulSet has been deleted. */
  readonly statefulSet: StatefulSetState | null;
}

interface Shutdown {
  readonly startedAt: MonotonicMs;
  /** Whether a rolling update or an eviction is known to be the cause. */
  isMaintenance: boolean;
  graceMs: number;
  waitReason: string | null;
  readonly proceed: () => void;
}

const MIN_INTERVAL_MS = 2_000;
/** Every node lists every pod, so a large cluster checks less often. */
const INTERVAL_MS_PER_MEMBER = 200;
/** While nothing is disrupted, only one check in this many reads the Kubernetes API. */
const IDLE_CHECKS_PER_READ = 5;
const BUDGET_CHECK_MS = 30_000;
/** A shorter loss of the majority does not affect readiness. */
const MINORITY_DELAY_MS = 4_000;
/** An outdated pod that is not ready for this long is replaced ahead of its turn. */
const BROKEN_AFTER_MS = 30_000;
/** The part of a grace period that is left for the shutdown itself. */
const SHUTDOWN_MS = 60_000;
/** The grace period to assume while the cause of a stop signal cannot be read. */
const UNKNOWN_GRACE_MS = 600_000;
const MIN_EVENT_INTERVAL_MS = 10_000;
/** Kubernetes deletes an event after an hour. */
const REPEATED_EVENT_INTERVAL_MS = 600_000;
const GUIDE = 'docs/operations/kubernetes.md';

export class DisruptionGuard {
  readonly #deps: DisruptionGuardDeps;
  readonly #podName: string;
  #wake = Promise.withResolvers<true>();
  #checksUntilRead = 0;
  #readDenial: string | null = null;
  #markDenial: string | null = null;
  #budget: { readonly checkedAt: MonotonicMs; readonly isMissing: boolean } | null = null;
  /** Whether this pod can turn ready without opening the budget too early. */
  #mayTurnReady = false;
  #minoritySince: MonotonicMs | null = null;
  #isCutOff = false;
  /** By pod UID. */
  #unreadySince = new Map<string, MonotonicMs>();
  #lastEvent: { readonly at: MonotonicMs; readonly message: string } | null = null;
  #shutdown: Shutdown | null = null;
  #hasProceeded = false;

  constructor(deps: DisruptionGuardDeps, podName: string) {
    this.#deps = deps;
    this.#podName = podName;
    if (deps.api === null) this.#readDenial = 'the Kubernetes integration is disabled';
  }

  start(): void {
    const { scope, random } = this.#deps;
    const checkUntilShutdown = async (): Promise<void> => {
      while (!scope.isStopped && !this.#hasProceeded) {
        this.#wake = Promise.withResolvers();
        const intervalMs = await this.#check();
        // The jitter separates two terminating pods that have each yielded to the other.
        await scope.withTimeout(this.#wake.promise, intervalMs * (0.5 + random.float() / 2));
      }
    };
    scope.every(MIN_INTERVAL_MS, 'disruption-guard', checkUntilShutdown, { startsNow: true });
  }

  /** Why a serving node must not report ready, or null. */
  get unreadyReason(): string | null {
    if (this.#isCutOff) return 'cut off from the majority of the members';
    return this.#mayTurnReady || this.#isDenied ? null : 'waiting until the pod is labeled for the disruption budget';
  }

  /** Calls `proceed` when the node may act on a stop signal. Ignores further signals. */
  delayShutdown(proceed: () => void): void {
    if (this.#shutdown !== null) return;
    this.#shutdown = {
      startedAt: this.#now,
      isMaintenance: false,
      graceMs: UNKNOWN_GRACE_MS,
      waitReason: null,
      proceed,
    };
    if (this.#readDenial !== null) this.#proceed();
    this.#wake.resolve(true);
  }

  #proceed(): void {
    this.#hasProceeded = true;
    this.#shutdown?.proceed();
  }

  /** Returns the delay until the next check. */
  async #check(): Promise<number> {
    const { node } = this.#deps;
    const shutdown = this.#shutdown;
    if (shutdown === null && --this.#checksUntilRead > 0) {
      const cluster = await node.fetchStopSafety();
      if (isComplete(cluster)) return getIntervalMs(cluster);
    }
    // In this order, a pod that stops between the two reads is noticed in one of them.
    const seen = await this.#observe();
    const cluster = await node.fetchStopSafety();
    this.#updateCutOff(cluster, seen);
    const state = seen && cluster && { ...seen, cluster };
    if (shutdown !== null) await this.#continueShutdown(shutdown, cluster, seen);
    const isLabeled =
      shutdown === null && state !== null && (await this.#markOwnPod(state, decideEviction(state, state.self)));
    const hasAllData = cluster?.members.length === 1 || getCondition(cluster, this.#podName) === 'complete';
    this.#mayTurnReady = !this.#isCutOff && (this.#mayTurnReady || isLabeled || hasAllData || this.#isDenied);
    if (state !== null) await this.#labelBrokenPods(state);
    if (seen !== null) await this.#replaceBrokenPods(seen, cluster);
    const drainWait = state && explainDrainWait(state);
    await this.#report(state, drainWait, seen !== null);
    const isOpen = isLabeled && drainWait === null && state.pods.every(({ eviction }) => eviction === null);
    this.#checksUntilRead = isOpen || (this.#isDenied && isComplete(cluster)) ? IDLE_CHECKS_PER_READ : 0;
    return getIntervalMs(cluster);
  }

  /** Returns null if a read fails, or this pod no longer exists. */
  async #observe(): Promise<Observation | null> {
    const { api } = this.#deps;
    if (api === null) return null;
    const listing = await api.pods.listPods();
    if (listing.kind === 'denied') this.#readDenial = listing.detail;
    if (listing.kind !== 'ok') return null;
    this.#readDenial = null;
    const pods = listing.value;
    const self = pods.find(({ name }) => name === this.#podName);
    const desired = await api.info.getDesiredNodes();
    if (self === undefined || desired.kind === 'unknown') return null;
    const statefulSet = desired.kind === 'known' && !desired.isDeleting ? desired : null;
    const desiredPods =
      statefulSet === null
        ? pods.map(({ name }) => name)
        : Array.from({ length: statefulSet.replicas }, (_, i) => `${api.statefulSet}-${statefulSet.firstOrdinal + i}`);
    return { control: api.pods, pods, self, statefulSet, desiredPods };
  }

  /** If no side has a majority, the pod stays ready, so that the Service still leads to the status and the console. */
  #updateCutOff(cluster: StopSafety | null, seen: Observation | null): void {
    this.#minoritySince = cluster === null || hasMajority(cluster) ? null : (this.#minoritySince ?? this.#now);
    const isCutOff =
      cluster !== null &&
      this.#isPast(this.#minoritySince, MINORITY_DELAY_MS) &&
      (seen === null || hasMajorityElsewhere({ ...seen, cluster }));
    if (isCutOff === this.#isCutOff || this.#hasProceeded) return;
    this.#isCutOff = isCutOff;
    if (isCutOff) this.#deps.log.warn('Cut off from the majority of the members; reporting not ready');
    this.#deps.onCutOff(isCutOff);
  }

  /** Returns whether the pod has the label. */
  async #markOwnPod({ control, self }: Observation, eviction: EvictionLabel): Promise<boolean> {
    const isInMinority = this.#minoritySince !== null;
    if (self.eviction === eviction && self.isInMinority === isInMinority && this.#markDenial === null) return true;
    const result = await control.markPod(self, { eviction, isInMinority });
    if (result.kind !== 'unknown') this.#markDenial = result.kind === 'denied' ? result.detail : null;
    return result.kind === 'ok';
  }

  /** A pod whose node is not running cannot label itself. */
  async #labelBrokenPods(state: Observation & DisruptionState): Promise<void> {
    if (this.#isCutOff || this.#isDenied) return;
    for (const pod of listBrokenPods(state, state.cluster)) {
      const eviction = decideEviction(state, pod);
      if (eviction !== pod.eviction) await state.control.markPod(pod, { eviction, isInMinority: pod.isInMinority });
    }
  }

  /**
   * Kubernetes updates pods in descending order, so it never reaches a broken pod for which a higher one is waiting.
   * Only the pods that the update has reached act, which keeps an image that cannot start from spreading.
   */
  async #replaceBrokenPods(seen: Observation, cluster: StopSafety | null): Promise<void> {
    const broken = listBrokenPods(seen, cluster);
    this.#unreadySince = new Map(broken.map(({ uid }) => [uid, this.#unreadySince.get(uid) ?? this.#now]));
    const { updateRevision = null, partition = null } = seen.statefulSet ?? {};
    if (updateRevision === null || partition === null) return;
    if (seen.self.revision !== updateRevision && seen.self.deletion === null) return;
    for (const pod of broken) {
      const isDue = pod.revision !== updateRevision && seen.desiredPods.indexOf(pod.name) >= partition;
      if (!isDue || !this.#isPast(this.#unreadySince.get(pod.uid) ?? null, BROKEN_AFTER_MS)) continue;
      if ((await seen.control.deletePod(pod, SHUTDOWN_MS)).kind === 'ok')
        this.#deps.log.info('Deleted a broken pod so that the rolling update replaces it', { pod: pod.name });
    }
  }

  /**
   * Two pods can terminate at once, as when a drain meets an update. Each stops only after a read in which the other
   * could already see it as stopping, so at least one of them waits.
   */
  async #continueShutdown(shutdown: Shutdown, cluster: StopSafety | null, seen: Observation | null): Promise<void> {
    if (seen?.self.deletion) {
      shutdown.graceMs = seen.self.deletion.graceMs;
      shutdown.isMaintenance ||=
        seen.self.deletion.isEviction || seen.self.revision !== seen.statefulSet?.updateRevision;
    }
    const isGuarded = cluster !== null && this.#isShutdownGuarded(shutdown, cluster, seen);
    const reason = isGuarded ? explainStopWait({ pods: [], desiredPods: [], ...seen, cluster }, this.#podName) : null;
    if (reason !== null && reason !== shutdown.waitReason) this.#deps.log.info('Delaying the shutdown', { reason });
    shutdown.waitReason = reason;
    if (reason !== null) return void (seen && (await this.#markOwnPod(seen, 'blocked')));
    if (seen?.self.deletion && seen.self.eviction === 'blocked') {
      if (await this.#markOwnPod(seen, 'allowed')) this.#wake.resolve(true);
      if (isGuarded && !this.#isDenied) return;
    }
    this.#proceed();
  }

  /** A plain deletion, a scale-down, an uninstall and the stop of a node that serves no one are not delayed. */
  #isShutdownGuarded(shutdown: Shutdown, cluster: StopSafety, seen: Observation | null): boolean {
    if (this.#readDenial !== null || this.#isPast(shutdown.startedAt, shutdown.graceMs - SHUTDOWN_MS)) return false;
    if (getCondition(cluster, this.#podName) === 'down' || this.#isCutOff) return false;
    if (seen === null) return true;
    const { self, statefulSet, desiredPods, pods } = seen;
    return (
      shutdown.isMaintenance &&
      // A volume expansion orphans a waiting pod.
      (shutdown.waitReason !== null || self.ownerUid === statefulSet?.uid) &&
      desiredPods.includes(self.name) &&
      !isFullRestart(pods)
    );
  }

  async #report(
    state: (Observation & DisruptionState) | null,
    drainWait: string | null,
    isApiReachable: boolean,
  ): Promise<void> {
    const { node } = this.#deps;
    const problem = this.#readDenial ?? this.#markDenial ?? (state && (await this.#checkBudget(state.control)));
    let warning = drainWait && `Drains wait: ${drainWait}`;
    if (problem !== null) warning = `Drains are not guarded: ${problem}`;
    else if (!isApiReachable) warning = `Drains may wait: ${this.#podName} cannot read the Kubernetes API`;
    const message = warning && `${warning}. See ${GUIDE}#if-the-drain-waits.`;
    node.setPlatformWarnings([message, state && describeStoppedSurplus(state)].filter((text) => text !== null));
    if (state === null) return;
    const delay = this.#shutdown?.waitReason ?? null;
    if (delay !== null) await this.#createEvent(state, 'ShutdownDelayed', `The pod keeps serving because ${delay}.`);
    else if (message !== null && problem === null && state.self.isReady)
      await this.#createEvent(state, 'DrainBlocked', message);
  }

  async #checkBudget(control: PodControl): Promise<string | null> {
    if (this.#budget === null || this.#isPast(this.#budget.checkedAt, BUDGET_CHECK_MS)) {
      const result = await control.hasBudget();
      this.#budget = { checkedAt: this.#now, isMissing: result.kind === 'ok' && !result.value };
    }
    return this.#budget.isMissing ? 'the disruption budget does not exist' : null;
  }

  async #createEvent({ control, self }: Observation, reason: string, message: string): Promise<void> {
    const last = this.#lastEvent;
    if (
      last !== null &&
      !this.#isPast(last.at, last.message === message ? REPEATED_EVENT_INTERVAL_MS : MIN_EVENT_INTERVAL_MS)
    )
      return;
    if ((await control.createEvent(self, reason, message)).kind !== 'unknown')
      this.#lastEvent = { at: this.#now, message };
  }

  #isPast(since: MonotonicMs | null, durationMs: number): boolean {
    return since !== null && elapsedMs(since, this.#now) >= durationMs;
  }

  get #isDenied(): boolean {
    return (this.#readDenial ?? this.#markDenial) !== null;
  }

  get #now(): MonotonicMs {
    return this.#deps.scope.clock.monotonicNow();
  }
}

function getCondition(cluster: StopSafety | null, pod: string): StopSafety['members'][number]['condition'] {
  return cluster?.members.find(({ podName }) => podName === pod)?.condition ?? 'down';
}

function isComplete(cluster: StopSafety | null): boolean {
  return (
    cluster?.isRebalancing === false &&
    cluster.members.every(({ condition, isReachable }) => condition === 'complete' && isReachable)
  );
}

function getIntervalMs(cluster: StopSafety | null): number {
  return Math.max(MIN_INTERVAL_MS, INTERVAL_MS_PER_MEMBER * (cluster?.members.length ?? 0));
}

function listBrokenPods({ pods, self }: Observation, cluster: StopSafety | null): readonly Pod[] {
  return pods.filter(
    (pod) => pod !== self && !pod.isReady && pod.deletion === null && getCondition(cluster, pod.name) === 'down',
  );
}

/** The usual advice, to start the members that are down, does not say how. */
function describeStoppedSurplus({ cluster, desiredPods }: DisruptionState): string | null {
  const names = cluster.members.flatMap(({ podName, condition }) =>
    condition === 'down' && !desiredPods.includes(podName) ? podName : [],
  );
  if (names.length === 0) return null;
  return (
    `A scale-down stopped ${names.sort().join(', ')} without a handoff. ` +
    `Keep the volumes, and scale up again. See ${GUIDE}#scale.`
  );
}
