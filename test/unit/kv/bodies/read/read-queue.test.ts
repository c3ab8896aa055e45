import { expect, test } from '@jest/globals';
import type { BodyId } from '../../../../../src/common/domain/ids.ts';
import type { Clock } from '../../../../../src/common/ports/clock.ts';
import { ReadQueue } from '../../../../../src/kv/bodies/read/read-queue.ts';

const TIMEOUT_MS = 3_000;

test('a hung file blocks no other, and gets no further reads until it recovers', async () => {
  let nowMs = 0;
  const queue = new ReadQueue({ monotonicNow: () => nowMs } as unknown as Clock, 2);
  const read = (bodyId: string, result = Promise.resolve('read')): Promise<string | null> =>
    queue.run(bodyId as BodyId, TIMEOUT_MS, () => result);
  const hang = Promise.withResolvers<string>();
  const hungReads = [read('hung', hang.promise), read('hung', hang.promise)];
  const expired = read('other');
  nowMs = TIMEOUT_MS;
  const queued = [read('hung'), read('other')];

  nowMs++;
  expect([await read('hung'), await read('other')]).toEqual([null, 'read']);
  expect(await Promise.all([expired, ...queued])).toEqual([null, null, 'read']);

  hang.resolve('late');
  await Promise.all(hungReads);
  expect([queue.isFull, await read('hung')]).toEqual([false, 'read']);
});
