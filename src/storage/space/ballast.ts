/**
 * The ballast, a file that keeps disk space from other programs. When the volume is full, it shrinks so that deletes,
 * Paxos promises and membership changes can still be logged. It shrinks in steps, because another program may take
 * whatever is released. It is filled with incompressible data, because a sparse file reserves nothing.
 *
 * Preallocating log segments was rejected because it protects only the active segment.
 */
import { allocateChunk, freeBody } from '../../common/domain/bodies/body-memory.ts';
import { CHUNK_BYTES } from '../../common/domain/limits.ts';
import type { Sleeper } from '../../common/pacing/sleeper.ts';
import type { Disk, DiskFile } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Random } from '../../common/ports/random.ts';
import { isOutOfSpace, openIfExists, removeIfExists, withFile } from '../io/disk-errors.ts';

export interface BallastDeps {
  readonly disk: Disk;
  readonly log: Log;
  readonly random: Random;
  /** Stopping it ends a write. */
  readonly sleeper: Sleeper;
}

/** The ballast is at most the volume size divided by this. */
export const BALLAST_DIVISOR = 64;
/** That would not last for one DeleteObjects on a tiny volume, which gets up to this much. */
const TINY_BALLAST = { divisor: 16, maxBytes: 16 * 2 ** 20 };
/** A release frees this fraction of the ballast, and at least one chunk. */
const RELEASE_FRACTION = 1 / 16;
const MIB = 2 ** 20;
/** An fsync of the log may have to wait for the unsynced part. */
const MAX_UNSYNCED_BYTES = 4 * MIB;
/** Smallest block size that file systems deduplicate. */
const PAGE_BYTES = 4096;

/** Returns the largest ballast for a volume with this size and reserve. */
export function getMaxBallastBytes(totalBytes: number, reserveBytes: number): number {
  const minBytes = Math.min(totalBytes / TINY_BALLAST.divisor, TINY_BALLAST.maxBytes);
  return Math.floor(Math.min(Math.max(totalBytes / BALLAST_DIVISOR, minBytes), reserveBytes));
}

export const BALLAST_NAME = 'ballast';

export function getBallastPath(directory: string): string {
  return `${directory}/${BALLAST_NAME}`;
}

export class Ballast {
  readonly #deps: BallastDeps;
  readonly #path: string;
  readonly #chunkBytes: number;
  #bytes = 0;
  #write: Promise<void> | null = null;
  #release: Promise<void> | null = null;

  /** Disk errors propagate. */
  static async open(deps: BallastDeps, directory: string, chunkBytes: number): Promise<Ballast> {
    const ballast = new Ballast(deps, getBallastPath(directory), chunkBytes);
    ballast.#bytes = (await withFile(deps.disk, ballast.#path, (file) => file.size())) ?? 0;
    return ballast;
  }

  private constructor(deps: BallastDeps, path: string, chunkBytes: number) {
    this.#deps = deps;
    this.#path = path;
    this.#chunkBytes = chunkBytes;
  }

  get bytes(): number {
    return this.#bytes;
  }

  /** Frees a part. Concurrent calls share one step. Returns false if none was left. */
  async release(): Promise<boolean> {
    if (this.#bytes === 0) return false;
    await (this.#release ??= this.#releaseStep().finally(() => (this.#release = null)));
    return true;
  }

  async #releaseStep(): Promise<void> {
    const { disk, log } = this.#deps;
    await this.#write;
    log.warn('Volume is full; releasing the space reserved for deletes', { bytes: this.#bytes });
    const stepBytes = Math.max(this.#chunkBytes, Math.ceil(this.#bytes * RELEASE_FRACTION));
    this.#bytes = await shrinkFile(disk, this.#path, this.#bytes - stepBytes).catch((error: unknown) => {
      log.warn('Failed to remove the ballast file', { error: String(error) });
      return 0;
    });
  }

  /**
   * Extends the file in the background, unless that is in progress.
   *
   * @param pauseMs - The delay after each chunk.
   * @param hasRoom - Asked before each chunk.
   */
  grow(targetBytes: number, pauseMs: number, hasRoom: () => boolean): void {
    const mayContinue = (): boolean =>
      this.#bytes < targetBytes && !this.#deps.sleeper.isStopped && this.#release === null && hasRoom();
    if (this.#write !== null || !mayContinue()) return;
    this.#write = this.#extend(targetBytes, pauseMs, mayContinue)
      .catch((error: unknown) => {
        if (!isOutOfSpace(error)) this.#deps.log.warn('Failed to write the ballast file', { error: String(error) });
      })
      .finally(() => {
        this.#write = null;
      });
  }

  /** Waits for the write in progress. Never rejects. */
  async whenIdle(): Promise<void> {
    await this.#write;
  }

  async #extend(targetBytes: number, pauseMs: number, mayContinue: () => boolean): Promise<void> {
    const { disk } = this.#deps;
    const file: DiskFile = (await openIfExists(disk, this.#path, 'update')) ?? (await disk.open(this.#path, 'create'));
    const random = Buffer.from(this.#deps.random.hex(Math.min(this.#chunkBytes, targetBytes - this.#bytes)), 'hex');
    let syncedBytes = this.#bytes;
    try {
      while (mayContinue()) {
        if (this.#bytes - syncedBytes >= MAX_UNSYNCED_BYTES) {
          await file.sync();
          syncedBytes = this.#bytes;
          continue;
        }
        const chunk = random.subarray(0, targetBytes - this.#bytes);
        // Reuse the random data to save CPU, but stamp each page with its offset to defeat deduplication.
        for (let offset = 0; offset + PAGE_BYTES <= chunk.length; offset += PAGE_BYTES)
          chunk.writeDoubleLE(this.#bytes + offset, offset);
        await writeDirectly(file, this.#bytes, chunk);
        this.#bytes += chunk.length;
        await this.#deps.sleeper.wait(pauseMs);
      }
      await file.sync();
    } finally {
      await file.close();
    }
  }
}

/** Chunks of the pool bypass the page cache, which would cost more CPU time than the uploads themselves. */
async function writeDirectly(file: DiskFile, position: number, bytes: Buffer): Promise<void> {
  const chunks: Buffer[] = [];
  for (let offset = 0; offset < bytes.length; offset += CHUNK_BYTES) {
    const chunk = allocateChunk(Math.min(CHUNK_BYTES, bytes.length - offset));
    bytes.copy(chunk, 0, offset);
    chunks.push(chunk);
  }
  await file.write(position, chunks);
  chunks.forEach(freeBody);
}

/** For startup, before there is a guard. Retries an operation that is out of space until the ballast is used up. */
export async function retryWithBallast<T>(
  deps: { readonly disk: Disk; readonly log: Pick<Log, 'warn'> },
  directory: string,
  operation: () => Promise<T>,
): Promise<T> {
  const path = getBallastPath(directory);
  for (;;) {
    try {
      return await operation();
    } catch (error) {
      const bytes = isOutOfSpace(error) ? await withFile(deps.disk, path, (file) => file.size()) : null;
      if (bytes === null) throw error;
      await shrinkFile(deps.disk, path, bytes - Math.max(MIB, Math.ceil(bytes * RELEASE_FRACTION)));
      deps.log.warn('Volume is full; released the space reserved for deletes in order to start', { directory });
    }
  }
}

/** Returns the new size. Removes the file if it cannot be truncated, as on a full copy-on-write file system. */
async function shrinkFile(disk: Disk, path: string, bytes: number): Promise<number> {
  const truncate = async (): Promise<boolean> => {
    const file = await disk.open(path, 'update');
    try {
      await file.truncate(bytes);
      // A journaling file system reuses the blocks only after a commit.
      await file.sync();
      return true;
    } finally {
      await file.close();
    }
  };
  if (bytes > 0 && (await truncate().catch(() => false))) return bytes;
  await removeIfExists(disk, path);
  return 0;
}
