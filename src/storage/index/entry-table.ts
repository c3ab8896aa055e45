/**
 * Entries of one size, sorted by key within their buckets, in pages of a few entries. Pages come out of slabs and go
 * back to a list of free ones, so a bucket that grows copies nothing and leaves no holes in memory: a table takes its
 * entries and half a page for each bucket.
 *
 * Slabs are shared buffers, though nobody shares them: V8 doesn't count those. Beside a GiB of buffers that it counts,
 * it lets almost a GiB of garbage lie.
 *
 * An entry begins with its key, without the bucket. Its *place* is a number that holds until the next change.
 * Cost: O(log entries of the bucket) to find; to add or remove, a move of what lies behind it in the bucket.
 */
import { assert } from '../../common/domain/assert.ts';
import { getU32 } from '../../common/encoding/bytes.ts';
import { BucketPages } from './bucket-pages.ts';
import { KEY_REST_BYTES, type EntryForm } from './entry-format.ts';

/** Pages of a slab: 2^9. */
const SLAB_SHIFT = 9;
/** Bytes of a key before what an entry has of it. */
const BUCKET_BYTES = 2;

export class EntryTable {
  readonly form: EntryForm;
  /** A page has 2^shift entries. */
  readonly #shift: number;
  readonly #inPage: number;
  readonly #inSlab: number;
  readonly #buckets = new BucketPages();
  readonly #slabs: Buffer[] = [];
  readonly #freePages: number[] = [];
  #pages = 0;

  constructor(form: EntryForm, pageShift: number) {
    this.form = form;
    this.#shift = pageShift;
    this.#inPage = 2 ** pageShift - 1;
    this.#inSlab = 2 ** (SLAB_SHIFT + pageShift) - 1;
  }

  /** Bytes of the pages in use. */
  get allocatedBytes(): number {
    return (this.#pages - this.#freePages.length) * this.#pageBytes;
  }

  /** The memory with the entry at this place, which begins at `offsetOf`. */
  bytesOf(place: number): Buffer {
    return this.#slabs[place >>> (SLAB_SHIFT + this.#shift)] as Buffer;
  }

  offsetOf(place: number): number {
    return (place & this.#inSlab) * this.form.bytes;
  }

  /** The place of the key (20 bytes); -1: it isn't here. */
  find(key: Buffer): number {
    const bucket = key.readUInt16BE(0);
    const slot = this.#search(bucket, key);
    return slot < 0 ? -1 : this.#placeOf(bucket, slot);
  }

  /** Makes room for a key that isn't here, and writes the key. Returns the place. */
  add(key: Buffer): number {
    const bucket = key.readUInt16BE(0);
    const count = this.countOf(bucket);
    const slot = ~this.#search(bucket, key);
    if ((count & this.#inPage) === 0) this.#buckets.setPages(bucket, count >>> this.#shift, [this.#takePage()]);
    if (slot < count) this.#move(bucket, slot, 1);
    this.#buckets.addCount(bucket, 1);
    const place = this.#placeOf(bucket, slot);
    const bytes = this.bytesOf(place);
    const at = this.offsetOf(place);
    for (let i = 0; i < KEY_REST_BYTES; i++) bytes[at + i] = key[BUCKET_BYTES + i] as number;
    return place;
  }

  /** The key is here. */
  remove(key: Buffer): void {
    const bucket = key.readUInt16BE(0);
    const slot = this.#search(bucket, key);
    assert(slot >= 0, 'a key that is removed is here');
    this.#buckets.addCount(bucket, -1);
    const count = this.countOf(bucket);
    if (slot < count) this.#move(bucket, slot, -1);
    if ((count & this.#inPage) === 0) this.#freePages.push(this.#buckets.page(bucket, count >>> this.#shift));
  }

  /** The first bucket from `bucket` on, and before `end`, that has entries; `end` when there is none. */
  nextBucket(bucket: number, end: number): number {
    return this.#buckets.nextFrom(bucket, end);
  }

  countOf(bucket: number): number {
    return this.#buckets.countOf(bucket);
  }

  /** The place of an entry by its number in the bucket; -1: there are fewer. */
  placeIn(bucket: number, slot: number): number {
    return slot >= this.countOf(bucket) ? -1 : this.#placeOf(bucket, slot);
  }

  /** How many entries of its bucket are below the key. */
  countBelow(key: Buffer): number {
    const slot = this.#search(key.readUInt16BE(0), key);
    return slot < 0 ? ~slot : slot;
  }

  /** Copies the entries of a bucket to `at`; returns where they end. */
  copyBucket(bucket: number, into: Buffer, at: number): number {
    const count = this.countOf(bucket);
    let end = at;
    for (let slot = 0; slot < count; slot += this.#inPage + 1) {
      const place = this.#placeOf(bucket, slot);
      const from = this.offsetOf(place);
      const bytes = Math.min(this.#pageBytes, (count - slot) * this.form.bytes);
      end += this.bytesOf(place).copy(into, end, from, from + bytes);
    }
    return end;
  }

  /** Takes over the sorted entries of a bucket that has none yet; copies them. */
  load(bucket: number, entries: Buffer): void {
    if (entries.length === 0) return;
    const pages = new Array<number>(Math.ceil(entries.length / this.#pageBytes));
    for (let i = 0, from = 0; i < pages.length; i++, from += this.#pageBytes) {
      const page = this.#takePage();
      const place = page << this.#shift;
      pages[i] = page;
      entries.copy(this.bytesOf(place), this.offsetOf(place), from, from + this.#pageBytes);
    }
    this.#buckets.setPages(bucket, 0, pages);
    this.#buckets.addCount(bucket, entries.length / this.form.bytes);
  }

  get #pageBytes(): number {
    return this.form.bytes << this.#shift;
  }

  #placeOf(bucket: number, slot: number): number {
    return (this.#buckets.page(bucket, slot >>> this.#shift) << this.#shift) | (slot & this.#inPage);
  }

  /** Slot of the key, or the complement of the slot where it belongs. */
  #search(bucket: number, key: Buffer): number {
    const head = getU32(key, BUCKET_BYTES);
    let low = 0;
    let high = this.countOf(bucket);
    while (low < high) {
      const middle = (low + high) >>> 1;
      const place = this.#placeOf(bucket, middle);
      const bytes = this.bytesOf(place);
      const at = this.offsetOf(place);
      const order = getU32(bytes, at) - head || compareRest(bytes, at, key);
      if (order === 0) return middle;
      if (order < 0) low = middle + 1;
      else high = middle;
    }
    return ~low;
  }

  /** Moves the entries from `slot` on up by one, or, over the one at `slot`, down by one. */
  #move(bucket: number, slot: number, by: 1 | -1): void {
    const entryBytes = this.form.bytes;
    const first = slot >>> this.#shift;
    const last = this.countOf(bucket) >>> this.#shift;
    for (let i = by === 1 ? last : first; i >= first && i <= last; i -= by) {
      const place = this.#placeOf(bucket, i << this.#shift);
      const bytes = this.bytesOf(place);
      const start = this.offsetOf(place);
      const lastEntry = start + this.#inPage * entryBytes;
      const from = i === first ? start + (slot & this.#inPage) * entryBytes : start;
      if (by === 1) {
        bytes.copyWithin(from + entryBytes, from, lastEntry);
        if (i > first) this.#copyEntry(this.#placeOf(bucket, (i << this.#shift) - 1), bytes, start);
      } else {
        bytes.copyWithin(from, from + entryBytes, lastEntry + entryBytes);
        if (i < last) this.#copyEntry(this.#placeOf(bucket, (i + 1) << this.#shift), bytes, lastEntry);
      }
    }
  }

  #copyEntry(place: number, into: Buffer, at: number): void {
    const from = this.offsetOf(place);
    this.bytesOf(place).copy(into, at, from, from + this.form.bytes);
  }

  #takePage(): number {
    const free = this.#freePages.pop();
    if (free !== undefined) return free;
    if (this.#pages === this.#slabs.length << SLAB_SHIFT)
      this.#slabs.push(Buffer.from(new SharedArrayBuffer(this.#pageBytes << SLAB_SHIFT)));
    return this.#pages++;
  }
}

/** Order of the entry's key to the wanted one behind their first four bytes. */
function compareRest(bytes: Buffer, at: number, key: Buffer): number {
  for (let i = 4; i < KEY_REST_BYTES; i++) {
    const difference = (bytes[at + i] as number) - (key[i + BUCKET_BYTES] as number);
    if (difference !== 0) return difference;
  }
  return 0;
}
