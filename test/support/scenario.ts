/**
 * Scripted scenarios on complete simulated nodes. Network and disk latencies are fixed, so that a test can partition a
 * link between a request and its reply. Client operations are recorded and checked for linearizability.
 */
import { PROTOCOL_VERSIONS } from '../../src/common/domain/cluster/protocol-versions.ts';
import { hash } from 'node:crypto';
import { assertDefined } from '../../src/common/domain/errors/assert.ts';
import { getOperationPrefix, type OpId } from '../../src/common/domain/ids.ts';
import { getWriteId } from '../simulation/harness/workload.ts';
import type { Rules } from '../../src/common/domain/rules.ts';
import type { RingView } from '../../src/node/status/node-service.ts';
import { NODE_TUNING, type NodeTuning } from '../../src/node/lifecycle/node-tuning.ts';
import { getNamePosition } from '../../src/common/domain/cluster/hasher.ts';
import { findReplicaSets } from '../../src/cluster/ring/placement.ts';
import { checkBodies } from '../simulation/harness/checkers/bodies.ts';
import { checkLinearizability } from '../simulation/harness/checkers/linearizability.ts';
import { OBJECT_MODEL } from '../simulation/harness/checkers/object-model.ts';
import { createDhtInstance, type DriveOptions } from '../simulation/harness/dht-program.ts';
import { History } from '../simulation/harness/history.ts';
import { SimCluster } from '../simulation/harness/sim-cluster.ts';
import { HEALTHY_NETWORK, SimNetwork } from '../simulation/harness/sim-network.ts';
import type { ByteNetwork } from '../../src/common/ports/byte-network.ts';
import type { InvalidationHandler } from '../../src/common/ports/cache-invalidation.ts';
import type { Disk } from '../../src/common/ports/disk.ts';
import type { RingOptions } from '../../src/node/lifecycle/node-options.ts';
import type { Meter } from '../../src/common/ports/meter.ts';
import type { SiblingDrives } from '../../src/common/ports/sibling-drives.ts';
import { SIM_METER } from '../simulation/harness/sim-meter.ts';
import type { NodeInstance, SimNode } from '../simulation/harness/sim-node.ts';
import { Simulation } from '../simulation/harness/simulation.ts';
import { buildPut } from './builders.ts';
import type { WriteCondition } from './conditional-writes.ts';

export const KEY_BITS = 48;
/** One-way network latency. */
export const NETWORK_LATENCY_MS = 5;
/** Latency of an fsync. */
export const SYNC_MS = 1;
const WAIT_TIMEOUT_MS = 60_000;

export class Scenario {
  readonly sim: Simulation;
  readonly network: SimNetwork;
  readonly cluster: SimCluster;
  /** The maximum peer protocol version by node name, to emulate older releases. */
  readonly protocolMax = new Map<string, number>();
  /** The minimum version of the nodes that start from now on. */
  protocolMin = PROTOCOL_VERSIONS.min;
  /** The failure domains by node name. A change takes effect when the node next starts. */
  readonly locations = new Map<string, { readonly zone: string | null; readonly machine: string }>();
  /** The drive and the weight by node name. A change takes effect when the node next starts. */
  readonly drives = new Map<string, DriveOptions>();
  /** The handlers for the caches above the nodes, by node name. */
  readonly invalidationHandlers = new Map<string, InvalidationHandler>();
  /** Puts all nodes under one supervisor. A change takes effect when a node next starts. */
  siblingDrives: SiblingDrives | undefined;
  /** Creates the metrics registry each time a node starts. */
  createMeter: (name: string) => Meter = () => SIM_METER;
  /** Wraps a node's network interface each time it starts. */
  wrapNetwork: (endpoint: ByteNetwork, name: string) => ByteNetwork = (endpoint) => endpoint;
  /** Wraps a node's disk each time it starts. */
  wrapDisk: (disk: Disk, name: string) => Disk = (disk) => disk;
  readonly #history = new History();
  #operationCount = 0;

  constructor(rules: Rules, tuning: Partial<NodeTuning> = {}, ring: Partial<RingOptions> = {}, outAfterMs = 600_000) {
    this.sim = new Simulation({ seed: 1, durationMsMax: 600_000, eventsMax: 5_000_000, linesMax: 10_000 });
    const transit = { latencyMinMs: NETWORK_LATENCY_MS, latencyMaxMs: NETWORK_LATENCY_MS };
    this.network = new SimNetwork(
      { clock: this.sim.clock, random: this.sim.random.fork('network') },
      { ...HEALTHY_NETWORK, ...transit },
    );
    const startInstance = createDhtInstance({
      ring: { keyBits: KEY_BITS, replicas: 3, tokensPerNode: 1, candidatesPerToken: 1, ...ring },
      tuning: {
        ...NODE_TUNING,
        scrub: { passDurationMs: 5_000, chunkDelayMs: 1, saveIntervalMs: 1_000 },
        store: {
          ...NODE_TUNING.store,
          segmentBytes: 2 ** 20,
          space: { ...NODE_TUNING.store.space, ballastBytes: 4096, ballastChunkBytes: 1024 },
        },
        ...tuning,
      },
      outAfterMs,
      getVersions: (name) => ({ min: this.protocolMin, max: this.protocolMax.get(name) ?? PROTOCOL_VERSIONS.max }),
      getDriveOptions: (name) => this.drives.get(name),
      getSiblingDrives: () => this.siblingDrives,
      getInvalidationHandler: (name) => this.invalidationHandlers.get(name),
      getLocation: (name) => this.locations.get(name),
      rules,
    });
    const sync = { minMs: SYNC_MS, maxMs: SYNC_MS };
    this.cluster = new SimCluster(
      {
        sim: this.sim,
        network: this.network,
        startInstance: (adapters, address) => {
          const name = `${address.host}:${address.port}`;
          const network = this.wrapNetwork(adapters.network, name);
          const disk = this.wrapDisk(adapters.disk, name);
          return startInstance({ ...adapters, network, disk, meter: this.createMeter(name) }, address);
        },
      },
      { disk: { capacityBytes: 2 ** 30, syncLatency: sync, otherLatency: { minMs: 0, maxMs: 0 } } },
    );
  }

  /** Runs the scenario and returns the violations. */
  async run(script: () => Promise<void>): Promise<readonly string[]> {
    const { violations } = await this.sim.run(async () => {
      await script();
      const result = checkLinearizability(this.#history.entries(), OBJECT_MODEL, 100_000);
      if (result.kind !== 'linearizable') this.sim.fail(`"${result.key}" is not linearizable (${result.kind})`);
    });
    return violations;
  }

  /** Bootstraps a cluster and waits until it is quiescent. */
  async bootstrap(names: readonly string[]): Promise<readonly SimNode[]> {
    const nodes = names.map((name) => this.addNode(name, names, names.length));
    await this.waitUntilQuiescent();
    return nodes;
  }

  addNode(name: string, seeds: readonly string[], bootstrapExpect: number): SimNode {
    const [host = '', port = ''] = name.split(':');
    return this.cluster.add({ host, port: Number(port), seeds, bootstrapExpect });
  }

  async waitUntilQuiescent(): Promise<void> {
    await this.waitUntil(
      () => this.cluster.isQuiescent(),
      () => `the cluster is quiescent: ${this.cluster.describeInstability() ?? ''}`,
    );
  }

  /** Returns the node's response to GET /v1/ring. */
  async getStatus(node: SimNode): Promise<RingView> {
    const { service } = this.getInstance(node);
    await service.refreshReports();
    return service.ring();
  }

  /** Waits until this node reports a healthy cluster. */
  async waitUntilHealthy(node: SimNode): Promise<void> {
    const deadlineMs = this.sim.clock.nowMs() + WAIT_TIMEOUT_MS;
    for (let status = await this.getStatus(node); !status.isSafe; status = await this.getStatus(node)) {
      if (this.sim.clock.nowMs() > deadlineMs) throw new Error(`Timed out waiting for health: ${status.safety}`);
      await this.sleep(100);
    }
  }

  /** Polls the condition every half millisecond of virtual time. */
  async waitUntil(condition: () => boolean, description: string | (() => string)): Promise<void> {
    if (!(await this.sim.waitUntil(condition, WAIT_TIMEOUT_MS, 0.5)))
      throw new Error(`Timed out waiting until ${typeof description === 'string' ? description : description()}`);
  }

  sleep(delayMs: number): Promise<void> {
    return this.sim.clock.sleep(delayMs);
  }

  /** Partitions two nodes from each other in both directions. */
  partition(a: SimNode, b: SimNode): void {
    this.network.partition([a.name], [b.name]);
  }

  heal(a: SimNode, b: SimNode): void {
    this.network.heal(a.name, b.name);
    this.network.heal(b.name, a.name);
  }

  getInstance(node: SimNode): NodeInstance {
    return assertDefined(node.instance(), `the process of ${node.name}`);
  }

  /** Returns the names of the object's replicas in preference order, according to this node's layout. */
  findReplicas(name: string, node: SimNode): readonly string[] {
    const layout = assertDefined(this.getInstance(node).layout(), 'a layout');
    const { new: replicas } = findReplicaSets(layout, getNamePosition(name, layout.keyBits));
    return replicas.map(
      (nodeId) =>
        assertDefined(
          layout.members.find((member) => member.nodeId === nodeId),
          'a member',
        ).name,
    );
  }

  /** Returns the node with this name. */
  getNode(name: string | undefined): SimNode {
    const node = this.cluster.nodes().find((candidate) => candidate.name === name);
    return assertDefined(node, `node ${String(name)}`);
  }

  /** Crashes and restarts all the nodes together, and waits until the cluster is quiescent. */
  async restartAll(nodes: readonly SimNode[]): Promise<void> {
    for (const node of nodes) node.crash();
    for (const node of nodes) node.start();
    await this.waitUntilQuiescent();
  }

  /** Runs a put and resolves to its outcome kind. */
  put(coordinator: SimNode, name: string, body: string, condition: WriteCondition = { kind: 'none' }): Promise<string> {
    const opId = hash('sha256', `operation ${this.#operationCount++}`).slice(0, 32) as OpId;
    const operationIndex = this.#history.invoke(coordinator.name, name, {
      kind: 'put',
      writeId: getOperationPrefix(opId),
      condition: { kind: 'none' },
    });
    const bytes = Buffer.from(body);
    const outcome = this.getInstance(coordinator).objects.put(
      buildPut(name, bytes, { contentType: 'text/plain', condition, opId }),
    );
    return outcome.then((result) => {
      this.sim.note('client', `put ${name} "${body.slice(0, 100)}" through ${coordinator.name}: ${result.kind}`);
      if (result.kind === 'stored')
        this.#history.recordResult(operationIndex, { kind: 'stored', isCreated: result.isCreated });
      if (result.kind === 'not-applied') this.#history.drop(operationIndex);
      return result.kind;
    });
  }

  /** Runs a delete and resolves to its outcome kind. */
  remove(coordinator: SimNode, name: string): Promise<string> {
    const opId = hash('sha256', `operation ${this.#operationCount++}`).slice(0, 32) as OpId;
    const operationIndex = this.#history.invoke(coordinator.name, name, {
      kind: 'delete',
      condition: { kind: 'none' },
    });
    return this.getInstance(coordinator)
      .objects.delete({ name, condition: { kind: 'none' }, opId })
      .then((result) => {
        this.sim.note('client', `delete ${name} through ${coordinator.name}: ${result.kind}`);
        if (result.kind === 'deleted')
          this.#history.recordResult(operationIndex, { kind: 'deleted', wasPresent: result.wasPresent });
        if (result.kind === 'not-applied') this.#history.drop(operationIndex);
        return result.kind;
      });
  }

  /** Returns the body as text, or null if the object is absent. Throws if it is unavailable. */
  async get(coordinator: SimNode, name: string): Promise<string | null> {
    const operationIndex = this.#history.invoke(coordinator.name, name, { kind: 'get' });
    const result = await this.getInstance(coordinator).service.objects.get({ name, wantBody: true });
    this.sim.note(
      'client',
      `get ${name} through ${coordinator.name}: ${result.kind === 'found' ? String(result.body) : result.kind}`,
    );
    if (result.kind === 'unavailable')
      throw new Error(`Cannot read "${name}" through ${coordinator.name}: ${result.detail}`);
    const writeId = result.kind === 'found' ? getWriteId(result.record) : null;
    this.#history.recordResult(operationIndex, { kind: 'value', writeId });
    if (result.kind !== 'found') return null;
    if (result.body !== null) return String(result.body);
    const reader = result.open({ offset: 0, length: result.record.body.size });
    const chunks: Buffer[] = [];
    for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next()) chunks.push(Buffer.from(chunk));
    return String(Buffer.concat(chunks));
  }

  /** Fails the scenario if the node has an object's metadata without its data. */
  async checkBodies(node: SimNode): Promise<void> {
    for (const violation of await checkBodies(node.name, this.getInstance(node).store, () => false))
      this.sim.fail(violation);
  }
}
