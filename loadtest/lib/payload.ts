/**
 * Object bodies are a function of key, generation (the key's write counter) and size, so any reader can verify a body
 * without shared state.
 *
 * A body repeats a 4 KiB block of precomputed noise, and each block is stamped with the key hash, generation, size and
 * block index. Truncation, reordered blocks and mixed versions therefore all change the digest. Building a body is
 * mostly memory copies, which matters because k6 runs scripts about 50 times slower than Node.
 */
const BLOCK_BYTES = 4096;
const STAMP_BYTES = 20;
const FNV_PRIME = 16777619;
const FNV_OFFSET = 2166136261;
/** A different offset basis yields a second, independent hash. */
const SECOND_OFFSET = 0x9e3779b9;

let noise: Uint8Array | null = null;

export function generatePayload(key: string, generation: number, size: number): ArrayBuffer {
  const pattern = (noise ??= generateNoise());
  const bytes = new Uint8Array(size);
  const firstHash = hashText(key, FNV_OFFSET);
  const secondHash = hashText(key, SECOND_OFFSET);
  const offset = (firstHash ^ Math.imul(generation, FNV_PRIME)) >>> 20;
  const block = pattern.subarray(offset, offset + BLOCK_BYTES);
  const view = new DataView(bytes.buffer);
  const stamp = [firstHash, secondHash, generation >>> 0, size >>> 0, 0];
  for (let blockStart = 0, index = 0; blockStart < size; blockStart += BLOCK_BYTES, index++) {
    const remaining = size - blockStart;
    bytes.set(remaining < BLOCK_BYTES ? block.subarray(0, remaining) : block, blockStart);
    stamp[4] = index;
    if (remaining >= STAMP_BYTES)
      for (let i = 0; i < stamp.length; i++) view.setUint32(blockStart + 4 * i, stamp[i] ?? 0);
  }
  return bytes.buffer;
}

/** Computes FNV-1a with the given offset basis. */
export function hashText(text: string, offsetBasis: number = FNV_OFFSET): number {
  let hash = offsetBasis;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), FNV_PRIME);
  return hash >>> 0;
}

/**
 * Generates two blocks of noise, so that a full block starts at each of 4096 offsets. Source: Marsaglia, "Xorshift
 * RNGs".
 */
function generateNoise(): Uint8Array {
  const words = new Uint32Array((2 * BLOCK_BYTES) / 4);
  let state = FNV_OFFSET;
  for (let i = 0; i < words.length; i++) {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    words[i] = state;
  }
  return new Uint8Array(words.buffer);
}
