/**
 * Reads body files (object data) through an LRU cache of open file handles, verifying every byte it returns.
 *
 * An unlinked file stays readable while its handle is open, so a download in progress survives an overwrite. The handle
 * of an unlinked file stays open ("lingers") until it has been idle for `lingerMs`, and does not count against the
 * cache size. If the cache has evicted the handle of a download in progress, the file is reopened before it is
 * unlinked. So only downloads of replaced bodies pin a file descriptor.
 *
 * A file is opened without asking for its length, which follows from the size in the log. If the first read is of the
 * whole body, it fetches the trailer too. A file of one chunk is then read in a single call, and gets no handle.
 *
 * Cost: one CRC per chunk read, and for each open file 4 bytes of memory per chunk, plus 16 KiB after a range read.
 *
 * Source: protocol#reads, R7.
 */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Disk, DiskFile } from '../../common/ports/disk.ts';
import type { BodyBytes } from '../io/store.ts';
import {
  getBodyPath,
  getFileBytes,
  parseSmallFile,
  readBodyMetadata,
  verifyChunks,
  type BodyFileMetadata,
  type ReadableFile,
} from './body-format.ts';
import { BodyVerifier } from './body-verifier.ts';
import { openIfExists, withFile } from '../io/disk-errors.ts';
import { catchUnreadable } from '../io/unreadable.ts';

export interface BodyHandlesDeps {
  readonly disk: Disk;
  readonly clock: Clock;
}

export interface BodyHandlesOptions {
  /** The node's data directory. */
  readonly directory: string;
  readonly chunkBytes: number;
  /** How long an unlinked file stays readable after its last read. */
  readonly lingerMs: number;
  /** Cache size. */
  readonly handlesMax: number;
}

export type BodyRead =
  | ({ readonly kind: 'read'; readonly isTrailerIntact: boolean } & BodyBytes)
  | { readonly kind: 'missing' }
  | { readonly kind: 'corrupt' };

/** Limit on lingering handles. Beyond it, the least recently used one is closed. */
const MAX_UNLINKED_HANDLES = 1024;
/** Limit on tracked downloads. Each uses about 100 bytes. */
const MAX_TRACKED_DOWNLOADS = 16_384;

interface Handle {
  readonly opening: Promise<OpenResult>;
  readers: number;
  lastReadAt: MonotonicMs;
}

interface OpenFile {
  readonly file: DiskFile;
  readonly verifier: BodyVerifier;
  readonly size: number;
  readonly isTrailerIntact: boolean;
  /** Reads the whole file from memory, until the read that opened it takes it. */
  preloaded: BodyVerifier | null;
}

type OpenResult = OpenFile | 'missing' | 'corrupt';

/** `checked` also detects bytes after the footer. `whole` reads the body along with the trailer. */
type OpenMode = 'checked' | 'trailer' | 'whole';

export class BodyHandles {
  readonly #deps: BodyHandlesDeps;
  readonly #options: BodyHandlesOptions;
  /** Least recently used first. */
  readonly #handles = new Map<BodyId, Handle>();
  /** Handles of files that are, or are about to be, unlinked. Least recently used first. */
  readonly #unlinkedHandles = new Map<BodyId, Handle>();
  /** The time of each body's last `expectRead`, as after a read that stopped before the end. Oldest first. */
  readonly #expectedReads = new Map<BodyId, MonotonicMs>();
  readonly #closing = new Set<Promise<unknown>>();
  /** The body whose next open is `checked`. */
  #suspectId: BodyId | null = null;
  #lingerTimer: Timer | null = null;
  #isClosed = false;

  constructor(deps: BodyHandlesDeps, options: BodyHandlesOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Returns whether the body's file is unlinked but still readable through an open handle. */
  isUnlinkedButOpen(bodyId: BodyId): boolean {
    return this.#unlinkedHandles.has(bodyId);
  }

  /**
   * Reads and verifies bytes [offset, offset + length). An empty read only opens the file. Disk errors propagate.
   *
   * @param expectedSize - The body's size, if known. It locates the checksums of a file whose trailer is damaged.
   */
  async read(bodyId: BodyId, offset: number, length: number, expectedSize?: number): Promise<BodyRead> {
    const size = expectedSize ?? Infinity;
    const isWholeRead = offset === 0 && length >= size;
    const isSmallRead = isWholeRead && size <= this.#options.chunkBytes;
    if (isSmallRead && this.#suspectId !== bodyId && this.#find(bodyId) === undefined) {
      const found = await this.#readSmallFile(bodyId, size);
      if (found !== null) return found;
    }
    const handle = this.#acquire(bodyId, expectedSize, isWholeRead);
    try {
      const result = await handle.opening;
      if (result === 'missing' || result === 'corrupt') {
        this.#evict(bodyId, handle);
        return { kind: result };
      }
      const verifier = result.preloaded ?? result.verifier;
      result.preloaded = null;
      if (offset + length < result.size) this.expectRead(bodyId);
      const found = await verifier.read(offset, length);
      if (found !== null) return { kind: 'read', isTrailerIntact: result.isTrailerIntact, ...found };
      this.#evict(bodyId, handle);
      return { kind: 'corrupt' };
    } catch (error) {
      this.#evict(bodyId, handle);
      throw error;
    } finally {
      handle.readers--;
      handle.lastReadAt = this.#deps.clock.monotonicNow();
      this.#closeIfEvictedAndIdle(bodyId, handle);
      this.#evictExcess(this.#handles, this.#options.handlesMax);
    }
  }

  /** Needs no handle, because no other read follows. Returns null unless the file is intact. */
  async #readSmallFile(bodyId: BodyId, size: number): Promise<BodyRead | null> {
    const content = await this.#deps.disk.readFile(getBodyPath(this.#options.directory, bodyId)).catch(() => null);
    const metadata = content && parseSmallFile(content, bodyId);
    if (content === null || metadata?.size !== size) return null;
    const bytes = content.subarray(0, size);
    const { shard } = metadata;
    return verifyChunks(bytes, 0, metadata) ? { kind: 'read', isTrailerIntact: true, bytes, size, shard } : null;
  }

  /** Returns the footer and checksum table, or null if the file is missing or corrupt. Disk errors propagate. */
  readMetadata(bodyId: BodyId): Promise<BodyFileMetadata | null> {
    const path = getBodyPath(this.#options.directory, bodyId);
    return withFile(this.#deps.disk, path, (file) => readBodyMetadata(file, bodyId));
  }

  /** Evicts the handle, so that the next read reopens the file. */
  invalidate(bodyId: BodyId): void {
    this.#evict(bodyId, this.#find(bodyId));
  }

  /** Like `invalidate`. If the next read follows at once, it also checks the length of the file. */
  distrust(bodyId: BodyId): void {
    this.invalidate(bodyId);
    this.#suspectId = bodyId;
  }

  /**
   * Keeps the file open for downloads in progress. The caller must wait for the result before it unlinks the file.
   * Never rejects.
   */
  async markUnlinked(bodyId: BodyId): Promise<void> {
    const handle = this.#find(bodyId) ?? this.#reopenForDownload(bodyId);
    if (handle === null) return;
    this.#handles.delete(bodyId);
    this.#unlinkedHandles.set(bodyId, handle);
    this.#evictExcess(this.#unlinkedHandles, MAX_UNLINKED_HANDLES);
    this.#expireLingering();
    await handle.opening.catch(() => undefined);
  }

  /** Closes all handles. A handle with reads in flight closes when they complete. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#lingerTimer?.cancel();
    for (const [bodyId, handle] of [...this.#handles, ...this.#unlinkedHandles]) this.#evict(bodyId, handle);
    while (this.#closing.size > 0) await Promise.all(this.#closing);
  }

  #find(bodyId: BodyId): Handle | undefined {
    return this.#handles.get(bodyId) ?? this.#unlinkedHandles.get(bodyId);
  }

  /** Returns the cached handle, or opens one, and increments its reader count. */
  #acquire(bodyId: BodyId, expectedSize: number | undefined, isWholeRead: boolean): Handle {
    const mode = this.#suspectId === bodyId ? 'checked' : isWholeRead ? 'whole' : 'trailer';
    this.#suspectId = null;
    const handles = this.#unlinkedHandles.has(bodyId) ? this.#unlinkedHandles : this.#handles;
    const handle = handles.get(bodyId) ?? {
      opening: this.#open(bodyId, mode, expectedSize),
      readers: 0,
      lastReadAt: this.#deps.clock.monotonicNow(),
    };
    handle.readers++;
    handles.delete(bodyId);
    handles.set(bodyId, handle);
    this.#evictExcess(this.#handles, this.#options.handlesMax);
    return handle;
  }

  /** If the file is unlinked within `lingerMs`, it is opened first. */
  expectRead(bodyId: BodyId): void {
    this.#expectedReads.delete(bodyId);
    this.#expectedReads.set(bodyId, this.#deps.clock.monotonicNow());
    if (this.#expectedReads.size <= MAX_TRACKED_DOWNLOADS) return;
    // Evict in batches, because iterating a Map from the front is slow after many deletions.
    for (const oldestId of this.#expectedReads.keys()) {
      if (this.#expectedReads.size <= MAX_TRACKED_DOWNLOADS / 2) return;
      this.#expectedReads.delete(oldestId);
    }
  }

  /** Returns null unless a download of the body may be in progress. */
  #reopenForDownload(bodyId: BodyId): Handle | null {
    const lastReadAt = this.#expectedReads.get(bodyId);
    if (lastReadAt === undefined || this.#isClosed) return null;
    if (elapsedMs(lastReadAt, this.#deps.clock.monotonicNow()) >= this.#options.lingerMs) return null;
    return { opening: this.#open(bodyId, 'checked'), readers: 0, lastReadAt };
  }

  async #open(bodyId: BodyId, mode: OpenMode, expectedSize?: number): Promise<OpenResult> {
    const { directory, chunkBytes } = this.#options;
    const file = await openIfExists(this.#deps.disk, getBodyPath(directory, bodyId), 'read');
    if (file === null) return 'missing';
    try {
      const expected = { bodyId, chunkBytes, size: expectedSize };
      if (mode !== 'checked' && expectedSize !== undefined) {
        const fileBytes = getFileBytes(expectedSize, chunkBytes);
        const content = mode === 'whole' ? await catchUnreadable(file.read(0, fileBytes)) : null;
        const inMemory = content && toMemoryFile(content);
        const metadata = await readBodyMetadata(inMemory ?? file, bodyId, fileBytes);
        if (metadata !== null) {
          const verifier = new BodyVerifier(file, expected, metadata);
          const preloaded = inMemory && new BodyVerifier(inMemory, expected, metadata);
          return { file, verifier, size: metadata.size, isTrailerIntact: true, preloaded };
        }
      }
      const verifier = new BodyVerifier(file, expected);
      const { metadata, checksums } = await verifier.readTrailer();
      if (checksums !== null)
        return { file, verifier, size: checksums.size, isTrailerIntact: metadata !== null, preloaded: null };
    } catch (error) {
      await file.close();
      throw error;
    }
    await file.close();
    return 'corrupt';
  }

  #evictExcess(handles: ReadonlyMap<BodyId, Handle>, maxCount: number): void {
    for (const [bodyId, handle] of handles) {
      if (handles.size <= maxCount) return;
      if (handle.readers === 0) this.#evict(bodyId, handle);
    }
  }

  #evict(bodyId: BodyId, handle: Handle | undefined): void {
    if (handle === undefined || this.#find(bodyId) !== handle) return;
    this.#handles.delete(bodyId);
    this.#unlinkedHandles.delete(bodyId);
    this.#closeIfEvictedAndIdle(bodyId, handle);
  }

  /** Closes an evicted handle once it has no readers. */
  #closeIfEvictedAndIdle(bodyId: BodyId, handle: Handle): void {
    if (handle.readers > 0 || this.#find(bodyId) === handle) return;
    const closing: Promise<unknown> = handle.opening
      .then((result) => (typeof result === 'string' ? undefined : result.file.close()))
      .catch(() => undefined)
      .finally(() => {
        this.#closing.delete(closing);
      });
    this.#closing.add(closing);
  }

  /** Evicts handles of unlinked files that have been idle for `lingerMs`, and schedules the next check. */
  #expireLingering(): void {
    const { lingerMs } = this.#options;
    const now = this.#deps.clock.monotonicNow();
    let waitMs = Infinity;
    for (const [bodyId, handle] of [...this.#unlinkedHandles]) {
      const remainingMs = handle.readers > 0 ? lingerMs : lingerMs - elapsedMs(handle.lastReadAt, now);
      if (remainingMs <= 0) this.#evict(bodyId, handle);
      else waitMs = Math.min(waitMs, remainingMs);
    }
    this.#lingerTimer?.cancel();
    this.#lingerTimer =
      waitMs === Infinity || this.#isClosed
        ? null
        : this.#deps.clock.after(waitMs, () => {
            this.#expireLingering();
          });
  }
}

function toMemoryFile(content: Buffer): ReadableFile {
  return {
    read: (position, length) => Promise.resolve(content.subarray(position, position + length)),
    size: () => Promise.resolve(content.length),
  };
}
