/** Memory that this process may use. */
import { totalmem } from 'node:os';

/** Part of it that the index of all names may take: the rest is for the heap, for caches and for what is under way. */
const INDEX_PART = 0.5;
const MIB = 2 ** 20;

/** That of the container, or of the machine when nothing limits the container further. */
export function memoryLimit(constrainedBytes = process.constrainedMemory(), totalBytes = totalmem()): number {
  return constrainedBytes > 0 ? Math.min(constrainedBytes, totalBytes) : totalBytes;
}

/** `wantedMib`: as it was set; null: it follows from the limit. */
export function indexBytesMax(wantedMib: number | null, limitBytes = memoryLimit()): number {
  return wantedMib === null ? Math.floor(INDEX_PART * limitBytes) : wantedMib * MIB;
}
