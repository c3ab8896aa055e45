import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, expect, test } from '@jest/globals';
import { DIGEST_ALGORITHMS, type Digests } from '../../../../src/common/domain/digests.ts';
import { DigestSet } from '../../../../src/common/encoding/digest-set.ts';
import type { DigestStream } from '../../../../src/common/ports/digest-workers.ts';
import {
  DigestWorkerPool,
  MIN_WORKER_BODY_BYTES,
  STREAMS_PER_THREAD,
  type DigestWorkerPoolOptions,
} from '../../../../src/platform/runtime/digest-worker-pool.ts';
import { RecordingLog } from '../../../support/recording-log.ts';

const BODY = randomBytes(MIN_WORKER_BODY_BYTES + 12_345);
const FAILURE = { code: 'DHT_ERR_INTERNAL' };

let pool: DigestWorkerPool;
let log: RecordingLog;

afterEach(() => pool.stop());

function createPool(options: Partial<DigestWorkerPoolOptions> = {}): void {
  log = new RecordingLog();
  pool = new DigestWorkerPool(log, { threadsMax: 1, ...options });
}

function open(): DigestStream {
  const stream = pool.open(DIGEST_ALGORITHMS, BODY.length);
  if (stream === null) throw new Error('Expected a worker stream.');
  return stream;
}

/** Reuses one buffer for all chunks. */
async function hashInWorker(stream: DigestStream, bytes: Buffer, chunkBytes = 70_001): Promise<Digests> {
  const chunk = Buffer.alloc(chunkBytes);
  for (let offset = 0; offset < bytes.length; offset += chunkBytes)
    await stream.update(chunk.subarray(0, bytes.copy(chunk, 0, offset)));
  return await stream.finish();
}

function hashInPlace(bytes: Buffer): Digests {
  const digests = new DigestSet(DIGEST_ALGORITHMS);
  digests.update(bytes);
  return digests.finish();
}

async function waitForThreads(count: number): Promise<void> {
  while ((await pool.countThreads()) !== count) await sleep(5);
}

test('concurrent streams get the same digests as in place', async () => {
  createPool({ threadsMax: 2 });
  const bodies = [BODY, BODY.subarray(1, 2 ** 20 + 1), BODY.subarray(0, 1), Buffer.alloc(0)];
  const digests = await Promise.all(bodies.map((bytes) => hashInWorker(open(), bytes)));
  expect(digests).toEqual(bodies.map(hashInPlace));
  expect(await pool.countThreads()).toBe(2);
});

test('starts no thread for a small body, or if workers are disabled', async () => {
  createPool();
  expect(pool.open(['MD5'], MIN_WORKER_BODY_BYTES - 1)).toBeNull();
  expect(await pool.countThreads()).toBe(0);
  createPool({ threadsMax: 0 });
  expect(pool.open(['MD5'], BODY.length)).toBeNull();
});

test('an update waits while the worker is behind, and fails if the stream closes', async () => {
  createPool();
  const stream = open();
  const update = stream.update(BODY);
  stream.close();
  await expect(update).rejects.toMatchObject(FAILURE);
  await expect(stream.finish()).rejects.toMatchObject(FAILURE);
});

test('aborted streams free their slots, and the idle thread exits until it is needed again', async () => {
  createPool({ idleTimeoutMs: 1 });
  const streams = Array.from({ length: STREAMS_PER_THREAD }, open);
  expect(pool.open(['MD5'], BODY.length)).toBeNull();
  streams[0]?.close();
  await streams[1]?.update(BODY);
  for (const stream of streams) stream.close();
  await waitForThreads(0);
  expect(await hashInWorker(open(), BODY)).toEqual(hashInPlace(BODY));
  expect(log.lines).toEqual([]);
});

test.each([
  ['crashes', 'faulty-digest-worker.ts'],
  ['cannot start', 'missing.ts'],
])('if a worker %s, its streams fail and later bodies are hashed in place', async (_, file) => {
  createPool({ workerUrl: new URL(`../../../support/${file}`, import.meta.url) });
  const [active, idle] = [open(), open()];
  await expect(hashInWorker(active, BODY)).rejects.toMatchObject(FAILURE);
  await expect(idle.finish()).rejects.toMatchObject(FAILURE);
  expect(pool.open(['MD5'], BODY.length)).toBeNull();
  expect(log.lines.map(({ level }) => level)).toEqual(['error']);
});

test('stopping does not wait for open streams', async () => {
  createPool();
  const stream = open();
  await stream.update(BODY);
  await pool.stop();
  await expect(stream.finish()).rejects.toMatchObject(FAILURE);
  expect(log.lines).toEqual([]);
});
