/**
 * Copies the drives of a busy cluster without `dht backup`, salvages the copy, and starts it. A key that did not change
 * during the copy must have its state. Any other must have a state from that time, or fail to be read.
 */
import { salvageNode } from '../../src/kv/offline/salvage.ts';
import { NODE_TUNING } from '../../src/node/lifecycle/node-tuning.ts';
import { mountCopy } from '../unit/storage/directory/salvage/salvage-fixture.ts';
import { AUTHZ, listVersions, readVersion } from './backup-objects.ts';
import { Backup } from './coded-backup.ts';
import { CodedScenario, generateText } from './coded-scenario.ts';
import { silentLog } from './silent-log.ts';
import { BUCKET, buildPut } from './store-fixture.ts';
import { copyFiles } from '../simulation/harness/file-copier.ts';
import type { DiskSnapshot } from '../simulation/harness/sim-disk.ts';
import type { SimNode } from '../simulation/harness/sim-node.ts';
import { between, chance, pick, SimRandom } from '../simulation/harness/sim-random.ts';
import { drawTinyIndex, SIM_BODIES, SMALL_CACHES } from '../simulation/harness/sim-tuning.ts';

export interface PlainCopyPlan {
  readonly seed: number;
  readonly kind: 'one drive' | 'replicated' | 'coded';
  /** Instead of the load, one object gets new versions during the copy. */
  readonly isVersioned?: boolean;
  /** For a must-fail test: files are kept for far less time than the copy takes. */
  readonly isRetentionShort?: boolean;
}

export interface PlainCopyReport {
  readonly violations: readonly string[];
  /** The drives whose log the salvage has rewritten. */
  readonly rewrittenCount: number;
}

const RETENTION_MS = 20_000;
const COPY_MS = 16_000;
const [COLD_KEYS, HOT_KEYS] = [40, 6];
const FILE_BYTES = 13_000;
/** Mostly bodies in the log, of which the larger ones are coded, and some in files. */
const SIZES = [100, 300, 300, 700, 700, 1_500, FILE_BYTES];
const ABSENT = 'absent';

export async function runPlainCopy(plan: PlainCopyPlan): Promise<PlainCopyReport> {
  const store = {
    ...NODE_TUNING.store,
    ...SMALL_CACHES,
    ...drawTinyIndex(plan.seed, 10),
    segmentBytes: 2 ** 13,
    retentionMs: plan.isRetentionShort === true ? 1 : RETENTION_MS,
    maintenance: { checkpointBytes: 2 ** 14, minLiveFraction: 0.5, bytesPerSecond: 2 ** 24, settleMs: 500 },
    space: { ...NODE_TUNING.store.space, sampleMs: 200, ballastBytes: 0 },
  };
  const tombstoneGc = {
    ...NODE_TUNING.tombstoneGc,
    ageMs: 2_000,
    minSinceAcceptMs: 1_000,
    staggerMs: 500,
    passDurationMs: 1_000,
  };
  const scenario = new CodedScenario('2+1', {
    nodeCount: plan.kind === 'one drive' ? 1 : 3,
    isReplicated: plan.kind !== 'coded',
    hasInlineShards: true,
    tuning: { store, tombstoneGc, bodies: { ...SIM_BODIES, codedBytesMin: 600 }, scrub: NODE_TUNING.scrub },
  });
  let rewrittenCount = 0;
  const violations = await scenario.runOnCluster(async (nodes) => {
    const run = new PlainCopyRun(new Backup(scenario, nodes), new SimRandom(`seed ${plan.seed}`));
    rewrittenCount = await (plan.isVersioned === true ? run.runVersioned() : run.run());
  });
  return { violations, rewrittenCount };
}

class PlainCopyRun {
  readonly #backup: Backup;
  readonly #random: SimRandom;
  /** The states of each key since the copy began. */
  readonly #states = new Map<string, string[]>();
  #writeCount = 0;

  constructor(backup: Backup, random: SimRandom) {
    this.#backup = backup;
    this.#random = random;
  }

  async run(): Promise<number> {
    const random = this.#random;
    // Dense segments, which keep the records of deleted keys for longer than the log keeps their tombstones.
    for (let i = 0; i < COLD_KEYS / 2; i++) await this.#put(`cold-${i}`);
    const previous = chance(random, 0.5) ? await this.#changeDuring(() => this.#copy(2_000, [])) : [];
    const sleep = (): Promise<void> => this.#backup.scenario.sleep(between(random, 0.2, 1.5) * RETENTION_MS);
    await this.#changeDuring(sleep, 0.2);
    for (const states of this.#states.values()) states.splice(0, states.length - 1);
    const copies = await this.#changeDuring(() => this.#copy(COPY_MS, previous), 0.02, chance(random, 0.3));
    const rewrittenCount = await this.#restore(copies);
    await this.#check();
    // It holds bucket replication.
    if (this.#backup.getService().recoveryEpoch === 0) this.#backup.scenario.sim.fail('plain copy: no recovery');
    return rewrittenCount;
  }

  async runVersioned(): Promise<number> {
    const backup = this.#backup;
    const { buckets, objects } = backup.createModel();
    const put = (label: string): Promise<unknown> => objects.put(AUTHZ, buildPut(generateText(label, FILE_BYTES)));
    await buckets.create(BUCKET, { owner: 'anna', versioning: 'enabled' }, false);
    await put('first').then(() => backup.scenario.sleep(1_000));
    const versionId = (await listVersions(backup))[0]?.id ?? '';
    // The tool lists the body files, and reads the first of several drives, before the version moves.
    const listings = backup.nodes.map(({ disk }) => disk.takeSnapshot());
    await put('second').then(() => backup.scenario.sleep(6_000));
    const copies = listings.map((listed, i) => {
      if (i === 0 && listings.length > 1) return listed;
      const { disk } = backup.nodes[i] as SimNode;
      const paths = new Set(listed.files.map(([path]) => path));
      const files = [...disk.snapshot()].filter(([path]) => paths.has(path) || !path.includes('/bodies/'));
      return { ...disk.takeSnapshot(), files };
    });
    const rewrittenCount = await this.#restore(copies);
    await backup.scenario.sleep(2_000);
    const found = await readVersion(backup, versionId).catch(String);
    if (found !== 'first') backup.scenario.sim.fail(`plain copy: the first version is ${found} in the copy`);
    return rewrittenCount;
  }

  /** Copies one drive after the other. */
  async #copy(totalMs: number, previous: readonly DiskSnapshot[]): Promise<DiskSnapshot[]> {
    const { nodes, scenario } = this.#backup;
    const options = {
      order: pick(this.#random, ['list-first', 'depth-first'] as const),
      durationMs: totalMs / nodes.length,
    };
    const copies = [];
    for (const [i, { disk }] of nodes.entries()) {
      const deps = { clock: scenario.sim.clock, random: this.#random.fork(`copy ${totalMs} ${i}`), disk };
      copies.push(await copyFiles(deps, { ...options, previous: previous[i] }));
    }
    return copies;
  }

  async #changeDuring<T>(action: () => Promise<T>, coldFraction = 0, restarts = false): Promise<T> {
    const random = this.#random;
    const controller = new AbortController();
    const result = action().finally(() => controller.abort());
    for (let count = 0; !controller.signal.aborted; count++) {
      if (restarts && count === 20) await this.#restart();
      const name = chance(random, coldFraction)
        ? `cold-${random.intBelow(COLD_KEYS)}`
        : `hot-${random.intBelow(HOT_KEYS)}`;
      await (chance(random, 0.25) ? this.#delete(name) : this.#put(name));
    }
    return await result;
  }

  async #restart(): Promise<void> {
    const { nodes, scenario } = this.#backup;
    for (const node of nodes) await node.stop();
    for (const node of nodes) node.start();
    await scenario.waitUntilQuiescent();
  }

  async #put(name: string): Promise<void> {
    const label = `value-${++this.#writeCount}`;
    this.#record(name, label);
    await this.#backup.put(name, label, pick(this.#random, SIZES));
  }

  async #delete(name: string): Promise<void> {
    if ((this.#states.get(name)?.at(-1) ?? ABSENT) === ABSENT) return await this.#put(name);
    this.#record(name, ABSENT);
    await this.#backup.delete(name);
  }

  #record(name: string, state: string): void {
    this.#states.set(name, [...(this.#states.get(name) ?? [ABSENT]), state]);
  }

  /** Starts the nodes without --restore. */
  async #restore(copies: readonly DiskSnapshot[]): Promise<number> {
    const { nodes, scenario } = this.#backup;
    this.#backup.expectLoss();
    for (const [i, node] of nodes.entries()) node.restoreBackup(copies[i] as DiskSnapshot, undefined);
    if (chance(this.#random, 0.5)) await this.#startUnrepaired();
    const results = await Promise.all(nodes.map((node) => this.#salvage(node)));
    for (const [i, { volume }] of results.entries()) nodes[i]?.restoreBackup(volume, undefined);
    for (const node of nodes) node.start();
    const isServing = (node: SimNode): boolean => node.instance()?.status().state === 'serving';
    await scenario.waitUntil(() => nodes.every(isServing), 'the copy serves');
    return results.filter(({ outcome }) => outcome === 'rewritten').length;
  }

  /** Uses a disk of its own, because the simulator restarts a node that has exited. */
  async #salvage(node: SimNode): Promise<{ readonly outcome: string; readonly volume: DiskSnapshot }> {
    const { nodes, scenario } = this.#backup;
    const disk = mountCopy(new Map(node.disk.takeSnapshot().files));
    const deps = { disk: disk.boot(), clock: scenario.sim.clock, log: silentLog, random: this.#random };
    const { outcome } = await salvageNode(deps, node.disk.findNodeDirectory(), {
      isDryRun: false,
      hasAllMembers: nodes.length > 1,
      onFinding: (finding) => scenario.sim.note('salvage', JSON.stringify(finding)),
    });
    return { outcome, volume: disk.takeSnapshot() };
  }

  /** An operator may learn only from a start what the copy is. */
  async #startUnrepaired(): Promise<void> {
    const { nodes, scenario } = this.#backup;
    for (const node of nodes) node.expectExits(true);
    for (const node of nodes) node.start();
    await scenario.sleep(6_000);
    if (!this.#backup.hasLogged(/is a file copy of a running .*(dht salvage --data-dir|restored like a backup)/))
      scenario.sim.fail('plain copy: the start does not say that this is a copy');
    for (const node of nodes) node.crash();
  }

  async #check(): Promise<void> {
    const { sim } = this.#backup.scenario;
    for (const [name, states] of this.#states) {
      const found = await this.#backup.read(name);
      const isFailure = found === 'unavailable' || found.startsWith('DHT_ERR_');
      if (!states.includes(found) && !(states.length > 1 && isFailure))
        sim.fail(`plain copy: ${name} is ${found} in the copy, but was ${states.join(', ')}`);
    }
  }
}
