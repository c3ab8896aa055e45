import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, test } from '@jest/globals';
import { chunkMemory, chunksInUse, fillsPages, freeBody } from '../../../../src/common/domain/body-memory.ts';
import { CHUNK_BYTES } from '../../../../src/common/domain/limits.ts';

test('chunks are page-aligned and reused after being freed, and a double free is harmless', () => {
  const before = chunksInUse();
  const [first, second] = [chunkMemory(CHUNK_BYTES), chunkMemory(CHUNK_BYTES)];
  expect([fillsPages(first), fillsPages(second), first.byteOffset === second.byteOffset]).toEqual([true, true, false]);
  freeBody(first);
  freeBody(first);
  expect(chunksInUse()).toBe(before + 1);
  const [third, fourth] = [chunkMemory(CHUNK_BYTES), chunkMemory(CHUNK_BYTES)];
  expect(new Set([second, third, fourth].map(({ byteOffset }) => byteOffset)).size).toBe(3);
  for (const chunk of [second, third, fourth]) freeBody(chunk);
  expect(chunksInUse()).toBe(before);
});

test('allocates separate buffers when the pool is exhausted', () => {
  const chunks = Array.from({ length: 200 }, (_, i) => chunkMemory(CHUNK_BYTES).fill(i));
  expect(chunks.every((chunk, i) => chunk.length === CHUNK_BYTES && chunk[0] === i && chunk.at(-1) === i)).toBe(true);
  chunks.forEach(freeBody);
});

test('reclaims a leaked chunk after garbage collection', async () => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const before = chunksInUse();
  const leakChunks = (): void => {
    for (let i = 0; i < 10; i++) chunkMemory(CHUNK_BYTES);
  };
  leakChunks();
  for (let attempts = 0; chunksInUse() > before && attempts < 100; attempts++) {
    collect();
    await new Promise((resolve) => setImmediate(resolve));
  }
  expect(chunksInUse()).toBeLessThanOrEqual(before);
});
