/** Lists a directory only if it may have changed. A listing updates its access time daily, which wakes the drive. */
import * as fs from 'node:fs/promises';
import { classifyFileSystem } from './file-system-kind.ts';

type List = (directory: string) => Promise<readonly string[]>;

/** Two changes within this time may have the same timestamp. */
const TIMESTAMP_GRANULARITY_MS = 3_000;

/** Wraps `list` with a cache for the given directories. Only the timestamps of a local file system are trusted. */
export function cacheListings(list: List, directories: readonly string[]): List {
  const cache = new Map<string, { readonly stamp: string; readonly names: readonly string[] }>();
  return async (directory) => {
    const stats = directories.includes(directory) ? await fs.stat(directory).catch(() => null) : null;
    if (stats === null) return await list(directory);
    const stamp = [stats.dev, stats.ino, stats.ctimeMs, stats.mtimeMs, stats.nlink].join();
    const cached = cache.get(directory);
    if (cached?.stamp === stamp) return cached.names;
    const isSettled = Date.now() - stats.ctimeMs > TIMESTAMP_GRANULARITY_MS;
    const names = await list(directory);
    if (isSettled && (await classifyFileSystem(directory)) === 'local') cache.set(directory, { stamp, names });
    return names;
  };
}
