/** A Bloom filter in which all bits of a key are in one page. About 0.06% of absent keys pass it. */
import { mixBits } from './key-buffer.ts';

const BYTES_PER_KEY = 2;
const PROBES = 8;
const KEYS_PER_STEP = 8192;

export function selectFilterPage(hash: number, pageCount: number): number {
  return (hash >>> 1) % pageCount;
}

function selectBit(secondHash: number, probe: number, payloadBytes: number): number {
  return (mixBits((secondHash + Math.imul(probe, 0x9e3779b1)) | 0) >>> 1) % (8 * payloadBytes);
}

/** Tests the filter page at offset `at`. */
export function mayContain(bytes: Buffer, at: number, payloadBytes: number, secondHash: number): boolean {
  for (let probe = 0; probe < PROBES; probe++) {
    const bit = selectBit(secondHash, probe, payloadBytes);
    if (((bytes[at + (bit >> 3)] as number) & (1 << (bit & 7))) === 0) return false;
  }
  return true;
}

/** Collects hashes, because the size of the filter depends on their number. */
export class FilterBuilder {
  #hashes = new Int32Array(16);
  #length = 0;

  add(hash: number, secondHash: number): void {
    if (this.#length === this.#hashes.length) {
      const hashes = new Int32Array(2 * this.#length);
      hashes.set(this.#hashes);
      this.#hashes = hashes;
    }
    this.#hashes[this.#length++] = hash;
    this.#hashes[this.#length++] = secondHash;
  }

  /** Returns the payloads of the filter's pages. */
  *finish(payloadBytes: number): Generator<void, Buffer> {
    const keyCount = this.#length / 2;
    const filter = Buffer.alloc(Math.ceil((keyCount * BYTES_PER_KEY) / payloadBytes) * payloadBytes);
    for (let from = 0; from < keyCount; from += KEYS_PER_STEP) {
      if (from > 0) yield;
      this.#setBits(filter, payloadBytes, from, Math.min(keyCount, from + KEYS_PER_STEP));
    }
    return filter;
  }

  #setBits(filter: Buffer, payloadBytes: number, from: number, to: number): void {
    const pageCount = filter.length / payloadBytes;
    for (let i = from; i < to; i++) {
      const at = selectFilterPage(this.#hashes[2 * i] as number, pageCount) * payloadBytes;
      for (let probe = 0; probe < PROBES; probe++) {
        const bit = selectBit(this.#hashes[2 * i + 1] as number, probe, payloadBytes);
        (filter[at + (bit >> 3)] as number) |= 1 << (bit & 7);
      }
    }
  }
}
