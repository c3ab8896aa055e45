/** Chunk cutter: pieces of any length in, chunks of one length out, the last one shorter. Chunks are copies. */
import { chunkMemory, freeBody } from '../../common/domain/body-memory.ts';

export class ChunkCutter {
  readonly #chunkBytes: number;
  #partial: Buffer | null = null;
  #filled = 0;

  constructor(chunkBytes: number) {
    this.#chunkBytes = chunkBytes;
  }

  /** The chunks that this piece completes. */
  *cut(piece: Buffer): Generator<Buffer> {
    for (let at = 0; at < piece.length;) {
      this.#partial ??= chunkMemory(this.#chunkBytes);
      const copied = piece.copy(this.#partial, this.#filled, at);
      this.#filled += copied;
      at += copied;
      if (this.#filled < this.#chunkBytes) continue;
      const full = this.#partial;
      this.#partial = null;
      this.#filled = 0;
      yield full;
    }
  }

  /** What is left at the end; null: nothing. */
  rest(): Buffer | null {
    const partial = this.#partial;
    if (partial === null) return null;
    const rest = Buffer.allocUnsafeSlow(this.#filled);
    partial.copy(rest, 0, 0, this.#filled);
    freeBody(partial);
    this.#partial = null;
    this.#filled = 0;
    return rest;
  }
}
