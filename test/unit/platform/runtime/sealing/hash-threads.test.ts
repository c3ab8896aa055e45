import { hash, randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, describe, expect, test } from '@jest/globals';
import { freeBody } from '../../../../../src/common/domain/bodies/body-memory.ts';
import type { SealPlan } from '../../../../../src/common/domain/bodies/seal-plan.ts';
import { CHUNK_BYTES } from '../../../../../src/common/domain/limits.ts';
import { computeBodyDigest } from '../../../../../src/common/encoding/body-digest.ts';
import { ShardDecoder } from '../../../../../src/common/encoding/shard-decoder.ts';
import type { DecoderStream, Sealer } from '../../../../../src/common/ports/sealers.ts';
import { NodeClock } from '../../../../../src/platform/runtime/node-clock.ts';
import {
  HashThreads,
  getDefaultThreadCount,
  MIN_THREAD_BODY_BYTES,
  THREAD_START_BYTES,
  type HashThreadsOptions,
} from '../../../../../src/platform/runtime/sealing/hash-threads.ts';
import { fc } from '../../../../support/property-testing.ts';
import { RecordingLog } from '../../../../support/recording-log.ts';
import { computeReferenceShard } from '../../../../support/reference-shards.ts';
import {
  arbitraryUpload,
  computeExpectedOutcome,
  createUpload,
  seal,
  SIGNING,
  type Upload,
} from '../../../../support/sealed-uploads.ts';

/** More than a thread buffers. */
const BODY = randomBytes(4 * 2 ** 20 + 12_345);
const UPLOAD = createUpload(BODY);
const FAILURE = { code: 'DHT_ERR_INTERNAL' };
const SILENT_WORKER_URL = new URL('../../../../support/silent-hash-worker.ts', import.meta.url);

let pool: HashThreads;
let log: RecordingLog;

afterEach(() => pool.stop());

function createPool(options: Partial<HashThreadsOptions> = {}): void {
  log = new RecordingLog();
  pool = new HashThreads({ log, clock: new NodeClock() }, { getThreadsMax: () => 1, ...options });
}

/** Starts a thread if the pool allows one more. */
function addLoad(): void {
  pool.open({ ...UPLOAD.plan, size: THREAD_START_BYTES }).abort();
}

function open(plan: SealPlan = UPLOAD.plan): Sealer {
  addLoad();
  const sealer = pool.open(plan);
  if (!isInThread(sealer)) throw new Error('Expected a sealer in a thread.');
  return sealer;
}

const isInThread = (sealer: Sealer): boolean => sealer.constructor !== Object;
const opensInThread = (size: number | null): boolean => isInThread(pool.open({ ...UPLOAD.plan, size }));

async function expectToSeal(upload: Upload, sealer = open(upload.plan)): Promise<void> {
  expect(await seal(sealer, upload)).toEqual(computeExpectedOutcome(upload));
}

async function waitForThreads(count: number): Promise<void> {
  while (pool.threadCount !== count) await sleep(5);
}

test('concurrent uploads match the reference, also next to an aborted one', async () => {
  createPool({ getThreadsMax: () => 2 });
  const upload = arbitraryUpload(CHUNK_BYTES, 5).filter(({ plan }) => (plan.size ?? 0) >= MIN_THREAD_BODY_BYTES);
  await fc.assert(
    fc.property(fc.array(upload, { minLength: 4, maxLength: 6 }), async (uploads) => {
      const aborted = open();
      await aborted.push(BODY.subarray(0, 2 ** 20));
      const sealing = Promise.all(uploads.map((each) => expectToSeal(each)));
      aborted.abort();
      await sealing;
    }),
    { numRuns: 3 },
  );
  expect(pool.threadCount).toBe(2);
});

test("cells that are never freed exhaust only the thread's pool, and outlive the thread", async () => {
  createPool();
  const sealer = open({ ...UPLOAD.plan, size: 14 * BODY.length });
  for (let i = 0; i < 14; i++) await sealer.push(BODY);
  await sealer.end();
  const cells = sealer.take().flat();
  await expectToSeal(UPLOAD);
  await pool.stop();
  expect(Buffer.concat(cells).equals(Buffer.concat(Array<Buffer>(14).fill(BODY)))).toBe(true);
  expect([cells[0], cells.at(-1)].map((cell) => cell?.buffer instanceof SharedArrayBuffer)).toEqual([true, false]);
});

test("the cells of rejected and aborted uploads return to the thread's pool", async () => {
  createPool();
  for (let i = 0; i < 60; i++) {
    const sealer = open({ ...UPLOAD.plan, size: BODY.length + 1 });
    await sealer.push(BODY);
    if (i % 2 === 0) await expect(sealer.end()).rejects.toMatchObject({ code: 'IncompleteBody' });
    sealer.abort();
  }
  const sealer = open();
  await sealer.push(BODY);
  await sealer.end();
  expect(Math.max(...sealer.take().map(([cell]) => cell?.byteOffset ?? 0))).toBeLessThan(40 * CHUNK_BYTES);
});

test('a thread starts only under load, and then takes all but small bodies and those of unknown size', () => {
  createPool({ getThreadsMax: () => 2, idleTimeoutMs: 60_000 });
  expect([1, 2, 3, 4].map(() => opensInThread(THREAD_START_BYTES / 4))).toEqual([false, false, false, true]);
  expect([MIN_THREAD_BODY_BYTES, MIN_THREAD_BODY_BYTES - 1, null].map(opensInThread)).toEqual([true, false, false]);
  expect(pool.threadCount).toBe(1);
});

test('occasional bodies start no thread', async () => {
  createPool({ idleTimeoutMs: 1 });
  opensInThread(THREAD_START_BYTES - 1);
  await sleep(5);
  expect(opensInThread(THREAD_START_BYTES - 1)).toBe(false);
});

test('seals in place if workers are disabled', async () => {
  createPool({ getThreadsMax: () => 0 });
  expect(opensInThread(THREAD_START_BYTES)).toBe(false);
  await expectToSeal(UPLOAD, pool.open(UPLOAD.plan));
});

test.each([
  [1, 1, 0],
  [1, 2, 1],
  [1, 16, 2],
  [3, 2, 0],
  [4, 4, 0],
  [3, 4, 1],
])('%d nodes on %d cores get %d threads each by default', (nodeCount, coreCount, expected) => {
  createPool();
  expect(getDefaultThreadCount(nodeCount, coreCount)).toBe(expected);
});

test.each([
  ['large', null, BODY.subarray(0, CHUNK_BYTES)],
  ['one-byte', { signing: null }, Buffer.from('1\r\nx\r\n'.repeat(CHUNK_BYTES / 4))],
])('endless uploads in %s chunks do not starve another', async (_, awsChunked, bytes) => {
  createPool();
  await expectToSeal(UPLOAD);
  const others = Array.from({ length: 4 }, () => open({ ...UPLOAD.plan, awsChunked, size: 2 ** 40 }));
  const pushForever = async (sealer: Sealer): Promise<void> => {
    for (;;) {
      await sealer.push(bytes);
      sealer.take().flat().forEach(freeBody);
    }
  };
  const pushing = Promise.allSettled(others.map(pushForever));
  await expectToSeal(UPLOAD);
  for (const sealer of others) sealer.abort();
  await pushing;
});

test('a wrong signature is reported within the input that a thread buffers', async () => {
  createPool();
  const { plan, input } = createUpload(BODY, { awsChunked: { signing: SIGNING } });
  await expect(open(plan).push(input.fill(0, 1000, 1010))).rejects.toMatchObject({ code: 'SignatureDoesNotMatch' });
});

/** Returns how many chunks a sealer takes if the worker never replies, and the push that waits. */
async function fillQueue(sealer: Sealer): Promise<[number, Promise<unknown>]> {
  for (let count = 0; ; count++) {
    const pending = Promise.resolve(sealer.push(BODY.subarray(0, CHUNK_BYTES)));
    if ((await Promise.race([pending, sleep(20, 'waiting')])) === 'waiting' || count === 100) return [count, pending];
  }
}

test.each(['is aborted', 'loses its thread'])('input in flight is bounded, and fails if it %s', async (event) => {
  createPool({ workerUrl: SILENT_WORKER_URL });
  const sealers = Array.from({ length: 4 }, () => open());
  const queues: [number, Promise<unknown>][] = [];
  for (const sealer of sealers) queues.push(await fillQueue(sealer));
  expect(queues.map(([count]) => count)).toEqual([6, 6, 4, 1]);
  if (event === 'is aborted') for (const sealer of sealers) sealer.abort();
  else void pool.stop();
  await Promise.all(queues.map(([, pending]) => expect(pending).rejects.toMatchObject(FAILURE)));
  for (const sealer of sealers) await expect(sealer.end()).rejects.toMatchObject(FAILURE);
  expect(log.lines).toEqual([]);
});

test('a thread whose uploads were aborted exits until it is needed again', async () => {
  createPool({ idleTimeoutMs: 1 });
  const sealers = Array.from({ length: 3 }, () => open());
  sealers[0]?.abort();
  await sealers[1]?.push(BODY);
  for (const sealer of sealers) sealer.abort();
  await waitForThreads(0);
  await expectToSeal(UPLOAD);
  expect(log.lines).toEqual([]);
});

test('the pool of a thread that has exited is released', async () => {
  createPool({ idleTimeoutMs: 200 });
  const memory = await (async () => {
    const sealer = open();
    await sealer.push(BODY);
    await sealer.end();
    const cells = sealer.take().flat();
    cells.forEach(freeBody);
    await sealer.finish();
    return new WeakRef(cells[0]?.buffer ?? BODY);
  })();
  await waitForThreads(0);
  // Left to itself, V8 needs much longer.
  for (let i = 0; i < 100 && memory.deref() !== undefined; i++) await sleep(50);
  expect(memory.deref() === undefined).toBe(true);
});

test.each([
  ['crashes', 'faulty-hash-worker.ts'],
  ['cannot start', 'missing.ts'],
])('if a worker %s, its uploads fail and later ones are sealed in place', async (_, file) => {
  createPool({ workerUrl: new URL(`../../../../support/${file}`, import.meta.url) });
  const [active, idle] = [open(), open()];
  await expect(seal(active, UPLOAD)).rejects.toMatchObject(FAILURE);
  await expect(idle.end()).rejects.toMatchObject(FAILURE);
  expect(opensInThread(THREAD_START_BYTES)).toBe(false);
  expect(log.lines.map(({ level }) => level)).toEqual(['error']);
});

test('a crash spares the uploads of another thread, which then exits', async () => {
  const workerUrl = new URL('../../../../../src/platform/runtime/sealing/hash-worker.ts', import.meta.url);
  createPool({ getThreadsMax: () => 2, idleTimeoutMs: 1, workerUrl });
  const healthy = open();
  workerUrl.href = new URL('../../../../support/faulty-hash-worker.ts', import.meta.url).href;
  await expect(seal(open(), UPLOAD)).rejects.toMatchObject(FAILURE);
  expect(opensInThread(THREAD_START_BYTES)).toBe(false);
  await expectToSeal(UPLOAD, healthy);
  await waitForThreads(0);
});

describe('a decoder', () => {
  const CELL_BYTES = 1024;
  /** With 3+2, two full stripes and a padded one. */
  const DATA = BODY.subarray(0, 6 * CELL_BYTES + 100);
  const getShard = (index: number): Buffer => computeReferenceShard(DATA, 3, index, CELL_BYTES);

  function openDecoder(index: number, { size = DATA.length, digest = hash('sha256', DATA) } = {}): DecoderStream {
    const shard = { dataShards: 3, index };
    pool.openDecoder({ size: THREAD_START_BYTES, digest, shard })?.close();
    const stream = pool.openDecoder({ size, digest, shard });
    if (stream === null) throw new Error('Expected a worker stream.');
    return stream;
  }

  /** Returns null on a mismatch. */
  async function decode(stream: DecoderStream, sources: readonly number[]): Promise<Buffer | null> {
    const shard = Buffer.alloc(getShard(0).length);
    try {
      for (let at = 0; at < shard.length; at += CELL_BYTES) {
        const stripe = sources.map((index) => ({ index, bytes: getShard(index).subarray(at, at + CELL_BYTES) }));
        if (!(await stream.decode(stripe, shard.subarray(at, at + CELL_BYTES)))) return null;
      }
      return shard;
    } finally {
      stream.close();
    }
  }

  test('computes any shard beside other streams, after which the thread exits', async () => {
    createPool({ idleTimeoutMs: 1, getThreadsMax: (isRebuild) => Number(isRebuild) });
    expect(opensInThread(THREAD_START_BYTES)).toBe(false);
    const indexes = [0, 1, 2, 3, 4];
    const shards = Promise.all(indexes.map((index) => decode(openDecoder(index), [3, 1, 4])));
    await expectToSeal(UPLOAD);
    expect(await shards).toEqual(indexes.map(getShard));
    await waitForThreads(0);
  });

  // Mutants do not reach a worker.
  function openInPlace(index: number, body: { size: number; digest: string }): DecoderStream {
    const decoder = new ShardDecoder({ ...body, shard: { dataShards: 3, index } });
    return { decode: (stripe, output) => Promise.resolve(decoder.decode(stripe, output)), close: () => undefined };
  }

  test.each(['SHA256', 'BLAKE3'] as const)('verifies a %s and the padding, on either thread', async (algorithm) => {
    createPool();
    const describeBody = (bytes: Buffer): { size: number; digest: string } => ({
      size: bytes.length,
      digest: computeBodyDigest(algorithm, bytes),
    });
    for (const start of [openDecoder, openInPlace]) {
      expect(await decode(start(0, describeBody(DATA)), [1, 2, 3])).toEqual(getShard(0));
      expect(await decode(start(0, describeBody(Buffer.alloc(DATA.length))), [1, 2, 3])).toBeNull();
      expect(await decode(start(0, describeBody(DATA.subarray(0, -20))), [1, 2, 3])).toBeNull();
    }
  });

  test('fails if its worker crashes, and later shards are decoded in place', async () => {
    createPool({ workerUrl: new URL('../../../../support/faulty-hash-worker.ts', import.meta.url) });
    await expect(decode(openDecoder(0), [1, 2, 3])).rejects.toMatchObject(FAILURE);
    expect(() => openDecoder(0)).toThrow('Expected a worker stream.');
  });
});
