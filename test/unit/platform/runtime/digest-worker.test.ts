import { MessageChannel } from 'node:worker_threads';
import { expect, test } from '@jest/globals';
import { digestStream } from '../../../../src/platform/runtime/digest-worker.ts';

const FAST_BATCH_COUNT = 100;

test('a stream that always has another batch ready does not starve the others', async () => {
  const [fast, short] = [new MessageChannel(), new MessageChannel()];
  let fastBatchCount = 0;
  // Stands in for a main thread that refills batches faster than they are hashed.
  fast.port2.postMessage = () => fast.port1.postMessage(++fastBatchCount < FAST_BATCH_COUNT ? new Uint8Array(1) : null);
  fast.port1.postMessage(new Uint8Array(1));
  short.port1.postMessage(new Uint8Array(1));
  short.port1.postMessage(null);
  const [, fastBatchesBeforeShort] = await Promise.all([
    digestStream({ algorithms: ['MD5'], port: fast.port2 }),
    digestStream({ algorithms: ['MD5'], port: short.port2 }).then(() => fastBatchCount),
  ]);
  for (const { port1 } of [fast, short]) port1.close();
  expect(fastBatchesBeforeShort).toBeLessThan(5);
});
