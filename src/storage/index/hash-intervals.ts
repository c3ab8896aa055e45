/**
 * Decomposes a token range into Merkle tree nodes: whole pages (256 hash buckets each), whole hash buckets, and a
 * partial bucket at either end. Positions are hash ring positions scaled to 48 bits, of which the top 16 select the
 * bucket. If the ring has fewer than 2^16 positions, no bucket is partial.
 */
import { SYSTEM_POSITION } from '../../common/domain/registers/partition.ts';
import { positionToBucket, type InclusiveSpan } from './bucket-table.ts';
import { BUCKETS_PER_PAGE } from './hash-tree.ts';

const POSITIONS_PER_BUCKET = 2 ** 32;

export interface IntervalVisitor {
  /** Visits a whole page. If null, pages are visited bucket by bucket. */
  readonly visitPage: ((page: number) => void) | null;
  readonly visitBucket: (bucket: number) => void;
  /** Visits a span of positions that covers only part of a bucket. With `sign` -1, the span is to be subtracted. */
  readonly visitPartialBucket: (span: InclusiveSpan, sign: 1 | -1) => void;
}

/** Visits the tree nodes that cover the spans, restricted to `page` if it is not null. */
export function visitIntervals(spans: readonly InclusiveSpan[], page: number | null, visitor: IntervalVisitor): void {
  for (const span of spans) {
    let position = page === null ? span.first : Math.max(span.first, page * BUCKETS_PER_PAGE * POSITIONS_PER_BUCKET);
    const last =
      page === null ? span.last : Math.min(span.last, (page + 1) * BUCKETS_PER_PAGE * POSITIONS_PER_BUCKET - 1);
    while (position <= last) {
      const bucket = positionToBucket(position);
      const isBucketStart = position === bucket * POSITIONS_PER_BUCKET;
      const pageEnd = (bucket + BUCKETS_PER_PAGE) * POSITIONS_PER_BUCKET - 1;
      if (visitor.visitPage !== null && isBucketStart && bucket % BUCKETS_PER_PAGE === 0 && pageEnd <= last) {
        visitor.visitPage(bucket / BUCKETS_PER_PAGE);
        position = pageEnd + 1;
        continue;
      }
      const bucketEnd = (bucket + 1) * POSITIONS_PER_BUCKET - 1;
      const end = Math.min(bucketEnd, last);
      if (isBucketStart && end === bucketEnd) visitor.visitBucket(bucket);
      else if (position === SYSTEM_POSITION) {
        // All system records lie at the first position of this bucket, so it is cheaper to subtract the rest.
        visitor.visitBucket(bucket);
        visitor.visitPartialBucket({ first: end + 1, last: bucketEnd }, -1);
      } else visitor.visitPartialBucket({ first: position, last: end }, 1);
      position = end + 1;
    }
  }
}
