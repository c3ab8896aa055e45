/**
 * The local store: one log on disk, one index in memory, and a file for each large body. A change is appended to the
 * log's open batch and applied to the state in the same synchronous step; its promise is the batch's. Reads are one
 * positioned read or none.
 *
 * Bodies are HeldBodies' business. Bytes that fail their checksum are never handed out: a body is then no longer held
 * here, a record makes its reader fail, and `onDamage` hears of both.
 *
 * Rejected: LevelDB, LMDB, SQLite, because their crash behaviour can't be tried in the simulator; a file for each small
 * object, because creating and syncing one takes twenty times as long as an append.
 * Source: protocol#registers, protocol#log, R1, R6, R7.
 */
import type { BodyLimits } from '../common/domain/body-limits.ts';
import { equalBallots, type Ballot } from '../common/domain/ballot.ts';
import { DhtError } from '../common/domain/error-catalogue.ts';
import type { BodyId, ClusterId, Epoch, NodeId } from '../common/domain/ids.ts';
import type { Layout } from '../common/domain/layout.ts';
import { CONTENT_TYPE_BYTES_MAX, EPOCH_MAX, META_BYTES_MAX, NAME_BYTES_MAX } from '../common/domain/limits.ts';
import type { ObjectKey, Position, RingArc } from '../common/domain/ring-position.ts';
import type { ObjectRecord } from '../common/domain/stored-object.ts';
import type { Clock } from '../common/ports/clock.ts';
import type { Disk, DiskLock } from '../common/ports/disk.ts';
import type { Log } from '../common/ports/log.ts';
import type { Random } from '../common/ports/random.ts';
import { takeInventory, type Inventory } from './bodies/body-inventory.ts';
import { LogCache } from './log/log-cache.ts';
import { HeldBodies } from './bodies/held-bodies.ts';
import { writeIdentity, type Identity } from './volume/identity-file.ts';
import { IndexBudget, type IndexMemory } from './index/index-budget.ts';
import { WriteAheadLog } from './log/write-ahead-log.ts';
import type { LogRecord } from './log/log-record.ts';
import { LogUpkeep, type LogUpkeepTuning, type UpkeepReport } from './log/log-upkeep.ts';
import type {
  BodyCheck,
  BodyWriter,
  LayoutSlot,
  LoadedRecord,
  NodeStateStore,
  ObjectSource,
  RegisterHead,
  RegisterStore,
  StoreTotals,
} from './register-store.ts';
import { PromiseCeiling } from './promise-ceiling.ts';
import { OwnerWatch } from './volume/owner-watch.ts';
import { SpaceGuard, type SpaceTuning, type SpaceView } from './volume/space-guard.ts';
import type { Verified } from './scrub.ts';
import { openStoreDirectory, type OpenRefusal, type StoreDirectory } from './volume/store-directory.ts';
import { StoreState, type RecordLocation } from './store-state.ts';
import { parseAccepted } from './log/stored-record.ts';
import { readTwice } from './unreadable.ts';

export interface ObjectStoreDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly log: Log;
  readonly random: Random;
  /** Called once, when a write or sync failed: the process must end. */
  readonly onFailure: (error: unknown) => void;
  /**
   * Stored bytes failed their checksum when they were read. `key`: the register that is no longer whole; null: none is.
   */
  readonly onDamage: (detail: string, key: ObjectKey | null) => void;
}

export interface ObjectStoreOptions {
  /** Absolute; belongs to this node alone. */
  readonly directory: string;
  /** `host:port`. */
  readonly name: string;
  readonly keyBits: number;
  /** Bytes after which the log begins a new file. Higher: fewer files, coarser reclaiming. */
  readonly segmentBytes: number;
  /** Bytes of memory for decoded records and for inline bodies. Higher: more reads without the disk. */
  readonly recordCacheBytes: number;
  readonly bodyCacheBytes: number;
  /** Bodies without a record that are kept. Higher: more writes under way, about 200 bytes of memory each. */
  readonly stagedBodiesMax: number;
  /** Bytes of memory for the index of all names. Higher: more objects. */
  readonly indexBytesMax: number;
  /** Chunks, time to live and time to linger of bodies. */
  readonly bodies: BodyLimits;
  /** Checkpoints, and what becomes of segments. */
  readonly upkeep: LogUpkeepTuning;
  /** How the volume is watched and what is kept free on it. */
  readonly space: SpaceTuning;
  /** True only in tests that show what acknowledging before the sync breaks. */
  readonly resolveBeforeSync: boolean;
  /** The same for removing a body's file before the record that replaces it is durable (rule R7). */
  readonly unlinkBeforeSync: boolean;
  /** The same for a node that has its old id on an empty disk (rule R16). */
  readonly keepsIdWithoutDisk: boolean;
}

export type OpenOutcome =
  | { readonly kind: 'opened'; readonly store: ObjectStore }
  | Exclude<OpenRefusal, { kind: 'damaged' }>
  /** `addresses`: where members of its ring were, as far as can be read. */
  | (Extract<OpenRefusal, { kind: 'damaged' }> & { readonly addresses: readonly string[] });

/** Names that are looked through without letting others go on. */
const NAMES_AT_ONCE = 2_000;

/** A read that fails tells nothing about what is stored; who asked is told, and asks another replica. */
function cannotRead(error: unknown): never {
  throw error instanceof DhtError
    ? error
    : new DhtError('DHT_ERR_DISK_FAILED', 'the disk failed to read', { cause: error });
}

export class ObjectStore implements RegisterStore, NodeStateStore {
  readonly #deps: ObjectStoreDeps;
  readonly #options: ObjectStoreOptions;
  readonly #state: StoreState;
  readonly #identity: Identity;
  readonly #lock: DiskLock;
  readonly #owner: OwnerWatch;
  readonly #log: WriteAheadLog;
  readonly #upkeep: LogUpkeep;
  readonly #records: LogCache;
  readonly #bodies: HeldBodies;
  readonly #space: SpaceGuard;
  readonly #budget: IndexBudget;
  readonly #ceiling: PromiseCeiling;
  #marking: Promise<void> | null = null;
  /** Peers remembered since the last batch. */
  readonly #unwrittenPeers = new Set<NodeId>();
  readonly recoveredPosition: number;

  /** Rejects only with errors of the disk itself. */
  static async open(deps: ObjectStoreDeps, options: ObjectStoreOptions): Promise<OpenOutcome> {
    const states: StoreState[] = [];
    const newState = (): StoreState => {
      const state = new StoreState(options);
      states.push(state);
      return state;
    };
    const outcome = await openStoreDirectory({ ...deps, newState }, options);
    if (outcome.kind === 'damaged') {
      const known = states.flatMap(({ node }) => node.layout?.members.map(({ advertise }) => advertise) ?? []);
      return { ...outcome, addresses: [...new Set([...known, ...outcome.rejoin])] };
    }
    if (outcome.kind !== 'opened') return outcome;
    const { recovered, lock } = outcome.opened;
    try {
      const inventory = await takeInventory(deps.disk, options.directory, recovered.state.bodiesInFiles());
      const space = await SpaceGuard.open(
        { ...deps, random: deps.random.fork('ballast') },
        { ...options.space, directory: options.directory },
      );
      return { kind: 'opened', store: new ObjectStore(deps, options, outcome.opened, inventory, space) };
    } catch (error) {
      await recovered.segments.close();
      await lock.release();
      throw error;
    }
  }

  private constructor(
    deps: ObjectStoreDeps,
    options: ObjectStoreOptions,
    found: StoreDirectory,
    inventory: Inventory,
    space: SpaceGuard,
  ) {
    const { identity, lock, logDirectory, recovered } = found;
    const { state, segments, end } = recovered;
    const salt = Buffer.from(identity.logSalt, 'hex');
    this.#deps = deps;
    this.#options = options;
    this.#state = state;
    this.#identity = identity;
    this.#lock = lock;
    this.#owner = new OwnerWatch(deps, options.directory, identity);
    const confirmOwner = (): Promise<void> => this.#owner.confirm();
    this.#space = space;
    this.#budget = new IndexBudget(state, options.indexBytesMax, deps.log);
    this.#records = new LogCache(options.recordCacheBytes);
    this.recoveredPosition = end.position;
    this.#ceiling = new PromiseCeiling(state.node, identity.nodeId);
    this.#log = new WriteAheadLog(
      {
        disk: deps.disk,
        onFailure: deps.onFailure,
        onSeal: () => {
          this.#appendPeers();
          this.#appendCeiling(this.#ceiling.next(deps.clock.wallNow()));
        },
        onDurable: () => {
          this.#durable();
        },
        untilRoom: (write) => space.untilRoom(write),
        confirmOwner,
      },
      {
        directory: logDirectory,
        nodeId: identity.nodeId,
        keyBits: identity.keyBits,
        salt,
        segmentBytes: options.segmentBytes,
      },
      segments,
      end,
    );
    this.#upkeep = new LogUpkeep(
      {
        ...deps,
        operatorLog: deps.log,
        log: this.#log,
        state,
        confirmOwner,
        onDamage: (detail, key) => {
          this.#reportDamage(detail, key);
        },
      },
      { ...options.upkeep, directory: logDirectory, nodeId: identity.nodeId, keyBits: identity.keyBits, salt },
      recovered,
    );
    this.#bodies = new HeldBodies(
      {
        disk: deps.disk,
        clock: deps.clock,
        log: deps.log,
        state,
        onFailure: deps.onFailure,
        onRefused: (detail) => {
          space.refused(detail);
        },
        onDamage: (detail, key) => {
          this.#reportDamage(detail, key);
        },
        readLog: (position, length) => this.#log.read(position, length),
        logFile: (key, bodyId, size, sha256) =>
          this.#change({ kind: 'body-file', key, bodyId, size, sha256 }, null, key),
      },
      { directory: options.directory, bodies: options.bodies, cacheBytes: options.bodyCacheBytes },
    );
    this.#bodies.takeOver(inventory);
    const { lostBodies } = recovered;
    if (lostBodies > 0) this.#reportDamage(`bodies in the log that are corrupt or missing: ${lostBodies}`, null);
    // Until there is a new one, the whole start hangs on the older checkpoint.
    if (recovered.isOutdated) this.#upkeep.checkpointSoon();
  }

  /** Members of the ring that this renewed node has to join again; empty for all others. */
  get rejoin(): readonly string[] {
    return this.#identity.rejoin;
  }

  #durable(): void {
    this.#ceiling.synced();
    this.#upkeep.batchDone();
    if (!this.#identity.hasLog) this.#marking ??= this.#markLog();
  }

  /** Once for each identity, as a rule: from now on a missing log is damage. */
  async #markLog(): Promise<void> {
    try {
      await this.#owner.confirm();
      await writeIdentity(this.#deps.disk, this.#options.directory, { ...this.#identity, hasLog: true });
    } catch (error) {
      this.#deps.log.warn('the identity could not be written; the next start does it', { detail: String(error) });
    }
  }

  /**
   * Changes that wait for room on a full volume fail, their outcome unknown; so does every later one that meets no
   * room.
   */
  endWaiting(): Promise<void> {
    return this.#space.close();
  }

  async close(): Promise<void> {
    // First: what the bodies have in the background may wait for a change that waits for room.
    await this.endWaiting();
    await this.#bodies.close();
    await this.#upkeep.close();
    if (this.#log.failure === null) this.#appendCeiling(this.#ceiling.close());
    await this.#log.close();
    await this.#marking;
    await this.#owner.stop();
    await this.#lock.release();
  }

  // ------------------------------------------------------------------------------------------------- registers: reads

  head(key: ObjectKey): RegisterHead | null {
    return this.#state.head(key);
  }

  watermark(key: ObjectKey): Ballot {
    return this.#state.watermark(key);
  }

  get promiseFloor(): Ballot {
    return this.#state.node.floor;
  }

  async load(key: ObjectKey, head: RegisterHead): Promise<LoadedRecord | null> {
    if (head.kind === 'none') return null;
    const { position, bytes } = this.#recordOf(key, head);
    const cached = this.#records.view(position);
    const known = cached === null ? null : parseAccepted(cached, bytes);
    if (known !== null) return known;
    if (!this.#log.holds(position)) return null;
    const stored = await this.#log.read(position, bytes).catch(cannotRead);
    const loaded = parseAccepted(stored, bytes);
    if (loaded === null) {
      this.#reportDamage(`the record at log position ${position} fails its checksum`, key);
      throw new DhtError('DHT_ERR_DATA_DAMAGED', `the record at log position ${position} fails its checksum`);
    }
    this.#records.put(position, stored);
    return loaded;
  }

  /** The first register in key order, or the one behind `after`; null: there is none. */
  keyAfter(after: ObjectKey | null): ObjectKey | null {
    let next: ObjectKey | null = null;
    this.#state.index.walk({ first: 0, last: 2 ** 48 - 1 }, after, (key) => {
      next = key;
      return 'stop';
    });
    return next;
  }

  /** Reads everything of the register from the disk, past all caches. What is corrupt counts as such from then on. */
  async verify(key: ObjectKey, pause: () => Promise<void>): Promise<Verified> {
    const entry = this.#state.index.find(key);
    if (entry === null || entry.kind === 'none') return { bytes: 0, isSound: true };
    const { recordAt, recordBytes, bodyId } = entry;
    const isSame = (): boolean => {
      const now = this.#state.index.find(key);
      return now !== null && now.recordAt === recordAt && equalBallots(now.accepted, entry.accepted);
    };
    const stored = this.#log.holds(recordAt)
      ? await readTwice(() => this.#log.read(recordAt, recordBytes), pause)
      : null;
    const loaded = stored === null ? null : parseAccepted(stored, recordBytes);
    if (loaded === null) {
      if (!isSame()) return { bytes: recordBytes, isSound: true };
      this.#records.delete(recordAt);
      this.#reportDamage(`the record at log position ${recordAt} fails its checksum`, null);
      return { bytes: recordBytes, isSound: false };
    }
    if (loaded.record.kind !== 'object' || bodyId === null) return { bytes: recordBytes, isSound: true };
    const isSound = await this.#bodies.verify(key, loaded.record.body, pause);
    return { bytes: recordBytes + loaded.record.body.size, isSound: isSound || !isSame() };
  }

  /** The name of an accepted register, also when its record can't be read. */
  async nameOf(key: ObjectKey): Promise<string | null> {
    const head = this.head(key);
    if (head === null || head.kind === 'none') return null;
    const loaded = await this.load(key, head).catch(() => null);
    if (loaded !== null) return loaded.name;
    return this.#nameByWalk(key);
  }

  settled(key: ObjectKey): Promise<void> {
    return this.#options.resolveBeforeSync ? Promise.resolve() : this.#log.settled(key);
  }

  isSettled(key: ObjectKey): boolean {
    return this.#options.resolveBeforeSync || this.#log.isSettled(key);
  }

  flushed(): Promise<void> {
    return this.#options.resolveBeforeSync ? Promise.resolve() : this.#log.commit();
  }

  holdsBody(key: ObjectKey, bodyId: BodyId): boolean {
    return this.#bodies.locate(key, bodyId) !== null;
  }

  readBody(
    key: ObjectKey,
    bodyId: BodyId,
    offset: number,
    length: number,
  ): Promise<{ readonly bytes: Buffer; readonly size: number } | null> {
    return this.#bodies.read(key, bodyId, offset, length).catch(cannotRead);
  }

  scan(arc: RingArc, after: ObjectKey | null, limit: number): ReturnType<RegisterStore['scan']> {
    return this.#state.scan(arc, after, limit);
  }

  scanNames(...asked: Parameters<RegisterStore['scanNames']>): ReturnType<RegisterStore['scanNames']> {
    return this.#state.scanNames(...asked);
  }

  watermarkOf(arc: RingArc): Ballot {
    return this.#state.watermarkOf(arc);
  }

  digests(arcs: readonly RingArc[], page: number | null): Uint32Array {
    return this.#state.digests(arcs, page);
  }

  objectsIn(arcs: readonly RingArc[]): number {
    return this.#state.objectsIn(arcs);
  }

  noRoom(key: ObjectKey, source: ObjectSource): DhtError | null {
    return this.#budget.noRoom(key, source) ?? this.#space.noRoom(source);
  }

  /** What the index takes, and may take. */
  indexMemory(): IndexMemory {
    return this.#budget.view();
  }

  /** What is left of the volume. */
  spaceView(): SpaceView {
    return this.#space.view();
  }

  scanTombstones(arc: RingArc, after: ObjectKey | null, looks: number): ReturnType<RegisterStore['scanTombstones']> {
    return this.#state.scanTombstones(arc, after, looks);
  }

  /** Of the files here, but for bodies that are coming in. */
  diskBytes(): number {
    return (
      this.#log.bytes +
      this.#upkeep.report().checkpointBytes +
      this.#state.index.fileBytes +
      this.#space.view().ballastBytes
    );
  }

  totals(): StoreTotals {
    const { registers, objects, tombstones, bodyBytes } = this.#state.index;
    return { registers, objects, tombstones, bodyBytes, logBytes: this.#log.bytes };
  }

  /** What was corrupt in the log is repaired: a start from here on repeats none of it. */
  checkpointSoon(): void {
    this.#upkeep.checkpointSoon();
  }

  /** Reads the checkpoints back and replaces a corrupt one; false: there was one. */
  verifyCheckpoints(pause: () => Promise<void>): Promise<boolean> {
    return this.#upkeep.verify(pause);
  }

  /** Checkpoints and compaction, as they are now. */
  upkeep(): UpkeepReport {
    return this.#upkeep.report();
  }

  // ----------------------------------------------------------------------------------------------- registers: changes

  promise(
    key: ObjectKey,
    name: string,
    ballot: Ballot,
    staged: { readonly bodyId: BodyId; readonly bytes: Buffer } | null,
  ): Promise<void> {
    const record = { kind: 'promise', key, name, ballot, staged: staged?.bodyId ?? null } as const;
    if (!this.#ceiling.covers(ballot)) return this.#change(record, staged?.bytes ?? null, key);
    try {
      this.#apply(record, staged?.bytes ?? null, 'none');
    } catch (error) {
      return Promise.reject(error as Error);
    }
    this.#log.defer();
    return this.settled(key);
  }

  accept(key: ObjectKey, name: string, ballot: Ballot, record: ObjectRecord): Promise<void> {
    const bodyAt = record.kind === 'object' ? (this.#bodies.locate(key, record.body.bodyId)?.at ?? 0) : 0;
    return this.#change({ kind: 'accept', key, name, ballot, bodyAt, record }, null, key);
  }

  stage(key: ObjectKey, bodyId: BodyId, bytes: Buffer): Promise<void> {
    return this.#change({ kind: 'stage', key, bodyId }, bytes, key);
  }

  openBody(key: ObjectKey, bodyId: BodyId, check: BodyCheck): Promise<BodyWriter | 'busy'> {
    const refusal = this.#space.noRoom('replica');
    return refusal === null ? this.#bodies.openWriter(key, bodyId, check) : Promise.reject(refusal);
  }

  raiseWatermark(arc: RingArc, watermark: Ballot): Promise<void> {
    return this.#change({ kind: 'watermark', arc, watermark }, null, 'all');
  }

  release(entries: readonly { readonly key: ObjectKey; readonly accepted: Ballot }[]): Promise<void> {
    const keys = entries.filter(({ key, accepted }) => this.#state.isAcceptedAt(key, accepted)).map(({ key }) => key);
    return keys.length === 0 ? Promise.resolve() : this.#change({ kind: 'release', keys }, null, 'all');
  }

  async erase(entries: readonly { readonly key: ObjectKey; readonly ballot: Ballot }[]): Promise<number> {
    const erased = entries.filter(({ key, ballot }) => this.#state.isTombstoneAt(key, ballot));
    if (erased.length > 0) await this.#change({ kind: 'erase', entries: erased }, null, 'all');
    return erased.length;
  }

  // ------------------------------------------------------------------------------------------------------- node state

  get nodeId(): NodeId {
    return this.#identity.nodeId;
  }
  get incarnation(): number {
    return this.#identity.boot;
  }
  layout(): Layout | null {
    return this.#state.node.layout;
  }
  slot(): LayoutSlot {
    return this.#state.node.slot;
  }
  caught(): ReadonlySet<Position> {
    return this.#state.node.caught;
  }
  promisedFounder(): NodeId | null {
    return this.#state.node.promisedFounder;
  }
  remembered(peer: NodeId): { readonly boot: number; readonly position: number } | null {
    return this.#state.node.remembered(peer);
  }
  durablePosition(): number {
    return this.#log.durablePosition;
  }
  appendedPosition(): number {
    return this.#log.appendedPosition;
  }

  adoptLayout(layout: Layout, discards: readonly RingArc[]): Promise<void> {
    return this.#change({ kind: 'adopt-layout', layout, discards }, null, 'all');
  }
  saveSlot(slot: LayoutSlot): Promise<void> {
    return this.#change({ kind: 'slot', slot }, null, 'none');
  }
  saveCaught(epoch: Epoch, arcEnds: ReadonlySet<Position>): Promise<void> {
    return this.#change({ kind: 'caught', epoch, arcEnds: [...arcEnds] }, null, 'none');
  }
  savePromisedFounder(founder: NodeId): Promise<void> {
    return this.#change({ kind: 'promised-founder', founder }, null, 'none');
  }
  abandonLayout(clusterId: ClusterId): Promise<void> {
    return this.#change({ kind: 'abandon-layout', clusterId }, null, 'none');
  }
  remember(peer: NodeId, boot: number, position: number): void {
    if (this.#state.node.remember(peer, boot, position)) this.#unwrittenPeers.add(peer);
  }

  // ----------------------------------------------------------------------------------------------------------- inside

  /** Appends and applies in one step; rejects, with nothing changed, what can't be stored. */
  #change(record: LogRecord, body: Buffer | null, changes: ObjectKey | 'all' | 'none'): Promise<void> {
    try {
      this.#apply(record, body, changes);
    } catch (error) {
      return Promise.reject(error as Error);
    }
    const done = this.#log.commit();
    this.#bodies.unlinkUnnamed(this.#options.unlinkBeforeSync ? Promise.resolve() : done);
    return this.#options.resolveBeforeSync ? Promise.resolve() : done;
  }

  /** Throws, with nothing changed. The record is in the batch that fills. */
  #apply(record: LogRecord, body: Buffer | null, changes: ObjectKey | 'all' | 'none'): void {
    const refusal = this.#log.failure ?? this.#refusalOf(record, body);
    if (refusal !== null) throw refusal;
    checkBounds(record);
    const at = this.#log.append(record, body, changes);
    this.#state.apply(record, at, body?.length ?? 0, this.#deps.clock.monotonicNow());
    this.#budget.changed();
    if (record.kind === 'accept') this.#records.put(at.recordAt, this.#log.justAppended(at));
    if (body !== null) this.#bodies.remember(at.bodyAt, body);
  }

  /** Where the record of the head is now: it may have been moved since, or, when it was replaced, be gone. */
  #recordOf(key: ObjectKey, head: RegisterHead): RecordLocation {
    const entry = this.#state.index.find(key);
    if (entry === null || !equalBallots(entry.accepted, head.accepted)) return head.recordAt as RecordLocation;
    return { position: entry.recordAt, bytes: entry.recordBytes };
  }

  /**
   * A read-only volume takes no bodies, and an index without memory no new registers. While the log waits for space it
   * takes only what the membership can't do without.
   */
  #refusalOf(record: LogRecord, body: Buffer | null): DhtError | null {
    if (record.kind !== 'promise' && record.kind !== 'accept' && record.kind !== 'stage') return null;
    if (this.#space.isStalled) return new DhtError('DHT_ERR_DISK_FULL', 'the volume has no room even for the log');
    return (body === null ? null : this.#space.noRoom('replica')) ?? this.#budget.noRoom(record.key, 'replica');
  }

  /** A few names at a time: each has to be hashed. */
  async #nameByWalk(key: ObjectKey): Promise<string | null> {
    let name: string | null = null;
    let isFound = false;
    for (let isLast = false; !isFound && !isLast;) {
      let left = NAMES_AT_ONCE;
      const from = name === null ? null : { name, isInclusive: false };
      const ended = this.#state.names.walk('', from, (entry) => {
        name = entry.name;
        isFound = entry.key === key;
        return isFound || --left === 0 ? 'stop' : 'go-on';
      });
      isLast = ended === 'end';
      if (!isFound && !isLast)
        await new Promise<void>((resolve) => {
          this.#deps.clock.after(0, resolve);
        });
    }
    return isFound ? name : null;
  }

  #appendPeers(): void {
    for (const peer of this.#unwrittenPeers) {
      const known = this.#state.node.remembered(peer);
      if (known !== null)
        this.#log.append({ kind: 'remember', peer, boot: known.boot, position: known.position }, null, 'none');
    }
    this.#unwrittenPeers.clear();
  }

  #appendCeiling(ballot: Ballot | null): void {
    if (ballot !== null) this.#apply({ kind: 'ceiling', ballot }, null, 'none');
  }

  #reportDamage(detail: string, key: ObjectKey | null): void {
    this.#deps.log.error('stored bytes fail their checksum', { detail });
    this.#deps.onDamage(detail, key);
  }
}

/** What the log could write but recovery or the index couldn't take. */
function checkBounds(record: LogRecord): void {
  if (record.kind !== 'promise' && record.kind !== 'accept') return;
  if (Buffer.byteLength(record.name) > NAME_BYTES_MAX) throw new RangeError('the name is too long');
  if (record.ballot.epoch > EPOCH_MAX) throw new RangeError(`epoch ${record.ballot.epoch}`);
  if (record.kind !== 'accept' || record.record.kind !== 'object') return;
  const { contentType, meta } = record.record;
  // Records of early versions may come from others: what can be read is taken.
  const isReadable =
    Buffer.byteLength(contentType) <= 2 * CONTENT_TYPE_BYTES_MAX &&
    meta.every((pair) => pair.every((text) => Buffer.byteLength(text) <= META_BYTES_MAX));
  if (!isReadable)
    throw new DhtError(
      'DHT_ERR_REQUEST_INVALID',
      'the Content-Type or the meta of the object is too long to be read back',
    );
}
