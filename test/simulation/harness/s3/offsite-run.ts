/**
 * One node at a time serves a replicated bucket and a bucket with a quota, and crashes between and during requests.
 * The target rejects some keys and hides others. Checks that rejected keys delay no other, that a restore without the
 * source is complete or says that it is not, and that the quota holds and is freed by aborts.
 */
import type { ErasureCode } from '../../../../src/common/domain/bodies/erasure-code.ts';
import { MAX_INLINE_BODY_BYTES } from '../../../../src/common/domain/limits.ts';
import { ModelError } from '../../../../src/common/domain/errors/model-error.ts';
import type { HttpClient } from '../../../../src/common/ports/http-client.ts';
import type { Authorization } from '../../../../src/iam/access/decision.ts';
import { createJobsOptions, type Jobs } from '../../../../src/model/jobs/jobs.ts';
import { ObjectModel } from '../../../../src/model/object-model.ts';
import { BucketReplication } from '../../../../src/services/bucket-replication/bucket-replication.ts';
import { isGapReportKey } from '../../../../src/services/bucket-replication/gap-report.ts';
import { authorizeAsAdmin } from '../../../../src/services/bucket-replication/replicator.ts';
import { MemoryReplica } from '../../../support/memory-replica.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';
import { createTestScope } from '../../../support/test-scope.ts';
import { ProcessClock } from '../process-clock.ts';
import { ProcessGate } from '../process-gate.ts';
import { SimLog } from '../sim-log.ts';
import { SIM_METER } from '../sim-meter.ts';
import { between, chance, pick, type SimRandom } from '../sim-random.ts';
import { ComponentSimulation, type ComponentReport, type SeedOrCase } from '../component-simulation.ts';
import { CodedRegisters } from './coded-registers.ts';
import { FaultyRegisters } from './faulty-registers.ts';
import { OffsiteTarget } from './offsite-target.ts';
import { NO_ATTRIBUTES } from './reference.ts';
import { toNewObject } from './s3-client.ts';
import { trustLocalClock } from '../trust-local-clock.ts';

/** Each has the effect of reverting one fix. */
export type OffsiteBug = 'rejection-is-outage' | 'no-gap-report' | 'no-count-after-restart' | 'abort-frees-nothing';

interface Process {
  readonly model: ObjectModel;
  readonly replication: BucketReplication;
  readonly gate: ProcessGate;
}

const KEYS = ['a', 'a/b', 'a/b/c', 'd/e', 'd/e/f', 'g'];
const DESTINATION = { target: 'offsite', bucket: 'copy' };
const STEPS = 12;
const QUOTA_BYTES = 100;
/** Includes the first attempts of all rejected keys after a restart. */
const MAX_LAG_MS = 20_000;
const NEW_OBJECT = toNewObject({ ...NO_ATTRIBUTES, label: 'a' });

export async function runOffsiteSimulation(
  source: SeedOrCase,
  bug: OffsiteBug | null = null,
  code: ErasureCode | null = null,
): Promise<ComponentReport> {
  const sim = new ComponentSimulation(source, { durationMsMax: 3_600_000, eventsMax: 2_000_000 });
  const run = new OffsiteRun(sim, bug, code);
  const { violations } = await sim.run(() => run.main());
  return { violation: violations[0] ?? null, counts: { ...run.counts, ...run.coded?.counts }, runCase: sim.toCase() };
}

class OffsiteRun {
  readonly counts = { crashes: 0, 'rejected keys': 0, 'incomplete restores': 0, 'quota rejections': 0, aborts: 0 };
  readonly coded: CodedRegisters | null;
  readonly #sim: ComponentSimulation;
  readonly #bug: OffsiteBug | null;
  readonly #random: SimRandom;
  readonly #registers: FaultyRegisters | CodedRegisters;
  readonly #target = new OffsiteTarget();
  /** The replicated objects that the target accepts. */
  readonly #objects = new Map<string, string>();
  /** The sizes of the objects under the quota. */
  readonly #sizes = new Map<string, number>();
  #process: Process;

  constructor(sim: ComponentSimulation, bug: OffsiteBug | null, code: ErasureCode | null) {
    this.#sim = sim;
    this.#bug = bug;
    this.#random = sim.forkTiming('offsite');
    this.coded = code && new CodedRegisters(sim, code);
    this.#registers = this.coded ?? new FaultyRegisters(sim.clock, this.#random, () => undefined);
    this.#process = this.#startProcess();
    const status = sim.choose('rejection status', pick(this.#random, [403, 413, 429, 500, 503]));
    this.#target.rejectWrite = (key) =>
      key.startsWith('rejected/') ? status : bug === 'no-gap-report' && isGapReportKey(key) ? 403 : null;
  }

  async main(): Promise<void> {
    await this.#createBuckets();
    this.counts['rejected keys'] = this.#sim.choose('rejected keys', pick(this.#random, [0, 10, 30]));
    for (let i = 0; i < this.counts['rejected keys']; i++) await this.#put('data', `rejected/${i}`, 'x');
    for (let step = 0; step < STEPS; step++) {
      await this.#changeReplicatedKey(
        String(step).padEnd(this.coded === null ? 0 : MAX_INLINE_BODY_BYTES + 1, 'padding'),
      );
      await this.#useQuota(this.#sim.choose('quota key', pick(this.#random, KEYS)));
    }
    this.#process.gate.kill();
    if (this.coded !== null) await this.coded.finish();
    await this.#checkRestore();
  }

  async #createBuckets(): Promise<void> {
    const { model, replication } = this.#process;
    await model.buckets.create('limited', { owner: 'owner', quota: { bytes: QUOTA_BYTES, objects: null } }, true);
    await model.buckets.create('data', { owner: 'owner' }, true);
    await this.#addTarget();
    const rule = { id: '', isEnabled: true, prefix: '', priority: 0, replicatesDeletes: true, sinceMs: null };
    const config = { role: '', destination: DESTINATION, rules: [rule], configuredMs: 0 };
    await replication.configure(await model.buckets.get('data'), config);
  }

  async #addTarget(): Promise<void> {
    const connection = { endpoint: 'http://target', region: 'a', key: { id: 'id', secret: 'secret' } };
    await this.#process.replication.targets.add(DESTINATION.target, connection, false);
  }

  #startProcess(faulty = this.#registers): Process {
    const gate = new ProcessGate(this.#sim.clock);
    const clock = new ProcessClock(this.#sim.clock, gate, { skewMs: 0 });
    const random = this.#sim.random.fork(`model ${this.counts.crashes}`);
    const registers = faulty.connect(gate, 0);
    const { ciphers, keyring } = createTestEncryption(registers, { clock, random });
    const ports = { clock, random, registers, log: new SimLog(() => undefined, {}), meter: SIM_METER };
    const environment = { localReplica: new MemoryReplica(faulty.memory), scope: createTestScope(clock) };
    const deps = { ...ports, ...environment, ciphers, clusterTime: trustLocalClock(clock) };
    const model = new ObjectModel(deps, createJobsOptions());
    const delay = (): Promise<void> => gate.guard('timer', () => this.#sim.clock.sleep(between(this.#random, 0, 40)));
    const send: HttpClient['send'] = (request) =>
      delay()
        .then(() => this.#target.handle(request))
        .finally(delay);
    if (this.#bug === 'rejection-is-outage') pauseAfterFailures(model.jobs, clock);
    const replication = new BucketReplication({
      ...ports,
      store: model,
      keyring,
      http: { send },
      isSingleNode: () => true,
    });
    if (this.#bug === 'no-count-after-restart') model.jobs.recountUsage = () => Promise.resolve(true);
    if (this.#bug === 'abort-frees-nothing') model.uploads.abort = () => Promise.resolve();
    model.start();
    replication.start();
    return { model, replication, gate };
  }

  async #crashSometimes(): Promise<void> {
    if (!this.#sim.choose('crash', chance(this.#random, 0.25))) return;
    await this.#sim.clock.sleep(this.#sim.choose('crash delay ms', between(this.#random, 0, 1_500)));
    this.#process.gate.kill();
    this.counts.crashes++;
    this.#process = this.#startProcess();
  }

  async #authorize(bucket: string, key: string): Promise<Authorization> {
    return authorizeAsAdmin(await this.#process.model.buckets.get(bucket), 's3:PutObject', key);
  }

  async #put(bucket: string, key: string, text: string): Promise<void> {
    const body = { data: Buffer.from(text), checksumAlgorithm: null };
    await this.#process.model.objects.put(await this.#authorize(bucket, key), { ...NEW_OBJECT, body });
  }

  async #changeReplicatedKey(text: string): Promise<void> {
    const key = this.#sim.choose('replicated key', pick(this.#random, KEYS));
    if (this.#sim.choose('delete', chance(this.#random, 0.3))) {
      await this.#process.model.objects.delete(await this.#authorize('data', key), {});
      this.#objects.delete(key);
    } else {
      await this.#put('data', key, text);
      this.#objects.set(key, text);
    }
    await this.#crashSometimes();
    const isWaiting = (): boolean => {
      const record = this.#registers.memory.entries.get(`data/${key}`)?.record;
      return record?.kind === 'object' && record.hasWork === true;
    };
    for (let waitedMs = 0; waitedMs < MAX_LAG_MS && isWaiting(); waitedMs += 500) await this.#sim.clock.sleep(500);
    if (this.#target.copies.get(key)?.body.toString() !== this.#objects.get(key))
      this.#sim.fail(`offsite: ${key} was not replicated within ${MAX_LAG_MS} ms`);
  }

  /** With one client, a write must succeed exactly if it fits. */
  async #useQuota(key: string): Promise<void> {
    await this.#crashSometimes();
    const used = this.#sizes.values().reduce((sum, size) => sum + size, 0);
    if (used < QUOTA_BYTES && this.#sim.choose('abort', chance(this.#random, 0.3)))
      await this.#abortUpload(QUOTA_BYTES - used);
    const size = this.#sim.choose('size', Math.ceil(between(this.#random, 1, 60)));
    const growth = size - (this.#sizes.get(key) ?? 0);
    const isStored = await this.#put('limited', key, 'x'.repeat(size)).then(() => true, ignoreCode('QuotaExceeded'));
    if (isStored) this.#sizes.set(key, size);
    else this.counts['quota rejections']++;
    if (isStored !== used + growth <= QUOTA_BYTES)
      this.#sim.fail(`quota: a write that needs ${used + growth} bytes was ${isStored ? 'admitted' : 'rejected'}`);
  }

  /** Its part takes all of the remaining quota. The abort comes before, during or after the part. */
  async #abortUpload(size: number): Promise<void> {
    const { uploads } = this.#process.model;
    const parameters = { ...NEW_OBJECT, owner: 'owner', checksum: null };
    const upload = await uploads.create(await this.#authorize('limited', 'upload'), parameters);
    const chunks = [Buffer.alloc(size)];
    const pause = (): Promise<void> => this.#sim.clock.sleep(pick(this.#random, [0, 20, 300]));
    const body = { data: { size, next: () => pause().then(() => chunks.pop() ?? null) }, checksumAlgorithm: null };
    const part = uploads.putPart(upload, 1, { body, customerKey: null }).catch(ignoreCode('NoSuchUpload'));
    const [isAdmitted] = await Promise.all([
      part.then(() => true, ignoreCode('QuotaExceeded')),
      pause().then(() => uploads.abort(upload)),
    ]);
    if (!isAdmitted) this.#sim.fail(`quota: a part that needs the remaining ${size} bytes was rejected`);
    this.counts.aborts++;
    await this.#sim.clock.sleep(1_000);
  }

  /** Rejected keys are left out, because they are reported only after several attempts. */
  async #checkRestore(): Promise<void> {
    this.#process = this.#startProcess(new FaultyRegisters(this.#sim.clock, this.#random, () => undefined));
    const { model, replication, gate } = this.#process;
    await model.buckets.create('data', { owner: 'owner' }, true);
    await this.#addTarget();
    const page = await replication.restore('data', DESTINATION, (restore) => restore.listMissing(null));
    const found = new Set(page.missing.map(({ key }) => key));
    const missed = [...this.#objects.keys()].filter((key) => !found.has(key));
    const isReported = (page.reports ?? []).length > 0;
    if (isReported) this.counts['incomplete restores']++;
    if (missed.length > 0 && !isReported) this.#sim.fail(`offsite: a restore silently misses ${missed.join(', ')}`);
    gate.kill();
  }
}

/** Makes all keys share one backoff. */
function pauseAfterFailures(jobs: Jobs, clock: ProcessClock): void {
  const register = jobs.registerConsumer.bind(jobs);
  let pausedUntil = -Infinity;
  jobs.registerConsumer = (id, consumer) =>
    register(id, async (delivery, subscription) => {
      if (clock.monotonicNow() < pausedUntil) throw new Error('The bucket is paused.');
      await consumer(delivery, subscription).catch((error: unknown) => {
        pausedUntil = clock.monotonicNow() + 30_000;
        throw error;
      });
    });
}

function ignoreCode(code: ModelError['code']): (error: unknown) => false {
  return (error) => {
    if (error instanceof ModelError && error.code === code) return false;
    throw error;
  };
}
