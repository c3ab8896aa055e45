/**
 * Stores fixed-size index entries in small pages, sorted by key within each hash bucket. Pages are allocated from slabs
 * and recycled through a free list, so growth causes no reallocation or fragmentation. The average overhead is half a
 * page per bucket.
 *
 * Slabs are SharedArrayBuffers only because V8 excludes those from its GC heuristics. With 1 GiB of ordinary buffers,
 * V8 lets almost 1 GiB of garbage accumulate.
 *
 * A key is a 20-byte hash whose first 2 bytes select the bucket. An entry starts with the other 18 bytes. An entry's
 * address is valid until the next mutation.
 *
 * Cost: lookup is O(log n) and insertion and removal are O(n), for n entries in the bucket.
 */
import { assert } from '../../common/domain/assert.ts';
import { getU32 } from '../../common/encoding/bytes.ts';
import { BucketPages } from './bucket-pages.ts';
import { KEY_SUFFIX_BYTES, type EntryFormat } from './entry-format.ts';

/** A slab has 2^9 pages. */
const SLAB_SHIFT = 9;
const BUCKET_BYTES = 2;

export class EntryTable {
  readonly format: EntryFormat;
  /** A page has 2^shift entries. */
  readonly #pageShift: number;
  readonly #pageMask: number;
  readonly #slabMask: number;
  readonly #buckets = new BucketPages();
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
    const slot = this.#search(bucket, key);
    return slot < 0 ? -1 : this.#toAddress(bucket, slot);
  }

  /** Inserts an entry for a key that must be absent, and returns its address. Only the key is initialized. */
  add(key: Buffer): number {
    const bucket = key.readUInt16BE(0);
    const count = this.getCount(bucket);
    const slot = ~this.#search(bucket, key);
    if ((count & this.#pageMask) === 0)
      this.#buckets.setPages(bucket, count >>> this.#pageShift, [this.#allocatePage()]);
    if (slot < count) this.#shiftEntries(bucket, slot, 1);
    this.#buckets.addCount(bucket, 1);
    const address = this.#toAddress(bucket, slot);
    const bytes = this.getSlab(address);
    const offset = this.getOffset(address);
    for (let i = 0; i < KEY_SUFFIX_BYTES; i++) bytes[offset + i] = key[BUCKET_BYTES + i] as number;
    return address;
  }

  /** Removes the entry for a key that must be present. */
  remove(key: Buffer): void {
    const bucket = key.readUInt16BE(0);
    const slot = this.#search(bucket, key);
    assert(slot >= 0, 'the key to remove must exist');
    this.#buckets.addCount(bucket, -1);
    const count = this.getCount(bucket);
    if (slot < count) this.#shiftEntries(bucket, slot, -1);
    if ((count & this.#pageMask) === 0) this.#freePages.push(this.#buckets.getPage(bucket, count >>> this.#pageShift));
  }

  /** Returns the first non-empty bucket in [bucket, end), or `end` if there is none. */
  nextBucket(bucket: number, end: number): number {
    return this.#buckets.findNonEmpty(bucket, end);
  }

  getCount(bucket: number): number {
    return this.#buckets.getCount(bucket);
  }

  /** Returns the address of the entry at index `slot` in the bucket, or -1 if out of range. */
  getAddress(bucket: number, slot: number): number {
    return slot >= this.getCount(bucket) ? -1 : this.#toAddress(bucket, slot);
  }

  /** Counts the entries in the key's bucket that sort before the key. */
  countBelow(key: Buffer): number {
    const slot = this.#search(key.readUInt16BE(0), key);
    return slot < 0 ? ~slot : slot;
  }

  /** Copies a bucket's entries to `target` and returns the end offset. */
  copyBucket(bucket: number, target: Buffer, offset: number): number {
    const count = this.getCount(bucket);
    let end = offset;
    for (let slot = 0; slot < count; slot += this.#pageMask + 1) {
      const address = this.#toAddress(bucket, slot);
      const from = this.getOffset(address);
      const bytes = Math.min(this.#pageBytes, (count - slot) * this.format.bytes);
      end += this.getSlab(address).copy(target, end, from, from + bytes);
    }
    return end;
  }

  /** Copies sorted entries into an empty bucket. */
  load(bucket: number, entries: Buffer): void {
    if (entries.length === 0) return;
    const pages = new Array<number>(Math.ceil(entries.length / this.#pageBytes));
    for (let i = 0, from = 0; i < pages.length; i++, from += this.#pageBytes) {
      const page = this.#allocatePage();
      const address = page << this.#pageShift;
      pages[i] = page;
      entries.copy(this.getSlab(address), this.getOffset(address), from, from + this.#pageBytes);
    }
    this.#buckets.setPages(bucket, 0, pages);
    this.#buckets.addCount(bucket, entries.length / this.format.bytes);
  }

  get #pageBytes(): number {
    return this.format.bytes << this.#pageShift;
  }

  #toAddress(bucket: number, slot: number): number {
    return (this.#buckets.getPage(bucket, slot >>> this.#pageShift) << this.#pageShift) | (slot & this.#pageMask);
  }

  /** Returns the key's slot or, if absent, the bitwise complement of its insertion point. */
  #search(bucket: number, key: Buffer): number {
    const leadingWord = getU32(key, BUCKET_BYTES);
    let low = 0;
    let high = this.getCount(bucket);
    while (low < high) {
      const middle = (low + high) >>> 1;
      const address = this.#toAddress(bucket, middle);
      const bytes = this.getSlab(address);
      const offset = this.getOffset(address);
      const order = getU32(bytes, offset) - leadingWord || compareKeySuffix(bytes, offset, key);
      if (order === 0) return middle;
      if (order < 0) low = middle + 1;
      else high = middle;
    }
    return ~low;
  }

  /** Shifts entries up by one to open `slot`, or down by one to overwrite it. */
  #shiftEntries(bucket: number, slot: number, direction: 1 | -1): void {
    const entryBytes = this.format.bytes;
    const first = slot >>> this.#pageShift;
    const last = this.getCount(bucket) >>> this.#pageShift;
    for (let i = direction === 1 ? last : first; i >= first && i <= last; i -= direction) {
      const address = this.#toAddress(bucket, i << this.#pageShift);
      const bytes = this.getSlab(address);
      const start = this.getOffset(address);
      const lastEntry = start + this.#pageMask * entryBytes;
      const from = i === first ? start + (slot & this.#pageMask) * entryBytes : start;
      if (direction === 1) {
        bytes.copyWithin(from + entryBytes, from, lastEntry);
        if (i > first) this.#copyEntry(this.#toAddress(bucket, (i << this.#pageShift) - 1), bytes, start);
      } else {
        bytes.copyWithin(from, from + entryBytes, lastEntry + entryBytes);
        if (i < last) this.#copyEntry(this.#toAddress(bucket, (i + 1) << this.#pageShift), bytes, lastEntry);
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
