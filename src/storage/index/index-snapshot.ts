/**
 * Copy-on-write snapshot of the key index, emitted one hash bucket at a time while mutations continue. If a bucket that
 * has not been emitted is about to change, it is emitted immediately. No bucket is copied twice, and only modified
 * buckets are buffered.
 *
 * The snapshot is point-in-time rather than fuzzy, so that tests can compare it with the result of replaying the log.
 *
 * Source: protocol#checkpoints.
 */
import { BUCKET_COUNT } from './bucket-table.ts';
import type { BucketEntries } from './entry-format.ts';
import type { KeyIndex } from './key-index.ts';

export class IndexSnapshot {
  readonly #index: KeyIndex;
  /** `entries` is valid only during the call. */
  readonly #emit: (bucket: number, entries: BucketEntries) => void;
  /** All buckets below this one have been emitted. */
  #nextBucket = 0;
  readonly #emittedEarly = new Set<number>();

  constructor(index: KeyIndex, emit: (bucket: number, entries: BucketEntries) => void) {
    this.#index = index;
    this.#emit = emit;
    index.setBeforeChangeHook((bucket) => {
      if (bucket < this.#nextBucket || this.#emittedEarly.has(bucket)) return;
      this.#emittedEarly.add(bucket);
      this.#emitBucket(bucket);
    });
  }

  /** Emits buckets until about `maxBytes` have been emitted. */
  advance(maxBytes: number): 'more' | 'end' {
    let bytes = 0;
    while (bytes < maxBytes) {
      const bucket = this.#index.nextBucket(this.#nextBucket);
      this.#nextBucket = bucket + 1;
      if (bucket >= BUCKET_COUNT) {
        this.end();
        return 'end';
      }
      if (this.#emittedEarly.delete(bucket)) continue;
      bytes += this.#emitBucket(bucket);
    }
    return 'more';
  }

  /** Stops emitting and detaches from the index. */
  end(): void {
    this.#nextBucket = BUCKET_COUNT;
    this.#emittedEarly.clear();
    this.#index.setBeforeChangeHook(null);
  }

  #emitBucket(bucket: number): number {
    const entries = this.#index.readBucket(bucket);
    if (entries.bytes.length > 0) this.#emit(bucket, entries);
    return entries.bytes.length;
  }
}
