/**
 * Randomized simulation of the per-key Paxos registers. Up to five in-memory nodes serve clients under rebalances,
 * crashes, disk wipes, expiring uploads, tombstone GC, clock skew and network faults. Every history is checked for
 * linearizability. After faults stop, every key must be readable and every tombstone purged. With an
 * erasure code there are up to two more nodes than shards, and the code can change.
 *
 * The wire protocol, log files and layout consensus are omitted for speed. Each seed enables its own subset of faults.
 * With all faults enabled at once, some injected bugs went undetected for tens of thousands of seeds. Source:
 * protocol#registers, protocol#tests.
 */
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import { parseCode, type ErasureCode } from '../../../../src/common/domain/bodies/erasure-code.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import { OPERATION_DEADLINE_MS } from '../../../../src/common/domain/limits.ts';
import type { Rules } from '../../../../src/common/domain/rules.ts';
import { NODE_TUNING, type NodeTuning } from '../../../../src/node/lifecycle/node-tuning.ts';
import { getNamePosition, objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { findReplicaSets } from '../../../../src/cluster/ring/placement.ts';
import { checkBodies } from '../checkers/bodies.ts';
import { chance, pick, type SimRandom } from '../sim-random.ts';
import { drawTargetCode, toRingOptions } from '../sim-tuning.ts';
import { ComponentSimulation, type ComponentReport, type SeedOrCase } from '../component-simulation.ts';
import { KEY_BITS, LayoutOracle, REPLICAS } from './layout-oracle.ts';
import { MemoryClients } from './memory-clients.ts';
import { drawCodedTuning, MemoryCoding } from './memory-coding.ts';
import { MemoryNetwork } from './memory-network.ts';
import { MemoryNode, type MemoryNodeDeps } from './memory-node.ts';
import { MemoryLog } from './memory-store.ts';
import { peek } from '../../../support/peek.ts';

const OBJECT_KEYS = ['k0', 'k1', 'k2'];
const CLIENT_COUNT = 5;
const MAX_THINK_TIME_MS = 120;
const GOSSIP_MS = 1_000;
/** Probability per tick of the layout oracle. */
const CODE_CHANGE_RATE = 0.02;
/** Duration of the fault phase, in virtual milliseconds. */
const FAULT_PHASE_MS = 6_000;
const QUIESCE_TIMEOUT_MS = 60_000;

/** Probabilities per tick. `crash` and `wipe` apply to each node. */
interface FaultRates {
  readonly crash: number;
  readonly wipe: number;
  readonly partition: number;
  readonly rebalance: number;
  /** Probability that a new layout is pushed to a node. Otherwise the node learns it later from a peer. */
  readonly announce: number;
  /** Maximum downtime after a crash. */
  readonly downMsMax: number;
}

/** Draws node tuning with timeouts scaled down for short simulations. */
export function drawTuning(sim: ComponentSimulation, random: SimRandom): NodeTuning {
  // The low seeds that CI runs catch up one range at a time. Random seeds are higher, and cover batches.
  const isBatched = sim.choose('batched catch-up', sim.seed >= 10_000);
  return {
    ...NODE_TUNING,
    catchUp: isBatched ? { batchRangesMax: 16, reportDelayMs: 100 } : { batchRangesMax: 1, reportDelayMs: 0 },
    bodies: {
      ...BODY_LIMITS,
      stagingTtlMs: sim.choose(
        'staging TTL ms',
        chance(random, 0.4) ? 20 + random.intBelow(400) : BODY_LIMITS.stagingTtlMs,
      ),
    },
    operations: {
      ...NODE_TUNING.operations,
      callTimeoutMs: 90,
      backOffMinMs: 5,
      backOffMaxMs: 60,
      resolver: { pendingMax: 100, delayMinMs: 50, delayMaxMs: 500 },
    },
    keyRepair: { ...NODE_TUNING.keyRepair, delayMinMs: 100, delayMaxMs: 500 },
    antiEntropy: { intervalMs: 600_000, retryMs: 50, retryMaxMs: 500 },
    hints: { ...NODE_TUNING.hints, intervalMs: 50 },
    tombstoneGc: {
      ageMs: sim.choose('tombstone age ms', 1 + random.intBelow(100)),
      minSinceAcceptMs: 1,
      staggerMs: 20,
      passDurationMs: 40,
      stepMs: 1,
      scanBatchSize: 10,
      maxWriteBacksPerPass: 10,
    },
    transferTimeoutMs: 90,
    repairRetryMs: 50,
  };
}

class RegisterRun {
  readonly #sim: ComponentSimulation;
  readonly #random: SimRandom;
  readonly #rules: Rules;
  readonly #network: MemoryNetwork;
  readonly #nodes: readonly MemoryNode[];
  readonly #clients: MemoryClients;
  readonly #oracle: LayoutOracle;
  readonly #rates: FaultRates;
  /** Includes one that may be unused. */
  readonly #addresses: readonly string[];
  readonly #coding: MemoryCoding | null;
  readonly #counts = { crashes: 0, wipes: 0 };
  #isFaultPhase = true;

  constructor(source: SeedOrCase, rules: Rules, code: ErasureCode | null) {
    const sim = new ComponentSimulation(source, {
      durationMsMax: FAULT_PHASE_MS + (code === null ? 1 : 3) * QUIESCE_TIMEOUT_MS + 1_000,
      eventsMax: 1_000_000,
    });
    const random = sim.random.fork('faults');
    const drawRate = (probability: number, max: number): number =>
      chance(random, probability) ? random.float() * max : 0;
    this.#sim = sim;
    this.#random = random;
    this.#rules = rules;
    this.#addresses = Array.from({ length: toRingOptions(code).replicas + 2 }, (_, i) => `node:${i + 1}`);
    this.#coding = code && new MemoryCoding(sim, () => ({ nodes: this.#nodes, layout: this.#oracle.newestLayout }));
    const messageFaults = sim.choose('message faults', {
      lossRate: drawRate(0.5, 0.2),
      duplicateRate: drawRate(0.3, 0.1),
      delayMsMax: 2 + random.intBelow(30),
      slowRate: 0,
    });
    this.#network = new MemoryNetwork(sim.clock, sim.forkTiming('network'), messageFaults);
    this.#rates = {
      crash: drawRate(0.6, 0.012),
      wipe: drawRate(0.4, 0.003),
      partition: drawRate(0.4, 0.01),
      rebalance: drawRate(0.7, 0.1),
      announce: sim.choose('announce rate', pick(random, [0.5, 1])),
      downMsMax: pick(random, [100, 400, 2_000]),
    };
    const options = {
      zone: '',
      machine: '',
      weight: 1,
      ring: { keyBits: KEY_BITS, replicas: REPLICAS, tokensPerNode: 1, candidatesPerToken: 1 },
      outAfterMs: null,
      metricsPerPeer: false,
      tuning: code === null ? drawTuning(sim, random) : drawCodedTuning(sim, random, drawTuning(sim, random), code),
      syncMsMax: sim.choose('max sync ms', 1 + random.intBelow(30)),
      loadMsMax: sim.choose('max load ms', pick(sim.random.fork('loads'), [0, 0, 5, 60])),
    };
    const onLayout: LayoutOracle['onAdopted'] = (nodeId, layout) => {
      this.#oracle.onAdopted(nodeId, layout);
    };
    const onStart: MemoryNodeDeps['onStart'] = ({ member }) => {
      member.driver.confirmLogPosition();
    };
    const deps = { sim, network: this.#network, rules, onLayout, onStart, coverage: this.#coding?.coverage };
    this.#nodes = this.#addresses
      .slice(0, sim.choose('nodes', this.#addresses.length - 1 + random.intBelow(2)))
      .map((name) => new MemoryNode(deps, options, name));
    const skewMsMax = chance(random, 0.5) ? random.intBelow(300) : 0;
    for (const node of this.#nodes)
      node.skew.skewMs = sim.choose('clock skew ms', random.intBelow(2 * skewMsMax + 1) - skewMsMax);
    this.#oracle = new LayoutOracle(sim.random.fork('layouts'), this.#nodes, OBJECT_KEYS, code);
    this.#clients = new MemoryClients(sim, this.#nodes, OBJECT_KEYS, code !== null);
  }

  async run(changesCode: boolean): Promise<ComponentReport> {
    const { violations } = await this.#sim.run(async () => {
      for (const node of this.#nodes) this.#startAsMember(node);
      this.#runPeriodically(20, () => {
        if (this.#isFaultPhase) this.#injectFaults();
      });
      this.#runPeriodically(15, () => {
        const mayChangeCode = changesCode && this.#isFaultPhase;
        if (mayChangeCode && this.#sim.occurs('code change', chance(this.#random, CODE_CHANGE_RATE)))
          this.#changeCode();
        const shouldRebalance =
          this.#isFaultPhase && this.#sim.occurs('rebalance', chance(this.#random, this.#rates.rebalance));
        if (this.#oracle.tick(this.#sim.clock.nowMs(), shouldRebalance)) this.#announceLayout();
      });
      this.#runPeriodically(GOSSIP_MS, () => {
        this.#announceLayout();
      });
      this.#clients.start(CLIENT_COUNT, MAX_THINK_TIME_MS);
      await this.#sim.clock.sleep(FAULT_PHASE_MS);
      this.#stopFaults();
      await this.#checkFinalState();
    });
    const purges = this.#nodes.flatMap(({ log }) => log.records.filter(({ record }) => record.kind === 'purge'));
    const counts = {
      ...this.#clients.counts,
      ...this.#counts,
      ...this.#coding?.coverage.counts,
      rebalances: this.#oracle.rebalanceCount,
      purges: purges.length,
      bodyFetches: this.#network.requestCounts.get('chunk-fetch') ?? 0,
    };
    return { violation: violations[0] ?? null, counts, runCase: this.#sim.toCase() };
  }

  #startAsMember(node: MemoryNode): void {
    this.#oracle.onAdopted(node.log.nodeId, this.#oracle.newestLayout);
    node.startWith(this.#oracle.newestLayout);
  }

  #runPeriodically(periodMs: number, run: () => void): void {
    this.#sim.clock.after(periodMs, () => {
      run();
      this.#runPeriodically(periodMs, run);
    });
  }

  #changeCode(): void {
    const code = parseCode(this.#sim.choose('target code', drawTargetCode(this.#random, this.#nodes.length - 1)));
    this.#oracle.changeCode(code ?? { dataShards: 1, parityShards: REPLICAS - 1 });
    this.#announceLayout();
  }

  /** Sends the newest layout to nodes that lack it. */
  #announceLayout(): void {
    this.#coding?.check();
    const { newestLayout: newest } = this.#oracle;
    for (const node of this.#nodes)
      if (node.process?.store.layout()?.epoch !== newest.epoch && chance(this.#random, this.#rates.announce))
        this.#network.transmit(
          pick(this.#random, this.#nodes).name,
          node.name,
          () => void node.process?.core.member.driver.adopt(newest),
        );
  }

  #injectFaults(): void {
    const { blockedLinks } = this.#network;
    const rates = this.#rates;
    const random = this.#random;
    const shouldCrashAllNodes = rates.crash > 0 && chance(random, 0.002);
    for (const node of this.#nodes) {
      if (node.process === null) continue;
      const shouldWipe = this.#sim.occurs(`wipe ${node.name}`, chance(random, rates.wipe));
      if (shouldWipe && this.#oracle.isIntact && this.#coding?.hasSpareShards() !== false) this.#wipe(node);
      else if (this.#sim.occurs(`crash ${node.name}`, shouldCrashAllNodes || chance(random, rates.crash)))
        this.#crash(node);
    }
    if (!this.#sim.occurs('partition', chance(random, rates.partition))) return;
    const isolatedNode = pick(random, this.#addresses);
    const links = this.#addresses
      .flatMap((other) => [`${isolatedNode}>${other}`, `${other}>${isolatedNode}`])
      .filter(() => chance(random, 0.8));
    for (const link of this.#sim.choose('blocked links', links)) blockedLinks.add(link);
    this.#sim.clock.after(this.#sim.choose('partition ms', 100 + random.intBelow(900)), () => {
      blockedLinks.clear();
    });
  }

  #crash(node: MemoryNode): void {
    node.crash();
    this.#counts.crashes++;
    this.#sim.clock.after(this.#sim.choose('downtime ms', 20 + this.#random.intBelow(this.#rates.downMsMax)), () => {
      node.start();
    });
  }

  /** Restarts the node with an empty disk and a new identity. */
  #wipe(node: MemoryNode): void {
    node.crash();
    this.#counts.wipes++;
    const { nodeId, bootCount } = node.log;
    node.log = new MemoryLog(this.#rules.emptyDiskGetsNewId ? (this.#random.hex(16) as NodeId) : nodeId);
    // Keep the boot count, or peers would detect a disk rollback.
    if (!this.#rules.emptyDiskGetsNewId) node.log.bootCount = bootCount;
    this.#sim.clock.after(this.#sim.choose('downtime ms', 20 + this.#random.intBelow(this.#rates.downMsMax)), () => {
      this.#startAsMember(node);
    });
  }

  #stopFaults(): void {
    this.#isFaultPhase = false;
    this.#clients.stop();
    this.#coding?.stopExpiry();
    Object.assign(this.#network.faults, { lossRate: 0, duplicateRate: 0 });
    this.#network.blockedLinks.clear();
  }

  async #checkFinalState(): Promise<void> {
    const isUp = (): boolean => this.#nodes.every(({ process }) => process !== null);
    await this.#sim.waitUntil(isUp, 3_000, 10);
    if (this.#coding !== null) {
      await this.#waitForOperations();
      if (!(await this.#sim.waitUntil(() => this.#oracle.isSettled, QUIESCE_TIMEOUT_MS / 2, 100)))
        this.#sim.fail('the rebalances do not end');
      await this.#coding.waitForRepair();
    }
    for (const { name, process } of this.#nodes)
      if (process !== null)
        (await checkBodies(name, process.store, () => false)).forEach((violation) => {
          this.#sim.fail(violation);
        });
    for (const name of OBJECT_KEYS) {
      const coordinator = pick(this.#random, this.#nodes).process?.core.replication.coordinator;
      if (coordinator === undefined || !(await this.#clients.read(name, coordinator)))
        this.#sim.fail(`${name} can't be read after the faults`);
    }
    const violation = this.#clients.findViolation();
    if (violation !== null) this.#sim.fail(violation);
    if (!(await this.#sim.waitUntil(() => this.#findTombstones().length === 0, QUIESCE_TIMEOUT_MS / 2, 20)))
      this.#sim.fail(`tombstones are never purged: ${this.#findTombstones().join(', ')}`);
  }

  /**
   * A late overwrite would break the stream of a final read. And a write whose full copies have expired retries until
   * its deadline if a node that staged one has left the replica set, which delays catch-up and recoding.
   */
  async #waitForOperations(): Promise<void> {
    const isIdle = (): boolean =>
      this.#nodes.every(({ process }) => process?.core.replication.coordinator.getLoad().inFlight === 0);
    if (!(await this.#sim.waitUntil(isIdle, 1.5 * OPERATION_DEADLINE_MS, 20)))
      this.#sim.fail('the operations do not end');
  }

  /** Returns the keys that still have a tombstone on some replica. */
  #findTombstones(): readonly string[] {
    return OBJECT_KEYS.filter((name) => {
      const replicas = findReplicaSets(this.#oracle.newestLayout, getNamePosition(name, KEY_BITS)).old;
      return this.#nodes.some(
        ({ process, log }) =>
          replicas.includes(log.nodeId) &&
          peek(process?.store)?.getSummary(objectKey(name, KEY_BITS))?.kind === 'tombstone',
      );
    });
  }
}

/** Runs one seed or case. Deterministic for given arguments. */
export function runRegisters(
  source: SeedOrCase,
  rules: Rules,
  code: ErasureCode | null = null,
  changesCode = false,
): Promise<ComponentReport> {
  return new RegisterRun(source, rules, code).run(changesCode);
}
