/** The chunks of the stored format that model/encryption/chunked-gcm.ts describes. */
import { createCipheriv } from 'node:crypto';

export const PLAINTEXT_CHUNK_BYTES = 64 * 1024;
export const TAG_BYTES = 16;
export const CIPHER_ALGORITHM = 'aes-256-gcm';
const NONCE_BYTES = 12;
const INDEX_BYTES = 6;

/** Returns the stored length in bytes of a plaintext of `size` bytes. */
export function getCiphertextSize(size: number): number {
  return size + countChunks(size, PLAINTEXT_CHUNK_BYTES) * TAG_BYTES;
}

export function countChunks(size: number, chunkBytes: number): number {
  return Math.max(Math.ceil(size / chunkBytes), 1);
}

/** An 11-byte big-endian index, followed by 1 for the final chunk and otherwise 0. */
export function createNonce(index: number, isFinal: boolean): Buffer {
  const nonce = Buffer.alloc(NONCE_BYTES);
  nonce.writeUIntBE(index, NONCE_BYTES - 1 - INDEX_BYTES, INDEX_BYTES);
  nonce.writeUInt8(Number(isFinal), NONCE_BYTES - 1);
  return nonce;
}

/** The stored chunk is the ciphertext followed by the tag. */
export function encryptChunk(key: Uint8Array, nonce: Buffer, plaintext: Buffer): [ciphertext: Buffer, tag: Buffer] {
  const cipher = createCipheriv(CIPHER_ALGORITHM, key, nonce);
  const ciphertext = cipher.update(plaintext);
  // GCM holds nothing back.
  cipher.final();
  return [ciphertext, cipher.getAuthTag()];
}
