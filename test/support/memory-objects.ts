/**
 * An object service in memory, as the coordinator behaves when every replica answers: conditions, versions, tombstones
 * and listings are right, and nothing ever fails unless a test says so.
 */
import { createHash } from 'node:crypto';
import { ballotText, ballotWallMs, ZERO_BALLOT } from '../../src/common/domain/ballot.ts';
import { operationOf, withFingerprint, type BodyId, type NodeId, type OpId } from '../../src/common/domain/ids.ts';
import { CHUNK_BYTES, INLINE_BODY_BYTES_MAX } from '../../src/common/domain/limits.ts';
import { behind, cursorText, parseCursor, type ListPoint } from '../../src/common/domain/list-cursor.ts';
import { compareNames } from '../../src/common/domain/name-order.ts';
import type {
  AmendRequest,
  BodyReader,
  ByteRange,
  DeleteOutcome,
  DeleteRequest,
  GetOutcome,
  GetRequest,
  ListOutcome,
  ListRequest,
  ObjectService,
  PutOutcome,
  PutRequest,
  PutStreamRequest,
} from '../../src/common/domain/object-operation.ts';
import type { LiveRecord, ObjectRecord, RecordBody } from '../../src/common/domain/stored-object.ts';
import { buildRecord, fingerprintOf, isConditionMet } from '../../src/kv/register/proposal.ts';

const NODE = 'ab'.repeat(16) as NodeId;
const BEGIN_MS = 1_700_000_000_000;

interface Stored {
  readonly record: ObjectRecord;
  readonly body: Buffer;
}

export class MemoryObjects implements ObjectService {
  /** By name; those of deleted objects too. */
  readonly registers = new Map<string, Stored>();
  /** Milliseconds since 1970: the clock of versions. */
  nowMs = BEGIN_MS;
  /** Called before each operation; what it returns or throws becomes the outcome of a write. */
  before: (operation: string, name: string) => Promise<void> = () => Promise.resolve();
  #hlc = BEGIN_MS * 1024;
  #bodies = 0;

  /** Names of live objects, in order. */
  names(): readonly string[] {
    return [...this.registers]
      .filter(([, { record }]) => record.kind === 'object')
      .map(([name]) => name)
      .sort(compareNames);
  }

  async put(request: PutRequest): Promise<PutOutcome> {
    await this.before('put', request.name);
    const { body } = request;
    return this.#write(
      request,
      {
        bodyId: (++this.#bodies).toString(16).padStart(32, '0') as BodyId,
        size: body.length,
        sha256: createHash('sha256').update(body).digest('hex'),
        where: body.length > INLINE_BODY_BYTES_MAX ? 'file' : 'inline',
        chunkCrcs: [],
      },
      Buffer.from(body),
    );
  }

  async putStream(request: PutStreamRequest): Promise<PutOutcome> {
    const pieces: Buffer[] = [];
    try {
      for (let piece = await request.source.next(); piece !== null; piece = await request.source.next())
        pieces.push(Buffer.from(piece));
    } catch {
      return { kind: 'not-applied', code: 'DHT_ERR_REQUEST_INVALID', detail: 'the sender of the body broke off' };
    }
    const body = Buffer.concat(pieces);
    if (request.expectedSize !== null && request.expectedSize !== body.length)
      return { kind: 'not-applied', code: 'DHT_ERR_REQUEST_INVALID', detail: 'another length' };
    const refusal = request.verify(() => createHash('sha256').update(body).digest('hex'));
    if (refusal !== null) return { kind: 'not-applied', ...refusal };
    return await this.put({ ...request, meta: [...request.meta, ...(request.metaOfBody?.() ?? [])], body });
  }

  async amend(request: AmendRequest): Promise<PutOutcome> {
    await this.before('amend', request.name);
    const { current } = request;
    const condition = { kind: 'version', versions: [current.version] } as const;
    const body = this.registers.get(request.name)?.body ?? Buffer.alloc(0);
    return this.#write({ ...request, condition }, current.body, body);
  }

  async delete(request: DeleteRequest): Promise<DeleteOutcome> {
    await this.before('delete', request.name);
    const current = this.registers.get(request.name)?.record ?? null;
    if (!isConditionMet(request.condition, current))
      return { kind: 'precondition-failed', current: versionOf(current) };
    if (current?.kind !== 'object') return { kind: 'deleted', wasPresent: false };
    if (request.onReplace?.(current) === false) return { kind: 'precondition-failed', current: current.version };
    const intent = { kind: 'delete', opId: '' as OpId, condition: request.condition } as const;
    const record = buildRecord(intent, current, this.#nextBallot(), ZERO_BALLOT);
    this.registers.set(request.name, { record, body: Buffer.alloc(0) });
    return { kind: 'deleted', wasPresent: true };
  }

  async get({ name, wantBody }: GetRequest): Promise<GetOutcome> {
    await this.before('get', name);
    const found = this.registers.get(name);
    if (found?.record.kind !== 'object') return { kind: 'absent' };
    const { record, body } = found;
    return {
      kind: 'found',
      record,
      body: wantBody && record.body.where === 'inline' ? body : null,
      open: (range) => readerOf(body, range),
      isStalePossible: false,
    };
  }

  async list(request: ListRequest): Promise<ListOutcome> {
    await this.before('list', request.prefix);
    const { prefix, delimiter, limit, cursor, records = 'none' } = request;
    const point = cursor === null ? null : parseCursor(cursor);
    if (cursor !== null && point === null) throw new Error('no cursor of this service');
    const from = point === null ? (request.from ?? null) : behind(point);
    const isWanted = (name: string): boolean => {
      if (!name.startsWith(prefix) || (point !== null && from === null)) return false;
      const order = from === null ? 1 : compareNames(name, from.name);
      return order > 0 || (order === 0 && from?.isInclusive === true);
    };
    const objects = [];
    const commonPrefixes: string[] = [];
    let last: ListPoint = { kind: 'name', text: '' };
    for (const name of this.names().filter(isWanted)) {
      const at = delimiter === null ? -1 : name.indexOf(delimiter, prefix.length);
      const group = at < 0 || delimiter === null ? null : name.slice(0, at + delimiter.length);
      if (group !== null && group === commonPrefixes.at(-1)) continue;
      if (objects.length + commonPrefixes.length === limit)
        return { kind: 'page', objects, commonPrefixes, cursor: cursorText(last) };
      last = group === null ? { kind: 'name', text: name } : { kind: 'prefix', text: group };
      if (group !== null) commonPrefixes.push(group);
      else {
        const record = this.registers.get(name)?.record as LiveRecord;
        const { size } = record.body;
        objects.push({
          name,
          size,
          etag: `"${ballotText(record.version)}"`,
          modified: new Date(ballotWallMs(record.version)).toISOString(),
          ...((records === 'all' || (records === 'empty' && size === 0)) && { record }),
        });
      }
    }
    return { kind: 'page', objects, commonPrefixes, cursor: null };
  }

  #write(request: Omit<PutRequest, 'body' | 'sha256'>, body: RecordBody, bytes: Buffer): PutOutcome {
    const { name, condition, contentType, meta, onReplace } = request;
    const current = this.registers.get(name)?.record ?? null;
    const write = { kind: 'put', condition, body, contentType, meta } as const;
    const id =
      request.opId === null ? null : withFingerprint(request.opId, request.fingerprint ?? fingerprintOf(write));
    const done = id === null ? undefined : current?.ops.find(({ opId }) => operationOf(opId) === operationOf(id));
    if (done !== undefined && done.opId !== id)
      return { kind: 'not-applied', code: 'DHT_ERR_KEY_REUSED', detail: 'another write had the same key' };
    if (done !== undefined)
      return { kind: 'stored', isCreated: done.kind === 'created', receipt: receiptOf(name, body, done.version) };
    if (!isConditionMet(condition, current)) return { kind: 'precondition-failed', current: versionOf(current) };
    if (onReplace?.(current?.kind === 'object' ? current : null) === false)
      return { kind: 'precondition-failed', current: versionOf(current) };
    const record = buildRecord({ ...write, opId: id ?? ('' as OpId) }, current, this.#nextBallot(), ZERO_BALLOT);
    this.registers.set(name, { record, body: bytes });
    return {
      kind: 'stored',
      isCreated: current?.kind !== 'object',
      receipt: receiptOf(name, body, record.version),
    };
  }

  #nextBallot(): LiveRecord['version'] {
    this.#hlc = Math.max(this.#hlc + 1, this.nowMs * 1024);
    return { epoch: 1, hlc: this.#hlc, nodeId: NODE };
  }
}

function versionOf(record: ObjectRecord | null): LiveRecord['version'] | null {
  return record?.kind === 'object' ? record.version : null;
}

function receiptOf(name: string, { size, sha256 }: RecordBody, ballot: LiveRecord['version']) {
  const version = ballotText(ballot);
  return {
    name,
    key: 1,
    size,
    sha256,
    etag: `"${version}"`,
    version,
    owner: 'localhost:7400',
    replicas: [{ node: 'localhost:7400', durable: true }],
    replicationFactor: 1,
    durableCopies: 1,
  };
}

function readerOf(body: Buffer, { offset, length }: ByteRange): BodyReader {
  let at = offset;
  return {
    next: () => {
      const piece = body.subarray(at, Math.min(at + CHUNK_BYTES, offset + length));
      at += piece.length;
      return Promise.resolve(piece.length === 0 ? null : piece);
    },
    cancel: () => undefined,
  };
}
