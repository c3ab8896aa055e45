import { setImmediate as nextTurn } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { BatchQueue } from '../../../../../src/kv/bodies/write/batch-queue.ts';

/** Queues `count` tasks behind a running one, and then lets that one finish. */
async function startSecondBatch(count: number): Promise<{ running: PromiseWithResolvers<void>[]; ends: string[] }> {
  const queue = new BatchQueue(3);
  const running: PromiseWithResolvers<void>[] = [];
  const ends: string[] = [];
  const first = Promise.withResolvers<void>();
  void queue.run(() => first.promise);
  for (let i = 0; i < count; i++) {
    await nextTurn();
    const task = Promise.withResolvers<void>();
    const start = (): Promise<void> => {
      running.push(task);
      return task.promise;
    };
    queue.run(start).then(
      () => ends.push('ok'),
      () => ends.push('failed'),
    );
  }
  expect(running).toEqual([]);
  first.resolve();
  await nextTurn();
  return { running, ends };
}

test('the tasks that arrive during a batch start together, up to the limit', async () => {
  expect((await startSecondBatch(5)).running).toHaveLength(3);
});

test('a task settles only with its whole batch', async () => {
  const { running, ends } = await startSecondBatch(2);
  running[0]?.resolve();
  await nextTurn();
  expect(ends).toEqual([]);
});

test('a failure affects neither its batch nor the next', async () => {
  const { running, ends } = await startSecondBatch(4);
  running.forEach((task, i) => (i === 1 ? task.reject(new Error('failed')) : task.resolve()));
  await nextTurn();
  running[3]?.resolve();
  await nextTurn();
  expect(ends).toEqual(['ok', 'failed', 'ok', 'ok']);
});
