/**
 * Reads a local file and detects concurrent modification. The last chunk is withheld until all chunks are known to come
 * from one version of the file, so a streaming upload never completes with a mix of old and new content.
 *
 * The read is consistent if the file's timestamps are unchanged, or if a second read returns the same bytes (as for an
 * append-only log). Timestamps are not trusted for a file modified within the last clock tick.
 *
 * An mmap write updates the timestamps only when it dirties a clean page. Small files are therefore always read twice.
 * Large files are synced first, which makes all pages clean. Only mmap writes to large files on an in-memory file
 * system remain undetected.
 *
 * Some files report the wrong size (/proc, FUSE), so the size is trusted only if the file really ends there.
 */
import { createHash } from 'node:crypto';
import { constants } from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';
import { crc32 } from '../../../common/encoding/crc32.ts';
import { FileChangedError, type OpenFile } from '../../../common/ports/local-files.ts';
import { FILE_CHUNK_BYTES, readFileChunk } from './open-file.ts';

/** Upper bound on the granularity of file timestamps: more than two ticks of any kernel clock. */
const TICK_MS = 25;
/** Used instead of TICK_MS on file systems whose timestamps have a resolution of one or two seconds. */
const COARSE_TICK_MS = 2050;
/** Files up to this size are always read twice. */
const MAX_REREAD_BYTES = 64 * 1024 * 1024;

type Stat = Awaited<ReturnType<typeof statBigInt>>;

export async function openConsistentFile(path: string, shouldHash: boolean): Promise<OpenFile> {
  // O_NONBLOCK, because the file may have been replaced by a pipe since the caller checked it.
  const handle = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  try {
    const initialStats = await statBigInt(handle);
    // Sync after the stat, so that any later mmap write changes the timestamps. Ignore file systems that lack
    // fdatasync.
    if (initialStats.size > MAX_REREAD_BYTES) await handle.datasync().catch(() => undefined);
    const file = new ConsistentFile(path, handle, initialStats);
    await file.begin();
    if (shouldHash) await file.hash();
    return file;
  } catch (error) {
    await handle.close();
    throw error;
  }
}

class ConsistentFile implements OpenFile {
  size: number | null = null;
  sha256: string | undefined;
  readonly #path: string;
  readonly #handle: FileHandle;
  readonly #initialStats: Stat;
  readonly #areTimestampsReliable: boolean;
  /** Number of bytes read so far, which `#checksum` covers. */
  #offset = 0;
  #checksum = 0;
  /** The chunk that has been read but not yet returned. */
  #nextChunk: Buffer | null = null;

  constructor(path: string, handle: FileHandle, initialStats: Stat) {
    this.#path = path;
    this.#handle = handle;
    this.#initialStats = initialStats;
    this.#areTimestampsReliable = areTimestampsReliable(initialStats);
  }

  async begin(): Promise<void> {
    this.#nextChunk = await this.#read();
    if (this.#offset < FILE_CHUNK_BYTES) this.size = this.#offset;
    else if (await isEndOfFile(this.#handle, Number(this.#initialStats.size)))
      this.size = Number(this.#initialStats.size);
    if (this.#nextChunk === null) await this.#verifyUnchanged();
  }

  /** Hashes the bytes that `next` will return, even if the file grows or is generated on each read. */
  async hash(): Promise<void> {
    if (this.size === null) return;
    const digest = createHash('sha256').update(this.#nextChunk ?? '');
    for (let offset = this.#offset; offset < this.size; offset += FILE_CHUNK_BYTES)
      digest.update(await readFileChunk(this.#handle, offset, Math.min(FILE_CHUNK_BYTES, this.size - offset)));
    this.sha256 = digest.digest('hex');
  }

  async next(): Promise<Buffer | null> {
    const chunk = this.#nextChunk;
    if (chunk === null) return null;
    this.#nextChunk = await this.#read();
    if (this.#nextChunk === null) await this.#verifyUnchanged();
    return chunk;
  }

  async close(): Promise<void> {
    await this.#handle.close();
  }

  async #read(): Promise<Buffer | null> {
    const chunk = await readFileChunk(
      this.#handle,
      null,
      Math.min(FILE_CHUNK_BYTES, (this.size ?? Infinity) - this.#offset),
    );
    if (chunk.length === 0) return null;
    this.#offset += chunk.length;
    this.#checksum = crc32(chunk, this.#checksum);
    return chunk;
  }

  /** @throws If the file changed while it was being read. */
  async #verifyUnchanged(): Promise<void> {
    const { size, mtimeNs, ctimeNs } = await statBigInt(this.#handle);
    const { size: sizeBefore, mtimeNs: mtimeBefore, ctimeNs: ctimeBefore } = this.#initialStats;
    // Skip the reread if the size was misreported: such a file is generated on each read and cannot be memory-mapped.
    const mustReread = this.#offset <= MAX_REREAD_BYTES && BigInt(this.#offset) === sizeBefore;
    const isUnmodified =
      !mustReread &&
      this.#areTimestampsReliable &&
      size === sizeBefore &&
      mtimeNs === mtimeBefore &&
      ctimeNs === ctimeBefore;
    const isComplete = this.size === null || this.#offset === this.size;
    if (!isComplete || !(isUnmodified || (await this.#hasSameBytes()))) throw new FileChangedError(this.#path);
  }

  async #hasSameBytes(): Promise<boolean> {
    let checksum = 0;
    for (let offset = 0; offset < this.#offset;) {
      const chunk = await readFileChunk(this.#handle, offset, Math.min(FILE_CHUNK_BYTES, this.#offset - offset));
      if (chunk.length === 0) return false;
      offset += chunk.length;
      checksum = crc32(chunk, checksum);
    }
    return checksum === this.#checksum;
  }
}

const statBigInt = (handle: FileHandle) => handle.stat({ bigint: true });

/** Whether any later write would change the modification time. */
function areTimestampsReliable({ mtimeNs }: Stat): boolean {
  const tickMs = mtimeNs % 1_000_000_000n === 0n ? COARSE_TICK_MS : TICK_MS;
  return Math.abs(Date.now() - Number(mtimeNs / 1_000_000n)) >= tickMs;
}

async function isEndOfFile(handle: FileHandle, size: number): Promise<boolean> {
  try {
    return size > 0 && (await readFileChunk(handle, size - 1, 2)).length === 1;
  } catch {
    // The file is not seekable.
    return false;
  }
}
