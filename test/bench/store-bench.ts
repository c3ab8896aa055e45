/**
 * Benchmarks the local store on a real disk: durable 4 KiB appends and large bodies. `stage` stores an uncommitted
 * body; `promise` and `accept` are the two Paxos phases of a write. Write results are compared with plain files using
 * write and fdatasync.
 */
import { createHash, randomBytes } from 'node:crypto';
import * as fs from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { performance } from 'node:perf_hooks';
import { BODY_LIMITS } from '../../src/common/domain/bodies/body-limits.ts';
import type { LiveRecord } from '../../src/common/domain/registers/stored-object.ts';
import type { Report } from './report.ts';
import { makeBallot, makeBodyId, makeKey, makeRecord, openStore } from './disk-store.ts';

const SIZE = 4096;
const SECONDS = Number(process.env['BENCH_SECONDS'] ?? 4) / 2;
const WRITERS = [1, 16, 64];
const BODY_FILE_BYTES = 64 * 1024 * 1024;
const READ_BYTES = 1024 * 1024;

const OPTIONS = { segmentBytes: 2 ** 26, recordCacheBytes: 2 ** 24, bodyCacheBytes: 2 ** 24, stagedBodiesMax: 100_000 };
const BODY = randomBytes(SIZE);
const BALLOT = makeBallot(0);

const makeVersion = (n: number): LiveRecord => ({ ...makeRecord(n, SIZE), version: BALLOT });

export async function runStoreBench(report: Report): Promise<void> {
  const directory = await fs.mkdtemp(path.join(process.env['BENCH_DIRECTORY'] ?? tmpdir(), 'dht-store-bench-'));
  try {
    for (const writers of WRITERS) {
      const baselineRate = await benchPlainAppends(path.join(directory, `plain-${writers}`), writers);
      report({
        label: 'baseline: file per writer, 4 KiB write + fdatasync',
        concurrency: writers,
        value: baselineRate,
      });
      for (const kind of ['stage', 'promise, then accept'] as const) {
        const perSecond = await benchStoreAppends(
          path.join(directory, `store-${kind.length}-${writers}`),
          writers,
          kind,
        );
        report({
          label: `store: ${kind}, 4 KiB`,
          concurrency: writers,
          value: perSecond,
          ratioToBaseline: perSecond / baselineRate,
        });
      }
    }
    await benchBodies(directory, report);
  } finally {
    await fs.rm(directory, { recursive: true, force: true });
  }
}

/** Runs `writers` concurrent loops for a fixed time and returns steps per second. */
async function measureAsyncRate(
  writers: number,
  step: (writer: number, count: number) => Promise<unknown>,
): Promise<number> {
  const start = performance.now();
  const end = start + SECONDS * 1000;
  let steps = 0;
  await Promise.all(
    Array.from({ length: writers }, async (_, writer) => {
      for (; performance.now() < end; steps++) await step(writer, steps);
    }),
  );
  return steps / ((performance.now() - start) / 1000);
}

async function benchPlainAppends(directory: string, writers: number): Promise<number> {
  await fs.mkdir(directory);
  const files = await Promise.all(
    Array.from({ length: writers }, (_, i) => fs.open(path.join(directory, String(i)), 'w')),
  );
  const perSecond = await measureAsyncRate(writers, async (writer) => {
    await files[writer]?.write(BODY);
    await files[writer]?.datasync();
  });
  await Promise.all(files.map((file) => file.close()));
  return perSecond;
}

async function benchStoreAppends(
  directory: string,
  writers: number,
  kind: 'stage' | 'promise, then accept',
): Promise<number> {
  const store = await openStore(directory, OPTIONS);
  const keys = Array.from({ length: 10_000 }, (_, n) => makeKey(n));
  let count = 0;
  const perSecond = await measureAsyncRate(writers, async () => {
    const n = count++;
    const key = keys[n % keys.length] ?? makeKey(n);
    const bodyId = makeBodyId(n);
    if (kind === 'stage') return store.bodies.stage(key, bodyId, BODY);
    await store.registers.promise(key, 'bench', BALLOT, { bodyId, bytes: BODY });
    await store.registers.accept(key, 'bench', BALLOT, makeVersion(n));
    return undefined;
  });
  await store.close();
  return perSecond;
}

/** Measures sequential durable writes and reads of large bodies. Reads are served from the page cache. */
async function benchBodies(directory: string, report: Report): Promise<void> {
  const chunk = randomBytes(BODY_LIMITS.chunkBytes);
  const chunks = BODY_FILE_BYTES / chunk.length;
  const sha256 = createHash('sha256');
  for (let n = 0; n < chunks; n++) sha256.update(chunk);
  const expected = { size: BODY_FILE_BYTES, digest: sha256.digest('hex') };
  const megabytes = BODY_FILE_BYTES / 1e6;
  const baselineRate =
    megabytes *
    (await measureAsyncRate(1, async () => {
      const file = await fs.open(path.join(directory, 'plain'), 'w');
      for (let n = 0; n < chunks; n++) await file.write(chunk);
      await file.datasync();
      await file.close();
    }));
  report({ label: `baseline: write + fdatasync a ${megabytes.toFixed(0)} MB file, MB/s`, value: baselineRate });
  const store = await openStore(path.join(directory, 'bodies'), OPTIONS);
  const key = makeKey(1);
  let count = 0;
  const writeRate =
    megabytes *
    (await measureAsyncRate(1, async () => {
      const bodyId = makeBodyId(++count);
      const writer = await store.bodies.openBody(key, bodyId, 'SHA256');
      if (typeof writer === 'string') throw new Error(writer);
      for (let n = 0; n < chunks; n++) await writer.append(chunk);
      if ((await writer.finish(expected)) !== 'stored') throw new Error('Failed to store the body');
      await store.registers.accept(key, 'bench', BALLOT, {
        ...makeVersion(count),
        body: { bodyId, ...expected, where: 'file', chunkCrcs: [] },
      });
    }));
  report({
    label: 'store: write and accept a large body, MB/s',
    value: writeRate,
    ratioToBaseline: writeRate / baselineRate,
  });
  const bodyId = makeBodyId(count);
  const readRate =
    megabytes *
    (await measureAsyncRate(1, async () => {
      for (let offset = 0; offset < BODY_FILE_BYTES; offset += READ_BYTES) {
        if ((await store.bodies.readBody(key, bodyId, offset, READ_BYTES)) === null)
          throw new Error('Failed to read the body');
      }
    }));
  report({ label: 'store: read and verify in 1 MiB chunks, MB/s', value: readRate });
  await store.close();
}
