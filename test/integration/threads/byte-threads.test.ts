/** The sizing and the lifetime of the byte threads, and the work that the event loop feeds them. */
import { spawnSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeAll, describe, expect, test } from '@jest/globals';
import { freeBody } from '../../../src/common/domain/bodies/body-memory.ts';
import type { Sealing } from '../../../src/common/domain/bodies/seal-plan.ts';
import { CHUNK_BYTES } from '../../../src/common/domain/limits.ts';
import { computeBodyDigest } from '../../../src/common/encoding/body-digest.ts';
import { ShardDecoder } from '../../../src/common/encoding/shard-decoder.ts';
import type { DecoderStream } from '../../../src/common/ports/byte-workers.ts';
import { fitThreadCount } from '../../../src/platform/runtime/process/memory-limit.ts';
import {
  DEMAND,
  getDefaultThreadCount,
  MIN_THREAD_BODY_BYTES,
} from '../../../src/platform/runtime/threads/byte-threads.ts';
import { FedSealing } from '../../../src/platform/runtime/threads/sealing/fed-sealing.ts';
import { createTestThreads, expectNoThreadChunks, useByteThreads } from '../../support/byte-threads.ts';
import { computeReferenceShard } from '../../support/reference-shards.ts';
import { fc } from '../../support/property-testing.ts';
import {
  arbitraryUpload,
  computeExpectedOutcome,
  createUpload,
  finishSealing,
  generateData,
  SIGNING,
  type Upload,
} from '../../support/sealed-uploads.ts';

const threads = useByteThreads();

beforeAll(() => void threads.choose('client')?.addUser('client'));
afterEach(() => expectNoThreadChunks(threads));

test.each([
  [1, 1, 0, 0],
  [1, 2, 0, 1],
  [1, 3, 2, 2],
  [1, 64, 4, 4],
  [3, 4, 0, 0],
  [2, 4, 0, 1],
  [4, 16, 3, 3],
])(
  '%d processes on %d cores each get %d threads for connections, and %d for sealing',
  (processes, cores, ...counts) => {
    expect((['client', 'sealer'] as const).map((user) => getDefaultThreadCount(user, processes, cores))).toEqual(
      counts,
    );
  },
);

test('a rebuild gets a thread although other processes share the cores', () => {
  expect([1, 2].map((coreCount) => getDefaultThreadCount('decoder', 4, coreCount))).toEqual([0, 1]);
});

test.each([
  [256, 1, 1, 0],
  [512, 1, 1, 1],
  [1024, 1, 1, 4],
  [1024, 4, 1, 1],
  [1024, 2, 2, 0],
])('%d MiB allow processes of %d nodes, %d of them, %d threads each', (mib, nodeCount, processCount, expected) => {
  expect(fitThreadCount(nodeCount, processCount, mib * 2 ** 20)).toBe(expected);
});

test('a thread starts for every two users of a kind, up to the limit, and exits once it is unused', async () => {
  const pool = createTestThreads({ getThreadsMax: (user) => (user === 'peer' ? 0 : 2), idleTimeoutMs: 1 });
  const releases = Array.from({ length: 5 }, () => pool.choose('client')?.addUser('client'));
  await sleep(10);
  expect([pool.running.map(({ userCounts }) => userCounts.client), pool.choose('peer')]).toEqual([[3, 2], null]);
  for (const release of releases) release?.();
  while (pool.running.length > 0) await sleep(5);
});

test('the work stays on the event loop if no thread can be created', () => {
  expect(createTestThreads({ workerUrl: new URL('unsupported:') }).choose('client')).toBeNull();
});

// A forced collection discards the optimized code of every request.
test("an ordinary major collection frees an exited thread's pool", () => {
  const runtime = new URL('../../../src/platform/runtime/', import.meta.url).href;
  const script = `
    const { ByteThreads } = await import('${runtime}threads/byte-threads.ts');
    const { setV8Flags } = await import('${runtime}process/v8-flags.ts');
    const { NODE_PERFORMANCE_GC_MAJOR, NODE_PERFORMANCE_GC_FLAGS_FORCED } = perf_hooks.constants;
    setV8Flags();
    const workerUrl = new URL('data:text/javascript,');
    const threads = new ByteThreads({ workerUrl, getThreadsMax: () => 1, idleTimeoutMs: 500 });
    threads.choose('client').addUser('client')();
    setInterval(() => {}, 10);
    new PerformanceObserver((list) => {
      const major = list.getEntries().find(({ detail }) => detail.kind === NODE_PERFORMANCE_GC_MAJOR);
      if (major === undefined || threads.running.length > 0) return;
      console.log(major.detail.flags & NODE_PERFORMANCE_GC_FLAGS_FORCED ? 'forced' : 'ordinary');
      process.exit();
    }).observe({ type: 'gc' });`;
  const args = ['--no-memory-reducer', '-e', script];
  expect(spawnSync(process.execPath, args, { encoding: 'utf8', timeout: 20_000 }).stdout).toBe('ordinary\n');
});

test('the process exits if a thread fails', () => {
  const source = new URL('../../../src/platform/runtime/threads/byte-threads.ts', import.meta.url);
  const script = `
    const { ByteThreads } = await import('${source.href}');
    const workerUrl = new URL('data:text/javascript,throw new Error("injected crash")');
    new ByteThreads({ workerUrl, getThreadsMax: () => 1 }).choose('client').addUser('client');
    setInterval(() => {}, 1000);`;
  const { status, stderr } = spawnSync(process.execPath, ['-e', script], { encoding: 'utf8', timeout: 20_000 });
  expect([status, stderr]).toEqual([1, expect.stringContaining('Error: injected crash')]);
});

describe('a body that the event loop reads', () => {
  const UPLOAD = createUpload(generateData(4 * 2 ** 20 + 12_345));

  /** The source overwrites each chunk that is freed. */
  function feed({ plan, input, pushLengths }: Upload): { readonly sealing: Sealing; readonly read: () => number } {
    let [offset, i] = [0, 0];
    const next = (): Promise<Buffer | null> => {
      const chunk = Buffer.from(input.subarray(offset, offset + (pushLengths[i++ % pushLengths.length] ?? 1)));
      offset += chunk.length;
      return Promise.resolve(chunk.length === 0 ? null : chunk);
    };
    const sealing = new FedSealing(threads.running[0]!, { next, free: (chunk) => chunk.fill(0) }, plan);
    return { sealing, read: () => offset };
  }

  afterEach(() => expect(threads.running[0]?.userCounts.sealer).toBe(0));

  test('matches the reference, beside other and aborted bodies', async () => {
    await fc.assert(
      fc.property(fc.array(arbitraryUpload(CHUNK_BYTES, 5), { minLength: 3, maxLength: 6 }), async (uploads) => {
        const aborted = feed(UPLOAD).sealing;
        (await aborted.advance()).stripes.flat().forEach(freeBody);
        const outcomes = Promise.all(uploads.map((upload) => finishSealing(feed(upload).sealing, upload.plan)));
        aborted.abort();
        expect(await outcomes).toEqual(uploads.map(computeExpectedOutcome));
      }),
      { numRuns: 3 },
    );
  });

  test('is read no further than a window, which shrinks if the thread has many', async () => {
    const feeds = Array.from({ length: 5 }, () => {
      const { sealing, read } = feed(UPLOAD);
      return { sealing, read, progress: sealing.advance() };
    });
    for (const { progress } of feeds) (await progress).stripes.flat().forEach(freeBody);
    expect(feeds.map(({ read }) => Math.floor(read() / CHUNK_BYTES))).toEqual([10, 10, 10, 10, 2]);
    for (const { sealing } of feeds) sealing.abort();
  });

  test.each([
    ['SignatureDoesNotMatch', { awsChunked: { signing: SIGNING } }],
    ['IncompleteBody', { size: UPLOAD.input.length + 1 }],
  ])('fails with %s', async (code, options) => {
    const upload = createUpload(Buffer.from(UPLOAD.input), options);
    upload.input.fill(0, 1000, 1010);
    const { sealing } = feed(upload);
    await expect(finishSealing(sealing, upload.plan)).rejects.toMatchObject({ code });
    sealing.abort();
  });

  test('starts a thread only under load, which then takes all but small bodies and those of unknown size', async () => {
    const pool = createTestThreads();
    const opensOnThread = (size: number | null): boolean => {
      const sealing = pool.openSealing({ next: () => Promise.resolve(null) }, { ...UPLOAD.plan, size });
      sealing?.abort();
      return sealing !== null;
    };
    expect([1, 2, 3, 4].map(() => opensOnThread(DEMAND.bytes / 4))).toEqual([false, false, false, true]);
    expect([MIN_THREAD_BODY_BYTES, MIN_THREAD_BODY_BYTES - 1, null].map(opensOnThread)).toEqual([true, false, false]);
    await pool.stop();
  });
});

describe('a decoder', () => {
  const CELL_BYTES = 1024;
  /** With 3+2, two full stripes and a padded one. */
  const DATA = generateData(6 * CELL_BYTES + 100);
  const getShard = (index: number): Buffer => computeReferenceShard(DATA, 3, index, CELL_BYTES);

  function openDecoder(index: number, { size = DATA.length, digest = hash('sha256', DATA) } = {}): DecoderStream {
    const shard = { dataShards: 3, index };
    const stream = threads.openDecoder({ size, digest, shard });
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

  test('computes any shard, beside other decoders', async () => {
    const indexes = [0, 1, 2, 3, 4];
    const shards = await Promise.all(indexes.map((index) => decode(openDecoder(index), [3, 1, 4])));
    expect(shards).toEqual(indexes.map(getShard));
  });

  test('fails if it is closed during a stripe', async () => {
    const decoder = openDecoder(0);
    const decoding = decode(decoder, [1, 2, 3]);
    decoder.close();
    await expect(decoding).rejects.toMatchObject({ code: 'DHT_ERR_INTERNAL' });
  });

  // Mutants do not reach a worker.
  function openInPlace(index: number, body: { size: number; digest: string }): DecoderStream {
    const decoder = new ShardDecoder({ ...body, shard: { dataShards: 3, index } });
    return { decode: (stripe, output) => Promise.resolve(decoder.decode(stripe, output)), close: () => undefined };
  }

  test.each(['SHA256', 'BLAKE3'] as const)('verifies a %s and the padding, on either thread', async (algorithm) => {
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
});
