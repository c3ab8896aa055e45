import { expect, test } from '@jest/globals';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import { RetryQueue, type RetryQueueOptions } from '../../../../src/common/pacing/retry-queue.ts';
import { TaskScope } from '../../../../src/common/pacing/task-scope.ts';
import { flushMicrotasks, ManualClock } from '../../../support/replica-cluster.ts';
import { silentLog } from '../../../support/silent-log.ts';

function createQueue(onAttempt: (key: number) => Promise<boolean>, options: Partial<RetryQueueOptions> = {}) {
  const clock = new ManualClock();
  const scope = new TaskScope(clock, silentLog);
  /** When each attempt of key 0 started, in seconds. */
  const attempts: number[] = [];
  const attempt = (key: number): Promise<boolean> => {
    if (key === 0) attempts.push(clock.nowMs / 1_000);
    return onAttempt(key);
  };
  const queue = new RetryQueue<number, 'a' | 'b'>(
    { scope, attempt },
    { pendingMax: 1_000, delayMinMs: 1_000, delayMaxMs: 600_000, ...options },
  );
  const runAttempts = async (count: number): Promise<void> => {
    await flushMicrotasks();
    while (attempts.length < count && clock.timerCount > 0) {
      clock.step();
      await flushMicrotasks();
    }
  };
  return { clock, scope, queue, attempts, runAttempts };
}

const fail = (): Promise<boolean> => Promise.resolve(false);
const hang = (): Promise<boolean> => new Promise(() => undefined);

test('doubles the backoff up to its maximum', async () => {
  const { queue, attempts, runAttempts } = createQueue(fail, { delayMaxMs: 4_000 });
  queue.add(0, 'a', 0);
  await runAttempts(5);
  expect(attempts).toEqual([0, 1, 3, 7, 11]);
});

test.each([
  [1, 32],
  [500, 50],
])('a queue of %i keys backs off for at most %i seconds', async (size, limit) => {
  const { queue, attempts, runAttempts } = createQueue((key) => (key === 0 ? fail() : hang()));
  for (let key = 0; key < size; key++) queue.add(key, 'a', 0);
  await runAttempts(10);
  expect((attempts[9] ?? 0) - (attempts[8] ?? 0)).toBe(limit);
});

test('retries after a DhtError', async () => {
  const { queue, attempts, runAttempts } = createQueue(() => Promise.reject(new DhtError('DHT_ERR_NO_QUORUM', 'down')));
  queue.add(0, 'a');
  await runAttempts(2);
  expect(attempts).toEqual([1, 3]);
});

test('has no timer once its keys are done', async () => {
  const { clock, queue, runAttempts } = createQueue(() => Promise.resolve(true));
  queue.add(0, 'a');
  await runAttempts(1);
  expect(clock.timerCount).toBe(0);
});

test('turns away only new keys when it is full', () => {
  const { queue } = createQueue(fail, { pendingMax: 1 });
  queue.add(0, 'a');
  expect(queue.add(1, 'a')).toBe(false);
  expect(queue.add(0, 'a')).toBe(true);
});

test('limits concurrent attempts, and starts the next when one ends', async () => {
  const started: number[] = [];
  const first = Promise.withResolvers<boolean>();
  const attempt = (key: number): Promise<boolean> => (started.push(key) === 1 ? first.promise : hang());
  const { queue } = createQueue(attempt, { workersMax: 2 });
  for (const key of [0, 1, 2, 3]) queue.add(key, 'a', 0);
  expect(started).toEqual([0, 1]);
  first.resolve(true);
  await flushMicrotasks();
  expect(started).toEqual([0, 1, 2]);
});

test('attempts a key again that is added during its attempt, under the new cause', async () => {
  const { queue, attempts, runAttempts } = createQueue(() => Promise.resolve(true));
  queue.add(0, 'a', 0);
  queue.add(0, 'b');
  await flushMicrotasks();
  expect(queue.count('a')).toBe(0);
  expect(queue.count('b')).toBe(1);
  await runAttempts(3);
  expect(attempts).toEqual([0, 1]);
});

test('attempts a key once that is added again while it waits', async () => {
  const { queue, attempts, runAttempts } = createQueue(() => Promise.resolve(true));
  queue.add(0, 'a');
  queue.add(0, 'a', 0);
  await runAttempts(2);
  expect(attempts).toEqual([1]);
});

test('a wake-up restarts the backoff', async () => {
  const { queue, attempts, runAttempts } = createQueue(fail);
  queue.add(0, 'a');
  await runAttempts(3);
  queue.wake(0);
  await runAttempts(5);
  expect(attempts).toEqual([1, 3, 7, 7, 8]);
});

test('a wake-up does not overlap a running attempt', () => {
  const { queue, attempts } = createQueue(hang);
  queue.add(0, 'a', 0);
  queue.wake(0);
  expect(attempts).toEqual([0]);
});

test('leaves no timer after its scope stops, also with an attempt in flight', async () => {
  const { clock, scope, queue } = createQueue(fail);
  queue.add(0, 'a', 0);
  queue.add(1, 'a');
  scope.stop();
  queue.add(2, 'a');
  await flushMicrotasks();
  expect(clock.timerCount).toBe(0);
});
