/** Opens the store for the SIGKILL crash test, on the real disk, with small log segments and frequent checkpoints. */
import { NodeDisk } from '../../../src/platform/runtime/disk/node-disk.ts';
import type { LocalStore } from '../../../src/storage/local-store.ts';
import { openStoreOrThrow } from '../../unit/storage/store-fixture.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';

export const CRASH_TEST_KEY_COUNT = 300;

export function createCrashTestBody(sequence: number): Buffer {
  return Buffer.alloc(100 + (sequence % 900), sequence & 255);
}

export function openCrashTestStore(directory: string): Promise<LocalStore> {
  return openStoreOrThrow(
    new NodeDisk(),
    {
      directory,
      indexBytesMax: 256 * 1024,
      segmentBytes: 64 * 1024,
      maintenance: { checkpointBytes: 100_000, minLiveFraction: 0.5, bytesPerSecond: 2 ** 30, settleMs: 10 },
      recordCacheBytes: 0,
      bodyCacheBytes: 0,
    },
    {
      onFailure: (error) => {
        throw error as Error;
      },
      onCorruption: (detail) => {
        throw new Error(detail);
      },
      clock: new NodeClock(),
    },
  );
}
