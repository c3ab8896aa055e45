/**
 * In-memory node store. The log is an array of records applied to the production StoreState. A change is visible
 * immediately and durable after the next sync. A crash keeps the synced records and a random prefix of the rest.
 *
 * Each key is a Paxos register. The promise ceiling is a durable upper bound on promised ballots, so promises below it
 * need no sync. A watermark is the lower bound on ballots that remains after tombstones are purged.
 */
import { hash } from 'node:crypto';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { Ballot } from '../../../../src/common/domain/registers/ballot.ts';
import type { BodyLimits } from '../../../../src/common/domain/bodies/body-limits.ts';
import { getShardSize } from '../../../../src/common/domain/bodies/erasure-code.ts';
import type { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import type { BodyId, ClusterId, Epoch, NodeId } from '../../../../src/common/domain/ids.ts';
import type { Layout, LayoutSlot } from '../../../../src/common/domain/cluster/layout.ts';
import type { ObjectKey, Position, TokenRange } from '../../../../src/common/domain/cluster/ring-position.ts';
import type { SpaceLevel } from '../../../../src/common/domain/drives/space-level.ts';
import {
  omitHistory,
  type ListedLocation,
  type RecordBody,
  type ObjectRecord,
} from '../../../../src/common/domain/registers/stored-object.ts';
import { matchesDigest } from '../../../../src/common/encoding/body-digest.ts';
import type { Clock } from '../../../../src/common/ports/clock.ts';
import type { RepairStore } from '../../../../src/kv/repair/repair.ts';
import { BODY_IN_FILE } from '../../../../src/storage/log/log-format.ts';
import type { LogRecord } from '../../../../src/storage/log/log-record.ts';
import type {
  BodyBytes,
  BodyContent,
  BodyWriter,
  LinkOutcome,
  LoadedRecord,
  NamedPage,
  PinRelease,
  RegisterSummary,
  ShardPin,
  StoreTotals,
  RegisterScanner,
  BodyRepairStore,
} from '../../../../src/storage/io/store.ts';
import type { VerifyResult } from '../../../../src/storage/maintenance/scrub.ts';
import type { BodyLocation } from '../../../../src/storage/index/staged-bodies.ts';
import { PromiseCeiling } from '../../../../src/storage/index/promise-ceiling.ts';
import { scanSuspectBodies, type RecordLocation } from '../../../../src/storage/index/range-walk.ts';
import { createMemoryState } from '../../../support/memory-state.ts';
import type { StoreState, PinRules } from '../../../../src/storage/index/store-state.ts';
import type { StoredShard } from '../checkers/shards.ts';
import { LoadDelays } from './load-delays.ts';

/** Position of the first record. Lower positions are reserved. */
const FIRST_POSITION = 16;

interface LogEntry {
  readonly record: LogRecord;
  readonly body: Buffer | null;
}

interface MemoryFile extends BodyContent {
  readonly bytes: Buffer;
  readonly read: (offset: number, length: number) => Buffer;
}

/** The state that survives a crash. */
export class MemoryLog {
  readonly nodeId: NodeId;
  readonly records: LogEntry[] = [];
  /** Number of synced records. */
  durableCount = 0;
  bootCount = 0;
  /** The files of shards and large bodies. Only the log tells which of them exist. */
  readonly files = new Map<BodyId, MemoryFile>();

  constructor(nodeId: NodeId) {
    this.nodeId = nodeId;
  }

  /** @param chooseSurvivorCount - Returns how many of the unsynced records survive. */
  crash(chooseSurvivorCount: (unsynced: number) => number): void {
    this.durableCount += chooseSurvivorCount(this.records.length - this.durableCount);
    this.records.length = this.durableCount;
  }
}

export interface MemoryStoreOptions {
  readonly keyBits: number;
  readonly bodies: BodyLimits;
  /** Returns the latency of the next sync. */
  readonly syncMs: () => number;
  /** Delays holds and scans. `drawMs` returns the latency of the next load, or 0 for a cache hit. */
  readonly loads?: { readonly clock: Clock; readonly drawMs: () => number };
  readonly rules?: PinRules;
}

function listKeys(entries: readonly { readonly key: ObjectKey }[]): ObjectKey[] {
  return entries.map(({ key }) => key);
}

/** One object implements all parts of the store. */
export class MemoryStore implements RepairStore {
  readonly registers = this;
  readonly scanner = this;
  readonly bodies = this;
  readonly bodyRepair = this;
  readonly pins = this;
  readonly node = this;
  readonly admission = this;
  readonly space = this;
  readonly maintenance = this;
  readonly #log: MemoryLog;
  readonly #clock: Clock;
  readonly #options: MemoryStoreOptions;
  readonly #state: StoreState;
  readonly #loads: LoadDelays;
  #waiters: { readonly end: number; readonly resolve: () => void }[] = [];
  #isSyncing = false;
  readonly #promiseCeiling: PromiseCeiling;
  /**
   * Log length after the last change to each key. Replies for the key wait until the log is durable up to that length.
   */
  readonly #lastChangeByKey = new Map<ObjectKey, number>();
  #lastGlobalChange = 0;
  readonly bootCount: number;
  readonly hasOlderObjects = false;
  readonly recoveredPosition: number;

  constructor(log: MemoryLog, clock: Clock, options: MemoryStoreOptions) {
    this.#log = log;
    this.#clock = clock;
    this.#options = options;
    const { loads = { clock, drawMs: () => 0 } } = options;
    this.#state = createMemoryState(loads.clock, { ...options, stagedBodiesMax: 1000 });
    this.#loads = new LoadDelays(this.#state.index, loads.clock, loads.drawMs);
    log.records.forEach((_, i) => {
      this.#state.index.runOnMemtables(() => {
        this.#apply(i);
      });
    });
    this.#dropDiscarded();
    this.#promiseCeiling = new PromiseCeiling(this.#state.node, log.nodeId);
    this.bootCount = ++log.bootCount;
    this.recoveredPosition = log.durableCount;
  }

  #apply(index: number): void {
    const { record, body } = assertDefined(this.#log.records[index], 'a record');
    const at = FIRST_POSITION + index;
    const appended = { recordAt: at, recordBytes: 1, bodyAt: body === null ? 0 : at };
    this.#state.apply(record, appended, body?.length ?? 0, this.#clock.monotonicNow());
  }

  #append(record: LogRecord, body: Buffer | null): number {
    const end = this.#log.records.push({ record, body });
    this.#apply(end - 1);
    if (record.kind === 'adopt-layout') this.#dropDiscarded();
    return end;
  }

  #dropDiscarded(): void {
    void this.#state.dropDiscarded((record) => {
      this.#state.index.runOnMemtables(() => this.#append(record, null));
      return Promise.resolve();
    });
  }

  #appendAndSync(record: LogRecord, body: Buffer | null = null): Promise<void> {
    const end = this.#append(record, body);
    if ('key' in record && record.key !== null) this.#lastChangeByKey.set(record.key, end);
    else this.#lastGlobalChange = end;
    return this.waitForFlush();
  }

  /** Resolves when everything written so far is durable. */
  waitForFlush(): Promise<void> {
    const end = this.#log.records.length;
    if (this.#log.durableCount === end) return Promise.resolve();
    return new Promise((resolve) => {
      this.#waiters.push({ end, resolve });
      if (!this.#isSyncing) this.#sync();
    });
  }

  #sync(): void {
    const ceiling = this.#promiseCeiling.getNextCeiling(this.#clock.wallNow());
    if (ceiling !== null) this.#append({ kind: 'ceiling', ballot: ceiling }, null);
    const end = this.#log.records.length;
    this.#isSyncing = true;
    this.#clock.after(this.#options.syncMs(), () => {
      this.#log.durableCount = end;
      this.#promiseCeiling.onDurable();
      const waiters = this.#waiters;
      this.#waiters = waiters.filter((waiter) => waiter.end > end);
      if (this.#waiters.length > 0) this.#sync();
      else this.#isSyncing = false;
      for (const waiter of waiters) if (waiter.end <= end) waiter.resolve();
    });
  }

  get isSyncing(): boolean {
    return this.#isSyncing;
  }

  readonly isLogStalled = false;

  isKeyDurable(key: ObjectKey): boolean {
    return Math.max(this.#lastChangeByKey.get(key) ?? 0, this.#lastGlobalChange) <= this.#log.durableCount;
  }

  whenDurable(key: ObjectKey): Promise<void> {
    return this.isKeyDurable(key) ? Promise.resolve() : this.waitForFlush();
  }

  /** Test only. */
  get state(): StoreState {
    return this.#state;
  }

  hold<T>(keys: ObjectKey | readonly ObjectKey[], run: () => T | Promise<T>): Promise<T> {
    return this.#loads.hold(keys, run);
  }

  readSummary(key: ObjectKey): Promise<RegisterSummary | null> {
    return this.hold(key, () => this.getSummary(key));
  }

  getSummary(key: ObjectKey): RegisterSummary | null {
    return this.#state.getSummary(key);
  }

  watermark(key: ObjectKey): Ballot {
    return this.#state.getWatermark(key);
  }

  getRangeWatermark(range: TokenRange): Ballot {
    return this.#state.getRangeWatermark(range);
  }

  get recoveredPromiseCeiling(): Ballot {
    return this.#state.node.recoveredPromiseCeiling;
  }

  load(_key: ObjectKey, summary: RegisterSummary): Promise<LoadedRecord | null> {
    if (summary.kind === 'none') return Promise.resolve(null);
    return Promise.resolve(this.#loadAt((summary.recordLocation as RecordLocation).position));
  }

  loadListed(entries: readonly (ListedLocation | null)[]): Promise<(ObjectRecord | null)[]> {
    const loaded = entries.map((entry) => entry && this.#loadAt(entry.recordAt));
    return Promise.resolve(loaded.map((item) => item && omitHistory(item.record)));
  }

  #loadAt(position: number): LoadedRecord | null {
    const entry = this.#log.records[position - FIRST_POSITION];
    return entry?.record.kind === 'accept' ? entry.record : null;
  }

  promise(
    key: ObjectKey,
    name: string,
    ballot: Ballot,
    staged: { readonly bodyId: BodyId; readonly bytes: Buffer } | null,
  ): Promise<void> {
    return this.hold(key, () => {
      const record = { kind: 'promise', key, name, ballot, staged: staged?.bodyId ?? null } as const;
      if (!this.#promiseCeiling.covers(ballot)) return this.#appendAndSync(record, staged?.bytes);
      this.#append(record, staged?.bytes ?? null);
      return this.whenDurable(key);
    });
  }

  accept(key: ObjectKey, name: string, ballot: Ballot, record: ObjectRecord): Promise<void> {
    return this.hold(key, () => {
      const { at: bodyAt = 0, shard } = (record.kind === 'object' ? this.#locate(key, record.body.bodyId) : null) ?? {};
      return this.#appendAndSync({ kind: 'accept', key, name, ballot, bodyAt, shard, record });
    });
  }

  pinShard(key: ObjectKey, name: string, bodyId: BodyId): Promise<void> | null {
    const pin = this.#state.buildPin(this.nodeId, key, name, bodyId, this.#clock.monotonicNow());
    return pin && this.#appendAndSync(pin);
  }

  releasePin(key: ObjectKey, bodyId: BodyId, release: PinRelease): Promise<void> {
    return this.hold(key, async () => {
      if (this.getPin(bodyId)?.key === key) await this.#appendAndSync({ kind: 'release-pin', key, bodyId, release });
    });
  }

  listPins(): Iterable<ShardPin> {
    return this.#state.staged.listPins();
  }

  /** No simulation restores this store from a snapshot. */
  loadPinnedRecord(): Promise<null> {
    return Promise.resolve(null);
  }

  getPin(bodyId: BodyId): ShardPin | null {
    return this.#state.staged.getPin(bodyId);
  }

  getPinnedName(key: ObjectKey): string | null {
    return this.#state.staged.getPinnedName(key);
  }

  get pinsMax(): number {
    return this.#state.pinsMax;
  }

  setPinListener(listener: () => void): void {
    this.#state.onPin = listener;
  }

  #store(key: ObjectKey, bodyId: BodyId, bytes: Buffer, content: BodyContent | undefined): Promise<void> {
    const isSmall = content?.shard === undefined && bytes.length <= this.#options.bodies.inlineBytesMax;
    if (content === undefined || isSmall) return this.stage(key, bodyId, bytes);
    const { digest, shard } = content;
    this.#log.files.set(bodyId, { ...content, bytes, read: (at, length) => bytes.subarray(at, at + length) });
    return this.#appendAndSync({ kind: 'body-file', key, bodyId, size: bytes.length, digest, shard });
  }

  stage(key: ObjectKey, bodyId: BodyId, bytes: Buffer): Promise<void> {
    return this.hold(key, () => this.#appendAndSync({ kind: 'stage', key, bodyId }, bytes));
  }

  linkIdenticalBody(): Promise<boolean> {
    return Promise.resolve(false);
  }

  linkPartialBody(): Promise<void> {
    return Promise.resolve();
  }

  isBodyCached(key: ObjectKey): boolean {
    this.#state.index.find(key);
    return false;
  }

  hasPartialBody(key: ObjectKey): boolean {
    this.#state.index.find(key);
    return false;
  }

  hasDamagedVersion(): Promise<boolean> {
    return Promise.resolve(false);
  }

  mayLackBodies(): boolean {
    return true;
  }

  scanSuspectBodies(after: ObjectKey | null, maxScanned: number): ReturnType<BodyRepairStore['scanSuspectBodies']> {
    return this.#loads.scan(() => scanSuspectBodies(this.#state.index, after, maxScanned, () => true));
  }

  mayHaveDisplacedShards(): boolean {
    return false;
  }

  listDisplacedShards(): Promise<readonly number[]> {
    return Promise.resolve([]);
  }

  readDisplacedShard(): Promise<null> {
    return Promise.resolve(null);
  }

  readDamagedDisplacedChunk(): Promise<null> {
    return Promise.resolve(null);
  }

  expectBodyRead(): void {
    // There are no files to keep open.
  }

  invalidateBodyHandle(key: ObjectKey): void {
    this.#state.index.find(key);
  }

  markWrongShard(): void {
    throw new Error('The in-memory store has no wrong shards');
  }

  readDamagedChunk(): Promise<null> {
    return Promise.resolve(null);
  }

  linkBody(key: ObjectKey, sourceKey: ObjectKey, sourceBodyId: BodyId, newBodyId: BodyId): Promise<LinkOutcome> {
    return this.hold([key, sourceKey], async () => {
      const bytes = this.#findBody(sourceKey, sourceBodyId);
      if (this.hasBody(key, newBodyId)) await this.whenDurable(key);
      else if (bytes === null) return 'missing';
      else await this.#store(key, newBodyId, bytes, this.#log.files.get(sourceBodyId));
      return 'stored';
    });
  }

  discardBody(key: ObjectKey, bodyId: BodyId): Promise<void> {
    return this.hold(key, async () => {
      if (this.#state.bodies.isDiscardable(key, bodyId))
        await this.#appendAndSync({ kind: 'discard-body', key, bodyId });
    });
  }

  openBody(key: ObjectKey, bodyId: BodyId): Promise<BodyWriter | 'busy'> {
    const chunks: Buffer[] = [];
    return Promise.resolve({
      length: 0,
      append: (bytes) => {
        chunks.push(Buffer.from(bytes));
        return Promise.resolve();
      },
      finish: async (content) => {
        const { size, digest, shard } = content;
        const bytes = Buffer.concat(chunks);
        if (bytes.length !== getShardSize(size, shard?.dataShards)) return 'mismatch';
        if (shard === undefined && !matchesDigest(bytes, digest)) return 'mismatch';
        await this.hold(key, () => this.#store(key, bodyId, bytes, content));
        return 'stored';
      },
      abort: () => Promise.resolve(),
    });
  }

  #locate(key: ObjectKey, bodyId: BodyId): BodyLocation | null {
    return this.#state.bodies.locateBody(key, bodyId, this.#clock.monotonicNow());
  }

  #findBody(key: ObjectKey, bodyId: BodyId): Buffer | null {
    const { at = 0 } = this.#locate(key, bodyId) ?? {};
    const bytes =
      at === BODY_IN_FILE ? this.#log.files.get(bodyId)?.bytes : this.#log.records[at - FIRST_POSITION]?.body;
    return bytes ?? (this.#state.bodies.hasEmptyBody(key, bodyId) ? Buffer.alloc(0) : null);
  }

  findShard(bodyId: BodyId, key: ObjectKey): StoredShard | null {
    const file = this.#log.files.get(bodyId);
    if (file?.shard === undefined || this.#state.index.runOnMemtables(() => this.#findBody(key, bodyId)) === null)
      return null;
    const { chunkBytes } = this.#options.bodies;
    return { ...file.shard, bodyId, file, digest: file.digest, length: file.bytes.length, chunkBytes };
  }

  async describeBody(key: ObjectKey, bodyId: BodyId): Promise<RecordBody | null> {
    const stored = await this.readBody(key, bodyId, 0, Infinity);
    if (stored === null) return null;
    const { size = 0, digest = '', shard } = this.#log.files.get(bodyId) ?? {};
    if (shard !== undefined)
      return { bodyId, size, digest, where: 'file', chunkCrcs: [], dataShards: shard.dataShards };
    const where = stored.size > this.#options.bodies.inlineBytesMax ? 'file' : 'inline';
    return { bodyId, size: stored.size, digest: hash('sha256', stored.bytes, 'hex'), where, chunkCrcs: [] };
  }

  confirmBody(key: ObjectKey): Promise<void> | null {
    this.#state.index.find(key);
    return null;
  }

  hasBody(key: ObjectKey, bodyId: BodyId): boolean {
    this.#state.index.find(key);
    const isForeign = this.#state.bodies.isForeignShard(this.nodeId, key, this.#locate(key, bodyId)?.shard);
    return !isForeign && this.#findBody(key, bodyId) !== null;
  }

  readBody(key: ObjectKey, bodyId: BodyId, offset: number, length: number): Promise<BodyBytes | null> {
    return this.hold(key, () => this.readHeldBody(key, bodyId, offset, length));
  }

  readHeldBody(key: ObjectKey, bodyId: BodyId, offset: number, length: number): Promise<BodyBytes | null> {
    this.#state.index.find(key);
    const bytes = this.#findBody(key, bodyId);
    const shard = this.#locate(key, bodyId)?.shard;
    // The reader frees the chunks of a file.
    return Promise.resolve(
      bytes && { bytes: Buffer.from(bytes.subarray(offset, offset + length)), size: bytes.length, shard },
    );
  }

  scan(range: TokenRange, after: ObjectKey | null, limit: number): ReturnType<RegisterScanner['scan']> {
    return this.#loads.scan(() => this.#state.scanner.scan(range, after, limit));
  }

  walkNames(...args: Parameters<RegisterScanner['walkNames']>): ReturnType<RegisterScanner['walkNames']> {
    return this.#loads.scan(() => this.#state.scanner.walkNames(...args));
  }

  scanNames(...args: Parameters<RegisterScanner['scanNames']>): ReturnType<RegisterScanner['scanNames']> {
    return this.#loads.scan(() => this.#state.scanner.scanNames(...args));
  }

  scanWork(afterName: string | null, limit: number): Promise<NamedPage> {
    return this.#loads.scan(() => this.#state.scanner.scanWork(afterName, limit));
  }

  subscribeToWork(listener: () => void): () => void {
    return this.#state.subscribeToWork(listener);
  }

  scanTombstones(
    range: TokenRange,
    after: ObjectKey | null,
    scanLimit: number,
  ): ReturnType<RegisterScanner['scanTombstones']> {
    return this.#loads.scan(() => this.#state.scanner.scanTombstones(range, after, scanLimit));
  }

  raiseWatermark(range: TokenRange, watermark: Ballot): Promise<void> {
    return this.#appendAndSync({ kind: 'watermark', range, watermark });
  }

  dropRegisters(entries: readonly { readonly key: ObjectKey; readonly accepted: Ballot }[]): Promise<void> {
    return this.hold(listKeys(entries), () => {
      const keys = entries.filter(({ key, accepted }) => this.#state.isAcceptedAt(key, accepted)).map(({ key }) => key);
      return keys.length === 0 ? Promise.resolve() : this.#appendAndSync({ kind: 'drop-registers', keys });
    });
  }

  purgeTombstones(entries: readonly { readonly key: ObjectKey; readonly ballot: Ballot }[]): Promise<number> {
    return this.hold(listKeys(entries), async () => {
      const purged = entries.filter(({ key, ballot }) => this.#state.isPurgeableAt(key, ballot));
      if (purged.length > 0) await this.#appendAndSync({ kind: 'purge', entries: purged });
      return purged.length;
    });
  }

  digests(ranges: readonly TokenRange[], page: number | null): Promise<Uint32Array> {
    return this.#loads.scan(() => this.#state.scanner.digests(ranges, page));
  }

  countObjects(ranges: readonly TokenRange[]): Promise<number> {
    return this.#loads.scan(() => this.#state.scanner.countObjects(ranges));
  }

  totals(): StoreTotals {
    return { ...this.#state.getTotals(), logBytes: this.#log.records.length };
  }

  get nodeId(): NodeId {
    return this.#log.nodeId;
  }

  layout(): Layout | null {
    return this.#state.node.layout;
  }

  getLayoutSlot(): LayoutSlot {
    return this.#state.node.slot;
  }

  caughtUpRanges(): ReadonlySet<Position> {
    return this.#state.node.caughtUpRanges;
  }

  promisedBootstrapNode(): NodeId | null {
    return this.#state.node.promisedBootstrapNode;
  }

  clearOlderObjects(): Promise<void> {
    return Promise.resolve();
  }

  getPeerPosition(peer: NodeId): { readonly bootCount: number; readonly position: number } | null {
    return this.#state.node.getPeerPosition(peer);
  }

  durablePosition(): number {
    return this.#log.durableCount;
  }

  appendedPosition(): number {
    return this.#log.records.length;
  }

  adoptLayout(layout: Layout, discards: readonly TokenRange[]): Promise<void> {
    return this.#appendAndSync({ kind: 'adopt-layout', layout, discards });
  }

  saveLayoutPaxosState(slot: LayoutSlot): Promise<void> {
    return this.#appendAndSync({ kind: 'layout-paxos-state', slot });
  }

  saveCaughtUpRanges(epoch: Epoch, rangeEnds: ReadonlySet<Position>): Promise<void> {
    return this.#appendAndSync({ kind: 'caught-up', epoch, rangeEnds: [...rangeEnds] });
  }

  savePromisedBootstrapNode(bootstrapNode: NodeId): Promise<void> {
    return this.#appendAndSync({ kind: 'promised-bootstrap', bootstrapNode });
  }

  abandonLayout(clusterId: ClusterId): Promise<void> {
    return this.#appendAndSync({ kind: 'abandon-layout', clusterId });
  }

  recordPeerPosition(peer: NodeId, bootCount: number, position: number): void {
    void this.#appendAndSync({ kind: 'peer-position', peer, bootCount, position });
  }

  // Stubs that report a healthy disk.

  checkCapacity(): DhtError | null {
    return null;
  }

  view(): { readonly level: SpaceLevel } {
    return { level: 'ample' };
  }

  async findName(key: ObjectKey): Promise<string | null> {
    const { entries } = await this.scanNames('', null, Number.MAX_SAFE_INTEGER);
    return entries.find((entry) => entry.key === key)?.name ?? null;
  }

  verify(): Promise<VerifyResult> {
    return Promise.resolve({ bytes: 0, isIntact: true });
  }

  setAsideIfCorrupt(): Promise<boolean> {
    return Promise.resolve(true);
  }

  requestCheckpoint(): void {}
}
