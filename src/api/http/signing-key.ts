/**
 * HMAC-SHA256 ([RFC 2104]) under a key that signs many texts. `createHmac` sets up a native context for each text,
 * which the garbage collector must then finalize. Two one-shot hashes over the padded key cost less than half as much.
 */
import { hash } from 'node:crypto';
import { assert } from '../../common/domain/assert.ts';

const BLOCK_BYTES = 64;
const DIGEST_BYTES = 32;
const INNER_PAD = 0x36;
const OUTER_PAD = 0x5c;

export class SigningKey {
  readonly bytes: Buffer;
  /** The padded key, followed by the last text. */
  #inner: Buffer;
  /** The padded key, followed by the last inner digest. */
  readonly #outer: Buffer;

  /** @param bytes - At most 64. */
  constructor(bytes: Buffer) {
    assert(bytes.length <= BLOCK_BYTES, 'the key must fit in one block');
    this.bytes = bytes;
    this.#inner = this.#pad(INNER_PAD, 0);
    this.#outer = this.#pad(OUTER_PAD, DIGEST_BYTES);
  }

  /** Returns the HMAC of the UTF-8 text in hex. It allocates no buffer while the texts have the same length. */
  sign(text: string): string {
    const length = Buffer.byteLength(text);
    if (this.#inner.length !== BLOCK_BYTES + length) this.#inner = this.#pad(INNER_PAD, length);
    this.#inner.write(text, BLOCK_BYTES);
    this.#outer.write(hash('sha256', this.#inner, 'binary'), BLOCK_BYTES, 'binary');
    return hash('sha256', this.#outer, 'hex');
  }

  #pad(pad: number, extraBytes: number): Buffer {
    const padded = Buffer.alloc(BLOCK_BYTES + extraBytes, pad);
    padded.set(this.bytes.map((byte) => byte ^ pad));
    return padded;
  }
}
