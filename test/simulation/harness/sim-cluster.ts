/**
 * A simulated cluster on one event queue. Every 100 virtual milliseconds, it checks the invariants of each node's
 * layout (cluster configuration), per-key Paxos state and shards, and stops nodes that have left the cluster.
 */
import { isPlacedAsWanted } from '../../../src/cluster/layout/layout-ranges.ts';
import { hash } from 'node:crypto';
import { BinaryWriter } from '../../../src/common/encoding/binary-writer.ts';
import { writeLayout } from '../../../src/common/encoding/layout-encoding.ts';
import type { NodeId } from '../../../src/common/domain/ids.ts';
import type { Layout } from '../../../src/common/domain/cluster/layout.ts';
import type { NodeView } from '../../../src/node/status/node-service.ts';
import type { Timer } from '../../../src/common/ports/clock.ts';
import { Pipes } from '../../../src/common/ports/pipes.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import { checkIndex, IndexCoverage } from './checkers/indexes.ts';
import { LayoutChecker } from './checkers/layouts.ts';
import { RegisterChecker } from './checkers/registers.ts';
import { checkReplicaSets } from './checkers/replica-sets.ts';
import { SlotChecker } from './checkers/slots.ts';
import { describeUnfinishedRecoding, ShardChecker } from './checkers/shards.ts';
import { damageIndexCopy } from './index-damage.ts';
import type { SimDiskOptions } from './sim-disk.ts';
import { SimDisk } from './sim-disk.ts';
import type { SimNetwork } from './sim-network.ts';
import type { SimNodeConfig, NodeInstance, StartInstance } from './sim-node.ts';
import { SimNode } from './sim-node.ts';
import { between, chance } from './sim-random.ts';
import type { Simulation } from './simulation.ts';
import type { Gateway } from './workload.ts';

const CHECK_INTERVAL_MS = 100;
const INDEX_FAULTS_PER_RUN = 40;
const RECODING_TIMEOUT_MS = 120_000;
/** Connection limit per peer (invariant I21). Counts inbound, outbound and replayed connections. */
const CONNECTIONS_PER_NODE = 30;

export interface SimClusterDeps {
  readonly sim: Simulation;
  readonly network: SimNetwork;
  readonly startInstance: StartInstance;
}

export interface SimClusterOptions {
  readonly disk: SimDiskOptions;
  /** The source of disk latencies and torn writes. The default is that of the simulation. */
  readonly diskRandom?: Random;
  /** Returns the same name for the nodes that share a process, or null for a node with its own. */
  readonly selectProcess?: (config: SimNodeConfig) => string | null;
  /** Called once for each node. With threads, its peers dial the connections on which it fetches. */
  readonly hasByteThreads?: () => boolean;
}

export class SimCluster {
  readonly layouts: LayoutChecker;
  readonly shards: ShardChecker;
  /** The member count of each layout so far. */
  readonly layoutSizes: number[] = [];
  readonly #registerChecker: RegisterChecker;
  readonly #indexes = new IndexCoverage();
  readonly #pipesByProcess = new Map<string, Pipes>();
  readonly #indexFaults: Record<string, number> = {};
  readonly #slots = new SlotChecker();
  readonly #replicationFactors = new Set<number>();
  readonly #deps: SimClusterDeps;
  readonly #options: SimClusterOptions;
  readonly #nodes: SimNode[] = [];
  #checkTimer: Timer | null = null;
  /** Each node's last sample, used to skip checks when nothing has changed. */
  readonly #lastSamples = new Map<
    SimNode,
    { readonly instance: NodeInstance; readonly layout: Layout; readonly changes: number }
  >();

  constructor(deps: SimClusterDeps, options: SimClusterOptions) {
    this.#deps = deps;
    this.#options = options;
    this.layouts = new LayoutChecker((violation) => deps.sim.fail(violation));
    this.shards = new ShardChecker((violation) => deps.sim.fail(violation));
    this.#registerChecker = new RegisterChecker((violation) => deps.sim.fail(violation));
    this.#scheduleCheck();
  }

  /** Adds a machine and starts its node. */
  add(nodeConfig: SimNodeConfig): SimNode {
    const { sim, network, startInstance } = this.#deps;
    const name = `${nodeConfig.host}:${nodeConfig.port}`;
    const latencies = {
      syncLatency: { ...this.#options.disk.syncLatency },
      otherLatency: { ...this.#options.disk.otherLatency },
    };
    const disk = new SimDisk(
      { clock: sim.clock, random: (this.#options.diskRandom ?? sim.random).fork(`disk of ${name}`) },
      { ...this.#options.disk, ...latencies },
    );
    const hasThreads = this.#options.hasByteThreads?.() ?? false;
    const endpoint = { ...network.endpoint(name), offloadsBulk: () => hasThreads };
    const attachment = { endpoint, disconnect: () => network.crash(name) };
    const process = nodeConfig.hasOwnProcess === true ? null : (this.#options.selectProcess?.(nodeConfig) ?? null);
    const pipes = process === null ? undefined : this.#pipesByProcess.getOrInsertComputed(process, () => new Pipes());
    const node = new SimNode(
      {
        sim,
        disk,
        latencies,
        attachment,
        pipes,
        startInstance: async (adapters, config) => {
          const instance = await startInstance({ ...adapters, meter: this.shards.coverage.meter }, config);
          this.#indexes.track(name, instance.store);
          return instance;
        },
        listNodeNames: () => this.nodes().map((other) => other.name),
      },
      nodeConfig,
    );
    this.#nodes.push(node);
    node.start();
    return node;
  }

  /** Returns all nodes that have not left or been lost. */
  nodes(): readonly SimNode[] {
    return this.#nodes.filter((node) => !node.isGone());
  }

  programs(): readonly NodeInstance[] {
    return this.#nodes.flatMap((node) => node.instance() ?? []);
  }

  views(): readonly NodeView[] {
    return this.programs().map(({ service }) => service.view());
  }

  gateways(): readonly Gateway[] {
    return this.#nodes.flatMap((node) => node.gateway() ?? []);
  }

  /** Whether every node is serving as a member of the same stable layout. */
  isQuiescent(): boolean {
    return this.describeInstability() === null;
  }

  /** Returns why the cluster is not quiescent, or null if it is. */
  describeInstability(): string | null {
    const nodes = this.nodes();
    const downNode = nodes.find((node) => node.instance() === null || node.isPaused());
    if (downNode !== undefined) return `${downNode.name} is not up`;
    const programs = this.programs();
    const firstLayout = programs[0]?.layout() ?? null;
    if (firstLayout === null) return 'no layout';
    for (const instance of programs) {
      const { nodeId, state } = instance.status();
      const layout = instance.layout();
      if (state !== 'serving') return `${formatAddress(instance)} is ${state}: ${instance.service.view().stateDetail}`;
      if (instance.store.isTakingInventory === true) return `${formatAddress(instance)} is taking its inventory`;
      if (layout?.epoch !== firstLayout.epoch)
        return `${formatAddress(instance)} is in epoch ${layout?.epoch ?? 0}, another in ${firstLayout.epoch}`;
      if (layout.phase !== 'stable') return `the layout of epoch ${layout.epoch} is transitional`;
      if (!isPlacedAsWanted(layout)) return `the layout of epoch ${layout.epoch} awaits a rebalance`;
      if (!layout.members.some((member) => member.nodeId === nodeId))
        return `${formatAddress(instance)} is not a member`;
    }
    if (firstLayout.members.length !== nodes.length)
      return `the layout has ${firstLayout.members.length} members, ${nodes.length} nodes are up`;
    return null;
  }

  /** Returns the newest layout on any node. */
  newestLayout(): Layout | null {
    return this.programs()
      .flatMap((instance) => instance.layout() ?? [])
      .reduce<Layout | null>((a, b) => (a === null || b.epoch > a.epoch ? b : a), null);
  }

  /** Checks the shard invariants now. They are also checked periodically. */
  checkShards(): void {
    const layout = this.newestLayout();
    if (layout?.code !== undefined) this.shards.observe(this.#nodes, layout);
  }

  /** Fails the run unless every body reaches the layout's code, and every replica set its width. */
  async waitForRecoding(): Promise<boolean> {
    const { sim } = this.#deps;
    const describePending = (): string | null =>
      this.describeInstability() ?? describeUnfinishedRecoding(this.newestLayout(), this.programs());
    if (!(await sim.waitUntil(() => sim.hasFailed() || describePending() === null, RECODING_TIMEOUT_MS, 200)))
      sim.fail(`the recoding does not finish: ${describePending() ?? ''}`);
    return !sim.hasFailed();
  }

  get indexCounts(): Record<string, number> {
    return { ...this.#indexes.counts, ...this.#indexFaults };
  }

  /** Calls `damageIndexes` on half of the seeds. */
  async injectIndexFaults(): Promise<void> {
    const random = this.#deps.sim.random.fork('index faults');
    if (!chance(random, 0.5)) await this.damageIndexes(random);
  }

  /** Damages single copies of index files during the next 20 seconds or so. */
  async damageIndexes(random: Random): Promise<void> {
    const { sim } = this.#deps;
    for (let i = 0; i < INDEX_FAULTS_PER_RUN; i++) {
      await sim.clock.sleep(between(random, 0, 1_000));
      const victim = random.intBelow(this.#nodes.length);
      const { name, disk } = this.#nodes[victim] as SimNode;
      const damage = damageIndexCopy(random, disk, (sim.seed + victim) % 2 === 0 ? 'a' : 'b');
      if (damage === null) continue;
      sim.note(name, `${damage.fault}: ${damage.path}`);
      this.#indexFaults[damage.fault] = (this.#indexFaults[damage.fault] ?? 0) + 1;
    }
  }

  /** Checks the index of every running node, and stops the periodic checks. */
  finishChecks(): void {
    for (const instance of this.programs())
      for (const violation of checkIndex(formatAddress(instance), instance.store)) this.#deps.sim.fail(violation);
    this.stopChecks();
  }

  stopChecks(): void {
    this.#checkTimer?.cancel();
    this.#checkTimer = null;
  }

  #scheduleCheck(): void {
    this.#checkTimer = this.#deps.sim.clock.after(CHECK_INTERVAL_MS, () => {
      this.#scheduleCheck();
      for (const node of this.#nodes) this.#checkNode(node);
      this.checkShards();
    });
  }

  #checkNode(node: SimNode): void {
    const instance = node.instance();
    if (instance === null) return;
    const layout = instance.layout();
    const { nodeId, state } = instance.status();
    const changeCount = instance.getChangeCount();
    const lastSample = this.#lastSamples.get(node);
    const isChanged =
      lastSample === undefined ||
      lastSample.instance !== instance ||
      lastSample.layout !== layout ||
      lastSample.changes !== changeCount;
    // A node restored from a snapshot has stale state until it detects the rollback, so skip the checks.
    if (isChanged && layout !== null && !node.isRolledBack()) {
      this.#lastSamples.set(node, { instance, layout, changes: changeCount });
      const isNew = this.layouts.observe(nodeId, layout.clusterId, layout.epoch, () => computeFingerprint(layout));
      if (isNew)
        for (const violation of [...checkReplicaSets(layout, this.#replicationFactors), ...this.#slots.check(layout)])
          this.#deps.sim.fail(violation);
      if (isNew) this.layoutSizes.push(layout.members.length);
      this.#replicationFactors.add(layout.replicas);
      this.#registerChecker.observe(node.name, nodeId as NodeId, layout, instance.store);
    }
    const connections = this.#deps.network.connectionCount(node.name);
    const maxConnections = CONNECTIONS_PER_NODE * (this.#nodes.length + 1);
    if (connections > maxConnections)
      this.#deps.sim.fail(`${node.name} has ${connections} connections, more than ${maxConnections}`);
    // Check this even if `layout` is null, because a node can finish leaving while it persists a newer layout.
    if (state === 'left') void node.stopIfLeft();
  }
}

function formatAddress({ service }: NodeInstance): string {
  const { host, port } = service.view();
  return `${host}:${port}`;
}

function computeFingerprint(layout: Layout): string {
  const writer = new BinaryWriter();
  writeLayout(writer, layout);
  return hash('sha256', writer.finish());
}
