/**
 * Keeps a quarter of the thread pool free of reads. All file operations share the pool, so the reads of a saturated
 * disk would otherwise queue ahead of every fsync, until the disk monitor took the disk for failed.
 */

/** bin/dht.js sets the size. libuv's default is 4. */
export const POOL_THREADS = Number(process.env.UV_THREADPOOL_SIZE) || 4;
const MAX_CONCURRENT_READS = Math.max(1, Math.floor((POOL_THREADS * 3) / 4));

const waiters: (() => void)[] = [];
let readCount = 0;

export function hasPendingReads(): boolean {
  return readCount > 0;
}

/** Runs reads in order of arrival. Callers bound their number. */
export async function limitRead<T>(read: () => Promise<T>): Promise<T> {
  if (readCount < MAX_CONCURRENT_READS) readCount++;
  else
    await new Promise<void>((resolve) => {
      waiters.push(resolve);
    });
  try {
    return await read();
  } finally {
    const startNext = waiters.shift();
    if (startNext === undefined) readCount--;
    else startNext();
  }
}
