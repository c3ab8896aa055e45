/** Sizes the byte threads of a process. */
import { extname } from 'node:path';
import type { NodeSettings } from '../../config/settings.ts';
import { fitThreadCount, getMemoryLimit } from '../../platform/runtime/process/memory-limit.ts';
import { getCoreCount } from '../../platform/runtime/process/process-limits.ts';
import { ByteThreads, getDefaultThreadCount } from '../../platform/runtime/threads/byte-threads.ts';

/** The extension is .js in a build and .ts in tests. */
export const BYTE_WORKER_URL = new URL(`./byte-worker-main${extname(import.meta.url)}`, import.meta.url);

/**
 * @param nodeCount - The nodes of this process.
 * @param countProcesses - Returns the processes that share the host's cores and memory, including this one.
 */
export function createByteThreads(
  { hashThreads }: Pick<NodeSettings, 'hashThreads'>,
  nodeCount: number,
  countProcesses: () => number,
): ByteThreads {
  // Both read the files of the control group.
  const [coreCount, memoryBytes] = [getCoreCount(), getMemoryLimit()];
  return new ByteThreads({
    workerUrl: BYTE_WORKER_URL,
    getThreadsMax: (user) => {
      if (hashThreads !== null) return hashThreads;
      const processCount = countProcesses();
      return Math.min(
        getDefaultThreadCount(user, processCount, coreCount),
        fitThreadCount(nodeCount, processCount, memoryBytes),
      );
    },
  });
}
