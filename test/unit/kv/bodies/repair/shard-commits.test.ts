import { setImmediate as settle } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { Sleeper } from '../../../../../src/common/pacing/sleeper.ts';
import { MAX_BATCH_SHARDS, ShardCommits } from '../../../../../src/kv/bodies/repair/shard-commits.ts';
import { ManualClock } from '../../../../support/replica-cluster.ts';

test.each([
  [1, MAX_BATCH_SHARDS],
  [4 * 2 ** 20, 4],
])('while syncs hang, shards of %i bytes admit downloads only for two batches of %i', async (bytes, batchSize) => {
  const sleeper = new Sleeper(new ManualClock());
  const commits = new ShardCommits({ sleeper, hasQueuedDownloads: () => true, hasActiveDownloads: () => true });
  const disk = Promise.withResolvers<void>();
  const released = new Set<number>();
  const add = (i: number): Promise<void> =>
    commits.add({ bytes, sync: () => disk.promise, releaseSlot: () => void released.add(i) });
  const committed = Promise.all(Array.from({ length: 3 * batchSize }, (_, i) => add(i)));
  await settle();
  expect(released.size).toBe(2 * batchSize - 1);
  disk.resolve();
  await committed;
  expect(released.size).toBe(3 * batchSize);
});
