/**
 * Writes one large body and commits it as a body file once it is complete and verified.
 *
 * A new upload or rebuilt shard is written in place, at its final path. Any other body is written to `staging/` and
 * renamed. Only staged files are resumed, because a file at a final path may be a hard link. An upload therefore moves
 * to `staging/` when it is interrupted or reaches its first background fsync.
 *
 * One write is in flight at a time, since the file system serializes appends anyway. Chunks that arrive meanwhile are
 * batched into the next write, and so is the trailer. A small body therefore usually takes a single write.
 *
 * The file is fsynced periodically in the background, which bounds dirty pages and the cost of the final fsync. After
 * each fsync the chunk checksums are appended to a sidecar file. A later attempt resumes after the last chunk that
 * matches its checksum, so losing checksums only causes chunks to be transferred again.
 *
 * `finish` writes the trailer, makes the file and its directory entry durable, and then appends the log record. Only
 * that record commits the body, so an earlier crash leaves an orphan (see BodyFiles). A failed write or a full disk
 * fails only this body, which has not been acknowledged. A failed fsync is fatal, as it is for the log.
 *
 * Source: protocol#large-bodies, protocol#body-files, R6.
 */
import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import { crc32 } from '../../common/encoding/crc32.ts';
import { getShardSize, type ShardId } from '../../common/domain/bodies/erasure-code.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import { UNKNOWN_DIGEST } from '../../common/domain/registers/stored-object.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import { BodyHasher } from '../../common/encoding/body-digest.ts';
import { checksum, getRunningChecksums } from '../../common/encoding/checksum.ts';
import { SerialQueue } from '../../common/pacing/serial-queue.ts';
import type { Disk, DiskFile } from '../../common/ports/disk.ts';
import type { BodyDirectories, DirectorySync } from './body-directories.ts';
import {
  toBodyWriteError,
  isOutOfSpace,
  isTransientDiskError,
  openIfExists,
  removeIfExists,
} from '../io/disk-errors.ts';
import {
  computeUnverifiedChecksum,
  getBodyDirectory,
  getBodyPath,
  getBlockBytes,
  encodeBodyTrailer,
  getStagedPath,
  getStagingDirectory,
  CHUNK_CHECKSUM_BYTES,
  getChecksumsPath,
} from './body-format.ts';
import type { BodyCheck, BodyContent, BodyWriter, DamagedChunk, SyncScheduler } from '../io/store.ts';

export interface BodyFileWriterDeps {
  readonly disk: Disk;
  readonly directories: BodyDirectories;
  /** Called when an fsync fails. */
  readonly onFailure: (error: unknown) => void;
  /** Rejects if the volume has no space for `bytes` more. */
  readonly ensureSpace: (bytes: number) => Promise<void>;
  /** Called with the size of each appended chunk. Returns what the append must wait for, if anything. */
  readonly onWrite: (bytes: number) => Promise<unknown> | null;
  /** Called when the volume is out of space. */
  readonly onOutOfSpace: (detail: string) => void;
  /** Awaited before a shard replaces whatever is at the final path. */
  readonly beforeReplace: (incoming: ShardId) => Promise<void>;
  /** Called once the file is at its final path. Resolves when the log record is durable. */
  readonly onCommit: (content: BodyContent) => Promise<void>;
  /** Called once, when the writer finishes or aborts. A leftover file is one that was not committed. */
  readonly onReleased: (hasLeftoverFile: boolean) => void;
}

export interface BodyFileWriterOptions {
  /** The node's data directory. */
  readonly directory: string;
  readonly bodyId: BodyId;
  readonly chunkBytes: number;
  readonly check: BodyCheck;
  /** Requires that no log record names the body. Otherwise a restart would count a partial file as stored. */
  readonly mayWriteInPlace: boolean;
}

/** Chunks between background fsyncs (16 MiB). A higher value means fewer fsyncs but a slower final one. */
const SYNC_INTERVAL_CHUNKS = 64;

interface WriteBatch {
  readonly chunks: Buffer[];
  readonly done: Promise<void>;
}

export class BodyFileWriter implements BodyWriter {
  readonly #deps: BodyFileWriterDeps;
  readonly #options: BodyFileWriterOptions;
  readonly #file: DiskFile;
  readonly #hash: BodyHasher | null;
  readonly #checksums = new BinaryWriter(64);
  /** 256 KiB per GiB of the body. */
  readonly #blockChecksums = new BinaryWriter(64);
  /** Bytes of `#checksums` already written to the sidecar file. */
  #checksumBytesWritten = 0;
  #length = 0;
  /** File offset covered by completed or in-flight fsyncs. */
  #syncedOffset = 0;
  readonly #writes = new SerialQueue();
  /** The batch that is still accepting chunks. */
  #nextBatch: WriteBatch | null = null;
  #lastSync: Promise<void> = Promise.resolve();
  #failure: DhtError | null = null;
  #finishPromise: Promise<'stored' | 'mismatch'> | null = null;
  #isClosed = false;
  /** Makes the directory entry of a file that is written in place durable. Null if the file is staged. */
  #syncInPlaceEntry: DirectorySync | null = null;
  /**
   * Whether each write includes its fsync. That of the directory follows: if it started first, a journaling file system
   * would commit twice, and the rest of a batch would miss it.
   */
  #writesDurably = false;
  /** True once a rename has been attempted, after which the file may be at either path. */
  #mayBeRenamed = false;
  /** True once the log record may have been appended, after which the writer must not remove the file. */
  #mayBeLogged = false;
  #isReleased = false;

  /** Creates the file, or resumes a staged one after its last valid chunk. Disk errors propagate. */
  static async open(deps: BodyFileWriterDeps, options: BodyFileWriterOptions): Promise<BodyFileWriter> {
    const writer = options.mayWriteInPlace ? await BodyFileWriter.#createInPlace(deps, options) : null;
    return writer ?? BodyFileWriter.#openStaged(deps, options);
  }

  /** Returns null if a file exists at the final path. It may be a stored body, so only a rename may replace it. */
  static async #createInPlace(
    deps: BodyFileWriterDeps,
    options: BodyFileWriterOptions,
  ): Promise<BodyFileWriter | null> {
    const { disk, directories } = deps;
    const bodyDirectory = getBodyDirectory(options.directory, options.bodyId);
    const path = getBodyPath(options.directory, options.bodyId);
    const writesDurably = options.check === 'single-chunk';
    try {
      const file = await directories.createIn(bodyDirectory, () => disk.open(path, 'create', { writesDurably }));
      const writer = new BodyFileWriter(deps, options, file);
      writer.#syncInPlaceEntry = directories.getNextSync(bodyDirectory);
      writer.#writesDurably = writesDurably;
      return writer;
    } catch (error) {
      if (getErrnoCode(error) === 'EEXIST') return null;
      throw error;
    }
  }

  static async #openStaged(deps: BodyFileWriterDeps, options: BodyFileWriterOptions): Promise<BodyFileWriter> {
    const path = getStagedPath(options.directory, options.bodyId);
    const existing = await openIfExists(deps.disk, path, 'update');
    const writer = new BodyFileWriter(deps, options, existing ?? (await deps.disk.open(path, 'create')));
    if (existing === null) return writer;
    try {
      await writer.#resume();
      return writer;
    } catch (error) {
      await existing.close();
      throw error;
    }
  }

  private constructor(deps: BodyFileWriterDeps, options: BodyFileWriterOptions, file: DiskFile) {
    this.#deps = deps;
    this.#options = options;
    this.#file = file;
    this.#hash = options.check === 'SHA256' || options.check === 'BLAKE3' ? BodyHasher.start(options.check) : null;
  }

  get length(): number {
    return this.#length;
  }

  async append(bytes: Buffer, damage?: Pick<DamagedChunk, 'checksum'>): Promise<void> {
    this.#throwIfFailed();
    this.#assertOpen();
    const done = this.#write(bytes);
    this.#trackChunk(bytes, damage);
    const pause = this.#deps.onWrite(bytes.length);
    try {
      await done;
      if (pause !== null) await pause;
      this.#throwIfFailed();
      const isSyncDue = this.#length - this.#syncedOffset >= SYNC_INTERVAL_CHUNKS * this.#options.chunkBytes;
      // `finish` has already awaited earlier fsyncs and performs the last one itself.
      if (isSyncDue && this.#finishPromise === null) await this.#syncInBackground();
    } catch (error) {
      throw this.#recordFailure(error);
    }
  }

  /** Adds bytes to the next write, at the current length. A failure is also recorded in `#failure`. */
  #write(...bytes: Buffer[]): Promise<void> {
    const { chunks, done } = (this.#nextBatch ??= this.#scheduleBatch(this.#length));
    chunks.push(...bytes);
    return done;
  }

  #scheduleBatch(position: number): WriteBatch {
    const chunks: Buffer[] = [];
    const done = this.#writes.run(() => {
      this.#nextBatch = null;
      if (!this.#writesDurably) return this.#file.write(position, chunks);
      return this.#awaitSync(this.#file.writeDurably(position, chunks));
    });
    done.catch((error: unknown) => void this.#recordFailure(error));
    return { chunks, done };
  }

  /** Verifies the body and commits it durably. */
  async finish(expected: BodyContent, scheduleSync: SyncScheduler = (sync) => sync()): Promise<'stored' | 'mismatch'> {
    this.#assertOpen();
    this.#finishPromise = this.#finish(expected, scheduleSync);
    return this.#finishPromise;
  }

  async #finish(expected: BodyContent, scheduleSync: SyncScheduler): Promise<'stored' | 'mismatch'> {
    try {
      const content = this.#verify(expected);
      if (content !== null && this.#failure === null) void this.#writeTrailer(content);
      await this.#writes.drain();
      await this.#lastSync;
      this.#throwIfFailed();
      if (content === null) {
        await this.#closeAndCleanUp('drop');
        return 'mismatch';
      }
      await scheduleSync(() => this.#commitFile(content));
      this.#mayBeLogged = true;
      // The file is durable, so a failure to close it changes nothing.
      const closing = this.#close().catch(() => undefined);
      await Promise.all([this.#writesDurably ? null : closing, this.#deps.onCommit(content)]);
      this.#markReleased(false);
      return 'stored';
    } catch (error) {
      const failure = this.#recordFailure(error);
      await this.#closeAndCleanUp('drop');
      throw failure;
    }
  }

  /** Returns what the file holds, or null if that is not what was expected. */
  #verify({ size, digest: expectedDigest, shard }: BodyContent): BodyContent | null {
    const digest = this.#hash?.digest() ?? expectedDigest;
    const isSameData = digest === expectedDigest || expectedDigest === UNKNOWN_DIGEST;
    return isSameData && this.#length === getShardSize(size, shard?.dataShards) ? { size, digest, shard } : null;
  }

  /**
   * Aborts the write. `keep` retains the staged file for resuming. If `finish` was already called, only waits for it.
   */
  async abort(mode: 'keep' | 'drop'): Promise<void> {
    if (this.#finishPromise !== null) return void (await this.#finishPromise.catch(() => undefined));
    if (this.#isReleased) return;
    this.#failure ??= new DhtError('DHT_ERR_CONFLICT', 'the body write was aborted');
    await this.#writes.drain();
    await this.#lastSync.catch(() => undefined);
    if (mode === 'keep') await this.#saveProgress().catch(() => undefined);
    await this.#closeAndCleanUp(mode);
  }

  async #resume(): Promise<void> {
    const { disk } = this.#deps;
    const { directory, bodyId, chunkBytes, check } = this.#options;
    // Only a download that checks the digest can trust the chunks of an interrupted one.
    if (check === 'partial' || check === 'shard') await removeIfExists(disk, getChecksumsPath(directory, bodyId));
    const checksumsFile = await openIfExists(disk, getChecksumsPath(directory, bodyId), 'read');
    let checksums: Buffer = Buffer.alloc(0);
    if (checksumsFile !== null) {
      try {
        checksums = await checksumsFile.read(0, await checksumsFile.size());
      } finally {
        await checksumsFile.close();
      }
    }
    for (let offset = 0; offset + CHUNK_CHECKSUM_BYTES <= checksums.length; offset += CHUNK_CHECKSUM_BYTES) {
      const chunk = await this.#file.read(this.#length, chunkBytes);
      if (chunk.length !== chunkBytes || crc32(chunk) !== checksums.readUInt32BE(offset)) break;
      this.#trackChunk(chunk);
    }
    this.#checksumBytesWritten = this.#checksums.length;
    this.#syncedOffset = this.#length;
    await this.#file.truncate(this.#length);
  }

  #trackChunk(chunk: Buffer, damage?: Pick<DamagedChunk, 'checksum'>): void {
    this.#length += chunk.length;
    this.#hash?.update(chunk);
    const actual = checksum(chunk);
    const stored = damage === undefined ? actual : (damage.checksum ?? computeUnverifiedChecksum(chunk));
    // The chunks of a file with a wrong digest are damaged although they match their checksums.
    this.#checksums.u32(damage !== undefined && stored === actual ? (actual ^ 1) >>> 0 : stored);
    if (getBlockBytes(this.#options.chunkBytes) > 0)
      for (const sum of getRunningChecksums(chunk)) this.#blockChecksums.u32(damage === undefined ? sum : ~sum >>> 0);
  }

  /** Starts a background fsync after the previous one completes, so at most two intervals are ever unsynced. */
  async #syncInBackground(): Promise<void> {
    this.#syncedOffset = this.#length;
    const previousSync = this.#lastSync;
    const { promise, resolve, reject } = Promise.withResolvers<undefined>();
    promise.catch(() => undefined);
    this.#lastSync = promise;
    try {
      await previousSync;
      await this.#deps.ensureSpace(SYNC_INTERVAL_CHUNKS * this.#options.chunkBytes);
    } catch (error) {
      reject(error);
      throw error;
    }
    this.#awaitSync(this.#file.sync())
      .then(() => this.#saveProgress())
      .then(() => {
        resolve(undefined);
      }, reject);
  }

  async #awaitSync(sync: Promise<void>): Promise<void> {
    try {
      await sync;
    } catch (error) {
      if (!isTransientDiskError(error)) this.#deps.onFailure(error);
      throw error;
    }
  }

  /** Lets a later attempt resume after the chunks written so far. */
  async #saveProgress(): Promise<void> {
    if (this.#syncInPlaceEntry !== null) {
      const { directory, bodyId } = this.#options;
      this.#mayBeRenamed = true;
      await this.#deps.disk.rename(getBodyPath(directory, bodyId), getStagedPath(directory, bodyId));
      this.#syncInPlaceEntry = null;
      await this.#syncRename();
    }
    // The chunks of a rebuilt shard are unverified until it is complete.
    if (this.#options.check !== 'shard') await this.#writeChecksums();
  }

  async #syncRename(): Promise<void> {
    const { directory, bodyId } = this.#options;
    for (const changed of [getBodyDirectory(directory, bodyId), getStagingDirectory(directory)])
      await this.#awaitSync(this.#deps.directories.getNextSync(changed)());
  }

  /**
   * Appends only the new checksums, since rewriting all of them would be quadratic. The sidecar file is never fsynced,
   * because a resume verifies it and a lost checksum only discards the chunks from that point on.
   */
  async #writeChecksums(): Promise<void> {
    const { disk } = this.#deps;
    const path = getChecksumsPath(this.#options.directory, this.#options.bodyId);
    let file = await openIfExists(disk, path, 'update');
    if (file === null) {
      file = await disk.open(path, 'create');
      this.#checksumBytesWritten = 0;
    }
    try {
      const newChecksums = Buffer.from(this.#checksums.view(this.#checksumBytesWritten));
      await file.write(this.#checksumBytesWritten, [newChecksums]);
      this.#checksumBytesWritten += newChecksums.length;
    } finally {
      await file.close();
    }
  }

  #writeTrailer({ size, digest, shard }: BodyContent): Promise<void> {
    const { bodyId, chunkBytes } = this.#options;
    const trailer = encodeBodyTrailer({
      bodyId,
      size: this.#length,
      digest,
      shard,
      paddingBytes: this.#length * (shard?.dataShards ?? 1) - size,
      chunkBytes,
      blockBytes: getBlockBytes(chunkBytes),
      table: this.#checksums.finish(),
    });
    return this.#write(this.#blockChecksums.finish(), trailer);
  }

  /** Makes the file durable at its final path. */
  async #commitFile({ shard }: BodyContent): Promise<void> {
    const syncEntry = this.#syncInPlaceEntry;
    const syncs = [...(this.#writesDurably ? [] : [this.#file.sync()]), ...(syncEntry === null ? [] : [syncEntry()])];
    await Promise.all(syncs.map((sync) => this.#awaitSync(sync)));
    if (syncEntry !== null) return;
    await this.#close();
    if (shard !== undefined) await this.#deps.beforeReplace(shard);
    await this.#moveToFinalPath();
  }

  async #moveToFinalPath(): Promise<void> {
    const { disk, directories } = this.#deps;
    const { directory, bodyId } = this.#options;
    this.#mayBeRenamed = true;
    await directories.createIn(getBodyDirectory(directory, bodyId), () =>
      disk.rename(getStagedPath(directory, bodyId), getBodyPath(directory, bodyId)),
    );
    await removeIfExists(disk, getChecksumsPath(directory, bodyId));
    await this.#syncRename();
  }

  /** A leftover file at the final path has no log record, so garbage collection deletes it as an orphan. */
  async #closeAndCleanUp(mode: 'keep' | 'drop'): Promise<void> {
    if (this.#isReleased) return;
    const { disk } = this.#deps;
    const { directory, bodyId } = this.#options;
    await this.#close().catch(() => undefined);
    let hasLeftoverFile = mode === 'keep' || this.#mayBeRenamed || this.#mayBeLogged;
    if (mode === 'drop' && !this.#mayBeLogged) {
      const pathGetters = this.#syncInPlaceEntry === null ? [getStagedPath, getChecksumsPath] : [getBodyPath];
      try {
        for (const getPath of pathGetters) await removeIfExists(disk, getPath(directory, bodyId));
      } catch {
        hasLeftoverFile = true;
      }
    }
    this.#markReleased(hasLeftoverFile);
  }

  async #close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    await this.#file.close();
  }

  #markReleased(hasLeftoverFile: boolean): void {
    if (this.#isReleased) return;
    this.#isReleased = true;
    this.#deps.onReleased(hasLeftoverFile);
  }

  /** Rethrows an earlier failure, which may have come from another chunk. */
  #throwIfFailed(): void {
    if (this.#failure !== null) throw this.#failure;
  }

  #assertOpen(): void {
    if (this.#finishPromise !== null || this.#isReleased)
      throw new DhtError('DHT_ERR_CONFLICT', 'the body writer is already closed');
  }

  #recordFailure(error: unknown): DhtError {
    if (this.#failure === null) {
      this.#failure = toBodyWriteError(error);
      if (isOutOfSpace(this.#failure)) this.#deps.onOutOfSpace(this.#failure.message);
    }
    return this.#failure;
  }
}
