/**
 * Registers on random seeds: five nodes in memory, several names, clients, moves, crashes, wiped disks, staged bodies
 * that expire, erased tombstones, wrong clocks and a bad network. Every history is checked for linearizability; when
 * the faults are over, every name has to be readable, and every tombstone has to go.
 *
 * The code is that of the product from the coordinator to the state of the store (node-core.ts). Frames, log files and
 * the layout chain are left out, so that a test has time for many seeds. Each seed draws which faults there are, and
 * how often: with everything always on, some dropped rules survived tens of thousands of seeds.
 * Source: protocol#registers, protocol#tests.
 */
import { BODY_LIMITS } from '../../../../src/common/domain/body-limits.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import { NODE_TUNING, type NodeTuning } from '../../../../src/node/lifecycle/node-tuning.ts';
import { hasher, objectKey } from '../../../../src/common/domain/hasher.ts';
import { replicaSets } from '../../../../src/cluster/ring/placement.ts';
import { checkBodies } from '../checkers/bodies.ts';
import { chance, pick, type SimRandom } from '../sim-random.ts';
import { Simulation } from '../simulation.ts';
import { KEY_BITS, LayoutOracle, REPLICAS } from './layout-oracle.ts';
import { MemoryClients } from './memory-clients.ts';
import { MemoryNetwork } from './memory-network.ts';
import { MemoryNode, type MemoryNodeDeps } from './memory-node.ts';
import { MemoryLog } from './memory-store.ts';

const NODES = Array.from({ length: 5 }, (_, i) => `node:${i + 1}`);
const NAMES = ['k0', 'k1', 'k2'];
const CLIENTS = 5;
const THINK_MS_MAX = 120;
const GOSSIP_MS = 1_000;
/** Virtual milliseconds of faults, and of quiet afterwards at most. */
const STORM_MS = 6_000;
const QUIET_MS = 60_000;

export interface SeedReport {
  readonly seed: number;
  /** Null: nothing wrong. */
  readonly violation: string | null;
  readonly counts: Readonly<Record<string, number>>;
}

/** Chances of one look at each node, or at all. */
interface FaultRates {
  readonly crash: number;
  readonly wipe: number;
  readonly cut: number;
  readonly move: number;
  /** Chance that a node is told of a new layout at once. Those that aren't learn it from a refusal, or later. */
  readonly told: number;
  /** Milliseconds that a node is down at most. */
  readonly downMsMax: number;
}

/** Everything that waits waits for as long as this small world takes. */
export function tuningOf(random: SimRandom): NodeTuning {
  return {
    ...NODE_TUNING,
    bodies: { ...BODY_LIMITS, stagingTtlMs: chance(random, 0.4) ? 20 + random.below(400) : BODY_LIMITS.stagingTtlMs },
    operations: {
      ...NODE_TUNING.operations,
      callTimeoutMs: 90,
      backOffMinMs: 5,
      backOffMaxMs: 60,
      resolver: { pendingMax: 100, delayMinMs: 50, delayMaxMs: 500 },
    },
    keyRepair: { ...NODE_TUNING.keyRepair, delayMinMs: 100, delayMaxMs: 500 },
    antiEntropy: { intervalMs: 600_000, retryMs: 50, retryMaxMs: 500 },
    hints: { ...NODE_TUNING.hints, lookMs: 50 },
    erasure: {
      ageMs: 1 + random.below(100),
      settledMs: 1,
      turnMs: 20,
      passMs: 40,
      stepMs: 1,
      looksPerStep: 10,
      reconciledPerPass: 10,
    },
    copyTimeoutMs: 90,
    repairRetryMs: 50,
  };
}

class RegisterRun {
  readonly #sim: Simulation;
  readonly #random: SimRandom;
  readonly #rules: Rules;
  readonly #network: MemoryNetwork;
  readonly #nodes: readonly MemoryNode[];
  readonly #clients: MemoryClients;
  readonly #oracle: LayoutOracle;
  readonly #rates: FaultRates;
  readonly #counts = { crashes: 0, wipes: 0 };
  #isStorm = true;

  constructor(seed: number, rules: Rules) {
    const sim = new Simulation({ seed, linesMax: 0, durationMsMax: STORM_MS + QUIET_MS + 1_000, eventsMax: 1_000_000 });
    const random = sim.random.fork('faults');
    const some = (probability: number, max: number): number => (chance(random, probability) ? random.float() * max : 0);
    this.#sim = sim;
    this.#random = random;
    this.#rules = rules;
    this.#network = new MemoryNetwork(sim.clock, sim.random.fork('network'), {
      lossRate: some(0.5, 0.2),
      doubleRate: some(0.3, 0.1),
      delayMsMax: 2 + random.below(30),
      slowRate: 0,
    });
    this.#rates = {
      crash: some(0.6, 0.012),
      wipe: some(0.4, 0.003),
      cut: some(0.4, 0.01),
      move: some(0.7, 0.1),
      told: pick(random, [0.5, 1]),
      downMsMax: pick(random, [100, 400, 2_000]),
    };
    const options = {
      zone: '',
      weight: 1,
      ring: { keyBits: KEY_BITS, replicas: REPLICAS, tokensPerNode: 1, candidatesPerToken: 1 },
      outAfterMs: null,
      metricsPerPeer: false,
      tuning: tuningOf(random),
      syncMsMax: 1 + random.below(30),
    };
    const onLayout: LayoutOracle['adopted'] = (nodeId, layout) => {
      this.#oracle.adopted(nodeId, layout);
    };
    const onStart: MemoryNodeDeps['onStart'] = ({ member }) => {
      member.driver.confirm();
    };
    this.#nodes = NODES.slice(0, 4 + random.below(2)).map(
      (name) => new MemoryNode({ sim, network: this.#network, rules, onLayout, onStart }, options, name),
    );
    const skewMsMax = chance(random, 0.5) ? random.below(300) : 0;
    for (const node of this.#nodes) node.skew.skewMs = random.below(2 * skewMsMax + 1) - skewMsMax;
    this.#oracle = new LayoutOracle(sim.random.fork('layouts'), this.#nodes, NAMES);
    this.#clients = new MemoryClients(sim, this.#nodes, NAMES);
  }

  async run(seed: number): Promise<SeedReport> {
    const { violations } = await this.#sim.run(async () => {
      for (const node of this.#nodes) this.#begin(node);
      this.#every(20, () => {
        if (this.#isStorm) this.#faults();
      });
      this.#every(15, () => {
        const isMoveWanted = this.#isStorm && chance(this.#random, this.#rates.move);
        if (this.#oracle.tick(this.#sim.clock.nowMs(), isMoveWanted)) this.#announce();
      });
      this.#every(GOSSIP_MS, () => {
        this.#announce();
      });
      this.#clients.start(CLIENTS, THINK_MS_MAX);
      await this.#sim.clock.sleep(STORM_MS);
      this.#calm();
      await this.#checkEnd();
    });
    const erasures = this.#nodes.flatMap(({ log }) => log.records.filter(({ record }) => record.kind === 'purge'));
    const counts = {
      ...this.#clients.counts,
      ...this.#counts,
      moves: this.#oracle.moves,
      erasures: erasures.length,
      bodyFetches: this.#network.requests.get('body-fetch') ?? 0,
    };
    return { seed, violation: violations[0] ?? null, counts };
  }

  /** The disk knows the newest layout, as after a join. */
  #begin(node: MemoryNode): void {
    const record = { kind: 'adopt-layout', layout: this.#oracle.newest, discards: [] } as const;
    node.log.durable = node.log.records.push({ record, body: null });
    this.#oracle.adopted(node.log.nodeId, this.#oracle.newest);
    node.start();
  }

  #every(periodMs: number, run: () => void): void {
    this.#sim.clock.after(periodMs, () => {
      run();
      this.#every(periodMs, run);
    });
  }

  /** To all that don't have the newest layout. */
  #announce(): void {
    const { newest } = this.#oracle;
    for (const node of this.#nodes)
      if (node.life?.store.layout()?.epoch !== newest.epoch && chance(this.#random, this.#rates.told))
        this.#network.carry(
          pick(this.#random, this.#nodes).name,
          node.name,
          () => void node.life?.core.member.driver.adopt(newest),
        );
  }

  // ------------------------------------------------------------------------------------------------------- faults

  #faults(): void {
    const { cuts } = this.#network;
    const rates = this.#rates;
    const random = this.#random;
    const isBlackout = rates.crash > 0 && chance(random, 0.002);
    for (const node of this.#nodes) {
      if (node.life === null) continue;
      if (chance(random, rates.wipe) && this.#oracle.isIntact) this.#wipe(node);
      else if (isBlackout || chance(random, rates.crash)) this.#crash(node);
    }
    if (!chance(random, rates.cut)) return;
    const cutOff = pick(random, NODES);
    for (const other of NODES) {
      if (chance(random, 0.8)) cuts.add(`${cutOff}>${other}`);
      if (chance(random, 0.8)) cuts.add(`${other}>${cutOff}`);
    }
    this.#sim.clock.after(100 + random.below(900), () => {
      cuts.clear();
    });
  }

  #crash(node: MemoryNode): void {
    node.crash();
    this.#counts.crashes++;
    this.#sim.clock.after(20 + this.#random.below(this.#rates.downMsMax), () => {
      node.start();
    });
  }

  /** The node comes back with an empty disk: as somebody else. */
  #wipe(node: MemoryNode): void {
    node.crash();
    this.#counts.wipes++;
    const { nodeId, boots } = node.log;
    node.log = new MemoryLog(this.#rules.emptyDiskIsNew ? (this.#random.hex(16) as NodeId) : nodeId);
    // Otherwise the others would see that its process is none that came after the last.
    if (!this.#rules.emptyDiskIsNew) node.log.boots = boots;
    this.#sim.clock.after(20 + this.#random.below(this.#rates.downMsMax), () => {
      this.#begin(node);
    });
  }

  // -------------------------------------------------------------------------------------------------------- checks

  #calm(): void {
    this.#isStorm = false;
    this.#clients.stop();
    Object.assign(this.#network.faults, { lossRate: 0, doubleRate: 0 });
    this.#network.cuts.clear();
  }

  async #checkEnd(): Promise<void> {
    const isUp = (): boolean => this.#nodes.every(({ life }) => life !== null);
    await this.#sim.waitUntil(isUp, 3_000, 10);
    for (const { name, life } of this.#nodes)
      if (life !== null)
        (await checkBodies(name, life.store, () => false)).forEach((wrong) => {
          this.#sim.fail(wrong);
        });
    for (const name of NAMES) {
      const coordinator = pick(this.#random, this.#nodes).life?.core.replication.coordinator;
      if (coordinator === undefined || !(await this.#clients.read(name, coordinator)))
        this.#sim.fail(`${name} can't be read after the faults`);
    }
    const violation = this.#clients.violation();
    if (violation !== null) this.#sim.fail(violation);
    if (!(await this.#sim.waitUntil(() => this.#tombstones().length === 0, QUIET_MS / 2, 20)))
      this.#sim.fail(`tombstones are never erased: ${this.#tombstones().join(', ')}`);
  }

  /** Names of which a replica still has a tombstone. */
  #tombstones(): readonly string[] {
    return NAMES.filter((name) => {
      const replicas = replicaSets(this.#oracle.newest, hasher(name, KEY_BITS)).old;
      return this.#nodes.some(
        ({ life, log }) =>
          replicas.includes(log.nodeId) && life?.store.head(objectKey(name, KEY_BITS))?.kind === 'tombstone',
      );
    });
  }
}

/** Runs one seed with these rules. The same seed and rules give the same report. */
export function runRegisters(seed: number, rules: Rules): Promise<SeedReport> {
  return new RegisterRun(seed, rules).run(seed);
}
