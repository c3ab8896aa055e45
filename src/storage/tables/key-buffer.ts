/** Comparison, copying and hashing of keys. For short keys, loops are faster than Buffer's native methods. */
export const NO_BYTES: Buffer = Buffer.alloc(0);

const MIN_NATIVE_COPY_BYTES = 48;

export function copyBytes(source: Buffer, from: number, target: Buffer, to: number, length: number): void {
  if (length >= MIN_NATIVE_COPY_BYTES) source.copy(target, to, from, from + length);
  else for (let i = 0; i < length; i++) target[to + i] = source[from + i] as number;
}

export function maxKey(a: Buffer, b: Buffer): Buffer {
  return a.compare(b) >= 0 ? a : b;
}

/** @param b - Null is above all keys. */
export function minKey(a: Buffer, b: Buffer | null): Buffer {
  return b === null || a.compare(b) <= 0 ? a : b;
}

/** The finalizer of MurmurHash3. */
export function mixBits(value: number): number {
  const first = Math.imul(value ^ (value >>> 16), 0x85ebca6b);
  const second = Math.imul(first ^ (first >>> 13), 0xc2b2ae35);
  return second ^ (second >>> 16);
}

function createView(bytes: Buffer): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** A mutable key. Its capacity is a multiple of 4, so that it can be processed in words. */
export class KeyBuffer {
  bytes: Buffer = Buffer.allocUnsafe(64);
  length = 0;
  /** Two independent 32-bit hashes, set by `computeHashes`. */
  hash = 0;
  secondHash = 0;
  #view = createView(this.bytes);

  set(source: Buffer, length = source.length): this {
    this.setSuffix(0, source, 0, length);
    return this;
  }

  /** Replaces everything after the first `sharedBytes`. */
  setSuffix(sharedBytes: number, source: Buffer, from: number, length: number): void {
    this.#resize(sharedBytes + length);
    copyBytes(source, from, this.bytes, sharedBytes, length);
  }

  copyFrom(other: KeyBuffer): void {
    const { length } = other;
    this.#resize(length);
    const source = other.#view;
    const target = this.#view;
    for (let i = 0; i < length; i += 4) target.setInt32(i, source.getInt32(i, true), true);
  }

  countSharedBytes(other: KeyBuffer): number {
    const limit = Math.min(this.length, other.length);
    const a = this.#view;
    const b = other.#view;
    for (let i = 0; i < limit; i += 4) {
      const difference = a.getInt32(i) ^ b.getInt32(i);
      if (difference !== 0) return Math.min(limit, i + (Math.clz32(difference) >> 3));
    }
    return limit;
  }

  compare(other: KeyBuffer): number {
    const at = this.countSharedBytes(other);
    if (at === this.length || at === other.length) return this.length - other.length;
    return (this.bytes[at] as number) - (other.bytes[at] as number);
  }

  compareBytes(other: Buffer, from = 0, length = other.length): number {
    const { bytes } = this;
    const limit = Math.min(this.length, length);
    for (let i = 0; i < limit; i++) {
      const difference = (bytes[i] as number) - (other[from + i] as number);
      if (difference !== 0) return difference;
    }
    return this.length - length;
  }

  /** Part of the file format, because filters and sketches depend on it. */
  computeHashes(seed: number): this {
    const { length } = this;
    let first = seed ^ length;
    let second = ~seed;
    for (let i = 0; i < length; i += 4) {
      const word = this.#view.getInt32(i) >> (8 * Math.max(0, i + 4 - length));
      first = mixBits(first ^ word);
      second = (Math.imul(second ^ (second >>> 15), 0x9e3779b1) + first) | 0;
    }
    this.hash = mixBits(first ^ Math.imul(second, 0x27d4eb2f));
    this.secondHash = mixBits(second);
    return this;
  }

  toBuffer(): Buffer {
    return this.#copyOut(this.length);
  }

  /** Returns the smallest key above this one. */
  toSuccessor(): Buffer {
    return this.#copyOut(this.length + 1);
  }

  /** Avoids Node's buffer pool, a whole slab of which a long-lived key would retain. */
  #copyOut(length: number): Buffer {
    const copy = Buffer.alloc(length);
    copyBytes(this.bytes, 0, copy, 0, this.length);
    return copy;
  }

  #resize(length: number): void {
    if (length > this.bytes.length) this.#grow(length);
    this.length = length;
  }

  #grow(length: number): void {
    const bytes = Buffer.allocUnsafe((2 * length) & ~3);
    bytes.set(this.bytes);
    this.bytes = bytes;
    this.#view = createView(bytes);
  }
}
