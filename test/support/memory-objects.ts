/**
 * In-memory `Registers` that behave like a fully available cluster, including versions, tombstones, watermarks,
 * operation history and listings. Updates run the production state machine against one replica. Failures occur only
 * when a test injects them.
 */
import {
  formatBallot,
  HLC_STEPS_PER_MS,
  maxBallot,
  ZERO_BALLOT,
  type Ballot,
} from '../../src/common/domain/registers/ballot.ts';
import { assert } from '../../src/common/domain/errors/assert.ts';
import type { BodyAlgorithm } from '../../src/common/domain/bodies/digests.ts';
import { MAX_KEY_BITS } from '../../src/common/domain/cluster/ring-position.ts';
import { getNamePosition } from '../../src/common/domain/cluster/hasher.ts';
import { withFingerprint, type BodyId, type NodeId, type OpId } from '../../src/common/domain/ids.ts';
import { CHUNK_BYTES, MAX_INLINE_BODY_BYTES } from '../../src/common/domain/limits.ts';
import {
  encodeCursor,
  findCommonPrefix,
  getResumeBound,
  parseCursor,
  type ListPosition,
} from '../../src/common/domain/registers/list-cursor.ts';
import { isLostRecord, RECORD_LOST, toLostRecord } from '../../src/common/domain/registers/lost-record.ts';
import { compareNames } from '../../src/common/domain/registers/name-order.ts';
import type {
  BodyReader,
  BodySource,
  ByteRange,
  GetOutcome,
  GetRequest,
  ListOutcome,
  ListRequest,
} from '../../src/common/domain/registers/object-operation.ts';
import type {
  CopyBodyRequest,
  NotApplied,
  Registers,
  StagedBody,
  StageOutcome,
  UpdateOutcome,
  UpdateRequest,
} from '../../src/common/domain/registers/register-update.ts';
import { ALL_RULES } from '../../src/common/domain/rules.ts';
import {
  describeEmptyBody,
  type LiveRecord,
  type ObjectRecord,
  type RecordBody,
} from '../../src/common/domain/registers/stored-object.ts';
import { createAttemptId } from '../../src/common/domain/registers/write-attempt.ts';
import { computeBodyDigest } from '../../src/common/encoding/body-digest.ts';
import {
  put,
  putStream,
  remove,
  type DeleteOutcome,
  type DeleteRequest,
  type PutOutcome,
  type PutRequest,
  type PutStreamRequest,
} from './conditional-writes.ts';
import { WriteOperation, type WriteResult } from '../../src/kv/register/write-operation.ts';

interface MemoryBody extends StagedBody {
  /** Null for a file. */
  readonly bytes: Buffer | null;
}

const NODE_ID = 'ab'.repeat(16) as NodeId;
const REPLICAS = { old: [NODE_ID], new: [NODE_ID], isMoving: false };
const START_MS = 1_700_000_000_000;
const NO_BYTES = Buffer.alloc(0);
const DISK_FULL: NotApplied = { kind: 'not-applied', code: 'DHT_ERR_DISK_FULL', detail: 'The disk is full.' };

interface StoredEntry {
  readonly record: ObjectRecord;
  readonly body: Buffer;
}

/** The work done so far, for assertions about cost. */
export interface RegisterCosts {
  /** Calls of `get`. */
  reads: number;
  /** Paxos rounds of `update`, `put` and `delete`, including those that keep the record. */
  rounds: number;
  /** Rounds that wrote a record or a tombstone. */
  writes: number;
  /** Pages of `list`. */
  listings: number;
  /** Bytes passed to `stage`, plus inline bodies that `copyBody` rewrote. */
  bytesStaged: number;
  /** Large bodies that `copyBody` linked. */
  links: number;
}

export class MemoryObjects implements Registers {
  /** The record and body of each key, including tombstones. */
  readonly entries = new Map<string, StoredEntry>();
  /** Large bodies that were staged but neither committed nor discarded. */
  readonly stagedBodies = new Map<BodyId, Buffer>();
  costs = createCosts();
  /** Unix time in milliseconds, used for versions. */
  nowMs = START_MS;
  /** The highest purged tombstone. All keys share it, like the keys of one hash bucket. */
  watermark = ZERO_BALLOT;
  /** If false, ballots increase only within each register, as they do when the coordinators' clocks differ. */
  hasSharedClock = true;
  /** Off by default, because most tests do not synchronize `nowMs` with their client's clock. */
  checksFirstSentTime = false;
  /** Rejects every write that does not free space. */
  isFull = false;
  /** What the replicas of these registers report. */
  isReserveExhausted = false;
  /**
   * Hook that is awaited before each operation, with the method name (`put` also for `putStream`) and the register name
   * or prefix. Tests use it to inject delays and failures.
   */
  beforeOperation: (operation: string, name: string) => Promise<void> = () => Promise.resolve();
  /** Hook around each update. It can fail the update without calling `apply`, hide its outcome, or apply it late. */
  interceptUpdate: (request: UpdateRequest, apply: () => UpdateOutcome) => UpdateOutcome | Promise<UpdateOutcome> = (
    _request,
    apply,
  ) => apply();
  #hybridTimestamp = START_MS * HLC_STEPS_PER_MS;
  #idCount = 0;
  /** The end of the last `serialize` call for each name. */
  readonly #queueTails = new Map<string, Promise<unknown>>();
  /** Lets a put or delete count as one operation for `beforeOperation`. */
  readonly #steps: Parameters<typeof put>[0] = {
    get: (request) => Promise.resolve(this.#get(request)),
    stage: (name, data, algorithm) => this.#stage(name, data, algorithm),
    update: async (request) => await this.interceptUpdate(request, () => this.#update(request)),
    discardBody: (body) => this.discardBody(body),
  };

  /** Returns the sorted keys of the live records, including hidden ones. */
  listLiveKeys(): readonly string[] {
    return [...this.entries]
      .filter(([, { record }]) => record.kind === 'object')
      .map(([name]) => name)
      .sort(compareNames);
  }

  /** Replaces a live record with what remains of it when it is corrupt on every replica. */
  loseRecord(name: string): void {
    const entry = this.entries.get(name);
    assert(entry?.record.kind === 'object', 'only a live record can be lost');
    const rest = { ops: [], historyWatermark: entry.record.version, contentType: '', meta: [] };
    this.entries.set(name, { ...entry, record: toLostRecord({ ...entry.record, ...rest }) });
  }

  /** Returns the costs since the last call, and resets them. */
  takeCosts(): RegisterCosts {
    const { costs } = this;
    this.costs = createCosts();
    return costs;
  }

  /** Does what tombstone GC eventually does: removes tombstones and raises the watermark. */
  purgeTombstones(isDue: (name: string) => boolean = () => true): void {
    for (const [name, { record }] of this.entries) {
      if (record.kind !== 'tombstone' || !isDue(name)) continue;
      this.watermark = maxBallot(this.watermark, record.version);
      this.entries.delete(name);
    }
  }

  async put(request: PutRequest): Promise<PutOutcome> {
    await this.beforeOperation('put', request.name);
    return await put(this.#steps, request);
  }

  async putStream(request: PutStreamRequest): Promise<PutOutcome> {
    await this.beforeOperation('put', request.name);
    return await putStream(this.#steps, request);
  }

  async delete(request: DeleteRequest): Promise<DeleteOutcome> {
    await this.beforeOperation('delete', request.name);
    return await remove(this.#steps, request);
  }

  async update(request: UpdateRequest): Promise<UpdateOutcome> {
    if (request.after !== undefined) await Promise.allSettled([request.after]);
    await this.beforeOperation('update', request.name);
    return await this.#steps.update(request);
  }

  async stage(name: string, data: Buffer | BodySource, algorithm?: BodyAlgorithm): Promise<StageOutcome> {
    await this.beforeOperation('stage', name);
    return await this.#stage(name, data, algorithm);
  }

  async copyBody({ sourceName, source, bytes, name, freesSpace }: CopyBodyRequest): Promise<StageOutcome> {
    await this.beforeOperation('copyBody', name);
    const isSamePosition = getNamePosition(sourceName, MAX_KEY_BITS) === getNamePosition(name, MAX_KEY_BITS);
    assert(isSamePosition, 'a body can only be copied within one ring position');
    const isLarge = source.body.where === 'file';
    if (isLarge && this.isFull && !freesSpace) return DISK_FULL;
    const entry = this.entries.get(sourceName);
    const isStored = entry?.record.kind === 'object' && entry.record.body.bodyId === source.body.bodyId;
    const body = bytes ?? (isStored ? entry.body : null);
    if (body === null) return { kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM', detail: 'No replica has the body.' };
    if (isLarge) this.costs.links++;
    else this.costs.bytesStaged += body.length;
    return this.#addBody(name, body, source.body);
  }

  discardBody({ descriptor }: StagedBody): void {
    this.stagedBodies.delete(descriptor.bodyId);
  }

  /** Like the queue of one node. To race multi-step changes as separate nodes do, use `connect`. */
  serialize<T>(name: string, work: (onConflict: () => Promise<void>) => Promise<T>): Promise<T> {
    return runSerialized(this.#queueTails, name, work);
  }

  /** Returns the same registers as another node sees them, with its own `serialize` queues. */
  connect(): Registers {
    const queueTails = new Map<string, Promise<unknown>>();
    return {
      update: (request) => this.update(request),
      stage: (name, data, algorithm) => this.stage(name, data, algorithm),
      copyBody: (request) => this.copyBody(request),
      discardBody: (body) => this.discardBody(body),
      serialize: (name, work) => runSerialized(queueTails, name, work),
      get: (request) => this.get(request),
      list: (request) => this.list(request),
    };
  }

  async get(request: GetRequest): Promise<GetOutcome> {
    await this.beforeOperation('get', request.name);
    return this.#get(request);
  }

  #get({ name, wantBody }: GetRequest): GetOutcome {
    this.costs.reads++;
    const entry = this.entries.get(name);
    if (entry === undefined) return { kind: 'absent' };
    if (entry.record.kind !== 'object') return { kind: 'absent' };
    const { record, body } = entry;
    if (isLostRecord(record)) return { kind: 'unavailable', ...RECORD_LOST, lostRecord: record };
    return {
      kind: 'found',
      record,
      body: wantBody && record.body.where === 'inline' ? body : null,
      open: (range) => createReader(body, range),
    };
  }

  async list(request: ListRequest): Promise<ListOutcome> {
    await this.beforeOperation('list', request.prefix);
    this.costs.listings++;
    const { prefix, delimiter, limit, cursor, records = 'none', includesHidden = false } = request;
    const cursorPosition = cursor === null ? null : parseCursor(cursor);
    if (cursor !== null && cursorPosition === null)
      return { kind: 'failed', code: 'DHT_ERR_REQUEST_INVALID', detail: 'Invalid cursor.' };
    const from = cursorPosition === null ? (request.from ?? null) : getResumeBound(cursorPosition);
    const isInRange = (name: string): boolean => {
      if (!name.startsWith(prefix) || (cursorPosition !== null && from === null)) return false;
      const order = from === null ? 1 : compareNames(name, from.name);
      return order > 0 || (order === 0 && from?.isInclusive === true);
    };
    const objects = [];
    const commonPrefixes: string[] = [];
    let last: ListPosition = { kind: 'name', text: '' };
    for (const name of this.listLiveKeys().filter(isInRange)) {
      const record = this.entries.get(name)?.record as LiveRecord;
      if (record.isHidden === true && !includesHidden) continue;
      const commonPrefix = findCommonPrefix(name, prefix, delimiter);
      if (commonPrefix !== null && commonPrefix === commonPrefixes.at(-1)) continue;
      if (objects.length + commonPrefixes.length === limit)
        return { kind: 'page', objects, commonPrefixes, cursor: encodeCursor(last) };
      last = commonPrefix === null ? { kind: 'name', text: name } : { kind: 'prefix', text: commonPrefix };
      if (commonPrefix !== null) commonPrefixes.push(commonPrefix);
      else {
        const { size } = record.body;
        if (records === 'all' && isLostRecord(record) && request.includesCorrupt !== true)
          return { kind: 'failed', ...RECORD_LOST };
        objects.push({
          name,
          size,
          version: record.version,
          ...(records === 'all' && (isLostRecord(record) ? { lostRecord: record } : { record })),
        });
      }
    }
    return { kind: 'page', objects, commonPrefixes, cursor: null };
  }

  async #stage(name: string, data: Buffer | BodySource, algorithm: BodyAlgorithm = 'SHA256'): Promise<StageOutcome> {
    if (this.isFull && !(Buffer.isBuffer(data) && data.length <= MAX_INLINE_BODY_BYTES)) return DISK_FULL;
    const bytes = Buffer.isBuffer(data) ? Buffer.from(data) : await readSource(data).catch(() => null);
    if (bytes === null)
      return { kind: 'not-applied', code: 'DHT_ERR_REQUEST_INVALID', detail: 'The upload was aborted.' };
    this.costs.bytesStaged += bytes.length;
    const where = bytes.length > MAX_INLINE_BODY_BYTES ? 'file' : 'inline';
    return this.#addBody(name, bytes, {
      size: bytes.length,
      digest: computeBodyDigest(algorithm, bytes),
      where,
      chunkCrcs: [],
    });
  }

  #addBody(name: string, bytes: Buffer, content: Omit<RecordBody, 'bodyId'>): StageOutcome {
    const descriptor = { ...content, bodyId: this.#nextId() as BodyId };
    if (content.where === 'file') this.stagedBodies.set(descriptor.bodyId, bytes);
    const body: MemoryBody = { name, descriptor, bytes: content.where === 'file' ? null : bytes };
    return { kind: 'staged', body };
  }

  #update(request: UpdateRequest): UpdateOutcome {
    const { name, body = null } = request;
    assert(body === null || body.name === name, 'a staged body belongs to one register');
    if (this.isFull && request.freesSpace !== true) return DISK_FULL;
    if (request.isClientWaiting?.() === false)
      return { kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM', detail: 'The client disconnected.' };
    const result = this.#runRound(request);
    switch (result.kind) {
      case 'applied': {
        const { version, kind, opId } = result.op;
        const record = this.entries.get(name)?.record;
        const stored = record?.version === version && record.kind === 'object' ? record.body : body?.descriptor;
        const receipt = buildReceipt(name, stored ?? describeEmptyBody(version), version);
        return { kind: 'written', version, opId, isCreated: kind === 'created', receipt };
      }
      case 'unchanged':
        return { kind: 'kept' };
      case 'invalid':
        return result.failure;
      case 'key-reused':
        return { kind: 'not-applied', code: 'DHT_ERR_KEY_REUSED', detail: 'The key was used for a different write.' };
      case 'earlier-attempt-unknown':
      case 'unknown':
        return { kind: 'unknown', code: 'DHT_ERR_EARLIER_TRY_UNKNOWN', detail: 'The history is too short.' };
    }
  }

  #runRound(request: UpdateRequest): WriteResult {
    const { name, change, body = null, above = ZERO_BALLOT, fingerprint, attempt, replacesLost = false } = request;
    const clientOpId = request.opId && fingerprint ? withFingerprint(request.opId, fingerprint) : request.opId;
    const attemptId = attempt && createAttemptId(attempt, [...this.#nextId()].reverse().join(''));
    const opId = request.isIdempotent === true ? null : (attemptId ?? clientOpId ?? (this.#nextId() as OpId));
    const record = this.entries.get(name)?.record;
    const ballot = this.#nextBallot(maxBallot(maxBallot(above, this.watermark), record?.version ?? ZERO_BALLOT));
    const intent = { kind: 'update', opId, change, body: body?.descriptor ?? null, above, replacesLost } as const;
    const operation = new WriteOperation({ ...intent, attempt }, ALL_RULES);
    const { firstSentMs = null } = request;
    const hlc = this.checksFirstSentTime && firstSentMs !== null ? firstSentMs * HLC_STEPS_PER_MS : ballot.hlc;
    operation.begin(ballot, REPLICAS, new Set(), clientOpId && { hlc, isFromClient: true });
    this.costs.rounds++;
    const accepted = record === undefined ? null : { ballot: record.version, record };
    const report = {
      state: 'promised',
      promised: ballot,
      accepted,
      watermark: this.watermark,
      isStaged: true,
    } as const;
    let step = operation.onPrepareReply(NODE_ID, report);
    if (step.kind === 'fetch-history') step = operation.onHistories([]);
    if (step.kind === 'accept') {
      this.#accept(name, step.record, body);
      step = operation.onAcceptReply(NODE_ID, 'accepted', ballot);
    }
    if (step.kind !== 'finished') throw new Error(`Unexpected step: ${step.kind}`);
    return step.result;
  }

  #accept(name: string, record: ObjectRecord, staged: StagedBody | null): void {
    let body: Buffer | undefined = NO_BYTES;
    if (record.kind === 'object' && record.body.size > 0) {
      const previous = this.entries.get(name);
      const { bodyId } = record.body;
      if (previous?.record.kind === 'object' && previous.record.body.bodyId === bodyId) ({ body } = previous);
      else body = (staged as MemoryBody | null)?.bytes ?? this.stagedBodies.get(bodyId);
      this.stagedBodies.delete(bodyId);
    }
    if (body === undefined) throw new Error(`The staged body of ${JSON.stringify(name)} was discarded or replaced.`);
    this.costs.writes++;
    this.entries.set(name, { record, body });
  }

  /** Returns all records and bodies as text, to search for what must not be stored. */
  dump(): string {
    return [...this.entries.values()]
      .map(({ record, body }) => JSON.stringify(record) + body.toString('latin1'))
      .join();
  }

  #nextBallot(above: Ballot): Ballot {
    if (!this.hasSharedClock) this.#hybridTimestamp = 0;
    this.#hybridTimestamp = Math.max(this.#hybridTimestamp + 1, this.nowMs * HLC_STEPS_PER_MS, above.hlc + 1);
    return { epoch: Math.max(1, above.epoch), hlc: this.#hybridTimestamp, nodeId: NODE_ID };
  }

  #nextId(): string {
    return (++this.#idCount).toString(16).padStart(16, '0').repeat(2);
  }
}

function createCosts(): RegisterCosts {
  return { reads: 0, rounds: 0, writes: 0, listings: 0, bytesStaged: 0, links: 0 };
}

function runSerialized<T>(
  queueTails: Map<string, Promise<unknown>>,
  name: string,
  work: (onConflict: () => Promise<void>) => Promise<T>,
): Promise<T> {
  const result = (queueTails.get(name) ?? Promise.resolve()).then(() => work(() => Promise.resolve()));
  const tail: Promise<unknown> = result
    .catch(() => undefined)
    .then(() => queueTails.get(name) === tail && queueTails.delete(name));
  queueTails.set(name, tail);
  return result;
}

async function readSource(source: BodySource): Promise<Buffer> {
  const chunks: Buffer[] = [];
  for (let chunk = await source.next(); chunk !== null; chunk = await source.next()) {
    chunks.push(Buffer.from(chunk));
    source.free?.(chunk);
  }
  return Buffer.concat(chunks);
}

/** Builds the PUT response. `key` is the API's field name for the ring position. */
export function buildReceipt(
  name: string,
  { size, digest }: Pick<RecordBody, 'size' | 'digest'>,
  ballot: LiveRecord['version'],
) {
  const version = formatBallot(ballot);
  return {
    name,
    key: 1,
    size,
    sha256: digest,
    etag: `"${version}"`,
    version,
    owner: 'localhost:7400',
    replicas: [{ node: 'localhost:7400', durable: true }],
    replicationFactor: 1,
    durableCopies: 1,
  };
}

function createReader(body: Buffer, { offset, length }: ByteRange): BodyReader {
  let position = offset;
  return {
    next: () => {
      const chunk = body.subarray(position, Math.min(position + CHUNK_BYTES, offset + length));
      position += chunk.length;
      return Promise.resolve(chunk.length === 0 ? null : chunk);
    },
    cancel: () => undefined,
  };
}
