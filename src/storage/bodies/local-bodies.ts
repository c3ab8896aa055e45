/**
 * Locates, reads and deletes the object bodies stored on this node. Small bodies are inline in the write-ahead log, and
 * large bodies have their own files. StoreState alone determines whether a body is stored.
 *
 * Damage goes to `DamageMarks`. The object's metadata is kept and the node keeps running. A rebuilt file also replaces
 * the other links of the corrupt one.
 *
 * Unless stated otherwise, the caller must hold the keys that it passes until the call settles.
 *
 * Source: protocol#reads, protocol#body-files, R6, R7.
 */
import { LRUCache } from 'lru-cache';
import { freeBody } from '../../common/domain/bodies/body-memory.ts';
import { getShardSize, isSameShard, type ShardId } from '../../common/domain/bodies/erasure-code.ts';
import type { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import { MAX_INLINE_BODY_BYTES } from '../../common/domain/limits.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { RecordBody } from '../../common/domain/registers/stored-object.ts';
import { BodyHasher, matchesDigest } from '../../common/encoding/body-digest.ts';
import { copyToPooledBuffer } from '../../common/encoding/bytes.ts';
import { LogCache } from '../log/log-cache.ts';
import { BodyFiles, type BodyFilesDeps, type BodyWriteRequest } from './body-files.ts';
import { listLinkIds } from './body-format.ts';
import type { BodyRead } from './body-handles.ts';
import { BodyInventory, type BodyInventoryDeps, type BodyInventoryOptions } from './body-inventory.ts';
import type { StartupListing } from './body-listing.ts';
import { BodyReferences, type BodyReference } from './body-references.ts';
import { BodyLinks } from './body-links.ts';
import { CORRUPT, DamageMarks, MISMATCH, type DamageMarksDeps } from './damage-marks.ts';
import { DisplacedShards } from './displaced-shards.ts';
import { InlineShards, type InlineShardsDeps } from './inline-shards.ts';
import { verifyInlineBody } from '../log/write-ahead-log.ts';
import { BODY_IN_FILE, BODY_PREFIX_BYTES } from '../log/log-format.ts';
import { parseAcceptedRecord } from '../log/stored-record.ts';
import type {
  BodyBytes,
  BodyCheck,
  BodyContent,
  BodyIdentity,
  BodyWriter,
  DamagedChunk,
  WriteOrigin,
} from '../io/store.ts';
import { SharedFiles } from './shared-files.ts';
import { isInlineShard, type BodyLocation } from '../index/staged-bodies.ts';
import { listBodyFiles, StoredFileReader, type BodyFilesQuery, type StoredFile } from './stored-files.ts';
import type { StoreState } from '../index/store-state.ts';
import { catchUnreadable, isUnreadable, readOrReport, readWithRetry } from '../io/unreadable.ts';

export interface LocalBodiesDeps
  extends
    Pick<BodyFilesDeps, 'space' | 'paceUpload' | 'onFailure' | 'mayHaveShards'>,
    Pick<InlineShardsDeps, 'logBody'>,
    Pick<DamageMarksDeps, 'onCorruption' | 'onBodyDamaged' | 'logMark'>,
    Pick<BodyInventoryDeps, 'disk' | 'clock' | 'log' | 'state' | 'random' | 'onInventoryComplete' | 'clearTornWrite'> {
  readonly self: NodeId;
  /** Returns an error while the index cannot take further changes. */
  readonly checkBacklog: () => DhtError | null;
  readonly readLog: (position: number, length: number) => Promise<Buffer>;
}

export interface LocalBodiesOptions extends BodyInventoryOptions {
  /** Cache size for inline bodies. Body files are not cached. */
  readonly cacheBytes: number;
  /** See `DisplacedShards`. */
  readonly displacedBodiesMax: number;
  /** False only in tests: violates C8. */
  readonly keepsDisplaced: boolean;
}

const EMPTY_BODY: BodyBytes = { bytes: Buffer.alloc(0), size: 0 };
/** Bytes verified between throttling delays. */
const VERIFY_CHUNK_BYTES = 1024 * 1024;
const MAX_READ_ERRORS = 256;
/** The next pass of the sweeper or of cleanup restores a forgotten entry. */
const MAX_SHARED_REMAINS = 16_384;

/** Returns the bodies at these log positions that the keys' records still reference. Holds the keys by itself. */
export async function findInlineBodies(
  { index }: StoreState,
  keysByPosition: ReadonlyMap<number, ObjectKey | null>,
): Promise<BodyReference[]> {
  const bodies: BodyReference[] = [];
  for (const [at, key] of keysByPosition) {
    if (key === null) continue;
    // An entry that cannot be read must not prevent the start.
    const entry = await index.hold(key, () => index.find(key)).catch(() => null);
    if (entry?.bodyAt === at && entry.bodyId !== null && entry.size > 0) bodies.push({ key, bodyId: entry.bodyId });
  }
  return bodies;
}

export class LocalBodies {
  readonly files: BodyFiles;
  readonly displaced: DisplacedShards;
  readonly inline: InlineShards;
  readonly links: BodyLinks;
  readonly inventory: BodyInventory;
  readonly references: BodyReferences;
  readonly marks: DamageMarks;
  readonly #deps: LocalBodiesDeps;
  readonly #cache: LogCache;
  readonly #directory: string;
  readonly #sharedFiles = new SharedFiles();
  readonly #storedFiles: StoredFileReader;
  /** For each link that is damaged on some replica, the local bodies with the same data. */
  readonly #remains = new LRUCache<BodyId, readonly BodyReference[]>({
    maxSize: MAX_SHARED_REMAINS,
    sizeCalculation: ({ length }) => length,
  });
  /** The body ID and offset of each read whose last attempt failed with EIO. */
  readonly #readErrors = new LRUCache<string, true>({ max: MAX_READ_ERRORS });

  constructor(deps: LocalBodiesDeps, options: LocalBodiesOptions) {
    this.#deps = deps;
    const beforeReplace = async (key: ObjectKey | null, bodyId: BodyId, incoming: ShardId): Promise<void> => {
      // Without its mark, a file with wrong bytes would be served again.
      if (this.marks.get(key, bodyId)?.kind === 'mismatch' || !options.keepsDisplaced) return;
      await this.displaced.keep(key, bodyId, incoming, key === null ? undefined : this.locate(key, bodyId)?.shard);
    };
    const mayBeUnknownOrphan = (id: BodyId): boolean => this.inventory.mayBeUnknownOrphan(id);
    const dropExpired = (): readonly BodyId[] => this.#dropExpired();
    this.files = new BodyFiles({ ...deps, beforeReplace, mayBeUnknownOrphan, dropExpired }, options);
    this.inventory = this.#createInventory(options);
    this.references = new BodyReferences(deps.state.index);
    this.#cache = new LogCache(options.cacheBytes);
    this.#directory = options.directory;
    const { chunkBytes } = options.bodies;
    const locate = this.locate.bind(this);
    const forgetVerified = (bodyId: BodyId): void => this.links.forgetVerified(bodyId);
    this.marks = new DamageMarks({ ...deps, locate, forgetVerified }, options.directory, options.bodies.damageMarksMax);
    this.#storedFiles = new StoredFileReader(deps.disk, chunkBytes);
    const syncDirectory = (path: string): Promise<void> => this.files.syncDirectory(path);
    this.displaced = new DisplacedShards(
      { disk: deps.disk, syncDirectory },
      options.directory,
      chunkBytes,
      options.displacedBodiesMax,
    );
    this.inline = new InlineShards({ ...deps, marks: this.marks, bodies: this }, options.bodies);
    this.links = new BodyLinks({
      ...deps,
      chunkBytes,
      files: this.files,
      marks: this.marks,
      sharedFiles: this.#sharedFiles,
      bodies: this,
      logFile: (key, bodyId, content) => this.#logFile(key, bodyId, content),
      verifyFile: (key, body) => this.#verifyFile(key, body, () => Promise.resolve()),
    });
  }

  #createInventory(options: LocalBodiesOptions): BodyInventory {
    const onMissing = (key: ObjectKey | null, bodyId: BodyId): void => {
      // The body stays unconfirmed, and the inventory tries again.
      const rejection = this.#deps.checkBacklog();
      if (rejection !== null) throw rejection;
      this.#markFileMissing(key, bodyId, 'body');
    };
    const onUnreadable = (key: ObjectKey | null, bodyId: BodyId): void => {
      this.inventory.recordDamage();
      this.marks.markFile(key, bodyId, CORRUPT, 'is unreadable');
    };
    const deps = { ...this.#deps, files: this.files, sharedFiles: this.#sharedFiles, onMissing, onUnreadable };
    return new BodyInventory(deps, options);
  }

  /** Returns the disk space used by complete body files. A file with several links counts once. */
  sumFileBytes(): number {
    return this.#deps.state.bodies.sumFileBytes() - this.#sharedFiles.savedBytes;
  }

  /** Returns whether the body is stored and not known to be corrupt or the shard of another slot. */
  has(key: ObjectKey, bodyId: BodyId): boolean {
    const { state, self } = this.#deps;
    const location = this.locate(key, bodyId);
    return (
      location !== null &&
      this.marks.get(key, bodyId) === undefined &&
      !state.bodies.isForeignShard(self, key, location.shard)
    );
  }

  #logFile(key: ObjectKey, bodyId: BodyId, { size, digest, shard }: BodyContent, isDeferred = false): Promise<void> {
    const fileSize = getShardSize(size, shard?.dataShards);
    this.inventory.markConfirmed(bodyId);
    const record = { kind: 'body-file', key, bodyId, size: fileSize, digest, shard } as const;
    const commit = this.#deps.logBody(record, null, isDeferred);
    this.marks.trackIfCorruptShard(key, bodyId);
    return commit;
  }

  /** Returns null if the body is not on this node. A corrupt file still has a location. */
  locate(key: ObjectKey, bodyId: BodyId): BodyLocation | null {
    return this.#deps.state.bodies.locateBody(key, bodyId, this.#deps.clock.monotonicNow());
  }

  /** Caches an inline body that is likely to be read soon. A larger shard would displace too many others. */
  cacheBody(at: number, body: Buffer): void {
    if (body.length <= MAX_INLINE_BODY_BYTES) this.#cache.put(at, body);
  }

  isCached(key: ObjectKey, bodyId: BodyId): boolean {
    const at = this.locate(key, bodyId)?.at ?? BODY_IN_FILE;
    return at !== BODY_IN_FILE && this.#cache.read(at, 0, 0) !== null;
  }

  /** Reads bytes [offset, offset + length). Returns null if they are missing or corrupt. Disk errors propagate. */
  async read(
    key: ObjectKey,
    bodyId: BodyId,
    offset: number,
    length: number,
    knownSize?: number,
  ): Promise<BodyBytes | null> {
    const location = this.locate(key, bodyId);
    if (location === null && this.#deps.state.bodies.hasEmptyBody(key, bodyId)) return EMPTY_BODY;
    if (this.marks.get(key, bodyId)?.kind === 'mismatch') {
      // Nothing but the other shards could show that another file of this shard is not just as wrong.
      const isCopy = location?.at === BODY_IN_FILE && location.shard === undefined;
      return isCopy ? this.#readOtherFiles(key, bodyId, location, offset, length) : null;
    }
    if (location === null) return this.#readUnlocated(key, bodyId, offset, length, knownSize);
    const { at, size, shard } = location;
    if (at === BODY_IN_FILE) return this.#readFile(key, bodyId, location, offset, length);
    const cached = this.#cache.read(at, offset, offset + length);
    if (cached !== null) return { bytes: cached, size, ...(shard && { shard }) };
    const report = (problem: string): void => {
      if (this.marks.markInline(key, bodyId, at, CORRUPT))
        this.#deps.onCorruption(`${problem} in the body at log position ${at}`, key);
    };
    const stored = await readOrReport(
      () => this.#deps.readLog(at, BODY_PREFIX_BYTES + size),
      () => report('read error'),
    );
    const body = verifyInlineBody(stored, size);
    if (body === null) {
      report('checksum mismatch');
      return null;
    }
    this.cacheBody(at, body);
    const range = body.subarray(offset, offset + length);
    // A short range is never freed, so it must not keep the whole buffer from being reused.
    const isShort = size > MAX_INLINE_BODY_BYTES && range.length <= MAX_INLINE_BODY_BYTES;
    const bytes = isShort ? copyToPooledBuffer(range) : range;
    if (isShort) freeBody(stored);
    return { bytes, size, ...(shard && { shard }) };
  }

  /** Like `read`, but falls back on the full copies that `shareRemains` has offered for this body. */
  readAnyLink(...args: Parameters<LocalBodies['read']>): Promise<BodyBytes | null> {
    const [, linkId, ...range] = args;
    const sources = this.#remains.size === 0 ? undefined : this.#remains.get(linkId);
    let reading = this.read(...args);
    for (const { key, bodyId } of sources ?? [])
      reading = reading.then(async (found) => {
        const stored = found ?? (await this.#deps.state.index.hold(key, () => this.read(key, bodyId, ...range)));
        return stored?.shard === undefined ? stored : found;
      });
    return reading;
  }

  /** See `UnreferencedBodies.shareRemains`. Shards become displaced shards, because a node can have several. */
  async shareRemains(source: BodyReference, link: BodyReference): Promise<boolean> {
    const { key, bodyId } = source;
    const listSources = (): readonly BodyReference[] => this.#remains.get(link.bodyId) ?? [];
    if (listSources().some((known) => known.bodyId === bodyId)) return true;
    const hasDisplaced = (await this.displaced.listFiles(bodyId)).length > 0;
    if (!hasDisplaced && this.#deps.state.bodies.hasAcceptedBody(link.key, link.bodyId)) {
      const fileId = await this.files.getFileId(bodyId);
      if (fileId !== null && fileId === (await this.files.getFileId(link.bodyId))) return false;
    }
    const mark = this.marks.get(key, bodyId);
    const own = mark?.kind === 'mismatch' ? null : { logged: this.locate(key, bodyId)?.shard };
    await this.displaced.inherit(link, bodyId, own);
    this.#remains.set(link.bodyId, [...listSources(), source]);
    return true;
  }

  async #readUnlocated(
    key: ObjectKey,
    bodyId: BodyId,
    offset: number,
    length: number,
    knownSize?: number,
  ): Promise<BodyBytes | null> {
    const { state } = this.#deps;
    if (this.files.handles.isUnlinkedButOpen(bodyId)) return this.#readFile(key, bodyId, null, offset, length);
    const size =
      knownSize ?? (state.bodies.isReplaced(key, bodyId) ? undefined : state.bodies.getBodySize(key, bodyId));
    // The log may have been rebuilt, or an operator may have put the file back.
    return await this.#storedFiles.read(this.#listFiles(key, bodyId), { bodyId, size }, offset, length);
  }

  /** Reads what the file at `location` has failed to supply. */
  #readOtherFiles(
    key: ObjectKey,
    bodyId: BodyId,
    { size, shard }: BodyLocation,
    offset: number,
    length: number,
  ): Promise<BodyBytes | null> {
    const others = this.#listFiles(key, bodyId);
    // Skips the body's own file. Listing it does no I/O.
    return others.next().then(() => this.#storedFiles.read(others, { bodyId, size, shard }, offset, length));
  }

  /** Omits the displaced shards, which are served only under their numbers (C8). */
  #listFiles(key: ObjectKey, bodyId: BodyId): AsyncGenerator<StoredFile, void, void> {
    const findLinks = (): ReturnType<BodyFilesQuery['findLinks']> => this.#findLinks(key, bodyId);
    return listBodyFiles(this.#deps.disk, this.#directory, { bodyId, shard: undefined, displaced: [], findLinks });
  }

  async #findLinks(key: ObjectKey, bodyId: BodyId): ReturnType<BodyFilesQuery['findLinks']> {
    const { disk, state, readLog } = this.#deps;
    if (state.getSummary(key)?.bodyId !== bodyId) return null;
    const linkIds = (await readWithRetry(() => listLinkIds(disk, this.#directory, bodyId))) ?? [];
    // A mark names one link, but the others may share its file.
    if (linkIds.length === 0 || linkIds.some((id) => this.marks.mayMismatch(id))) return null;
    const { recordAt = 0, recordBytes = 0 } = state.index.find(key) ?? {};
    const stored = recordBytes === 0 ? null : await readWithRetry(() => readLog(recordAt, recordBytes));
    const record = stored && parseAcceptedRecord(stored, recordBytes)?.record;
    return record?.kind === 'object' && record.body.bodyId === bodyId ? { linkIds, digest: record.body.digest } : null;
  }

  /** See `BodyRepairStore.readDamagedChunk`. */
  async readDamaged(key: ObjectKey, bodyId: BodyId, offset: number, length: number): Promise<DamagedChunk | null> {
    const location = this.locate(key, bodyId);
    if (location === null || location.at === BODY_IN_FILE) {
      const size = location?.size ?? this.#deps.state.bodies.getBodySize(key, bodyId);
      const chunk = await this.#storedFiles.readDamaged(this.#listFiles(key, bodyId), { bodyId, size }, offset, length);
      const shard = chunk?.shard ?? this.#findUnchangedShard(key, bodyId, location);
      return chunk && shard ? { ...chunk, shard } : chunk;
    }
    const stored = await catchUnreadable(this.#deps.readLog(location.at + BODY_PREFIX_BYTES, location.size));
    // The checksum also covers the length field, so the data may be right.
    return {
      bytes: stored?.subarray(offset, offset + length) ?? Buffer.alloc(0),
      checksum: null,
      recoveredChecksums: [],
      ...(location.shard && { shard: location.shard }),
    };
  }

  /** Like `openFile`, but first moves an inline shard to the file that the writer will replace (C8). */
  openWriter(key: ObjectKey, bodyId: BodyId, check: BodyCheck, origin: WriteOrigin): Promise<BodyWriter | 'busy'> {
    return this.#deps.state.index.hold(key, async () => {
      if (isInlineShard(this.locate(key, bodyId))) await this.inline.moveToFile({ key, bodyId });
      return await this.openFile(key, bodyId, check, origin);
    });
  }

  /** Holds the key by itself, until the writer has finished or aborted. */
  openFile(key: ObjectKey, bodyId: BodyId, check: BodyCheck, origin: WriteOrigin): Promise<BodyWriter | 'busy'> {
    return new Promise((resolve, reject) => {
      const write = async (): Promise<void> => {
        const released = Promise.withResolvers<void>();
        const writer = await this.#openWriter(bodyId, { key, check, origin, onReleased: released.resolve });
        resolve(writer);
        if (writer !== 'busy') await released.promise;
      };
      this.#deps.state.index.hold(key, write).catch(reject);
    });
  }

  async #openWriter(
    bodyId: BodyId,
    request: Pick<BodyWriteRequest, 'key' | 'check' | 'origin' | 'onReleased'>,
  ): Promise<BodyWriter | 'busy'> {
    const { key, check } = request;
    // The scrub may have just cleared the mark, and the links must still follow the new file.
    const isReplacement = this.marks.get(null, bodyId) !== undefined || this.locate(key, bodyId) !== null;
    const corruptFileId = isReplacement ? await this.files.getFileId(bodyId) : null;
    return this.files.openWriter(bodyId, {
      ...request,
      onCommit: async (content) => {
        const { shard } = content;
        // The index entries of the other links keep their shard number.
        const mayReplaceLinks = isSameShard(shard, this.locate(key, bodyId)?.shard ?? shard);
        this.#sharedFiles.remove(bodyId);
        if (check !== 'partial' || this.marks.get(key, bodyId)?.kind === 'mismatch') this.marks.clear(key, bodyId);
        if (check === 'partial') this.marks.add(bodyId, CORRUPT);
        if (check === 'SHA256' || check === 'BLAKE3' || check === 'shard') this.links.setVerified(bodyId);
        // After a crash, a partial copy without its mark would count as a replica.
        if (check === 'partial') await this.marks.flush();
        // A new body counts only once its pin (C1) or accept (R6) is durable, and that commit covers this record.
        const isNew = !isReplacement && this.#deps.state.bodies.isReplaced(key, bodyId);
        await this.#logFile(key, bodyId, content, isNew && (check === 'upload' || check === 'single-chunk'));
        if (corruptFileId !== null && mayReplaceLinks)
          await this.links.replaceLinks(corruptFileId, { key, bodyId }, content);
      },
      isReferenced: () => this.locate(key, bodyId) !== null,
      mayBeLogged: () => this.#deps.state.mayLogNameBodyFile(key, bodyId) || this.links.mayBeSource(bodyId),
      hasLeftover: this.inventory.hasLeftover(bodyId),
    });
  }

  /** Unlinks the files that the last change left unreferenced, once that change is durable. */
  unlinkUnreferenced(durable: Promise<void>): void {
    const unreferenced = this.#takeUnreferenced();
    if (unreferenced.length > 0) this.files.unlink(unreferenced, durable);
  }

  /** Restores what is known about damage, and starts the inventory. See `BodyInventory.run` for the result. */
  start(listing: StartupListing, corruptInline: readonly BodyReference[]): Promise<void> {
    this.#deps.state.onBodyReference = (key, bodyId) => {
      this.marks.takeStaged();
      this.references.onReference(key, bodyId);
      this.inventory.onReference(key, bodyId);
    };
    this.#deps.state.onShardOverflow = () => this.inventory.requestRound();
    // After a failure, the next shard or the next start tries again.
    const moveExcess = (): void => void this.inline.moveExcess().catch(() => undefined);
    this.#deps.state.onExcessShard = moveExcess;
    this.#deps.state.onInlineShardDrop = (bodyId) => this.marks.clear(null, bodyId);
    moveExcess();
    this.displaced.restore(listing.repairFiles);
    const marks = this.marks.restore(listing.marks, corruptInline);
    const isStopped = (): boolean => this.inventory.isStopped;
    return this.inventory.run(listing, () => this.marks.resolve(marks, this.references, isStopped));
  }

  async close(): Promise<void> {
    this.inventory.stop();
    await this.files.close();
    await this.marks.flush();
  }

  /** @param location - Null for a file that is unlinked but still open. */
  async #readFile(
    key: ObjectKey,
    bodyId: BodyId,
    location: BodyLocation | null,
    offset: number,
    length: number,
  ): Promise<BodyBytes | null> {
    let result: BodyRead;
    try {
      result = await this.#readAndReport(key, bodyId, offset, length);
    } catch (error) {
      if (!isUnreadable(error)) throw error;
      this.#recordReadError(key, bodyId, offset);
      const isCorrupt = location !== null && this.marks.get(key, bodyId) !== undefined;
      const other = isCorrupt ? await this.#readOtherFiles(key, bodyId, location, offset, length) : null;
      if (other === null) throw error;
      return other;
    }
    if (this.#readErrors.size > 0) this.#readErrors.delete(`${bodyId} ${offset}`);
    if (result.kind !== 'read') return location && (await this.#readOtherFiles(key, bodyId, location, offset, length));
    const { bytes, size, shard } = result;
    return shard === undefined ? { bytes, size } : { bytes, size, shard };
  }

  /** A single EIO may be transient. When the caller's retry fails too, repair need not wait for the scrub. */
  #recordReadError(key: ObjectKey, bodyId: BodyId, offset: number): void {
    const read = `${bodyId} ${offset}`;
    if (this.#readErrors.has(read)) this.marks.markFile(key, bodyId, { kind: 'corrupt', offset }, 'is unreadable');
    else this.#readErrors.set(read, true);
  }

  async #readAndReport(key: ObjectKey, bodyId: BodyId, offset: number, length: number): Promise<BodyRead> {
    const location = this.locate(key, bodyId);
    const result = await this.files.handles.read(bodyId, offset, length, location?.size);
    // The file of another replica has valid checksums too. Its footer tells what it holds.
    if (result.kind === 'read' && result.isTrailerIntact && isSameShard(result.shard, location?.shard)) return result;
    // The body may have been replaced and unlinked during the read, which is not corruption.
    if (this.locate(key, bodyId)?.at === BODY_IN_FILE && !this.#isReplacingShard(key, bodyId, location)) {
      if (result.kind === 'missing') this.#markFileMissing(key, bodyId);
      else this.marks.markFile(key, bodyId, { kind: 'corrupt', offset }, 'is corrupt');
    }
    if (result.kind !== 'read' || result.isTrailerIntact) return result;
    return { ...result, shard: result.shard ?? this.#findUnchangedShard(key, bodyId, location) };
  }

  /**
   * Whether another shard may have taken the file's place since `before`. The file changes before the index does, so a
   * read in between finds a difference that is not damage.
   */
  #isReplacingShard(key: ObjectKey, bodyId: BodyId, before: BodyLocation | null): boolean {
    const shard = this.locate(key, bodyId)?.shard;
    return shard !== undefined && (this.files.isInUse(bodyId) || !isSameShard(shard, before?.shard));
  }

  /** Returns the shard that the index names for a file without a footer, unless that changed since `before`. */
  #findUnchangedShard(key: ObjectKey, bodyId: BodyId, before: BodyLocation | null): ShardId | undefined {
    return isSameShard(before?.shard, this.locate(key, bodyId)?.shard) ? before?.shard : undefined;
  }

  /** Reads the whole body from disk and checks its digest, or a shard's CRCs. Decides whether it counts as stored. */
  async verify(key: ObjectKey, recordBody: RecordBody, throttle: (bytes?: number) => Promise<void>): Promise<boolean> {
    const { bodyId, digest } = recordBody;
    const location = this.locate(key, bodyId);
    if (location === null) return recordBody.size === 0;
    const { at, size, shard } = location;
    if (at === BODY_IN_FILE) return this.#verifyFile(key, recordBody, throttle);
    if (this.#deps.state.bodies.isForeignShard(this.#deps.self, key, shard)) return false;
    const stored = await readWithRetry(() => this.#deps.readLog(at, BODY_PREFIX_BYTES + size), throttle);
    const body = stored === null ? null : verifyInlineBody(stored, size);
    if (this.locate(key, bodyId)?.at !== at) return true;
    // Only the other shards can verify this one.
    if (shard !== undefined && this.marks.get(key, bodyId)?.kind === 'mismatch') return false;
    if (body !== null && (shard !== undefined || matchesDigest(body, digest))) {
      this.marks.clear(key, bodyId);
      return true;
    }
    this.#cache.delete(at);
    if (this.marks.markInline(key, bodyId, at, body === null ? CORRUPT : MISMATCH))
      this.#deps.onCorruption(
        `the body at log position ${at} ${stored === null ? 'is unreadable' : 'has a checksum mismatch'}`,
        null,
      );
    return false;
  }

  async #verifyFile(key: ObjectKey, body: BodyIdentity, throttle: (bytes?: number) => Promise<void>): Promise<boolean> {
    const { bodyId, digest } = body;
    const shard = this.locate(key, bodyId)?.shard;
    if (this.#deps.state.bodies.isForeignShard(this.#deps.self, key, shard)) return false;
    const size = getShardSize(body.size, shard?.dataShards);
    const readIntact = async (offset: number): Promise<Buffer | null> => {
      const read = await readWithRetry(() => this.#readAndReport(key, bodyId, offset, VERIFY_CHUNK_BYTES), throttle);
      if (read === null) this.marks.markFile(key, bodyId, { kind: 'corrupt', offset }, 'is unreadable');
      return read?.kind === 'read' && read.isTrailerIntact && isSameShard(read.shard, shard) ? read.bytes : null;
    };
    this.marks.moveIfExcess(key, bodyId);
    const mark = this.marks.get(key, bodyId);
    // Only the other shards can verify this one.
    if (shard !== undefined && mark?.kind === 'mismatch') return false;
    // A cached handle would hide a deleted file or a damaged footer.
    this.files.handles.distrust(bodyId);
    // Repair verifies a corrupt file before every attempt, so start where it failed.
    if (mark !== undefined && (await readIntact(mark.offset)) === null)
      return this.#deps.state.bodies.isReplaced(key, bodyId);
    const hasher = shard === undefined ? BodyHasher.like(digest) : null;
    for (let offset = 0; offset < size; offset += VERIFY_CHUNK_BYTES) {
      const bytes = await readIntact(offset);
      if (bytes === null) return this.#deps.state.bodies.isReplaced(key, bodyId);
      hasher?.update(bytes);
      await throttle(bytes.length);
    }
    if (size > 0 && hasher !== null && hasher.digest() !== digest) {
      this.marks.markFile(key, bodyId, MISMATCH, 'has a digest mismatch');
      return false;
    }
    // Another version may have been rebuilt while this file counted as corrupt. Shards wait for the scrub.
    if (mark !== undefined && shard === undefined && this.marks.get(key, bodyId) === mark)
      await this.links.linkIdentical(key, body, false).catch(() => false);
    if (mark === undefined) await this.links.shareRebuiltFile(key, body).catch(() => undefined);
    if (this.marks.get(key, bodyId) === mark) this.marks.clear(key, bodyId);
    return this.marks.get(key, bodyId) === undefined;
  }

  #dropExpired(): readonly BodyId[] {
    this.#deps.state.staged.dropExpired(this.#deps.clock.monotonicNow());
    return this.#takeUnreferenced();
  }

  #takeUnreferenced(): readonly BodyId[] {
    const unreferenced = this.#deps.state.takeUnreferenced();
    for (const bodyId of unreferenced) {
      this.inventory.markDeleted(bodyId);
      this.#sharedFiles.remove(bodyId);
      this.marks.clear(null, bodyId);
    }
    return unreferenced;
  }

  #markFileMissing(key: ObjectKey | null, bodyId: BodyId, cause?: 'body'): void {
    // The expiry of a staged body is not logged, so a restart brings its entry back.
    const isStaged = key === null || !this.#deps.state.bodies.hasAcceptedBody(key, bodyId);
    const isExpected = isStaged && this.inventory.isUnconfirmed(key, bodyId);
    this.#deps.state.markBodyLost(key, bodyId, BODY_IN_FILE);
    this.#sharedFiles.remove(bodyId);
    this.marks.clear(null, bodyId);
    if (isExpected) return;
    this.inventory.recordDamage();
    this.#deps.onCorruption(`the file of body ${bodyId} is missing`, key, cause);
  }
}
