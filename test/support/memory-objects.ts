/**
 * An in-memory `ObjectService` that behaves like a fully available cluster, including preconditions, versions,
 * tombstones and listings. Failures occur only when a test injects them.
 */
import { createHash } from 'node:crypto';
import { formatBallot, getBallotWallMs, ZERO_BALLOT } from '../../src/common/domain/ballot.ts';
import {
  getOperationPrefix,
  withFingerprint,
  type BodyId,
  type NodeId,
  type OpId,
} from '../../src/common/domain/ids.ts';
import { CHUNK_BYTES, MAX_INLINE_BODY_BYTES } from '../../src/common/domain/limits.ts';
import { getResumeBound, encodeCursor, parseCursor, type ListPosition } from '../../src/common/domain/list-cursor.ts';
import { compareNames } from '../../src/common/domain/name-order.ts';
import type {
  UpdateMetadataRequest,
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
import { buildRecord, computeWriteFingerprint, isConditionMet } from '../../src/kv/register/proposal.ts';

const NODE_ID = 'ab'.repeat(16) as NodeId;
const START_MS = 1_700_000_000_000;

interface StoredEntry {
  readonly record: ObjectRecord;
  readonly body: Buffer;
}

export class MemoryObjects implements ObjectService {
  /** The record and body of each key, including tombstones. */
  readonly entries = new Map<string, StoredEntry>();
  /** Unix time in milliseconds, used for versions. */
  nowMs = START_MS;
  /** Hook that is awaited before each operation. Tests use it to inject delays and failures. */
  beforeOperation: (operation: string, name: string) => Promise<void> = () => Promise.resolve();
  #hybridTimestamp = START_MS * 1024;
  #bodyCount = 0;

  /** Returns the sorted keys of the live objects. */
  listLiveKeys(): readonly string[] {
    return [...this.entries]
      .filter(([, { record }]) => record.kind === 'object')
      .map(([name]) => name)
      .sort(compareNames);
  }

  async put(request: PutRequest): Promise<PutOutcome> {
    await this.beforeOperation('put', request.name);
    const { body } = request;
    return this.#write(
      request,
      {
        bodyId: (++this.#bodyCount).toString(16).padStart(32, '0') as BodyId,
        size: body.length,
        sha256: createHash('sha256').update(body).digest('hex'),
        where: body.length > MAX_INLINE_BODY_BYTES ? 'file' : 'inline',
        chunkCrcs: [],
      },
      Buffer.from(body),
    );
  }

  async putStream(request: PutStreamRequest): Promise<PutOutcome> {
    const chunks: Buffer[] = [];
    try {
      for (let chunk = await request.source.next(); chunk !== null; chunk = await request.source.next())
        chunks.push(Buffer.from(chunk));
    } catch {
      return { kind: 'not-applied', code: 'DHT_ERR_REQUEST_INVALID', detail: 'The upload was aborted.' };
    }
    const body = Buffer.concat(chunks);
    if (request.expectedSize !== null && request.expectedSize !== body.length)
      return { kind: 'not-applied', code: 'DHT_ERR_REQUEST_INVALID', detail: 'The body length does not match.' };
    const rejection = request.verify(() => createHash('sha256').update(body).digest('hex'));
    if (rejection !== null) return { kind: 'not-applied', ...rejection };
    return await this.put({ ...request, meta: [...request.meta, ...(request.deriveMeta?.() ?? [])], body });
  }

  async updateMetadata(request: UpdateMetadataRequest): Promise<PutOutcome> {
    await this.beforeOperation('updateMetadata', request.name);
    const { current } = request;
    const condition = { kind: 'version', versions: [current.version] } as const;
    const body = this.entries.get(request.name)?.body ?? Buffer.alloc(0);
    return this.#write({ ...request, condition }, current.body, body);
  }

  async delete(request: DeleteRequest): Promise<DeleteOutcome> {
    await this.beforeOperation('delete', request.name);
    const current = this.entries.get(request.name)?.record ?? null;
    if (!isConditionMet(request.condition, current))
      return { kind: 'precondition-failed', current: getVersion(current) };
    if (current?.kind !== 'object') return { kind: 'deleted', wasPresent: false };
    if (request.onReplace?.(current) === false) return { kind: 'precondition-failed', current: current.version };
    const intent = { kind: 'delete', opId: '' as OpId, condition: request.condition } as const;
    const record = buildRecord(intent, current, this.#nextBallot(), ZERO_BALLOT);
    this.entries.set(request.name, { record, body: Buffer.alloc(0) });
    return { kind: 'deleted', wasPresent: true };
  }

  async get({ name, wantBody }: GetRequest): Promise<GetOutcome> {
    await this.beforeOperation('get', name);
    const entry = this.entries.get(name);
    if (entry?.record.kind !== 'object') return { kind: 'absent' };
    const { record, body } = entry;
    return {
      kind: 'found',
      record,
      body: wantBody && record.body.where === 'inline' ? body : null,
      open: (range) => createReader(body, range),
      isStalePossible: false,
    };
  }

  async list(request: ListRequest): Promise<ListOutcome> {
    await this.beforeOperation('list', request.prefix);
    const { prefix, delimiter, limit, cursor, records = 'none' } = request;
    const cursorPosition = cursor === null ? null : parseCursor(cursor);
    if (cursor !== null && cursorPosition === null) throw new Error('Invalid cursor.');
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
      const delimiterIndex = delimiter === null ? -1 : name.indexOf(delimiter, prefix.length);
      const commonPrefix =
        delimiterIndex < 0 || delimiter === null ? null : name.slice(0, delimiterIndex + delimiter.length);
      if (commonPrefix !== null && commonPrefix === commonPrefixes.at(-1)) continue;
      if (objects.length + commonPrefixes.length === limit)
        return { kind: 'page', objects, commonPrefixes, cursor: encodeCursor(last) };
      last = commonPrefix === null ? { kind: 'name', text: name } : { kind: 'prefix', text: commonPrefix };
      if (commonPrefix !== null) commonPrefixes.push(commonPrefix);
      else {
        const record = this.entries.get(name)?.record as LiveRecord;
        const { size } = record.body;
        objects.push({
          name,
          size,
          etag: `"${formatBallot(record.version)}"`,
          modified: new Date(getBallotWallMs(record.version)).toISOString(),
          ...((records === 'all' || (records === 'empty' && size === 0)) && { record }),
        });
      }
    }
    return { kind: 'page', objects, commonPrefixes, cursor: null };
  }

  #write(request: Omit<PutRequest, 'body' | 'sha256'>, body: RecordBody, bytes: Buffer): PutOutcome {
    const { name, condition, contentType, meta, onReplace } = request;
    const current = this.entries.get(name)?.record ?? null;
    const write = { kind: 'put', condition, body, contentType, meta } as const;
    const id =
      request.opId === null
        ? null
        : withFingerprint(request.opId, request.fingerprint ?? computeWriteFingerprint(write));
    const previousOp =
      id === null ? undefined : current?.ops.find(({ opId }) => getOperationPrefix(opId) === getOperationPrefix(id));
    if (previousOp !== undefined && previousOp.opId !== id)
      return {
        kind: 'not-applied',
        code: 'DHT_ERR_KEY_REUSED',
        detail: 'The idempotency key was used for a different write.',
      };
    if (previousOp !== undefined)
      return {
        kind: 'stored',
        isCreated: previousOp.kind === 'created',
        receipt: buildReceipt(name, body, previousOp.version),
      };
    if (!isConditionMet(condition, current)) return { kind: 'precondition-failed', current: getVersion(current) };
    if (onReplace?.(current?.kind === 'object' ? current : null) === false)
      return { kind: 'precondition-failed', current: getVersion(current) };
    const record = buildRecord({ ...write, opId: id ?? ('' as OpId) }, current, this.#nextBallot(), ZERO_BALLOT);
    this.entries.set(name, { record, body: bytes });
    return {
      kind: 'stored',
      isCreated: current?.kind !== 'object',
      receipt: buildReceipt(name, body, record.version),
    };
  }

  #nextBallot(): LiveRecord['version'] {
    this.#hybridTimestamp = Math.max(this.#hybridTimestamp + 1, this.nowMs * 1024);
    return { epoch: 1, hlc: this.#hybridTimestamp, nodeId: NODE_ID };
  }
}

function getVersion(record: ObjectRecord | null): LiveRecord['version'] | null {
  return record?.kind === 'object' ? record.version : null;
}

/** Builds the PUT response. `key` is the API's field name for the ring position. */
export function buildReceipt(
  name: string,
  { size, sha256 }: Pick<RecordBody, 'size' | 'sha256'>,
  ballot: LiveRecord['version'],
) {
  const version = formatBallot(ballot);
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
