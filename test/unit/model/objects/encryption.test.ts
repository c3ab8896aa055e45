import { randomBytes } from 'node:crypto';
import { expect, test } from '@jest/globals';
import type { BodyReader } from '../../../../src/common/domain/object-operation.ts';
import { NodeRandom } from '../../../../src/platform/runtime/node-random.ts';
import {
  decrypted,
  decryptedBytes,
  encrypted,
  encryptedBytes,
  newCipher,
  openKey,
  type BodyCipher,
  type Sealer,
} from '../../../../src/model/objects/encryption.ts';
import { fc } from '../../../support/property-testing.ts';

/** Seals by writing down what for. */
const SEALER: Sealer = {
  seal: (text, about) => Promise.resolve(`${about}:${text}`),
  open: (sealed, about) =>
    sealed.startsWith(`${about}:`) ? Promise.resolve(sealed.slice(about.length + 1)) : Promise.reject(new Error(about)),
};
const PLAIN = randomBytes(1000);

function readerOf(bytes: Buffer, pieceBytes: number): BodyReader {
  let at = 0;
  const next = (): Promise<Buffer | null> => {
    const piece = bytes.subarray(at, (at += pieceBytes));
    return Promise.resolve(piece.length === 0 ? null : Buffer.from(piece));
  };
  return { next, cancel: () => undefined };
}

async function allOf(reader: { next(): Promise<Buffer | null> }): Promise<Buffer> {
  const pieces: Buffer[] = [];
  for (let piece = await reader.next(); piece !== null; piece = await reader.next()) pieces.push(piece);
  return Buffer.concat(pieces);
}

test.each<readonly [string, string | null]>([
  ['00'.repeat(16), null],
  // The counter runs over its end.
  ['ff'.repeat(16), null],
  ['00'.repeat(16), 'part 1'],
])('a body that begins at %s can be read from any byte on (%s)', async (start, part) => {
  const cipher: BodyCipher = { key: randomBytes(32), encryption: { customerMd5: null, sealedKey: '', start } };
  const digests: string[] = [];
  const verify = (sha256: () => string): null => {
    digests.push(sha256());
    return null;
  };
  const request = encrypted({ source: readerOf(PLAIN, 77), verify }, cipher, part);
  const sealed = await allOf(request.source);
  expect(sealed.length).toBe(PLAIN.length);
  expect(sealed.equals(PLAIN)).toBe(false);
  if (part === null) {
    expect(encryptedBytes(PLAIN, cipher)).toEqual(sealed);
    expect(decryptedBytes(sealed, cipher)).toEqual(PLAIN);
  }
  await fc.assert(
    fc.asyncProperty(
      fc.nat(999),
      fc.nat(1000),
      fc.integer({ min: 1, max: 100 }),
      async (offset, length, pieceBytes) => {
        const range = { offset, length: Math.min(length, PLAIN.length - offset) };
        const wanted = (bytes: Buffer): Buffer => bytes.subarray(offset, offset + range.length);
        expect(await allOf(decrypted(readerOf(wanted(sealed), pieceBytes), range, cipher, part))).toEqual(
          wanted(PLAIN),
        );
      },
    ),
  );
});

test('two bodies never have the same key stream, and parts of one neither', async () => {
  const customer = { key: randomBytes(32), md5: 'x' };
  const ciphers = await Promise.all([1, 2].map(() => newCipher(customer, SEALER, new NodeRandom(), 'a')));
  const sealed = await Promise.all(
    ciphers.flatMap((cipher) =>
      [null, '1', '2'].map((part) =>
        allOf(encrypted({ source: readerOf(PLAIN, 1000), verify: () => null }, cipher, part).source),
      ),
    ),
  );
  expect(new Set(sealed.map((bytes) => bytes.toString('hex'))).size).toBe(6);
});

test("the service's key opens the object that it was made for, under the name that it was asked for", async () => {
  const { key, encryption } = await newCipher({ keyName: 'blue' }, SEALER, new NodeRandom(), 'photos/a');
  const sealedKey = encryption.sealedKey ?? '';
  expect((await openKey(sealedKey, encryption, SEALER, 'photos/a')).key).toEqual(key);
  await expect(openKey(sealedKey, encryption, SEALER, 'photos/b')).rejects.toThrow();
  await expect(openKey(sealedKey, { ...encryption, keyName: 'red' }, SEALER, 'photos/a')).rejects.toThrow();
});

test('a decrypted chunk is released when it is freed', async () => {
  const cipher = await newCipher({ keyName: null }, SEALER, new NodeRandom(), 'files/a');
  const length = 256 * 1024;
  const reader = decrypted(readerOf(Buffer.alloc(length), length), { offset: 0, length }, cipher, null);
  const chunk = (await reader.next()) as Buffer;
  expect(chunk.length).toBe(length);
  reader.free?.(chunk);
  expect(chunk.length).toBe(0);
});
