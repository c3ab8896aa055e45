import { hash } from 'node:crypto';
import { expect, test } from '@jest/globals';
import { auditBody } from '../../../../src/common/encoding/shard-audit.ts';
import { computeReferenceShard } from '../../../support/reference-shards.ts';

const CHUNK_BYTES = 8;

/**
 * Returns the holders that the audit blames.
 *
 * @param indexes - The shard of each holder.
 * @param flips - Each is a holder and an offset in its shard. Negative offsets count from the end.
 */
async function findWrong(k: number, indexes: readonly number[], flips: readonly (readonly [number, number])[]) {
  const body = hash('shake256', 'body', { outputEncoding: 'buffer', outputLength: 5 * k * CHUNK_BYTES + k + 1 });
  const shards = indexes.map((index) => computeReferenceShard(body, k, index, CHUNK_BYTES));
  for (const [holder, offset] of flips) {
    const tail = (shards[holder] as Buffer).subarray(offset);
    tail.writeUInt8(tail.readUInt8() ^ (holder + 1));
  }
  const identity = { size: body.length, digest: hash('sha256', body), dataShards: k };
  const wrong = await auditBody(identity, CHUNK_BYTES, ({ cellOffset, cellBytes }) =>
    Promise.resolve(
      shards.map((shard, holder) => {
        return {
          holder,
          index: indexes[holder] as number,
          bytes: shard.subarray(cellOffset, cellOffset + cellBytes),
        };
      }),
    ),
  );
  return wrong && [...wrong.keys()].sort((a, b) => a - b);
}

test.each([
  [2, 3],
  [4, 5],
  [4, 6],
  [6, 9],
  [12, 13],
  [12, 16],
])('locates any one shard that is wrong in every stripe, with k = %i and %i shards', async (k, count) => {
  const indexes = Array.from({ length: count }, (_, index) => index);
  expect(await findWrong(k, indexes, [])).toEqual([]);
  for (const holder of indexes) {
    const flips = [0, 1, 2, 3, 4, 5].map((stripe) => [holder, stripe * CHUNK_BYTES] as const);
    expect(await findWrong(k, indexes, flips)).toEqual([holder]);
  }
});

test('blames the data shard whose padding is wrong, not the parity', async () => {
  expect(await findWrong(2, [0, 1, 2], [[1, -1]])).toEqual([1]);
});

test('locates different wrong shards in different stripes', async () => {
  expect(
    await findWrong(
      2,
      [0, 1, 2],
      [
        [0, 0],
        [2, CHUNK_BYTES],
      ],
    ),
  ).toEqual([0, 2]);
});

test('locates three wrong shards of 6+3, which leave only the last of 84 choices', async () => {
  const flips = [0, 1, 2].flatMap((holder) => [0, 1, 2].map((i) => [holder, i * CHUNK_BYTES + holder] as const));
  expect(await findWrong(6, [0, 1, 2, 3, 4, 5, 6, 7, 8], flips)).toEqual([0, 1, 2]);
});

const SIXTEEN = Array.from({ length: 16 }, (_, index) => index);

test.each<[number, number[], number]>([
  [12, [0, 7], 0],
  [12, [0, 7, 15], 0],
  [12, [0, 7, 15], 1],
  [8, [0, 1, 2, 3, 4, 5, 6], 1],
  [12, [9, 11, 13, 14], 1],
])('with k = %i and 16 shards, locates the wrong shards %j, whose errors are %i apart', async (k, holders, step) => {
  const flips = holders.flatMap((holder, i) => [0, 2].map((s) => [holder, s * CHUNK_BYTES + i * step] as const));
  expect(await findWrong(k, SIXTEEN, flips)).toEqual(holders);
});

test('locates three other wrong shards of 12+4 in each stripe', async () => {
  const holders = SIXTEEN.slice(0, 15);
  const flips = holders.map((holder) => [holder, Math.floor(holder / 3) * CHUNK_BYTES + (holder % 3)] as const);
  expect(await findWrong(12, SIXTEEN, flips)).toEqual(holders);
});

test('locates a wrong shard of 12+4 while a rebalance has doubled every shard', async () => {
  expect(await findWrong(12, [...SIXTEEN, ...SIXTEEN], [[3, 0]])).toEqual([3]);
});

test('tells two holders of one shard apart', async () => {
  expect(await findWrong(2, [0, 0, 1], [[0, 3]])).toEqual([0]);
});

test('has no result if the intact shards are fewer than k', async () => {
  expect(await findWrong(2, [0, 2], [[0, 0]])).toBeNull();
  expect(await findWrong(2, [0, 0], [])).toBeNull();
});
