import { expect, test } from '@jest/globals';
import { skipWhileQuiet } from '../../../../src/common/pacing/quiet-poll.ts';
import { createTestClock } from '../../storage/test-disk.ts';

test('a poll runs again after a failure, a change or a minute', async () => {
  const clock = createTestClock();
  let isQuiet = true;
  let count = 0;
  const poll = skipWhileQuiet(
    clock,
    () => isQuiet,
    () => (++count === 1 ? Promise.reject(new Error('no quorum')) : Promise.resolve(count)),
  );
  await expect(poll()).rejects.toThrow('no quorum');
  expect([await poll(), await poll()]).toEqual([2, 2]);
  clock.advance(60_000);
  expect([await poll(), await poll()]).toEqual([3, 3]);
  isQuiet = false;
  expect(await poll()).toBe(4);
});
