/** The messages between the supervisor and a node process. A *run* is one node, from its start to its exit. */
import type { ProcessLimits } from '../../platform/runtime/process/process-limits.ts';
import type { NodeCommand, NodeReport } from './drive-state.ts';

export type RunCommand =
  | NodeCommand
  /** Ends the node as a crash would. */
  | { readonly kind: 'abort' }
  /** The reply to `listen`. */
  | { readonly kind: 'listening'; readonly error: { readonly code: unknown; readonly message: string } | null }
  /** Comes with a connection to the peer port. */
  | { readonly kind: 'peer-connection' };

export type RunReport =
  | { readonly kind: 'report'; readonly report: NodeReport }
  /** Asks the supervisor to open the node's peer port, or to close it. */
  | { readonly kind: 'listen'; readonly host: string; readonly port: number }
  | { readonly kind: 'unlisten' }
  /** The node has released its drive. */
  | { readonly kind: 'exit'; readonly code: number };

export type ProcessCommand = (RunCommand & { readonly run: number }) | { readonly kind: 'exit' };
export type ProcessReport = RunReport & { readonly run: number };

/** libuv's limit. */
const MAX_POOL_THREADS = 1024;
/** A node may use a quarter as many threads again to read the files of other drives. */
const POOL_THREADS_PER_DRIVE_THREAD = 1.25;
/** A node can run with this many descriptors, which is also the lowest common limit of a process. */
const MIN_FILES_PER_DRIVE = 1024;
/** One event loop, with the threads that work for it, keeps this many cores busy. */
const MAX_CORES_FOR_ONE_PROCESS = 2;

/**
 * Returns the number of node processes. A larger host gets one for each core, because processes that call each other
 * spend most of their time on their event loops.
 */
export function getProcessCount(configured: number | null, driveCount: number, limits: ProcessLimits): number {
  const drivesMax = Math.max(1, Math.floor(limits.openFilesMax / MIN_FILES_PER_DRIVE));
  const forCores = limits.coreCount <= MAX_CORES_FOR_ONE_PROCESS ? 1 : limits.coreCount;
  const wanted = configured ?? Math.max(forCores, Math.ceil(driveCount / drivesMax));
  return Math.min(driveCount, wanted);
}

/** Returns the size of the thread pool that gives each drive `driveThreads`. */
export function getPoolThreads(driveThreads: number, driveCount: number): number {
  return Math.min(MAX_POOL_THREADS, Math.ceil(driveThreads * driveCount * POOL_THREADS_PER_DRIVE_THREAD));
}

/** The inverse of `getPoolThreads`. */
export function getDriveThreads(poolThreads: number, driveCount: number): number {
  return Math.max(1, Math.floor(poolThreads / driveCount / POOL_THREADS_PER_DRIVE_THREAD));
}
