/**
 * Caches the digests and object counts of the spans that cover only part of a hash bucket, because computing them reads
 * the disk. Such spans lie at the ends of token ranges, so the layout bounds their number.
 */
import { positionToBucket, type InclusiveSpan } from './bucket-table.ts';

interface Sums {
  digest?: Uint32Array;
  objects?: number;
}

export class PartialBuckets {
  readonly #buckets = new Map<number, Map<string, Sums>>();

  /** The caller fills in what is missing. It must call this before it reads, so that a change discards its result. */
  get({ first, last }: InclusiveSpan): Sums {
    const [bucket, id] = [positionToBucket(first), `${first}-${last}`];
    const spans = this.#buckets.get(bucket) ?? new Map<string, Sums>();
    const sums = spans.get(id) ?? {};
    this.#buckets.set(bucket, spans.set(id, sums));
    return sums;
  }

  invalidate(bucket: number): void {
    this.#buckets.delete(bucket);
  }

  clear(): void {
    this.#buckets.clear();
  }
}
