/**
 * The Random port on Node: all from the system's cryptographic source, because ids and nonces come from here. A fork is
 * the same source again; only the simulator needs streams that don't disturb each other.
 */
import { randomBytes } from 'node:crypto';
import { assert } from '../../common/domain/assert.ts';
import type { Random } from '../../common/ports/random.ts';

/** Bytes drawn at once: a call into the source costs the same for one as for many. */
const POOL_BYTES = 8192;

export class NodeRandom implements Random {
  #pool = Buffer.alloc(0);
  #at = 0;

  /** Where so many unused bytes begin in the pool, which may be a new one. */
  #take(byteCount: number): number {
    if (this.#at + byteCount > this.#pool.length) {
      this.#pool = randomBytes(Math.max(POOL_BYTES, byteCount));
      this.#at = 0;
    }
    this.#at += byteCount;
    return this.#at - byteCount;
  }

  float(): number {
    const at = this.#take(7);
    // 53 random bits over 2^53.
    return (this.#pool.readUIntBE(at, 6) * 32 + ((this.#pool[at + 6] ?? 0) & 31)) / 2 ** 53;
  }

  below(bound: number): number {
    assert(Number.isSafeInteger(bound) && bound > 0, 'a bound is a positive integer');
    return Math.floor(this.float() * bound);
  }

  hex(byteCount: number): string {
    const at = this.#take(byteCount);
    return this.#pool.toString('hex', at, at + byteCount);
  }

  fork(_label: string): Random {
    return this;
  }
}
