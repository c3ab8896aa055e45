/**
 * A small slice of Node's buffer pool keeps the whole pool slab in memory, and request size limits do not count that
 * memory. Buffered body chunks must therefore have their own allocations.
 */
import { expect, test } from '@jest/globals';
import { ChunkQueue } from '../../../../../src/api/http/bodies/chunk-queue.ts';
import { FormReader } from '../../../../../src/api/http/bodies/form-reader.ts';

test('merged body chunks retain only their own bytes', () => {
  const queue = new ChunkQueue();
  const bytes = Buffer.from(Array.from({ length: 4096 + 128 }, (_, i) => i % 251));
  for (let offset = 0; offset < bytes.length; offset++) queue.push(bytes.subarray(offset, offset + 1));
  const chunks = queue.drain();
  expect(Buffer.concat(chunks)).toEqual(bytes);
  expect(chunks.map((chunk) => chunk.buffer.byteLength)).toEqual(chunks.map((chunk) => chunk.length));
});

test('small chunks of a form part retain only their own bytes', async () => {
  const chunks = [Buffer.from('--b\r\nContent-Disposition: form-data; name="f"\r\n\r\nvalue\r\n--b--\r\n')];
  const body = { next: () => Promise.resolve(chunks.shift() ?? null) };
  const part = await FormReader.create({ 'content-type': 'multipart/form-data; boundary=b' }, body, 100)?.next();
  const chunk = await part?.next();
  expect(chunk?.toString()).toBe('value');
  expect(chunk?.buffer.byteLength).toBe(5);
});
