const SMALL_CHUNK_BYTES = 4096;
/** Limits per-object overhead: each Buffer costs about 200 bytes regardless of its length. */
const MAX_SMALL_CHUNKS = 64;

/**
 * Like Buffer.concat, but the result has its own memory. A slice of Node's buffer pool keeps the whole slab (up to
 * 64 KiB) alive, so a client could pin one slab for every few bytes of an unfinished body.
 */
function concatUnpooled(chunks: readonly Buffer[]): Buffer {
  const result = Buffer.allocUnsafeSlow(chunks.reduce((sum, chunk) => sum + chunk.length, 0));
  let offset = 0;
  for (const chunk of chunks) offset += chunk.copy(result, offset);
  return result;
}

/** Copies `bytes` if it is a small view of a larger allocation, so that the allocation can be garbage collected. */
export function compactBuffer(bytes: Buffer): Buffer {
  return 2 * bytes.length < bytes.buffer.byteLength ? concatUnpooled([bytes]) : bytes;
}

/**
 * A FIFO queue of body chunks that merges small ones. The client chooses the chunk sizes, and without merging a body of
 * one-byte chunks would cost a Buffer, a promise and a hash call per byte. Large chunks pass through without a copy.
 */
export class ChunkQueue {
  readonly #readyChunks: Buffer[] = [];
  #smallChunks: Buffer[] = [];
  #smallBytes = 0;

  push(chunk: Buffer): void {
    if (chunk.length >= SMALL_CHUNK_BYTES) {
      this.flush();
      this.#readyChunks.push(chunk);
      return;
    }
    this.#smallChunks.push(chunk);
    this.#smallBytes += chunk.length;
    if (this.#smallBytes >= SMALL_CHUNK_BYTES) this.flush();
    else if (this.#smallChunks.length >= MAX_SMALL_CHUNKS) this.#smallChunks = [concatUnpooled(this.#smallChunks)];
  }

  /** Whether `shift` would return undefined. Up to 4 KiB of small chunks may still be buffered for merging. */
  get isEmpty(): boolean {
    return this.#readyChunks.length === 0;
  }

  shift(): Buffer | undefined {
    return this.#readyChunks.shift();
  }

  /** Makes the bytes that are waiting to be merged available to `shift`. */
  flush(): void {
    const [first] = this.#smallChunks;
    if (first === undefined) return;
    this.#readyChunks.push(this.#smallChunks.length === 1 ? first : concatUnpooled(this.#smallChunks));
    this.#smallChunks = [];
    this.#smallBytes = 0;
  }

  drain(): Buffer[] {
    this.flush();
    return this.#readyChunks.splice(0);
  }
}
