/**
 * Reads the AES-256-CTR data of the legacy object model, which is not authenticated. SSE-C data cannot be re-encrypted
 * without the customer's key, so no migration can replace this reader.
 */
import { createDecipheriv, hash } from 'node:crypto';
import { freeBuffer } from '../../../common/domain/bodies/body-memory.ts';
import type { BodyReader } from '../../../common/domain/registers/object-operation.ts';
import { CIPHER_SALT_BYTES, type ManagedKey } from '../object-cipher.ts';

const BLOCK_BYTES = 16;

export interface CtrDecipher {
  update(ciphertext: Buffer): Buffer;
}

/** AES-CTR data has shorter salts than any other. */
export function isLegacySalt(salt: string): boolean {
  return salt.length < 2 * CIPHER_SALT_BYTES;
}

/** Returns the associated data with which the master key wrapped the data key of the object `name`. */
export function getLegacyWrappingContext(name: string, key: ManagedKey): string {
  return key.kind === 'sse-s3' ? name : `${key.keyId}\n${name}`;
}

/**
 * Returns a decipher that starts at byte `offset` of a body.
 *
 * @param iv - The object's IV in hex.
 * @param salt - The part's unique ID, or empty for a single-part object.
 */
export function createCtrDecipher(key: Buffer, iv: string, salt: string, offset: number): CtrDecipher {
  const partHash = hash('sha256', Buffer.concat([Buffer.from(iv, 'hex'), Buffer.from(salt)]), 'hex');
  const firstCounter = BigInt(`0x${salt === '' ? iv : partHash.slice(0, 2 * BLOCK_BYTES)}`);
  const counter = BigInt.asUintN(8 * BLOCK_BYTES, firstCounter + BigInt(Math.floor(offset / BLOCK_BYTES)));
  const block = Buffer.from(counter.toString(16).padStart(2 * BLOCK_BYTES, '0'), 'hex');
  const decipher = createDecipheriv('aes-256-ctr', key, block);
  // Skip the keystream from the start of the block to the offset.
  decipher.update(Buffer.alloc(offset % BLOCK_BYTES));
  return decipher;
}

export function decryptCtrReader(reader: BodyReader, decipher: CtrDecipher): BodyReader {
  return {
    next: async () => {
      const chunk = await reader.next();
      if (chunk === null) return null;
      const plaintext = decipher.update(chunk);
      reader.free?.(chunk);
      return plaintext;
    },
    free: freeBuffer,
    cancel: () => reader.cancel(),
  };
}
