/** Measures and collects V8's heap. */
import type { EventLoopUtilization } from 'node:perf_hooks';
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { Heap } from '../../../common/ports/heap.ts';
import { attempt } from '../attempt.ts';

const STARTUP_MS = 5_000;
const IDLE_UTILIZATION = 0.05;
/** V8 starts a major collection when half as much external memory has been allocated since the last one. */
const COLLECTION_TRIGGER_BYTES = 128 * 2 ** 20;

let collector: NodeJS.GCFunction | null = null;

export function getGarbageCollector(): NodeJS.GCFunction {
  if (collector !== null) return collector;
  // The flag affects only contexts that are created after it is set.
  setFlagsFromString('--expose-gc');
  return (collector = runInNewContext('gc') as NodeJS.GCFunction);
}

export const NODE_HEAP: Heap = {
  measureUsage: () => {
    const statistics = getHeapStatistics();
    return statistics.used_heap_size / statistics.heap_size_limit;
  },
  collectGarbage: () => getGarbageCollector()(),
};

/**
 * Makes V8 start an ordinary major collection, by allocating a buffer that is never touched and so takes no memory. A
 * forced collection would ignore --retain-maps-for-n-gc, and later requests would cost up to half as much again.
 */
export function requestMajorCollection(): void {
  attempt(() => new ArrayBuffer(COLLECTION_TRIGGER_BYTES));
}

/**
 * Returns the memory that the startup has needed, unless the process is busy by then. This collection also shrinks the
 * young generation and discards optimized code, so it would slow down a process under load.
 */
export function shrinkHeapAfterStartup(): void {
  const shrinkIfIdle = (since: EventLoopUtilization): void => {
    if (performance.eventLoopUtilization(since).utilization < IDLE_UTILIZATION)
      getGarbageCollector()({ type: 'major', execution: 'sync', flavor: 'last-resort' });
  };
  const observe = (): void => void setTimeout(shrinkIfIdle, STARTUP_MS, performance.eventLoopUtilization()).unref();
  setTimeout(observe, STARTUP_MS).unref();
}
