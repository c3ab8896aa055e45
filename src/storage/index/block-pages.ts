/**
 * Page directory of an entry table. It stores the entry count and page numbers of each block. Blocks below BUCKET_COUNT
 * are the first blocks of the hash buckets. The count and first page number are adjacent array elements, so lookups
 * follow few pointers and a small block needs no heap object.
 */
import { assertDefined } from '../../common/domain/errors/assert.ts';
import { BUCKET_COUNT } from './bucket-table.ts';

/** Blocks are allocated in groups of 2^8, which keeps a sparse table small and lets scans skip empty groups. */
const GROUP_SHIFT = 8;
const GROUP_BLOCKS = 2 ** GROUP_SHIFT;
const GROUP_MASK = GROUP_BLOCKS - 1;

interface Group {
  entries: number;
  /** Interleaved entry count and first page number of each block. */
  readonly blockHeaders: number[];
  overflowPages: (readonly number[] | null)[] | null;
}

export class BlockPages {
  readonly #groups = new Array<Group | null>(BUCKET_COUNT / GROUP_BLOCKS).fill(null);

  getCount(block: number): number {
    const group = this.#groups[block >>> GROUP_SHIFT] ?? null;
    return group === null || group.entries === 0 ? 0 : (group.blockHeaders[2 * (block & GROUP_MASK)] as number);
  }

  addCount(block: number, entries: number): void {
    const group = this.#ensureGroup(block);
    group.blockHeaders[2 * (block & GROUP_MASK)] = this.getCount(block) + entries;
    group.entries += entries;
  }

  getPage(block: number, index: number): number {
    const { blockHeaders, overflowPages } = this.#ensureGroup(block);
    const page =
      index === 0 ? blockHeaders[2 * (block & GROUP_MASK) + 1] : overflowPages?.[block & GROUP_MASK]?.[index - 1];
    return assertDefined(page, 'block page');
  }

  /** Replaces the block's pages from `index` onward. */
  setPages(block: number, index: number, pages: readonly number[]): void {
    const group = this.#ensureGroup(block);
    const offset = block & GROUP_MASK;
    if (index === 0) group.blockHeaders[2 * offset + 1] = assertDefined(pages[0], 'first page');
    if (index + pages.length === 1) return;
    const overflow = (group.overflowPages ??= new Array<readonly number[] | null>(GROUP_BLOCKS).fill(null));
    // Allocate the exact size; `push` would reserve 16 extra slots per block.
    overflow[offset] = index === 0 ? pages.slice(1) : (overflow[offset] ?? []).slice(0, index - 1).concat(pages);
  }

  /** Returns the first non-empty block in [block, end), or `end` if there is none. */
  findNonEmpty(block: number, end: number): number {
    for (let offset = block; offset < end; offset++) {
      const group = this.#groups[offset >>> GROUP_SHIFT] ?? null;
      if (group === null || group.entries === 0) offset |= GROUP_MASK;
      else if (group.blockHeaders[2 * (offset & GROUP_MASK)] !== 0) return offset;
    }
    return end;
  }

  #ensureGroup(block: number): Group {
    return (this.#groups[block >>> GROUP_SHIFT] ??= {
      entries: 0,
      blockHeaders: new Array<number>(2 * GROUP_BLOCKS).fill(0),
      overflowPages: null,
    });
  }
}
