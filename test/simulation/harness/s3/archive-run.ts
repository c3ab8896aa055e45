/**
 * One node at a time serves a bucket whose objects are replicated without their deletes, and expire. The node crashes,
 * and the target fails, rejects keys, loses copies and moves to other endpoints. Checks that an expired or confirmed
 * version has its copy, that confirmed versions expire during an outage, and that all expire once the faults end.
 */
import { NoResponseError, type HttpClient } from '../../../../src/common/ports/http-client.ts';
import type { Authorization } from '../../../../src/iam/access/decision.ts';
import { getCopyState } from '../../../../src/model/buckets/copy-state.ts';
import type { LifecycleRule } from '../../../../src/model/buckets/lifecycle-rules.ts';
import { createJobsOptions } from '../../../../src/model/jobs/jobs.ts';
import { ObjectModel } from '../../../../src/model/object-model.ts';
import { BucketReplication } from '../../../../src/services/bucket-replication/bucket-replication.ts';
import { authorizeAsAdmin } from '../../../../src/services/bucket-replication/replicator.ts';
import { MemoryReplica } from '../../../support/memory-replica.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';
import { createTestScope } from '../../../support/test-scope.ts';
import { ComponentSimulation, type ComponentReport, type SeedOrCase } from '../component-simulation.ts';
import { ProcessClock } from '../process-clock.ts';
import { ProcessGate } from '../process-gate.ts';
import { SimLog } from '../sim-log.ts';
import { SIM_METER } from '../sim-meter.ts';
import { between, pick, type SimRandom } from '../sim-random.ts';
import { trustLocalClock } from '../trust-local-clock.ts';
import { FaultyRegisters } from './faulty-registers.ts';
import { OffsiteTarget } from './offsite-target.ts';
import { NO_ATTRIBUTES } from './reference.ts';
import { toNewObject } from './s3-client.ts';

interface Process {
  readonly model: ObjectModel;
  readonly replication: BucketReplication;
  readonly gate: ProcessGate;
}

const KEYS = ['a', 'b', 'c', 'd'];
const STEP_KINDS = ['put', 'put', 'put', 'put', 'outage', 'rejection', 'loss', 'move', 'crash'] as const;
const STEPS = 24;
const DAY_MS = 8_000;
/** Covers the first scan after a restart. */
const MAX_EXPIRY_MS = 3 * DAY_MS;
/** Covers the longest backoff of a delivery. */
const MAX_RECOVERY_MS = 30 * 60_000;
const NEW_OBJECT = toNewObject({ ...NO_ATTRIBUTES, label: 'a' });
const EXPIRATION: LifecycleRule = {
  id: 'archived',
  isEnabled: true,
  prefix: '',
  tags: [],
  sizeAbove: null,
  sizeBelow: null,
  form: 'filter',
  expiration: { days: 1 },
  noncurrent: { days: 1, kept: 0 },
  abortUploadsDays: null,
};

export async function runArchiveSimulation(source: SeedOrCase): Promise<ComponentReport> {
  const sim = new ComponentSimulation(source, { durationMsMax: 2 * MAX_RECOVERY_MS, eventsMax: 2_000_000 });
  const run = new ArchiveRun(sim);
  const { violations } = await sim.run(() => run.main());
  return { violation: violations[0] ?? null, counts: run.counts, runCase: sim.toCase() };
}

class ArchiveRun {
  readonly counts = { crashes: 0, moves: 0, losses: 0, expirations: 0, 'expirations in an outage': 0 };
  readonly #sim: ComponentSimulation;
  readonly #random: SimRandom;
  readonly #registers: FaultyRegisters;
  /** By host name. */
  readonly #targets = new Map<string, OffsiteTarget>();
  /** The data of the current versions that were not seen to expire. */
  readonly #objects = new Map<string, string>();
  #target = new OffsiteTarget();
  #isDown = false;
  #rejectedKey: string | null = null;
  #process: Process;

  constructor(sim: ComponentSimulation) {
    this.#sim = sim;
    this.#random = sim.forkTiming('archive');
    this.#registers = new FaultyRegisters(sim.clock, this.#random, () => undefined);
    this.#process = this.#startProcess();
  }

  async main(): Promise<void> {
    await this.#createBucket();
    for (let step = 0; step < STEPS; step++) {
      await this.#runStep(String(step));
      await this.#sim.clock.sleep(this.#sim.choose('pause ms', pick(this.#random, [0, 100, 2_000, DAY_MS + 3_000])));
      await this.#checkCopies();
    }
    [this.#isDown, this.#rejectedKey] = [false, null];
    for (let waitedMs = 0; waitedMs < MAX_RECOVERY_MS && this.#objects.size > 0; waitedMs += DAY_MS) {
      await this.#sim.clock.sleep(DAY_MS);
      await this.#checkCopies();
    }
    if (this.#objects.size > 0) this.#sim.fail(`archive: ${[...this.#objects.keys()].join(', ')} never expired`);
    this.#process.gate.kill();
  }

  /** The objects are already due when the rules are set. */
  async #createBucket(): Promise<void> {
    const { model, replication } = this.#process;
    const versioning = this.#sim.choose('versioning', pick(this.#random, ['off', 'enabled', 'suspended'] as const));
    await model.buckets.create('data', { owner: 'owner', versioning }, true);
    for (const key of KEYS) await this.#put(key, 'old');
    await this.#sim.clock.sleep(DAY_MS);
    await this.#addTarget();
    const rules = [{ id: '', isEnabled: true, prefix: '', priority: 0, replicatesDeletes: false, sinceMs: null }];
    const configuredMs = model.clusterTime.getEstimate();
    const config = { role: '', destination: { target: 'offsite', bucket: 'copy' }, rules, configuredMs };
    await replication.configure(await model.buckets.get('data'), config);
    await model.buckets.update('data', () => ({ lifecycle: [EXPIRATION] }));
  }

  async #runStep(text: string): Promise<void> {
    const kind = this.#sim.choose('step', pick(this.#random, STEP_KINDS));
    const key = this.#sim.choose('key', pick(this.#random, KEYS));
    if (kind === 'put') await this.#put(key, text);
    else if (kind === 'crash') this.#crash();
    else if (kind === 'rejection') this.#rejectedKey = key;
    else if (this.#isDown) this.#isDown = false;
    else if (kind === 'outage') await this.#startOutage(key, text);
    else if (kind === 'loss') await this.#loseCopy(key, text);
    else await this.#moveTarget();
  }

  #startProcess(): Process {
    const gate = new ProcessGate(this.#sim.clock);
    const clock = new ProcessClock(this.#sim.clock, gate, { skewMs: 0 });
    const random = this.#sim.random.fork(`model ${this.counts.crashes}`);
    const registers = this.#registers.connect(gate, 0);
    const { ciphers, keyring } = createTestEncryption(registers, { clock, random });
    const ports = { clock, random, registers, log: new SimLog(() => undefined, {}), meter: SIM_METER };
    const environment = { localReplica: new MemoryReplica(this.#registers.memory), scope: createTestScope(clock) };
    const deps = { ...ports, ...environment, ciphers, clusterTime: trustLocalClock(clock) };
    const model = new ObjectModel(deps, createJobsOptions(DAY_MS));
    const delay = (): Promise<void> => gate.guard('timer', () => this.#sim.clock.sleep(between(this.#random, 0, 300)));
    const send: HttpClient['send'] = async (request) => {
      await delay();
      const target = this.#targets.get(new URL(request.url).hostname);
      if (this.#isDown || target === undefined) throw new NoResponseError('connection refused', false);
      const response = target.handle(request);
      await delay();
      return response;
    };
    const http = { send };
    const replication = new BucketReplication({ ...ports, store: model, keyring, http, isSingleNode: () => true });
    model.start();
    replication.start();
    return { model, replication, gate };
  }

  #crash(): void {
    this.#process.gate.kill();
    this.counts.crashes++;
    this.#process = this.#startProcess();
  }

  async #authorize(key: string): Promise<Authorization> {
    return authorizeAsAdmin(await this.#process.model.buckets.get('data'), 's3:PutObject', key);
  }

  async #put(key: string, text: string): Promise<void> {
    const body = { data: Buffer.from(text), checksumAlgorithm: null };
    await this.#process.model.objects.put(await this.#authorize(key), { ...NEW_OBJECT, body });
    this.#objects.set(key, text);
  }

  /** The object is usually confirmed afterward, but not yet due. */
  async #putAndWait(key: string, text: string): Promise<void> {
    await this.#put(key, text);
    await this.#sim.clock.sleep(DAY_MS / 2);
  }

  async #addTarget(): Promise<void> {
    const host = `target-${this.#targets.size}`;
    this.#target = new OffsiteTarget();
    this.#target.rejectWrite = (key) => (key === this.#rejectedKey ? 403 : null);
    this.#targets.set(host, this.#target);
    const connection = { endpoint: `http://${host}`, region: 'a', key: { id: 'id', secret: 'secret' } };
    await this.#process.replication.addTarget('offsite', connection, true);
  }

  /** What expires during the move may have its copy at either endpoint. */
  async #moveTarget(): Promise<void> {
    const previous = this.#target;
    await this.#addTarget();
    await this.#checkCopies([previous, this.#target]);
    this.counts.moves++;
  }

  async #startOutage(key: string, text: string): Promise<void> {
    await this.#putAndWait(key, text);
    this.#isDown = true;
    const confirmed = await this.#checkCopies();
    await this.#sim.clock.sleep(MAX_EXPIRY_MS);
    await this.#checkCopies();
    const kept = confirmed.filter((key) => this.#objects.has(key));
    if (kept.length > 0) this.#sim.fail(`archive: ${kept.join(', ')} is copied, but did not expire in an outage`);
    this.counts['expirations in an outage'] += confirmed.length;
  }

  /** Nothing can protect an object that expires before the verification reaches it. */
  async #loseCopy(key: string, text: string): Promise<void> {
    const { model, replication } = this.#process;
    await this.#putAndWait(key, text);
    // A delivery in flight may have seen the copy, and confirm it after the verification.
    if (!(await this.#checkCopies()).includes(key)) return;
    this.#target.copies.delete(key);
    await replication.verify('data', null);
    if ((await model.reader.find(await this.#authorize(key), null)).kind === 'absent') this.#objects.delete(key);
    this.counts.losses++;
  }

  /** Returns the keys whose current version has a confirmed copy. */
  async #checkCopies(targets = [this.#target]): Promise<string[]> {
    const { reader, buckets } = this.#process.model;
    const confirmed: string[] = [];
    for (const [key, text] of this.#objects) {
      const found = await reader.find(await this.#authorize(key), null);
      const bucket = await buckets.get('data');
      const hasCopy = (target: OffsiteTarget): boolean => target.copies.get(key)?.body.toString() === text;
      if (found.kind === 'absent') {
        if (!targets.some(hasCopy)) this.#sim.fail(`archive: ${key} expired without a copy`);
        this.#objects.delete(key);
        this.counts.expirations++;
      } else if (found.copyFacts && getCopyState(bucket, key, found.version, found.copyFacts) === 'copied') {
        if (!hasCopy(this.#target)) this.#sim.fail(`archive: ${key} is confirmed without a copy`);
        confirmed.push(key);
      }
    }
    return confirmed;
  }
}
