import { hash, randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, describe, expect, test } from '@jest/globals';
import { DIGEST_ALGORITHMS, type Digests } from '../../../../../src/common/domain/bodies/digests.ts';
import { computeBodyDigest } from '../../../../../src/common/encoding/body-digest.ts';
import { DigestSet } from '../../../../../src/common/encoding/digest-set.ts';
import { ShardDecoder } from '../../../../../src/common/encoding/shard-decoder.ts';
import type {
  DecoderStream,
  DigestStream,
  EncryptorStream,
  VerifierStream,
} from '../../../../../src/common/ports/digest-workers.ts';
import { encryptBytes } from '../../../../../src/model/encryption/chunked-gcm.ts';
import {
  DigestWorkerPool,
  getDefaultThreadCount,
  THREAD_START_BYTES,
  type DigestWorkerPoolOptions,
} from '../../../../../src/platform/runtime/digests/digest-worker-pool.ts';
import { RecordingLog } from '../../../../support/recording-log.ts';
import { computeReferenceShard } from '../../../../support/reference-shards.ts';
import { createChunkSigner } from '../../../../support/signed-chunks.ts';

/** More than a thread buffers. */
const BODY = randomBytes(4 * 2 ** 20 + 12_345);
const FAILURE = { code: 'DHT_ERR_INTERNAL' };
const SILENT_WORKER_URL = new URL('../../../../support/silent-digest-worker.ts', import.meta.url);

let pool: DigestWorkerPool;
let log: RecordingLog;

afterEach(() => pool.stop());

function createPool(options: Partial<DigestWorkerPoolOptions> = {}): void {
  log = new RecordingLog();
  pool = new DigestWorkerPool(log, { getThreadsMax: () => 1, ...options });
}

function open(): DigestStream {
  const stream = pool.open([...DIGEST_ALGORITHMS, 'BLAKE3'], THREAD_START_BYTES);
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
  const digests = new DigestSet([...DIGEST_ALGORITHMS, 'BLAKE3']);
  digests.update(bytes);
  return digests.finish();
}

async function waitForThreads(count: number): Promise<void> {
  while (pool.threadCount !== count) await sleep(5);
}

test('concurrent streams get the same digests as in place', async () => {
  createPool({ getThreadsMax: () => 2 });
  const bodies = [BODY, BODY.subarray(1, 2 ** 20 + 1), BODY.subarray(0, 1), Buffer.alloc(0)];
  const digests = await Promise.all(bodies.map((bytes) => hashInWorker(open(), bytes)));
  expect(digests).toEqual(bodies.map(hashInPlace));
  expect(pool.threadCount).toBe(2);
});

test('streams that share a batch get their own digests, also next to an aborted one', async () => {
  createPool();
  const aborted = open();
  await aborted.update(BODY.subarray(0, 1000));
  const bodies = Array.from({ length: 20 }, (_, i) => BODY.subarray(i, i + 100 * i));
  const digests = Promise.all(bodies.map((bytes) => hashInWorker(open(), bytes, 7)));
  aborted.close();
  expect(await digests).toEqual(bodies.map(hashInPlace));
});

test('a thread starts only under load, and then takes bodies of any size', () => {
  createPool({ getThreadsMax: () => 2, idleTimeoutMs: 60_000 });
  const opened = [1, 2, 3, 4].map(() => pool.open(['MD5'], THREAD_START_BYTES / 4) !== null);
  expect(opened).toEqual([false, false, false, true]);
  expect(pool.open(['MD5'], 1)).not.toBeNull();
  expect(pool.threadCount).toBe(1);
});

test('occasional bodies start no thread', async () => {
  createPool({ idleTimeoutMs: 1 });
  pool.open(['MD5'], THREAD_START_BYTES - 1);
  await sleep(5);
  expect(pool.open(['MD5'], THREAD_START_BYTES - 1)).toBeNull();
});

test('starts no thread if workers are disabled', () => {
  createPool({ getThreadsMax: () => 0 });
  expect(pool.open(['MD5'], THREAD_START_BYTES)).toBeNull();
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

test('a long stream does not starve a short one', async () => {
  createPool();
  const long = open();
  let isShortDone = false;
  const short = hashInWorker(open(), BODY.subarray(0, 2 ** 20)).then(() => (isShortDone = true));
  const hasShortFinished = (): boolean => isShortDone;
  for (let i = 0; i < 100 && !hasShortFinished(); i++) await long.update(BODY.subarray(0, 2 ** 18));
  expect(isShortDone).toBe(true);
  await short;
});

test('an update waits while the worker is behind, and fails if the stream closes', async () => {
  createPool();
  const stream = open();
  const update = stream.update(BODY);
  stream.close();
  await expect(update).rejects.toMatchObject(FAILURE);
  await expect(stream.finish()).rejects.toMatchObject(FAILURE);
});

test('a thread whose streams were aborted exits until it is needed again', async () => {
  createPool({ idleTimeoutMs: 1 });
  const streams = Array.from({ length: 3 }, open);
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
  createPool({ workerUrl: new URL(`../../../../support/${file}`, import.meta.url) });
  const [active, idle] = [open(), open()];
  await expect(hashInWorker(active, BODY)).rejects.toMatchObject(FAILURE);
  await expect(idle.finish()).rejects.toMatchObject(FAILURE);
  expect(pool.open(['MD5'], THREAD_START_BYTES)).toBeNull();
  expect(log.lines.map(({ level }) => level)).toEqual(['error']);
});

test('a crash spares the streams of another thread, which then exits', async () => {
  const workerUrl = new URL('../../../../../src/platform/runtime/digests/digest-worker.ts', import.meta.url);
  createPool({ getThreadsMax: () => 2, idleTimeoutMs: 1, workerUrl });
  const healthy = open();
  workerUrl.href = new URL('../../../../support/faulty-digest-worker.ts', import.meta.url).href;
  await expect(hashInWorker(open(), BODY)).rejects.toMatchObject(FAILURE);
  expect(pool.open(['MD5'], THREAD_START_BYTES)).toBeNull();
  expect(await hashInWorker(healthy, BODY)).toEqual(hashInPlace(BODY));
  await waitForThreads(0);
});

test('stopping does not wait for open streams', async () => {
  createPool();
  const stream = open();
  await stream.update(BODY);
  await pool.stop();
  await expect(stream.finish()).rejects.toMatchObject(FAILURE);
  expect(log.lines).toEqual([]);
});

/** Returns how many of `limit` updates complete, if the worker never replies, and the update that waits. */
async function fillQueue(limit: number, update: () => Promise<unknown>): Promise<[number, Promise<unknown>]> {
  for (let count = 0; count < limit; count++) {
    const pending = update();
    if ((await Promise.race([pending, sleep(20, 'waiting')])) === 'waiting') return [count, pending];
  }
  return [limit, Promise.resolve()];
}

describe('a verifier', () => {
  const CONTEXT = { key: randomBytes(32), timestamp: '20130524T000000Z', scope: 'scope', signature: 'seed' };
  const WRONG_SIGNATURE = { kind: 'PAYLOAD', value: '0'.repeat(64) } as const;

  function openVerifier(): VerifierStream {
    const stream = pool.openVerifier(CONTEXT, THREAD_START_BYTES);
    if (stream === null) throw new Error('Expected a worker stream.');
    return stream;
  }

  test('accepts chunks that span batches, beside a stream with a wrong signature', async () => {
    createPool();
    const [valid, invalid] = [openVerifier(), openVerifier()];
    const sign = createChunkSigner(CONTEXT);
    for (const chunk of [BODY.subarray(0, 1), BODY, BODY.subarray(0, 0)]) {
      await invalid.update(chunk, WRONG_SIGNATURE);
      expect(await valid.update(chunk, { kind: 'PAYLOAD', value: sign('PAYLOAD', chunk) })).toBe(true);
    }
    expect([await valid.finish(), await invalid.finish()]).toEqual([true, false]);
  });

  test('reports a wrong signature within the bytes that a thread buffers', async () => {
    createPool();
    const stream = openVerifier();
    await stream.update(BODY.subarray(0, 1), WRONG_SIGNATURE);
    expect(await stream.update(BODY)).toBe(false);
  });

  test.each([
    [65_536, 64],
    [1, 2048],
  ])('queues a bounded number of %d-byte chunks', async (chunkBytes, expected) => {
    createPool({ workerUrl: SILENT_WORKER_URL });
    const stream = openVerifier();
    const [count, pending] = await fillQueue(3000, () => stream.update(BODY.subarray(0, chunkBytes), WRONG_SIGNATURE));
    expect(count).toBe(expected);
    stream.close();
    await expect(pending).rejects.toMatchObject(FAILURE);
    await expect(stream.finish()).rejects.toMatchObject(FAILURE);
  });
});

describe('an encryptor', () => {
  function openEncryptor(key = randomBytes(32)): EncryptorStream {
    const stream = pool.openEncryptor(key, ['SHA256'], THREAD_START_BYTES);
    if (stream === null) throw new Error('Expected a worker stream.');
    return stream;
  }

  /** Returns the SHA-256 of the ciphertext, and the one that the worker reports. */
  async function encrypt(stream: EncryptorStream, bytes: Buffer, chunkBytes: number): Promise<unknown[]> {
    const ciphertext: Buffer[] = [];
    for (let offset = 0; offset < bytes.length; offset += chunkBytes)
      ciphertext.push(...(await stream.update(bytes.subarray(offset, offset + chunkBytes))));
    const { chunks, digests } = await stream.finish();
    return [hash('sha256', Buffer.concat([...ciphertext, ...chunks])), digests.SHA256];
  }

  test.each([1000, 70_001, BODY.length])('produces the stored format from writes of %d bytes', async (chunkBytes) => {
    createPool();
    const aborted = openEncryptor();
    await aborted.update(BODY.subarray(0, 100_000));
    aborted.close();
    const sizes = [0, 1, 65_535, 65_536, 65_537, 2 ** 20, BODY.length];
    await Promise.all(
      sizes.map(async (size) => {
        const [key, bytes] = [randomBytes(32), BODY.subarray(0, size)];
        const expected = hash('sha256', encryptBytes(key, bytes));
        expect(await encrypt(openEncryptor(key), bytes, chunkBytes)).toEqual([expected, expected]);
      }),
    );
  });

  test.each(['closes', 'loses its thread'])('waits at 1 MiB in flight, and fails if it then %s', async (event) => {
    createPool({ workerUrl: SILENT_WORKER_URL });
    const stream = openEncryptor();
    const [count, pending] = await fillQueue(100, () => stream.update(BODY.subarray(0, 65_536)));
    expect(count).toBe(16);
    if (event === 'closes') stream.close();
    else void pool.stop();
    await expect(pending).rejects.toMatchObject(FAILURE);
    await expect(stream.finish()).rejects.toMatchObject(FAILURE);
  });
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
    expect(pool.open(['MD5'], THREAD_START_BYTES)).toBeNull();
    const indexes = [0, 1, 2, 3, 4];
    const shards = Promise.all(indexes.map((index) => decode(openDecoder(index), [3, 1, 4])));
    expect(await hashInWorker(open(), BODY)).toEqual(hashInPlace(BODY));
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
    createPool({ workerUrl: new URL('../../../../support/faulty-digest-worker.ts', import.meta.url) });
    await expect(decode(openDecoder(0), [1, 2, 3])).rejects.toMatchObject(FAILURE);
    expect(() => openDecoder(0)).toThrow('Expected a worker stream.');
  });
});
