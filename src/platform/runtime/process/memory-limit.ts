/** Determines the memory available to this process. */
import { totalmem } from 'node:os';

/** Default share of memory for the key index. The rest is for the heap, caches and in-flight requests. */
const INDEX_MEMORY_FRACTION = 0.5;
const MIB = 2 ** 20;

/**
 * Returns the container's memory limit in bytes, or the machine's total memory if that is lower or there is no limit.
 */
export function getMemoryLimit(constrainedBytes = process.constrainedMemory(), totalBytes = totalmem()): number {
  return constrainedBytes > 0 ? Math.min(constrainedBytes, totalBytes) : totalBytes;
}

/**
 * Returns the index memory budget in bytes.
 *
 * @param configuredMib - The value of --index-memory, or null to derive the budget from the memory limit.
 */
export function getIndexMemoryBudget(configuredMib: number | null, limitBytes = getMemoryLimit()): number {
  return configuredMib === null ? Math.floor(INDEX_MEMORY_FRACTION * limitBytes) : configuredMib * MIB;
}
