/**
 * A file read from front to back in large windows: small views cost no call to the disk.
 *
 * A sector that can't be read twice doesn't end the reading: its bytes are zeros, which fit no checksum. Where such
 * sectors are stays known, because zeros may also mean that nothing was written there.
 */
import type { DiskFile } from '../../common/ports/disk.ts';
import { readTwice, unlessUnreadable } from '../unreadable.ts';

/** Bytes read at a time. */
export const WINDOW_BYTES = 4 * 1024 * 1024;
/** What a disk loses at a time. */
const SECTOR_BYTES = 4096;
/** Each may take seconds; what lies behind so many in one window isn't tried. */
const LOST_SECTORS_MAX = 16;

export class FileWindows {
  readonly #file: Pick<DiskFile, 'read'>;
  readonly size: number;
  /** Awaited before a read that failed is made again. */
  readonly #pause: () => Promise<void>;
  #window: Buffer = Buffer.alloc(0);
  #windowFrom = 0;
  /** End of the last sector that can't be read. */
  #unreadableTo = 0;

  constructor(file: Pick<DiskFile, 'read'>, size: number, pause: () => Promise<void>) {
    this.#file = file;
    this.size = size;
    this.#pause = pause;
  }

  /** Up to `length` bytes from `offset`. */
  async view(offset: number, length: number): Promise<Buffer> {
    const available = Math.max(0, Math.min(length, this.size - offset));
    if (offset < this.#windowFrom || offset + available > this.#windowFrom + this.#window.length) {
      const bytes = Math.min(Math.max(available, WINDOW_BYTES), Math.max(0, this.size - offset));
      const whole = await readTwice(() => this.#file.read(offset, bytes), this.#pause);
      this.#window = whole ?? (await this.#readSectors(offset, bytes));
      this.#windowFrom = offset;
    }
    return this.#window.subarray(offset - this.#windowFrom, offset - this.#windowFrom + available);
  }

  /** Whether something from `offset` on, as far as it was viewed, can't be read. */
  isUnreadableFrom(offset: number): boolean {
    return this.#unreadableTo > offset;
  }

  async #readSectors(from: number, length: number): Promise<Buffer> {
    const bytes = Buffer.alloc(length);
    let lost = 0;
    for (let at = from; at < from + length;) {
      const next = Math.min(from + length, (Math.floor(at / SECTOR_BYTES) + 1) * SECTOR_BYTES);
      const sector = lost < LOST_SECTORS_MAX ? await unlessUnreadable(this.#file.read(at, next - at)) : null;
      if (sector === null) {
        lost++;
        this.#unreadableTo = Math.max(this.#unreadableTo, next);
      } else sector.copy(bytes, at - from);
      at = next;
    }
    return bytes;
  }
}
