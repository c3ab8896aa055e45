/** Key derivation, and AES-256-GCM for short values such as keys and digests. The outputs are stored. */
import { createCipheriv, createDecipheriv, createHmac } from 'node:crypto';
import type { Random } from '../../common/ports/random.ts';

const ALGORITHM = 'aes-256-gcm';
const IV_BYTES = 12;
const TAG_BYTES = 16;

/** Derives an independent 32-byte key for each list of labels, with HMAC-SHA-256. */
export function deriveKey(key: Buffer, ...labels: readonly string[]): Buffer {
  return createHmac('sha256', key).update(JSON.stringify(labels)).digest();
}

/**
 * Returns the IV, the authentication tag and the ciphertext, concatenated and in base64.
 *
 * @param context - Authenticated as associated data; `unwrap` requires the same value.
 */
export function wrap(key: Buffer, bytes: Buffer, context: string, random: Pick<Random, 'hex'>): string {
  const iv = Buffer.from(random.hex(IV_BYTES), 'hex');
  const cipher = createCipheriv(ALGORITHM, key, iv).setAAD(Buffer.from(context));
  const ciphertext = Buffer.concat([cipher.update(bytes), cipher.final()]);
  return Buffer.concat([iv, cipher.getAuthTag(), ciphertext]).toString('base64');
}

/** Reverses `wrap`. Returns null if the value is corrupt or was wrapped with another key or context. */
export function unwrap(key: Buffer, wrapped: string, context: string): Buffer | null {
  const bytes = Buffer.from(wrapped, 'base64');
  if (bytes.length < IV_BYTES + TAG_BYTES) return null;
  const decipher = createDecipheriv(ALGORITHM, key, bytes.subarray(0, IV_BYTES), { authTagLength: TAG_BYTES })
    .setAAD(Buffer.from(context))
    .setAuthTag(bytes.subarray(IV_BYTES, IV_BYTES + TAG_BYTES));
  try {
    return Buffer.concat([decipher.update(bytes.subarray(IV_BYTES + TAG_BYTES)), decipher.final()]);
  } catch {
    return null;
  }
}
