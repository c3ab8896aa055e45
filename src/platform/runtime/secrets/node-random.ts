/**
 * Implements the Random interface with the system CSPRNG, because it generates IDs and nonces. `fork` returns the same
 * instance; only the simulator needs independent streams.
 */
import { randomBytes } from 'node:crypto';
import { assert } from '../../../common/domain/errors/assert.ts';
import type { Random } from '../../../common/ports/random.ts';

/** Random bytes are fetched in bulk to amortize the per-call overhead. */
const POOL_BYTES = 8192;

export class NodeRandom implements Random {
  #pool = Buffer.alloc(0);
  #offset = 0;

  /** Reserves unused bytes, refilling the pool if necessary, and returns their offset. */
  #reserve(byteCount: number): number {
    if (this.#offset + byteCount > this.#pool.length) {
      this.#pool = randomBytes(Math.max(POOL_BYTES, byteCount));
      this.#offset = 0;
    }
    this.#offset += byteCount;
    return this.#offset - byteCount;
  }

  float(): number {
    const offset = this.#reserve(7);
    // Divide a random 53-bit integer by 2^53.
    return (this.#pool.readUIntBE(offset, 6) * 32 + ((this.#pool[offset + 6] ?? 0) & 31)) / 2 ** 53;
  }

  intBelow(bound: number): number {
    assert(Number.isSafeInteger(bound) && bound > 0, 'bound must be a positive integer');
    return Math.floor(this.float() * bound);
  }

  hex(byteCount: number): string {
    const offset = this.#reserve(byteCount);
    return this.#pool.toString('hex', offset, offset + byteCount);
  }

  fork(_label: string): Random {
    return this;
  }
}
