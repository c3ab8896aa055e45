/** The 65,536 buckets of the index. The bucket of a key is its top 16 bits: an arc of the ring is a run of buckets. */
import {
  alignedPosition,
  hexNumber,
  ringSize,
  type ObjectKey,
  type RingArc,
} from '../../common/domain/ring-position.ts';

export const BUCKET_COUNT = 65_536;
/** Bits of a key's position below its bucket. */
const BITS_BELOW_BUCKET = 32;

/** Buckets or aligned 48-bit positions `first` to `last`, both included. */
export interface Span {
  readonly first: number;
  readonly last: number;
}

/** The aligned 48-bit positions of an arc, clockwise from its beginning: two spans when it wraps over 0. */
export function spansOf(arc: RingArc, keyBits: number): readonly Span[] {
  const last = ringSize(keyBits) - 1;
  const pairs: (readonly [number, number])[] =
    arc.from < arc.to
      ? [[arc.from + 1, arc.to]]
      : [
          [arc.from + 1, last],
          [0, arc.to],
        ];
  return pairs
    .filter(([from, to]) => from <= to)
    .map(([from, to]) => ({ first: alignedPosition(from, keyBits), last: alignedPosition(to + 1, keyBits) - 1 }));
}

export function bucketOfAligned(position: number): number {
  return Math.floor(position / 2 ** BITS_BELOW_BUCKET);
}

export function bucketOfKey(key: ObjectKey): number {
  return hexNumber(key, 0, 4);
}

/** Buckets that the arc touches. */
export function bucketsOf(arc: RingArc, keyBits: number): readonly Span[] {
  return spansOf(arc, keyBits).map(({ first, last }) => ({
    first: bucketOfAligned(first),
    last: bucketOfAligned(last),
  }));
}

/** Buckets that lie whole in the arcs taken together. */
export function wholeBucketsOf(arcs: readonly RingArc[], keyBits: number): readonly Span[] {
  const spans = arcs.flatMap((arc) => spansOf(arc, keyBits)).sort((a, b) => a.first - b.first);
  const merged: { first: number; last: number }[] = [];
  for (const span of spans) {
    const before = merged.at(-1);
    if (before !== undefined && span.first <= before.last + 1) before.last = Math.max(before.last, span.last);
    else merged.push({ ...span });
  }
  return merged
    .map(({ first, last }) => ({
      first: bucketOfAligned(first + 2 ** BITS_BELOW_BUCKET - 1),
      last: bucketOfAligned(last + 1) - 1,
    }))
    .filter(({ first, last }) => first <= last);
}
