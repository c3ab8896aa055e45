/**
 * For each bucket of an entry table: how many entries it has, and in which pages. Count and first page are two numbers
 * side by side, so that a look-up follows few pointers and a small bucket is no object.
 */
import { must } from '../../common/domain/assert.ts';
import { BUCKET_COUNT } from './bucket-table.ts';

/** Buckets come in groups of 2^8, so that an almost empty table stays small and scans skip what is empty. */
const GROUP_SHIFT = 8;
const GROUP_BUCKETS = 2 ** GROUP_SHIFT;
const IN_GROUP = GROUP_BUCKETS - 1;

interface Group {
  entries: number;
  /** Count and first page of each bucket. */
  readonly heads: number[];
  laterPages: (readonly number[] | null)[] | null;
}

export class BucketPages {
  readonly #groups = new Array<Group | null>(BUCKET_COUNT / GROUP_BUCKETS).fill(null);

  countOf(bucket: number): number {
    const group = this.#groups[bucket >>> GROUP_SHIFT] ?? null;
    return group === null || group.entries === 0 ? 0 : (group.heads[2 * (bucket & IN_GROUP)] as number);
  }

  addCount(bucket: number, entries: number): void {
    const group = this.#groupOf(bucket);
    group.heads[2 * (bucket & IN_GROUP)] = this.countOf(bucket) + entries;
    group.entries += entries;
  }

  page(bucket: number, index: number): number {
    const { heads, laterPages } = this.#groupOf(bucket);
    const page = index === 0 ? heads[2 * (bucket & IN_GROUP) + 1] : laterPages?.[bucket & IN_GROUP]?.[index - 1];
    return must(page, 'page of a bucket');
  }

  /** These are the bucket's pages from `index` on. */
  setPages(bucket: number, index: number, pages: readonly number[]): void {
    const group = this.#groupOf(bucket);
    const at = bucket & IN_GROUP;
    if (index === 0) group.heads[2 * at + 1] = must(pages[0], 'first page');
    if (index + pages.length === 1) return;
    const later = (group.laterPages ??= new Array<readonly number[] | null>(GROUP_BUCKETS).fill(null));
    // An array of the exact size: `push` would leave room for 16 more in each.
    later[at] = index === 0 ? pages.slice(1) : (later[at] ?? []).slice(0, index - 1).concat(pages);
  }

  /** The first bucket from `bucket` on, and before `end`, that has entries; `end` when there is none. */
  nextFrom(bucket: number, end: number): number {
    for (let at = bucket; at < end; at++) {
      const group = this.#groups[at >>> GROUP_SHIFT] ?? null;
      if (group === null || group.entries === 0) at |= IN_GROUP;
      else if (group.heads[2 * (at & IN_GROUP)] !== 0) return at;
    }
    return end;
  }

  #groupOf(bucket: number): Group {
    return (this.#groups[bucket >>> GROUP_SHIFT] ??= {
      entries: 0,
      heads: new Array<number>(2 * GROUP_BUCKETS).fill(0),
      laterPages: null,
    });
  }
}
