/**
 * One simulation run of a cluster of complete nodes, in five phases.
 *
 * 1. Boot: all initial nodes start serving.
 *
 * 2. Faults: the workload runs concurrently with the fault plan. Some seeds then enter liveness mode, in which a
 * healthy majority (the "core") must make progress while the other nodes stay faulty.
 *
 * 3. Quiescence: within a time limit, every node must be serving with the same stable layout.
 *
 * 4. Checks: reads, linearizability, durability, object data and ring neighbors. Then one node crashes and every key is
 * read again. Some seeds also run a disaster recovery.
 *
 * 5. Shutdown: every node stops gracefully without leaking resources.
 */
import { DhtError } from '../../../src/common/domain/errors/error-catalog.ts';
import { compareNames } from '../../../src/common/domain/registers/name-order.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import { checkAcknowledged, type CheckedNode } from './checkers/acknowledged.ts';
import { checkBodies } from './checkers/bodies.ts';
import { checkConvergence } from './checkers/convergence.ts';
import { checkMajorityVersion } from './checkers/majority-version.ts';
import { checkDurability } from './checkers/durability.ts';
import { findGarbage } from './checkers/orphaned-files.ts';
import { INDEX_EVENTS } from './checkers/indexes.ts';
import { checkLinearizability } from './checkers/linearizability.ts';
import { checkListing } from './checkers/listings.ts';
import { findUnsettledLogs } from './checkers/log-space.ts';
import { OBJECT_MODEL } from './checkers/object-model.ts';
import { checkNeighbors } from './checkers/neighbors.ts';
import { findMissingShards } from './checkers/shards.ts';
import { LivenessCore } from './liveness-core.ts';
import { DisasterRun } from './disaster.ts';
import type { LivenessPlan, Disaster } from './fault-plan.ts';
import { FaultRunner } from './fault-runner.ts';
import { History } from './history.ts';
import type { RunScript } from './run-script.ts';
import { SimCluster } from './sim-cluster.ts';
import type { SimDiskOptions } from './sim-disk.ts';
import { watchCounter } from './sim-meter.ts';
import { HEALTHY_NETWORK, SimNetwork } from './sim-network.ts';
import type { SimNode, StartInstance } from './sim-node.ts';
import { pick } from './sim-random.ts';
import type { SimulationOptions, SimulationResult } from './simulation.ts';
import { Simulation } from './simulation.ts';
import type { WorkloadOptions } from './workload.ts';
import { Workload } from './workload.ts';
import { peek } from '../../support/peek.ts';
import { drawByteThreads, drawProcesses } from './sim-tuning.ts';

export interface FullNodeRunOptions {
  readonly simulation: SimulationOptions;
  readonly disk: SimDiskOptions;
  readonly script: RunScript;
  readonly workload: Omit<WorkloadOptions, 'names'>;
  /** Virtual milliseconds allowed for startup. */
  readonly bootMsMax: number;
  readonly quiesceMsMax: number;
  /** Virtual milliseconds allowed for replicas to converge, enough for several anti-entropy rounds. */
  readonly convergeMsMax: number;
  /** Virtual milliseconds allowed for tombstone GC after quiescence. Null if tombstones outlive the run. */
  readonly tombstoneGcTimeoutMs: number | null;
}

export interface RunObserver {
  addFrame(atMs: number, from: string, to: string, bytes: Buffer): void;
  addLine(atMs: number, source: string, text: string): void;
}

export interface FullNodeRunResult extends SimulationResult {
  /** Counters for faults, operation outcomes and other events. */
  readonly counts: ReadonlyMap<string, number>;
}

const MAX_SEARCH_STEPS = 1_000_000;
/**
 * A partitioned sender can delay the deletion of a partial file by up to 15 s (a 10 s stall timeout and a 5 s retry).
 */
const ORPHAN_GRACE_MS = 30_000;
/** A shrink round waits for space pressure, which outlasts a full disk by a minute, and 90 seconds after writes. */
const SHRINK_GRACE_MS = 210_000;
/** A check can be the first to read a corrupt record. That is repaired only a second later, so the check is retried. */
const MAX_CHECK_ATTEMPTS = 5;
const REPAIR_WAIT_MS = 5_000;
/** Key prefixes. The last two sort differently in UTF-8 and UTF-16. */
const KEY_PREFIXES: readonly string[] = ['', 'a/', '', '\u{ff5e}/b/', '\u{10400}/'];

export class FullNodeRun {
  readonly #options: FullNodeRunOptions;
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #cluster: SimCluster;
  readonly #network: SimNetwork;
  readonly #history = new History();
  readonly #faults: FaultRunner;
  readonly #workload: Workload;
  readonly #objectKeys: readonly string[];
  #nextPort = 1;
  /** The healthy majority during liveness mode, otherwise null. */
  #livenessCore: LivenessCore | null = null;
  #purgedTombstones = 0;
  #livenessRuns = 0;
  #disasters = 0;

  constructor(startInstance: StartInstance, options: FullNodeRunOptions) {
    this.#options = options;
    const sim = new Simulation(options.simulation);
    this.#sim = sim;
    this.#random = sim.random.fork('run');
    const { salt, setup } = options.script;
    const saltedRandom = sim.random.fork(`salt ${salt}`);
    this.#network = new SimNetwork({ clock: sim.clock, random: saltedRandom.fork('network') }, HEALTHY_NETWORK);
    const onPurged = (count: number): void => void (this.#purgedTombstones += count);
    const startWatched: StartInstance = (adapters, config) => {
      const meter = watchCounter('dht_storage_tombstones_purged_total', onPurged, adapters.meter);
      return startInstance({ ...adapters, meter }, config);
    };
    this.#cluster = new SimCluster(
      { sim, network: this.#network, startInstance: startWatched },
      {
        disk: options.disk,
        diskRandom: saltedRandom,
        selectProcess: drawProcesses(sim.seed),
        hasByteThreads: drawByteThreads(sim.seed),
      },
    );
    this.#faults = new FaultRunner({
      sim,
      cluster: this.#cluster,
      network: this.#network,
      addNode: () => {
        this.#join();
      },
    });
    this.#objectKeys = Array.from(
      { length: setup.keyCount },
      (_, i) => `${KEY_PREFIXES[i % KEY_PREFIXES.length] ?? ''}file ${i}`,
    );
    this.#workload = new Workload(
      {
        clock: sim.clock,
        random: sim.random.fork('clients'),
        history: this.#history,
        gateways: () => this.#cluster.gateways().filter(({ name }) => this.#livenessCore?.acceptsClients(name) ?? true),
        onStored: (name, version) => {
          this.#checkAcknowledged(name, version);
        },
        note: (source, text) => sim.note(source, text),
        fail: (violation) => sim.fail(violation),
      },
      { ...options.workload, names: this.#objectKeys },
    );
  }

  get cluster(): SimCluster {
    return this.#cluster;
  }

  /** Reports every message and transcript line. A run has at most one observer. */
  observe(observer: RunObserver): void {
    this.#network.watchFrames((from, to, frame) => {
      observer.addFrame(this.#sim.clock.nowMs(), from, to, frame);
    });
    this.#sim.transcript.watch((atMs, source, text) => {
      observer.addLine(atMs, source, text);
    });
  }

  /** Fails the run with an error caught by the host process, such as an unhandled rejection. */
  abort(text: string): void {
    this.#sim.abort(text);
  }

  async run(): Promise<FullNodeRunResult> {
    const result = await this.#sim.run(() => this.#main());
    const { counts: faults } = this.#faults;
    const counts = new Map<string, number>([
      ...faults,
      ...this.#workload.counts,
      ...Object.entries(this.#cluster.shards.coverage.counts),
      ...Object.entries(this.#cluster.indexCounts),
      ['layouts', this.#cluster.layouts.count()],
      ['liveness mode runs', this.#livenessRuns],
      ['disasters', this.#disasters],
    ]);
    if (faults.has('crash') || faults.has('crash-all')) counts.set('runs with a crash', 1);
    if (faults.has('join') || faults.has('leave')) counts.set('runs with a layout change', 1);
    if (INDEX_EVENTS.every((event) => counts.get(event) !== 0)) counts.set('runs with all index events', 1);
    return { ...result, counts };
  }

  async #main(): Promise<void> {
    const { setup, plan, operations } = this.#options.script;
    this.#boot(plan.initialNodes, setup.isJointBootstrap);
    if (!(await this.#waitForQuiescence(this.#options.bootMsMax, 'started'))) return;
    const bootLayouts = this.#cluster.layoutSizes.length;
    if (setup.hasIndexFaults) void this.#cluster.damageIndexes(this.#sim.random.fork('index faults'));
    await Promise.all([this.#workload.run(operations), this.#faults.run(plan)]);
    this.#faults.finish();
    if (plan.livenessMode !== null) await this.#runLivenessMode(plan.livenessMode);
    if (this.#sim.hasFailed()) return;
    this.#sim.note('run', 'all faults have ended');
    if (!(await this.#waitForQuiescence(this.#options.quiesceMsMax, 'quiesced'))) return;
    if (!(await this.#cluster.waitForRecoding())) return;
    if (!(await this.#waitForConvergence())) return;
    this.#checkNoEarlyPurge(Math.min(plan.initialNodes, ...this.#cluster.layoutSizes.slice(bootLayouts)));
    await this.#runChecks();
    if (this.#sim.hasFailed()) return;
    await this.#readWithOneNodeDown();
    this.#checkHistory();
    if (plan.disaster !== null && !this.#sim.hasFailed()) await this.#runDisaster(plan.disaster);
    if (this.#sim.hasFailed()) return;
    this.#cluster.finishChecks();
    await Promise.all(this.#cluster.nodes().map((node) => node.stop()));
  }

  /** Starts the initial nodes, which either bootstrap together or join through an earlier node. */
  #boot(count: number, isJointBootstrap: boolean): void {
    const names = Array.from({ length: count }, () => `node:${this.#nextPort++}`);
    for (const [index, name] of names.entries()) {
      const port = Number(name.slice('node:'.length));
      const seeds = isJointBootstrap ? names : index === 0 ? [] : [pick(this.#random, names.slice(0, index))];
      this.#cluster.add({ host: 'node', port, seeds, bootstrapExpect: isJointBootstrap ? count : 1 });
    }
  }

  #join(hasOwnProcess = false): SimNode {
    const seeds = this.#cluster.nodes().map(({ name }) => name);
    return this.#cluster.add({ host: 'node', port: this.#nextPort++, seeds, bootstrapExpect: 1, hasOwnProcess });
  }

  async #runLivenessMode(livenessPlan: LivenessPlan): Promise<void> {
    const { bootMsMax, quiesceMsMax } = this.#options;
    const isUp = (): boolean => this.#cluster.nodes().every((node) => node.instance() !== null);
    if (!(await this.#sim.waitUntil(isUp, bootMsMax, 50))) return;
    const core = LivenessCore.choose({ sim: this.#sim, cluster: this.#cluster, network: this.#network }, livenessPlan);
    if (core === null) return;
    core.injectOutsideFaults(null);
    this.#livenessCore = core;
    this.#livenessRuns++;
    const mayGrow = core.mustAcceptJoin();
    // The permanent faults must also separate it from the nodes outside the core.
    const joiningNode = this.#join(true);
    core.add(joiningNode);
    const hasGrown = await this.#sim.waitUntil(
      () => this.#sim.hasFailed() || core.describeInstability(joiningNode) === null,
      quiesceMsMax,
      50,
    );
    if (mayGrow && !hasGrown && core.mustAcceptJoin())
      this.#sim.fail(
        `the core made no progress within ${quiesceMsMax} ms: ${core.describeInstability(joiningNode) ?? ''}`,
      );
    for (const name of this.#objectKeys) {
      if (!core.hasQuorumFor(name)) continue;
      const isRead = (await this.#workload.get('core', name, this.#random, 'whole')) !== undefined;
      const isWritten = await this.#workload.putSmall('core', name, this.#random);
      if (core.hasQuorumFor(name) && !(isRead && isWritten))
        this.#sim.fail(`"${name}" can't be ${isRead ? 'written' : 'read'} although the core has a quorum`);
    }
    this.#livenessCore = null;
    this.#faults.finish();
  }

  async #runDisaster(disaster: Disaster): Promise<void> {
    const run = new DisasterRun({
      sim: this.#sim,
      random: this.#sim.random.fork('disaster run'),
      cluster: this.#cluster,
      history: this.#history,
      workload: this.#workload,
      names: this.#objectKeys,
      addNode: () => {
        this.#join();
      },
    });
    if (await run.run(disaster)) this.#disasters++;
  }

  async #waitForQuiescence(timeoutMs: number, milestone: string): Promise<boolean> {
    const startMs = this.#sim.clock.nowMs();
    const isQuiescent = await this.#sim.waitUntil(
      () => this.#sim.hasFailed() || this.#cluster.isQuiescent(),
      timeoutMs,
      50,
    );
    if (this.#sim.hasFailed()) return false;
    if (isQuiescent)
      this.#sim.note('run', `the cluster ${milestone} within ${Math.round(this.#sim.clock.nowMs() - startMs)} ms`);
    else
      this.#sim.fail(
        `the cluster has not ${milestone} within ${timeoutMs} ms: ${this.#cluster.describeInstability() ?? ''}`,
      );
    return isQuiescent;
  }

  /** Waits for replicas to converge without read repair. */
  async #waitForConvergence(): Promise<boolean> {
    const findDivergence = (): string | null =>
      checkConvergence(this.#objectKeys, this.#cluster.programs(), this.#hadClockFault());
    if (
      await this.#sim.waitUntil(
        () => this.#sim.hasFailed() || findDivergence() === null,
        this.#options.convergeMsMax,
        200,
      )
    )
      return !this.#sim.hasFailed();
    this.#sim.fail(`not repaired within ${this.#options.convergeMsMax} ms: ${findDivergence() ?? ''}`);
    return false;
  }

  #hadClockFault(): boolean {
    return this.#faults.wrongClocks.size > 0;
  }

  /** Checks that tombstones that should outlive the run did, provided that a majority of clocks was always right. */
  #checkNoEarlyPurge(minMembers: number): void {
    if (this.#options.tombstoneGcTimeoutMs !== null || 2 * this.#faults.wrongClocks.size >= minMembers) return;
    if (this.#purgedTombstones > 0) this.#sim.fail('a tombstone was purged before its true time');
  }

  /** Checks that all tombstones and empty registers are purged. Skipped after clock faults, which can postdate them. */
  async #checkTombstoneGc(): Promise<void> {
    const { tombstoneGcTimeoutMs } = this.#options;
    if (tombstoneGcTimeoutMs === null || this.#hadClockFault()) return;
    const findTombstones = (): readonly string[] =>
      this.#cluster.nodes().flatMap((node) => {
        const { tombstones = 0, emptyRegisters = 0 } = node.instance()?.store.totals() ?? {};
        return tombstones + emptyRegisters === 0
          ? []
          : [`${node.name} has ${tombstones} and ${emptyRegisters} promises`];
      });
    if (!(await this.#sim.waitUntil(() => findTombstones().length === 0, tombstoneGcTimeoutMs, 50)))
      this.#sim.fail(`tombstones are never purged: ${findTombstones().join(', ')}`);
  }

  async #retryUntilRepaired<T>(check: () => Promise<T>): Promise<T> {
    for (let attempt = 1; ; attempt++) {
      try {
        return await check();
      } catch (error) {
        if (!(error instanceof DhtError) || error.code !== 'DHT_ERR_DATA_DAMAGED' || attempt === MAX_CHECK_ATTEMPTS)
          throw error;
        await this.#sim.waitUntil(() => this.#sim.hasFailed(), REPAIR_WAIT_MS, 50);
      }
    }
  }

  async #runChecks(): Promise<void> {
    const areNeighborsCorrect = (): boolean => checkNeighbors(this.#cluster.views()).length === 0;
    if (!(await this.#sim.waitUntil(areNeighborsCorrect, 5000, 50)))
      checkNeighbors(this.#cluster.views()).forEach((violation) => this.#sim.fail(violation));
    for (const node of this.#cluster.nodes()) {
      const instance = node.instance();
      if (instance === null) continue;
      const violations = await this.#retryUntilRepaired(() =>
        checkBodies(node.name, instance.store, (bodyId) => node.mayHaveLostBody(bodyId)),
      );
      for (const violation of violations) this.#sim.fail(violation);
    }
    await this.#checkTombstoneGc();
    const presentKeys: string[] = [];
    for (const name of this.#objectKeys) {
      const writeId = await this.#workload.get('checker', name, this.#random, 'whole');
      if (writeId === undefined) this.#sim.fail(`"${name}" can't be read in steady state`);
      else this.#expectDurable(name, writeId);
      if (typeof writeId === 'string') presentKeys.push(name);
      const violation = await this.#retryUntilRepaired(() => checkMajorityVersion(name, this.#cluster.programs()));
      if (violation !== null) this.#sim.fail(violation);
    }
    await this.#checkListing(presentKeys);
    await this.#checkOrphanedFiles();
    await this.#checkLogsSettle();
  }

  async #checkLogsSettle(): Promise<void> {
    await this.#sim.waitUntil(() => findUnsettledLogs(this.#cluster.nodes()).length === 0, SHRINK_GRACE_MS, 100);
    for (const violation of findUnsettledLogs(this.#cluster.nodes())) this.#sim.fail(violation);
  }

  #checkAcknowledged(name: string, version: string): void {
    const layout = this.#cluster.newestLayout();
    const nodes = this.#cluster.nodes().flatMap((node) => {
      const nodeId = node.currentId();
      const instance = node.instance();
      if (nodeId === null || instance === null) return [];
      const { store } = instance;
      return [
        {
          nodeId,
          store: {
            getSummary: (key) => peek(store).getSummary(key),
            watermark: (key) => store.registers.watermark(key),
            hasBody: (key, bodyId) => peek(store).hasBody(key, bodyId) || node.mayHaveLostBody(bodyId),
          },
        } satisfies CheckedNode,
      ];
    });
    const violation = layout === null ? null : checkAcknowledged(name, version, layout, nodes);
    if (violation !== null) this.#sim.fail(violation);
  }

  /** Checks that unreferenced files are deleted, and that every replica has its shard (I20). */
  async #checkOrphanedFiles(): Promise<void> {
    const findOrphans = (): readonly string[] => [
      ...findGarbage(this.#cluster.nodes()),
      ...findMissingShards(this.#cluster.nodes()),
    ];
    await this.#sim.waitUntil(() => findOrphans().length === 0, ORPHAN_GRACE_MS, 100);
    for (const violation of findOrphans()) this.#sim.fail(violation);
  }

  /** Checks that a listing returns exactly the readable keys. */
  async #checkListing(presentKeys: readonly string[]): Promise<void> {
    const listing = await this.#workload.listAll('checker', this.#random, '', null, 3);
    const expected = presentKeys.toSorted(compareNames).join(', ');
    const listed = listing?.names.join(', ') ?? 'an error';
    if (listed !== expected)
      this.#sim.fail(`expected keys ${expected} in steady state, but the listing returned ${listed}`);
  }

  /** Checks that every key stays readable with one node down. */
  async #readWithOneNodeDown(): Promise<void> {
    const nodes = this.#cluster.nodes();
    if (nodes.length < 3) return;
    const victim = pick(this.#random, nodes);
    victim.crash();
    for (const name of this.#objectKeys) {
      const writeId = await this.#workload.get('checker', name, this.#random, 'whole');
      if (writeId === undefined) this.#sim.fail(`"${name}" can't be read without ${victim.name}`);
      else this.#expectDurable(name, writeId);
    }
    victim.start();
    await this.#waitForQuiescence(this.#options.quiesceMsMax, 'quiesced');
  }

  #expectDurable(name: string, writeId: string | null): void {
    const violation = checkDurability(name, this.#history.entries(), writeId);
    if (violation !== null) this.#sim.fail(violation);
  }

  #checkHistory(): void {
    for (const listing of this.#workload.listings) {
      checkListing(listing, this.#history.entries(), this.#objectKeys).forEach((violation) =>
        this.#sim.fail(violation),
      );
    }
    const check = checkLinearizability(this.#history.entries(), OBJECT_MODEL, MAX_SEARCH_STEPS);
    if (check.kind === 'undecided')
      this.#sim.fail(
        `the linearizability check of "${check.key}" exceeded ${MAX_SEARCH_STEPS} steps and is inconclusive`,
      );
    if (check.kind !== 'violation') return;
    const blockedOps = check.stuck.map(
      ({ client, op, result }) => `${client}: ${JSON.stringify(op)} -> ${JSON.stringify(result)}`,
    );
    this.#sim.fail(
      `"${check.key}" is not linearizable: after ${check.prefix.length} operations none of these can follow: ` +
        `${blockedOps.join('; ')}`,
    );
  }
}
