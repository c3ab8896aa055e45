import { expect, test } from '@jest/globals';
import type { Clock } from '../../../../src/common/ports/clock.ts';
import type { Log } from '../../../../src/common/ports/log.ts';
import { waitForStoppedMinio, type MinioWatch } from '../../../../src/migration/conversion/minio-wait.ts';
import { Progress } from '../../../../src/migration/conversion/progress.ts';

/** Times are in seconds since dht has started. */
interface Minio {
  readonly writes: readonly number[];
  readonly shutdown?: number;
  readonly visibleUntil?: number;
  /** How far the drive's clock is ahead. */
  readonly skew?: number;
}

const START_MS = Date.UTC(2026, 0);

async function wait({ writes, shutdown, visibleUntil, skew = 0 }: Minio): Promise<{ seconds: number; logged: string }> {
  const result = { seconds: 0, logged: '' };
  const clock = {
    monotonicNow: () => result.seconds * 1000,
    wallNow: () => START_MS + result.seconds * 1000,
    after: (delayMs: number, callback: () => void) => {
      result.seconds += delayMs / 1000;
      callback();
    },
  } as unknown as Clock;
  const findLatest = (times: readonly number[]): number =>
    Math.max(0, ...times.filter((time) => time <= result.seconds).map((time) => START_MS + (time + skew) * 1000));
  const watch: MinioWatch = {
    ...{ clock, progress: new Progress(clock) },
    log: { warn: (...args: unknown[]) => void (result.logged += JSON.stringify(args)) } as unknown as Log,
    findProcess: () => (result.seconds < (visibleUntil ?? 0) ? 7 : null),
    readTraces: () => Promise.resolve([String(findLatest(writes))]),
    readTimes: () => Promise.resolve({ activeMs: findLatest(writes), shutdownMs: findLatest([shutdown ?? Infinity]) }),
  };
  expect(await waitForStoppedMinio(watch)).toEqual([String(findLatest(writes))]);
  return result;
}

test.each<[string, Minio, number]>([
  ['has long been stopped', { writes: [-3600] }, 0],
  ['has just written, but is not among the visible processes', { writes: [-1] }, 69],
  ['is visible, and leaves no trace', { writes: [-3600], visibleUntil: 9 }, 9],
  ['is visible, until it is killed', { writes: [-1, 3], visibleUntil: 9 }, 73],
  ['is hidden and idle, until it is killed', { writes: [-50, 10, 70, 130] }, 200],
  ['is hidden, until it shuts down', { writes: [-50, 10], shutdown: 20 }, 25],
  ['has been started again after a shutdown', { writes: [-10], shutdown: -20 }, 60],
  ['writes during its shutdown', { writes: [-10, 4], shutdown: 1 }, 9],
  ['writes long after a shutdown began', { writes: [-10, 4, 8], shutdown: 1 }, 78],
  ['has left a time in the future', { writes: [-1], skew: 3600 }, 70],
  ['writes to a drive whose clock is behind', { writes: [-1, 30], skew: -30 }, 100],
])('the wait for a MinIO that %s', async (_name, minio, expectedSeconds) => {
  const { seconds, logged } = await wait(minio);
  expect([seconds, logged.includes('Recreate')]).toEqual([expectedSeconds, expectedSeconds > 0]);
});
