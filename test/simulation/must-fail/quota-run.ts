/**
 * Checks I50: clients upload, overwrite, delete and abort through random nodes of four, and then fill the bucket
 * concurrently. An upload that fits is never refused, and the excess is at most the uploads in flight plus 10%.
 */
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { ModelError } from '../../../src/common/domain/errors/model-error.ts';
import { createJobsOptions } from '../../../src/model/jobs/jobs.ts';
import { ObjectModel } from '../../../src/model/object-model.ts';
import { MemoryReplica } from '../../support/memory-replica.ts';
import { authorizeOwner } from '../../support/object-model-factory.ts';
import { connectQuotas } from '../../support/quota-peers.ts';
import { buildPut, PLAIN_OBJECT } from '../../support/store-fixture.ts';
import { createTestEncryption } from '../../support/test-encryption.ts';
import { createTestScope } from '../../support/test-scope.ts';
import { ComponentSimulation } from '../harness/component-simulation.ts';
import { ProcessClock } from '../harness/process-clock.ts';
import { ProcessGate } from '../harness/process-gate.ts';
import { SimLog } from '../harness/sim-log.ts';
import { SIM_METER } from '../harness/sim-meter.ts';
import { between, chance, pick, type SimRandom } from '../harness/sim-random.ts';
import { trustLocalClock } from '../harness/trust-local-clock.ts';
import { FaultyRegisters } from '../harness/s3/faulty-registers.ts';

export interface QuotaRunOptions {
  /**
   * `counts` measures the bucket while clients write. With `silent-node`, a fifth member is down throughout.
   */
  readonly disturbance: 'none' | 'counts' | 'restarts' | 'silent-node';
  /** The bug that the run must find: the nodes do not reply to each other. */
  readonly skipsExchange?: boolean;
}

const BUCKET = 'team';
const QUOTA_BYTES = 1_000;
const MAX_BYTES = 1.1 * QUOTA_BYTES;
const NODES = [0, 1, 2, 3];
const STEPS = 120;
const KEY_COUNT = 40;
const FILL_BYTES = 10;

/** Returns the first violation, or null. */
export async function runQuotaSimulation(seed: number, options: QuotaRunOptions): Promise<string | null> {
  const sim = new ComponentSimulation(seed, { durationMsMax: 3_600_000, eventsMax: 2_000_000 });
  const run = new QuotaRun(sim, options);
  return (await sim.run(() => run.main())).violations[0] ?? null;
}

class QuotaRun {
  readonly #sim: ComponentSimulation;
  readonly #options: QuotaRunOptions;
  readonly #random: SimRandom;
  readonly #registers: FaultyRegisters;
  readonly #nodes: { readonly model: ObjectModel; readonly gate: ProcessGate }[];
  readonly #sizes = new Map<string, number>();
  #startCount = 0;

  constructor(sim: ComponentSimulation, options: QuotaRunOptions) {
    this.#sim = sim;
    this.#options = options;
    this.#random = sim.forkTiming('quota');
    this.#registers = new FaultyRegisters(sim.clock, this.#random, () => undefined);
    this.#nodes = NODES.map((index) => this.#startNode(index));
  }

  get #used(): number {
    return this.#sizes.values().reduce((sum, size) => sum + size, 0);
  }

  async main(): Promise<void> {
    await this.#sim.clock.sleep(10);
    await this.#pickNode().buckets.create(BUCKET, { owner: 'a', quota: { bytes: QUOTA_BYTES, objects: null } }, true);
    for (let step = 0; step < STEPS; step++) {
      await this.#disturb();
      const key = `key-${this.#random.intBelow(KEY_COUNT)}`;
      const size = 1 + this.#random.intBelow(pick(this.#random, [20, 100, 400]));
      const action = pick(this.#random, ['put', 'put', 'stream', 'complete', 'abort', 'delete'] as const);
      if (action === 'delete') await this.#delete(key);
      else if (action === 'put' || action === 'stream') await this.#put(key, size, action === 'stream');
      else await this.#uploadPart(key, size, action === 'complete');
    }
    for (const key of [...this.#sizes.keys()]) await this.#delete(key);
    await Promise.all(NODES.map((client) => this.#fill(client)));
    const inFlight = NODES.length * FILL_BYTES;
    if (this.#used > MAX_BYTES + inFlight || this.#used <= QUOTA_BYTES - inFlight)
      this.#sim.fail(`quota: concurrent clients stored ${this.#used} bytes`);
    for (const { gate } of this.#nodes) gate.kill();
  }

  #startNode(index: number): { model: ObjectModel; gate: ProcessGate } {
    const gate = new ProcessGate(this.#sim.clock);
    const clock = new ProcessClock(this.#sim.clock, gate, { skewMs: 0 });
    const random = this.#sim.random.fork(`model ${this.#startCount++}`);
    const registers = this.#registers.connect(gate, 0);
    const { disturbance, skipsExchange = false } = this.#options;
    const down = { downSince: clock.monotonicNow() };
    const peers = connectQuotas(
      () => [
        ...this.#nodes.filter((_, i) => i !== index).map(({ model }) => (skipsExchange ? down : model.quotas)),
        ...(disturbance === 'silent-node' ? [down] : []),
      ],
      () => gate.guard('timer', () => this.#sim.clock.sleep(between(this.#random, 0, 5))),
    );
    const deps = {
      ...{ clock, random, registers, log: new SimLog(() => undefined, {}), meter: SIM_METER },
      localReplica: new MemoryReplica(this.#registers.memory),
      scope: createTestScope(clock),
      ciphers: createTestEncryption(registers, { clock, random }).ciphers,
      clusterTime: trustLocalClock(clock),
      isSingleNode: () => false,
      getQuotaPeers: () => peers,
    };
    return { model: new ObjectModel(deps, createJobsOptions()), gate };
  }

  #pickNode(): ObjectModel {
    return pick(this.#random, this.#nodes).model;
  }

  async #disturb(): Promise<void> {
    const { disturbance } = this.#options;
    await this.#sim.clock.sleep(pick(this.#random, [1, 1, 1, 3_000]));
    if (!chance(this.#random, 0.1)) return;
    if (disturbance === 'counts') void this.#pickNode().jobs.recountUsage(BUCKET);
    if (disturbance !== 'restarts') return;
    const index = pick(this.#random, NODES);
    assertDefined(this.#nodes[index], 'node').gate.kill();
    this.#nodes[index] = this.#startNode(index);
    await this.#sim.clock.sleep(100);
  }

  /** Returns whether the write was admitted. */
  async #check(growth: number, write: Promise<unknown>): Promise<boolean> {
    const needed = this.#used + growth;
    const isStored = await isAdmitted(write);
    if (isStored ? growth > 0 && needed > MAX_BYTES : needed <= QUOTA_BYTES)
      this.#sim.fail(`quota: a write that needs ${needed} bytes was ${isStored ? 'admitted' : 'refused'}`);
    return isStored;
  }

  async #put(key: string, size: number, isStreamed: boolean): Promise<void> {
    const chunks = Array.from({ length: Math.ceil(size / 20) }, (_, i) => Buffer.alloc(Math.min(20, size - 20 * i)));
    const data = isStreamed ? { size: null, next: () => Promise.resolve(chunks.pop() ?? null) } : Buffer.alloc(size);
    const request = { ...PLAIN_OBJECT, body: { data, checksumAlgorithm: null } };
    const write = this.#pickNode().objects.put(authorizeOwner(BUCKET, key), request);
    if (await this.#check(size - (this.#sizes.get(key) ?? 0), write)) this.#sizes.set(key, size);
  }

  async #delete(key: string): Promise<void> {
    await this.#pickNode().objects.delete(authorizeOwner(BUCKET, key), {});
    this.#sizes.delete(key);
  }

  /** Each request of the multipart upload goes to another node. */
  async #uploadPart(key: string, size: number, completes: boolean): Promise<void> {
    const authz = authorizeOwner(BUCKET, key);
    const upload = await this.#pickNode().uploads.create(authz, { ...PLAIN_OBJECT, owner: 'a', checksum: null });
    const body = { data: Buffer.alloc(size), checksumAlgorithm: null };
    const part = this.#pickNode().uploads.putPart(upload, 1, { body, customerKey: null });
    if (!(await this.#check(size, part)) || !completes) return await this.#pickNode().uploads.abort(upload);
    await this.#pickNode().uploads.complete(authz, upload.id, { parts: [{ number: 1, etag: null, checksum: null }] });
    this.#sizes.set(key, size);
  }

  async #fill(client: number): Promise<void> {
    for (let i = 0; ; i++) {
      if (this.#options.disturbance === 'counts' && i % 10 === 5) void this.#pickNode().jobs.recountUsage(BUCKET);
      const key = `fill-${client}-${i}`;
      const write = this.#pickNode().objects.put(authorizeOwner(BUCKET, key), buildPut(Buffer.alloc(FILL_BYTES)));
      if (!(await isAdmitted(write))) return;
      this.#sizes.set(key, FILL_BYTES);
    }
  }
}

async function isAdmitted(write: Promise<unknown>): Promise<boolean> {
  try {
    await write;
    return true;
  } catch (error) {
    if (error instanceof ModelError && error.code === 'QuotaExceeded') return false;
    throw error;
  }
}
