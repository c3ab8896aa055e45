/**
 * Page directory of the key index's hash table. It stores the entry count and page numbers of each hash bucket. The
 * count and first page number are adjacent array elements, so lookups follow few pointers and a small bucket needs no
 * heap object.
 */
import { assertDefined } from '../../common/domain/assert.ts';
import { BUCKET_COUNT } from './bucket-table.ts';

/** Buckets are allocated in groups of 2^8, which keeps a sparse table small and lets scans skip empty groups. */
const GROUP_SHIFT = 8;
const GROUP_BUCKETS = 2 ** GROUP_SHIFT;
const GROUP_MASK = GROUP_BUCKETS - 1;

interface Group {
  entries: number;
  /** Interleaved entry count and first page number of each bucket. */
  readonly bucketHeaders: number[];
  overflowPages: (readonly number[] | null)[] | null;
}

export class BucketPages {
  readonly #groups = new Array<Group | null>(BUCKET_COUNT / GROUP_BUCKETS).fill(null);

  getCount(bucket: number): number {
    const group = this.#groups[bucket >>> GROUP_SHIFT] ?? null;
    return group === null || group.entries === 0 ? 0 : (group.bucketHeaders[2 * (bucket & GROUP_MASK)] as number);
  }

  addCount(bucket: number, entries: number): void {
    const group = this.#ensureGroup(bucket);
    group.bucketHeaders[2 * (bucket & GROUP_MASK)] = this.getCount(bucket) + entries;
    group.entries += entries;
  }

  getPage(bucket: number, index: number): number {
    const { bucketHeaders, overflowPages } = this.#ensureGroup(bucket);
    const page =
      index === 0 ? bucketHeaders[2 * (bucket & GROUP_MASK) + 1] : overflowPages?.[bucket & GROUP_MASK]?.[index - 1];
    return assertDefined(page, 'bucket page');
  }

  /** Replaces the bucket's pages from `index` onward. */
  setPages(bucket: number, index: number, pages: readonly number[]): void {
    const group = this.#ensureGroup(bucket);
    const offset = bucket & GROUP_MASK;
    if (index === 0) group.bucketHeaders[2 * offset + 1] = assertDefined(pages[0], 'first page');
    if (index + pages.length === 1) return;
    const overflow = (group.overflowPages ??= new Array<readonly number[] | null>(GROUP_BUCKETS).fill(null));
    // Allocate the exact size; `push` would reserve 16 extra slots per bucket.
    overflow[offset] = index === 0 ? pages.slice(1) : (overflow[offset] ?? []).slice(0, index - 1).concat(pages);
  }

  /** Returns the first non-empty bucket in [bucket, end), or `end` if there is none. */
  findNonEmpty(bucket: number, end: number): number {
    for (let offset = bucket; offset < end; offset++) {
      const group = this.#groups[offset >>> GROUP_SHIFT] ?? null;
      if (group === null || group.entries === 0) offset |= GROUP_MASK;
      else if (group.bucketHeaders[2 * (offset & GROUP_MASK)] !== 0) return offset;
    }
    return end;
  }

  #ensureGroup(bucket: number): Group {
    return (this.#groups[bucket >>> GROUP_SHIFT] ??= {
      entries: 0,
      bucketHeaders: new Array<number>(2 * GROUP_BUCKETS).fill(0),
      overflowPages: null,
    });
  }
}
