import { createHash, hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { afterEach, beforeAll, expect, jest, test } from '@jest/globals';
import { getKernelPath, renderKernelModule } from '../../../../scripts/generate/kernels.ts';
import { allocateCell, countAllocatedChunks, freeBody } from '../../../../src/common/domain/bodies/body-memory.ts';
import { startMd5, type Md5 } from '../../../../src/common/seal/md5-lanes.ts';
import { reclaimLeakedChunks } from '../../../support/chunk-pool.ts';
import { fc } from '../../../support/property-testing.ts';
import { generateData } from '../../../support/sealed-uploads.ts';

const DATA = generateData(100_000);

beforeAll(reclaimLeakedChunks);
afterEach(() => void jest.restoreAllMocks());

function updateFromPool(md5: Md5, bytes: Buffer): void {
  const cell = allocateCell(bytes.length);
  bytes.copy(cell);
  md5.update(cell);
  freeBody(cell);
}

test('the generated kernel is up to date', async () => {
  expect(readFileSync(getKernelPath('md5', 'ts'), 'utf8')).toBe(await renderKernelModule('md5'));
});

test('pads a message of every length', () => {
  for (let length = 0; length <= 200; length++) {
    const md5 = startMd5();
    updateFromPool(md5, DATA.subarray(0, length));
    expect(md5.finish()).toBe(hash('md5', DATA.subarray(0, length)));
  }
});

test('any number of streams match OpenSSL, in any order of updates, aborts and ends', async () => {
  const action = fc.record({
    stream: fc.nat(),
    kind: fc.constantFrom('pooled', 'pooled', 'pooled', 'pooled', 'pooled', 'pooled', 'copied', 'finish', 'abort'),
    offset: fc.nat(1000),
    length: fc.oneof({ weight: 12, arbitrary: fc.nat(20).map((blocks) => 64 * blocks) }, fc.nat(200), fc.nat(70_000)),
  });
  const actions = fc.array(action, { maxLength: 200, size: 'max' });
  await fc.assert(
    fc.property(fc.integer({ min: 1, max: 20 }), actions, (streamCount, steps) => {
      const allocatedCount = countAllocatedChunks();
      const start = () => ({ md5: startMd5(), reference: createHash('md5') });
      const streams = Array.from({ length: streamCount }, start);
      for (const { stream, kind, offset, length } of steps) {
        const { md5, reference } = streams[stream % streamCount] as (typeof streams)[number];
        const bytes = DATA.subarray(offset, offset + length);
        if (kind === 'pooled') updateFromPool(md5, bytes);
        else if (kind === 'copied') md5.update(bytes);
        else if (kind === 'finish') expect(md5.finish()).toBe(reference.digest('hex'));
        else md5.abort();
        if (kind === 'finish' || kind === 'abort') streams[stream % streamCount] = start();
        else reference.update(bytes);
      }
      for (const { md5, reference } of streams) expect(md5.finish()).toBe(reference.digest('hex'));
      expect(countAllocatedChunks()).toBeLessThanOrEqual(allocatedCount);
    }),
  );
});

test('the stream that finishes first advances seven others', () => {
  const allocatedCount = countAllocatedChunks();
  const streams = Array.from({ length: 10 }, startMd5);
  for (const md5 of streams) updateFromPool(md5, DATA.subarray(0, 640));
  expect(countAllocatedChunks()).toBe(allocatedCount + 10);
  streams.pop()?.finish();
  expect(countAllocatedChunks()).toBe(allocatedCount + 2);
  for (const md5 of streams) md5.abort();
});

test.each([
  [1, 100, 8],
  [100, 5, 48],
])('%d stalled streams of %d chunks hold at most %d chunks', (streamCount, chunkCount, limit) => {
  const allocatedCount = countAllocatedChunks();
  const streams = Array.from({ length: streamCount }, startMd5);
  for (const md5 of streams) for (let i = 0; i < chunkCount; i++) updateFromPool(md5, DATA.subarray(0, 64));
  expect(countAllocatedChunks() - allocatedCount).toBeLessThanOrEqual(limit);
  for (const md5 of streams) md5.abort();
});

test('OpenSSL takes over from a kernel that computes wrong digests', async () => {
  const { WebAssembly } = globalThis as unknown as { WebAssembly: { Instance: new (...args: unknown[]) => object } };
  const { Instance } = WebAssembly;
  jest.spyOn(WebAssembly, 'Instance').mockImplementation((...args) => {
    const { exports } = new Instance(...args) as { exports: { hash4: unknown } };
    return { exports: { ...exports, hash8: exports.hash4 } };
  });
  // The query selects a new instance of the module, which has not loaded its kernel yet.
  const specifier = '../../../../src/common/seal/md5-lanes.ts?faulty';
  const fresh = (await import(specifier)) as { startMd5: typeof startMd5 };
  const streams = Array.from({ length: 8 }, fresh.startMd5);
  for (const md5 of streams) updateFromPool(md5, DATA);
  expect(streams.map((md5) => md5.finish())).toEqual(Array(8).fill(hash('md5', DATA)));
});
