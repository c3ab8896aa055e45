/** Divides the available memory between a host's processes and their index caches. */
import { totalmem } from 'node:os';

const MIB = 2 ** 20;
/** Peaks under ordinary load, without the index cache. Source: docs/operations/sizing.md#memory. */
const NODE_MIB = 192;
const SUPERVISOR_MIB = 96;
/** The process that reads MinIO's volume, beside the nodes that it writes to. */
const CONVERSION_MIB = 192;
/** The mapped Node.js binary, which the processes share. */
const RUNTIME_MIB = 64;
/** Its heap, and its pool under load. */
const BYTE_THREAD_MIB = 64;
const MIN_CACHE_MIB = 16;
/** The caches get a third of the spare memory. The rest is for bursts of requests, scans and the page cache. */
const SPARE_PER_CACHE_BYTE = 3;

export interface MemoryDemand {
  /** The value of --index-memory, for all nodes together. Null derives it from the memory limit. */
  readonly indexMemory: number | null;
  /** The number of drives under a supervisor. Omitted for a node that runs alone. */
  readonly driveCount?: number;
}

export interface MemoryPlan {
  /** The index cache of each node. */
  readonly cacheMib: number;
  /** The numbers and the remedy if the limit is too small, or null. */
  readonly shortage: string | null;
}

/**
 * Returns the container's memory limit in bytes, or the machine's total memory if that is lower or there is no limit.
 */
export function getMemoryLimit(constrainedBytes = process.constrainedMemory(), totalBytes = totalmem()): number {
  return constrainedBytes > 0 ? Math.min(constrainedBytes, totalBytes) : totalBytes;
}

export function planMemory({ indexMemory, driveCount }: MemoryDemand, limitBytes = getMemoryLimit()): MemoryPlan {
  const limitMib = Math.floor(limitBytes / MIB);
  const nodeCount = driveCount ?? 1;
  const processMib = RUNTIME_MIB + nodeCount * NODE_MIB + (driveCount === undefined ? 0 : SUPERVISOR_MIB);
  const wantedMib = indexMemory ?? (limitMib - processMib) / SPARE_PER_CACHE_BYTE;
  const cacheMib = Math.max(MIN_CACHE_MIB, Math.floor(wantedMib / nodeCount));
  const neededMib = processMib + nodeCount * cacheMib;
  if (neededMib <= limitMib) return { cacheMib, shortage: null };
  const fitsSmallerCache = processMib + nodeCount * MIN_CACHE_MIB <= limitMib;
  const shortage =
    `${limitMib} MiB are available, but ${nodeCount === 1 ? '1 drive needs' : `${nodeCount} drives need`} ` +
    `${neededMib} MiB under load: ${processMib} MiB for processes and ${nodeCount * cacheMib} MiB for the index ` +
    `cache. Raise the memory limit${fitsSmallerCache ? ', or lower --index-memory' : ''}`;
  return { cacheMib, shortage };
}

/** Returns how many byte threads each of the processes can have. Together they get as much memory as the caches. */
export function fitThreadCount(nodesPerProcess: number, processCount: number, limitBytes: number): number {
  const spareMib = (limitBytes / MIB - RUNTIME_MIB) / processCount - nodesPerProcess * NODE_MIB;
  return Math.max(0, Math.floor(spareMib / SPARE_PER_CACHE_BYTE / BYTE_THREAD_MIB));
}

/** Returns the value of --index-memory for the nodes of a conversion, in MiB. A configured one is an upper bound. */
export function planConversionCache(indexMemory: number | null, drives: number, limitBytes = getMemoryLimit()): number {
  const demand = { indexMemory: null, ...(drives > 1 && { driveCount: drives }) };
  const { cacheMib } = planMemory(demand, limitBytes - CONVERSION_MIB * MIB);
  return Math.min(indexMemory ?? Infinity, drives * cacheMib);
}
