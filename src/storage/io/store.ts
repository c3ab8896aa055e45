/**
 * Interfaces of the local store. It holds one Paxos register (promised ballot, accepted ballot and value) per key. A
 * key is the hash of an object name, and keys are grouped into hash buckets (unrelated to S3 buckets). Each bucket has
 * a watermark: a ballot that counts as promised for all of its keys. A record is an object's metadata, and a body is
 * its data.
 *
 * A change to a held key is applied to the index *immediately*, so a handler can check and update in one synchronous
 * step. The method resolves once the change is fsynced, and a handler must reply only after that (R1). Reads use
 * `whenDurable` to wait for earlier changes to the key.
 *
 * A change rejected with DHT_ERR_DISK_FULL or DHT_ERR_OVERLOADED had no effect. A closed store rejects with
 * DHT_ERR_NOT_READY. Any other rejection is a disk failure and the process exits, because the on-disk state is unknown
 * after a failed fsync.
 *
 * Source: protocol#registers, protocol#log; [FsyncFailures] "Can applications recover from fsync failures?".
 */
import type { CodedSize } from '../../common/domain/bodies/body-limits.ts';
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { BodyAlgorithm } from '../../common/domain/bodies/digests.ts';
import type { ShardId } from '../../common/domain/bodies/erasure-code.ts';
import type { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { BodyId, ClusterId, Epoch, NodeId } from '../../common/domain/ids.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { Layout, LayoutSlot } from '../../common/domain/cluster/layout.ts';
import type { ObjectKey, Position, TokenRange } from '../../common/domain/cluster/ring-position.ts';
import type { ListedLocation, ObjectRecord, RecordBody } from '../../common/domain/registers/stored-object.ts';

/** What a scan does at a lost part of the index. Only scans for work and tombstones skip it by default. */
export type GapHandling = 'reject' | 'skip';

export type { TokenRange };

/** Immutable snapshot of a register's index entry. */
export interface RegisterSummary {
  readonly promised: Ballot;
  /** ZERO_BALLOT if nothing has been accepted. */
  readonly accepted: Ballot;
  /** Version of the accepted record. */
  readonly version: Ballot;
  readonly kind: 'none' | 'object' | 'tombstone';
  /** Body of the accepted record. */
  readonly bodyId: BodyId | null;
  /** Of the whole body, even if this node stores a shard. */
  readonly size: number;
  /** The k of the body, or 1 if it is not coded. */
  readonly dataShards: number;
  /** The flags of the accepted record (see LiveRecord). False unless `kind` is `object`. */
  readonly hasWork: boolean;
  readonly isHidden: boolean;
  /** Location of the record in the log. Opaque outside the store. */
  readonly recordLocation: unknown;
}

export interface ScanEntry extends RegisterSummary {
  readonly key: ObjectKey;
}

export interface ScanPage {
  readonly entries: readonly ScanEntry[];
  readonly isLast: boolean;
}

export interface LoadedRecord {
  readonly name: string;
  readonly record: ObjectRecord;
}

/**
 * How `finish` validates a body. Checking the size is enough if the sender has just hashed the body, because each chunk
 * has a checksum. Data read from another node's disk needs its digest checked. A `partial` copy is stored as a
 * corrupt file, and is never resumed. Nor is a rebuilt `shard`, which the caller must verify, because the body's
 * digest says nothing about one shard. `upload` is like `size`, but the body's log record becomes durable only with
 * its pin or accept. `single-chunk` is like `upload`, but saves a disk operation if `finish` is called right after the
 * only `append`.
 */
export type BodyCheck = 'size' | 'upload' | 'single-chunk' | BodyAlgorithm | 'partial' | 'shard';

/** Describes a complete file. `size` and `digest` are those of the whole body, even for a shard. */
export interface BodyContent {
  readonly size: number;
  readonly digest: string;
  readonly shard?: ShardId | undefined;
}

export interface BodyBytes {
  readonly bytes: Buffer;
  /** Bytes that this node stores: the whole body, or one shard. */
  readonly size: number;
  /** Absent for a full copy, and for a file whose shard number neither its footer nor the index can tell. */
  readonly shard?: ShardId | undefined;
  /** The bytes are from a set-aside file or another link's, and so do not make this node a replica. */
  readonly isMisplaced?: true;
}

/** The bytes that remain of a chunk that cannot be verified. They may be fewer than the chunk's length. */
export interface DamagedChunk {
  readonly bytes: Buffer;
  /** The stored checksum. Null if it is lost, so that the bytes may be right and only the body's digest can tell. */
  readonly checksum: number | null;
  /** If `checksum` is null, up to three values from the damaged trailer, of which any or none may be the checksum. */
  readonly recoveredChecksums: readonly number[];
  /** See `BodyBytes.shard`. */
  readonly shard?: ShardId | undefined;
}

export type BodyIdentity = Pick<RecordBody, 'bodyId' | 'size' | 'digest' | 'dataShards'>;

/** Writes one large body. Unusable after `finish` or `abort`. */
export interface BodyWriter {
  /** Bytes written so far. Initially non-zero when resuming an interrupted transfer. */
  readonly length: number;
  /**
   * Appends a chunk, which must be CHUNK_BYTES long unless it is the last. Resolves once it and all earlier chunks are
   * written, after which the buffer may be reused. Appends may be pipelined.
   *
   * @param damage - For a damaged chunk of a partial copy, which must never pass verification.
   */
  append(bytes: Buffer, damage?: Pick<DamagedChunk, 'checksum'>): Promise<void>;
  /**
   * Validates the body, fsyncs its file and logs it as staged (stored but not yet referenced by a record). Resolves to
   * `stored` on success. On `mismatch` the file is deleted. A shard must be `getShardSize(size, k)` bytes long.
   *
   * @param scheduleSync - Called once the whole file is written. By default, the file is synced at once.
   */
  finish(expected: BodyContent, scheduleSync?: SyncScheduler): Promise<'stored' | 'mismatch'>;
  /** Aborts the write. With `keep`, the partial file can be resumed until STAGING_TTL_MS expires. */
  abort(keep: 'keep' | 'drop'): Promise<void>;
}

/** Must call `sync` once, and settle like it. The log record follows. */
export type SyncScheduler = (sync: () => Promise<void>) => Promise<void>;

/**
 * Origin of a write. As capacity runs out, client writes are rejected before replication is. `frees-space` is any step
 * of a delete, abort or revocation. It may use the disk space that the other two must leave free.
 */
export type WriteOrigin = 'client' | 'replica' | 'frees-space';

/**
 * `missing`: this node has no file of the source body, so the new body must be downloaded instead. `busy`: the
 * new body is being written, linked or removed.
 */
export type LinkOutcome = 'stored' | 'missing' | 'busy';

/** A staged body or an orphaned file. */
export interface UnreferencedBody {
  readonly bodyId: BodyId;
  /** The register that it was stored for. Null for an orphan, and for a staged body loaded from a checkpoint. */
  readonly key: ObjectKey | null;
}

/**
 * A shard that no local record references, but that a Paxos round may have counted (erasure-coding/writes.md#c3), or a
 * replaced record of any kind, with its body (erasure-coding/recovery.md#c9).
 */
export interface ShardPin {
  readonly key: ObjectKey;
  readonly name: string;
  readonly bodyId: BodyId;
  /** Absent if the pin holds a full copy, or only a record. */
  readonly shard?: ShardId | undefined;
  /** Whether a local record has referenced the shard, as opposed to only a PREPARE. */
  readonly wasAccepted: boolean;
  /** The ballot of the pinned record, if any. For a shard that was never accepted, that of its last PREPARE. */
  readonly ballot: Ballot;
  /** When the shard was last pinned. Reset by a restart. */
  readonly pinnedAt: MonotonicMs;
}

export interface PinnedRecord {
  readonly name: string;
  readonly ballot: Ballot;
  readonly record: ObjectRecord | null;
}

/** `unpin` leaves an ordinary staged body, and `retain` one that neither expires nor is evicted. */
export type PinRelease = 'delete' | 'unpin' | 'retain';

export interface TombstoneEntry {
  readonly key: ObjectKey;
  readonly accepted: Ballot;
  /** The ballot of the original delete. */
  readonly version: Ballot;
}

export interface KeyBallot {
  readonly key: ObjectKey;
  readonly ballot: Ballot;
}

export interface TombstonePage {
  readonly entries: readonly TombstoneEntry[];
  readonly promises: readonly KeyBallot[];
  readonly next: ObjectKey | null;
}

export interface StoreTotals {
  /** Objects, tombstones and promise-only registers in the index. */
  readonly registers: number;
  /** Promise-only registers. */
  readonly emptyRegisters: number;
  /** Excludes hidden records. */
  readonly objects: number;
  readonly tombstones: number;
  readonly registersWithWork: number;
  /**
   * Total size of live bodies, or of one shard if they are coded. Each hard link counts in full, because a transfer to
   * another node copies it.
   */
  readonly bodyBytes: number;
  /**
   * Indexed by k: the live coded bodies and their whole size. Index 1 has the full copies that a code would divide,
   * which are those in files and the larger inline ones, except at the system position.
   */
  readonly fileBodies: readonly { readonly count: number; readonly bytes: number }[];
  /** Live coded bodies whose local shard is missing or known to be corrupt. */
  readonly missingShards: number;
  readonly pinnedShards: number;
  readonly pinnedBytes: number;
  readonly logBytes: number;
}

/** A register in a listing. Tombstones are included so that they can hide an older object on another replica. */
export interface NamedEntry extends ListedLocation {
  readonly name: string;
  /** When replicas are merged, the highest accepted ballot wins. */
  readonly accepted: Ballot;
  /** The record's version, from which ETag and Last-Modified are derived. */
  readonly version: Ballot;
  readonly kind: 'object' | 'tombstone';
  readonly size: number;
  /** The flags of the record (see LiveRecord). False for a tombstone. */
  readonly hasWork: boolean;
  readonly isHidden: boolean;
}

export interface NamedPage {
  readonly entries: readonly NamedEntry[];
  readonly isLast: boolean;
}

/** The names that start with `prefix` and lie within both bounds. Null means no bound. */
export interface NameInterval {
  readonly prefix: string;
  readonly from: { readonly name: string; readonly isInclusive: boolean } | null;
  /** Inclusive. */
  readonly until: string | null;
}

export interface NameWalk extends NameInterval {
  /** The walk stops once it has done this much work. Decoding a name costs 1, and skipping one a fraction of that. */
  readonly budget: number;
  readonly includesHidden: boolean;
  /**
   * If set, it is called instead of `visit` for tombstones and, unless `includesHidden`, for hidden records. It gets
   * the ring position, scaled to 48 bits, and the two 32-bit words of the digest of the key and accepted ballot.
   */
  readonly onSkip: ((position: number, high: number, low: number) => void) | null;
  /** `skipPrefix` must be a prefix of the entry's name. The walk continues after the names that start with it. */
  readonly visit: (entry: NamedEntry) => 'continue' | 'stop' | { readonly skipPrefix: string };
}

export interface NameWalkResult {
  /** The last name passed, which may have no register. Null if the walk reached the end of the interval. */
  readonly stoppedAt: string | null;
  readonly cost: number;
}

/** The parts of a store that the simulator also implements in memory. A caller picks those that it needs. */
export interface Store {
  readonly registers: RegisterStore;
  readonly scanner: RegisterScanner;
  readonly bodies: BodyStore;
  readonly bodyRepair: BodyRepairStore;
  readonly pins: PinStore;
  readonly node: NodeStateStore;
  readonly admission: WriteAdmission;
  totals(): StoreTotals;
}

/** Reads and changes the registers of given keys. */
export interface RegisterStore {
  /**
   * Loads the index entries of the keys, calls `run`, and keeps them in memory until its result has settled. If nothing
   * must be read from disk, `run` is called synchronously. Holds may nest, and are not locks.
   *
   * A synchronous method that reads a key's entry requires a hold. An asynchronous one takes its own, so its change is
   * applied at once only if the caller has one.
   *
   * @throws DhtError if an entry cannot be read. The register's state is then unknown.
   */
  hold<T>(keys: ObjectKey | readonly ObjectKey[], run: () => T | Promise<T>): Promise<T>;
  /** `getSummary` within a hold. The register may change before the caller resumes. */
  readSummary(key: ObjectKey): Promise<RegisterSummary | null>;
  /** Returns the register's metadata without reading its record, or null if this node has no register for the key. */
  getSummary(key: ObjectKey): RegisterSummary | null;
  /** Returns the watermark of the key's bucket. */
  watermark(key: ObjectKey): Ballot;
  /** Upper bound on the promises, for any key, that may have been lost in a crash. ZERO_BALLOT if none were lost. */
  readonly recoveredPromiseCeiling: Ballot;
  /**
   * Loads the record that `summary` describes, from the cache or with one positioned read. Returns null if nothing is
   * accepted, or if `summary` is so stale that its log segment has been removed.
   *
   * @throws DHT_ERR_DATA_DAMAGED if the record is corrupt. Reporting it as absent would lose an acknowledged write.
   */
  load(key: ObjectKey, summary: RegisterSummary): Promise<LoadedRecord | null>;
  /**
   * Loads listed records, without their operation histories and chunk checksums. Unlike `load`, it needs no lookup of a
   * key, which is a random read, and it reads neighboring records together. If compaction has since removed a listed
   * location, returns the register's current record, which may be another version. Never rejects.
   *
   * @returns One result for each entry. It is null if the entry is, or if the record cannot be read.
   */
  loadListed(entries: readonly (ListedLocation | null)[]): Promise<(ObjectRecord | null)[]>;
  /** Returns the name of an accepted register, even if its record is corrupt. */
  findName(key: ObjectKey): Promise<string | null>;
  /**
   * Resolves when all changes to the key so far are durable, except promises whose logging is deferred (see `promise`).
   */
  whenDurable(key: ObjectKey): Promise<void>;
  isKeyDurable(key: ObjectKey): boolean;
  /** Whether the log is blocked on disk space, so that pending changes may never become durable. */
  readonly isLogStalled: boolean;
  /** Resolves when all changes so far are durable. For replies that cover many registers. */
  waitForFlush(): Promise<void>;

  /**
   * Raises the promised ballot. Resolves once the promise would survive a crash and the key's accepted record is
   * durable.
   *
   * The store periodically persists an upper bound on its promises (promise-ceiling.ts). A promise below that bound
   * resolves without waiting for the log. The promise and its body are still logged before any later change to the key.
   *
   * @param staged - A body to log in the same batch. The store takes ownership of its buffer.
   */
  promise(
    key: ObjectKey,
    name: string,
    ballot: Ballot,
    staged: { readonly bodyId: BodyId; readonly bytes: Buffer } | null,
    origin?: WriteOrigin,
  ): Promise<void>;
  /**
   * Accepts the record, setting `promised` and `accepted` to the ballot. Requires `isBodyStored` (R6).
   *
   * @param joinsNextCommit - Gives another change, or a read of the key, up to 50 ms to start the fsync.
   */
  accept(
    key: ObjectKey,
    name: string,
    ballot: Ballot,
    record: ObjectRecord,
    origin?: WriteOrigin,
    joinsNextCommit?: boolean,
  ): Promise<void>;

  /** Calls `listener` whenever a record gains `hasWork`. Returns a function that unsubscribes. */
  subscribeToWork(listener: () => void): () => void;
  /**
   * Purges each tombstone whose promised and accepted ballots both still equal the given ballot, and atomically raises
   * its bucket's watermark to that ballot (R13). Does the same for an empty register without pins whose promise still
   * equals the ballot. Resolves to the number purged.
   */
  purgeTombstones(entries: readonly KeyBallot[]): Promise<number>;

  /** Returns the highest watermark among the buckets that overlap the token range. */
  getRangeWatermark(range: TokenRange): Ballot;
  /**
   * Raises the watermark of the buckets that overlap the token range. Used when streaming a range to this node (R11).
   */
  raiseWatermark(range: TokenRange, watermark: Ballot): Promise<void>;
  /**
   * Copies the key's record out of the log if it is corrupt, so that dropping the register destroys none of its bytes.
   *
   * @returns False if that failed or is unknown, for example on a full disk. Never rejects.
   */
  setAsideIfCorrupt(key: ObjectKey): Promise<boolean>;
  /** Drops registers that this node no longer replicates (R15), skipping any whose `accepted` has changed. */
  dropRegisters(entries: readonly { readonly key: ObjectKey; readonly accepted: Ballot }[]): Promise<void>;
}

/** Reads many registers from the index, by token range or by name. */
export interface RegisterScanner {
  /**
   * Returns up to `limit` registers of the token range after the cursor, clockwise from `range.from`. A page is not a
   * snapshot: each entry was current at some time during the call, and no key that existed throughout is missed.
   *
   * @throws DhtError if the index cannot be read.
   */
  scan(range: TokenRange, after: ObjectKey | null, limit: number, gaps?: GapHandling): Promise<ScanPage>;
  /**
   * Returns up to `limit` accepted registers whose names start with `prefix`, in UTF-8 byte order, beginning at `from`.
   * Includes hidden records. Not a snapshot: see `walkNames`.
   */
  scanNames(
    prefix: string,
    from: { readonly name: string; readonly isInclusive: boolean } | null,
    limit: number,
  ): Promise<NamedPage>;
  /**
   * Visits the accepted registers of an interval in UTF-8 byte order. The callbacks must not use the store. Each entry
   * has a value that it had at some time during the walk, and no register that existed throughout is missed.
   *
   * @throws DhtError if the index cannot be read.
   */
  walkNames(walk: NameWalk): Promise<NameWalkResult>;
  /**
   * Returns up to `limit` registers whose accepted record has `hasWork` set, in UTF-8 byte order, after `afterName`.
   * The cost does not depend on the number of other registers.
   */
  scanWork(afterName: string | null, limit: number): Promise<NamedPage>;

  /**
   * Returns the tombstones and the promises of empty registers among the next `maxScanned` registers of the token
   * range. `next` is the cursor for the following call, or null at the end.
   */
  scanTombstones(range: TokenRange, after: ObjectKey | null, maxScanned: number): Promise<TombstonePage>;

  /**
   * Returns hash tree digests (hash-tree.ts) of non-overlapping token ranges. A page is an inner tree node that covers
   * a group of buckets. If `page` is null, there is one digest per page; otherwise there is one per bucket of that
   * page. Each digest is DIGEST_WORDS words long. Equal digests imply equal accepted ballots.
   * A bucket that the ranges cover only partly is read like a `scan`.
   */
  digests(ranges: readonly TokenRange[], page: number | null): Promise<Uint32Array>;
  /** Excludes tombstones and hidden records. Reads the index where a range covers only part of a bucket. */
  countObjects(ranges: readonly TokenRange[]): Promise<number>;
}

/** Stores and reads the bodies of objects. A healthy PUT or GET needs no `BodyRepairStore`. */
export interface BodyStore {
  /**
   * Stores an unreferenced body until STAGING_TTL_MS expires, unless the key's accepted record already has a copy. The
   * store takes ownership of the buffer.
   */
  stage(key: ObjectKey, bodyId: BodyId, bytes: Buffer, origin?: WriteOrigin): Promise<void>;
  /**
   * Stages a large body of `sourceKey` for `key` as a hard link, and resolves once that is durable. The two bodies are
   * then independent: either can be dropped without affecting the other. Repeating the call is harmless. If the file
   * system refuses the link, the data is copied instead. The link to an inline shard becomes durable only with its
   * pin or accept.
   *
   * @param newBodyId - Derived from `sourceBodyId` with `deriveLinkId`.
   * @throws DhtError if the node is out of capacity or the file operation fails. Nothing is staged in that case.
   */
  linkBody(
    key: ObjectKey,
    sourceKey: ObjectKey,
    sourceBodyId: BodyId,
    newBodyId: BodyId,
    origin?: WriteOrigin,
  ): Promise<LinkOutcome>;
  /** Returns whether `readBody` would be served from memory. */
  isBodyCached(key: ObjectKey, bodyId: BodyId): boolean;
  /**
   * Drops a staged body without waiting for its TTL. Does nothing if the body is not staged, or the key's accepted
   * record references it. A pinned shard is dropped when that pin is released. Never rejected for lack of capacity.
   */
  discardBody(key: ObjectKey, bodyId: BodyId): Promise<void>;
  /**
   * Starts or resumes writing a large body. The body counts as stored only once `finish` resolves with `stored`.
   * Returns `busy` if another writer has the body open.
   *
   * @param coded - Set if the writer gets a whole shard of this body, which may then be inline.
   * @throws DHT_ERR_DISK_FULL if the volume is out of space.
   */
  openBody(
    key: ObjectKey,
    bodyId: BodyId,
    check: BodyCheck,
    origin?: WriteOrigin,
    coded?: CodedSize,
  ): Promise<BodyWriter | 'busy'>;
  /**
   * Returns whether the body is staged, or stored for the accepted record, and is not known to be corrupt. Await
   * `whenDurable` for durability. For the body of a record that is not accepted yet, use `isBodyStored`.
   * A shard whose number differs from this node's slot counts as absent, but stays readable.
   * Await `confirmBody` before another node or a deletion relies on the result.
   */
  hasBody(key: ObjectKey, bodyId: BodyId): boolean;
  /**
   * Checks that the body's file exists, unless it has been seen since the start. If not, `hasBody` becomes false (R17).
   *
   * @returns Null if there is nothing to check.
   * @throws DhtError if the check fails, so that the file may or may not exist.
   */
  confirmBody(key: ObjectKey, bodyId: BodyId): Promise<void> | null;
  /**
   * Reads and verifies bytes [offset, offset + length) of a body. Returns null if those bytes are missing or corrupt.
   * The other chunks of a corrupt file stay readable, although `hasBody` is false.
   * A large body that is replaced during a download stays readable as long as the download keeps reading it.
   *
   * For a coded body, offsets and sizes are those of the shard file.
   *
   * @param size - The file's size. With it, a file that no record references yet is read too, as after a rebuilt log.
   */
  readBody(key: ObjectKey, bodyId: BodyId, offset: number, length: number, size?: number): Promise<BodyBytes | null>;
  /** Like `readBody`, for a caller that holds the key until the result has settled. */
  readHeldBody: BodyStore['readBody'];
  /** Keeps a body's file readable for a read that has to wait, even if the body is replaced meanwhile. Does no I/O. */
  expectBodyRead(bodyId: BodyId): void;
  /** If false, `BodyRepairStore.listDisplacedShards` would return none. Does no I/O. */
  mayHaveDisplacedShards(bodyId: BodyId): boolean;
}

/** Finds damaged and displaced bodies, and reads or links what remains of them. */
export interface BodyRepairStore {
  /** Describes a stored body without its record. Returns null if the body is not stored or is corrupt. */
  describeBody(key: ObjectKey, bodyId: BodyId): Promise<RecordBody | null>;
  /** Returns whether the body is staged, or stored for the accepted record, but is known to be corrupt. */
  hasPartialBody(key: ObjectKey, bodyId: BodyId): boolean;
  /** Whether a record at the key's ring position, such as a version, has a missing, damaged or unconfirmed body. */
  hasDamagedVersion(key: ObjectKey): Promise<boolean>;
  /**
   * Returns false only if `hasBody` holds for every accepted record. Takes constant time.
   *
   * @param areSlotsChecked - The caller has checked every shard in the current layout. Otherwise any may be misplaced.
   */
  mayLackBodies(areSlotsChecked?: boolean): boolean;
  /**
   * Scans up to `maxScanned` registers for the keys that may fail `hasBody`, or whose body needs more shards than there
   * are members. `next` is the cursor, or null at the end of the index. Like a `scan` that skips gaps.
   */
  scanSuspectBodies(
    after: ObjectKey | null,
    maxScanned: number,
  ): Promise<{ readonly keys: readonly ObjectKey[]; readonly next: ObjectKey | null }>;
  /** Returns the numbers of the body's shards that this node has kept when it replaced their file (C8). */
  listDisplacedShards(bodyId: BodyId): Promise<readonly number[]>;
  /** Like `readBody`, for one of those shards. */
  readDisplacedShard(
    bodyId: BodyId,
    index: number,
    size: number,
    offset: number,
    length: number,
  ): Promise<BodyBytes | null>;
  /** Like `readDamagedChunk`, for one of those shards. */
  readDamagedDisplacedChunk(...args: Parameters<BodyRepairStore['readDisplacedShard']>): Promise<DamagedChunk | null>;
  /** Makes the next read of a stored body reopen its file. */
  invalidateBodyHandle(key: ObjectKey, bodyId: BodyId): void;
  /** Marks a shard file whose CRCs match, but whose bytes are wrong. It is unreadable until it is replaced. */
  markWrongShard(key: ObjectKey, bodyId: BodyId): void;
  /** Reads one chunk without verifying it. Returns null if this node has no copy of the body. */
  readDamagedChunk(key: ObjectKey, bodyId: BodyId, offset: number, length: number): Promise<DamagedChunk | null>;
  /**
   * Stores a large body as a hard link to an intact local file with the same link prefix, digest and shard, such as
   * another version's. Atomically replaces a corrupt file.
   * Resolves once that is durable, or to false if there is no such file
   * or it cannot be linked, or to `busy` if the body's file is being written or replaced, or there is no space
   * to link a shard. Never rejects.
   *
   * @param sources - `all` includes the inline shards. Finding one costs more than a rebuild.
   */
  linkIdenticalBody(
    key: ObjectKey,
    body: BodyIdentity,
    origin?: WriteOrigin,
    sources?: 'files' | 'all',
  ): Promise<boolean | 'busy'>;
  /** If this node has no file of a lost body, links to a corrupt file of the same data, if any. Never rejects. */
  linkPartialBody(key: ObjectKey, body: BodyIdentity, origin?: WriteOrigin): Promise<void>;
}

/** See `ShardPin`. */
export interface PinStore {
  /**
   * Pins this node's shard of a body, so that only `releasePin` can remove it (C1, C3). Accepting a record that
   * references the shard ends the pin, and accepting another in its place pins the shard again.
   *
   * @returns Null if this node lacks its intact shard or has too many pins. Otherwise a promise that resolves once the
   *   pin and every earlier promise are durable.
   */
  pinShard(key: ObjectKey, name: string, bodyId: BodyId): Promise<void> | null;
  /** Returns the pins, oldest first. The iterator stays valid while pins change. */
  listPins(): Iterable<ShardPin>;
  /** Returns the same object until the shard is pinned again or its pin ends. */
  getPin(bodyId: BodyId): ShardPin | null;
  /** Returns the name of a register that has a pinned shard, or null. */
  getPinnedName(key: ObjectKey): string | null;
  /**
   * Returns the newest pinned record of the key whose ballot is below the given one (C9), or null if there is none.
   * `record` is null if it is corrupt. Its body can be read like a staged one.
   *
   * @throws DhtError if a read fails but the record may be intact.
   */
  loadPinnedRecord(key: ObjectKey, below: Ballot, bound?: 'inclusive'): Promise<PinnedRecord | null>;
  /** Ends a pin, if it exists. For a shard, the caller must check C4 in the same synchronous step. */
  releasePin(key: ObjectKey, bodyId: BodyId, release: PinRelease): Promise<void>;
  /** The number of pins at which `pinShard` refuses new ones. */
  readonly pinsMax: number;
  /** Sets the function that is called in the middle of a change that adds a pin. It must not use the store. */
  setPinListener(listener: () => void): void;
}

export interface WriteAdmission {
  /**
   * Returns an error if there is too little disk space for a write of this key from `source`, otherwise
   * null. Callers need not check before a promise, a delete, or an accept whose body is already stored.
   *
   * The store also enforces the limits of a change's `origin` (by default `replica`), rejecting without side effects.
   * `openBody`, `linkBody`, `stage` and `promise` with a body are rejected when the volume is nearly full. Any change
   * is rejected while the log is blocked on disk space.
   */
  checkCapacity(source: WriteOrigin): DhtError | null;
}

/** Returns whether a record with this body may be accepted (R6). An empty body needs no staging. */
export function isBodyStored(bodies: Pick<BodyStore, 'hasBody'>, key: ObjectKey, body: RecordBody): boolean {
  return body.size === 0 || bodies.hasBody(key, body.bodyId);
}

/** Durable node state other than registers. Changes apply immediately and resolve when durable. */
export interface NodeStateStore {
  readonly nodeId: NodeId;
  /** The boot count, incremented and fsynced before the store opens. */
  readonly bootCount: number;
  /** Whether the cluster may still have objects that src/upgrade/objects must migrate. Survives restarts. */
  readonly hasOlderObjects: boolean;
  /** Records that the migration is complete. Rejects on a disk error, and may then be retried. */
  clearOlderObjects(): Promise<void>;
  layout(): Layout | null;
  getLayoutSlot(): LayoutSlot;
  /** Returns the end tokens of the ranges that this node has finished streaming in the current epoch. */
  caughtUpRanges(): ReadonlySet<Position>;
  promisedBootstrapNode(): NodeId | null;
  /** Returns the highest boot count and durable log position seen from a peer, to detect a disk rollback (R16). */
  getPeerPosition(peer: NodeId): { readonly bootCount: number; readonly position: number } | null;

  /**
   * Adopts a newer layout and atomically drops the registers in `discards` (L10; R14). A bucket's watermark is cleared
   * only if the discarded ranges cover the entire bucket. Also resets the `LayoutSlot` and `caughtUpRanges`.
   */
  adoptLayout(layout: Layout, discards: readonly TokenRange[]): Promise<void>;
  saveLayoutPaxosState(slot: LayoutSlot): Promise<void>;
  saveCaughtUpRanges(epoch: Epoch, rangeEnds: ReadonlySet<Position>): Promise<void>;
  savePromisedBootstrapNode(bootstrapNode: NodeId): Promise<void>;
  /** Records a peer's position. Persisted with the next batch, without forcing a commit. */
  recordPeerPosition(peer: NodeId, bootCount: number, position: number): void;
  /** Abandons an empty single-node cluster, clearing the layout and this node's vote for a bootstrap node. */
  abandonLayout(clusterId: ClusterId): Promise<void>;
  /** Returns the durable log position, which increases monotonically. */
  durablePosition(): number;
  /** Returns the log position including changes that are not yet durable. Every register change advances it. */
  appendedPosition(): number;
  /** The durable log position found by recovery at startup. */
  readonly recoveredPosition: number;
}

/** Confirms the bodies of the keys' accepted records, one at a time. See `BodyStore.confirmBody`. */
export async function confirmAcceptedBodies(
  store: Pick<Store, 'registers' | 'bodies'>,
  entries: readonly { readonly key: ObjectKey }[],
): Promise<void> {
  for (const { key } of entries) {
    await store.registers.hold(key, async () => {
      const bodyId = store.registers.getSummary(key)?.bodyId ?? null;
      if (bodyId !== null) await store.bodies.confirmBody(key, bodyId);
    });
  }
}
