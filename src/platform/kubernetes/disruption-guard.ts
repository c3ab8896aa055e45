/**
 * Tells Kubernetes what the data tolerates. Every node runs a guard, and none of them leads. A guard labels its pod for
 * the disruption budgets, withholds its readiness, and drives its shutdown. It acts on another pod only if that pod is
 * broken. Source: protocol#disruptions.
 */
import type { Epoch } from '../../common/domain/ids.ts';
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { TaskScope } from '../../common/pacing/task-scope.ts';
import type { ClusterInfo, DesiredNodes, StatefulSetState } from '../../common/ports/cluster-info.ts';
import type { Log } from '../../common/ports/log.ts';
import { declareLabels, type Gauge, type Meter } from '../../common/ports/meter.ts';
import { SCALE_DOWN_OBSTACLES, type EventReason, type Pod, type PodControl, type PodMarks } from './pod-control.ts';
import type { Random } from '../../common/ports/random.ts';
import type { StopSafety } from '../../node/status/health/stop-safety.ts';
import {
  adviseOnFullPod,
  decideEviction,
  explainDrainWait,
  getCondition,
  hasMajority,
  hasMajorityElsewhere,
  type DisruptionState,
} from './disruption-rules.ts';
import type { KeptSecrets } from './kept-secrets.ts';
import { PodShutdown, type PodShutdownOptions, type ShutdownNode, type ShutdownSteps } from './pod-shutdown.ts';
import { describeBlockedScaleDown, isRebalanceReverted, listBlockedPods, type Release } from './scaling-rules.ts';
import { SHUTDOWN_MS, type ShutdownDecision, type ShutdownObservation } from './shutdown-decision.ts';

export interface DisruptionGuardDeps {
  /** Null if the Kubernetes integration is disabled. */
  readonly api: {
    readonly info: Pick<ClusterInfo, 'getDesiredNodes'>;
    readonly pods: PodControl;
    readonly secrets: Pick<KeptSecrets, 'deletionWarning'>;
  } | null;
  readonly node: ShutdownNode & {
    /** Returns null until the node has joined a cluster. */
    fetchStopSafety(): Promise<StopSafety | null>;
    setPlatformWarnings(warnings: readonly string[]): void;
    cancelRebalance(epoch: Epoch): void;
  };
  /** Called when the pod becomes cut off from a serving majority, and when that ends. */
  readonly onCutOff: (isCutOff: boolean) => void;
  readonly scope: TaskScope;
  readonly random: Random;
  readonly log: Log;
  readonly meter: Meter;
}

export type DisruptionGuardOptions = PodShutdownOptions & Release;

/** A complete read of the Kubernetes API. */
interface Observation extends Omit<DisruptionState, 'cluster'> {
  readonly control: PodControl;
  readonly self: Pod;
  /** Null if the StatefulSet has been deleted. */
  readonly statefulSet: StatefulSetState | null;
}

type OwnMarks = Pick<PodMarks, 'eviction'> & Partial<Pick<PodMarks, 'obstacle'>>;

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
const MIN_EVENT_INTERVAL_MS = 10_000;
/** Kubernetes deletes an event after an hour. */
const REPEATED_EVENT_INTERVAL_MS = 600_000;
const DRAIN_GUIDE = 'docs/operations/kubernetes-maintenance.md#if-the-drain-waits';
const SCALE_DOWN_GUIDE = 'docs/operations/kubernetes-scaling.md#undo-a-scale-down';

export class DisruptionGuard {
  readonly #deps: DisruptionGuardDeps;
  readonly #options: DisruptionGuardOptions;
  readonly #drainsBlocked: Gauge;
  readonly #scaleDownDeadline: Gauge;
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
  /** As of the last successful read. */
  #retainsVolumes = true;
  /** Whether Kubernetes has noticed that this pod's label closes the budget of the unlabeled pods. */
  #hasClosedBudget = false;
  #isUndisturbed = false;
  #shutdown: PodShutdown | null = null;

  constructor(deps: DisruptionGuardDeps, options: DisruptionGuardOptions) {
    this.#deps = deps;
    this.#options = options;
    if (deps.api === null) this.#readDenial = 'the Kubernetes integration is disabled';
    this.#drainsBlocked = deps.meter.gauge({
      name: 'dht_kubernetes_drains_blocked',
      help: '1 if the pods would block kubectl drain on some host, or if this pod cannot read the Kubernetes API.',
      ...declareLabels({}),
    });
    this.#scaleDownDeadline = deps.meter.gauge({
      name: 'dht_kubernetes_scale_down_deadline_timestamp_seconds',
      help: 'Unix time at which Kubernetes kills a surplus pod whose handoff is blocked; 0 if there is none.',
      ...declareLabels({ reason: SCALE_DOWN_OBSTACLES }),
    });
  }

  start(): void {
    const { scope, random } = this.#deps;
    const checkUntilStopped = async (): Promise<void> => {
      while (!scope.isStopped) {
        this.#wake = Promise.withResolvers();
        const intervalMs = await this.#check();
        // The jitter separates two terminating pods that have each yielded to the other.
        await scope.withTimeout(this.#wake.promise, intervalMs * (0.5 + random.float() / 2));
      }
    };
    scope.every(MIN_INTERVAL_MS, 'disruption-guard', checkUntilStopped, { startsNow: true });
  }

  /** Whether the last check found every member complete and the budget open. */
  get isUndisturbed(): boolean {
    return this.#isUndisturbed;
  }

  /** Why a serving node must not report ready, or null. */
  get unreadyReason(): string | null {
    if (this.#isCutOff) return 'cut off from the majority of the members';
    return this.#mayTurnReady || this.#isDenied ? null : 'waiting until the pod is labeled for the disruption budget';
  }

  /** Handles a stop signal. Ignores further signals. */
  beginShutdown(steps: ShutdownSteps): void {
    const wake = (): void => this.#wake.resolve(true);
    this.#shutdown ??= new PodShutdown({ ...this.#deps, steps, wake }, this.#options);
    wake();
  }

  /** Returns the delay until the next check. */
  async #check(): Promise<number> {
    const { node } = this.#deps;
    const shutdown = this.#shutdown;
    if (shutdown === null && --this.#checksUntilRead > 0) {
      const cluster = await node.fetchStopSafety();
      if (isComplete(cluster)) return getIntervalMs(cluster);
    }
    // In this order, a pod that stops between the reads is noticed in one of them.
    const pods = await this.#listPods();
    const desired = await this.#readDesiredNodes();
    const cluster = await node.fetchStopSafety();
    const seen = this.#toObservation(pods, desired);
    const state = seen && cluster && { ...seen, cluster };
    this.#updateCutOff(cluster, seen);
    if (state !== null) this.#cancelRevertedScaling(state);
    const decision = shutdown && (await this.#continueShutdown(shutdown, { pods, desired, cluster }));
    const isLabeled =
      shutdown === null &&
      state !== null &&
      (await this.#markOwnPod(state.self, { eviction: decideEviction(state, state.self) }));
    const hasAllData = cluster?.members.length === 1 || getCondition(cluster, this.#options.podName) === 'complete';
    this.#mayTurnReady = !this.#isCutOff && (this.#mayTurnReady || isLabeled || hasAllData || this.#isDenied);
    if (seen !== null) await this.#closeBudget(seen);
    if (state !== null) await this.#labelBrokenPods(state);
    if (seen !== null) await this.#replaceBrokenPods(seen, cluster);
    const drainWait = state && explainDrainWait(state);
    await this.#report(state, drainWait, seen !== null, decision);
    this.#isUndisturbed = isLabeled && drainWait === null && state.pods.every(({ eviction }) => eviction === null);
    this.#checksUntilRead = this.#isUndisturbed || (this.#isDenied && isComplete(cluster)) ? IDLE_CHECKS_PER_READ : 0;
    return getIntervalMs(cluster);
  }

  async #listPods(): Promise<readonly Pod[] | null> {
    const listing = await this.#deps.api?.pods.listPods();
    if (listing?.kind === 'denied') this.#readDenial = listing.detail;
    if (listing?.kind !== 'ok') return null;
    this.#readDenial = null;
    return listing.value;
  }

  async #readDesiredNodes(): Promise<DesiredNodes> {
    const desired = (await this.#deps.api?.info.getDesiredNodes()) ?? { kind: 'unknown', detail: 'no API access' };
    if (desired.kind === 'known') this.#retainsVolumes = desired.retainsVolumes;
    return desired;
  }

  /** Returns null if a read has failed, or this pod no longer exists. */
  #toObservation(pods: readonly Pod[] | null, desired: DesiredNodes): Observation | null {
    const { api } = this.#deps;
    const { podName, statefulSet: prefix } = this.#options;
    const self = pods?.find(({ name }) => name === podName);
    if (api === null || pods === null || self === undefined || desired.kind === 'unknown') return null;
    const statefulSet = desired.kind === 'known' && !desired.isDeleting ? desired : null;
    const desiredPods =
      statefulSet === null
        ? pods.map(({ name }) => name)
        : Array.from({ length: statefulSet.replicas }, (_, i) => `${prefix}-${statefulSet.firstOrdinal + i}`);
    return { control: api.pods, pods, self, statefulSet, desiredPods };
  }

  /** Every guard does this, so that the layout leader is among them. */
  #cancelRevertedScaling(state: Observation & DisruptionState): void {
    const { node } = this.#deps;
    const { leavesOnScaleDown, statefulSet } = this.#options;
    if (!leavesOnScaleDown || state.statefulSet === null) return;
    if (state.desiredPods.includes(state.self.name)) node.withdrawLeave();
    if (isRebalanceReverted(state, statefulSet, state.statefulSet)) node.cancelRebalance(state.cluster.epoch);
  }

  async #continueShutdown(
    shutdown: PodShutdown,
    reads: Pick<ShutdownObservation, 'pods' | 'desired' | 'cluster'>,
  ): Promise<ShutdownDecision> {
    const decision = await shutdown.decide({
      ...reads,
      retainsVolumes: this.#retainsVolumes,
      mayListPods: this.#readDenial === null,
      mayLabelPods: !this.#isDenied,
      hasBudget: this.#budget?.isMissing !== true,
      isCutOff: this.#isCutOff,
    });
    const { action, obstacle = null } = decision;
    const self = reads.pods?.find(({ name }) => name === this.#options.podName);
    if (self !== undefined && action === 'wait') await this.#markOwnPod(self, { eviction: 'blocked', obstacle });
    else if (self?.deletion) {
      const eviction = self.eviction === 'blocked' ? 'allowed' : self.eviction;
      const isMarked = await this.#markOwnPod(self, { eviction, obstacle });
      if (isMarked && action === 'announce') this.#wake.resolve(true);
    }
    shutdown.execute(decision);
    return decision;
  }

  /** If no side has a majority, the pod stays ready, so that the Service still leads to the status and the console. */
  #updateCutOff(cluster: StopSafety | null, seen: Observation | null): void {
    this.#minoritySince = cluster === null || hasMajority(cluster) ? null : (this.#minoritySince ?? this.#now);
    const isCutOff =
      cluster !== null &&
      this.#isPast(this.#minoritySince, MINORITY_DELAY_MS) &&
      (seen === null || hasMajorityElsewhere({ ...seen, cluster }));
    if (isCutOff === this.#isCutOff || this.#shutdown?.isDraining === true) return;
    this.#isCutOff = isCutOff;
    if (isCutOff) this.#deps.log.warn('Cut off from the majority of the members; reporting not ready');
    this.#deps.onCutOff(isCutOff);
  }

  /** Returns whether the pod has the marks. */
  async #markOwnPod(self: Pod, { eviction, obstacle = null }: OwnMarks): Promise<boolean> {
    const isInMinority = this.#minoritySince !== null;
    const isMarked =
      self.eviction === eviction && self.isInMinority === isInMinority && self.obstacle?.detail === obstacle?.detail;
    if (isMarked && this.#markDenial === null) return true;
    const result = await this.#deps.api?.pods.markPod(self, { eviction, isInMinority, obstacle });
    if (result === undefined || result.kind === 'unknown') return false;
    this.#markDenial = result.kind === 'denied' ? result.detail : null;
    // The next check finds the label, and closes the budget.
    if (result.kind === 'ok' && self.eviction === null && eviction !== null) this.#wake.resolve(true);
    return result.kind === 'ok';
  }

  /** Kubernetes recomputes a budget when a pod that it selects changes, but not when a pod drops out of it. */
  async #closeBudget({ control, pods, self }: Observation): Promise<void> {
    const unlabeled = pods.find(({ eviction }) => eviction === null);
    if (self.eviction === null || unlabeled === undefined) this.#hasClosedBudget = false;
    else this.#hasClosedBudget ||= (await control.touchPod(unlabeled)).kind !== 'unknown';
  }

  /** A pod whose node is not running cannot label itself. */
  async #labelBrokenPods(state: Observation & DisruptionState): Promise<void> {
    if (this.#isCutOff || this.#isDenied) return;
    for (const pod of listBrokenPods(state, state.cluster)) {
      const eviction = decideEviction(state, pod);
      if (eviction !== pod.eviction) await state.control.markPod(pod, { eviction });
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

  async #report(
    state: (Observation & DisruptionState) | null,
    drainWait: string | null,
    isApiReachable: boolean,
    decision: ShutdownDecision | null,
  ): Promise<void> {
    const { node } = this.#deps;
    const problem = this.#readDenial ?? this.#markDenial ?? (state && (await this.#checkBudget(state.control)));
    let warning = drainWait && `Drains wait: ${drainWait}`;
    if (problem !== null) warning = `Drains are not guarded: ${problem}`;
    else if (!isApiReachable) warning = `Drains may wait: ${this.#options.podName} cannot read the Kubernetes API`;
    const message = warning && `${warning}. See ${DRAIN_GUIDE}.`;
    const scaleDown = state && (describeBlockedScaleDown(state, this.#options) ?? describeStoppedSurplus(state));
    const advice = scaleDown && `${scaleDown} See ${SCALE_DOWN_GUIDE}.`;
    const secretWarning = this.#deps.api?.secrets.deletionWarning ?? null;
    node.setPlatformWarnings([secretWarning, advice, message].filter((text) => text !== null));
    this.#drainsBlocked.set(Number(message !== null && problem === null));
    if (state === null) return;
    this.#updateDeadlines(state.pods);
    if (secretWarning !== null) await this.#createEvent(state, 'SecretMissing', secretWarning);
    else if (decision?.obstacle !== undefined) {
      if (advice !== null && state.self.obstacle !== null) await this.#createEvent(state, 'ScaleDownBlocked', advice);
    } else if (decision?.action === 'wait') {
      const remedy = adviseOnFullPod(state, state.statefulSet?.updateRevision ?? null, this.#options.namespace);
      await this.#createEvent(state, 'ShutdownDelayed', `The pod keeps serving because ${decision.reason}.${remedy}`);
    } else if (message !== null && problem === null && state.self.isReady)
      await this.#createEvent(state, 'DrainBlocked', message);
  }

  #updateDeadlines(pods: readonly Pod[]): void {
    const blocked = listBlockedPods(pods);
    for (const reason of SCALE_DOWN_OBSTACLES)
      this.#scaleDownDeadline.set((blocked.find(({ kind }) => kind === reason)?.deadlineMs ?? 0) / 1000, { reason });
  }

  async #checkBudget(control: PodControl): Promise<string | null> {
    if (this.#budget === null || this.#isPast(this.#budget.checkedAt, BUDGET_CHECK_MS)) {
      const result = await control.hasBudget();
      this.#budget = { checkedAt: this.#now, isMissing: result.kind === 'ok' && !result.value };
    }
    return this.#budget.isMissing ? 'the disruption budget does not exist' : null;
  }

  async #createEvent({ control, self }: Observation, reason: EventReason, message: string): Promise<void> {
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
  return `A scale-down stopped ${names.sort().join(', ')} without a handoff. Keep the volumes, and scale up again.`;
}
