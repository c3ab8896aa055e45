import { beforeAll, expect, test } from '@jest/globals';
import { allocateChunk, countAllocatedChunks, freeBody } from '../../../../../src/common/domain/bodies/body-memory.ts';
import { CHUNK_BYTES } from '../../../../../src/common/domain/limits.ts';
import { readInline } from '../../../../../src/kv/bodies/write/inline-body.ts';
import { reclaimLeakedChunks } from '../../../../support/chunk-pool.ts';

beforeAll(reclaimLeakedChunks);

test.each([1, 2])('a body collected from %i pooled chunks survives their reuse', async (count) => {
  const before = countAllocatedChunks();
  const chunks = Array.from({ length: count }, () => allocateChunk(CHUNK_BYTES).fill(1));
  const memory = chunks.map((chunk) => chunk.subarray());
  const source = { next: () => Promise.resolve(chunks.shift() ?? null), free: freeBody };
  const collected = await readInline(source, count * CHUNK_BYTES);
  for (const reused of memory) reused.fill(2);
  expect(collected.kind === 'small' && collected.bytes.equals(Buffer.alloc(count * CHUNK_BYTES, 1))).toBe(true);
  expect(countAllocatedChunks()).toBe(before);
});
