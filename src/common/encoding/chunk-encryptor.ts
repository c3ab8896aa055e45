/** Encrypts on the calling thread, in the stored format that model/encryption/chunked-gcm.ts describes. */
import { createCipheriv } from 'node:crypto';
import { freeBuffer } from '../domain/bodies/body-memory.ts';
import type { DigestAlgorithm, Digests } from '../domain/bodies/digests.ts';
import { DigestSet } from './digest-set.ts';

export const PLAINTEXT_CHUNK_BYTES = 64 * 1024;
export const TAG_BYTES = 16;
export const CIPHER_ALGORITHM = 'aes-256-gcm';
const NONCE_BYTES = 12;
const INDEX_BYTES = 6;

/** Encrypts one body, and hashes the ciphertext. Holds one chunk until it is known whether that is the final one. */
export class ChunkEncryptor {
  readonly #key: Uint8Array;
  readonly #digests: DigestSet;
  readonly #plaintext = Buffer.allocUnsafeSlow(PLAINTEXT_CHUNK_BYTES);
  #filledBytes = 0;
  #index = 0;

  constructor(key: Uint8Array, algorithms: readonly DigestAlgorithm[]) {
    this.#key = key;
    this.#digests = new DigestSet(algorithms);
  }

  /** Appends plaintext, and returns the chunks of ciphertext that it completes. */
  update(bytes: Uint8Array): Buffer[] {
    const chunks: Buffer[] = [];
    for (let offset = 0; offset < bytes.length;) {
      if (this.#filledBytes === PLAINTEXT_CHUNK_BYTES) chunks.push(this.#encrypt(false));
      const slice = bytes.subarray(offset, offset + PLAINTEXT_CHUNK_BYTES - this.#filledBytes);
      this.#plaintext.set(slice, this.#filledBytes);
      this.#filledBytes += slice.length;
      offset += slice.length;
    }
    return chunks;
  }

  /** Returns the final chunk, and the digests of the whole ciphertext. May be called only once. */
  finish(): { chunks: Buffer[]; digests: Digests } {
    const chunks = [this.#encrypt(true)];
    freeBuffer(this.#plaintext);
    return { chunks, digests: this.#digests.finish() };
  }

  #encrypt(isFinal: boolean): Buffer {
    const nonce = createNonce(this.#index++, isFinal);
    const chunk = encryptChunk(this.#key, nonce, this.#plaintext.subarray(0, this.#filledBytes));
    this.#filledBytes = 0;
    this.#digests.update(chunk);
    return chunk;
  }
}

/** An 11-byte big-endian index, followed by 1 for the final chunk and otherwise 0. */
export function createNonce(index: number, isFinal: boolean): Buffer {
  const nonce = Buffer.alloc(NONCE_BYTES);
  nonce.writeUIntBE(index, NONCE_BYTES - 1 - INDEX_BYTES, INDEX_BYTES);
  nonce.writeUInt8(Number(isFinal), NONCE_BYTES - 1);
  return nonce;
}

export function encryptChunk(key: Uint8Array, nonce: Buffer, plaintext: Buffer): Buffer {
  const cipher = createCipheriv(CIPHER_ALGORITHM, key, nonce);
  const ciphertext = cipher.update(plaintext);
  const chunk = Buffer.concat([ciphertext, cipher.final(), cipher.getAuthTag()]);
  freeBuffer(ciphertext);
  return chunk;
}
