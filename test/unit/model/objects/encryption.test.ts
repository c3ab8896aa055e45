import { randomBytes } from 'node:crypto';
import { expect, test } from '@jest/globals';
import type { BodyReader } from '../../../../src/common/domain/object-operation.ts';
import { NodeRandom } from '../../../../src/platform/runtime/node-random.ts';
import {
  decryptReader,
  decryptBytes,
  encryptSource,
  encryptBytes,
  newCipher,
  unwrapDataKey,
  type BodyCipher,
  type KeyWrapper,
} from '../../../../src/model/objects/encryption.ts';
import { fc } from '../../../support/property-testing.ts';

/** A fake that prefixes the key with its context instead of encrypting it. */
const KEY_WRAPPER: KeyWrapper = {
  encrypt: (text, context) => Promise.resolve(`${context}:${text}`),
  decrypt: (ciphertext, context) =>
    ciphertext.startsWith(`${context}:`)
      ? Promise.resolve(ciphertext.slice(context.length + 1))
      : Promise.reject(new Error(context)),
};
const PLAIN = randomBytes(1000);

function createReader(bytes: Buffer, chunkBytes: number): BodyReader {
  let at = 0;
  const next = (): Promise<Buffer | null> => {
    const chunk = bytes.subarray(at, (at += chunkBytes));
    return Promise.resolve(chunk.length === 0 ? null : Buffer.from(chunk));
  };
  return { next, cancel: () => undefined };
}

async function readAll(reader: { next(): Promise<Buffer | null> }): Promise<Buffer> {
  const chunks: Buffer[] = [];
  for (let chunk = await reader.next(); chunk !== null; chunk = await reader.next()) chunks.push(chunk);
  return Buffer.concat(chunks);
}

test.each<readonly [string, string | null]>([
  ['00'.repeat(16), null],
  // The counter wraps around.
  ['ff'.repeat(16), null],
  ['00'.repeat(16), 'part 1'],
])('decrypts any byte range with IV %s (%s)', async (start, part) => {
  const cipher: BodyCipher = { key: randomBytes(32), encryption: { customerMd5: null, sealedKey: '', start } };
  const digests: string[] = [];
  const verify = (sha256: () => string): null => {
    digests.push(sha256());
    return null;
  };
  const request = encryptSource({ source: createReader(PLAIN, 77), verify }, cipher, part);
  const ciphertext = await readAll(request.source);
  expect(ciphertext.length).toBe(PLAIN.length);
  expect(ciphertext.equals(PLAIN)).toBe(false);
  if (part === null) {
    expect(encryptBytes(PLAIN, cipher)).toEqual(ciphertext);
    expect(decryptBytes(ciphertext, cipher)).toEqual(PLAIN);
  }
  await fc.assert(
    fc.asyncProperty(
      fc.nat(999),
      fc.nat(1000),
      fc.integer({ min: 1, max: 100 }),
      async (offset, length, chunkBytes) => {
        const range = { offset, length: Math.min(length, PLAIN.length - offset) };
        const slice = (bytes: Buffer): Buffer => bytes.subarray(offset, offset + range.length);
        expect(await readAll(decryptReader(createReader(slice(ciphertext), chunkBytes), range, cipher, part))).toEqual(
          slice(PLAIN),
        );
      },
    ),
  );
});

test('objects and parts never share a keystream', async () => {
  const customer = { key: randomBytes(32), md5: 'x' };
  const ciphers = await Promise.all([1, 2].map(() => newCipher(customer, KEY_WRAPPER, new NodeRandom(), 'a')));
  const ciphertext = await Promise.all(
    ciphers.flatMap((cipher) =>
      [null, '1', '2'].map((part) =>
        readAll(encryptSource({ source: createReader(PLAIN, 1000), verify: () => null }, cipher, part).source),
      ),
    ),
  );
  expect(new Set(ciphertext.map((bytes) => bytes.toString('hex'))).size).toBe(6);
});

test('a wrapped data key is bound to its object name and KMS key ID', async () => {
  const { key, encryption } = await newCipher({ keyName: 'blue' }, KEY_WRAPPER, new NodeRandom(), 'photos/a');
  const wrappedKey = encryption.sealedKey ?? '';
  expect((await unwrapDataKey(wrappedKey, encryption, KEY_WRAPPER, 'photos/a')).key).toEqual(key);
  await expect(unwrapDataKey(wrappedKey, encryption, KEY_WRAPPER, 'photos/b')).rejects.toThrow();
  await expect(unwrapDataKey(wrappedKey, { ...encryption, keyName: 'red' }, KEY_WRAPPER, 'photos/a')).rejects.toThrow();
});

test('a decrypted chunk is released when it is freed', async () => {
  const cipher = await newCipher({ keyName: null }, KEY_WRAPPER, new NodeRandom(), 'files/a');
  const length = 256 * 1024;
  const reader = decryptReader(createReader(Buffer.alloc(length), length), { offset: 0, length }, cipher, null);
  const chunk = (await reader.next()) as Buffer;
  expect(chunk.length).toBe(length);
  reader.free?.(chunk);
  expect(chunk.length).toBe(0);
});
