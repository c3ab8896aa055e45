/**
 * Caches verified pages in slabs that are allocated on demand and reused. It has no heap object per page.
 *
 * Data pages and metadata pages (fences and filters) have an LRU list each. Data is evicted first, but keeps a small
 * share, so that hot keys stay cached even if the filters do not fit.
 */
import { mixBits } from './key-buffer.ts';

const SLAB_PAGES = 64;
const MIN_DATA_SHARE = 1 / 8;

/** The fields of a slot. */
const FILE = 0;
const PAGE = 1;
/** The next slot in the hash bucket or the free list, or 0. */
const CHAIN = 2;
const OLDER = 3;
const NEWER = 4;
const LIST = 5;
const SLOT_WORDS = 6;
const SLOT_OVERHEAD_BYTES = 4 * (SLOT_WORDS + 1);

/** The first two slots are the heads of the circular LRU lists. */
const DATA = 0;
const METADATA = 1;
const FIRST_SLOT = 2;

export class PageCache {
  evictions = 0;
  readonly #pageBytes: number;
  /** In pages. */
  readonly capacity: number;
  readonly #slabs: Buffer[] = [];
  #slots = new Uint32Array(FIRST_SLOT * SLOT_WORDS);
  #buckets = new Uint32Array(FIRST_SLOT);
  #allocatedPages = 0;
  #dataPages = 0;
  #metadataPages = 0;
  #freeSlot = 0;

  constructor(cacheBytes: number, pageBytes: number) {
    this.#pageBytes = pageBytes;
    this.capacity = Math.max(0, Math.floor(cacheBytes / (pageBytes + SLOT_OVERHEAD_BYTES)));
    this.#join(METADATA, METADATA);
  }

  get memoryBytes(): number {
    return this.#allocatedPages * (this.#pageBytes + SLOT_OVERHEAD_BYTES);
  }

  get hasRoom(): boolean {
    return this.#freeSlot !== 0 || this.#allocatedPages < this.capacity;
  }

  /** How many more metadata pages fit before they evict each other. */
  get spareMetadataPages(): number {
    return this.capacity * (1 - MIN_DATA_SHARE) - this.#metadataPages;
  }

  /** Returns the page's slot, which is valid until the next `insert`, or 0. Counts as a use. */
  find(file: number, page: number): number {
    const slot = this.#lookUp(file, page);
    if (slot === 0) return 0;
    this.#unlink(slot);
    this.#linkAsNewest(slot);
    return slot;
  }

  getSlab(slot: number): Buffer {
    return this.#slabs[Math.floor((slot - FIRST_SLOT) / SLAB_PAGES)] as Buffer;
  }

  getOffset(slot: number): number {
    return ((slot - FIRST_SLOT) % SLAB_PAGES) * this.#pageBytes;
  }

  /** Copies the page at offset `at` of `source`. */
  insert(file: number, page: number, isData: boolean, source: Buffer, at: number): void {
    if (this.capacity === 0 || this.#lookUp(file, page) !== 0) return;
    const slot = this.#takeSlot();
    this.#set(slot, FILE, file);
    this.#set(slot, PAGE, page);
    this.#set(slot, LIST, isData ? DATA : METADATA);
    if (isData) this.#dataPages++;
    else this.#metadataPages++;
    this.#addToBucket(slot);
    this.#linkAsNewest(slot);
    source.copy(this.getSlab(slot), this.getOffset(slot), at, at + this.#pageBytes);
  }

  dropFile(file: number, pageCount: number): void {
    for (let page = 0; page < pageCount; page++) {
      const slot = this.#lookUp(file, page);
      if (slot !== 0) this.#release(slot);
    }
  }

  #get(slot: number, field: number): number {
    return this.#slots[slot * SLOT_WORDS + field] as number;
  }

  #set(slot: number, field: number, value: number): void {
    this.#slots[slot * SLOT_WORDS + field] = value;
  }

  #selectBucket(file: number, page: number): number {
    return (mixBits(file) + page) & (this.#buckets.length - 1);
  }

  #lookUp(file: number, page: number): number {
    let slot = this.#buckets[this.#selectBucket(file, page)] as number;
    while (slot !== 0 && (this.#get(slot, FILE) !== file || this.#get(slot, PAGE) !== page))
      slot = this.#get(slot, CHAIN);
    return slot;
  }

  #addToBucket(slot: number): void {
    const bucket = this.#selectBucket(this.#get(slot, FILE), this.#get(slot, PAGE));
    this.#set(slot, CHAIN, this.#buckets[bucket] as number);
    this.#buckets[bucket] = slot;
  }

  #join(older: number, newer: number): void {
    this.#set(older, NEWER, newer);
    this.#set(newer, OLDER, older);
  }

  #unlink(slot: number): void {
    this.#join(this.#get(slot, OLDER), this.#get(slot, NEWER));
  }

  #linkAsNewest(slot: number): void {
    const head = this.#get(slot, LIST);
    this.#join(this.#get(head, OLDER), slot);
    this.#join(slot, head);
  }

  #release(slot: number): void {
    const bucket = this.#selectBucket(this.#get(slot, FILE), this.#get(slot, PAGE));
    let previous = 0;
    for (let next = this.#buckets[bucket] as number; next !== slot; next = this.#get(next, CHAIN)) previous = next;
    if (previous === 0) this.#buckets[bucket] = this.#get(slot, CHAIN);
    else this.#set(previous, CHAIN, this.#get(slot, CHAIN));
    this.#unlink(slot);
    if (this.#get(slot, LIST) === DATA) this.#dataPages--;
    else this.#metadataPages--;
    this.#set(slot, CHAIN, this.#freeSlot);
    this.#freeSlot = slot;
  }

  #takeSlot(): number {
    if (!this.hasRoom) {
      this.#release(this.#get(this.#dataPages > this.capacity * MIN_DATA_SHARE ? DATA : METADATA, NEWER));
      this.evictions++;
    }
    const slot = this.#freeSlot;
    if (slot === 0) return this.#allocateSlot();
    this.#freeSlot = this.#get(slot, CHAIN);
    return slot;
  }

  #allocateSlot(): number {
    if (this.#allocatedPages % SLAB_PAGES === 0) this.#slabs.push(Buffer.allocUnsafeSlow(SLAB_PAGES * this.#pageBytes));
    const slot = FIRST_SLOT + this.#allocatedPages++;
    if (slot === this.#buckets.length) {
      const slots = new Uint32Array(2 * this.#slots.length);
      slots.set(this.#slots);
      this.#slots = slots;
      this.#buckets = new Uint32Array(2 * slot);
      for (let used = FIRST_SLOT; used < slot; used++) this.#addToBucket(used);
    }
    return slot;
  }
}
