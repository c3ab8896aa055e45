/**
 * Recent changes, packed into one arena outside the JavaScript heap. A skip list orders them, and a hash table serves
 * point lookups. Nodes never move or disappear, so cursors survive changes.
 *
 *   node = links, highest level first | key bytes | value offset | value bytes | value capacity | key | value
 *
 * A node is identified by the index of its `key bytes` word, and 0 means none.
 */
import { REMOVED, type ValueSlice } from './block-format.ts';
import { copyBytes, KeyBuffer } from './key-buffer.ts';
import type { CursorStep, RowCursor } from './row-cursor.ts';

const MAX_LEVELS = 12;
const HEAD = MAX_LEVELS;
const VALUE_AT = 1;
const VALUE_BYTES = 2;
const VALUE_CAPACITY = 3;
const KEY = 4;
const INITIAL_WORDS = 256;

/** The result of the last search: at each level, the last node below the key. */
const predecessors = new Int32Array(MAX_LEVELS);

/** Keys that are passed to `find` and `put` must have their hashes computed. */
export class Memtable {
  /** The memtable that replaced this one when it was frozen. */
  successor: Memtable | null = null;
  rowCount = 0;
  maxRowBytes = 0;
  #words = new Int32Array(INITIAL_WORDS);
  #bytes = Buffer.from(this.#words.buffer);
  #usedWords = HEAD;
  /** Pairs of node and hash, with linear probing. */
  #slots = new Int32Array(16);

  /** More than the rows take in blocks. */
  get arenaBytes(): number {
    return 4 * (this.#usedWords - HEAD);
  }

  /** Excludes the untouched end of the arena, which is not resident. */
  get memoryBytes(): number {
    return this.rowCount === 0 ? 0 : this.arenaBytes + this.#slots.byteLength;
  }

  find(key: KeyBuffer): number {
    return this.#slots[this.#findSlot(key)] as number;
  }

  put(key: KeyBuffer, value: Buffer, valueBytes: number): void {
    const slot = this.#findSlot(key);
    const node = (this.#slots[slot] as number) || this.#insert(key, slot);
    const capacity = this.#word(node + VALUE_CAPACITY);
    if (valueBytes > capacity) {
      // Geometric growth bounds the space that the overwrites of one key abandon.
      const words = (Math.max(valueBytes, capacity + (capacity >> 1)) + 3) >> 2;
      const at = this.#allocate(words);
      this.#words[node + VALUE_AT] = 4 * at;
      this.#words[node + VALUE_CAPACITY] = 4 * words;
    }
    this.#words[node + VALUE_BYTES] = valueBytes;
    copyBytes(value, 0, this.#bytes, this.#word(node + VALUE_AT), valueBytes);
    this.maxRowBytes = Math.max(this.maxRowBytes, key.length + valueBytes);
  }

  /** Returns the first node at or above `key`. */
  seek(key: KeyBuffer): number {
    const words = this.#words;
    let node = HEAD;
    let bound = 0;
    for (let level = MAX_LEVELS - 1; level >= 0; level--) {
      let next = words[node - 1 - level] as number;
      while (next !== bound && this.#compare(key, next) > 0) {
        node = next;
        next = words[node - 1 - level] as number;
      }
      bound = next;
      predecessors[level] = node;
    }
    return bound;
  }

  getNext(node: number): number {
    return this.#word(node - 1);
  }

  readKey(node: number, target: KeyBuffer): void {
    target.setSuffix(0, this.#bytes, 4 * (node + KEY), this.#word(node));
  }

  readValue(node: number, target: ValueSlice): void {
    target.bytes = this.#bytes;
    target.valueAt = this.#word(node + VALUE_AT);
    target.valueBytes = this.#word(node + VALUE_BYTES);
  }

  /** Returns a view of the value, or null for a removal marker. */
  getValue(node: number): Buffer | null {
    const at = this.#word(node + VALUE_AT);
    const length = this.#word(node + VALUE_BYTES);
    return length === REMOVED ? null : this.#bytes.subarray(at, at + length);
  }

  #word(index: number): number {
    return this.#words[index] as number;
  }

  #compare(key: KeyBuffer, node: number): number {
    return key.compareBytes(this.#bytes, 4 * (node + KEY), this.#word(node));
  }

  #findSlot(key: KeyBuffer): number {
    const slots = this.#slots;
    const mask = slots.length - 2;
    for (let slot = key.hash & mask; ; slot = (slot + 2) & mask) {
      const node = slots[slot] as number;
      if (node === 0 || (slots[slot + 1] === key.hash && this.#compare(key, node) === 0)) return slot;
    }
  }

  #insert(key: KeyBuffer, slot: number): number {
    const levels = Math.min(MAX_LEVELS, 1 + (Math.clz32(key.secondHash) >> 1));
    const node = this.#allocate(levels + KEY + ((key.length + 3) >> 2)) + levels;
    this.#words[node] = key.length;
    copyBytes(key.bytes, 0, this.#bytes, 4 * (node + KEY), key.length);
    this.seek(key);
    for (let level = 0; level < levels; level++) {
      const link = (predecessors[level] as number) - 1 - level;
      this.#words[node - 1 - level] = this.#word(link);
      this.#words[link] = node;
    }
    this.#slots[slot] = node;
    this.#slots[slot + 1] = key.hash;
    if (3 * ++this.rowCount > this.#slots.length) this.#growSlots();
    return node;
  }

  #allocate(wordCount: number): number {
    const at = this.#usedWords;
    this.#usedWords += wordCount;
    if (this.#usedWords > this.#words.length) {
      const words = new Int32Array(2 * this.#usedWords);
      words.set(this.#words);
      this.#words = words;
      this.#bytes = Buffer.from(words.buffer);
    }
    return at;
  }

  #growSlots(): void {
    const old = this.#slots;
    const slots = (this.#slots = new Int32Array(2 * old.length));
    const mask = slots.length - 2;
    for (let from = 0; from < old.length; from += 2) {
      if (old[from] === 0) continue;
      let slot = (old[from + 1] as number) & mask;
      while (slots[slot] !== 0) slot = (slot + 2) & mask;
      slots[slot] = old[from] as number;
      slots[slot + 1] = old[from + 1] as number;
    }
  }
}

export class MemtableCursor implements RowCursor {
  readonly key = new KeyBuffer();
  readonly gap = null;
  readonly #memtable: Memtable;
  #node = 0;

  constructor(memtable: Memtable, start: Buffer) {
    this.#memtable = memtable;
    this.key.set(start);
  }

  next(): CursorStep {
    this.#node = this.#node === 0 ? this.#memtable.seek(this.key) : this.#memtable.getNext(this.#node);
    if (this.#node === 0) return 'end';
    this.#memtable.readKey(this.#node, this.key);
    return 'ready';
  }

  seek(key: Buffer): void {
    this.key.set(key);
    this.#node = 0;
  }

  readValue(target: ValueSlice): void {
    this.#memtable.readValue(this.#node, target);
  }
}
