import { hash } from 'node:crypto';
import { expect, test } from '@jest/globals';
import { findStripe } from '../../../../src/common/domain/erasure-code.ts';
import { auditStripe, finishAudit, startAudit } from '../../../../src/common/encoding/shard-audit.ts';
import { computeReferenceShard } from '../../../support/reference-shards.ts';

const CHUNK_BYTES = 8;

/**
 * Returns the holders that the audit blames.
 *
 * @param indexes - The shard of each holder.
 * @param flips - Each is a holder and an offset in its shard. Negative offsets count from the end.
 */
function findWrong(k: number, indexes: readonly number[], flips: readonly (readonly [number, number])[]) {
  const body = hash('shake256', 'body', { outputEncoding: 'buffer', outputLength: 5 * k * CHUNK_BYTES + k + 1 });
  const shards = indexes.map((index) => computeReferenceShard(body, k, index, CHUNK_BYTES));
  for (const [holder, offset] of flips) {
    const tail = (shards[holder] as Buffer).subarray(offset);
    tail.writeUInt8(tail.readUInt8() ^ (holder + 1));
  }
  let audit = startAudit<number>();
  for (let offset = 0; offset < body.length; offset += k * CHUNK_BYTES) {
    const stripe = findStripe(body.length, k, CHUNK_BYTES, offset);
    const pieces = shards.map((shard, holder) => {
      const bytes = shard.subarray(stripe.pieceOffset, stripe.pieceOffset + stripe.pieceBytes);
      return { holder, index: indexes[holder] as number, bytes };
    });
    audit = auditStripe(audit, k, stripe, pieces);
  }
  const wrong = finishAudit(audit, hash('sha256', body));
  return wrong && [...wrong.keys()].sort((a, b) => a - b);
}

test.each([
  [2, 3],
  [4, 5],
  [4, 6],
  [6, 9],
])('locates any one shard that is wrong in every stripe, with k = %i and %i shards', (k, count) => {
  const indexes = Array.from({ length: count }, (_, index) => index);
  expect(findWrong(k, indexes, [])).toEqual([]);
  for (const holder of indexes) {
    const flips = [0, 1, 2, 3, 4, 5].map((stripe) => [holder, stripe * CHUNK_BYTES] as const);
    expect(findWrong(k, indexes, flips)).toEqual([holder]);
  }
});

test('blames the data shard whose padding is wrong, not the parity', () => {
  expect(findWrong(2, [0, 1, 2], [[1, -1]])).toEqual([1]);
});

test('locates different wrong shards in different stripes', () => {
  expect(
    findWrong(
      2,
      [0, 1, 2],
      [
        [0, 0],
        [2, CHUNK_BYTES],
      ],
    ),
  ).toEqual([0, 2]);
});

test('tells two holders of one shard apart', () => {
  expect(findWrong(2, [0, 0, 1], [[0, 3]])).toEqual([0]);
});

test('has no result if the intact shards are fewer than k', () => {
  expect(findWrong(2, [0, 2], [[0, 0]])).toBeNull();
  expect(findWrong(2, [0, 0], [])).toBeNull();
});
