import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, test } from '@jest/globals';
import { chunkMemory, chunksInUse, fillsPages, freeBody } from '../../../../src/common/domain/body-memory.ts';
import { CHUNK_BYTES } from '../../../../src/common/domain/limits.ts';

test('a chunk fills whole pages, and its memory is used again once it was freed, however often', () => {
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

test('more chunks than there is room for get memory of their own', () => {
  const chunks = Array.from({ length: 200 }, (_, i) => chunkMemory(CHUNK_BYTES).fill(i));
  expect(chunks.every((chunk, i) => chunk.length === CHUNK_BYTES && chunk[0] === i && chunk.at(-1) === i)).toBe(true);
  chunks.forEach(freeBody);
});

test('a chunk that nobody freed is used again once it is garbage', async () => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const before = chunksInUse();
  const lose = (): void => {
    for (let i = 0; i < 10; i++) chunkMemory(CHUNK_BYTES);
  };
  lose();
  for (let tries = 0; chunksInUse() > before && tries < 100; tries++) {
    collect();
    await new Promise((resolve) => setImmediate(resolve));
  }
  expect(chunksInUse()).toBeLessThanOrEqual(before);
});
