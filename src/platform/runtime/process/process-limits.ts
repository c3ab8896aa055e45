import { availableParallelism } from 'node:os';
import { getOpenFileLimit } from '../network/connection-limits.ts';

export interface ProcessLimits {
  readonly coreCount: number;
  /** For each process. */
  readonly openFilesMax: number;
}

/** Respects the CPU affinity and a container's CPU limit. */
export function getCoreCount(): number {
  return availableParallelism();
}

export function getProcessLimits(): ProcessLimits {
  return { coreCount: getCoreCount(), openFilesMax: getOpenFileLimit() };
}
