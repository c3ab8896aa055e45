/**
 * Bodies that are encrypted before they reach the replicas: with a key that the client sends each time and that is kept
 * nowhere, or with one of the service, which lies sealed beside the object. AES-256 in counter mode: the length stays,
 * and reading can begin anywhere. That nothing was changed is shown by the checksums that every body has.
 * Source: [S3] "Protecting data with server-side encryption".
 */
import { createCipheriv, createDecipheriv, createHash, hash } from 'node:crypto';
import { freeBuffer } from '../../common/domain/body-memory.ts';
import type { BodyReader, BodySource, ByteRange } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import type { Random } from '../../common/ports/random.ts';
import { attributeOf } from './attributes.ts';

export const KEY_BYTES = 32;
const BLOCK_BYTES = 16;
const ALGORITHM = 'aes-256-ctr';

/** Seals keys of the service: nobody can open them without the cluster secret. */
export interface Sealer {
  seal(text: string, about: string): Promise<string>;
  open(sealed: string, about: string): Promise<string>;
}

/** As it stands beside the object. */
export interface Encryption {
  /** Base64 of the MD5 of the client's key; null: it is the service's. */
  readonly customerMd5: string | null;
  /** The service's key, sealed; null: it is the client's. */
  readonly sealedKey: string | null;
  /** The name under which the service's key was asked for; null: it has none. */
  readonly keyName?: string | null;
  /** Hex. Never the same for two bodies. */
  readonly start: string;
}

/** What encrypts and decrypts one object. */
export interface BodyCipher {
  readonly key: Buffer;
  readonly encryption: Encryption;
}

/** A key that came with a request. */
export interface CustomerKey {
  readonly key: Buffer;
  /** Base64. */
  readonly md5: string;
}

/** A key of the service. `keyName`: an object can only be opened under the name that it was written with; null: any. */
export interface ServiceKey {
  readonly keyName: string | null;
}

export function encryptionOf(record: Pick<LiveRecord, 'meta'>): Encryption | null {
  const text = attributeOf(record, 'encryption');
  return text === null ? null : (JSON.parse(text) as Encryption);
}

/** `name`: of the object; its sealed key opens no other one. */
export async function newCipher(
  wanted: CustomerKey | ServiceKey,
  sealer: Sealer,
  random: Random,
  name: string,
): Promise<BodyCipher> {
  const start = random.hex(BLOCK_BYTES);
  if ('key' in wanted) return { key: wanted.key, encryption: { customerMd5: wanted.md5, sealedKey: null, start } };
  const { keyName } = wanted;
  const key = random.hex(KEY_BYTES);
  const sealedKey = await sealer.seal(key, usageOf(name, keyName));
  return { key: Buffer.from(key, 'hex'), encryption: { customerMd5: null, sealedKey, keyName, start } };
}

/** The service's key of an object. DhtError: it is another object's, or the cluster secret is another one. */
export async function openKey(
  sealedKey: string,
  encryption: Encryption,
  sealer: Sealer,
  name: string,
): Promise<BodyCipher> {
  const key = await sealer.open(sealedKey, usageOf(name, encryption.keyName ?? null));
  return { key: Buffer.from(key, 'hex'), encryption };
}

function usageOf(name: string, keyName: string | null): string {
  return keyName === null ? name : `${keyName}\n${name}`;
}

/** Where the counter begins: each part of an object has a place of its own. `part`: what tells it apart; null: none. */
function startOf({ start }: Encryption, part: string | null): Buffer {
  const iv = Buffer.from(start, 'hex');
  return part === null ? iv : hash('sha256', Buffer.concat([iv, Buffer.from(part)]), 'buffer').subarray(0, BLOCK_BYTES);
}

/** Encrypts a body while it is read; the digest that `verify` gets is that of the plain bytes. */
export function encrypted<
  T extends { readonly source: BodySource; readonly verify: (sha256: () => string) => unknown },
>(request: T, { key, encryption }: BodyCipher, part: string | null): T {
  const cipher = createCipheriv(ALGORITHM, key, startOf(encryption, part));
  const plain = createHash('sha256');
  const { source, verify } = request;
  return {
    ...request,
    verify: () => verify(() => plain.copy().digest('hex')),
    source: {
      next: async () => {
        const piece = await source.next();
        if (piece === null) return null;
        plain.update(piece);
        const sealed = cipher.update(piece);
        source.free?.(piece);
        return sealed;
      },
      free: freeBuffer,
    },
  };
}

export function encryptedBytes(bytes: Buffer, { key, encryption }: BodyCipher): Buffer {
  return createCipheriv(ALGORITHM, key, startOf(encryption, null)).update(bytes);
}

export function decryptedBytes(bytes: Buffer, { key, encryption }: BodyCipher): Buffer {
  return createDecipheriv(ALGORITHM, key, startOf(encryption, null)).update(bytes);
}

/** Decrypts what is read from `range.offset` on. */
export function decrypted(reader: BodyReader, range: ByteRange, cipher: BodyCipher, part: string | null): BodyReader {
  const { key, encryption } = cipher;
  const counter =
    BigInt(`0x${startOf(encryption, part).toString('hex')}`) + BigInt(Math.floor(range.offset / BLOCK_BYTES));
  const start = (counter % 2n ** 128n).toString(16).padStart(2 * BLOCK_BYTES, '0');
  const decipher = createDecipheriv(ALGORITHM, key, Buffer.from(start, 'hex'));
  // The key stream of the block in which the range begins.
  decipher.update(Buffer.alloc(range.offset % BLOCK_BYTES));
  return {
    next: async () => {
      const piece = await reader.next();
      if (piece === null) return null;
      const plain = decipher.update(piece);
      reader.free?.(piece);
      return plain;
    },
    // Left to the garbage collector, the plaintext of many concurrent downloads takes hundreds of MiB.
    free: freeBuffer,
    cancel: () => reader.cancel(),
  };
}
