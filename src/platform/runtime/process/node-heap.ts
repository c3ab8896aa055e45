/** Measures and collects V8's heap. */
import { getHeapStatistics, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import type { Heap } from '../../../common/ports/heap.ts';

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
