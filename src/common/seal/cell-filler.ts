import { allocateCell, retainChunk, truncateChunk, type Pool } from '../domain/bodies/body-memory.ts';
import { copyBytes } from '../encoding/bytes.ts';

/** Collects input of any length in one cell at a time. */
export class CellFiller {
  readonly #cellBytes: number;
  #cell: Buffer | null = null;
  #length = 0;

  constructor(cellBytes: number) {
    this.#cellBytes = cellBytes;
  }

  get isEmpty(): boolean {
    return this.#length === 0;
  }

  get isFull(): boolean {
    return this.#length === this.#cellBytes;
  }

  /**
   * Takes what fits, and returns its length. A whole cell of this thread's pool is shared instead of copied.
   *
   * @param pool - See `allocateCell`.
   */
  fill(bytes: Buffer, offset: number, pool?: Pool | null): number {
    const isWhole = this.#cell === null && pool === undefined && offset === 0 && bytes.length === this.#cellBytes;
    if (isWhole && (this.#cell = retainChunk(bytes)) !== null) return (this.#length = bytes.length);
    const copied = copyBytes(bytes, offset, (this.#cell ??= allocateCell(this.#cellBytes, pool)), this.#length);
    this.#length += copied;
    return copied;
  }

  /** Returns what has been collected, which the caller must free. */
  take(): Buffer {
    const cell = this.#cell === null ? Buffer.alloc(0) : truncateChunk(this.#cell, this.#length);
    this.#cell = null;
    this.#length = 0;
    return cell;
  }
}
