/**
 * A Helm release on a real Kubernetes cluster, with fault injection for its pods, volumes and network. Machine-level
 * faults need the DHT_TEST_NODE_* hooks described in README.md. All other faults need only the Kubernetes API.
 *
 * Pods are polled several times a second, because a replaced pod has a new address.
 */
import { MAX_BODY_HANDLES } from '../../../src/platform/runtime/network/connection-limits.ts';
import { setTimeout as sleep } from 'node:timers/promises';
import { NetworkingV1Api } from '@kubernetes/client-node';
import type { ExplainView, NodeView, RingView } from '../../../src/node/status/node-service.ts';
import { CHART } from '../../deploy/chart/chart-files.ts';
import {
  runCommand,
  getHelmFullName,
  runHelm,
  buildImageArguments,
  install,
  toNodeArgument,
  uninstall,
  pollUntil,
  type KubeClient,
  type PodState,
} from '../../deploy/kube/kube-client.ts';
import { forwardPort } from '../../deploy/kube/port-forward.ts';
import { adminUrl, fetchJson, scrapeMetric } from '../../deploy/kube/cluster-monitor.ts';
import { sendRequest } from '../../support/retrying-load.ts';
import { findClusterProblem, pollUntilHealthy } from '../../support/cluster-health.ts';
import type { Capability, ChaosNode, ChaosCluster } from './chaos-cluster.ts';
import { killPod, type Kill, type KillMethod } from './cluster-kill.ts';
import type { PodWatch } from './pod-watch.ts';

const REFRESH_MS = 250;
const GATEWAY_PORT = 8080;
const ADMIN_PORT = 9464;
const PEER_PORT = 7400;
const ROUTABLE_TIMEOUT_MS = 8_000;
const SLOW_ADMIN_TIMEOUT_MS = 60_000;
const TERMINATION_TIMEOUT_MS = 120_000;
/** A closed port, used for pods that have no IP address. */
const UNREACHABLE_URL = 'http://127.0.0.1:1';

export const CLUSTER_CAPABILITIES: ReadonlySet<Capability> = new Set(['evict']);

interface PodUrls {
  readonly gateway: string;
  readonly admin: string;
}

class PodNode implements ChaosNode {
  readonly ordinal: number;
  readonly isReady: boolean;
  readonly name: string;
  readonly url: string;
  readonly #adminUrl: string;

  constructor(ordinal: number, podName: string, pod: PodState | null, urls: PodUrls) {
    this.ordinal = ordinal;
    this.name = `${podName}:${PEER_PORT}`;
    this.isReady = pod?.isReady === true && !pod.isTerminating;
    this.url = urls.gateway;
    this.#adminUrl = urls.admin;
  }

  objectUrl(key: string): string {
    return `${this.url}/v1/objects/${key.split('/').map(encodeURIComponent).join('/')}`;
  }

  explain(key: string): Promise<ExplainView> {
    return fetchJson(`${this.#adminUrl}/v1/ring/lookup?name=${encodeURIComponent(key)}`);
  }

  ring(): Promise<RingView> {
    return fetchJson(`${this.#adminUrl}/v1/ring`);
  }

  view(): Promise<NodeView> {
    return fetchJson(`${this.#adminUrl}/v1/node`);
  }

  getAdminJson<T>(route: string): Promise<T> {
    return fetchJson(`${this.#adminUrl}${route}`, SLOW_ADMIN_TIMEOUT_MS);
  }

  metric(name: string, labels = ''): Promise<number | null> {
    return scrapeMetric(this.#adminUrl, name, labels);
  }
}

export class KubernetesCluster implements ChaosCluster {
  readonly client: KubeClient;
  readonly release: string;
  readonly capabilities = CLUSTER_CAPABILITIES;
  readonly killMethods = new Set<KillMethod>();
  readonly #helmValues: readonly string[];
  readonly #networking: NetworkingV1Api;
  #replicas: number;
  readonly #firstFileCounts = new Map<string, number>();
  #pods: readonly PodState[] = [];
  #isWatching = false;
  #serviceUrl = '';
  #usesPortForward: boolean;
  /** Local port-forwarding URLs, by pod name. */
  readonly #forwardedUrls = new Map<string, PodUrls>();
  #podWatch: PodWatch | null = null;
  /**
   * The last killed process of each pod, by pod name. Kubernetes may still report such a pod as ready, so this class
   * treats it as not ready until a new process runs.
   */
  readonly #killedProcesses = new Map<string, { readonly uid: string; readonly restarts: number }>();
  readonly #disconnectedNodes = new Set<string>();
  readonly #poweredOffNodes = new Set<string>();
  readonly #policies = new Set<string>();

  /** @param forcePortForward - Connect through the API server even if pod addresses are routable. */
  constructor(
    client: KubeClient,
    release: string,
    replicas: number,
    helmValues: readonly string[],
    forcePortForward = false,
  ) {
    this.#usesPortForward = forcePortForward;
    this.client = client;
    this.release = release;
    this.#replicas = replicas;
    this.#helmValues = helmValues;
    this.#networking = client.config.makeApiClient(NetworkingV1Api);
  }

  explainUnsupported(): string {
    return 'not supported on Kubernetes';
  }

  get replicas(): number {
    return this.#replicas;
  }

  get serviceUrl(): string {
    return this.#serviceUrl;
  }

  get usesPortForward(): boolean {
    return this.#usesPortForward;
  }

  /** The result of the last poll, including terminating pods. */
  get pods(): readonly PodState[] {
    return this.#pods;
  }

  /**
   * All desired pods, including missing ones, plus pods that are being scaled down. Never empty, so that clients always
   * have an endpoint.
   */
  get nodes(): readonly PodNode[] {
    const count = Math.max(
      1,
      this.#replicas,
      ...this.#pods.map(({ name }) => Number(name.slice(name.lastIndexOf('-') + 1)) + 1),
    );
    return Array.from({ length: count }, (_, ordinal) => {
      const pod = this.#pods.find(({ name }) => name === this.podName(ordinal)) ?? null;
      const killedProcess = this.#killedProcesses.get(this.podName(ordinal));
      const isKilledProcess =
        pod !== null &&
        killedProcess !== undefined &&
        pod.uid === killedProcess.uid &&
        pod.restarts === killedProcess.restarts;
      const state = pod !== null && isKilledProcess ? { ...pod, isReady: false } : pod;
      return new PodNode(ordinal, this.podName(ordinal), state, this.#getUrls(pod));
    });
  }

  pod(ordinal: number): PodState {
    const pod = this.#pods.find(({ name }) => name === this.podName(ordinal));
    if (pod === undefined) throw new Error(`Pod ${this.podName(ordinal)} does not exist`);
    return pod;
  }

  podName(ordinal: number): string {
    return `${getHelmFullName(this.release)}-${ordinal}`;
  }

  /** Ordinals of the desired pods. */
  get ordinals(): readonly number[] {
    return Array.from({ length: this.#replicas }, (_, i) => i);
  }

  async install(): Promise<void> {
    await install(this.client, this.release, `replicaCount=${this.#replicas}`, ...this.#helmValues);
    await this.watch();
  }

  /** Starts polling the pods. The first call decides between direct connections and port forwarding. */
  async watch(): Promise<void> {
    const clusterIpUrl = await this.client.getServiceUrl(this.release);
    if (!this.#isWatching) this.#usesPortForward ||= !(await this.#isRoutable(clusterIpUrl));
    this.#pods = await this.#listPods();
    if (!this.#usesPortForward) this.#serviceUrl = clusterIpUrl;
    else if (this.#serviceUrl === '') this.#serviceUrl = await this.#forwardService();
    if (this.#isWatching) return;
    this.#isWatching = true;
    void (async () => {
      while (this.#isWatching) {
        this.#pods = await this.#listPods().catch(() => this.#pods);
        await sleep(REFRESH_MS);
      }
    })();
  }

  /** Sets the pod watcher that reports unexpected exits and fatal log lines. */
  setPodWatch(watch: PodWatch): void {
    this.#podWatch = watch;
  }

  get unexpectedExits(): readonly string[] {
    return this.#podWatch?.unexpectedExits ?? [];
  }

  findFatalLogLines(): Promise<readonly string[]> {
    return Promise.resolve(this.#podWatch?.fatalLogLines ?? []);
  }

  async countOpenFiles(): Promise<ReadonlyMap<string, number>> {
    const files = new Map<string, number>();
    for (const pod of this.#pods) {
      const { name, uid, restarts, isReady } = pod;
      const count = isReady ? await scrapeMetric(this.#getUrls(pod).admin, 'process_open_fds') : null;
      if (count === null) continue;
      const id = `${name} (${uid.slice(0, 8)}, start ${restarts + 1})`;
      const firstCount = this.#firstFileCounts.get(id) ?? count;
      this.#firstFileCounts.set(id, firstCount);
      // The metric does not tell cached body files from leaked ones, so allow for growth by a full cache.
      files.set(id, Math.max(firstCount, count - MAX_BODY_HANDLES));
    }
    return files;
  }

  async stop(keepData: boolean): Promise<string> {
    this.#isWatching = false;
    if (!keepData) await this.client.deleteNamespace();
    return `namespace ${this.client.namespace}`;
  }

  async kill(ordinals: readonly number[]): Promise<void> {
    await Promise.all(ordinals.map((ordinal) => this.killContainer(ordinal)));
  }

  async restart(ordinal: number): Promise<void> {
    const { uid } = this.pod(ordinal);
    await this.deletePod(ordinal);
    await pollUntil(
      () => Promise.resolve(!this.#pods.some((pod) => pod.uid === uid)),
      TERMINATION_TIMEOUT_MS,
      `${this.podName(ordinal)} has terminated`,
    );
  }

  async wipeVolumes(ordinals: readonly number[]): Promise<void> {
    await Promise.all(ordinals.map((ordinal) => this.wipeVolume(ordinal)));
  }

  /**
   * Deletes the pod. With a grace period of 0, SIGKILL closely follows SIGTERM, and the replacement pod may start
   * before the old process exits.
   */
  async deletePod(ordinal: number, gracePeriodSeconds?: number): Promise<void> {
    this.#markKilled(ordinal);
    await this.#ignoreNotFound(
      gracePeriodSeconds === undefined
        ? this.client.core.deleteNamespacedPod({ namespace: this.client.namespace, name: this.podName(ordinal) })
        : this.client.deletePod(this.podName(ordinal), gracePeriodSeconds),
    );
  }

  /** Kills the pod's process and waits until Kubernetes reports the exit. */
  async killContainer(ordinal: number): Promise<void> {
    await (await this.sendKill(ordinal)).confirm();
  }

  /** Kills the pod's process. The caller must confirm the kill. */
  async sendKill(ordinal: number): Promise<Kill> {
    const { name, uid, restarts } = this.pod(ordinal);
    const kill = await killPod(this.client, name);
    this.#killedProcesses.set(name, { uid, restarts });
    this.killMethods.add(kill.method);
    return kill;
  }

  /** Returns whether the disruption budget allowed the eviction. Does not wait for termination. */
  async evict(ordinal: number): Promise<boolean> {
    const name = this.podName(ordinal);
    const { namespace } = this.client;
    const status = await this.client.core
      .createNamespacedPodEviction({ namespace, name, body: { metadata: { name, namespace } } })
      .then(
        () => 201,
        (error: unknown) => (error as { code?: number }).code ?? 0,
      );
    if (status !== 201 && status !== 429 && status !== 404) throw new Error(`eviction of ${name}: ${status}`);
    if (status === 201) this.#markKilled(ordinal);
    return status === 201;
  }

  async scale(replicas: number): Promise<void> {
    await this.client.scale(this.release, replicas);
    this.#replicas = replicas;
  }

  /** Deletes the claim before the pod, so that the replacement pod gets a new volume. */
  async wipeVolume(ordinal: number): Promise<void> {
    const { uid } = this.pod(ordinal);
    await this.#ignoreNotFound(
      this.client.core.deleteNamespacedPersistentVolumeClaim({
        namespace: this.client.namespace,
        name: `data-${this.podName(ordinal)}`,
      }),
    );
    await this.deletePod(ordinal, 0);
    await pollUntil(
      async () =>
        (await this.client.listPods(this.release)).some((pod) => pod.name === this.podName(ordinal) && pod.uid !== uid),
      60_000,
      `${this.podName(ordinal)} has a new volume`,
    );
  }

  /** Equivalent to `kubectl rollout restart`. */
  async rollingRestart(): Promise<void> {
    const set = { namespace: this.client.namespace, name: getHelmFullName(this.release) };
    const statefulSet = await this.client.apps.readNamespacedStatefulSet(set);
    const { template } = statefulSet.spec ?? {};
    if (template?.metadata === undefined) throw new Error('the StatefulSet has no template');
    template.metadata.annotations = {
      ...template.metadata.annotations,
      'kubectl.kubernetes.io/restartedAt': new Date().toISOString(),
    };
    await this.client.apps.replaceNamespacedStatefulSet({ ...set, body: statefulSet });
    await this.#waitForRollout();
  }

  /**
   * Runs a Helm upgrade that changes the pod configuration. Avoids `--wait`, which fails if a pod is killed during the
   * rollout.
   */
  async upgrade(...helmValues: readonly string[]): Promise<void> {
    await runHelm(
      'upgrade',
      this.release,
      CHART,
      '--namespace',
      this.client.namespace,
      ...buildImageArguments(),
      ...[`replicaCount=${this.#replicas}`, ...this.#helmValues, ...helmValues].flatMap((set) => ['--set', set]),
    );
    await this.#waitForRollout();
  }

  async uninstall(): Promise<void> {
    await uninstall(this.client, this.release);
    await pollUntil(
      async () => (await this.client.listPods(this.release)).length === 0,
      180_000,
      'all pods have terminated',
    );
  }

  /** Isolates a pod from its peers with a NetworkPolicy. Its gateway and admin ports stay reachable. */
  async partition(ordinal: number): Promise<void> {
    const name = `chaos-${this.podName(ordinal)}`;
    await this.#networking.createNamespacedNetworkPolicy({
      namespace: this.client.namespace,
      body: {
        metadata: { name },
        spec: {
          podSelector: { matchLabels: { 'statefulset.kubernetes.io/pod-name': this.podName(ordinal) } },
          policyTypes: ['Ingress', 'Egress'],
          ingress: [{ ports: [{ port: GATEWAY_PORT }, { port: ADMIN_PORT }] }],
          egress: [],
        },
      },
    });
    this.#policies.add(name);
  }

  async healPartitions(): Promise<void> {
    for (const name of this.#policies)
      await this.#ignoreNotFound(
        this.#networking.deleteNamespacedNetworkPolicy({ namespace: this.client.namespace, name }),
      );
    this.#policies.clear();
  }

  /** Disconnects the Kubernetes node that runs the pod. */
  async disconnectHost(ordinal: number): Promise<string> {
    const { node } = this.pod(ordinal);
    this.#disconnectedNodes.add(node);
    await this.#runHook('DHT_TEST_NODE_CUT', toNodeArgument(node));
    return node;
  }

  /** Powers off the Kubernetes node that runs the pod. */
  async powerOffHost(ordinal: number): Promise<string> {
    const { node } = this.pod(ordinal);
    this.#poweredOffNodes.add(node);
    await this.#runHook('DHT_TEST_NODE_KILL', toNodeArgument(node));
    return node;
  }

  async restoreHosts(): Promise<void> {
    for (const node of this.#disconnectedNodes) await this.#runHook('DHT_TEST_NODE_HEAL', toNodeArgument(node));
    this.#disconnectedNodes.clear();
    for (const node of this.#poweredOffNodes) await this.#runHook('DHT_TEST_NODE_START', toNodeArgument(node));
    this.#poweredOffNodes.clear();
  }

  /**
   * Like `kubectl drain`: cordons the pod's Kubernetes node and evicts its pods, retrying while the disruption budget
   * rejects the eviction.
   */
  async drainHost(ordinal: number): Promise<string> {
    const { node } = this.pod(ordinal);
    await this.#cordon(node, true);
    try {
      for (const pod of this.#pods.filter((other) => other.node === node)) {
        const podOrdinal = Number(pod.name.slice(pod.name.lastIndexOf('-') + 1));
        await pollUntil(() => this.evict(podOrdinal), 120_000, `${pod.name} is evicted`);
      }
    } finally {
      await this.#cordon(node, false);
    }
    return node;
  }

  async heal(): Promise<void> {
    await this.healPartitions();
    await this.restoreHosts();
  }

  async waitUntilReady(ordinals: readonly number[], timeoutMs: number): Promise<number> {
    return await pollUntil(
      () => {
        const { nodes } = this;
        return Promise.resolve(ordinals.every((ordinal) => nodes[ordinal]?.isReady === true));
      },
      timeoutMs,
      `pods ${ordinals.join(', ')} are ready`,
    );
  }

  pause(): Promise<void> {
    return this.#rejectUnsupported();
  }
  resume(): Promise<void> {
    return this.#rejectUnsupported();
  }
  setLinkFault(): Promise<void> {
    return this.#rejectUnsupported();
  }
  swapAddresses(): Promise<void> {
    return this.#rejectUnsupported();
  }
  replaceWithForeignNode(): Promise<void> {
    return this.#rejectUnsupported();
  }
  fillDisk(): Promise<void> {
    return this.#rejectUnsupported();
  }
  freeDisk(): Promise<void> {
    return this.#rejectUnsupported();
  }
  corruptFiles(): Promise<number> {
    return this.#rejectUnsupported();
  }
  setApiFault(): Promise<void> {
    return this.#rejectUnsupported();
  }
  shiftClock(): Promise<void> {
    return this.#rejectUnsupported();
  }
  slowDown(): Promise<void> {
    return this.#rejectUnsupported();
  }
  replaceCertificate(): Promise<void> {
    return this.#rejectUnsupported();
  }
  rotateSecret(): Promise<void> {
    return this.#rejectUnsupported();
  }
  bootstrapNewCluster(): Promise<ReadonlySet<string>> {
    return this.#rejectUnsupported();
  }

  async findHealthProblem(): Promise<string | null> {
    try {
      const pods = await this.#listPods();
      if (pods.length !== this.#replicas) return `${pods.length} pods, expected ${this.#replicas}`;
      const unready = pods.filter(({ isReady, isTerminating }) => !isReady || isTerminating);
      if (unready.length > 0)
        return unready
          .map(({ name, isTerminating }) => `${name} is ${isTerminating ? 'terminating' : 'not ready'}`)
          .join(', ');
      const nodes = pods.map((pod, i) => new PodNode(i, pod.name, pod, this.#getUrls(pod)));
      return await findClusterProblem(nodes, this.#replicas);
    } catch (error) {
      return error instanceof Error ? error.message : String(error);
    }
  }

  waitUntilHealthy(timeoutMs: number): Promise<number> {
    return pollUntilHealthy(() => this.findHealthProblem(), timeoutMs);
  }

  async #isRoutable(serviceUrl: string): Promise<boolean> {
    const pod = (await this.client.listPods(this.release)).find(({ isReady }) => isReady);
    const urls = [serviceUrl, `${adminUrl(pod?.ip ?? '')}/livez`];
    const allRespond = (): Promise<boolean> => Promise.all(urls.map((url) => sendRequest('GET', url))).then(Boolean);
    // Retried because the Service's routes lag behind pod readiness.
    return await pollUntil(allRespond, ROUTABLE_TIMEOUT_MS, 'the pods respond').then(
      () => true,
      () => false,
    );
  }

  /** Lists the pods and, with port forwarding, opens listeners for new ones. */
  async #listPods(): Promise<readonly PodState[]> {
    const pods = await this.client.listPods(this.release);
    for (const { name } of this.#usesPortForward ? pods : []) {
      if (this.#forwardedUrls.has(name)) continue;
      const forward = (port: number): Promise<string> =>
        forwardPort(this.client.config, this.client.namespace, port, () => name);
      this.#forwardedUrls.set(name, { gateway: await forward(GATEWAY_PORT), admin: await forward(ADMIN_PORT) });
    }
    return pods;
  }

  /** Emulates the Service: each connection goes to the next ready pod. */
  #forwardService(): Promise<string> {
    let nextIndex = 0;
    return forwardPort(this.client.config, this.client.namespace, GATEWAY_PORT, () => {
      const ready = this.#pods.filter(({ isReady, isTerminating }) => isReady && !isTerminating);
      return ready[nextIndex++ % ready.length]?.name ?? null;
    });
  }

  #getUrls(pod: PodState | null): PodUrls {
    if (pod === null || pod.ip === '') return { gateway: UNREACHABLE_URL, admin: UNREACHABLE_URL };
    return (
      this.#forwardedUrls.get(pod.name) ?? { gateway: `http://${pod.ip}:${GATEWAY_PORT}`, admin: adminUrl(pod.ip) }
    );
  }

  #rejectUnsupported(): Promise<never> {
    return Promise.reject(new Error(this.explainUnsupported()));
  }

  #markKilled(ordinal: number): void {
    const pod = this.#pods.find(({ name }) => name === this.podName(ordinal));
    if (pod !== undefined) this.#killedProcesses.set(pod.name, { uid: pod.uid, restarts: pod.restarts });
  }

  async #waitForRollout(): Promise<void> {
    const set = { namespace: this.client.namespace, name: getHelmFullName(this.release) };
    await pollUntil(
      async () => {
        const { metadata, status } = await this.client.apps.readNamespacedStatefulSet(set);
        return (
          status?.observedGeneration === metadata?.generation &&
          status?.updateRevision === status?.currentRevision &&
          status?.readyReplicas === this.#replicas
        );
      },
      600_000,
      'the new revision is rolled out',
    );
  }

  async #cordon(name: string, unschedulable: boolean): Promise<void> {
    const node = await this.client.core.readNode({ name });
    await this.client.core.replaceNode({ name, body: { ...node, spec: { ...node.spec, unschedulable } } });
  }

  async #runHook(variable: string, ...args: readonly string[]): Promise<void> {
    const program = process.env[variable] ?? '';
    if (program === '') throw new Error(`${variable} is not set`);
    await runCommand(program, args);
  }

  async #ignoreNotFound(call: Promise<unknown>): Promise<void> {
    await call.catch((error: unknown) => {
      if ((error as { code?: number }).code !== 404) throw error;
    });
  }
}
