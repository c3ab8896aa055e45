/**
 * BLAKE3 in JavaScript, for what the native module cannot do: copy a running hash, and run without a binary. It is
 * some 30 times slower. Source: https://github.com/BLAKE3-team/BLAKE3-specs.
 */
const BLOCK_BYTES = 64;
const BLOCKS_PER_CHUNK = 16;
const [CHUNK_START, CHUNK_END, PARENT, ROOT] = [1, 2, 4, 8];
const IV = Int32Array.of(
  0x6a09e667,
  0xbb67ae85,
  0x3c6ef372,
  0xa54ff53a,
  0x510e527f,
  0x9b05688c,
  0x1f83d9ab,
  0x5be0cd19,
);
const PERMUTATION = [2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8];

/** For each of the seven rounds, the offsets of the block's 16 words in the order of their use. */
const SCHEDULE = Uint8Array.from({ length: 7 * 16 }, (_, i) => 4 * permute(i % 16, Math.floor(i / 16)));

function permute(word: number, times: number): number {
  return times === 0 ? word : permute(PERMUTATION[word] as number, times - 1);
}

export class PortableBlake3 {
  /** The chaining values of complete subtrees, largest first. They are never modified. */
  #subtrees: Int32Array[] = [];
  #value = IV.slice();
  #blockCount = 0;
  /** Compressed only when more input follows, because the last block has other flags. */
  readonly #block = new Uint8Array(BLOCK_BYTES);
  #blockLength = 0;

  update(bytes: Uint8Array): void {
    const input = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    for (let offset = 0; offset < bytes.length;) {
      if (this.#blockLength === BLOCK_BYTES) {
        this.#addBlock(new DataView(this.#block.buffer), 0);
        this.#blockLength = 0;
      }
      for (; this.#blockLength === 0 && bytes.length - offset > BLOCK_BYTES; offset += BLOCK_BYTES)
        this.#addBlock(input, offset);
      const part = bytes.subarray(offset, offset + BLOCK_BYTES - this.#blockLength);
      this.#block.set(part, this.#blockLength);
      this.#blockLength += part.length;
      offset += part.length;
    }
  }

  copy(): PortableBlake3 {
    const copy = new PortableBlake3();
    copy.#subtrees = [...this.#subtrees];
    copy.#value.set(this.#value);
    copy.#blockCount = this.#blockCount;
    copy.#block.set(this.#block);
    copy.#blockLength = this.#blockLength;
    return copy;
  }

  /** Returns the hash of the input so far. More input may follow. */
  digestBuffer(): Buffer {
    let value: Int32Array = this.#value.slice();
    const block = new DataView(this.#block.fill(0, this.#blockLength).buffer);
    const flags = this.#getStartFlag() | CHUNK_END | (this.#subtrees.length === 0 ? ROOT : 0);
    compress(value, block, 0, Math.floor(this.#blockCount / BLOCKS_PER_CHUNK), this.#blockLength, flags);
    value = this.#subtrees.reduceRight((right, left, i) => mergeSubtrees(left, right, i === 0 ? ROOT : 0), value);
    const digest = Buffer.alloc(32);
    for (const [i, word] of value.entries()) digest.writeInt32LE(word, 4 * i);
    return digest;
  }

  #getStartFlag(): number {
    return this.#blockCount % BLOCKS_PER_CHUNK === 0 ? CHUNK_START : 0;
  }

  #addBlock(input: DataView, offset: number): void {
    const chunk = Math.floor(this.#blockCount / BLOCKS_PER_CHUNK);
    const startFlag = this.#getStartFlag();
    const endsChunk = ++this.#blockCount % BLOCKS_PER_CHUNK === 0;
    compress(this.#value, input, offset, chunk, BLOCK_BYTES, startFlag | (endsChunk ? CHUNK_END : 0));
    if (!endsChunk) return;
    let value: Int32Array = this.#value;
    for (let count = chunk + 1; count % 2 === 0; count /= 2)
      value = mergeSubtrees(this.#subtrees.pop() as Int32Array, value, 0);
    this.#subtrees.push(value);
    this.#value = IV.slice();
  }
}

const parentBlock = new DataView(new ArrayBuffer(BLOCK_BYTES));

function mergeSubtrees(left: Int32Array, right: Int32Array, flags: number): Int32Array {
  for (let i = 0; i < 8; i++) {
    parentBlock.setInt32(4 * i, left[i] as number, true);
    parentBlock.setInt32(32 + 4 * i, right[i] as number, true);
  }
  const value = IV.slice();
  compress(value, parentBlock, 0, 0, BLOCK_BYTES, PARENT | flags);
  return value;
}

/** Replaces the chaining value `h`. The state's rows a to d are local variables, which stay in registers. */
// prettier-ignore
function compress(h: Int32Array, input: DataView, at: number, counter: number, length: number, flags: number): void {
  let a0 = h[0] as number, a1 = h[1] as number, a2 = h[2] as number, a3 = h[3] as number;
  let b0 = h[4] as number, b1 = h[5] as number, b2 = h[6] as number, b3 = h[7] as number;
  let c0 = IV[0] as number, c1 = IV[1] as number, c2 = IV[2] as number, c3 = IV[3] as number;
  let d0 = counter | 0, d1 = (counter / 2 ** 32) | 0, d2 = length, d3 = flags;
  for (let s = 0; s < SCHEDULE.length; s += 8) {
    // Both halves of the function G, on the four columns.
    for (let i = s, p = 16, q = 12; i < s + 2; i++, p = 8, q = 7) {
      a0 = (a0 + b0 + input.getInt32(at + (SCHEDULE[i] as number), true)) | 0;
      a1 = (a1 + b1 + input.getInt32(at + (SCHEDULE[i + 2] as number), true)) | 0;
      a2 = (a2 + b2 + input.getInt32(at + (SCHEDULE[i + 4] as number), true)) | 0;
      a3 = (a3 + b3 + input.getInt32(at + (SCHEDULE[i + 6] as number), true)) | 0;
      d0 = rotate(d0 ^ a0, p); d1 = rotate(d1 ^ a1, p); d2 = rotate(d2 ^ a2, p); d3 = rotate(d3 ^ a3, p);
      c0 = (c0 + d0) | 0; c1 = (c1 + d1) | 0; c2 = (c2 + d2) | 0; c3 = (c3 + d3) | 0;
      b0 = rotate(b0 ^ c0, q); b1 = rotate(b1 ^ c1, q); b2 = rotate(b2 ^ c2, q); b3 = rotate(b3 ^ c3, q);
    }
    // Turns the diagonals into columns, or back.
    let t = c0; c0 = c2; c2 = t; t = c1; c1 = c3; c3 = t;
    if (s % 16 === 0) { t = b0; b0 = b1; b1 = b2; b2 = b3; b3 = t; t = d3; d3 = d2; d2 = d1; d1 = d0; d0 = t; }
    else { t = b3; b3 = b2; b2 = b1; b1 = b0; b0 = t; t = d0; d0 = d1; d1 = d2; d2 = d3; d3 = t; }
  }
  h[0] = a0 ^ c0; h[1] = a1 ^ c1; h[2] = a2 ^ c2; h[3] = a3 ^ c3;
  h[4] = b0 ^ d0; h[5] = b1 ^ d1; h[6] = b2 ^ d2; h[7] = b3 ^ d3;
}

function rotate(word: number, bits: number): number {
  return (word >>> bits) | (word << (32 - bits));
}
