/**
 * Number of hash buckets in the key index. The top 16 bits of a key's hash select its bucket, so a token range maps to
 * consecutive buckets.
 */
import {
  alignPosition,
  parseHexDigits,
  getRingSize,
  type ObjectKey,
  type TokenRange,
} from '../../common/domain/cluster/ring-position.ts';

export const BUCKET_COUNT = 65_536;
/** Low bits of a 48-bit position that are not part of the bucket number. */
const BUCKET_SHIFT = 32;

/** Inclusive interval of hash buckets, or of ring positions scaled to 48 bits. */
export interface InclusiveSpan {
  readonly first: number;
  readonly last: number;
}

/** Converts a token range to ring positions scaled to 48 bits. A range that wraps around yields two spans. */
export function toSpans(range: TokenRange, keyBits: number): readonly InclusiveSpan[] {
  const last = getRingSize(keyBits) - 1;
  const pairs: (readonly [number, number])[] =
    range.from < range.to
      ? [[range.from + 1, range.to]]
      : [
          [range.from + 1, last],
          [0, range.to],
        ];
  return pairs
    .filter(([from, to]) => from <= to)
    .map(([from, to]) => ({ first: alignPosition(from, keyBits), last: alignPosition(to + 1, keyBits) - 1 }));
}

export function spansOverlap(a: InclusiveSpan, b: InclusiveSpan): boolean {
  return a.first <= b.last && a.last >= b.first;
}

export function positionToBucket(position: number): number {
  return Math.floor(position / 2 ** BUCKET_SHIFT);
}

/** Returns the ring positions of a bucket, scaled to 48 bits. */
export function toBucketSpan(bucket: number): InclusiveSpan {
  return { first: bucket * 2 ** BUCKET_SHIFT, last: (bucket + 1) * 2 ** BUCKET_SHIFT - 1 };
}

export function keyToBucket(key: ObjectKey): number {
  return parseHexDigits(key, 0, 4);
}

export function findOverlappingBuckets(range: TokenRange, keyBits: number): readonly InclusiveSpan[] {
  return toSpans(range, keyBits).map(({ first, last }) => ({
    first: positionToBucket(first),
    last: positionToBucket(last),
  }));
}

/** Returns the hash buckets fully contained in the union of the token ranges. */
export function findContainedBuckets(ranges: readonly TokenRange[], keyBits: number): readonly InclusiveSpan[] {
  const spans = ranges.flatMap((range) => toSpans(range, keyBits)).sort((a, b) => a.first - b.first);
  const merged: { first: number; last: number }[] = [];
  for (const span of spans) {
    const previous = merged.at(-1);
    if (previous !== undefined && span.first <= previous.last + 1) previous.last = Math.max(previous.last, span.last);
    else merged.push({ ...span });
  }
  return merged
    .map(({ first, last }) => ({
      first: positionToBucket(first + 2 ** BUCKET_SHIFT - 1),
      last: positionToBucket(last + 1) - 1,
    }))
    .filter(({ first, last }) => first <= last);
}
