import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, expect } from '@jest/globals';
import { ByteThreads, type ByteThreadsOptions } from '../../src/platform/runtime/threads/byte-threads.ts';

export const TEST_WORKER_URL = new URL('byte-worker.ts', import.meta.url);

export function createTestThreads(options: Partial<ByteThreadsOptions> = {}): ByteThreads {
  return new ByteThreads({ workerUrl: TEST_WORKER_URL, getThreadsMax: () => 1, ...options });
}

/** Returns threads that the tests of a file share, because starting one from the sources is slow. */
export function useByteThreads(count = 1): ByteThreads {
  const threads = createTestThreads({ getThreadsMax: () => count });
  afterAll(() => threads.stop());
  return threads;
}

/** Counts the references to the chunks of all threads. */
export function countThreadChunks(threads: ByteThreads): number {
  return threads.running.flatMap(({ root }) => [...(root.links.pool ?? [])]).reduce((sum, count) => sum + count, 0);
}

/** Waits until every chunk has been freed. The wait is too short for the garbage collector to hide a leak. */
export async function expectNoThreadChunks(threads: ByteThreads): Promise<void> {
  for (let i = 0; i < 400 && countThreadChunks(threads) > 0; i++) await sleep(5);
  expect(countThreadChunks(threads)).toBe(0);
}
