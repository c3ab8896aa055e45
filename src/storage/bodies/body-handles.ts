/**
 * Reads body files (object data) through an LRU cache of open file handles, verifying every chunk.
 *
 * An unlinked file stays readable while its handle is open, so a download in progress survives an overwrite. The handle
 * of an unlinked file stays open ("lingers") until it has been idle for `lingerMs`.
 *
 * Cost: one CRC per chunk read, and 4 bytes of memory per chunk of each open file.
 *
 * Source: protocol#reads, R7.
 */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Disk, DiskFile } from '../../common/ports/disk.ts';
import { openIfExists } from './disk-errors.ts';
import { getBodyPath, verifyChunks, readBodyMetadata, type BodyFileMetadata } from './body-format.ts';

export interface BodyHandlesDeps {
  readonly disk: Disk;
  readonly clock: Clock;
}

export interface BodyHandlesOptions {
  /** The node's data directory. */
  readonly directory: string;
  /** How long an unlinked file stays readable after its last read. */
  readonly lingerMs: number;
}

export type BodyRead =
  | { readonly kind: 'read'; readonly bytes: Buffer; readonly size: number }
  | { readonly kind: 'missing' }
  | { readonly kind: 'corrupt' };

/** Cache size: above the expected number of concurrent large downloads, well below the file descriptor limit. */
const MAX_HANDLES = 64;

interface Handle {
  readonly opening: Promise<OpenResult>;
  readers: number;
  lastReadAt: MonotonicMs;
  /** The file is, or is about to be, unlinked. Closing the handle frees its space. */
  isUnlinked: boolean;
}

type OpenResult = { readonly file: DiskFile; readonly metadata: BodyFileMetadata } | 'missing' | 'corrupt';

export class BodyHandles {
  readonly #deps: BodyHandlesDeps;
  readonly #options: BodyHandlesOptions;
  /** Least recently used first. */
  readonly #handles = new Map<BodyId, Handle>();
  readonly #closing = new Set<Promise<unknown>>();
  #lingerTimer: Timer | null = null;
  #isClosed = false;

  constructor(deps: BodyHandlesDeps, options: BodyHandlesOptions) {
    this.#deps = deps;
    this.#options = options;
  }

  /** Returns whether the body's file is unlinked but still readable through an open handle. */
  isUnlinkedButOpen(bodyId: BodyId): boolean {
    return this.#handles.get(bodyId)?.isUnlinked === true;
  }

  /** Reads bytes [offset, offset + length), verifying every chunk that the range overlaps. Disk errors propagate. */
  async read(bodyId: BodyId, offset: number, length: number): Promise<BodyRead> {
    const handle = this.#acquire(bodyId);
    try {
      const result = await handle.opening;
      if (result === 'missing' || result === 'corrupt') {
        this.#evict(bodyId, handle);
        return { kind: result };
      }
      const { file, metadata } = result;
      const { size, chunkBytes } = metadata;
      const end = Math.min(offset + length, size);
      if (end <= offset) return { kind: 'read', bytes: Buffer.alloc(0), size };
      const firstChunk = Math.floor(offset / chunkBytes);
      const from = firstChunk * chunkBytes;
      const readBytes = Math.min(Math.ceil(end / chunkBytes) * chunkBytes, size) - from;
      const bytes = await file.read(from, readBytes);
      if (bytes.length !== readBytes || !verifyChunks(bytes, firstChunk, metadata)) {
        this.#evict(bodyId, handle);
        return { kind: 'corrupt' };
      }
      // Return the same Buffer if possible, because its checksum is cached.
      return {
        kind: 'read',
        bytes: end - offset === readBytes ? bytes : bytes.subarray(offset - from, end - from),
        size,
      };
    } catch (error) {
      this.#evict(bodyId, handle);
      throw error;
    } finally {
      handle.readers--;
      handle.lastReadAt = this.#deps.clock.monotonicNow();
      this.#closeIfEvictedAndIdle(bodyId, handle);
      this.#evictExcess();
    }
  }

  /** Evicts the handle because the file is being replaced. The next read reopens it. */
  invalidate(bodyId: BodyId): void {
    this.#evict(bodyId, this.#handles.get(bodyId));
  }

  /** Marks the file as unlinked. Its handle stays open for downloads in progress. */
  markUnlinked(bodyId: BodyId): void {
    const handle = this.#handles.get(bodyId);
    if (handle === undefined) return;
    handle.isUnlinked = true;
    this.#expireLingering();
  }

  /** Closes all handles. A handle with reads in flight closes when they complete. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#lingerTimer?.cancel();
    for (const [bodyId, handle] of [...this.#handles]) this.#evict(bodyId, handle);
    while (this.#closing.size > 0) await Promise.all(this.#closing);
  }

  /** Returns the cached handle, or opens one, and increments its reader count. */
  #acquire(bodyId: BodyId): Handle {
    const handle = this.#handles.get(bodyId) ?? {
      opening: this.#open(bodyId),
      readers: 0,
      lastReadAt: this.#deps.clock.monotonicNow(),
      isUnlinked: false,
    };
    handle.readers++;
    this.#handles.delete(bodyId);
    this.#handles.set(bodyId, handle);
    this.#evictExcess();
    return handle;
  }

  async #open(bodyId: BodyId): Promise<OpenResult> {
    const file = await openIfExists(this.#deps.disk, getBodyPath(this.#options.directory, bodyId), 'read');
    if (file === null) return 'missing';
    try {
      const metadata = await readBodyMetadata(file, bodyId);
      if (metadata !== null) return { file, metadata };
    } catch (error) {
      await file.close();
      throw error;
    }
    await file.close();
    return 'corrupt';
  }

  #evictExcess(): void {
    for (const [bodyId, handle] of this.#handles) {
      if (this.#handles.size <= MAX_HANDLES) return;
      if (handle.readers === 0) this.#evict(bodyId, handle);
    }
  }

  #evict(bodyId: BodyId, handle: Handle | undefined): void {
    if (handle === undefined || this.#handles.get(bodyId) !== handle) return;
    this.#handles.delete(bodyId);
    this.#closeIfEvictedAndIdle(bodyId, handle);
  }

  /** Closes an evicted handle once it has no readers. */
  #closeIfEvictedAndIdle(bodyId: BodyId, handle: Handle): void {
    if (handle.readers > 0 || this.#handles.get(bodyId) === handle) return;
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
    for (const [bodyId, handle] of [...this.#handles]) {
      if (!handle.isUnlinked) continue;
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
