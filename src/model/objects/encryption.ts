/**
 * Server-side encryption, applied before data reaches the replicas. An SSE-C key arrives with each request and is never
 * stored. An SSE-S3 or SSE-KMS data key is stored, wrapped, in the object's metadata. AES-256-CTR preserves length and
 * allows range reads; integrity relies on the body checksums.
 * Source: [S3] "Protecting data with server-side encryption".
 */
import { createCipheriv, createDecipheriv, createHash, hash } from 'node:crypto';
import { freeBuffer } from '../../common/domain/body-memory.ts';
import type { BodyReader, BodySource, ByteRange } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import type { Random } from '../../common/ports/random.ts';
import { getAttribute } from './attributes.ts';

export const KEY_BYTES = 32;
const BLOCK_BYTES = 16;
const ALGORITHM = 'aes-256-ctr';

/** Wraps and unwraps data keys. Requires the cluster secret. */
export interface KeyWrapper {
  encrypt(text: string, context: string): Promise<string>;
  decrypt(ciphertext: string, context: string): Promise<string>;
}

/** The encryption metadata that is stored with an object. */
export interface Encryption {
  /** Base64 MD5 of the SSE-C key; null for a server-managed key. */
  readonly customerMd5: string | null;
  /** The wrapped data key; null for SSE-C. This is the stored field name. */
  readonly sealedKey: string | null;
  /** The KMS key ID; null unless the object uses SSE-KMS. */
  readonly keyName?: string | null;
  /** The IV in hex, unique to each body. */
  readonly start: string;
}

/** The data key and encryption metadata of one object. */
export interface BodyCipher {
  readonly key: Buffer;
  readonly encryption: Encryption;
}

/** An SSE-C key from a request. */
export interface CustomerKey {
  readonly key: Buffer;
  /** Base64. */
  readonly md5: string;
}

/** Selects a server-managed key: SSE-KMS with the key ID `keyName`, or SSE-S3 if that is null. */
export interface ServerManagedKey {
  readonly keyName: string | null;
}

export function getEncryption(record: Pick<LiveRecord, 'meta'>): Encryption | null {
  const text = getAttribute(record, 'encryption');
  return text === null ? null : (JSON.parse(text) as Encryption);
}

/**
 * Creates the cipher for a new object.
 *
 * @param name - The object's full name, to which the wrapped key is bound.
 */
export async function newCipher(
  keySource: CustomerKey | ServerManagedKey,
  keyWrapper: KeyWrapper,
  random: Random,
  name: string,
): Promise<BodyCipher> {
  const start = random.hex(BLOCK_BYTES);
  if ('key' in keySource)
    return { key: keySource.key, encryption: { customerMd5: keySource.md5, sealedKey: null, start } };
  const { keyName } = keySource;
  const key = random.hex(KEY_BYTES);
  const wrappedKey = await keyWrapper.encrypt(key, wrappingContext(name, keyName));
  return { key: Buffer.from(key, 'hex'), encryption: { customerMd5: null, sealedKey: wrappedKey, keyName, start } };
}

/**
 * Unwraps an object's data key.
 *
 * @throws DhtError if it belongs to another object or the cluster secret differs.
 */
export async function unwrapDataKey(
  wrappedKey: string,
  encryption: Encryption,
  keyWrapper: KeyWrapper,
  name: string,
): Promise<BodyCipher> {
  const key = await keyWrapper.decrypt(wrappedKey, wrappingContext(name, encryption.keyName ?? null));
  return { key: Buffer.from(key, 'hex'), encryption };
}

function wrappingContext(name: string, keyName: string | null): string {
  return keyName === null ? name : `${keyName}\n${name}`;
}

/**
 * Derives the IV. Each part has its own.
 *
 * @param part - The part's unique ID, or null for a single-part object.
 */
function deriveIv({ start }: Encryption, part: string | null): Buffer {
  const iv = Buffer.from(start, 'hex');
  return part === null ? iv : hash('sha256', Buffer.concat([iv, Buffer.from(part)]), 'buffer').subarray(0, BLOCK_BYTES);
}

/** Encrypts a body as it is read. `verify` still receives the digest of the plaintext. */
export function encryptSource<
  T extends { readonly source: BodySource; readonly verify: (sha256: () => string) => unknown },
>(request: T, { key, encryption }: BodyCipher, part: string | null): T {
  const cipher = createCipheriv(ALGORITHM, key, deriveIv(encryption, part));
  const plain = createHash('sha256');
  const { source, verify } = request;
  return {
    ...request,
    verify: () => verify(() => plain.copy().digest('hex')),
    source: {
      next: async () => {
        const chunk = await source.next();
        if (chunk === null) return null;
        plain.update(chunk);
        const ciphertext = cipher.update(chunk);
        source.free?.(chunk);
        return ciphertext;
      },
      free: freeBuffer,
    },
  };
}

export function encryptBytes(bytes: Buffer, { key, encryption }: BodyCipher): Buffer {
  return createCipheriv(ALGORITHM, key, deriveIv(encryption, null)).update(bytes);
}

export function decryptBytes(bytes: Buffer, { key, encryption }: BodyCipher): Buffer {
  return createDecipheriv(ALGORITHM, key, deriveIv(encryption, null)).update(bytes);
}

/** Decrypts a reader that starts at `range.offset`. */
export function decryptReader(
  reader: BodyReader,
  range: ByteRange,
  cipher: BodyCipher,
  part: string | null,
): BodyReader {
  const { key, encryption } = cipher;
  const counter =
    BigInt(`0x${deriveIv(encryption, part).toString('hex')}`) + BigInt(Math.floor(range.offset / BLOCK_BYTES));
  const start = (counter % 2n ** 128n).toString(16).padStart(2 * BLOCK_BYTES, '0');
  const decipher = createDecipheriv(ALGORITHM, key, Buffer.from(start, 'hex'));
  // Skip the keystream from the start of the block to the start of the range.
  decipher.update(Buffer.alloc(range.offset % BLOCK_BYTES));
  return {
    next: async () => {
      const chunk = await reader.next();
      if (chunk === null) return null;
      const plain = decipher.update(chunk);
      reader.free?.(chunk);
      return plain;
    },
    // Left to the garbage collector, the plaintext of many concurrent downloads takes hundreds of MiB.
    free: freeBuffer,
    cancel: () => reader.cancel(),
  };
}
