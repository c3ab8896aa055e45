import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { afterEach, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { getKernelPath, renderKernelModule } from '../../../../scripts/generate/kernels.ts';
import { allocateChunk, freeBody } from '../../../../src/common/domain/bodies/body-memory.ts';
import {
  findStripe,
  getCodeWidth,
  getShardSize,
  parseCode,
} from '../../../../src/common/domain/bodies/erasure-code.ts';
import { CHUNK_BYTES } from '../../../../src/common/domain/limits.ts';
import { checkCodec, computeCell, decodeStripe, type Cell } from '../../../../src/common/encoding/reed-solomon.ts';
import { computeReferenceShard, listSubsets } from '../../../support/reference-shards.ts';
import { reclaimLeakedChunks } from '../../../support/chunk-pool.ts';

beforeAll(reclaimLeakedChunks);

const DIGITS = [1, 2, 3, 4, 5, 6, 7, 8, 9];
const NARROW_CODES = DIGITS.flatMap((k) => DIGITS.filter((m) => k + m <= 9).map((m) => `${k}+${m}`));
const CODES = [...NARROW_CODES, '8+8', '12+4', '15+1'].flatMap((text) => parseCode(text) ?? []);

/** Returns every subset of a narrow code, and ten of a wide one: 8+8 has 12,870. */
function sampleSubsets<T>(items: readonly T[], size: number): T[][] {
  const subsets = listSubsets(items, size).toReversed();
  const stride = items.length <= 9 ? 1 : Math.ceil(subsets.length / 10);
  return subsets.filter((_, i) => i % stride === 0);
}

function createBytes(length: number): Buffer {
  return hash('shake256', String(length), { outputEncoding: 'buffer', outputLength: length });
}

function split(stripe: Buffer, dataShards: number): Cell[] {
  const length = getShardSize(stripe.length, dataShards);
  const padded = Buffer.concat([stripe], dataShards * length);
  return Array.from({ length: dataShards }, (_, index) => ({
    index,
    bytes: padded.subarray(index * length, (index + 1) * length),
  }));
}

test('the generated kernel is up to date', async () => {
  expect(readFileSync(getKernelPath('reed-solomon', 'ts'), 'utf8')).toBe(await renderKernelModule('reed-solomon'));
});

test('the SIMD kernel reproduces the known vector', () => {
  expect(checkCodec()).toBe('simd');
});

test('shards match the golden file', () => {
  const golden = JSON.parse(readFileSync(new URL('../../golden/shards-v1.json', import.meta.url), 'utf8')) as {
    body: string;
    shardsByDataShards: Record<string, string[]>;
  };
  for (const [k, shards] of Object.entries(golden.shardsByDataShards)) {
    const data = split(Buffer.from(golden.body), Number(k));
    const output = Buffer.alloc(getShardSize(golden.body.length, Number(k)));
    expect(shards.map((_, index) => computeCell(data, index, output).toString('hex'))).toEqual(shards);
  }
});

test.each(CODES)('$dataShards+$parityShards decodes from any k shards, around stripe boundaries', (code) => {
  const k = code.dataShards;
  const chunkBytes = 80;
  const sizes = [1, k + 1, chunkBytes, ...[-k, -1, 0, 1, k, k * chunkBytes - 1].map((rest) => k * chunkBytes + rest)];
  const indexes = Array.from({ length: getCodeWidth(code) }, (_, index) => index);
  const subsets = sampleSubsets(indexes, k);
  const failures: string[] = [];
  for (const size of sizes) {
    const body = createBytes(size);
    const shards = indexes.map((index) => computeReferenceShard(body, k, index, chunkBytes));
    expect(shards.map(({ length }) => length)).toEqual(indexes.map(() => getShardSize(size, k)));
    for (let offset = 0; offset < size; offset += k * chunkBytes) {
      const { length, cellOffset, cellBytes } = findStripe(size, k, chunkBytes, offset);
      const cells = shards.map((shard, index) => ({
        index,
        bytes: shard.subarray(cellOffset, cellOffset + cellBytes),
      }));
      for (const chosen of subsets) {
        const subset = cells.filter(({ index }) => chosen.includes(index));
        const sources = size % 2 === 0 ? subset : subset.toReversed();
        const isDecoded = Buffer.concat(decodeStripe(sources, length)).equals(body.subarray(offset, offset + length));
        const isRebuilt = cells.every(({ index, bytes }) =>
          computeCell(sources, index, Buffer.alloc(cellBytes, 0xff)).equals(bytes),
        );
        if (!isDecoded || !isRebuilt) failures.push(`size ${size} from ${sources.map(({ index }) => index).join()}`);
      }
    }
  }
  expect(failures).toEqual([]);
});

test.each([1, 63, 64, 65, 16_384, 16_400, 40_007])(
  'a cell of %i bytes is correct in and outside the pool, at any alignment, and its neighbors are untouched',
  (length) => {
    const stripe = createBytes(2 * length);
    const expected = computeReferenceShard(stripe, 2, 3, length);
    for (let placement = 0; placement < 8; placement++) {
      const buffers = [0, 1, 2].map((i) => allocateChunk(placement & (1 << i) ? CHUNK_BYTES : length + 40).fill(0xaa));
      const slices = buffers.map((buffer, i) => buffer.subarray(placement + i + 1, placement + i + 1 + length));
      const sources = split(stripe, 2).map(({ index, bytes }) => ({
        index,
        bytes: (slices[index] as Buffer).fill(bytes),
      }));

      const output = computeCell(sources, 3, slices[2] as Buffer);

      expect(output.equals(expected)).toBe(true);
      expect(Buffer.concat(sources.map(({ bytes }) => bytes)).equals(stripe)).toBe(true);
      for (const slice of slices) slice.fill(0xaa);
      expect(buffers.every((buffer) => buffer.equals(Buffer.alloc(buffer.length, 0xaa)))).toBe(true);
      buffers.forEach(freeBody);
    }
  },
);

test('rejects duplicate shards and unequal lengths', () => {
  const cell = { index: 0, bytes: Buffer.alloc(4) };
  expect(() => computeCell([cell, cell], 2, Buffer.alloc(4))).toThrow('distinct');
  expect(() => computeCell([cell, { index: 1, bytes: Buffer.alloc(3) }], 2, Buffer.alloc(4))).toThrow('equal');
});

describe('the scalar fallback', () => {
  const { WebAssembly } = globalThis as unknown as { WebAssembly: { Instance: () => object } };
  afterEach(() => void jest.restoreAllMocks());

  test.each<[string, () => object]>([
    [
      'cannot be loaded',
      () => {
        throw new Error('SIMD is not supported');
      },
    ],
    ['computes wrong bytes', () => ({ exports: { combine: () => undefined } })],
  ])('takes over if the kernel %s', async (fault, instantiate) => {
    jest.spyOn(WebAssembly, 'Instance').mockImplementation(instantiate);
    // The query selects a new instance of the module, which has not chosen its codec yet.
    const fresh = (await import(`../../../../src/common/encoding/reed-solomon.ts?${fault}`)) as {
      checkCodec: typeof checkCodec;
      computeCell: typeof computeCell;
    };
    const stripe = createBytes(3000);

    expect(fresh.checkCodec()).toBe('scalar');
    expect(fresh.computeCell(split(stripe, 3), 4, Buffer.alloc(1000))).toEqual(
      computeReferenceShard(stripe, 3, 4, 1000),
    );
  });
});
