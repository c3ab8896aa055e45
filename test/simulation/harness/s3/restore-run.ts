/**
 * Snapshots every node at a different time, under S3 load, partitions and a join, and restores the whole cluster (I31).
 * Nodes crash during the restore, and one snapshot may be missing.
 */
import { SYSTEM_POSITION, ROW_PREFIX } from '../../../../src/common/domain/partition.ts';
import { createJobsOptions } from '../../../../src/model/jobs/jobs.ts';
import { ObjectModel } from '../../../../src/model/object-model.ts';
import { scanRecords } from '../../../../src/model/records/scan.ts';
import { reconcileSnapshots } from '../../../../src/model/restore/reconciliation.ts';
import { GARBAGE_RETENTION_MS } from '../../../../src/model/uploads/upload-collector.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';
import type { SeedReport } from '../memory/register-run.ts';
import { ProcessClock, type WallSkew } from '../process-clock.ts';
import { ProcessGate } from '../process-gate.ts';
import type { SimCluster } from '../sim-cluster.ts';
import type { DiskSnapshot } from '../sim-disk.ts';
import { SimLog } from '../sim-log.ts';
import { SIM_METER } from '../sim-meter.ts';
import { HEALTHY_NETWORK, SimNetwork } from '../sim-network.ts';
import type { SimNode } from '../sim-node.ts';
import { between, chance, pick, type SimRandom } from '../sim-random.ts';
import { Simulation } from '../simulation.ts';
import { DAY_MS } from './history.ts';
import { Violation } from './key-checker.ts';
import { RestoreWorkload } from './restore-workload.ts';
import { createCluster } from './s3-cluster-run.ts';

const TIMEOUT_MS = 60_000;
/** A part in another partition than its upload stays if no snapshot has that upload. */
const SPREAD_PART = /#[0-9a-f]\0/;

export async function runRestoreSimulation(seed: number): Promise<SeedReport> {
  const sim = new Simulation({ seed, linesMax: 0, durationMsMax: 900_000, eventsMax: 5_000_000 });
  const run = new RestoreRun(sim);
  const { violations } = await sim.run(() =>
    run.main().catch((error: unknown) => {
      if (!(error instanceof Violation)) throw error;
      sim.abort(error.message);
    }),
  );
  return { seed, violation: violations[0] ?? null, counts: run.counts };
}

class RestoreRun {
  readonly counts = { versions: 0, droppedVersions: 0, crashes: 0, joins: 0, missingSnapshots: 0 };
  readonly #sim: Simulation;
  readonly #random: SimRandom;
  readonly #network: SimNetwork;
  readonly #cluster: SimCluster;
  readonly #workload: RestoreWorkload;
  readonly #seeds: readonly string[];
  /** The members that each snapshot's layout lists. Empty if the node had not joined yet. */
  readonly #snapshotMembers = new Map<SimNode, readonly string[]>();
  readonly #skew: WallSkew = { skewMs: 0 };
  /** Null while the node awaits the reconciliation. */
  readonly #models = new Map<DhtNode, ObjectModel | null>();

  constructor(sim: Simulation) {
    this.#sim = sim;
    this.#random = sim.random.fork('faults');
    this.#network = new SimNetwork({ clock: sim.clock, random: sim.random.fork('network') }, HEALTHY_NETWORK);
    this.#cluster = createCluster(sim, this.#network);
    this.#seeds = Array.from({ length: pick(this.#random, [3, 5, 6]) }, (_, i) => `node:${i + 1}`);
    this.#workload = new RestoreWorkload(sim, () => pick(this.#random, this.#listModels()));
  }

  async main(): Promise<void> {
    const workload = this.#workload;
    for (let port = 1; port <= this.#seeds.length; port++) this.#addNode(port);
    await this.#waitUntilServing();
    await workload.createBuckets();
    const [snapshots] = await Promise.all([this.#takeSnapshots(), workload.run(), this.#partitionRepeatedly()]);
    await this.#restore(snapshots);
    this.counts.versions = await workload.check();
    await workload.overwriteAll();
    await this.#collectGarbage();
    await workload.check();
    await workload.deleteAll();
    await this.#collectGarbage();
    const [registers] = this.#cluster.gateways().map(({ objects }) => objects);
    for await (const { name } of scanRecords(registers as DhtNode['objects'], { prefix: ROW_PREFIX, limit: 100 }))
      if (!SPREAD_PART.test(name)) throw new Violation(`I31: leaked ${JSON.stringify(name)}`);
    this.#cluster.stopChecks();
  }

  async #takeSnapshots(): Promise<Map<SimNode, DiskSnapshot>> {
    const snapshots = new Map<SimNode, DiskSnapshot>();
    const maxGapMs = pick(this.#random, [50, 1_000, 2_500]);
    await this.#sim.clock.sleep(4_000);
    if (chance(this.#random, 0.3)) this.#addNode(this.#seeds.length + ++this.counts.joins);
    this.#workload.isBeforeSnapshots = false;
    for (const remaining = [...this.#cluster.nodes()]; remaining.length > 0;) {
      for (const node of remaining.splice(this.#random.intBelow(remaining.length), 1)) {
        snapshots.set(node, node.disk.takeSnapshot());
        const members = node.instance()?.layout()?.members ?? [];
        this.#snapshotMembers.set(
          node,
          members.map(({ name }) => name),
        );
      }
      await this.#sim.clock.sleep(between(this.#random, 0, maxGapMs));
    }
    this.#workload.isRunning = false;
    return snapshots;
  }

  /** Makes replicas miss some registers of a key and not others. */
  async #partitionRepeatedly(): Promise<void> {
    while (this.#workload.isRunning) {
      const names = this.#cluster.nodes().map(({ name }) => name);
      const victim = pick(this.#random, names);
      const others = names.filter((name) => name !== victim && chance(this.#random, 0.6));
      this.#network.partition([victim], others);
      await this.#sim.clock.sleep(between(this.#random, 50, 600));
      for (const other of others) {
        this.#network.heal(victim, other);
        this.#network.heal(other, victim);
      }
      await this.#sim.clock.sleep(between(this.#random, 50, 600));
    }
  }

  async #restore(snapshots: ReadonlyMap<SimNode, DiskSnapshot>): Promise<void> {
    const random = this.#random;
    const nodes = this.#cluster.nodes();
    // A rebalance and a missing snapshot together can lose a quorum.
    const missing = this.counts.joins === 0 && chance(random, 0.3) ? [pick(random, nodes)] : this.#listEmptyMembers();
    const restore = { id: 'backup', without: missing.map(({ name }) => name) };
    this.counts.missingSnapshots = missing.length;
    for (const [node, snapshot] of snapshots) {
      const volume = missing.includes(node) ? { directories: [], files: [] } : snapshot;
      node.restoreBackup(volume, restore);
    }
    for (const node of nodes) {
      node.start();
      await this.#sim.clock.sleep(between(random, 0, 300));
    }
    for (const crashes = pick(random, [0, 2, 6]); this.counts.crashes < crashes; this.counts.crashes++) {
      const node = pick(random, nodes);
      await this.#sim.clock.sleep(between(random, 0, 700));
      // Starts the reconciliation on nodes that have merged, so that the crash can interrupt it.
      this.#listModels();
      await this.#sim.clock.sleep(between(random, 0, 100));
      node.crash();
      node.start();
    }
    await this.#waitUntilServing();
  }

  /** A snapshot from before a node's first start lacks its ID, so the operator must name it in `--restore-without`. */
  #listEmptyMembers(): SimNode[] {
    const listed = [...this.#snapshotMembers.values()].flat();
    return this.#cluster
      .nodes()
      .filter((node) => this.#snapshotMembers.get(node)?.length === 0 && listed.includes(node.name));
  }

  async #collectGarbage(): Promise<void> {
    for (let round = 0; round < 2; round++) {
      for (const model of this.#listModels()) await model.jobs.runDueWork();
      this.#skew.skewMs += 2 * GARBAGE_RETENTION_MS;
    }
    for (const model of this.#listModels()) await model.jobs.runDueWork();
  }

  #addNode(port: number): void {
    this.#cluster.add({ host: 'node', port, seeds: this.#seeds, bootstrapExpect: this.#seeds.length });
  }

  async #waitUntilServing(): Promise<void> {
    const isServing = (): boolean =>
      this.#listModels().length === this.#cluster.nodes().length && this.#cluster.isQuiescent();
    if (!(await this.#sim.waitUntil(isServing, TIMEOUT_MS, 50)))
      throw new Violation(`I31: the cluster does not serve: ${this.#cluster.describeInstability() ?? 'reconciling'}`);
  }

  /** Also starts the model of each new process. */
  #listModels(): ObjectModel[] {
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
      await reconcileSnapshots({ registers, restore, isResponsible, onProgress: () => undefined, clock, log });
      await node.finishRestore();
    }
    const { ciphers } = createTestEncryption(registers, ports);
    const deps = { ...ports, registers, localReplica, ciphers, log, meter: SIM_METER, isSingleNode: () => false };
    const model = new ObjectModel(deps, createJobsOptions(DAY_MS));
    this.#models.set(node, model);
    model.start();
  }
}
