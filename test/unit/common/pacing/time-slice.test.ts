import { expect, test } from '@jest/globals';
import type { MonotonicMs } from '../../../../src/common/domain/instant.ts';
import { TIME_SLICE_MS, yieldIfDue } from '../../../../src/common/pacing/time-slice.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';

/** Has real timers, but its time advances only by a millisecond for each step of work. */
class WorkClock extends NodeClock {
  steps = 0;

  override monotonicNow(): MonotonicMs {
    return this.steps as MonotonicMs;
  }

  async work(stepCount: number, client?: string): Promise<void> {
    for (let i = 0; i < stepCount; i++) {
      const turn = yieldIfDue(this, client);
      if (turn !== null) await turn;
      this.steps++;
    }
  }
}

test('work that fits into the slice does not wait', () => {
  const clock = new WorkClock();
  void clock.work(TIME_SLICE_MS);
  expect(clock.steps).toBe(TIME_SLICE_MS);
});

test.each([1, 100])('%i concurrent loops share one slice per turn', async (loopCount) => {
  const clock = new WorkClock();
  const done = Promise.all(Array.from({ length: loopCount }, () => clock.work(1000 / loopCount)));
  let mostSteps = clock.steps;
  while (clock.steps < 1000) {
    const before = clock.steps;
    await new Promise(setImmediate);
    mostSteps = Math.max(mostSteps, clock.steps - before);
  }
  await done;
  expect(mostSteps).toBe(TIME_SLICE_MS);
});

test('a short loop does not wait for long ones to end', async () => {
  const clock = new WorkClock();
  const long = Promise.all([clock.work(500), clock.work(500)]);
  await clock.work(3);
  expect(clock.steps).toBeLessThan(3 * TIME_SLICE_MS);
  await long;
});

test('a client does not wait for each of the many loops of another', async () => {
  const clock = new WorkClock();
  const many = Promise.all(Array.from({ length: 200 }, () => clock.work(3, 'busy')));
  await clock.work(3, 'other');
  expect(clock.steps).toBeLessThan(3 * TIME_SLICE_MS);
  await many;
});
