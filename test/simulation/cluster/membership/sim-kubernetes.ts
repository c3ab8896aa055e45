/**
 * A model of the Kubernetes control plane around simulated nodes: a StatefulSet with rolling updates, kubelets, and the
 * eviction API with the chart's two disruption budgets. Each pod runs the production disruption guard.
 */
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { TaskScope } from '../../../../src/common/pacing/task-scope.ts';
import type { Pod, PodResult } from '../../../../src/platform/kubernetes/pod-control.ts';
import { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { DisruptionGuard, type DisruptionGuardDeps } from '../../../../src/platform/kubernetes/disruption-guard.ts';
import type { Scenario } from '../../../support/scenario.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { buildStatefulSet } from '../../../support/stateful-set-state.ts';
import { createTestScope } from '../../../support/test-scope.ts';
import type { SimNode } from '../../harness/sim-node.ts';

export interface SimPod {
  readonly node: SimNode;
  readonly host: string;
  state: Pod;
  process: { readonly service: DhtNode; readonly scope: TaskScope; readonly guard: DisruptionGuard } | null;
  /** The result of this pod's API calls, if they fail. */
  apiFault: 'denied' | 'unknown' | null;
  /** The container does not start while the pod has this revision. */
  brokenRevision: string | null;
  /** The pod's successor gets an empty volume. */
  isClaimDeleted: boolean;
}

const SYNC_MS = 50;
const API_LATENCY_MS = 20;
const DRAIN_DELAY_MS = 3_000;
const GRACE_MS = 3_600_000;

export class SimKubernetes {
  readonly pods: readonly SimPod[];
  readonly cordonedHosts = new Set<string>();
  readonly events: string[] = [];
  revision = 'r1';
  /** The lowest ordinal that an update replaces. Null stands for the strategy `OnDelete`. */
  partition: number | null = 0;
  readonly #scenario: Scenario;
  readonly #scope: TaskScope;
  readonly #seeds: readonly string[];
  #version = 0;

  /** @param hosts - The host of each pod. */
  constructor(scenario: Scenario, hosts: readonly string[]) {
    this.#scenario = scenario;
    this.#scope = createTestScope(scenario.sim.clock);
    this.#seeds = hosts.map((_, i) => `dht-${i}:7400`);
    this.pods = hosts.map((host, i) => {
      scenario.locations.set(`dht-${i}:7400`, { zone: '', machine: host });
      const node = scenario.addNode(`dht-${i}:7400`, this.#seeds, hosts.length);
      const state = this.#createPod(`dht-${i}`);
      return { node, host, state, process: null, apiFault: null, brokenRevision: null, isClaimDeleted: false };
    });
    this.#scope.every(SYNC_MS, 'control-plane', () => {
      for (const pod of this.pods) this.#syncPod(pod);
      const next = this.pods
        .slice(this.partition ?? Infinity)
        .findLast(({ state }) => state.revision !== this.revision || !isHealthy(state));
      if (next?.state.deletion === null && next.state.revision !== this.revision) this.delete(next);
    });
  }

  getPod(ordinal: number): SimPod {
    return assertDefined(this.pods[ordinal], 'the pod');
  }

  /** Whether all pods are ready and have the current revision. */
  get isRolledOut(): boolean {
    return this.pods.every(({ state }) => isHealthy(state) && state.revision === this.revision);
  }

  mayEvict({ state: { eviction, isReady } }: SimPod): boolean {
    if (eviction !== null) return eviction === 'allowed';
    return !isReady || this.pods.every(({ state }) => isHealthy(state) && state.eviction === null);
  }

  /** Evicts the pod as soon as its budget allows. */
  async evict(pod: SimPod): Promise<void> {
    await this.#scenario.waitUntil(() => this.mayEvict(pod), `${pod.state.name} can be evicted`);
    this.#update(pod, { deletion: { graceMs: GRACE_MS, isEviction: true } });
  }

  delete(pod: SimPod, graceMs = GRACE_MS): void {
    this.#update(pod, { deletion: { isEviction: false, ...pod.state.deletion, graceMs } });
  }

  /** A recreated StatefulSet does not adopt a terminating pod. */
  orphan(pod: SimPod): void {
    this.#update(pod, { ownerUid: null });
  }

  stop(): void {
    this.#scope.stop();
  }

  #syncPod(pod: SimPod): void {
    const { node } = pod;
    const service = node.instance()?.service;
    if (service !== pod.process?.service) {
      pod.process?.scope.stop();
      pod.process = service instanceof DhtNode ? this.#startGuard(pod, service) : null;
    }
    const { process, state } = pod;
    const isReady = process?.service.readiness().isOk === true && process.guard.unreadyReason === null;
    if (isReady !== state.isReady) this.#update(pod, { isReady });
    if (node.isUp()) {
      if (state.deletion !== null)
        process?.guard.delayShutdown(() => process.scope.after(DRAIN_DELAY_MS, 'stop', () => node.stop()));
    } else if (state.deletion !== null) {
      if (pod.isClaimDeleted) node.wipe(this.#seeds);
      pod.isClaimDeleted = false;
      pod.state = this.#createPod(state.name);
    } else if (state.revision !== pod.brokenRevision && !this.cordonedHosts.has(pod.host)) node.start();
  }

  #startGuard(pod: SimPod, service: DhtNode): SimPod['process'] {
    const scope = this.#scope.createChild();
    const random = this.#scenario.sim.random.fork(`guard ${this.#version++}`);
    const deps = { api: this.#createApi(pod), node: service, onCutOff: () => undefined, scope, random, log: silentLog };
    const guard = new DisruptionGuard(deps, pod.state.name);
    guard.start();
    return { service, scope, guard };
  }

  #createApi(caller: SimPod): DisruptionGuardDeps['api'] {
    const call = async <T>(run: () => T): Promise<PodResult<T>> => {
      await this.#scenario.sleep(API_LATENCY_MS);
      return caller.apiFault === null
        ? { kind: 'ok', value: run() }
        : { kind: caller.apiFault, detail: 'injected fault' };
    };
    const change = async ({ version }: Pod, apply: (pod: SimPod) => void): Promise<PodResult> => {
      const result = await call(() => this.pods.filter(({ state }) => state.version === version).map(apply));
      return result.kind === 'ok' && result.value.length === 0 ? { kind: 'unknown', detail: 'conflict' } : result;
    };
    return {
      statefulSet: 'dht',
      info: {
        getDesiredNodes: () =>
          Promise.resolve(
            buildStatefulSet({ replicas: this.pods.length, updateRevision: this.revision, partition: this.partition }),
          ),
      },
      pods: {
        listPods: () => call(() => this.pods.map(({ state }) => state)),
        hasBudget: () => call(() => true),
        markPod: (target, marks) => change(target, (pod) => this.#update(pod, marks)),
        deletePod: (target, graceMs) => change(target, (pod) => this.delete(pod, graceMs)),
        createEvent: (_, reason, message) => call(() => this.events.push(`${reason}: ${message}`)),
      },
    };
  }

  #createPod(name: string): Pod {
    const version = String(this.#version++);
    const identity = { name, uid: version, version, ownerUid: buildStatefulSet().uid, revision: this.revision };
    return { ...identity, isReady: false, eviction: null, isInMinority: false, deletion: null };
  }

  #update(pod: SimPod, changes: Partial<Pod>): void {
    pod.state = { ...pod.state, ...changes, version: String(this.#version++) };
  }
}

function isHealthy({ isReady, deletion }: Pod): boolean {
  return isReady && deletion === null;
}
