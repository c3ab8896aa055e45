/**
 * A model of the Kubernetes control plane around simulated nodes: a StatefulSet with scaling and rolling updates,
 * kubelets, and the eviction API with the chart's disruption budgets. Each pod runs the production disruption guard.
 */
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { TaskScope } from '../../../../src/common/pacing/task-scope.ts';
import type {
  ClusterInfo,
  ClusterRecord,
  DesiredNodes,
  StatefulSetState,
} from '../../../../src/common/ports/cluster-info.ts';
import type { Pod, PodControl, PodResult } from '../../../../src/platform/kubernetes/pod-control.ts';
import { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { DisruptionGuard } from '../../../../src/platform/kubernetes/disruption-guard.ts';
import { trackHostTolerance } from '../../../../src/platform/kubernetes/host-tolerance-record.ts';
import { restoreHostTolerance } from '../../../../src/platform/kubernetes/pod-mover.ts';
import { RecordingMeter } from '../../../support/recording-meter.ts';
import type { Scenario } from '../../../support/scenario.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { buildStatefulSet } from '../../../support/stateful-set-state.ts';
import { createTestScope } from '../../../support/test-scope.ts';
import type { SimNode } from '../../harness/sim-node.ts';

interface PodProcess {
  readonly service: DhtNode;
  readonly scope: TaskScope;
  readonly guard: DisruptionGuard;
  readonly meter: RecordingMeter;
  isSignaled: boolean;
}

export interface SimPod {
  readonly node: SimNode;
  host: string;
  state: Pod;
  /** False once a scale-down has removed the pod. Its volume remains. */
  exists: boolean;
  process: PodProcess | null;
  /** The result of this pod's API calls, if they fail. */
  apiFault: 'denied' | 'unknown' | null;
  /** The container does not start while the pod has this revision. */
  brokenRevision: string | null;
  /** The pod's successor gets an empty volume. */
  isClaimDeleted: boolean;
}

type Info = Pick<ClusterInfo, 'getDesiredNodes' | 'readRecord' | 'updateRecord'>;

const SYNC_MS = 50;
const API_LATENCY_MS = 20;
const DRAIN_DELAY_MS = 3_000;
const GRACE_MS = 3_600_000;

export class SimKubernetes {
  readonly cordonedHosts = new Set<string>();
  readonly events: string[] = [];
  /** The pods that have evicted themselves, in order. */
  readonly selfEvictions: string[] = [];
  readonly secrets: { deletionWarning: string | null } = { deletionWarning: null };
  revision = 'r1';
  /** The lowest ordinal that an update replaces. Null stands for the strategy `OnDelete`. */
  partition: number | null = 0;
  /** Replaces the StatefulSet in what the pods read, as during an uninstall. */
  desiredOverride: DesiredNodes | null = null;
  /** Whether a new pod goes to the schedulable host with the fewest pods. Otherwise it waits for its own. */
  hasNetworkVolumes = false;
  hasBudgets = true;
  readonly #scenario: Scenario;
  readonly #scope: TaskScope;
  readonly #hosts: readonly string[];
  readonly #seeds: readonly string[];
  /** By ordinal. */
  readonly #allPods: SimPod[] = [];
  #spec: Partial<StatefulSetState> & { readonly replicas: number };
  #record = { value: {} as ClusterRecord, version: 0 };
  /** The status of the budget for unlabeled pods. */
  #isBudgetOpen = false;
  #version = 0;

  /** @param hosts - The host of each pod. */
  constructor(scenario: Scenario, hosts: readonly string[]) {
    this.#scenario = scenario;
    this.#scope = createTestScope(scenario.sim.clock);
    this.#hosts = hosts;
    this.#seeds = hosts.map((_, i) => `dht-${i}:7400`);
    this.#spec = { replicas: hosts.length };
    for (const host of hosts) this.#addPod(host, hosts.length);
    this.#scope.every(SYNC_MS, 'control-plane', () => {
      for (const pod of this.#allPods) this.#syncPod(pod);
      const next = this.#allPods
        .slice(this.partition ?? Infinity, this.#spec.replicas)
        .findLast(({ state }) => state.revision !== this.revision || !isHealthy(state));
      if (next?.state.deletion === null && next.state.revision !== this.revision) this.delete(next);
    });
  }

  get pods(): readonly SimPod[] {
    return this.#allPods.filter(({ exists }) => exists);
  }

  getPod(ordinal: number): SimPod {
    return assertDefined(this.#allPods[ordinal], 'the pod');
  }

  /** Whether exactly the desired pods exist, and all are ready and have the current revision. */
  get isRolledOut(): boolean {
    const { pods } = this;
    const isCurrent = ({ state }: SimPod): boolean => isHealthy(state) && state.revision === this.revision;
    return pods.length === this.#spec.replicas && pods.every(isCurrent);
  }

  /** Each new ordinal gets a host of its own. */
  scale(replicas: number, spec: Partial<StatefulSetState> = {}): void {
    this.#spec = { ...spec, replicas };
    while (this.#allPods.length < replicas) this.#addPod(`h${this.#allPods.length}`, 1);
    for (const pod of this.#allPods.slice(replicas)) if (pod.state.deletion === null) this.delete(pod);
  }

  mayEvict({ state: { eviction, isReady } }: SimPod): boolean {
    if (!this.hasBudgets) return true;
    return eviction === null ? !isReady || this.#isBudgetOpen : eviction === 'allowed';
  }

  /** Evicts the pod as soon as its budget allows. */
  async evict(pod: SimPod): Promise<void> {
    await this.#scenario.waitUntil(() => this.mayEvict(pod), `${pod.state.name} can be evicted`);
    this.delete(pod, GRACE_MS, true);
  }

  delete(pod: SimPod, graceMs = GRACE_MS, isEviction = pod.state.deletion?.isEviction ?? false): void {
    this.#update(pod, { deletion: { graceMs, deadlineMs: this.#scenario.sim.clock.wallNow() + graceMs, isEviction } });
  }

  /** A recreated StatefulSet does not adopt a terminating pod. */
  orphan(pod: SimPod): void {
    this.#update(pod, { ownerUid: null });
  }

  /** Makes the next attempt to move a pod due, which saves minutes of simulated time. */
  skipBackoff(): void {
    const { value, version } = this.#record;
    const podMoves = value.podMoves?.replace(/:[1-9]\d*(:[^:]*)$/, ':0$1') ?? null;
    if (podMoves !== value.podMoves) this.#record = { value: { ...value, podMoves }, version: version + 1 };
  }

  stop(): void {
    this.#scope.stop();
  }

  #addPod(host: string, bootstrapExpect: number): void {
    const name = `dht-${this.#allPods.length}`;
    this.#scenario.locations.set(`${name}:7400`, { zone: '', machine: host });
    const node = this.#scenario.addNode(`${name}:7400`, this.#seeds, bootstrapExpect);
    const faults = { apiFault: null, brokenRevision: null, isClaimDeleted: false };
    this.#allPods.push({ node, host, state: this.#createPod(name), exists: true, process: null, ...faults });
  }

  #syncPod(pod: SimPod): void {
    const { node } = pod;
    const service = node.instance()?.service;
    if (service !== pod.process?.service) {
      pod.process?.scope.stop();
      pod.process = service instanceof DhtNode ? this.#startProcess(pod, service) : null;
    }
    const { process, state } = pod;
    const isReady = process?.service.readiness().isOk === true && process.guard.unreadyReason === null;
    if (isReady !== state.isReady) this.#update(pod, { isReady });
    if (node.isUp()) {
      if (state.deletion !== null && process?.isSignaled === false) signalStop(process, node);
    } else if (state.deletion !== null) this.#replacePod(pod);
    else if (state.revision !== pod.brokenRevision && !this.cordonedHosts.has(pod.host)) node.start();
  }

  #replacePod(pod: SimPod): void {
    pod.exists = this.#allPods.indexOf(pod) < this.#spec.replicas;
    if (!pod.exists) return;
    if (pod.isClaimDeleted) pod.node.wipe(this.#seeds);
    pod.isClaimDeleted = false;
    if (this.hasNetworkVolumes) {
      const countPods = (host: string): number => this.pods.filter((it) => it !== pod && it.host === host).length;
      const schedulable = this.#hosts.filter((host) => !this.cordonedHosts.has(host));
      pod.host = schedulable.toSorted((a, b) => countPods(a) - countPods(b))[0] ?? pod.host;
      this.#scenario.locations.set(pod.node.name, { zone: '', machine: pod.host });
    }
    this.#update(pod, this.#createPod(pod.state.name));
  }

  #startProcess(pod: SimPod, service: DhtNode): PodProcess {
    const scope = this.#scope.createChild();
    const random = this.#scenario.sim.random.fork(`guard ${this.#version++}`);
    const meter = new RecordingMeter();
    const api = { info: this.#createInfo(), pods: this.#createPodControl(pod), secrets: this.secrets };
    const deps = { node: service, scope, log: silentLog };
    const options = {
      podName: pod.state.name,
      machine: pod.host,
      releaseName: 'dht',
      statefulSet: 'dht',
      namespace: 'default',
      leavesOnScaleDown: true,
      drainDelayMs: DRAIN_DELAY_MS,
    };
    const guard = new DisruptionGuard({ ...deps, api, onCutOff: () => undefined, random, meter }, options);
    guard.start();
    trackHostTolerance(api.info, service, scope);
    restoreHostTolerance({ ...deps, ...api, isUndisturbed: () => guard.isUndisturbed }, options.podName);
    return { service, scope, guard, meter, isSignaled: false };
  }

  #createInfo(): Info {
    const readStatefulSet = (): DesiredNodes =>
      buildStatefulSet({ ...this.#spec, updateRevision: this.revision, partition: this.partition });
    return {
      getDesiredNodes: () => Promise.resolve(this.desiredOverride ?? readStatefulSet()),
      readRecord: () =>
        Promise.resolve({ kind: 'record', record: this.#record.value, version: String(this.#record.version) }),
      updateRecord: (entries, version) => {
        const { value, version: current } = this.#record;
        if (version !== String(current)) return Promise.resolve({ kind: 'conflict' });
        this.#record = { value: { ...value, ...entries }, version: current + 1 };
        return Promise.resolve({ kind: 'updated' });
      },
    };
  }

  #createPodControl(caller: SimPod): PodControl {
    const call = async <T>(run: () => T): Promise<PodResult<T>> => {
      await this.#scenario.sleep(API_LATENCY_MS);
      return caller.apiFault === null
        ? { kind: 'ok', value: run() }
        : { kind: caller.apiFault, detail: 'injected fault' };
    };
    const change = async (matches: (pod: SimPod) => boolean, apply: (pod: SimPod) => void): Promise<PodResult> => {
      const result = await call(() => this.pods.filter(matches).map(apply));
      return result.kind === 'ok' && result.value.length === 0 ? { kind: 'unknown', detail: 'conflict' } : result;
    };
    const changeIfUnchanged = ({ version }: Pod, apply: (pod: SimPod) => void): Promise<PodResult> =>
      change(({ state }) => state.version === version, apply);
    return {
      listPods: () => call(() => this.pods.map(({ state }) => state)),
      hasBudget: () => call(() => this.hasBudgets),
      markPod: (target, marks) => changeIfUnchanged(target, (pod) => this.#update(pod, marks)),
      touchPod: ({ name }) =>
        change(
          ({ state }) => state.name === name,
          (pod) => this.#update(pod, {}),
        ),
      evictPod: (name, { isDryRun }) =>
        change(
          (pod) => pod.state.name === name && this.mayEvict(pod),
          (pod) => {
            if (isDryRun) return;
            this.selfEvictions.push(name);
            this.delete(pod, GRACE_MS, true);
          },
        ),
      deletePod: (target, graceMs) => changeIfUnchanged(target, (pod) => this.delete(pod, graceMs)),
      createEvent: (_, reason, message) => call(() => this.events.push(`${reason}: ${message}`)),
    };
  }

  #createPod(name: string): Pod {
    const version = String(this.#version++);
    const identity = { name, uid: version, version, ownerUid: buildStatefulSet().uid, revision: this.revision };
    return { ...identity, isReady: false, eviction: null, isInMinority: false, obstacle: null, deletion: null };
  }

  #update(pod: SimPod, changes: Partial<Pod>): void {
    pod.state = { ...pod.state, ...changes, version: String(this.#version++) };
    // Like the disruption controller, this looks up the budget by the pod's new labels.
    if (pod.state.eviction !== null) return;
    const available = this.pods.filter(({ state }) => isHealthy(state) && state.eviction === null);
    this.#isBudgetOpen = available.length >= this.#spec.replicas;
  }
}

function signalStop(process: PodProcess, node: SimNode): void {
  process.isSignaled = true;
  let stopping: Promise<void> | undefined;
  const stop = (): Promise<void> => (stopping ??= node.stop());
  const leave = async (): Promise<void> => void (await process.service.leave());
  process.guard.beginShutdown({ drain: () => undefined, leave, finish: stop, stop });
}

function isHealthy({ isReady, deletion }: Pod): boolean {
  return isReady && deletion === null;
}
