import { createDecipheriv, randomBytes } from 'node:crypto';
import { expect, jest, test } from '@jest/globals';
import type { BodyReader } from '../../../../src/common/domain/registers/object-operation.ts';
import {
  getCiphertextSize,
  PLAINTEXT_CHUNK_BYTES as CHUNK,
  TAG_BYTES,
} from '../../../../src/common/encoding/chunk-cipher.ts';
import { SealedSource } from '../../../../src/common/seal/sealed-source.ts';
import {
  decryptBytes,
  decryptRange,
  encryptBytes,
  getPlaintextSize,
} from '../../../../src/model/encryption/chunked-gcm.ts';
import { fc } from '../../../support/property-testing.ts';
import { createOpener, createReader, readAll, slice } from './read-helpers.ts';

const KEY = randomBytes(32);
const STORED_CHUNK = CHUNK + TAG_BYTES;
const PLAINTEXT = randomBytes(3 * CHUNK + 100);
const CIPHERTEXT = encryptBytes(KEY, PLAINTEXT);
const WHOLE = { offset: 0, length: PLAINTEXT.length };
const DAMAGED = { code: 'DHT_ERR_DATA_DAMAGED' };

const getChunk = (index: number): Buffer => slice(CIPHERTEXT, { offset: index * STORED_CHUNK, length: STORED_CHUNK });
const flipBit = (offset: number): Buffer => {
  const bytes = Buffer.from(CIPHERTEXT);
  bytes.writeUInt8(bytes.readUInt8(offset) ^ 1, offset);
  return bytes;
};

test.each([0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 2 * CHUNK, PLAINTEXT.length])('round-trips %i bytes', async (size) => {
  const plaintext = PLAINTEXT.subarray(0, size);
  const ciphertext = encryptBytes(KEY, plaintext);
  expect(ciphertext.length).toBe(getCiphertextSize(size));
  expect(getPlaintextSize(ciphertext.length)).toBe(size);
  expect(decryptBytes(KEY, ciphertext).equals(plaintext)).toBe(true);
  for (const chunkBytes of [1000, CHUNK, 4 * CHUNK]) {
    const source = new SealedSource({ ...createReader(plaintext, chunkBytes), size }, { key: KEY });
    expect(source.size).toBe(ciphertext.length);
    expect((await readAll(source)).equals(ciphertext)).toBe(true);
    const reader = decryptRange(KEY, createOpener(ciphertext, chunkBytes), size, { offset: 0, length: size });
    expect((await readAll(reader)).equals(plaintext)).toBe(true);
  }
});

test.each([
  [1, '000000000000000000000100'],
  [3, '000000000000000000000301'],
])('stores chunk %i under the nonce %s', (index, nonce) => {
  const chunk = getChunk(index);
  const decipher = createDecipheriv('aes-256-gcm', KEY, Buffer.from(nonce, 'hex')).setAuthTag(chunk.subarray(-16));
  const plaintext = Buffer.concat([decipher.update(chunk.subarray(0, -16)), decipher.final()]);
  expect(plaintext.equals(slice(PLAINTEXT, { offset: index * 65_536, length: 65_536 }))).toBe(true);
});

test('decrypts any range and fetches only the chunks that overlap it', async () => {
  const position = fc.oneof(
    fc.nat(PLAINTEXT.length),
    fc.constantFrom(0, CHUNK - 1, CHUNK, CHUNK + 1, 3 * CHUNK, PLAINTEXT.length),
  );
  await fc.assert(
    fc.property(position, position, fc.integer({ min: 1000, max: 4 * CHUNK }), async (a, b, chunkBytes) => {
      const range = { offset: Math.min(a, b), length: Math.abs(a - b) };
      const open = jest.fn(createOpener(CIPHERTEXT, chunkBytes));
      expect((await readAll(decryptRange(KEY, open, PLAINTEXT.length, range))).equals(slice(PLAINTEXT, range))).toBe(
        true,
      );
      const chunkCount = Math.ceil(Math.max(a, b) / CHUNK) - Math.floor(range.offset / CHUNK);
      expect(open.mock.calls[0]?.[0].length ?? 0).toBeLessThanOrEqual(chunkCount * STORED_CHUNK);
    }),
  );
});

test.each<readonly [string, Buffer, number, number]>([
  ['a modified byte', flipBit(STORED_CHUNK + 5), PLAINTEXT.length, 1],
  ['a modified tag', flipBit(CIPHERTEXT.length - 1), PLAINTEXT.length, 3],
  ['reordered chunks', Buffer.concat([0, 2, 1, 3].map(getChunk)), PLAINTEXT.length, 1],
  ['a repeated chunk', Buffer.concat([0, 0, 2, 3].map(getChunk)), PLAINTEXT.length, 1],
  ['a body that ends early', CIPHERTEXT.subarray(0, 2 * STORED_CHUNK), PLAINTEXT.length, 2],
  ['truncation with a matching size', CIPHERTEXT.subarray(0, 2 * STORED_CHUNK), 2 * CHUNK, 1],
  ['truncation to nothing', Buffer.alloc(0), 0, 0],
  ['a forged empty body', Buffer.alloc(TAG_BYTES), 0, 0],
  ['a body under another key', encryptBytes(randomBytes(32), PLAINTEXT), PLAINTEXT.length, 0],
])('detects %s and returns only the chunks before it', async (_name, ciphertext, size, intactChunks) => {
  expect(() => decryptBytes(KEY, ciphertext)).toThrow('failed authentication');
  const chunks: Buffer[] = [];
  const reader = decryptRange(KEY, createOpener(ciphertext, STORED_CHUNK), size, { offset: 0, length: size });
  await expect(readAll(reader, chunks)).rejects.toMatchObject(DAMAGED);
  expect(Buffer.concat(chunks).equals(PLAINTEXT.subarray(0, intactChunks * CHUNK))).toBe(true);
  await expect(reader.next()).rejects.toMatchObject(DAMAGED);
});

test('returns nothing of a buffer of the source in which a later chunk is modified', async () => {
  const reader = decryptRange(KEY, createOpener(flipBit(2 * STORED_CHUNK)), PLAINTEXT.length, WHOLE);
  await expect(reader.next()).rejects.toMatchObject(DAMAGED);
});

test('rejects a source that returns more than the range', async () => {
  const reader = decryptRange(KEY, () => createReader(CIPHERTEXT), PLAINTEXT.length, { offset: 0, length: 10 });
  await expect(reader.next()).rejects.toMatchObject(DAMAGED);
});

test('a range read fails if its chunk is modified outside the range', async () => {
  const reader = decryptRange(KEY, createOpener(flipBit(5000)), PLAINTEXT.length, { offset: 0, length: 10 });
  await expect(reader.next()).rejects.toMatchObject(DAMAGED);
});

test('the chunks in one buffer of the source are returned together, and released when they are freed', async () => {
  const reader = decryptRange(KEY, createOpener(CIPHERTEXT), PLAINTEXT.length, WHOLE);
  const chunk = (await reader.next()) as Buffer;
  expect(chunk.length).toBe(PLAINTEXT.length);
  reader.free?.(chunk);
  expect(chunk.length).toBe(0);
});

test.each([
  ['between reads', true],
  ['during a read', false],
])('canceling %s cancels the source and frees its chunk', async (_when, awaitsRead) => {
  const [cancel, free] = [jest.fn(), jest.fn()];
  const open = (): BodyReader => ({ ...createReader(CIPHERTEXT), cancel, free });
  const reader = decryptRange(KEY, open, PLAINTEXT.length, WHOLE);
  const read = reader.next().catch(() => null);
  if (awaitsRead) await read;
  reader.cancel();
  await read;
  expect([cancel.mock.calls.length, free.mock.calls.length]).toEqual([1, 1]);
  await expect(reader.next()).rejects.toThrow('canceled');
});
