/**
 * Stores fixed-size index entries in small pages, sorted by key within each hash bucket. Pages are allocated from slabs
 * and recycled through a free list, so growth causes no reallocation or fragmentation. The average overhead is half a
 * page per block.
 *
 * Slabs are SharedArrayBuffers only because V8 excludes those from its GC heuristics. With 1 GiB of ordinary buffers,
 * V8 lets almost 1 GiB of garbage accumulate.
 *
 * A key is a 20-byte hash whose first 2 bytes select the bucket. An entry starts with the other 18 bytes. An entry's
 * address is valid until the next mutation.
 *
 * All rows of a partition share one bucket, so a bucket can hold millions of entries. It is therefore a sorted list of
 * non-empty blocks, and a full block splits in two. The first block has the bucket's number, so most buckets need no
 * list. Blocks are never merged; a sparse one wastes less than a page.
 *
 * Cost: lookup is O(log n) for n entries in the bucket. Insertion and removal shift at most one block.
 */
import { assert } from '../../common/domain/errors/assert.ts';
import { getU32 } from '../../common/encoding/bytes.ts';
import { BlockPages } from './block-pages.ts';
import { BUCKET_COUNT } from './bucket-table.ts';
import { KEY_SUFFIX_BYTES, type EntryFormat } from './entry-format.ts';

/** A slab has 2^9 pages. */
const SLAB_SHIFT = 9;
const BUCKET_BYTES = 2;
/** Must be an even number of pages, so that a split moves no entries. */
const MAX_BLOCK_ENTRIES = 128;

/** A position in a bucket, valid until the next mutation. Increment `slot` to advance. */
export interface EntryCursor {
  readonly bucket: number;
  blockIndex: number;
  slot: number;
}

export class EntryTable {
  readonly format: EntryFormat;
  /** A page has 2^shift entries. */
  readonly #pageShift: number;
  readonly #pageMask: number;
  readonly #slabMask: number;
  readonly #blocks = new BlockPages();
  /** The block numbers, in key order, of each bucket that has more than one block. */
  readonly #blockLists = new Map<number, number[]>();
  readonly #freeBlocks: number[] = [];
  #nextBlock = BUCKET_COUNT;
  readonly #slabs: Buffer[] = [];
  readonly #freePages: number[] = [];
  #pageCount = 0;

  constructor(format: EntryFormat, pageShift: number) {
    this.format = format;
    this.#pageShift = pageShift;
    this.#pageMask = 2 ** pageShift - 1;
    this.#slabMask = 2 ** (SLAB_SHIFT + pageShift) - 1;
  }

  get allocatedBytes(): number {
    return (this.#pageCount - this.#freePages.length) * this.#pageBytes;
  }

  /** Returns the slab that contains the entry. See `getOffset` for its offset within the slab. */
  getSlab(address: number): Buffer {
    return this.#slabs[address >>> (SLAB_SHIFT + this.#pageShift)] as Buffer;
  }

  getOffset(address: number): number {
    return (address & this.#slabMask) * this.format.bytes;
  }

  /** Returns the address of the entry for a 20-byte key, or -1 if absent. */
  find(key: Buffer): number {
    const bucket = key.readUInt16BE(0);
    const block = this.#getBlock(bucket, this.#findBlockIndex(bucket, key));
    const slot = this.#search(block, key);
    return slot < 0 ? -1 : this.#toAddress(block, slot);
  }

  /** Inserts an entry for a key that must be absent, and returns its address. Only the key is initialized. */
  add(key: Buffer): number {
    const bucket = key.readUInt16BE(0);
    const blockIndex = this.#findBlockIndex(bucket, key);
    const block = this.#getBlock(bucket, blockIndex);
    const count = this.#blocks.getCount(block);
    if (count === MAX_BLOCK_ENTRIES) {
      this.#movePages(block, count / 2, this.#insertBlock(bucket, blockIndex + 1));
      return this.add(key);
    }
    const slot = ~this.#search(block, key);
    if ((count & this.#pageMask) === 0) this.#blocks.setPages(block, count >>> this.#pageShift, [this.#allocatePage()]);
    if (slot < count) this.#shiftEntries(block, slot, 1);
    this.#blocks.addCount(block, 1);
    const address = this.#toAddress(block, slot);
    const bytes = this.getSlab(address);
    const offset = this.getOffset(address);
    for (let i = 0; i < KEY_SUFFIX_BYTES; i++) bytes[offset + i] = key[BUCKET_BYTES + i] as number;
    return address;
  }

  /** Removes the entry for a key that must be present. */
  remove(key: Buffer): void {
    const bucket = key.readUInt16BE(0);
    const blockIndex = this.#findBlockIndex(bucket, key);
    const block = this.#getBlock(bucket, blockIndex);
    const slot = this.#search(block, key);
    assert(slot >= 0, 'the key to remove must exist');
    this.#blocks.addCount(block, -1);
    const count = this.#blocks.getCount(block);
    if (slot < count) this.#shiftEntries(block, slot, -1);
    if ((count & this.#pageMask) === 0) this.#freePages.push(this.#blocks.getPage(block, count >>> this.#pageShift));
    if (count === 0) this.#removeEmptyBlock(bucket, blockIndex);
  }

  /** Returns the first non-empty bucket in [bucket, end), or `end` if there is none. */
  nextBucket(bucket: number, end: number): number {
    return this.#blocks.findNonEmpty(bucket, end);
  }

  getCount(bucket: number): number {
    return this.#listBlocks(bucket).reduce((sum, block) => sum + this.#blocks.getCount(block), 0);
  }

  /** Returns a cursor at the first entry of the key's bucket that does not sort before the key. */
  seek(key: Buffer): EntryCursor {
    const bucket = key.readUInt16BE(0);
    const blockIndex = this.#findBlockIndex(bucket, key);
    const slot = this.#search(this.#getBlock(bucket, blockIndex), key);
    return { bucket, blockIndex, slot: slot < 0 ? ~slot : slot };
  }

  /** Returns the address at the cursor, or -1 at the end of the bucket. Moves a cursor at a block's end to the next. */
  resolve(cursor: EntryCursor): number {
    const block = this.#getBlock(cursor.bucket, cursor.blockIndex);
    if (cursor.slot < this.#blocks.getCount(block)) return this.#toAddress(block, cursor.slot);
    const nextBlock = this.#blockLists.get(cursor.bucket)?.[cursor.blockIndex + 1];
    if (nextBlock === undefined) return -1;
    cursor.blockIndex++;
    cursor.slot = 0;
    return this.#toAddress(nextBlock, 0);
  }

  /** Copies a bucket's entries to `target` and returns the end offset. */
  copyBucket(bucket: number, target: Buffer, offset: number): number {
    let end = offset;
    for (const block of this.#listBlocks(bucket)) {
      const count = this.#blocks.getCount(block);
      for (let slot = 0; slot < count; slot += this.#pageMask + 1) {
        const address = this.#toAddress(block, slot);
        const from = this.getOffset(address);
        const bytes = Math.min(this.#pageBytes, (count - slot) * this.format.bytes);
        end += this.getSlab(address).copy(target, end, from, from + bytes);
      }
    }
    return end;
  }

  /** Appends sorted entries to a bucket. They must sort after its existing entries. */
  load(bucket: number, entries: Buffer): void {
    const blockBytes = MAX_BLOCK_ENTRIES * this.format.bytes;
    for (let from = 0; from < entries.length; from += blockBytes) {
      const isEmpty = this.#blocks.getCount(bucket) === 0;
      const block = isEmpty ? bucket : this.#insertBlock(bucket, this.#listBlocks(bucket).length);
      this.#loadBlock(block, entries.subarray(from, from + blockBytes));
    }
  }

  #loadBlock(block: number, entries: Buffer): void {
    const pages = new Array<number>(Math.ceil(entries.length / this.#pageBytes));
    for (let i = 0, from = 0; i < pages.length; i++, from += this.#pageBytes) {
      const page = this.#allocatePage();
      const address = page << this.#pageShift;
      pages[i] = page;
      entries.copy(this.getSlab(address), this.getOffset(address), from, from + this.#pageBytes);
    }
    this.#blocks.setPages(block, 0, pages);
    this.#blocks.addCount(block, entries.length / this.format.bytes);
  }

  get #pageBytes(): number {
    return this.format.bytes << this.#pageShift;
  }

  #listBlocks(bucket: number): number[] {
    return this.#blockLists.get(bucket) ?? [bucket];
  }

  #getBlock(bucket: number, blockIndex: number): number {
    return blockIndex === 0 ? bucket : (this.#listBlocks(bucket)[blockIndex] as number);
  }

  /** Returns the index of the bucket's last block that starts at or before the key, or 0 if there is none. */
  #findBlockIndex(bucket: number, key: Buffer): number {
    const blocks = this.#blockLists.get(bucket);
    if (blocks === undefined) return 0;
    const leadingWord = getU32(key, BUCKET_BYTES);
    let low = 1;
    let high = blocks.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#compare(blocks[middle] as number, 0, key, leadingWord) <= 0) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  /** Adds an empty block to the bucket's list and returns its number. The caller must fill it. */
  #insertBlock(bucket: number, blockIndex: number): number {
    const block = this.#freeBlocks.pop() ?? this.#nextBlock++;
    const blocks = this.#listBlocks(bucket);
    blocks.splice(blockIndex, 0, block);
    this.#blockLists.set(bucket, blocks);
    return block;
  }

  #removeEmptyBlock(bucket: number, blockIndex: number): void {
    const blocks = this.#blockLists.get(bucket);
    if (blocks === undefined) return;
    // The first block must keep the bucket's number, so it takes over the entries of the second.
    if (blockIndex === 0) this.#movePages(blocks[1] as number, 0, bucket);
    this.#freeBlocks.push(...blocks.splice(Math.max(1, blockIndex), 1));
    if (blocks.length === 1) this.#blockLists.delete(bucket);
  }

  /** Transfers the entries from `firstSlot` onward, which must start a page, to the empty block `target`. */
  #movePages(block: number, firstSlot: number, target: number): void {
    const count = this.#blocks.getCount(block) - firstSlot;
    const pages = Array.from({ length: (count + this.#pageMask) >>> this.#pageShift }, (_, i) =>
      this.#blocks.getPage(block, (firstSlot >>> this.#pageShift) + i),
    );
    this.#blocks.setPages(target, 0, pages);
    this.#blocks.addCount(target, count);
    this.#blocks.addCount(block, -count);
  }

  #toAddress(block: number, slot: number): number {
    return (this.#blocks.getPage(block, slot >>> this.#pageShift) << this.#pageShift) | (slot & this.#pageMask);
  }

  /** Returns the key's slot or, if absent, the bitwise complement of its insertion point. */
  #search(block: number, key: Buffer): number {
    const leadingWord = getU32(key, BUCKET_BYTES);
    let low = 0;
    let high = this.#blocks.getCount(block);
    while (low < high) {
      const middle = (low + high) >>> 1;
      const order = this.#compare(block, middle, key, leadingWord);
      if (order === 0) return middle;
      if (order < 0) low = middle + 1;
      else high = middle;
    }
    return ~low;
  }

  /** Compares an entry's key with `key`, whose first four bytes after the bucket number are `leadingWord`. */
  #compare(block: number, slot: number, key: Buffer, leadingWord: number): number {
    const address = this.#toAddress(block, slot);
    const bytes = this.getSlab(address);
    const offset = this.getOffset(address);
    return getU32(bytes, offset) - leadingWord || compareKeySuffix(bytes, offset, key);
  }

  /** Shifts entries up by one to open `slot`, or down by one to overwrite it. */
  #shiftEntries(block: number, slot: number, direction: 1 | -1): void {
    const entryBytes = this.format.bytes;
    const first = slot >>> this.#pageShift;
    const last = this.#blocks.getCount(block) >>> this.#pageShift;
    for (let i = direction === 1 ? last : first; i >= first && i <= last; i -= direction) {
      const address = this.#toAddress(block, i << this.#pageShift);
      const bytes = this.getSlab(address);
      const start = this.getOffset(address);
      const lastEntry = start + this.#pageMask * entryBytes;
      const from = i === first ? start + (slot & this.#pageMask) * entryBytes : start;
      if (direction === 1) {
        bytes.copyWithin(from + entryBytes, from, lastEntry);
        if (i > first) this.#copyEntry(this.#toAddress(block, (i << this.#pageShift) - 1), bytes, start);
      } else {
        bytes.copyWithin(from, from + entryBytes, lastEntry + entryBytes);
        if (i < last) this.#copyEntry(this.#toAddress(block, (i + 1) << this.#pageShift), bytes, lastEntry);
      }
    }
  }

  #copyEntry(address: number, target: Buffer, offset: number): void {
    const from = this.getOffset(address);
    this.getSlab(address).copy(target, offset, from, from + this.format.bytes);
  }

  #allocatePage(): number {
    const freePage = this.#freePages.pop();
    if (freePage !== undefined) return freePage;
    if (this.#pageCount === this.#slabs.length << SLAB_SHIFT)
      this.#slabs.push(Buffer.from(new SharedArrayBuffer(this.#pageBytes << SLAB_SHIFT)));
    return this.#pageCount++;
  }
}

/** Compares an entry's key with `key`, skipping the four bytes that the caller has already compared. */
function compareKeySuffix(bytes: Buffer, offset: number, key: Buffer): number {
  for (let i = 4; i < KEY_SUFFIX_BYTES; i++) {
    const difference = (bytes[offset + i] as number) - (key[i + BUCKET_BYTES] as number);
    if (difference !== 0) return difference;
  }
  return 0;
}
