/**
 * Writes to a versioned bucket whose rules name two targets, while processes crash, registers fail and the receivers
 * have outages. Checks I32 against the clients' acknowledgments and the versions that exist, not against the outbox.
 */
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { brokerDefinitionSchema } from '../../../../src/common/domain/targets/broker.ts';
import type { ErasureCode } from '../../../../src/common/domain/bodies/erasure-code.ts';
import { MAX_INLINE_BODY_BYTES } from '../../../../src/common/domain/limits.ts';
import type { Registers } from '../../../../src/common/domain/registers/register-update.ts';
import { BrokerError, type BrokerPublisher } from '../../../../src/common/ports/broker-publisher.ts';
import { NoResponseError, type HttpClient } from '../../../../src/common/ports/http-client.ts';
import { decide, type Authorization } from '../../../../src/iam/access/decision.ts';
import { createAdminUser } from '../../../../src/iam/access/principal.ts';
import type { NotificationRule } from '../../../../src/model/buckets/notification-rules.ts';
import { createJobsOptions } from '../../../../src/model/jobs/jobs.ts';
import { Notifications } from '../../../../src/services/notifications/notifications.ts';
import { ObjectModel } from '../../../../src/model/object-model.ts';
import type { OutboxEvent } from '../../../../src/model/records/records.ts';
import { MemoryReplica } from '../../../support/memory-replica.ts';
import { createTestScope } from '../../../support/test-scope.ts';
import { checkEvents, checkVersionOrder, type ObservedChange, type ReceivedEvent } from './notification-oracle.ts';
import { createTestEncryption } from '../../../support/test-encryption.ts';
import { ProcessClock } from '../process-clock.ts';
import { ProcessGate } from '../process-gate.ts';
import { SimLog } from '../sim-log.ts';
import { SIM_METER } from '../sim-meter.ts';
import { between, chance, pick, type SimRandom } from '../sim-random.ts';
import { ComponentSimulation, type ComponentReport, type SeedOrCase } from '../component-simulation.ts';
import { CodedRegisters } from './coded-registers.ts';
import { FaultyRegisters, MAX_CLOCK_LAG_MS, NO_FAULTS } from './faulty-registers.ts';
import { NO_ATTRIBUTES } from './reference.ts';
import { describeError, toNewObject } from './s3-client.ts';
import { trustLocalClock } from '../trust-local-clock.ts';

/** `best-effort` treats a failed request as delivered. `before-commit` sends an event when its write is proposed. */
export type NotificationBug = 'best-effort' | 'before-commit';

interface Process {
  readonly model: ObjectModel;
  readonly notifications: Notifications;
  readonly registers: Registers;
  readonly exited: Promise<null>;
  readonly kill: () => void;
}

interface EventEnvelope {
  readonly Key: string;
  readonly Records: readonly { eventName: string; s3: { object: { versionId?: string; sequencer: string } } }[];
}

const BUCKET = 'bucket';
const KEYS = ['in/a.jpg', 'in/b.txt'];
const NODES = 3;
const CLIENTS = 3;
const WRITES_PER_CLIENT = 10;
const MAX_CRASHES = 8;
/** Longer than any pause, so that work that no client waits for has ended. */
const SETTLE_MS = 60_000;
/** Events name their principal, so a long name makes a few of them spill to a segment. */
const PRINCIPAL = createAdminUser('user'.repeat(500));
const RULES: readonly NotificationRule[] = [
  { id: 'all', webhook: 'all', arn: '', events: ['s3:ObjectCreated:*', 's3:ObjectRemoved:*'], prefix: '', suffix: '' },
  { id: 'jpg', webhook: 'jpg', arn: '', events: ['s3:ObjectCreated:Put'], prefix: 'in/', suffix: '.jpg' },
];
const BROKER = brokerDefinitionSchema.parse({ type: 'nats', name: 'all', servers: ['broker:4222'], subject: 'all' });
const BROKER_ID = 'all:nats';

/** @param hasBroker - Makes the first rule's target a broker, whose definition some processes lack. */
export async function runNotificationSimulation(
  source: SeedOrCase,
  bug: NotificationBug | null = null,
  code: ErasureCode | null = null,
  hasBroker = false,
): Promise<ComponentReport> {
  const sim = new ComponentSimulation(source, { durationMsMax: 3_600_000, eventsMax: 1_000_000 });
  const run = new NotificationRun(sim, bug, code, hasBroker);
  const { violations } = await sim.run(() => run.main());
  return { violation: violations[0] ?? null, counts: { ...run.counts, ...run.coded?.counts }, runCase: sim.toCase() };
}

class NotificationRun {
  readonly counts = { crashes: 0, outages: 0, acknowledged: 0, 'failed writes': 0, deliveries: 0 };
  readonly coded: CodedRegisters | null;
  readonly #sim: ComponentSimulation;
  readonly #bug: NotificationBug | null;
  readonly #random: SimRandom;
  readonly #registers: FaultyRegisters | CodedRegisters;
  readonly #acknowledged: ObservedChange[] = [];
  readonly #rules: readonly NotificationRule[];
  readonly #received: ReadonlyMap<string, ReceivedEvent[]>;
  readonly #messageIds = new Set<string>();
  /** The processes that lack the broker's definition. */
  readonly #misconfigured = new Set<Notifications>();
  readonly #downWebhooks = new Set<string>();
  #processes: Process[] = [];
  #startCount = 0;
  #isWriting = true;

  constructor(sim: ComponentSimulation, bug: NotificationBug | null, code: ErasureCode | null, hasBroker: boolean) {
    this.#rules = RULES.map((rule) => (hasBroker && rule.id === 'all' ? { ...rule, webhook: BROKER_ID } : rule));
    this.#received = new Map(this.#rules.map(({ webhook }) => [webhook, []]));
    this.#sim = sim;
    this.#bug = bug;
    this.#random = sim.forkTiming('notifications');
    this.coded = code && new CodedRegisters(sim, code);
    this.#registers = this.coded ?? new FaultyRegisters(sim.clock, this.#random, () => undefined);
  }

  async main(): Promise<void> {
    const random = this.#random;
    this.#processes = Array.from({ length: NODES }, (_, index) => this.#startProcess(index));
    await this.#createBucket();
    this.#registers.rates = this.#sim.choose('register faults', {
      rejection: pick(random, [0, 0.01, 0.04]),
      unknownOutcome: pick(random, [0.03, 0.15]),
      pause: pick(random, [0.005, 0.03]),
      tombstonePurge: pick(random, [0, 0.1]),
    });
    const clients = Promise.all(Array.from({ length: CLIENTS }, () => this.#runClient()));
    await Promise.all([clients.then(() => (this.#isWriting = false)), this.#injectFaults()]);
    this.#registers.rates = NO_FAULTS;
    this.#downWebhooks.clear();
    for (const process of this.#processes) if (this.#misconfigured.has(process.notifications)) this.#restart(process);
    if (this.coded !== null) await this.coded.finish();
    await this.#check();
    for (const process of this.#processes) process.kill();
  }

  /** Every process caches the bucket before it has rules. */
  async #createBucket(): Promise<void> {
    const { model, notifications } = pick(this.#random, this.#processes);
    await model.buckets.create(BUCKET, { owner: 'owner', versioning: 'enabled' }, true);
    for (const process of this.#processes) await process.model.buckets.get(BUCKET);
    await notifications.configure(await model.buckets.get(BUCKET), this.#rules);
  }

  #restart(victim: Process): void {
    this.#processes = this.#processes.map((process, index) =>
      process === victim ? this.#startProcess(index) : process,
    );
    victim.kill();
  }

  #startProcess(index: number): Process {
    const gate = new ProcessGate(this.#sim.clock);
    const clock = new ProcessClock(this.#sim.clock, gate, { skewMs: 0 });
    const random = this.#sim.random.fork(`model ${++this.#startCount}`);
    const registers = this.#injectBug(this.#registers.connect(gate, pick(this.#random, [0, 50, MAX_CLOCK_LAG_MS])));
    const { ciphers, keyring } = createTestEncryption(registers, { clock, random });
    const ports = { clock, random, log: new SimLog(() => undefined, {}), meter: SIM_METER };
    const localReplica = new MemoryReplica(this.#registers.memory);
    const deps = { ...ports, registers, localReplica, ciphers, isSingleNode: () => false };
    const model = new ObjectModel(
      { ...deps, clusterTime: trustLocalClock(deps.clock), scope: createTestScope(deps.clock) },
      createJobsOptions(),
    );
    const lacksBroker =
      this.#received.has(BROKER_ID) && this.#isWriting && this.#startCount > NODES && chance(this.#random, 0.5);
    const webhooks = RULES.map(({ id }) => ({ name: id, endpoint: `http://${id}`, authToken: null, ca: null }));
    const notifications = new Notifications({
      ...{ ...ports, store: model, keyring, region: '' },
      declaredTargets: lacksBroker ? webhooks : [...webhooks, BROKER],
      createBrokerPublisher: () => this.#createBroker(gate),
      getClusterNodeId: () => `node-${index}`,
      getDisplayName: (id) => Promise.resolve(id),
      createHttpClient: () => this.#createReceiver(gate),
      fetchChanges: () => Promise.resolve(new Map()),
    });
    if (lacksBroker) this.#misconfigured.add(notifications);
    model.start();
    const { promise: exited, resolve } = Promise.withResolvers<null>();
    const kill = (): void => {
      gate.kill();
      resolve(null);
    };
    return { model, notifications, registers, exited, kill };
  }

  /** A receiver can be down, or accept an event and lose its response. */
  #createReceiver(gate: ProcessGate): Pick<HttpClient, 'download'> {
    const delay = (): Promise<void> => gate.guard('timer', () => this.#sim.clock.sleep(between(this.#random, 0, 80)));
    const body = { next: () => Promise.resolve(null), cancel: () => undefined };
    return {
      download: async (request) => {
        const webhook = new URL(request.url).host;
        await delay();
        const isDown = this.#downWebhooks.has(webhook);
        if (!isDown) this.#receive(webhook, JSON.parse(Buffer.from(request.body ?? []).toString()) as EventEnvelope);
        await delay();
        if (this.#bug === 'best-effort') return { status: 200, headers: new Map(), body };
        if (this.#isWriting && chance(this.#random, 0.2)) throw new NoResponseError('connection reset', true);
        return { status: isDown ? 503 : 200, headers: new Map(), body };
      },
    };
  }

  /** A broker can be down, or store a message and lose its confirmation. Like JetStream, it drops repeated IDs. */
  #createBroker(gate: ProcessGate): BrokerPublisher {
    const delay = (): Promise<void> => gate.guard('timer', () => this.#sim.clock.sleep(between(this.#random, 0, 80)));
    return {
      publish: async ({ id, body }) => {
        await delay();
        const isFailing = this.#downWebhooks.has(BROKER_ID) || (this.#isWriting && chance(this.#random, 0.1));
        if (!isFailing && !this.#messageIds.has(id)) {
          this.#messageIds.add(id);
          this.#receive(BROKER_ID, JSON.parse(Buffer.from(body).toString()) as EventEnvelope);
        }
        await delay();
        if (this.#bug === 'best-effort') return;
        if (isFailing || (this.#isWriting && chance(this.#random, 0.2))) throw new BrokerError('connection reset');
      },
      close: () => Promise.resolve(),
    };
  }

  #receive(webhook: string, { Key, Records }: EventEnvelope): void {
    this.counts.deliveries++;
    for (const { eventName, s3 } of Records) {
      const { versionId = '', sequencer } = s3.object;
      this.#received.get(webhook)?.push({ key: Key.slice(BUCKET.length + 1), eventName, versionId, sequencer });
    }
  }

  #injectBug(registers: Registers): Registers {
    if (this.#bug !== 'before-commit') return registers;
    const update: Registers['update'] = (request) =>
      registers.update({
        ...request,
        change: (state, ballot) => {
          const change = request.change(state, ballot);
          const isHead = change.kind === 'write' && request.name.startsWith(BUCKET);
          const { events = [] } = (isHead ? JSON.parse(change.value) : {}) as { events?: readonly OutboxEvent[] };
          const key = request.name.slice(BUCKET.length + 1);
          for (const { type, versionId, seq } of events)
            this.#received.get('all')?.push({ key, eventName: `s3:${type}`, versionId, sequencer: seq.toUpperCase() });
          return change;
        },
      });
    return { ...registers, update };
  }

  async #runClient(): Promise<void> {
    for (let i = 0; i < WRITES_PER_CLIENT; i++) {
      await this.#sim.clock.sleep(between(this.#random, 0, 600));
      const { model, exited } = pick(this.#random, this.#processes);
      const write = this.#write(model, pick(this.#random, KEYS)).catch((error: unknown) => void describeError(error));
      const change = (await Promise.race([write, exited])) ?? null;
      if (change !== null) this.#acknowledged.push(change);
      this.counts[change === null ? 'failed writes' : 'acknowledged']++;
    }
  }

  /** Returns null if the request changed nothing. */
  async #write(model: ObjectModel, key: string): Promise<ObservedChange | null> {
    const authz = await authorize(model, key);
    const action = pick(this.#random, ['put', 'put', 'put', 'delete', 'delete-version']);
    const known = this.#acknowledged.filter((change) => change.key === key);
    if (action === 'delete-version' && known.length > 0) {
      const { versionId } = pick(this.#random, known);
      const { destroyed } = await model.objects.deleteVersion(authz, versionId, { bypassesGovernance: false });
      return destroyed && { key, versionId, eventName: 's3:ObjectRemoved:Delete' };
    }
    if (action === 'delete') {
      const { marker } = await model.objects.delete(authz, {});
      return marker && { key, versionId: marker.id, eventName: 's3:ObjectRemoved:DeleteMarkerCreated' };
    }
    const data =
      this.coded === null ? Buffer.from('data') : Buffer.alloc(MAX_INLINE_BODY_BYTES + 1, this.#random.hex(7));
    const body = { data, checksumAlgorithm: null };
    const { version } = await model.objects.put(authz, { ...toNewObject({ ...NO_ATTRIBUTES, label: 'a' }), body });
    return { key, versionId: version.id, eventName: 's3:ObjectCreated:Put' };
  }

  async #injectFaults(): Promise<void> {
    while (this.#isWriting) {
      await this.#sim.clock.sleep(this.#sim.choose('gap ms', between(this.#random, 0, 2_000)));
      if (this.#sim.choose('crash', chance(this.#random, 0.5)) && this.counts.crashes < MAX_CRASHES) {
        this.#restart(this.#sim.chooseItem('crashed process', this.#random, this.#processes));
        this.counts.crashes++;
        continue;
      }
      const { webhook } = this.#sim.chooseItem('toggled target', this.#random, this.#rules);
      if (this.#downWebhooks.delete(webhook)) continue;
      this.#downWebhooks.add(webhook);
      this.counts.outages++;
    }
  }

  async #check(): Promise<void> {
    const { model, registers } = pick(this.#random, this.#processes);
    await this.#sim.clock.sleep(SETTLE_MS);
    // A Paxos round decides the writes whose outcome is unknown.
    for (const key of KEYS)
      await registers.update({ name: `${BUCKET}/${key}`, opId: null, change: () => ({ kind: 'keep' }) });
    await this.#sim.clock.sleep(SETTLE_MS);
    const request = { prefix: '', delimiter: null, limit: 1_000, after: null };
    const listing = await model.listings.listVersions(await authorize(model, ''), request);
    const versions = listing.versions.map(({ key, version }) => ({
      key,
      versionId: version.id,
      eventName: version.kind === 'object' ? 's3:ObjectCreated:Put' : 's3:ObjectRemoved:DeleteMarkerCreated',
    }));
    const isJpgUpload = ({ key, eventName }: ObservedChange): boolean => key === KEYS[0] && eventName.endsWith('Put');
    for (const [webhook, received] of this.#received) {
      const isSelected = webhook === 'jpg' ? isJpgUpload : () => true;
      const history = { acknowledged: this.#acknowledged, versions, received, isSelected };
      const [problem] = [...checkEvents(history), ...checkVersionOrder(history)];
      if (problem !== undefined) this.#sim.fail(`I32: target ${webhook}: ${problem}`);
    }
  }
}

async function authorize(model: ObjectModel, key: string): Promise<Authorization> {
  const { access: settings } = await model.buckets.get(BUCKET);
  const request = { principal: PRINCIPAL, action: 's3:PutObject', bucket: BUCKET, key, settings } as const;
  const decision = decide({ ...request, conditionValues: () => [] });
  return assertDefined(decision.kind === 'granted' ? decision.authorization : undefined, 'authorization');
}
