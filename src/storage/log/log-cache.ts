/**
 * FIFO cache of log records or bodies, keyed by log position and backed by a ring buffer. The log is append-only, so
 * entries are never stale.
 *
 * The lookup table is set-associative. A slot is valid until its bytes are overwritten, so no explicit eviction is
 * needed. Operations take constant time and create no long-lived heap objects.
 */
import { copyToPooledBuffer } from '../../common/encoding/bytes.ts';

const SLOTS_PER_SET = 8;
/** Field indexes within a slot. START is a logical buffer offset, which keeps increasing when the buffer wraps. */
const POSITION = 0;
const START = 1;
const LENGTH = 2;
const SLOT_STRIDE = 3;
const SET_STRIDE = SLOTS_PER_SET * SLOT_STRIDE;
/** Buffer bytes per slot, about the size of a small record. */
const BYTES_PER_SLOT = 256;
const MIN_SETS = 16;

export class LogCache {
  readonly #maxBytes: number;
  readonly #setCount: number;
  /** The buffer and the slot table are allocated on the first `put`. The OS commits their pages only when written. */
  #buffer = Buffer.alloc(0);
  #slots = new Float64Array(0);
  /** Logical offset of the next write. */
  #writeOffset: number;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
    this.#setCount = Math.max(MIN_SETS, Math.ceil(maxBytes / BYTES_PER_SLOT / SLOTS_PER_SET));
    // Start high enough that a slot with START 0 counts as overwritten.
    this.#writeOffset = 2 * maxBytes;
  }

  /** Returns the cached bytes, valid until the next `put`, or null on a miss. */
  view(position: number): Buffer | null {
    const slot = this.#find(position);
    if (slot < 0) return null;
    const offset = this.#getStart(slot) % this.#maxBytes;
    return this.#buffer.subarray(offset, offset + (this.#slots[slot + LENGTH] as number));
  }

  /** Returns a copy of bytes [from, to) of the entry, or null on a miss. */
  read(position: number, from: number, to: number): Buffer | null {
    const bytes = this.view(position);
    if (bytes === null) return null;
    return copyToPooledBuffer(from === 0 && to >= bytes.length ? bytes : bytes.subarray(from, to));
  }

  delete(position: number): void {
    const slot = this.#find(position);
    if (slot >= 0) this.#slots[slot + START] = 0;
  }

  /** Caches the bytes, unless they exceed a quarter of the cache. */
  put(position: number, bytes: Buffer): void {
    const { length } = bytes;
    if (length === 0 || length > this.#maxBytes / 4 || this.#find(position) >= 0) return;
    if (this.#slots.length === 0) {
      this.#buffer = Buffer.allocUnsafeSlow(this.#maxBytes);
      this.#slots = new Float64Array(this.#setCount * SET_STRIDE);
    }
    const bytesLeft = this.#maxBytes - (this.#writeOffset % this.#maxBytes);
    if (length > bytesLeft) this.#writeOffset += bytesLeft;
    this.#buffer.set(bytes, this.#writeOffset % this.#maxBytes);
    const slot = this.#findOldestSlot(this.#hashToSet(position));
    this.#slots[slot + POSITION] = position;
    this.#slots[slot + START] = this.#writeOffset;
    this.#slots[slot + LENGTH] = length;
    this.#writeOffset += length;
  }

  /** Returns the slot, or -1 on a miss. */
  #find(position: number): number {
    if (this.#slots.length === 0) return -1;
    const set = this.#hashToSet(position);
    for (let slot = set; slot < set + SET_STRIDE; slot += SLOT_STRIDE)
      if (this.#slots[slot + POSITION] === position && this.#writeOffset - this.#getStart(slot) <= this.#maxBytes)
        return slot;
    return -1;
  }

  #findOldestSlot(set: number): number {
    let oldest = set;
    for (let slot = set; slot < set + SET_STRIDE; slot += SLOT_STRIDE)
      if (this.#getStart(slot) < this.#getStart(oldest)) oldest = slot;
    return oldest;
  }

  /** Uses two rounds of multiplicative hashing, because positions are often evenly spaced. */
  #hashToSet(position: number): number {
    const mixed = Math.imul(position, 0x9e3779b1);
    const fraction = (Math.imul(mixed ^ (mixed >>> 15), 0x85ebca6b) >>> 0) / 2 ** 32;
    return Math.floor(fraction * this.#setCount) * SET_STRIDE;
  }

  #getStart(slot: number): number {
    return this.#slots[slot + START] as number;
  }
}
