/**
 * Simulated clients. Each client sends sequential operations to random nodes. If the outcome is "not applied" or
 * "unknown", the client retries on another node with the same operation ID, as with an Idempotency-Key. Each put has a
 * unique write ID, by which the checkers identify the value that it wrote.
 *
 * The history records only what a client can conclude. A rejected retry does not resolve an unknown outcome, because
 * the first attempt may still be in flight. If a retry succeeds, the operation is recorded as applied once.
 */
import { hash } from 'node:crypto';
import { assertNever } from '../../../src/common/domain/errors/assert.ts';
import type { Ballot } from '../../../src/common/domain/registers/ballot.ts';
import type { BodyLimits } from '../../../src/common/domain/bodies/body-limits.ts';
import type { ErasureCode } from '../../../src/common/domain/bodies/erasure-code.ts';
import { getOperationPrefix, type BodyId, type OpId } from '../../../src/common/domain/ids.ts';
import type { WallMs } from '../../../src/common/domain/instant.ts';
import type { ByteRange, GetOutcome, ListOutcome } from '../../../src/common/domain/registers/object-operation.ts';
import type { LiveRecord } from '../../../src/common/domain/registers/stored-object.ts';
import type { Random } from '../../../src/common/ports/random.ts';
import { checkOrder, type Listing } from './checkers/listings.ts';
import type { ModelCondition, ModelOp, ModelResult } from './checkers/object-model.ts';
import { generateBody, Upload, type UploadKind } from './client-body.ts';
import type { History } from './history.ts';
import type { OperationId } from './run-case.ts';
import type { SimClock } from './sim-clock.ts';
import { chance, pick } from './sim-random.ts';
import type { DeleteOutcome, ObjectService, PutOutcome, WriteCondition } from '../../support/conditional-writes.ts';

/** Returns weighted body sizes, concentrated around the size limits at which the storage path changes. */
function getBodySizes(options: WorkloadOptions): readonly (readonly [bytes: number, weight: number])[] {
  const { inlineBytesMax, chunkBytes, lagBytesMax } = options.bodies;
  const stripeBytes = (options.code?.dataShards ?? 0) * chunkBytes;
  return [
    [0, 2],
    [1, 2],
    [100, 5],
    [inlineBytesMax >> 1, 2],
    [inlineBytesMax, 1],
    [inlineBytesMax + 1, 2],
    [chunkBytes, 1],
    [chunkBytes + 1, 1],
    [3 * chunkBytes + 7, 3],
    [2 * lagBytesMax, 2],
    [stripeBytes, stripeBytes === 0 ? 0 : 2],
    [2 * stripeBytes + 1, stripeBytes === 0 ? 0 : 3],
  ];
}

/** Fraction of operations on the hot key, in normal and in high-contention runs. */
const HOT_KEY_SHARE = 0.3;
const HIGH_CONTENTION_SHARE = 0.85;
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
  /** Whether to run this operation. Shrinking a failed run omits operations. */
  readonly includes: (operation: OperationId) => boolean;
  /** Called as soon as a put is acknowledged. */
  readonly onStored: (name: string, version: string) => void;
  readonly note: (clientName: string, text: string) => void;
  readonly fail: (violation: string) => void;
}

export interface WorkloadOptions {
  readonly names: readonly string[];
  readonly clients: number;
  readonly operationsPerClient: number;
  /** Virtual milliseconds after which no new operation starts. Uploads can be slow on a faulty network. */
  readonly durationMsMax: number;
  /** Maximum virtual milliseconds between a client's operations. */
  readonly thinkMsMax: number;
  /** Maximum attempts per operation. Each write picks a random limit up to this value. */
  readonly attemptsMax: number;
  readonly bodies: BodyLimits;
  /** Adds body sizes around the code's stripe boundaries. */
  readonly code?: ErasureCode | null;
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
  /** Operations in the order started. */
  readonly operations: OperationId[] = [];
  readonly #deps: WorkloadDeps;
  readonly #options: WorkloadOptions;
  /** The last version read for each key, used for conditional writes. */
  readonly #lastRead = new Map<string, KnownVersion>();

  constructor(deps: WorkloadDeps, options: WorkloadOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  async run(): Promise<void> {
    const clients = Array.from({ length: this.#options.clients }, (_, i) => this.#runClient(i));
    await Promise.all(clients);
  }

  /**
   * Each operation has its own random stream, so that omitting one to minimize a failure does not affect the others.
   */
  async #runClient(client: number): Promise<void> {
    const clientName = `client ${client}`;
    const { clock } = this.#deps;
    const endAt = clock.nowMs() + this.#options.durationMsMax;
    const hotShare = chance(this.#deps.random.fork('busy name'), 0.3) ? HIGH_CONTENTION_SHARE : HOT_KEY_SHARE;
    for (let i = 0; i < this.#options.operationsPerClient && clock.nowMs() < endAt; i++) {
      const random = this.#deps.random.fork(`${clientName}, operation ${i}`);
      await clock.sleep(random.float() * this.#options.thinkMsMax);
      if (!this.#deps.includes(`${client}/${i}`)) continue;
      this.operations.push(`${client}/${i}`);
      const name = chance(random, hotShare) ? (this.#options.names[0] as string) : pick(random, this.#options.names);
      const roll = random.float();
      if (roll < 0.38) await this.get(clientName, name, random, 'partial');
      else if (roll < 0.8) await this.put(clientName, name, random);
      else if (roll < 0.95) await this.remove(clientName, name, random);
      else await this.list(clientName, random);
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
      const gateway = this.#pickGateway(random);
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

  async put(clientName: string, name: string, random: Random): Promise<void> {
    const { writeId, initialKey } = this.#createOperation(random);
    const body = generateBody(writeId, drawSize(random, this.#options));
    const isLarge = body.length > this.#options.bodies.inlineBytesMax;
    if (body.length > 0 && chance(random, 0.1))
      return await this.#performFailingUpload(clientName, name, random, writeId, body);
    this.#deps.history.recordDigest(writeId, hash('sha256', body));
    const { condition, model } = this.#drawCondition(name, random);
    const entryId = this.#invoke(clientName, name, { kind: 'put', writeId, condition: model });
    const isStreamed = isLarge || chance(random, 0.3);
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
  async #performFailingUpload(
    clientName: string,
    name: string,
    random: Random,
    writeId: string,
    body: Buffer,
  ): Promise<void> {
    const gateway = this.#pickGateway(random);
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
  async list(clientName: string, random: Random): Promise<Listing | null> {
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
        const gateway = this.#pickGateway(random);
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

  async remove(clientName: string, name: string, random: Random): Promise<void> {
    const { initialKey } = this.#createOperation(random);
    const { condition, model } = this.#drawCondition(name, random);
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
      const gateway = this.#pickGateway(random);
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

  #pickGateway(random: Random): Gateway | null {
    const gateways = this.#deps.gateways();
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

  #drawCondition(name: string, random: Random): { readonly condition: WriteCondition; readonly model: ModelCondition } {
    const lastRead = this.#lastRead.get(name);
    if (chance(random, 0.6)) return { condition: { kind: 'none' }, model: { kind: 'none' } };
    if (lastRead !== undefined && chance(random, 0.7)) {
      // Recoding advances the version.
      const condition: WriteCondition = this.#options.code
        ? { kind: 'meta', field: WRITE_ID_METADATA_KEY, value: lastRead.writeId }
        : { kind: 'version', versions: [lastRead.version] };
      return { condition, model: { kind: 'tag', tag: lastRead.writeId } };
    }
    const kind = chance(random, 0.5) ? 'absent' : 'present';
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

function drawSize(random: Random, options: WorkloadOptions): number {
  const sizes = getBodySizes(options);
  let roll = random.intBelow(sizes.reduce((sum, [, weight]) => sum + weight, 0));
  for (const [bytes, weight] of sizes) {
    roll -= weight;
    if (roll < 0) return bytes;
  }
  return 0;
}
