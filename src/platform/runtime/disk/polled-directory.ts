/**
 * Keeps polls from waking a drive. A read does so if the kernel has evicted a block, or updates an access time. A stat
 * of the data directory or an ancestor does not, because the node's open files keep those inodes in memory.
 */
import * as fs from 'node:fs/promises';

/** Two changes within this time may have the same timestamp. */
const TIMESTAMP_GRANULARITY_MS = 3_000;

/** Wraps `read` so that during standby, it runs only after an entry of the directory is created, renamed or deleted. */
export function cacheDuringStandby<T>(
  directory: string,
  isStandby: () => boolean,
  read: () => Promise<T>,
): () => Promise<T> {
  let cached: { readonly stamp: string; readonly value: T } | null = null;
  return async () => {
    const stats = await fs.stat(directory).catch(() => null);
    if (stats === null) return await read();
    const stamp = [stats.dev, stats.ino, stats.ctimeMs, stats.mtimeMs, stats.nlink].join();
    if (isStandby() && cached?.stamp === stamp) return cached.value;
    const isSettled = Date.now() - stats.ctimeMs > TIMESTAMP_GRANULARITY_MS;
    const value = await read();
    cached = isSettled ? { stamp, value } : null;
    return value;
  };
}
