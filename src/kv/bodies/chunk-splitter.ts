/** Copies buffers of any length into fixed-size chunks. The last chunk may be shorter. */
import { allocateChunk, freeBody } from '../../common/domain/body-memory.ts';

export class ChunkSplitter {
  readonly #chunkBytes: number;
  #partial: Buffer | null = null;
  #filledBytes = 0;

  constructor(chunkBytes: number) {
    this.#chunkBytes = chunkBytes;
  }

  *split(buffer: Buffer): Generator<Buffer> {
    for (let offset = 0; offset < buffer.length;) {
      this.#partial ??= allocateChunk(this.#chunkBytes);
      const copied = buffer.copy(this.#partial, this.#filledBytes, offset);
      this.#filledBytes += copied;
      offset += copied;
      if (this.#filledBytes < this.#chunkBytes) continue;
      const full = this.#partial;
      this.#partial = null;
      this.#filledBytes = 0;
      yield full;
    }
  }

  flush(): Buffer | null {
    const partial = this.#partial;
    if (partial === null) return null;
    const rest = Buffer.allocUnsafeSlow(this.#filledBytes);
    partial.copy(rest, 0, 0, this.#filledBytes);
    freeBody(partial);
    this.#partial = null;
    this.#filledBytes = 0;
    return rest;
  }
}
