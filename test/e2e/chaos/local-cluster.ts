/**
 * The local chaos driver. Runs real processes as pods of a simulated StatefulSet, with a mock Kubernetes API, a
 * Service, and a proxy in front of each peer port for injecting network faults.
 *
 * Each pod advertises its proxy's address. Like a Kubernetes DNS name, that address is stable and can be pointed at
 * another process.
 */
import { readdirSync, readlinkSync } from 'node:fs';
import { mkdir, mkdtemp, readFile, rename, rm, writeFile } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { formatCode, getCodeWidth, type ErasureCode } from '../../../src/common/domain/bodies/erasure-code.ts';
import type { ExplainView, NodeView, RingView } from '../../../src/node/status/node-service.ts';
import { MockApi } from '../../support/mock-kubernetes-api.ts';
import { reservePorts, RealCluster, waitUntil, type RealNode } from '../../support/real-cluster.ts';
import { findClusterProblem, pollUntilHealthy } from '../../support/cluster-health.ts';
import type {
  ApiFault,
  Capability,
  CertificateStep,
  ChaosNode,
  ChaosCluster,
  CorruptionKind,
  LinkFault,
  SecretStep,
} from './chaos-cluster.ts';
import { LocalCredentials } from './local-credentials.ts';
import type { Control } from './local-node.ts';
import { LocalService } from './local-service.ts';
import { LocalStatefulSet, type Pod } from './local-stateful-set.ts';
import {
  corruptNodeFiles,
  fillVolume,
  freeVolume,
  mountVolume,
  unmountVolume,
  checkVolumeSupport,
} from './local-volumes.ts';
import { PeerLinks } from './peer-links.ts';
import { MAIN } from '../../support/main-module.ts';

export interface LocalClusterOptions {
  readonly replicas: number;
  readonly code?: ErasureCode | undefined;
  readonly isOrdered?: boolean;
  readonly hasOwnVolumes?: boolean;
  /** Serve HTTPS, with certificates that this process trusts. */
  readonly hasCertificate?: boolean;
  readonly environment?: Readonly<Record<string, string>>;
  readonly allowedExitCodes?: readonly number[];
  /** Delay before each pod's first start. Defaults to 0. */
  readonly startDelayMs?: (ordinal: number) => number;
}

const BOOTSTRAP_NODE_COUNT = 3;
const GRACE_MS = 60_000;
const READY_TIMEOUT_MS = 120_000;
/** Long enough for a loaded machine. A request to a stalled node blocks its caller for this long. */
const ADMIN_TIMEOUT_MS = 15_000;
const SLOW_ADMIN_TIMEOUT_MS = 60_000;
const ENTRY_POINT = path.join(import.meta.dirname, 'local-node.ts');
const FATAL_LOG_PATTERN = /unhandled|uncaughtException|assertion|internal error/i;
/**
 * Each node connects from its own source address, which identifies it to the proxies. Linux routes all of 127.0.0.0/8
 * to loopback.
 */
const SOURCE_PREFIX = '127.0.77.';
const NO_FAULTS: Control = { clockShiftMs: 0, busyFraction: 0 };

class LocalNode implements ChaosNode {
  readonly #pod: Pod;

  constructor(pod: Pod) {
    this.#pod = pod;
  }

  get ordinal(): number {
    return this.#pod.ordinal;
  }
  get isReady(): boolean {
    return this.#pod.isReady && !this.#pod.isTerminating;
  }
  get isRunning(): boolean {
    return this.#pod.node.isRunning;
  }
  get name(): string {
    return this.#pod.node.name;
  }
  get url(): string {
    return this.#pod.node.url;
  }
  get adminUrl(): string {
    return this.#pod.node.adminUrl;
  }
  objectUrl(key: string): string {
    return this.#pod.node.objectUrl(key);
  }
  explain(key: string): Promise<ExplainView> {
    return this.#pod.node.explain(key);
  }
  view(): Promise<NodeView> {
    return this.getAdminJson('/v1/node', ADMIN_TIMEOUT_MS);
  }
  ring(): Promise<RingView> {
    return this.getAdminJson('/v1/ring', ADMIN_TIMEOUT_MS);
  }

  async metric(name: string, labels = ''): Promise<number | null> {
    const response = await fetch(`${this.#pod.node.adminUrl}/metrics`, { signal: AbortSignal.timeout(5_000) }).catch(
      () => null,
    );
    const text = (await response?.text().catch(() => null)) ?? null;
    if (text === null) return null;
    return text
      .split('\n')
      .filter((line) => (line.startsWith(`${name}{`) || line.startsWith(`${name} `)) && line.includes(labels))
      .reduce((sum, line) => sum + Number(line.slice(line.lastIndexOf(' ') + 1)), 0);
  }

  async getAdminJson<T>(route: string, timeoutMs = SLOW_ADMIN_TIMEOUT_MS): Promise<T> {
    if (!this.#pod.node.isRunning) throw new Error(`${this.name} is not running`);
    return await this.#pod.node.requestAdmin<T>(route, { signal: AbortSignal.timeout(timeoutMs) });
  }
}

export class LocalCluster implements ChaosCluster {
  readonly capabilities: ReadonlySet<Capability>;
  readonly #unsupportedReasons: ReadonlyMap<Capability, string>;
  readonly #processCluster: RealCluster;
  readonly #api: MockApi;
  readonly #links: PeerLinks;
  readonly #statefulSet: LocalStatefulSet;
  readonly #credentials: LocalCredentials;
  readonly #proxyPorts: number[] = [];
  readonly #options: LocalClusterOptions;
  readonly #seedCount: number;
  #service: LocalService | null = null;
  readonly #paused = new Set<Pod>();
  readonly #fullVolumes = new Set<string>();
  readonly #mountedVolumes: string[] = [];
  #foreignCluster: RealCluster | null = null;

  private constructor(cluster: RealCluster, api: MockApi, options: LocalClusterOptions, volumeProblem: string | null) {
    this.#processCluster = cluster;
    this.#api = api;
    this.#options = options;
    this.#seedCount = options.code === undefined ? BOOTSTRAP_NODE_COUNT : getCodeWidth(options.code);
    this.#credentials = new LocalCredentials(cluster.directory, api, options.hasCertificate ?? false);
    const allCapabilities: readonly Capability[] = [
      'delayed-restart',
      'pause',
      'links',
      'swap-addresses',
      'foreign-node',
      'full-disk',
      'corruption',
      'api-faults',
      'clock',
      'slow',
      'evict',
      'bootstrap',
      'secret',
      ...(this.#credentials.hasCertificate ? ['certificate' as const] : []),
    ];
    this.#unsupportedReasons = new Map<Capability, string>([
      ...(volumeProblem === null ? [] : [['full-disk', volumeProblem] as const]),
      ...(process.platform === 'linux' ? [] : [['links', 'per-node source addresses require Linux'] as const]),
    ]);
    this.capabilities = new Set(allCapabilities.filter((capability) => !this.#unsupportedReasons.has(capability)));
    this.#links = new PeerLinks((address) =>
      address.startsWith(SOURCE_PREFIX) ? Number(address.slice(SOURCE_PREFIX.length)) - 1 : null,
    );
    this.#statefulSet = new LocalStatefulSet({
      isOrdered: options.isOrdered ?? false,
      graceMs: GRACE_MS,
      add: (ordinal) => this.#addPodNode(ordinal),
      start: (node) => {
        this.#start(node);
      },
    });
    this.#statefulSet.allowedExitCodes = options.allowedExitCodes ?? [];
  }

  /** Returns without waiting for the cluster to bootstrap. */
  static async create(options: LocalClusterOptions): Promise<LocalCluster> {
    const cluster = await RealCluster.create({
      directory: await mkdtemp(path.join(os.tmpdir(), 'dht-chaos-ring-')),
      hasSecretFile: false,
    });
    await mkdir(path.join(cluster.directory, 'data'), { recursive: true });
    const driver = new LocalCluster(cluster, await MockApi.start(), options, await checkVolumeSupport());
    // The seed list needs the addresses of the initial nodes before any of them starts.
    for (let ordinal = 0; ordinal < driver.#seedCount; ordinal++) await driver.#allocateNode();
    driver.#service = await LocalService.start(
      () =>
        driver.nodes
          .filter(({ isReady }) => isReady)
          .map(({ ordinal }) => driver.#statefulSet.pod(ordinal).node.httpPort),
      driver.#credentials.scheme,
    );
    await driver.scale(options.replicas);
    return driver;
  }

  explainUnsupported(capability: Capability): string {
    return this.#unsupportedReasons.get(capability) ?? 'not supported by the local driver';
  }

  get replicas(): number {
    return this.#statefulSet.replicas;
  }

  get nodes(): readonly LocalNode[] {
    return this.#statefulSet.pods.slice(0, this.#statefulSet.replicas).map((pod) => new LocalNode(pod));
  }

  get serviceUrl(): string {
    return this.#service?.url ?? '';
  }

  get unexpectedExits(): readonly string[] {
    return this.#statefulSet.unexpectedExits;
  }

  getDataDirectory(ordinal: number): string {
    return this.#processCluster.getDataDirectory(this.#statefulSet.pod(ordinal).node);
  }

  async kill(ordinals: readonly number[], downMs = 0): Promise<void> {
    await this.#statefulSet.kill(ordinals, downMs);
  }

  async restart(ordinal: number): Promise<void> {
    await this.#statefulSet.terminate(this.#statefulSet.pod(ordinal));
  }

  async rollingRestart(): Promise<void> {
    await this.#statefulSet.rollingRestart(READY_TIMEOUT_MS);
  }

  async evict(ordinal: number): Promise<boolean> {
    // As in the chart, the disruption budget is one, so all other pods must be ready.
    if (
      this.#statefulSet.pods
        .slice(0, this.replicas)
        .some((pod) => pod.ordinal !== ordinal && (!pod.isReady || pod.isTerminating))
    )
      return false;
    void this.#statefulSet.terminate(this.#statefulSet.pod(ordinal));
    return await Promise.resolve(true);
  }

  scale(replicas: number): Promise<void> {
    this.#api.statefulSet = { metadata: { name: 'dht', uid: 'u1' }, spec: { replicas } };
    this.#statefulSet.scale(replicas);
    return Promise.resolve();
  }

  async wipeVolumes(ordinals: readonly number[], downMs = 0): Promise<void> {
    await this.#statefulSet.kill(ordinals, Math.max(downMs, 1_000));
    // Deleting many files in place could outlast the restart delay.
    const trash = await mkdtemp(path.join(this.#processCluster.directory, 'wiped-'));
    for (const ordinal of ordinals) await rename(this.getDataDirectory(ordinal), path.join(trash, String(ordinal)));
    await rm(trash, { recursive: true });
  }

  pause(ordinal: number): Promise<void> {
    const pod = this.#statefulSet.pod(ordinal);
    pod.node.kill('SIGSTOP');
    this.#paused.add(pod);
    return Promise.resolve();
  }

  resume(ordinal: number): Promise<void> {
    const pod = this.#statefulSet.pod(ordinal);
    pod.node.kill('SIGCONT');
    this.#paused.delete(pod);
    return Promise.resolve();
  }

  setLinkFault(from: readonly number[], to: readonly number[], fault: LinkFault): Promise<void> {
    for (const a of from) for (const b of to) if (a !== b) this.#links.set(a, b, fault);
    return Promise.resolve();
  }

  healLinks(): void {
    this.#links.openAll();
  }

  /** Decommissions a node and waits for it to exit. The StatefulSet then restarts it, and it rejoins. */
  async leave(ordinal: number, timeoutMs: number): Promise<void> {
    const pod = this.#statefulSet.pod(ordinal);
    pod.isLeaving = true;
    await pod.node.requestAdmin('/v1/node/leave?force=true', { method: 'POST' });
    await waitUntil(() => Promise.resolve(!pod.isLeaving), timeoutMs, `${pod.node.name} has left`);
  }

  swapAddresses(a: number, b: number): Promise<void> {
    this.#links.retarget(a, this.#statefulSet.pod(b).node.port);
    this.#links.retarget(b, this.#statefulSet.pod(a).node.port);
    return Promise.resolve();
  }

  async replaceWithForeignNode(ordinal: number): Promise<void> {
    await this.#statefulSet.kill([ordinal], READY_TIMEOUT_MS);
    this.#foreignCluster = await RealCluster.create({
      directory: path.join(this.#processCluster.directory, 'foreign'),
    });
    await writeFile(path.join(this.#foreignCluster.directory, 'cluster-secret'), this.#credentials.secret);
    const node = await this.#foreignCluster.startNew([]);
    this.#links.retarget(ordinal, node.port);
  }

  async fillDisk(ordinal: number): Promise<void> {
    const directory = this.getDataDirectory(ordinal);
    this.#fullVolumes.add(directory);
    await fillVolume(directory);
  }

  async freeDisk(ordinal: number): Promise<void> {
    const directory = this.getDataDirectory(ordinal);
    this.#fullVolumes.delete(directory);
    await freeVolume(directory);
  }

  async corruptFiles(ordinal: number, kind: CorruptionKind): Promise<number> {
    await this.#statefulSet.kill([ordinal], 2_000);
    return await corruptNodeFiles(this.getDataDirectory(ordinal), kind);
  }

  setApiFault(fault: ApiFault): Promise<void> {
    this.#api.fault = fault;
    return Promise.resolve();
  }

  async shiftClock(ordinal: number, offsetMs: number): Promise<void> {
    await this.#writeControl(ordinal, { ...NO_FAULTS, clockShiftMs: offsetMs });
  }

  async slowDown(ordinal: number, busyFraction: number): Promise<void> {
    await this.#writeControl(ordinal, { ...NO_FAULTS, busyFraction });
  }

  replaceCertificate(ordinal: number, step: CertificateStep): Promise<void> {
    return this.#credentials.replaceCertificate(ordinal, step);
  }

  rotateSecret(step: SecretStep): Promise<void> {
    this.#credentials.rotateSecret(step);
    return Promise.resolve();
  }

  async bootstrapNewCluster(random: () => number): Promise<ReadonlySet<string>> {
    const startDelaysMs = Array.from({ length: BOOTSTRAP_NODE_COUNT }, () => random() * 3_000);
    const cluster = await LocalCluster.create({
      ...this.#options,
      replicas: BOOTSTRAP_NODE_COUNT,
      hasOwnVolumes: false,
      startDelayMs: (ordinal) => startDelaysMs[ordinal] ?? 0,
    });
    const ids = new Set<string>();
    let keepData = true;
    try {
      // Reset connections to emulate DNS names that do not resolve yet.
      const linkOpenings = [0, 1, 2].map(async (ordinal) => {
        for (const other of [0, 1, 2]) if (other !== ordinal) cluster.#links.set(other, ordinal, { kind: 'reset' });
        await sleep(random() * 3_000);
        for (const other of [0, 1, 2]) if (other !== ordinal) cluster.#links.set(other, ordinal, { kind: 'open' });
      });
      await cluster.waitUntilReady([0, 1, 2], READY_TIMEOUT_MS);
      await Promise.all(linkOpenings);
      await cluster.waitUntilHealthy(READY_TIMEOUT_MS);
      for (const node of cluster.nodes) ids.add((await node.view()).clusterId ?? 'none');
      keepData = ids.size !== 1;
    } finally {
      await cluster.stop(keepData);
    }
    return ids;
  }

  async heal(): Promise<void> {
    this.#links.openAll();
    for (const pod of [...this.#paused]) await this.resume(pod.ordinal);
    for (const directory of [...this.#fullVolumes]) await freeVolume(directory);
    this.#fullVolumes.clear();
    for (const { ordinal, node } of this.#statefulSet.pods) {
      this.#links.retarget(ordinal, node.port);
      await this.#writeControl(ordinal, NO_FAULTS);
    }
    await this.#foreignCluster?.stop();
    this.#foreignCluster = null;
    for (const pod of this.#statefulSet.pods) pod.startAt = Math.min(pod.startAt, performance.now() + 100);
    this.#api.fault = null;
  }

  async findHealthProblem(): Promise<string | null> {
    const { nodes, replicas } = this;
    const pods = this.#statefulSet.pods.slice(0, replicas);
    const surplusPod = this.#statefulSet.pods.find((pod) => pod.ordinal >= replicas && pod.node.isRunning);
    if (surplusPod !== undefined) return `${surplusPod.node.name} is still running`;
    const unready = pods.filter(({ isReady, isTerminating }) => !isReady || isTerminating);
    if (unready.length > 0 || pods.length < replicas)
      return `${unready.map(({ node }) => node.name).join(', ') || 'a new pod'} is not ready`;
    if (!this.#links.isIntact) return 'a network fault is active';
    return findClusterProblem(nodes, replicas);
  }

  waitUntilHealthy(timeoutMs: number): Promise<number> {
    return pollUntilHealthy(() => this.findHealthProblem(), timeoutMs);
  }

  waitUntilReady(ordinals: readonly number[], timeoutMs: number): Promise<number> {
    return waitUntil(
      () => Promise.resolve(ordinals.every((ordinal) => this.nodes[ordinal]?.isReady === true)),
      timeoutMs,
      `nodes ${ordinals.join(', ')} are ready`,
    );
  }

  async findFatalLogLines(): Promise<readonly string[]> {
    const matches = await Promise.all(
      this.#processCluster.nodes.map(async ({ name, logFile }) => {
        const text = await readFile(logFile, 'utf8').catch(() => '');
        return text
          .split('\n')
          .filter((line) => FATAL_LOG_PATTERN.test(line))
          .slice(0, 3)
          .map((line) => `${name} logged: ${line.slice(0, 400)}`);
      }),
    );
    return matches.flat();
  }

  countOpenFiles(): Promise<ReadonlyMap<string, number>> {
    const counts = new Map<string, number>();
    for (const { node } of this.#statefulSet.pods) {
      const pid = node.isRunning ? node.process?.pid : undefined;
      if (pid === undefined) continue;
      try {
        counts.set(`${node.name}, process ${pid}`, countUncachedFiles(pid));
      } catch {
        // The process has just exited, or there is no /proc.
      }
    }
    return Promise.resolve(counts);
  }

  async stop(keepData: boolean): Promise<string> {
    await this.heal();
    await this.#statefulSet.stop();
    for (const pod of this.#statefulSet.pods) pod.isKilled = true;
    await this.#processCluster.stop();
    await this.#service?.stop();
    await this.#links.close();
    await this.#api.stop();
    for (const directory of this.#mountedVolumes) await unmountVolume(directory);
    if (!keepData) await rm(this.#processCluster.directory, { recursive: true });
    return this.#processCluster.directory;
  }

  /** Allocates a node and its proxy, but does not start the node. */
  async #allocateNode(): Promise<RealNode> {
    const node = await this.#processCluster.add(`dht-${this.#processCluster.nodes.length}`);
    await this.#credentials.prepare(node);
    const [port = 0] = await reservePorts(1);
    this.#proxyPorts[node.index] = await this.#links.listen(node.index, node.port, port);
    if (this.#options.hasOwnVolumes === true) {
      const directory = this.#processCluster.getDataDirectory(node);
      await mountVolume(directory);
      this.#mountedVolumes.push(directory);
    }
    return node;
  }

  async #addPodNode(ordinal: number): Promise<RealNode> {
    const delayMs = this.#options.startDelayMs?.(ordinal) ?? 0;
    if (delayMs > 0) void this.#delayStart(ordinal, delayMs);
    return this.#processCluster.nodes[ordinal] ?? (await this.#allocateNode());
  }

  async #delayStart(ordinal: number, delayMs: number): Promise<void> {
    await Promise.resolve();
    const pod = this.#statefulSet.pods[ordinal];
    if (pod !== undefined) pod.startAt = performance.now() + delayMs;
  }

  #start(node: RealNode): void {
    const { code } = this.#options;
    const seeds = this.#proxyPorts.slice(0, this.#seedCount).flatMap((port) => ['--join', `127.0.0.1:${port}`]);
    this.#processCluster.start(
      node,
      [
        '--advertise',
        `127.0.0.1:${this.#proxyPorts[node.index] ?? 0}`,
        '--listen',
        '127.0.0.1',
        '--http-listen',
        '127.0.0.1',
        ...seeds,
        '--bootstrap-expect',
        String(this.#seedCount),
        ...(code === undefined ? [] : ['--code', formatCode(code)]),
        ...this.#credentials.mount(node),
        // The scenarios send unauthenticated requests. Without this, the first node would generate a root key.
        '--anonymous',
        '--kubernetes-namespace',
        'store',
        '--kubernetes-stateful-set',
        'dht',
        '--kubernetes-secret',
        'dht-cluster',
        '--leave-policy',
        'auto',
        '--reap-after',
        '60',
        '--drain-delay',
        '1',
      ],
      ENTRY_POINT,
      {
        CHAOS_ENTRY_POINT: MAIN,
        ...this.#options.environment,
        CHAOS_API: this.#api.url,
        ...(process.platform === 'linux' && { CHAOS_SOURCE: `${SOURCE_PREFIX}${node.index + 1}` }),
        CHAOS_CONTROL: this.#getControlPath(node.index),
      },
    );
  }

  #getControlPath(ordinal: number): string {
    return path.join(this.#processCluster.directory, `control-${ordinal}.json`);
  }

  async #writeControl(ordinal: number, control: Control): Promise<void> {
    await writeFile(this.#getControlPath(ordinal), JSON.stringify(control));
  }
}

/** Counts open descriptors, except one for each existing body file, which the node's handle cache may hold. */
function countUncachedFiles(pid: number): number {
  const targets = readdirSync(`/proc/${pid}/fd`).flatMap((fd) => {
    try {
      return readlinkSync(`/proc/${pid}/fd/${fd}`);
    } catch {
      // The descriptor has just been closed.
      return [];
    }
  });
  return targets.length - new Set(targets.filter((target) => /\/bodies\/.*[0-9a-f]{32}$/.test(target))).size;
}
