import { expect, test } from '@jest/globals';
import { OrderedReader } from '../../../../src/storage/log/ordered-reader.ts';
import { flushMicrotasks, ManualClock } from '../../../support/replica-cluster.ts';

const COUNT = 60_000;
const RECORD_BYTES = 500;

test('sorts the small records of an extent without blocking the event loop', async () => {
  const clock = new ManualClock();
  const ranges = Array.from({ length: COUNT }, (_, i) => ({
    bytes: RECORD_BYTES,
    get position(): number {
      clock.nowMs += 0.0001;
      return ((i * 7919) % COUNT) * RECORD_BYTES;
    },
  }));
  const reader = new OrderedReader(clock, { find: () => null, read: () => Promise.reject(new Error('No segment.')) });
  const first = reader.read(ranges).next();
  for (let startMs = 0; ; startMs = clock.nowMs, clock.step()) {
    await flushMicrotasks();
    expect(clock.nowMs - startMs).toBeLessThan(50);
    if (clock.timerCount === 0) break;
  }
  expect((await first).value).toEqual(
    [0, 1, 2, 3].map((i) => [{ bytes: RECORD_BYTES, position: i * RECORD_BYTES }, null]),
  );
});
