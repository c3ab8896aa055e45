import { setImmediate } from 'node:timers/promises';
import { allocateChunk, countAllocatedChunks } from '../../src/common/domain/bodies/body-memory.ts';
import { CHUNK_BYTES } from '../../src/common/domain/limits.ts';
import { getGarbageCollector } from '../../src/platform/runtime/process/node-heap.ts';

const ATTEMPTS_MAX = 100;

/**
 * Returns to the pool the chunks that earlier test files have left to the garbage collector. They could otherwise
 * exhaust it, or return while a test counts chunks.
 */
export async function reclaimLeakedChunks(): Promise<void> {
  // Leaking one more guarantees that the count falls when the finalizers run.
  allocateChunk(CHUNK_BYTES);
  const before = countAllocatedChunks();
  for (let attempt = 0; attempt < ATTEMPTS_MAX; attempt++) {
    getGarbageCollector()();
    await setImmediate();
    if (countAllocatedChunks() < before) return;
  }
  throw new Error(`None of ${before} allocated chunks returned to the pool`);
}
