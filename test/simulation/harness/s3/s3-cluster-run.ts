/** Runs the S3 workload and the background jobs on full nodes, under node, network, disk and clock faults. */
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import type { ErasureCode } from '../../../../src/common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import { PROTOCOL_VERSIONS } from '../../../../src/common/domain/cluster/protocol-versions.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { NODE_TUNING, type NodeTuning } from '../../../../src/node/lifecycle/node-tuning.ts';
import { findGarbage } from '../checkers/orphaned-files.ts';
import { findMissingShards } from '../checkers/shards.ts';
import { createDhtInstance } from '../dht-program.ts';
import { ProcessGate } from '../process-gate.ts';
import { SimCluster } from '../sim-cluster.ts';
import { HEALTHY_NETWORK, SimNetwork } from '../sim-network.ts';
import type { SimNode } from '../sim-node.ts';
import { between, pick, type SimRandom } from '../sim-random.ts';
import {
  drawByteThreads,
  drawProcesses,
  drawTinyIndex,
  drawTargetCode,
  FAST_RECODER,
  FAST_SWEEPERS,
  SMALL_CACHES,
  selectClusterFormat,
  selectShardFormat,
  toRingOptions,
} from '../sim-tuning.ts';
import { ComponentSimulation, type ComponentReport, type SeedOrCase } from '../component-simulation.ts';
import type { Simulation } from '../simulation.ts';
import { countEvents, runFinalChecks } from './final-checks.ts';
import type { Endpoint } from './s3-client.ts';
import { CLOCK_ROUND_MS, S3Workload, type Profile } from './s3-workload.ts';

/** With a code, most bodies should be large enough to be coded, and the workload should outlast several outages. */
const CODED_PROFILE: Partial<Profile> = { largeBodyRate: 0.6, thinkMs: 1_500 };
const FAULTS = ['crash', 'partition', 'full-disk', 'membership'];
const CODED_FAULTS = [...FAULTS, 'crash', 'membership', 'wipe'];
/** An upload waits two seconds for a replica before it continues with fewer shards. */
const CODED_OUTAGE_MS = 4_000;
const CLOCK_JUMPS_MS = [5_000, 3_600_000, 730 * 86_400_000];
const MAX_JOINS = 2;
const QUIESCE_TIMEOUT_MS = 120_000;
/** Lets the jobs in flight end. */
const SETTLE_MS = 5_000;
/** Covers the idle timeout of an upload whose coordinator crashed, and the sweep that follows. */
const GARBAGE_TIMEOUT_MS = 120_000;

/** @param converts - Whether the code changes during the workload. */
export async function runS3Cluster(
  source: SeedOrCase,
  profile: Partial<Profile> = {},
  code: ErasureCode | null = null,
  converts = false,
): Promise<ComponentReport> {
  const sim = new ComponentSimulation(source, {
    durationMsMax: 900_000,
    eventsMax: code === null ? 5_000_000 : 15_000_000,
  });
  const run = new S3ClusterRun(sim, code === null ? profile : { ...CODED_PROFILE, ...profile }, code);
  const { violations } = await sim.run(() => run.main(converts));
  run.workload.history.context.disable();
  return {
    violation: violations[0] ?? null,
    counts: { ...run.counts, ...countEvents(run.workload) },
    runCase: sim.toCase(),
  };
}

class S3ClusterRun {
  readonly workload: S3Workload;
  readonly faultCounts = {
    crashes: 0,
    partitions: 0,
    joins: 0,
    leaves: 0,
    'full disks': 0,
    'clock jumps': 0,
    conversions: 0,
    wipes: 0,
  };
  readonly #sim: ComponentSimulation;
  /** One more than the replicas, so that a node can leave. */
  readonly #seeds: readonly string[];
  readonly #random: SimRandom;
  readonly #network: SimNetwork;
  readonly #cluster: SimCluster;
  /** By the promise of the process's exit, which identifies the process. */
  readonly #endpoints = new Map<Promise<void>, Endpoint>();
  readonly #isCoded: boolean;
  #isWorkloadDone = false;

  constructor(sim: ComponentSimulation, profile: Partial<Profile>, code: ErasureCode | null) {
    this.#seeds = Array.from({ length: toRingOptions(code).replicas + 1 }, (_, i) => `node:${i + 1}`);
    this.#sim = sim;
    this.#isCoded = code !== null;
    this.#random = sim.random.fork('faults');
    this.#network = new SimNetwork({ clock: sim.clock, random: sim.forkTiming('network') }, HEALTHY_NETWORK);
    this.#cluster = createCluster(sim, this.#network, code);
    this.workload = new S3Workload(sim, () => this.#listEndpoints(), profile);
  }

  get counts(): Record<string, number> {
    return { ...this.faultCounts, ...this.#cluster.shards.coverage.counts, ...this.#cluster.indexCounts };
  }

  async main(converts: boolean): Promise<void> {
    for (let port = 1; port <= this.#seeds.length; port++) this.#addNode(port);
    await this.#waitForQuiescence();
    await this.workload.createBucket();
    void this.#cluster.injectIndexFaults();
    await Promise.all([
      this.workload.run().then(() => (this.#isWorkloadDone = true)),
      this.#injectFaults(),
      this.#injectClockJumps(),
      ...(converts ? [this.#injectConversions()] : []),
    ]);
    await this.#waitForQuiescence();
    await this.#cluster.waitForRecoding();
    await this.#sim.clock.sleep(SETTLE_MS);
    await runFinalChecks(this.#sim, this.workload, this.#listEndpoints());
    const listGarbage = (): readonly string[] => [
      ...findGarbage(this.#cluster.nodes()),
      ...findMissingShards(this.#cluster.nodes()),
    ];
    if (!(await this.#sim.waitUntil(() => listGarbage().length === 0, GARBAGE_TIMEOUT_MS, 1_000)))
      this.#sim.fail(`I20: ${listGarbage().join(', ')}`);
    this.#cluster.finishChecks();
  }

  #listEndpoints(): Endpoint[] {
    return this.#cluster.nodes().flatMap((node) => this.#findEndpoint(node) ?? []);
  }

  #findEndpoint(node: SimNode): Endpoint | undefined {
    const exited = node.gateway()?.exited;
    if (exited === undefined || this.#endpoints.has(exited)) return exited && this.#endpoints.get(exited);
    const { objects: registers, localReplica, clusterTime } = node.instance()?.service as DhtNode;
    const gate = new ProcessGate(this.#sim.clock);
    const time = { skew: node.skew, clusterTime };
    const endpoint = this.workload.createEndpoint({ registers, localReplica, gate, exited, time });
    this.#endpoints.set(exited, endpoint);
    // The caller may be running a request, to which the jobs' writes must not be attributed.
    this.workload.history.context.run(undefined, () => endpoint.model.start());
    void exited.then(() => gate.kill());
    return endpoint;
  }

  #addNode(port: number): void {
    this.#cluster.add({ host: 'node', port, seeds: this.#seeds, bootstrapExpect: this.#seeds.length });
  }

  /** Crashes and partitions occur one at a time, but can overlap with a rebalance. */
  async #injectFaults(): Promise<void> {
    const counts = this.faultCounts;
    const pause = (maxMs = 1_500): Promise<void> =>
      this.#sim.clock.sleep(this.#sim.choose('pause ms', between(this.#random, 100, maxMs)));
    const outageMs = this.#isCoded ? CODED_OUTAGE_MS : undefined;
    for (await pause(); !this.#isWorkloadDone; await pause()) {
      const nodes = this.#cluster.nodes();
      const node = this.#sim.chooseItem('faulty node', this.#random, nodes);
      const fault = this.#sim.choose('fault', pick(this.#random, this.#isCoded ? CODED_FAULTS : FAULTS));
      if (fault === 'crash') {
        counts.crashes++;
        node.crash();
        await pause(outageMs);
        node.start();
      } else if (fault === 'partition') {
        counts.partitions++;
        const others = nodes.filter((other) => other !== node).map(({ name }) => name);
        const unreachable = others.slice(this.#sim.choose('reachable nodes', this.#random.intBelow(others.length)));
        this.#network.partition([node.name], unreachable);
        await pause(outageMs);
        for (const other of unreachable) {
          this.#network.heal(node.name, other);
          this.#network.heal(other, node.name);
        }
      } else if (fault === 'full-disk') {
        counts['full disks']++;
        const victims = nodes.slice(this.#sim.choose('nodes with space', this.#random.intBelow(nodes.length)));
        const usedFraction = this.#sim.choose('usage', pick(this.#random, [0.93, 0.98, 1]));
        for (const victim of victims) victim.fillVolume(usedFraction);
        await pause();
        for (const victim of victims) victim.fillVolume(null);
      } else if (fault === 'wipe') this.#replaceDisk(node);
      else if (
        counts.leaves === 0 &&
        this.#cluster.isQuiescent() &&
        this.#sim.choose('leave', this.#random.intBelow(2) === 0)
      ) {
        counts.leaves++;
        void node.instance()?.service.leave();
      } else if (counts.joins < MAX_JOINS) this.#addNode(this.#seeds.length + ++counts.joins);
    }
  }

  /** Most attempts are refused, because a node is down or a rebalance is running. A conversion may be cut short. */
  async #injectConversions(): Promise<void> {
    const random = this.#sim.random.fork('conversions');
    while (!this.#isWorkloadDone) {
      const node = pick(random, this.#cluster.nodes());
      // A leave can remove one of the initial nodes.
      const code = drawTargetCode(random, this.#seeds.length - 1);
      // The call never returns if the node crashes.
      node
        .instance()
        ?.service.changeTopology({ code, acceptFewerReplicas: true })
        .then(
          ({ outcome }) => (this.faultCounts.conversions += Number(outcome === 'applied')),
          (error: unknown) => error instanceof DhtError || this.#sim.fail(String(error)),
        );
      await this.#sim.clock.sleep(between(random, 200, 2_000));
    }
  }

  #replaceDisk(node: SimNode): void {
    if (!this.#cluster.isQuiescent() || !this.#cluster.shards.hasSpareShards || this.faultCounts.leaves > 0) return;
    this.faultCounts.wipes++;
    node.wipe(this.#cluster.nodes().flatMap((other) => (other === node ? [] : other.name)));
    node.start();
  }

  /** One clock at a time is wrong. The history is checked against the true time. */
  async #injectClockJumps(): Promise<void> {
    const random = this.#sim.random.fork('clock jumps');
    while (!this.#isWorkloadDone) {
      const { skew } = this.#sim.chooseItem('skewed node', random, this.#cluster.nodes());
      this.faultCounts['clock jumps']++;
      skew.skewMs = this.#sim.choose('clock skew ms', pick(random, CLOCK_JUMPS_MS) * pick(random, [1, -1]));
      await this.#sim.clock.sleep(this.#sim.choose('skew duration ms', between(random, 1_000, 8_000)));
      skew.skewMs = 0;
      await this.#sim.clock.sleep(CLOCK_ROUND_MS);
    }
  }

  async #waitForQuiescence(): Promise<void> {
    // A leaving node is still a serving member for a moment.
    await this.#sim.clock.sleep(1_000);
    if (!(await this.#sim.waitUntil(() => this.#cluster.isQuiescent(), QUIESCE_TIMEOUT_MS, 50)))
      this.#sim.fail(`the cluster is not quiescent: ${this.#cluster.describeInstability() ?? ''}`);
  }
}

export function createCluster(
  sim: Simulation,
  network: SimNetwork,
  code: ErasureCode | null = null,
  shardSweeper = FAST_SWEEPERS.shardSweeper,
  indexScale = 3,
  store: Partial<NodeTuning['store']> = {},
): SimCluster {
  const { space } = NODE_TUNING.store;
  const startInstance = createDhtInstance({
    ring: {
      keyBits: 48,
      ...toRingOptions(code),
      ...selectClusterFormat(sim.seed),
      tokensPerNode: 2,
      candidatesPerToken: 2,
    },
    tuning: {
      ...NODE_TUNING,
      bodies: { ...BODY_LIMITS, ...selectShardFormat(sim.seed) },
      bodySweeper: { ...NODE_TUNING.bodySweeper, intervalMs: 1_000, intervalMaxMs: 4_000 },
      shardSweeper,
      ...FAST_RECODER,
      store: {
        ...NODE_TUNING.store,
        ...SMALL_CACHES,
        ...drawTinyIndex(sim.seed, indexScale),
        segmentBytes: 2 ** 20,
        space: { ...space, ballastBytes: 4096, ballastChunkBytes: 1024 },
        ...store,
      },
    },
    outAfterMs: 600_000,
    getVersions: () => PROTOCOL_VERSIONS,
    rules: ALL_RULES,
  });
  const diskLatencies = { syncLatency: { minMs: 0.2, maxMs: 3 }, otherLatency: { minMs: 0, maxMs: 0 } };
  return new SimCluster(
    { sim, network, startInstance },
    {
      disk: { capacityBytes: 2 ** 30, ...diskLatencies },
      selectProcess: drawProcesses(sim.seed),
      hasByteThreads: drawByteThreads(sim.seed),
    },
  );
}
