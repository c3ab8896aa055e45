/**
 * Corrupts records on any number of replicas in a cluster of one to four full nodes, while replicas miss writes, the
 * log is compacted, and nodes restart, join and leave. The invariants:
 *
 * - A record that is intact on any replica is readable and is repaired. Undamaged keys are unaffected.
 * - Any other record is lost until it is replaced. It is never absent or older.
 * - A listing shows exactly the keys that exist, including the lost ones.
 *
 * Source: protocol#lost-records.
 */
import type { RegisterChange, Registers } from '../../../src/common/domain/register-update.ts';
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import { encodeRow } from '../../../src/model/records/record-codec.ts';
import { createDamageScenario, readOrFail } from '../../support/damage-scenario.ts';
import { KEY_BITS, type Scenario } from '../../support/scenario.ts';
import type { SeedReport } from './memory/register-run.ts';
import { corruptRecord } from './record-damage.ts';
import type { SimNode } from './sim-node.ts';
import { chance, pick, type SimRandom } from './sim-random.ts';
import type { LocalStore } from '../../../src/storage/local-store.ts';
import { objectKey } from '../../../src/common/domain/hasher.ts';

const NAMES = Array.from({ length: 6 }, (_, i) => `k${i}`);
const ROUNDS = 3;
const LOST = 'DHT_ERR_DATA_LOST';
const ABSENT = 'absent';
const REPAIR_MS = 5_000;
const FILLER_BYTES = 100_000;

export async function runRecordDamageSimulation(seed: number, rules: Rules = ALL_RULES): Promise<SeedReport> {
  const scenario = createDamageScenario(rules);
  const run = new RecordDamageRun(scenario, scenario.sim.random.fork(`record damage ${seed}`));
  const violations = await scenario.run(() => run.main());
  return { seed, violation: violations[0] ?? null, counts: run.counts };
}

class RecordDamageRun {
  readonly counts: Record<string, number> = {};
  readonly #scenario: Scenario;
  readonly #random: SimRandom;
  /** What a read of each key must return. */
  readonly #expected = new Map(NAMES.map((name) => [name, ABSENT]));

  constructor(scenario: Scenario, random: SimRandom) {
    this.#scenario = scenario;
    this.#random = random;
  }

  async main(): Promise<void> {
    const size = pick(this.#random, [1, 1, 2, 3, 3, 4]);
    await this.#scenario.bootstrap(Array.from({ length: size }, (_, i) => `node:${i + 1}`));
    for (const name of NAMES) await this.#write(name);
    for (let round = 0; round < ROUNDS && !this.#scenario.sim.hasFailed(); round++) await this.#runRound();
  }

  async #runRound(): Promise<void> {
    const scenario = this.#scenario;
    const random = this.#random;
    const stale = this.#nodes.length >= 3 && chance(random, 0.6) ? pick(random, this.#nodes) : null;
    stale?.crash();
    const writable = NAMES.filter((name) => stale === null || this.#expected.get(name) !== LOST);
    const written = writable.filter(() => chance(random, 0.6));
    for (const name of written) await this.#write(name);
    await scenario.sleep(500);
    // The node that is down has a good copy of every other key.
    for (const name of stale === null ? NAMES : written) this.#corrupt(name);
    stale?.start();
    const event = pick(random, ['join', 'join', 'leave', 'compaction', 'none']);
    this.#count(event);
    if (stale !== null) await scenario.sleep(3_000);
    if (event === 'join') scenario.addNode(`joiner:${this.counts.join ?? 0}`, [this.#pickNode().name], 1);
    if (event === 'leave' && this.#nodes.length > 3) await this.#leave();
    if (event === 'compaction') for (let i = 0; i < 40; i++) await this.#put('filler', 'x'.repeat(FILLER_BYTES));
    await scenario.sleep(1_000);
    await scenario.waitUntilQuiescent();
    await this.#check();
    // The first search does the scrub's work.
    await this.#findCorruptCopies();
    await scenario.sleep(REPAIR_MS);
    for (const copy of await this.#findCorruptCopies()) scenario.sim.fail(`${copy} is not repaired`);
    // Replaying a corrupt log is a different fault, and a node never sees damage that is overwritten first.
    for (const node of this.#nodes) (scenario.getInstance(node).store as LocalStore).requestCheckpoint();
    await scenario.sleep(1_000);
    const stores = this.#nodes.map((node) => scenario.getInstance(node).store as LocalStore);
    if (stores.some((store) => store.maintenanceStats().compactedSegments > 0)) this.#count('compacted');
    if (chance(random, 0.5)) await scenario.restartAll(this.#nodes);
    await this.#check();
  }

  #corrupt(name: string): void {
    const expected = this.#expected.get(name);
    if (expected === LOST || chance(this.#random, 0.3)) return;
    const replicas = this.#scenario.findReplicas(name, this.#pickNode());
    const holders = this.#nodes.filter((node) => replicas.includes(node.name));
    const victims = holders.filter(() => chance(this.#random, 0.7));
    for (const node of victims) corruptRecord(node, name);
    this.#count(`${victims.length} of ${holders.length} corrupt`);
    if (victims.length === holders.length && expected !== ABSENT) this.#expected.set(name, LOST);
  }

  /** Omits the copies of lost records. */
  async #findCorruptCopies(): Promise<readonly string[]> {
    const copies: string[] = [];
    for (const node of this.#nodes)
      for (const name of NAMES.filter((candidate) => this.#expected.get(candidate) !== LOST)) {
        const { store } = this.#scenario.getInstance(node);
        const key = objectKey(name, KEY_BITS);
        const summary = store.getSummary(key);
        if (summary !== null) await store.load(key, summary).catch(() => copies.push(`"${name}" on ${node.name}`));
      }
    return copies;
  }

  async #leave(): Promise<void> {
    const node = this.#pickNode();
    const outcome = await this.#scenario.getInstance(node).service.remove(node.name);
    if (outcome.kind === 'leaving') await this.#scenario.waitUntil(() => node.instance() === null, 'a node has left');
  }

  async #write(name: string): Promise<void> {
    const body = chance(this.#random, 0.2) ? null : this.#random.hex(8);
    await this.#put(name, body);
    this.#expected.set(name, body ?? ABSENT);
  }

  async #put(name: string, body: string | null): Promise<void> {
    const registers = this.#pickRegisters();
    const staged = body === null ? null : await registers.stage(name, Buffer.from(body));
    const outcome = await registers.update({
      name,
      opId: null,
      replacesLost: true,
      body: staged?.kind === 'staged' ? staged.body : null,
      change: (): RegisterChange => (body === null ? { kind: 'delete' } : encodeRow({}, { body: 'staged' })),
    });
    if (outcome.kind !== 'written') throw new Error(`Writing "${name}" failed: ${JSON.stringify(outcome)}`);
  }

  async #check(): Promise<void> {
    const { sim } = this.#scenario;
    for (const [name, expected] of this.#expected) {
      const actual = await readOrFail(this.#scenario, this.#pickNode(), name);
      if (actual !== expected) sim.fail(`reading "${name}" gave ${actual} instead of ${expected}`);
    }
    const request = { prefix: 'k', delimiter: null, limit: 100, cursor: null };
    const page = await this.#pickRegisters().list({ ...request, records: 'all', includesCorrupt: true });
    const listed = page.kind === 'page' ? page.objects.map(({ name }) => name).join() : page.code;
    const existing = NAMES.filter((name) => this.#expected.get(name) !== ABSENT).join();
    if (listed !== existing) sim.fail(`the listing gave ${listed} instead of ${existing}`);
  }

  get #nodes(): readonly SimNode[] {
    return this.#scenario.cluster.nodes().filter((node) => node.instance() !== null);
  }

  #pickNode(): SimNode {
    return pick(this.#random, this.#nodes);
  }

  #pickRegisters(): Registers {
    return this.#scenario.getInstance(this.#pickNode()).service.objects;
  }

  #count(event: string): void {
    this.counts[event] = (this.counts[event] ?? 0) + 1;
  }
}
