import { expect, test } from '@jest/globals';
import { FairSemaphore } from '../../../../src/common/pacing/fair-semaphore.ts';
import { NodeClock } from '../../../../src/platform/runtime/node-clock.ts';

test('waiting clients are served round-robin', async () => {
  const semaphore = new FairSemaphore(new NodeClock(), 2);
  const order: string[] = [];
  await Promise.all([...'aaaab'].map((client) => semaphore.run(client, 2, () => Promise.resolve(order.push(client)))));
  expect(order.join('')).toBe('aabaa');
});

test('a failed task releases its permits, and a task that needs more than the capacity runs alone', async () => {
  const semaphore = new FairSemaphore(new NodeClock(), 2);
  const failed = semaphore.run('a', 1, () => Promise.reject(new Error('failed')));
  const oversized = semaphore.run('a', 3, () => Promise.resolve('done'));
  await expect(failed).rejects.toThrow('failed');
  expect(await oversized).toBe('done');
});

test('a queue of CPU-bound work yields to the event loop', async () => {
  const semaphore = new FairSemaphore(new NodeClock(), 1);
  let doneCount = 0;
  const all = Promise.all([...'aaaa'].map((client) => semaphore.run(client, 1, () => Promise.resolve(doneCount++))));
  await new Promise((resolve) => setImmediate(resolve));
  expect(doneCount).toBeLessThan(4);
  await all;
});

test('a client at the per-client limit does not block other clients', async () => {
  const semaphore = new FairSemaphore(new NodeClock(), 3, 2);
  const started: string[] = [];
  const stalled = Promise.withResolvers<void>();
  const slow = [...'aaaa'].map((client) =>
    semaphore.run(client, 1, () => {
      started.push(client);
      return stalled.promise;
    }),
  );
  expect(started.join('')).toBe('aa');
  await semaphore.run('b', 1, () => Promise.resolve(started.push('b')));
  expect(started.join('')).toBe('aab');
  stalled.resolve();
  await Promise.all(slow);
  expect(started.join('')).toBe('aabaa');
});
