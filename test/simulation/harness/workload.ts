/**
 * Simulated clients. Each client sends sequential operations to random nodes. If the outcome is "not applied" or
 * "unknown", the client retries on another node with the same operation ID, as with an Idempotency-Key. Each put has a
 * unique write ID, by which the checkers identify the value that it wrote.
 *
 * The history records only what a client can conclude. A rejected retry does not resolve an unknown outcome, because
 * the first attempt may still be in flight. If a retry succeeds, the operation is recorded as applied once.
 */
import { hash } from 'node:crypto';
import { assertDefined, assertNever } from '../../../src/common/domain/errors/assert.ts';
import type { Ballot } from '../../../src/common/domain/registers/ballot.ts';
import { getOperationPrefix, type BodyId, type OpId } from '../../../src/common/domain/ids.ts';
import type { WallMs } from '../../../src/common/domain/instant.ts';
import type { ByteRange, GetOutcome, ListOutcome } from '../../../src/common/domain/registers/object-operation.ts';
import type { LiveRecord } from '../../../src/common/domain/registers/stored-object.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import { checkOrder, type Listing } from './checkers/listings.ts';
import type { ModelCondition, ModelOp, ModelResult } from './checkers/object-model.ts';
import { generateBody, Upload, type UploadKind } from './client-body.ts';
import type { History } from './history.ts';
import type { PlannedCondition, PlannedOperation } from './run-script.ts';
import type { SimClock } from './sim-clock.ts';
import { chance, pick } from './sim-random.ts';
import type { DeleteOutcome, ObjectService, PutOutcome, WriteCondition } from '../../support/conditional-writes.ts';

/** Fraction of writes that retry after a long delay, so that many other writes intervene. */
const LATE_RETRY_SHARE = 0.25;
const MAX_LATE_RETRY_MS = 15_000;
/** Normal retry backoff. */
const MIN_BACKOFF_MS = 50;
const MAX_BACKOFF_MS = 500;

/** A node's object service, as seen by a client. */
export interface Gateway {
  readonly name: string;
  readonly objects: ObjectService;
  /** Resolves when the node dies, which breaks the client's connection. */
  readonly exited: Promise<void>;
  /** Returns the time in the node's Date response header. */
  readonly date: () => WallMs;
  /** Runs a callback in the node's process. Deferred while the process is paused, dropped if it is dead. */
  readonly deliver: (run: () => void) => void;
}

export interface WorkloadDeps {
  readonly clock: SimClock;
  readonly random: Random;
  readonly history: History;
  /** Returns the nodes currently accepting requests, possibly none. */
  readonly gateways: () => readonly Gateway[];
  /** Called as soon as a put is acknowledged. */
  readonly onStored: (name: string, version: string) => void;
  readonly note: (clientName: string, text: string) => void;
  readonly fail: (violation: string) => void;
}

export interface WorkloadOptions {
  readonly names: readonly string[];
  /** Virtual milliseconds after which no new operation starts. Uploads can be slow on a faulty network. */
  readonly durationMsMax: number;
  /** Maximum attempts per operation. Each write picks a random limit up to this value. */
  readonly attemptsMax: number;
  readonly inlineBytesMax: number;
  /** Whether the cluster is erasure-coded at any time. */
  readonly isCoded: boolean;
}

/** Counts by operation kind and outcome. */
export type WorkloadCounts = Map<string, number>;

type Attempt<T> = T | { readonly kind: 'no-gateway' } | { readonly kind: 'disconnected' };

const NO_GATEWAY = { kind: 'no-gateway' } as const;

interface KnownVersion {
  readonly version: Ballot;
  readonly writeId: string;
}

/** The idempotency key of a write. */
type IdempotencyKey = { readonly opId: OpId; readonly firstSentMs: number } | { readonly opId: null };

const NO_IDEMPOTENCY_KEY: IdempotencyKey = { opId: null };
/** User metadata key that holds the write ID. */
const WRITE_ID_METADATA_KEY = 'op';

/** A write in progress. */
interface Write {
  readonly clientName: string;
  readonly entryId: number;
  readonly name: string;
  readonly counterName: string;
  readonly random: Random;
  readonly maxAttempts: number;
  readonly initialKey: IdempotencyKey;
}

export class Workload {
  readonly counts: WorkloadCounts = new Map();
  readonly listings: Listing[] = [];
  readonly #deps: WorkloadDeps;
  readonly #options: WorkloadOptions;
  /** The last version read for each key, used for conditional writes. */
  readonly #lastRead = new Map<string, KnownVersion>();
  /** The node that each client's current operation is restricted to. */
  readonly #plannedGateways = new Map<string, string | undefined>();

  constructor(deps: WorkloadDeps, options: WorkloadOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  async run(operations: readonly PlannedOperation[]): Promise<void> {
    const byClient = Map.groupBy(operations, ({ client }) => `client ${client}`);
    await Promise.all(Array.from(byClient, ([clientName, planned]) => this.#runClient(clientName, planned)));
  }

  async #runClient(clientName: string, operations: readonly PlannedOperation[]): Promise<void> {
    const { clock } = this.#deps;
    const endAt = clock.nowMs() + this.#options.durationMsMax;
    let previousMs = 0;
    for (const operation of operations) {
      if (clock.nowMs() >= endAt) return;
      await clock.sleep(operation.atMs - previousMs);
      previousMs = operation.atMs;
      this.#plannedGateways.set(clientName, operation.gateway);
      await this.#perform(clientName, operation);
    }
  }

  /**
   * Each operation has its own random stream, so that omitting one to minimize a failure does not affect the others.
   */
  #perform(clientName: string, operation: PlannedOperation): Promise<unknown> {
    const random = this.#deps.random.fork(`${clientName} at ${operation.atMs}`);
    if (operation.kind === 'list') return this.#list(clientName, random);
    const name = assertDefined(this.#options.names[operation.key], `key ${operation.key}`);
    switch (operation.kind) {
      case 'get':
        return this.get(clientName, name, random, 'partial');
      case 'put':
        return this.#put(clientName, name, random, operation);
      case 'failing-upload':
        return this.#performFailingUpload(clientName, name, random, operation.bytes);
      case 'delete':
        return this.#remove(clientName, name, random, operation);
      default:
        return assertNever(operation);
    }
  }

  /**
   * Linearizable read with retries. In `partial` mode, the client may read only part of a large body, and the read may
   * abort if the object is replaced or a node dies.
   *
   * @returns The value's write ID, null if absent, or undefined if every attempt failed.
   */
  async get(
    clientName: string,
    name: string,
    random: Random,
    readMode: 'whole' | 'partial',
  ): Promise<string | null | undefined> {
    const entryId = this.#invoke(clientName, name, { kind: 'get' });
    let hasReturned = false;
    for (let attempt = 0; attempt < this.#options.attemptsMax; attempt++) {
      const gateway = this.#pickGateway(clientName, random);
      const outcome =
        gateway === null
          ? NO_GATEWAY
          : await this.#call<GetOutcome>(gateway, (objects) => objects.get({ name, wantBody: true }));
      if (outcome.kind === 'found' || outcome.kind === 'absent') {
        const writeId = outcome.kind === 'absent' ? null : this.#checkFound(name, outcome.record, outcome.body);
        if (!hasReturned) this.#recordResult(clientName, entryId, name, 'get', { kind: 'value', writeId });
        hasReturned = true;
        if (outcome.kind === 'absent' || outcome.body !== null || gateway === null) return writeId;
        if ((await this.#readBody(clientName, gateway, name, outcome, random, readMode)) || readMode === 'partial')
          return writeId;
      }
      await this.#backOff(random);
    }
    if (!hasReturned) this.#recordFailure(clientName, entryId, name, 'get');
    return undefined;
  }

  /** Streams a large body and compares it with what was written. Returns false if the stream failed. */
  async #readBody(
    clientName: string,
    gateway: Gateway,
    name: string,
    found: GetOutcome & { readonly kind: 'found' },
    random: Random,
    readMode: 'whole' | 'partial',
  ): Promise<boolean> {
    const { record, open } = found;
    const { size } = record.body;
    const writeId = getWriteId(record);
    const isRange = readMode === 'partial' && chance(random, 0.5);
    const offset = isRange ? random.intBelow(size) : 0;
    const range: ByteRange = { offset, length: isRange ? 1 + random.intBelow(size - offset) : size };
    const counterName = isRange ? 'read range' : 'read whole';
    const maxDelayMs = readMode === 'partial' && chance(random, 0.4) ? 1500 : 0;
    const reader = open(range);
    const chunks: Buffer[] = [];
    const cancelOffset = readMode === 'partial' && chance(random, 0.1) ? random.intBelow(range.length) : Infinity;
    for (let bytes = 0; ;) {
      const next = await this.#step(gateway, () => reader.next());
      if (next === 'disconnected') {
        this.#recordOutcome(
          clientName,
          name,
          counterName,
          `aborted after ${bytes} of ${range.length} bytes of ${writeId.slice(0, 8)}`,
          'disconnected',
        );
        return false;
      }
      if (next === null) break;
      chunks.push(Buffer.from(next));
      bytes += next.length;
      if (bytes > cancelOffset) {
        gateway.deliver(() => {
          reader.cancel();
        });
        this.#recordOutcome(clientName, name, counterName, 'canceled', 'canceled');
        return true;
      }
      await this.#deps.clock.sleep(random.float() * maxDelayMs);
    }
    const expected = generateBody(writeId, size).subarray(range.offset, range.offset + range.length);
    if (!Buffer.concat(chunks).equals(expected)) {
      this.#deps.fail(
        `reading ${range.length} bytes at ${range.offset} of "${name}" returned different bytes than ` +
          `${writeId.slice(0, 8)} wrote ` +
          `(body ${formatBodyId(record.body.bodyId)})`,
      );
    }
    this.#recordOutcome(clientName, name, counterName, `${range.length} bytes of ${writeId.slice(0, 8)}`, 'complete');
    return true;
  }

  /** Performs a small unconditional put. Returns false if there was no definite outcome. */
  async putSmall(clientName: string, name: string, random: Random): Promise<boolean> {
    const { writeId, initialKey } = this.#createOperation(random);
    const body = generateBody(writeId, 100);
    this.#deps.history.recordDigest(writeId, hash('sha256', body));
    const entryId = this.#invoke(clientName, name, { kind: 'put', writeId, condition: { kind: 'none' } });
    return await this.#write<PutOutcome>(
      { clientName, entryId, name, counterName: 'put', random, maxAttempts: this.#options.attemptsMax, initialKey },
      (idempotencyKey, objects) =>
        objects.put({
          name,
          contentType: 'text/plain',
          meta: [[WRITE_ID_METADATA_KEY, writeId]],
          condition: { kind: 'none' },
          ...idempotencyKey,
          body: Buffer.from(body),
        }),
    );
  }

  async #put(
    clientName: string,
    name: string,
    random: Random,
    planned: PlannedOperation & { readonly kind: 'put' },
  ): Promise<void> {
    const { writeId, initialKey } = this.#createOperation(random);
    const body = generateBody(writeId, planned.bytes);
    const isLarge = body.length > this.#options.inlineBytesMax;
    this.#deps.history.recordDigest(writeId, hash('sha256', body));
    const { condition, model } = this.#resolveCondition(name, planned.condition);
    const entryId = this.#invoke(clientName, name, { kind: 'put', writeId, condition: model });
    const isStreamed = isLarge || planned.isStreamed === true;
    const fields = { name, contentType: 'text/plain', meta: [[WRITE_ID_METADATA_KEY, writeId]] as const, condition };
    await this.#write<PutOutcome>(
      {
        clientName,
        entryId,
        name,
        counterName: isLarge ? 'put large' : 'put',
        random,
        maxAttempts: this.#drawMaxAttempts(random),
        initialKey,
      },
      (idempotencyKey, objects, gateway) =>
        isStreamed
          ? objects.putStream({
              ...fields,
              ...idempotencyKey,
              source: this.#createUpload(gateway, random, body, 'complete'),
              expectedSize: chance(random, 0.5) ? body.length : null,
              verify: () => null,
            })
          : objects.put({ ...fields, ...idempotencyKey, body: Buffer.from(body) }),
    );
  }

  /**
   * Performs an upload that must not be stored. Its write ID is not in the history, so any read of it fails the run.
   */
  async #performFailingUpload(clientName: string, name: string, random: Random, bytes: number): Promise<void> {
    const { writeId } = this.#createOperation(random);
    const body = generateBody(writeId, bytes);
    const gateway = this.#pickGateway(clientName, random);
    if (gateway === null) return;
    const kind = pick<UploadKind>(random, ['aborted', 'rejected', 'truncated']);
    this.#deps.note(clientName, `put ${name} ${writeId.slice(0, 8)}, ${kind}`);
    const outcome = await this.#call<PutOutcome>(gateway, (objects) =>
      objects.putStream({
        name,
        contentType: 'text/plain',
        meta: [],
        condition: { kind: 'none' },
        opId: null,
        expectedSize: kind === 'truncated' ? body.length : null,
        source: this.#createUpload(gateway, random, body, kind),
        verify: () =>
          kind === 'rejected' ? { code: 'DHT_ERR_DIGEST_MISMATCH', detail: 'injected digest mismatch' } : null,
      }),
    );
    if (outcome.kind !== 'not-applied' && outcome.kind !== 'disconnected')
      this.#deps.fail(`${kind} upload of "${name}" ended as ${outcome.kind}`);
    this.#recordOutcome(clientName, name, 'upload', `${kind}: ${outcome.kind}`, kind);
  }

  #createUpload({ deliver }: Gateway, random: Random, body: Buffer, kind: UploadKind): Upload {
    return new Upload({ clock: this.#deps.clock, random: random.fork('upload'), deliver }, body, kind);
  }

  /** Lists a random prefix through all pages. Returns null if a page fails. */
  async #list(clientName: string, random: Random): Promise<Listing | null> {
    const prefix = pick(random, [
      '',
      '',
      ...this.#options.names.map((name) => name.slice(0, random.intBelow(name.length))),
    ]);
    const delimiter = chance(random, 0.3) ? '/' : null;
    return await this.listAll(clientName, random, prefix, delimiter, 1 + random.intBelow(4));
  }

  async listAll(
    clientName: string,
    random: Random,
    prefix: string,
    delimiter: string | null,
    limit: number,
  ): Promise<Listing | null> {
    const { clock, note, fail } = this.#deps;
    const startAt = this.#deps.history.nextTimestamp();
    const names: string[] = [];
    const commonPrefixes: string[] = [];
    let cursor: string | null = null;
    do {
      let page: Attempt<ListOutcome> = NO_GATEWAY;
      const from: string | null = cursor;
      for (let attempt = 0; attempt < this.#options.attemptsMax && page.kind !== 'page'; attempt++) {
        if (attempt > 0) await this.#backOff(random);
        const gateway = this.#pickGateway(clientName, random);
        if (gateway !== null)
          page = await this.#call<ListOutcome>(gateway, (objects) =>
            objects.list({ prefix, delimiter, limit, cursor: from }),
          );
      }
      if (page.kind !== 'page') {
        this.#recordOutcome(clientName, prefix, 'list', 'failed', 'failed');
        return null;
      }
      const count = page.objects.length + page.commonPrefixes.length;
      if (count > limit) fail(`${clientName} got ${count} entries in a page of ${limit}`);
      names.push(...page.objects.map(({ name }) => name));
      commonPrefixes.push(...page.commonPrefixes);
      cursor = page.cursor;
      if (names.length + commonPrefixes.length > 10 * this.#options.names.length) {
        fail(`the listing of "${prefix}" by ${clientName} does not terminate`);
        return null;
      }
      if (cursor !== null && chance(random, 0.3)) await clock.sleep(random.float() * 500);
    } while (cursor !== null);
    const listing: Listing = {
      client: clientName,
      prefix,
      delimiter,
      startAt,
      endAt: this.#deps.history.nextTimestamp(),
      names,
      commonPrefixes,
    };
    note(clientName, `list "${prefix}" -> ${[...names, ...commonPrefixes].join(', ')}`);
    this.#count('list complete');
    checkOrder(listing).forEach(fail);
    this.listings.push(listing);
    return listing;
  }

  async #remove(
    clientName: string,
    name: string,
    random: Random,
    planned: PlannedOperation & { readonly kind: 'delete' },
  ): Promise<void> {
    const { initialKey } = this.#createOperation(random);
    const { condition, model } = this.#resolveCondition(name, planned.condition);
    const entryId = this.#invoke(clientName, name, { kind: 'delete', condition: model });
    await this.#write<DeleteOutcome>(
      {
        clientName,
        entryId,
        name,
        counterName: 'delete',
        random,
        maxAttempts: this.#drawMaxAttempts(random),
        initialKey,
      },
      (idempotencyKey, objects) => objects.delete({ name, condition, ...idempotencyKey }),
    );
  }

  /** Creates the idempotency key for a write and the write ID that identifies its value. */
  #createOperation(random: Random): { readonly writeId: string; readonly initialKey: IdempotencyKey } {
    const opId = random.hex(16) as OpId;
    return { writeId: getOperationPrefix(opId), initialKey: { opId, firstSentMs: this.#deps.clock.wallNow() } };
  }

  #drawMaxAttempts(random: Random): number {
    return 1 + random.intBelow(this.#options.attemptsMax);
  }

  /**
   * Performs a write, retrying with the same idempotency key. Returns false if there was no definite outcome.
   *
   * A node may reject the timestamp in the idempotency key. If all earlier attempts definitely failed, the client
   * retries with that node's time, or without an idempotency key. A write that has no idempotency key is never retried
   * after an unknown outcome.
   */
  async #write<T extends PutOutcome | DeleteOutcome>(
    { clientName, entryId, name, counterName, random, maxAttempts, initialKey }: Write,
    operation: (idempotencyKey: IdempotencyKey, objects: ObjectService, gateway: Gateway) => Promise<T>,
  ): Promise<boolean> {
    let isUncertain = false;
    let idempotencyKey = initialKey;
    const maxBackoffMs = chance(random, LATE_RETRY_SHARE) ? MAX_LATE_RETRY_MS : MAX_BACKOFF_MS;
    for (let attempt = 0; attempt < maxAttempts && !(isUncertain && idempotencyKey.opId === null); attempt++) {
      const gateway = this.#pickGateway(clientName, random);
      const outcome: Attempt<PutOutcome | DeleteOutcome> =
        gateway === null
          ? NO_GATEWAY
          : await this.#call<PutOutcome | DeleteOutcome>(gateway, (objects) =>
              operation(idempotencyKey, objects, gateway),
            );
      switch (outcome.kind) {
        case 'stored':
          this.#deps.onStored(name, outcome.receipt.version);
          this.#recordResult(clientName, entryId, name, counterName, { kind: 'stored', isCreated: outcome.isCreated });
          return true;
        case 'deleted':
          // If an earlier attempt had an unknown outcome, that attempt may have deleted the object.
          if (isUncertain && !outcome.wasPresent) this.#recordUnknown(clientName, name, counterName);
          else
            this.#recordResult(clientName, entryId, name, counterName, {
              kind: 'deleted',
              wasPresent: outcome.wasPresent,
            });
          return true;
        case 'precondition-failed':
          if (isUncertain) this.#recordUnknown(clientName, name, counterName);
          else this.#recordResult(clientName, entryId, name, counterName, { kind: 'precondition-failed' });
          return true;
        case 'unknown':
          if (outcome.code !== 'DHT_ERR_EARLIER_TRY_UNKNOWN') isUncertain = true;
          else if (!isUncertain) idempotencyKey = NO_IDEMPOTENCY_KEY;
          break;
        case 'disconnected':
          isUncertain = true;
          break;
        case 'not-applied':
          if (outcome.code === 'DHT_ERR_KEY_TIME_AHEAD' && !isUncertain && gateway !== null)
            idempotencyKey = { opId: idempotencyKey.opId, firstSentMs: gateway.date() };
          break;
        case 'no-gateway':
          break;
        default:
          assertNever(outcome);
      }
      await this.#backOff(random, maxBackoffMs);
    }
    if (isUncertain) this.#recordUnknown(clientName, name, counterName);
    else this.#recordFailure(clientName, entryId, name, counterName);
    return false;
  }

  #pickGateway(clientName: string, random: Random): Gateway | null {
    const planned = this.#plannedGateways.get(clientName);
    const gateways = this.#deps.gateways().filter(({ name }) => planned === undefined || name === planned);
    return gateways.length === 0 ? null : pick(random, gateways);
  }

  /** Calls the node. Returns `disconnected` if it dies before responding. */
  async #call<T>(
    gateway: Gateway,
    operation: (objects: ObjectService, gateway: Gateway) => Promise<T>,
  ): Promise<Attempt<T>> {
    return await Promise.race([
      operation(gateway.objects, gateway),
      gateway.exited.then(() => ({ kind: 'disconnected' as const })),
    ]);
  }

  /** Runs one step of a streaming operation in the node. Returns `disconnected` if the step fails or the node dies. */
  async #step<T>(gateway: Gateway, step: () => Promise<T>): Promise<T | 'disconnected'> {
    const done = new Promise<T | 'disconnected'>((resolve) => {
      gateway.deliver(() => {
        step().then(resolve, () => resolve('disconnected'));
      });
    });
    return await Promise.race([done, gateway.exited.then(() => 'disconnected' as const)]);
  }

  #resolveCondition(
    name: string,
    planned: PlannedCondition | undefined,
  ): { readonly condition: WriteCondition; readonly model: ModelCondition } {
    const lastRead = this.#lastRead.get(name);
    if (planned === undefined) return { condition: { kind: 'none' }, model: { kind: 'none' } };
    if (planned === 'unchanged' && lastRead !== undefined) {
      // Recoding advances the version.
      const condition: WriteCondition = this.#options.isCoded
        ? { kind: 'meta', field: WRITE_ID_METADATA_KEY, value: lastRead.writeId }
        : { kind: 'version', versions: [lastRead.version] };
      return { condition, model: { kind: 'tag', tag: lastRead.writeId } };
    }
    const kind = planned === 'unchanged' ? 'absent' : planned;
    return { condition: { kind }, model: { kind } };
  }

  /** Verifies a read against what was written and returns the value's write ID. */
  #checkFound(name: string, record: LiveRecord, body: Buffer | null): string {
    const writeId = getWriteId(record);
    this.#lastRead.set(name, { version: record.version, writeId });
    const expected = this.#deps.history.getDigest(writeId);
    if (expected === undefined) this.#deps.fail(`"${name}" holds a value that was never written: ${writeId}`);
    const isBodyValid = body === null ? record.body.where === 'file' : hash('sha256', body) === record.body.digest;
    if (!isBodyValid || record.body.digest !== expected) {
      this.#deps.fail(
        `"${name}" returned different bytes than ${writeId.slice(0, 8)} wrote ` +
          `(body ${formatBodyId(record.body.bodyId)})`,
      );
    }
    return writeId;
  }

  #invoke(clientName: string, name: string, op: ModelOp): number {
    const writeId = op.kind === 'put' ? ` ${op.writeId.slice(0, 8)}` : '';
    const condition = op.kind === 'get' || op.condition.kind === 'none' ? '' : ` if ${op.condition.kind}`;
    this.#deps.note(clientName, `${op.kind} ${name}${writeId}${condition}`);
    return this.#deps.history.invoke(clientName, name, op);
  }

  #recordResult(clientName: string, entryId: number, name: string, counterName: string, result: ModelResult): void {
    this.#deps.history.recordResult(entryId, result);
    const detail =
      result.kind === 'value' ? ` ${result.writeId === null ? 'nothing' : result.writeId.slice(0, 8)}` : '';
    this.#recordOutcome(clientName, name, counterName, `${result.kind}${detail}`, result.kind);
  }

  #recordUnknown(clientName: string, name: string, counterName: string): void {
    this.#recordOutcome(clientName, name, counterName, 'unknown', 'unknown');
  }

  #recordFailure(clientName: string, entryId: number, name: string, counterName: string): void {
    this.#deps.history.drop(entryId);
    this.#recordOutcome(clientName, name, counterName, 'failed', 'failed');
  }

  #recordOutcome(clientName: string, name: string, counterName: string, text: string, kind: string): void {
    this.#deps.note(clientName, `${counterName} ${name} -> ${text}`);
    this.#count(`${counterName} ${kind}`);
  }

  #count(counter: string): void {
    this.counts.set(counter, (this.counts.get(counter) ?? 0) + 1);
  }

  #backOff(random: Random, maxDelayMs = MAX_BACKOFF_MS): Promise<void> {
    return this.#deps.clock.sleep(MIN_BACKOFF_MS + random.float() * (maxDelayMs - MIN_BACKOFF_MS));
  }
}

/** Returns the write ID of the write that created the record. */
export function getWriteId({ meta, ops }: LiveRecord): string {
  const latest = ops.at(-1);
  const writeIdField = meta.find(([field]) => field === WRITE_ID_METADATA_KEY);
  if (writeIdField !== undefined) return writeIdField[1];
  return latest === undefined ? 'no operation' : getOperationPrefix(latest.opId);
}

const formatBodyId = (bodyId: BodyId): string => bodyId.slice(-8);
