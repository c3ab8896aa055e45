/** In-memory NodeService for HTTP-layer tests. Records the requests it receives and supports stubbed outcomes. */
import { createHash } from 'node:crypto';
import type { Ballot } from '../../src/common/domain/ballot.ts';
import { DhtError } from '../../src/common/domain/error-catalog.ts';
import type { BodyId, NodeId } from '../../src/common/domain/ids.ts';
import { CHUNK_BYTES, MAX_INLINE_BODY_BYTES } from '../../src/common/domain/limits.ts';
import type {
  BodyReader,
  ByteRange,
  DeleteOutcome,
  DeleteRequest,
  GetOutcome,
  GetRequest,
  ListOutcome,
  ListRequest,
  PutOutcome,
  PutRequest,
  PutStreamRequest,
} from '../../src/common/domain/object-operation.ts';
import type { LiveRecord } from '../../src/common/domain/stored-object.ts';
import { isConditionMet } from '../../src/kv/register/proposal.ts';
import { EventLog } from '../../src/node/status/event-log.ts';
import type {
  CapacityView,
  ChangePreview,
  ExplainView,
  FilesPage,
  HealthView,
  JoinOutcome,
  LeaveOutcome,
  NodeService,
  NodeView,
  RecoverOutcome,
  RingView,
  ChangeRequest,
} from '../../src/node/status/node-service.ts';
import { buildNodeView } from '../support/builders.ts';
import { buildReceipt } from '../support/memory-objects.ts';
import { assertDefined } from '../../src/common/domain/assert.ts';

const NODE_ID = 'ab'.repeat(16) as NodeId;

export class FakeNode implements NodeService {
  readonly events = new EventLog(1);
  readonly storedObjects = new Map<string, { readonly record: LiveRecord; readonly body: Buffer }>();
  readonly puts: PutRequest[] = [];
  readonly streams: PutStreamRequest[] = [];
  readonly deletes: DeleteRequest[] = [];
  readonly lists: ListRequest[] = [];
  readonly joins: (readonly string[])[] = [];
  leaveCount = 0;
  readonly removedMembers: string[] = [];
  removeOutcome: LeaveOutcome = { kind: 'leaving' };
  health: HealthView = { isOk: true, reason: 'serving' };
  joinOutcome: JoinOutcome = { kind: 'joined' };
  /** The `acceptDataLoss` argument of each `recover` call. */
  readonly recoveries: boolean[] = [];
  recoverOutcome: RecoverOutcome = { kind: 'recovered', epoch: 9 };
  /** When set, the operation returns this outcome without taking effect. */
  nextPut: PutOutcome | (() => Promise<PutOutcome>) | null = null;
  nextDelete: DeleteOutcome | null = null;
  nextGet: GetOutcome | null = null;
  nextList: ListOutcome | null = null;
  /** Consumes streamed bodies without storing them. */
  discardsBodies = false;
  /** Awaited before each read of a streamed body, to simulate a slow cluster. */
  beforeRead: () => Promise<void> = () => Promise.resolve();
  /** Awaited before each read of a large object, to inject a delay or failure at an offset. */
  onRead: (offset: number) => Promise<void> | null = () => null;
  canceledReaderCount = 0;
  #lastTimestamp = 1_700_000_000_000 * 1024;

  readonly objects = {
    put: (request: PutRequest): Promise<PutOutcome> => this.#put(request),
    get: (request: GetRequest): Promise<GetOutcome> => this.#get(request),
    putStream: (request: PutStreamRequest): Promise<PutOutcome> => this.#putStream(request),
    list: (request: ListRequest): Promise<ListOutcome> => this.#list(request),
    delete: (request: DeleteRequest): Promise<DeleteOutcome> => this.#delete(request),
    updateMetadata: (): Promise<PutOutcome> => Promise.reject(new Error('FakeNode does not support metadata updates')),
  };

  async #put(request: PutRequest): Promise<PutOutcome> {
    this.puts.push(request);
    if (this.nextPut !== null) return typeof this.nextPut === 'function' ? await this.nextPut() : this.nextPut;
    const current = this.storedObjects.get(request.name)?.record.version ?? null;
    if (!isConditionMet(request.condition, this.storedObjects.get(request.name)?.record ?? null))
      return { kind: 'precondition-failed', current };
    const version: Ballot = { epoch: 1, hlc: ++this.#lastTimestamp, nodeId: NODE_ID };
    const sha256 = createHash('sha256').update(request.body).digest('hex');
    const size = request.body.length;
    this.storedObjects.set(request.name, {
      body: Buffer.from(request.body),
      record: {
        kind: 'object',
        version,
        ops: [],
        historyWatermark: version,
        createdMs: 0,
        contentType: request.contentType,
        meta: request.meta,
        body: {
          bodyId: NODE_ID as unknown as BodyId,
          size,
          sha256,
          where: size > MAX_INLINE_BODY_BYTES ? 'file' : 'inline',
          chunkCrcs: [],
        },
      },
    });
    const receipt = buildReceipt(request.name, { size, sha256 }, version);
    return { kind: 'stored', isCreated: current === null, receipt };
  }

  /** As in the real coordinator, the object becomes visible only after the whole body has been verified. */
  async #putStream(request: PutStreamRequest): Promise<PutOutcome> {
    this.streams.push(request);
    const chunks: Buffer[] = [];
    let size = 0;
    try {
      for (;;) {
        await this.beforeRead();
        const chunk = await request.source.next();
        if (chunk === null) break;
        size += chunk.length;
        if (!this.discardsBodies) chunks.push(chunk);
      }
    } catch {
      return { kind: 'not-applied', code: 'DHT_ERR_REQUEST_INVALID', detail: 'The upload was aborted.' };
    }
    if (request.expectedSize !== null && request.expectedSize !== size)
      return { kind: 'not-applied', code: 'DHT_ERR_REQUEST_INVALID', detail: 'Body length mismatch.' };
    const body = Buffer.concat(chunks);
    const rejection = request.verify(() => createHash('sha256').update(body).digest('hex'));
    if (rejection !== null) return { kind: 'not-applied', ...rejection };
    const { name, contentType, condition, opId } = request;
    const meta = [...request.meta, ...(request.deriveMeta?.() ?? [])];
    return await this.#put({ name, contentType, meta, condition, opId, body });
  }

  #list(request: ListRequest): Promise<ListOutcome> {
    this.lists.push(request);
    if (this.nextList !== null) return Promise.resolve(this.nextList);
    const names = [...this.storedObjects.keys()]
      .filter((name) => name.startsWith(request.prefix))
      .sort()
      .filter((name) => request.cursor === null || name > request.cursor);
    const objects = names.slice(0, request.limit).flatMap((name) => {
      const record = this.storedObjects.get(name)?.record;
      if (record === undefined) return [];
      const { size } = record.body;
      const entry = { name, size, etag: '"e"', modified: '2023-11-14T22:13:20.000Z' };
      return [size === 0 ? { ...entry, record } : entry];
    });
    return Promise.resolve({
      kind: 'page',
      objects,
      commonPrefixes: [],
      cursor: names.length > request.limit ? (objects.at(-1)?.name ?? null) : null,
    });
  }

  #openReader(body: Buffer, range: ByteRange): BodyReader {
    let offset = range.offset;
    const end = range.offset + range.length;
    return {
      next: async () => {
        await this.onRead(offset);
        const chunk = body.subarray(offset, Math.min(offset + CHUNK_BYTES, end));
        offset += chunk.length;
        return chunk.length === 0 ? null : chunk;
      },
      cancel: () => void this.canceledReaderCount++,
    };
  }

  #get(request: GetRequest): Promise<GetOutcome> {
    if (this.nextGet !== null) return Promise.resolve(this.nextGet);
    const entry = this.storedObjects.get(request.name);
    if (entry === undefined) return Promise.resolve({ kind: 'absent' });
    return Promise.resolve({
      kind: 'found',
      record: entry.record,
      body: request.wantBody && entry.record.body.where === 'inline' ? entry.body : null,
      open: (range) => this.#openReader(entry.body, range),
      isStalePossible: request.consistency === 'one',
    });
  }

  #delete(request: DeleteRequest): Promise<DeleteOutcome> {
    this.deletes.push(request);
    if (this.nextDelete !== null) return Promise.resolve(this.nextDelete);
    const current = this.storedObjects.get(request.name)?.record.version ?? null;
    if (!isConditionMet(request.condition, this.storedObjects.get(request.name)?.record ?? null))
      return Promise.resolve({ kind: 'precondition-failed', current });
    return Promise.resolve({ kind: 'deleted', wasPresent: this.storedObjects.delete(request.name) });
  }

  /** Makes every get return the record of `name`, but with the given size and body reader. */
  stubDownload(name: string, size: number, open: (range: ByteRange) => BodyReader): void {
    const { record } = assertDefined(this.storedObjects.get(name), `object ${name}`);
    const resized = { ...record, body: { ...record.body, size } };
    this.nextGet = { kind: 'found', record: resized, body: null, open, isStalePossible: false };
  }

  view(): NodeView {
    return buildNodeView(NODE_ID);
  }

  files(cursor: string | null, limit: number): Promise<FilesPage> {
    const names = [...this.storedObjects.keys()].sort();
    const start = cursor === null ? 0 : Number(cursor);
    return Promise.resolve({
      files: names.slice(start, start + limit),
      // `backUpFiles` is the API's field name for objects that a node replicates for other owners.
      backUpFiles: [],
      cursor: start + limit < names.length ? String(start + limit) : null,
    });
  }

  ring(): RingView {
    const member = {
      nodeId: NODE_ID,
      name: 'localhost:7400',
      advertise: 'localhost:7400',
      key: 9,
      tokens: [9],
      zone: '',
      weight: 1,
      state: 'member' as const,
      liveness: 'alive' as const,
      downForMs: 0,
      // `trouble` is the API's field name for the description of a down member.
      trouble: null,
      disk: 'ok' as const,
      isVoter: true,
      ownedShare: 1,
      // `heldShare` is the admin API's field name for the fraction of the ring that a node replicates.
      heldShare: 1,
    };
    return {
      clusterId: NODE_ID,
      epoch: 1,
      phase: 'stable',
      M: 16,
      replicas: 3,
      replicationFactor: 1,
      members: [member],
      voters: [NODE_ID],
      // `arcs` is the API's field name for token ranges, and `moves` for rebalance progress.
      arcs: { total: 1, healthy: 1, degraded: 0, unavailable: 0 },
      moves: { arcs: 0, keysLeft: 0, bytesLeft: 0, estimatedSeconds: null },
      repair: {
        underReplicatedObjects: 0,
        hintsQueued: 0,
        oldestHintMs: 0,
        keysPending: 0,
        // `comparisonsLeft` is the API's field name for pending anti-entropy comparisons.
        comparisonsLeft: 0,
        oldestUnrepairedSeconds: null,
        bytesPerSecond: 1,
        summary: 'All objects are fully replicated.',
      },
      isSafe: true,
      safety: 'Healthy.',
      isRemovable: false,
      removal: 'The last member cannot be removed.',
      recoveries: [],
      warnings: ['A single-node cluster has no fault tolerance.'],
    };
  }

  ownsKey(): boolean {
    return true;
  }

  explainPlacement(name: string): Promise<ExplainView> {
    return Promise.resolve({
      name,
      hash: 'f'.repeat(64),
      key: 7,
      // `arc` is the admin API's field name for a token range.
      arc: { from: 9, to: 9 },
      epoch: 1,
      owner: 'localhost:7400',
      preferenceList: [
        {
          node: 'localhost:7400',
          nodeId: NODE_ID,
          reason: 'first token clockwise',
          liveness: 'alive',
          // `holds` is the admin API's field name for the record that a replica stores.
          holds: { version: null, kind: 'none', size: 0, sha256: null, durable: false },
        },
      ],
      nextOwner: null,
      repairsPending: 0,
    });
  }

  join(seeds: readonly string[]): Promise<JoinOutcome> {
    this.joins.push(seeds);
    return Promise.resolve(this.joinOutcome);
  }

  recover(acceptDataLoss: boolean): Promise<RecoverOutcome> {
    this.recoveries.push(acceptDataLoss);
    return Promise.resolve(this.recoverOutcome);
  }

  capacity(): Promise<CapacityView> {
    return Promise.resolve({ history: [], firstFull: null, members: [{ name: 'localhost:7400', capacity: null }] });
  }

  previewChange({ name }: ChangeRequest): Promise<ChangePreview> {
    if (name === 'unknown:1')
      return Promise.reject(new DhtError('DHT_ERR_REQUEST_INVALID', 'Unknown member "unknown:1".'));
    return Promise.resolve({
      name,
      // `refusal` is the API's field name for the reason that a change would be rejected.
      refusal: null,
      arcs: 1,
      bytes: 2,
      receivers: [],
      seconds: 3,
      // `isPaceMeasured` is the API's field name for whether the streaming rate was measured rather than assumed.
      isPaceMeasured: false,
      bytesPerSecond: 4,
      risks: [],
    });
  }

  remove(name: string): Promise<LeaveOutcome> {
    this.removedMembers.push(name);
    return Promise.resolve(this.removeOutcome);
  }

  leave(): Promise<LeaveOutcome> {
    this.leaveCount++;
    return Promise.resolve({ kind: 'leaving' });
  }

  readiness(): HealthView {
    return this.health;
  }

  startup(): HealthView {
    return this.health;
  }

  clusterHealth(): HealthView {
    return this.health;
  }
}
