/**
 * Sequential file reader that buffers large windows, so that small reads need no I/O.
 *
 * A sector that remains unreadable after a retry is returned as zeros, which fail checksum validation. The reader
 * tracks such sectors because zeros can also mean unwritten space.
 */
import type { DiskFile } from '../../common/ports/disk.ts';
import { readWithRetry, catchUnreadable } from '../io/unreadable.ts';

/** Size of each disk read. */
export const WINDOW_BYTES = 4 * 1024 * 1024;
/** Granularity of media errors. */
const SECTOR_BYTES = 4096;
/** A failed read can take seconds, so a node treats the rest of a window as unreadable after this many bad sectors. */
const MAX_BAD_SECTORS = 16;

export class WindowedReader {
  readonly #file: Pick<DiskFile, 'read'>;
  readonly size: number;
  /** Delay before retrying a failed read. */
  readonly #retryDelay: () => Promise<void>;
  readonly #maxBadSectors: number;
  #window: Buffer = Buffer.alloc(0);
  #windowOffset = 0;
  /** End offset of the last unreadable sector. */
  #unreadableEnd = 0;

  constructor(
    file: Pick<DiskFile, 'read'>,
    size: number,
    retryDelay: () => Promise<void>,
    maxBadSectors = MAX_BAD_SECTORS,
  ) {
    this.#maxBadSectors = maxBadSectors;
    this.#file = file;
    this.size = size;
    this.#retryDelay = retryDelay;
  }

  /** Returns up to `length` bytes starting at `offset`. */
  async read(offset: number, length: number): Promise<Buffer> {
    const available = Math.max(0, Math.min(length, this.size - offset));
    if (offset < this.#windowOffset || offset + available > this.#windowOffset + this.#window.length) {
      const bytes = Math.min(Math.max(available, WINDOW_BYTES), Math.max(0, this.size - offset));
      const window = await readWithRetry(() => this.#file.read(offset, bytes), this.#retryDelay);
      this.#window = window ?? (await this.#readSectors(offset, bytes));
      this.#windowOffset = offset;
    }
    return this.#window.subarray(offset - this.#windowOffset, offset - this.#windowOffset + available);
  }

  /** Returns whether any data read so far at or after `offset` was unreadable. */
  isUnreadableFrom(offset: number): boolean {
    return this.#unreadableEnd > offset;
  }

  async #readSectors(from: number, length: number): Promise<Buffer> {
    const bytes = Buffer.alloc(length);
    let badSectors = 0;
    for (let offset = from; offset < from + length;) {
      const next = Math.min(from + length, (Math.floor(offset / SECTOR_BYTES) + 1) * SECTOR_BYTES);
      const sector =
        badSectors < this.#maxBadSectors ? await catchUnreadable(this.#file.read(offset, next - offset)) : null;
      if (sector === null) {
        badSectors++;
        this.#unreadableEnd = Math.max(this.#unreadableEnd, next);
      } else sector.copy(bytes, offset - from);
      offset = next;
    }
    return bytes;
  }
}
