/**
 * Runs a fault plan that includes a restore of the whole cluster (`createRestorePlan`) under S3 load, and checks I31.
 * With a file backup in place of the snapshots (`createBackupPlan`), the same checks establish I41.
 */
import type { FsckPageJson } from '../../../../src/common/domain/http/fsck-types.ts';
import { getCodeWidth, type ErasureCode } from '../../../../src/common/domain/bodies/erasure-code.ts';
import { SYSTEM_POSITION, ROW_PREFIX } from '../../../../src/common/domain/registers/partition.ts';
import { createJobsOptions } from '../../../../src/model/jobs/jobs.ts';
import { ObjectModel } from '../../../../src/model/object-model.ts';
import { scanRecords } from '../../../../src/model/records/scan.ts';
import { checkPage } from '../../../../src/maintenance/fsck/fsck.ts';
import { reconcileSnapshots } from '../../../../src/maintenance/restore/reconciliation.ts';
import { GARBAGE_RETENTION_MS } from '../../../../src/model/uploads/download-leases.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';
import { createTestScope } from '../../../support/test-scope.ts';
import { findGarbage } from '../checkers/orphaned-files.ts';
import { findMissingShards } from '../checkers/shards.ts';
import type { FileBackupPlan } from '../fault.ts';
import { createBackupPlan, createRestorePlan, type FaultPlan } from '../fault-plan.ts';
import { FaultRunner } from '../fault-runner.ts';
import { ProcessClock, type WallSkew } from '../process-clock.ts';
import { ProcessGate } from '../process-gate.ts';
import type { SimCluster } from '../sim-cluster.ts';
import { SimLog } from '../sim-log.ts';
import { SIM_METER } from '../sim-meter.ts';
import { HEALTHY_NETWORK, SimNetwork } from '../sim-network.ts';
import { FAST_SWEEPERS } from '../sim-tuning.ts';
import { ComponentSimulation, type ComponentReport, type SeedOrCase } from '../component-simulation.ts';
import { DAY_MS } from './history.ts';
import { Violation } from './key-checker.ts';
import { RestoreWorkload, type ModelProcess } from './restore-workload.ts';
import { createCluster } from './s3-cluster-run.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { trustLocalClock } from '../trust-local-clock.ts';

const TIMEOUT_MS = 60_000;
const POLL_MS = 50;
const INDEX_SCALE = 10;
/** A backup retains every index file, and the simulated disk slows down with their number. */
const BACKUP_INDEX_SCALE = 40;
/** A part in another partition than its upload stays if no snapshot has that upload. */
const SPREAD_PART = /#[0-9a-f]\0/;

/** The log rotates, and is compacted, every few seconds. */
const BUSY_LOG = {
  segmentBytes: 2 ** 14,
  maintenance: { checkpointBytes: 2 ** 16, minLiveFraction: 0.5, bytesPerSecond: 2 ** 24, settleMs: 500 },
};
/** The most that the labels of one backup can be apart. */
const LABEL_GAP_MS = 15_000;
/** The clients slow down in a longer copy. */
const FULL_LOAD_MS = 15_000;
const BACKUP_EVENTS = {
  rewinds: 'Restoring the state at the start of the backup',
  latestStates: 'The copy is complete',
  interruptedRewinds: 'rewind is interrupted',
  repeatedBackups: 'is repeated',
};

export function runRestoreSimulation(source: SeedOrCase, code: ErasureCode | null = null): Promise<ComponentReport> {
  const limits = { durationMsMax: 900_000, eventsMax: code === null ? 5_000_000 : 15_000_000 };
  const sim = new ComponentSimulation(source, limits);
  return runPlan(sim, code, createRestorePlan(sim.random.fork('faults'), code && getCodeWidth(code)));
}

/** @param overrides - Replace the drawn properties of the backup. */
export function runBackupSimulation(
  source: SeedOrCase,
  code: ErasureCode | null = null,
  overrides: Partial<FileBackupPlan> = {},
): Promise<ComponentReport> {
  const sim = new ComponentSimulation(source, { durationMsMax: 3 * 3_600_000, eventsMax: 30_000_000 });
  return runPlan(sim, code, createBackupPlan(sim.random.fork('faults'), code && getCodeWidth(code), overrides));
}

async function runPlan(sim: ComponentSimulation, code: ErasureCode | null, plan: FaultPlan): Promise<ComponentReport> {
  const run = new RestoreRun(sim, code, sim.choose('plan', plan));
  const { violations } = await sim.run(() =>
    run.main().catch((error: unknown) => {
      if (!(error instanceof Violation)) throw error;
      sim.abort(error.message);
    }),
  );
  return {
    violation: violations[0] ?? null,
    counts: { ...run.counts, ...run.backupCounts, ...Object.fromEntries(run.faults.counts) },
    runCase: sim.toCase(),
  };
}

/** As the guide requires, replaced shards are kept for longer than it takes to snapshot all nodes, and two new ones. */
function getRetentionMs(plan: FaultPlan): number {
  const { faults, initialNodes } = plan;
  const copyMs = findFileBackup(plan)?.durationMs;
  // Complete copies count as snapshots if they are minutes apart, which the default retention covers.
  if (copyMs !== undefined) return Math.min(copyMs + LABEL_GAP_MS, NODE_TUNING.shardSweeper.retentionMs);
  const gapsMs = faults.map(({ fault }) => (fault.kind === 'restore-all' ? fault.maxGapMs : 0));
  return FAST_SWEEPERS.shardSweeper.retentionMs + (initialNodes + 2) * Math.max(...gapsMs);
}

function findFileBackup({ faults }: FaultPlan): FileBackupPlan | undefined {
  return faults.flatMap(({ fault }) => (fault.kind === 'restore-all' ? (fault.fileBackup ?? []) : []))[0];
}

class RestoreRun {
  readonly backupCounts: Record<string, number> = {};
  readonly counts = { versions: 0, droppedVersions: 0, missingSnapshots: 0, rollbacks: 0, checkedVersions: 0 };
  readonly faults: FaultRunner;
  readonly #sim: ComponentSimulation;
  readonly #plan: FaultPlan;
  readonly #cluster: SimCluster;
  readonly #workload: RestoreWorkload;
  readonly #skew: WallSkew = { skewMs: 0 };
  /** Null while the node awaits the reconciliation. */
  readonly #models = new Map<DhtNode, ModelProcess | null>();
  #nextPort = 1;

  constructor(sim: ComponentSimulation, code: ErasureCode | null, plan: FaultPlan) {
    this.#sim = sim;
    this.#plan = plan;
    const fileBackup = findFileBackup(plan);
    const network = new SimNetwork({ clock: sim.clock, random: sim.forkTiming('network') }, HEALTHY_NETWORK);
    const shardSweeper = { ...FAST_SWEEPERS.shardSweeper, retentionMs: getRetentionMs(this.#plan) };
    const indexScale = fileBackup === undefined ? INDEX_SCALE : BACKUP_INDEX_SCALE;
    this.#cluster = createCluster(sim, network, code, shardSweeper, indexScale, fileBackup && BUSY_LOG);
    this.#workload = new RestoreWorkload(sim, () => this.#listModels(), code !== null);
    this.faults = new FaultRunner({
      sim,
      cluster: this.#cluster,
      network,
      addNode: () => this.#addNode(),
      restoreObserver: {
        onFirstSnapshot: () => {
          if (this.#workload.isBeforeSnapshots) sim.transcript.watch((_atMs, _source, text) => this.#countEvent(text));
          this.#workload.markBackupStart();
          this.#workload.slowdown = (fileBackup?.durationMs ?? 0) / FULL_LOAD_MS;
        },
        onRestore: (missingSnapshots) => {
          this.#workload.isRunning = false;
          this.counts.missingSnapshots = missingSnapshots;
        },
      },
    });
  }

  async main(): Promise<void> {
    const workload = this.#workload;
    while (this.#nextPort <= this.#plan.initialNodes) this.#addNode();
    await this.#waitUntilServing();
    await workload.createBuckets();
    void this.#cluster.injectIndexFaults();
    await Promise.all([this.#injectFaults(), workload.run()]);
    await this.#waitUntilServing();
    this.counts.versions = await workload.check();
    await this.#checkShards(findMissingShards);
    if (this.#cluster.shards.layout !== null) await this.#runFsck();
    await workload.overwriteAll();
    await this.#collectGarbage();
    await workload.check();
    await workload.deleteAll();
    await this.#collectGarbage();
    const registers = assertDefined(this.#cluster.gateways()[0], 'gateway').objects;
    for await (const { name } of scanRecords(registers, { prefix: ROW_PREFIX, limit: 100 }))
      if (!SPREAD_PART.test(name)) throw new Violation(`I31: leaked ${JSON.stringify(name)}`);
    await this.#checkShards(findGarbage);
    this.#cluster.finishChecks();
    Object.assign(this.counts, this.#cluster.indexCounts);
  }

  #countEvent(text: string): void {
    if (text.includes('Rolled back a write')) this.counts.rollbacks++;
    for (const [name, phrase] of Object.entries(BACKUP_EVENTS))
      if (text.includes(phrase)) this.backupCounts[name] = (this.backupCounts[name] ?? 0) + 1;
  }

  /** A deep check also compares the shards that the restore has rebuilt. */
  async #runFsck(): Promise<void> {
    // Pings that the last partition has dropped can still get a member suspected.
    await this.#sim.clock.sleep(3_000);
    await this.#waitUntilServing();
    const [node, process] = assertDefined(
      [...this.#models].find(([candidate]) => candidate === this.#cluster.programs()[0]?.service),
      'a node',
    );
    const { buckets, ciphers, uploadData } = assertDefined(process, 'a model').model;
    const deps = { registers: node.objects, replicas: node, buckets, ciphers, uploadData, clock: this.#sim.clock };
    let cursor: string | null = null;
    do {
      const page: FsckPageJson = await checkPage(deps, { prefix: '', isDeep: true, cursor });
      if (page.findings.length > 0) throw new Violation(`I31: fsck reports ${JSON.stringify(page.findings)}`);
      this.counts.checkedVersions += page.versions;
      ({ cursor } = page);
    } while (cursor !== null);
  }

  async #checkShards(listViolations: typeof findGarbage): Promise<void> {
    if (this.#cluster.shards.layout === null) return;
    const list = (): readonly string[] => listViolations(this.#cluster.nodes());
    if (!(await this.#sim.waitUntil(() => list().length === 0, 2 * TIMEOUT_MS + getRetentionMs(this.#plan), 1_000)))
      throw new Violation(`I31: ${list().join(', ')}`);
  }

  async #injectFaults(): Promise<void> {
    const { clock } = this.#sim;
    // Starts the reconciliation on nodes that have merged, so that faults can interrupt it.
    const startModels = (): void => {
      this.#listModels();
      timer = clock.after(POLL_MS, startModels);
    };
    let timer = clock.after(POLL_MS, startModels);
    await this.faults.run(this.#plan);
    this.faults.finish();
    // A leaving node is still a serving member for a moment.
    await clock.sleep(1_000);
    timer.cancel();
  }

  async #collectGarbage(): Promise<void> {
    for (let round = 0; round < 2; round++) {
      for (const { model } of this.#listModels()) await model.jobs.runDueWork();
      this.#skew.skewMs += 2 * GARBAGE_RETENTION_MS;
    }
    for (const { model } of this.#listModels()) await model.jobs.runDueWork();
  }

  #addNode(): void {
    const seeds = Array.from({ length: this.#plan.initialNodes }, (_, i) => `node:${i + 1}`);
    this.#cluster.add({ host: 'node', port: this.#nextPort++, seeds, bootstrapExpect: seeds.length });
  }

  async #waitUntilServing(): Promise<void> {
    const isServing = (): boolean =>
      this.#listModels().length === this.#cluster.nodes().length && this.#cluster.isQuiescent();
    if (!(await this.#sim.waitUntil(isServing, TIMEOUT_MS, POLL_MS)))
      throw new Violation(`I31: the cluster does not serve: ${this.#cluster.describeInstability() ?? 'reconciling'}`);
  }

  /** Also starts the model of each new process. */
  #listModels(): ModelProcess[] {
    return this.#cluster.nodes().flatMap((simNode) => {
      const exited = simNode.gateway()?.exited;
      if (exited === undefined) return [];
      const node = simNode.instance()?.service as DhtNode;
      if (!this.#models.has(node)) void this.#startModel(node, exited);
      return this.#models.get(node) ?? [];
    });
  }

  /** Mirrors src/app/program/restore.ts. */
  async #startModel(node: DhtNode, exited: Promise<void>): Promise<void> {
    this.#models.set(node, null);
    const { objects: registers, localReplica, unfinishedRestore: restore } = node;
    const gate = new ProcessGate(this.#sim.clock);
    void exited.then(() => gate.kill());
    const clock = new ProcessClock(this.#sim.clock, gate, this.#skew);
    const ports = { clock, random: this.#sim.random.fork(`model ${this.#models.size}`) };
    const log = new SimLog((_, text) => (this.counts.droppedVersions += Number(text.startsWith('Dropped'))), {});
    if (restore !== null) {
      const isResponsible = (): boolean => localReplica.getRank(SYSTEM_POSITION) === 0;
      const scope = createTestScope(clock);
      await reconcileSnapshots({ registers, restore, isResponsible, onProgress: () => undefined, scope, clock, log });
      await node.finishRestore();
    }
    const { ciphers } = createTestEncryption(registers, ports);
    const deps = { ...ports, registers, localReplica, ciphers, log, meter: SIM_METER, isSingleNode: () => false };
    const model = new ObjectModel(
      { ...deps, clusterTime: trustLocalClock(deps.clock), scope: createTestScope(deps.clock) },
      createJobsOptions(DAY_MS),
    );
    this.#models.set(node, { model, exited });
    model.start();
  }
}
