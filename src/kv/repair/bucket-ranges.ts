/**
 * Number of ring positions per hash bucket (a leaf of the anti-entropy Merkle tree), with positions scaled to
 * MAX_KEY_BITS.
 */
import {
  MAX_KEY_BITS,
  getRingSize,
  type Position,
  type TokenRange,
} from '../../common/domain/cluster/ring-position.ts';
import { toSpans, type InclusiveSpan } from '../../storage/index/bucket-table.ts';

const BUCKET_SPAN = 2 ** 32;

/**
 * Returns the token ranges that the sorted hash buckets cover inside `within`. Adjacent buckets are merged, and no
 * returned range wraps around zero.
 */
export function mapBucketsToRanges(
  buckets: readonly number[],
  within: readonly TokenRange[],
  keyBits: number,
): readonly TokenRange[] {
  const runs: { first: number; last: number }[] = [];
  for (const bucket of buckets) {
    const previous = runs.at(-1);
    if (previous?.last === bucket - 1) previous.last = bucket;
    else runs.push({ first: bucket, last: bucket });
  }
  const spans = within.flatMap((range) => toSpans(range, keyBits));
  const ranges: TokenRange[] = [];
  for (const run of runs) {
    for (const span of spans) {
      const first = Math.max(span.first, run.first * BUCKET_SPAN);
      const last = Math.min(span.last, (run.last + 1) * BUCKET_SPAN - 1);
      const range = first <= last ? toTokenRange({ first, last }, keyBits) : null;
      if (range !== null) ranges.push(range);
    }
  }
  return ranges;
}

/**
 * Converts a span of scaled positions to a token range, or null if the span contains no token. Token ranges exclude
 * `from`, so a span that starts at token 0 uses the ring's last token as `from`.
 */
function toTokenRange({ first, last }: InclusiveSpan, keyBits: number): TokenRange | null {
  const step = 2 ** (MAX_KEY_BITS - keyBits);
  const from = Math.ceil(first / step);
  const to = Math.floor(last / step);
  if (from > to) return null;
  return { from: (from === 0 ? getRingSize(keyBits) - 1 : from - 1) as Position, to: to as Position };
}
