/**
 * Copies buffers of any length into stripes of k equal cells, which are the data shards' chunks. With k = 1, a stripe
 * is simply a chunk. The caller owns the cells. Source: docs/internals/erasure-coding.md#format.
 */
import { allocateChunk, freeBody } from '../../common/domain/bodies/body-memory.ts';
import { getShardSize } from '../../common/domain/bodies/erasure-code.ts';

export class StripeSplitter {
  readonly #chunkBytes: number;
  readonly #dataShards: number;
  #chunks: Buffer[] = [];
  #filledBytes = 0;

  constructor(chunkBytes: number, dataShards: number) {
    this.#chunkBytes = chunkBytes;
    this.#dataShards = dataShards;
  }

  /** Yields the stripes that `buffer` completes. */
  *split(buffer: Buffer): Generator<Buffer[]> {
    for (let offset = 0; offset < buffer.length;) {
      const chunk = (this.#chunks[Math.floor(this.#filledBytes / this.#chunkBytes)] ??= allocateChunk(
        this.#chunkBytes,
      ));
      const copied = buffer.copy(chunk, this.#filledBytes % this.#chunkBytes, offset);
      this.#filledBytes += copied;
      offset += copied;
      if (this.#filledBytes === this.#dataShards * this.#chunkBytes) yield this.#takeChunks();
    }
  }

  /** Returns the last, incomplete stripe as k shorter cells padded with zeros, or null if there is none. */
  flush(): Buffer[] | null {
    const length = this.#filledBytes;
    if (length === 0) return null;
    const chunks = this.#takeChunks();
    const cellBytes = getShardSize(length, this.#dataShards);
    const cells = Array.from({ length: this.#dataShards }, (_, i) => {
      const cell = allocateChunk(cellBytes);
      let filled = 0;
      const at = i * cellBytes;
      while (filled < cellBytes && at + filled < length) {
        const chunk = chunks[Math.floor((at + filled) / this.#chunkBytes)] as Buffer;
        const start = (at + filled) % this.#chunkBytes;
        filled += chunk.copy(cell, filled, start, Math.min(chunk.length, start + length - at - filled));
      }
      return cell.fill(0, filled);
    });
    for (const chunk of chunks) freeBody(chunk);
    return cells;
  }

  #takeChunks(): Buffer[] {
    const chunks = this.#chunks;
    this.#chunks = [];
    this.#filledBytes = 0;
    return chunks;
  }
}
