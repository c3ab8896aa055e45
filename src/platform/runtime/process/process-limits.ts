import { availableParallelism } from 'node:os';
import { getOpenFileLimit } from '../network/connection-limits.ts';

export interface ProcessLimits {
  /** Respects the CPU affinity and a container's CPU limit. */
  readonly coreCount: number;
  /** For each process. */
  readonly openFilesMax: number;
}

export function getProcessLimits(): ProcessLimits {
  return { coreCount: availableParallelism(), openFilesMax: getOpenFileLimit() };
}
