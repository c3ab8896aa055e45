/**
 * Seeded PRNG (sfc32) behind every random choice in a run. A fork depends only on the seed and its labels, not on
 * earlier draws, so adding a draw in one component does not affect the others. Changing a label changes the runs of
 * stored cases. Source: [PractRand] "sfc32".
 */
import type { Random } from '../../../src/common/ports/random.ts';

const FLOAT_STEP = 2 ** -53;

/** Hashes a string to 32 bits (FNV-1a with a final avalanche). */
function hashText(text: string, start: number): number {
  let hash = start ^ 0x811c9dc5;
  for (let i = 0; i < text.length; i++) hash = Math.imul(hash ^ text.charCodeAt(i), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}

export class SimRandom implements Random {
  /** The seed followed by the labels of all forks leading here. */
  readonly #path: string;
  #a: number;
  #b: number;
  #c: number;
  #counter = 1;

  constructor(path: string) {
    this.#path = path;
    this.#a = hashText(path, 0x9e3779b9);
    this.#b = hashText(path, 0x243f6a88);
    this.#c = hashText(path, 0xb7e15162);
    for (let i = 0; i < 12; i++) this.nextUint32();
  }

  /** Uniform 32-bit word, unsigned. */
  nextUint32(): number {
    const sum = (this.#a + this.#b + this.#counter) | 0;
    this.#counter = (this.#counter + 1) | 0;
    this.#a = this.#b ^ (this.#b >>> 9);
    this.#b = (this.#c + (this.#c << 3)) | 0;
    this.#c = (this.#c << 21) | (this.#c >>> 11);
    this.#c = (this.#c + sum) | 0;
    return sum >>> 0;
  }

  float(): number {
    return ((this.nextUint32() >>> 5) * 0x4000000 + (this.nextUint32() >>> 6)) * FLOAT_STEP;
  }

  intBelow(bound: number): number {
    return Math.floor(this.float() * bound);
  }

  hex(byteCount: number): string {
    const bytes = Buffer.allocUnsafe(4 * Math.ceil(byteCount / 4));
    for (let at = 0; at < bytes.length; at += 4) bytes.writeUInt32BE(this.nextUint32(), at);
    return bytes.toString('hex', 0, byteCount);
  }

  fork(label: string): SimRandom {
    return new SimRandom(`${this.#path}/${label}`);
  }
}

/** Returns true with the given probability. */
export function chance(random: Random, probability: number): boolean {
  return random.float() < probability;
}

/** Uniform in [low, high). */
export function between(random: Random, low: number, high: number): number {
  return low + random.float() * (high - low);
}

/** Picks a random item from a non-empty list. */
export function pick<T>(random: Random, items: readonly T[]): T {
  return items[random.intBelow(items.length)] as T;
}

/** Returns a shuffled copy. */
export function shuffled<T>(random: Random, items: readonly T[]): T[] {
  const result = [...items];
  for (let i = result.length - 1; i > 0; i--) {
    const j = random.intBelow(i + 1);
    [result[i], result[j]] = [result[j] as T, result[i] as T];
  }
  return result;
}
