/** The sizing and the lifetime of the byte threads, and their shard decoders. */
import { spawnSync } from 'node:child_process';
import { hash } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, describe, expect, test } from '@jest/globals';
import { computeBodyDigest } from '../../../src/common/encoding/body-digest.ts';
import { ShardDecoder } from '../../../src/common/encoding/shard-decoder.ts';
import type { DecoderStream } from '../../../src/common/ports/decoder-workers.ts';
import { fitThreadCount } from '../../../src/platform/runtime/process/memory-limit.ts';
import { getDefaultThreadCount } from '../../../src/platform/runtime/threads/byte-threads.ts';
import { createTestThreads, expectNoThreadChunks, useByteThreads } from '../../support/byte-threads.ts';
import { computeReferenceShard } from '../../support/reference-shards.ts';
import { generateData } from '../../support/sealed-uploads.ts';

const threads = useByteThreads();

afterEach(() => expectNoThreadChunks(threads));

test.each([
  [1, 1, 0],
  [1, 2, 1],
  [1, 64, 4],
  [3, 2, 0],
  [3, 4, 0],
  [2, 4, 1],
  [4, 16, 3],
])('%d processes on %d cores get %d threads each for connections', (processCount, coreCount, expected) => {
  expect(getDefaultThreadCount('client', processCount, coreCount)).toBe(expected);
});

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
