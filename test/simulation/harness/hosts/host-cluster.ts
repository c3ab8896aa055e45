/** Hosts with several drives. As under `dht server`, each drive is a full node, labeled with its host. */
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { getCodeWidth } from '../../../../src/common/domain/bodies/erasure-code.ts';
import type { Layout } from '../../../../src/common/domain/cluster/layout.ts';
import { PROTOCOL_VERSIONS } from '../../../../src/common/domain/cluster/protocol-versions.ts';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { NODE_TUNING, type NodeTuning } from '../../../../src/node/lifecycle/node-tuning.ts';
import type { RingView } from '../../../../src/node/status/node-service.ts';
import { createDhtInstance } from '../dht-program.ts';
import { SimCluster } from '../sim-cluster.ts';
import { HEALTHY_NETWORK, SimNetwork } from '../sim-network.ts';
import type { SimNode } from '../sim-node.ts';
import { chance, pick, type SimRandom } from '../sim-random.ts';
import {
  drawByteThreads,
  drawProcesses,
  drawTinyIndex,
  codesSmallBodies,
  selectClusterFormat,
  selectShardFormat,
  FAST_RECODER,
  FAST_SWEEPERS,
  drawBodyLimits,
  SIM_BODIES,
  toRingOptions,
} from '../sim-tuning.ts';
import type { ComponentSimulation } from '../component-simulation.ts';
import type { HostFault, HostPlan } from './host-plan.ts';

export const KEY_BITS = 48;
export const BODIES = { ...SIM_BODIES, inlineBytesMax: 512, chunkBytes: 4096, lagBytesMax: 8192 };
/** Large enough that the store's fixed reserve is negligible. */
export const VOLUME_BYTES = 2 ** 33;
const SETTLE_TIMEOUT_MS = 60_000;
const FAULTS_WITH_REMOVAL: readonly HostFault[] = ['stale drive', 'dead drive in a full cluster', 'failing lookups'];

const TUNING: NodeTuning = {
  ...NODE_TUNING,
  ...FAST_SWEEPERS,
  ...FAST_RECODER,
  // A lower minimum age would let the sweeper preempt every round that waits for a slow drive.
  shardSweeper: { ...NODE_TUNING.shardSweeper, intervalMs: 1_000, retentionMs: 5_000, retryMaxMs: 4_000 },
  bodies: BODIES,
  store: {
    ...NODE_TUNING.store,
    recordCacheBytes: 2 ** 14,
    bodyCacheBytes: 2 ** 16,
    segmentBytes: 2 ** 16,
    space: { ...NODE_TUNING.store.space, sampleMs: 500, ballastBytes: 4096, ballastChunkBytes: 4096 },
  },
  membership: { ...NODE_TUNING.membership, minObservedDownMs: 3_000, cleanupWaitMs: 10_000 },
  // Requests then need new connections, and with them lookups.
  peer: { ...NODE_TUNING.peer, idleMs: 5_000 },
  corruptions: { ...NODE_TUNING.corruptions, delayMaxMs: 4_000 },
  keyRepair: { ...NODE_TUNING.keyRepair, delayMaxMs: 4_000 },
  antiEntropy: { intervalMs: 30_000, retryMs: 500, retryMaxMs: 4_000 },
};

/** With so few objects, a rebuild otherwise starts on all of them at once. */
const SERIAL_TUNING: NodeTuning = {
  ...TUNING,
  rangeConcurrency: 1,
  downloads: { ...TUNING.downloads, downloadsMax: 1 },
};

/** A host or a zone. */
export interface Domain {
  readonly name: string;
  readonly level: 'host' | 'zone';
  readonly drives: readonly SimNode[];
}

export class HostCluster {
  readonly cluster: SimCluster;
  readonly network: SimNetwork;
  /** The worst that has been wrong. Requests must succeed unless that is more than one dead or slow drive. */
  impairment: 'none' | 'one drive' | 'more' = 'none';
  /** Increases with each injected fault, so that a check can tell that one has overlapped it. */
  faultCount = 0;
  lastFaultAtMs = -Infinity;
  readonly #sim: ComponentSimulation;
  readonly #random: SimRandom;
  readonly #plan: HostPlan;
  readonly #locations = new Map<string, { readonly zone: string; readonly machine: string }>();
  #layout: Layout | null = null;

  constructor(sim: ComponentSimulation, plan: HostPlan, rules: Rules) {
    this.#sim = sim;
    this.#plan = plan;
    this.#random = sim.random.fork('host cluster');
    const { code, fault } = plan;
    const redundancy = code.dataShards === 1 ? { replicas: getCodeWidth(code) } : toRingOptions(code);
    const isSerial = fault === 'drive pulled in a rebuild' || sim.choose('serial tuning', chance(this.#random, 0.3));
    const tuning = isSerial ? SERIAL_TUNING : TUNING;
    const startInstance = createDhtInstance({
      ring: {
        keyBits: KEY_BITS,
        ...redundancy,
        ...selectClusterFormat(sim.seed),
        tokensPerNode: 2,
        candidatesPerToken: 4,
      },
      tuning: {
        ...tuning,
        store: { ...tuning.store, ...drawTinyIndex(sim.seed, 0.5) },
        bodies: {
          ...BODIES,
          ...drawBodyLimits(sim.seed),
          ...selectShardFormat(sim.seed),
          ...(codesSmallBodies(sim.seed) && { codedBytesMin: 128 }),
        },
      },
      outAfterMs: FAULTS_WITH_REMOVAL.includes(fault) ? 3_000 : 600_000,
      transport: 'tls-psk',
      getVersions: () => PROTOCOL_VERSIONS,
      getLocation: (name) => this.#locations.get(name),
      rules,
    });
    this.network = new SimNetwork({ clock: sim.clock, random: sim.forkTiming('network') }, HEALTHY_NETWORK);
    const latencies = { syncLatency: { minMs: 0.2, maxMs: 3 }, otherLatency: { minMs: 0, maxMs: 0 } };
    const drawProcess = drawProcesses(sim.seed);
    const selectProcess = ({ host }: { readonly host: string }): string | null => {
      const process = drawProcess();
      return process && `${process} of ${host}`;
    };
    this.cluster = new SimCluster(
      { sim, network: this.network, startInstance },
      { disk: { capacityBytes: VOLUME_BYTES, ...latencies }, selectProcess, hasByteThreads: drawByteThreads(sim.seed) },
    );
  }

  /** The newest layout that any node of the first cluster has had. */
  get layout(): Layout {
    for (const instance of this.cluster.programs()) {
      const layout = instance.layout();
      const known = this.#layout;
      if (known === null || (layout?.clusterId === known.clusterId && layout.epoch > known.epoch))
        this.#layout = layout;
    }
    return assertDefined(this.#layout, 'a layout');
  }

  get drives(): readonly SimNode[] {
    return this.cluster.nodes();
  }

  async bootstrap(): Promise<void> {
    const hosts = this.#plan.driveCounts.flatMap((count, host) => Array.from({ length: count }, () => host));
    const seeds = hosts.map((host, i) => `host${host}:${i + 1}`);
    for (const host of hosts) this.addDrive(host, seeds, seeds.length);
    await this.waitUntil('the cluster forms', () => this.cluster.describeInstability());
  }

  /** @param host - An index. One beyond the plan's hosts is in the first zone. */
  addDrive(host: number, seeds = this.drives.map(({ name }) => name), bootstrapExpect = 1): SimNode {
    const [machine, port] = [`host${host}`, this.#locations.size + 1];
    this.#locations.set(`${machine}:${port}`, { machine, zone: this.#plan.zones[host] ?? this.#plan.zones[0] ?? '' });
    const drive = this.cluster.add({ host: machine, port, seeds, bootstrapExpect });
    // The oracle decides which losses the faults explain.
    drive.expectLostBodies();
    return drive;
  }

  /** Starts the node on an empty disk. */
  replaceDrive(drive: SimNode): void {
    drive.wipe(this.drives.filter((other) => other !== drive).map(({ name }) => name));
    drive.start();
  }

  listDomains(): readonly Domain[] {
    const group = (level: Domain['level'], label: 'zone' | 'machine'): Domain[] =>
      [...Map.groupBy(this.drives, ({ name }) => this.#locations.get(name)?.[label] ?? '')]
        .filter(([name]) => name !== '')
        .map(([name, drives]) => ({ name: level === 'zone' ? `zone ${name}` : name, level, drives }));
    return [...group('host', 'machine'), ...group('zone', 'zone')];
  }

  /** Whether the running drives are a majority of the voters and of every replica set, however a rebalance ends. */
  hasQuorums(): boolean {
    const running = this.drives.map((drive) => drive.currentId());
    const { voters, ranges } = this.layout;
    const groups = [voters, ...ranges.flatMap((range) => [range.old, range.new])];
    return groups.every((ids) => 2 * ids.filter((id) => running.includes(id)).length > ids.length);
  }

  /** Returns a random drive that serves clients, or null if there is none. */
  pickGateway(): SimNode | null {
    const { clusterId } = this.layout;
    const serving = this.drives.filter((drive) => {
      const instance = drive.instance();
      return instance?.status().state === 'serving' && instance.layout()?.clusterId === clusterId;
    });
    return serving.length === 0 ? null : pick(this.#random, serving);
  }

  /** Resolves to null if the drive's process ends first. */
  async call<T>(drive: SimNode | null, request: (node: DhtNode) => Promise<T>): Promise<T | null> {
    const [gateway, node] = [drive?.gateway(), drive?.instance()?.service];
    if (!gateway || node === undefined) return null;
    return await Promise.race([request(node as DhtNode), gateway.exited.then(() => null)]);
  }

  fetchStatus(drive = this.pickGateway()): Promise<RingView | null> {
    return this.call(drive, (node) =>
      node.refreshReports().then(
        () => node.ring(),
        () => null,
      ),
    );
  }

  /** Call this right before injecting a fault. */
  noteFault(description: string, impairment: HostCluster['impairment']): void {
    this.#sim.note('fault', description);
    this.impairment = impairment;
    this.faultCount++;
    this.lastFaultAtMs = this.#sim.clock.nowMs();
  }

  /** Polls until `describePending` returns null. A timeout fails the run, which ends it. */
  async waitUntil(
    goal: string,
    describePending: () => Promise<string | null> | string | null,
    timeoutMs = SETTLE_TIMEOUT_MS,
  ): Promise<void> {
    const { clock } = this.#sim;
    const startMs = clock.nowMs();
    for (let pending = await describePending(); pending !== null; pending = await describePending()) {
      const waitedMs = clock.nowMs() - startMs;
      if (waitedMs > timeoutMs) this.#sim.fail(`I38: timed out waiting until ${goal}: ${pending}`);
      await clock.sleep(100 + waitedMs / 8);
    }
  }
}
