/**
 * A local file of which one state is read, or nothing to its end: the last piece is handed out only when all pieces
 * belong together. So whoever sends them as they come never completes a mixture of an old and a new state.
 *
 * They belong together when the file's times say that nobody wrote to it, or else when it is read a second time and
 * still has the same bytes, as a log has that only grows. Times don't show a second write in the same tick of the
 * clock, so those of a file that was written to just now say nothing.
 *
 * Nor do they show every write through memory (mmap): a page gets the file a new time only when it becomes dirty. So
 * files that are not large are always read a second time, while they are still in memory; the pages of large ones are
 * written out first, which makes the next write to each show. That leaves large files of a file system in memory.
 *
 * Some files have another length than they say (/proc, file systems in user space): a size is believed when the file
 * ends there.
 */
import { constants } from 'node:fs';
import { open, type FileHandle } from 'node:fs/promises';
import { crc32 } from 'node:zlib';
import { FileChanged, type OpenFile } from '../../common/ports/local-files.ts';
import { PIECE_BYTES, readPiece } from './open-file.ts';

/** Milliseconds: above two ticks of any kernel's clock. */
const TICK_MS = 25;
/** The same on file systems that keep times in whole seconds, or in two. */
const COARSE_TICK_MS = 2050;
/** Bytes up to which a second read costs little. */
const READ_TWICE_BYTES_MAX = 64 * 1024 * 1024;

type Stat = Awaited<ReturnType<typeof statOf>>;

export async function openSteadyFile(path: string): Promise<OpenFile> {
  // Not blocking: a pipe that took the file's place since it was looked at would wait for its other end.
  const handle = await open(path, constants.O_RDONLY | constants.O_NONBLOCK);
  try {
    const before = await statOf(handle);
    // Behind the look at its times. A file system that can't do it has nothing to write out.
    if (before.size > READ_TWICE_BYTES_MAX) await handle.datasync().catch(() => undefined);
    const file = new SteadyFile(path, handle, before);
    await file.begin();
    return file;
  } catch (error) {
    await handle.close();
    throw error;
  }
}

class SteadyFile implements OpenFile {
  size: number | null = null;
  readonly #path: string;
  readonly #handle: FileHandle;
  readonly #before: Stat;
  readonly #areTimesTelling: boolean;
  /** Bytes read, and their checksum. */
  #at = 0;
  #checksum = 0;
  /** Read, but not handed out. */
  #held: Buffer | null = null;

  constructor(path: string, handle: FileHandle, before: Stat) {
    this.#path = path;
    this.#handle = handle;
    this.#before = before;
    this.#areTimesTelling = areTelling(before);
  }

  async begin(): Promise<void> {
    this.#held = await this.#read();
    if (this.#at < PIECE_BYTES) this.size = this.#at;
    else if (await endsAt(this.#handle, Number(this.#before.size))) this.size = Number(this.#before.size);
    if (this.#held === null) await this.#check();
  }

  async next(): Promise<Buffer | null> {
    const piece = this.#held;
    if (piece === null) return null;
    this.#held = await this.#read();
    if (this.#held === null) await this.#check();
    return piece;
  }

  async close(): Promise<void> {
    await this.#handle.close();
  }

  async #read(): Promise<Buffer | null> {
    const piece = await readPiece(this.#handle, null, Math.min(PIECE_BYTES, (this.size ?? Infinity) - this.#at));
    if (piece.length === 0) return null;
    this.#at += piece.length;
    this.#checksum = crc32(piece, this.#checksum);
    return piece;
  }

  /** Rejects when what was read is no state of the file. */
  async #check(): Promise<void> {
    const { size, mtimeNs, ctimeNs } = await statOf(this.#handle);
    const { size: sizeBefore, mtimeNs: mtimeBefore, ctimeNs: ctimeBefore } = this.#before;
    // What has another length than it says is made up as it is read, and is in nobody's memory.
    const isReadTwice = this.#at <= READ_TWICE_BYTES_MAX && BigInt(this.#at) === sizeBefore;
    const isUntouched =
      !isReadTwice &&
      this.#areTimesTelling &&
      size === sizeBefore &&
      mtimeNs === mtimeBefore &&
      ctimeNs === ctimeBefore;
    const isIntact = this.size === null || this.#at === this.size;
    if (!isIntact || !(isUntouched || (await this.#hasSameBytes()))) throw new FileChanged(this.#path);
  }

  async #hasSameBytes(): Promise<boolean> {
    let checksum = 0;
    for (let at = 0; at < this.#at;) {
      const piece = await readPiece(this.#handle, at, Math.min(PIECE_BYTES, this.#at - at));
      if (piece.length === 0) return false;
      at += piece.length;
      checksum = crc32(piece, checksum);
    }
    return checksum === this.#checksum;
  }
}

const statOf = (handle: FileHandle) => handle.stat({ bigint: true });

/** Whether another write from now on would show. */
function areTelling({ mtimeNs }: Stat): boolean {
  const tickMs = mtimeNs % 1_000_000_000n === 0n ? COARSE_TICK_MS : TICK_MS;
  return Math.abs(Date.now() - Number(mtimeNs / 1_000_000n)) >= tickMs;
}

async function endsAt(handle: FileHandle, size: number): Promise<boolean> {
  try {
    return size > 0 && (await readPiece(handle, size - 1, 2)).length === 1;
  } catch {
    // It can only be read in order.
    return false;
  }
}
