/**
 * Records or bodies from the log, by their position in it, in one buffer that is written round and round: the oldest go
 * first. The log never changes below its end, so nothing here can be stale.
 *
 * A position has one set of a few slots in a table of numbers. A slot counts as long as its bytes are not overwritten,
 * so nothing has to be evicted. Cost: constant for each call, and no object for the garbage collector.
 */
import { pooledCopy } from '../../common/encoding/bytes.ts';

const SET_SLOTS = 8;
/** A slot is three numbers. Where its bytes start is counted through all rounds of the buffer. */
const POSITION = 0;
const START = 1;
const LENGTH = 2;
const SLOT_NUMBERS = 3;
const SET_NUMBERS = SET_SLOTS * SLOT_NUMBERS;
/** Bytes of the buffer for each slot: a small record. */
const BYTES_PER_SLOT = 256;
const SETS_MIN = 16;

export class LogCache {
  readonly #bytesMax: number;
  readonly #sets: number;
  /** Both are made for the first bytes. Their pages take memory only once they are written. */
  #buffer = Buffer.alloc(0);
  #slots = new Float64Array(0);
  /** Where the next bytes start. */
  #next: number;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
    this.#sets = Math.max(SETS_MIN, Math.ceil(bytesMax / BYTES_PER_SLOT / SET_SLOTS));
    // So a slot with start 0 counts as overwritten.
    this.#next = 2 * bytesMax;
  }

  /** All bytes, as they are until the next `put`; null: they aren't here. */
  view(position: number): Buffer | null {
    const slot = this.#find(position);
    if (slot < 0) return null;
    const offset = this.#startOf(slot) % this.#bytesMax;
    return this.#buffer.subarray(offset, offset + (this.#slots[slot + LENGTH] as number));
  }

  /** A copy of bytes [from, to) of them; null: they aren't here. */
  read(position: number, from: number, to: number): Buffer | null {
    const bytes = this.view(position);
    if (bytes === null) return null;
    return pooledCopy(from === 0 && to >= bytes.length ? bytes : bytes.subarray(from, to));
  }

  delete(position: number): void {
    const slot = this.#find(position);
    if (slot >= 0) this.#slots[slot + START] = 0;
  }

  /** What would push out most of the rest isn't taken. */
  put(position: number, bytes: Buffer): void {
    const { length } = bytes;
    if (length === 0 || length > this.#bytesMax / 4 || this.#find(position) >= 0) return;
    if (this.#slots.length === 0) {
      this.#buffer = Buffer.allocUnsafeSlow(this.#bytesMax);
      this.#slots = new Float64Array(this.#sets * SET_NUMBERS);
    }
    const bytesLeft = this.#bytesMax - (this.#next % this.#bytesMax);
    if (length > bytesLeft) this.#next += bytesLeft;
    this.#buffer.set(bytes, this.#next % this.#bytesMax);
    const slot = this.#oldestIn(this.#setOf(position));
    this.#slots[slot + POSITION] = position;
    this.#slots[slot + START] = this.#next;
    this.#slots[slot + LENGTH] = length;
    this.#next += length;
  }

  /** The slot; -1: the bytes aren't here. */
  #find(position: number): number {
    if (this.#slots.length === 0) return -1;
    const set = this.#setOf(position);
    for (let slot = set; slot < set + SET_NUMBERS; slot += SLOT_NUMBERS)
      if (this.#slots[slot + POSITION] === position && this.#next - this.#startOf(slot) <= this.#bytesMax) return slot;
    return -1;
  }

  #oldestIn(set: number): number {
    let oldest = set;
    for (let slot = set; slot < set + SET_NUMBERS; slot += SLOT_NUMBERS)
      if (this.#startOf(slot) < this.#startOf(oldest)) oldest = slot;
    return oldest;
  }

  /** Multiplicative hashing, twice: positions often lie at equal distances. */
  #setOf(position: number): number {
    const mixed = Math.imul(position, 0x9e3779b1);
    const part = (Math.imul(mixed ^ (mixed >>> 15), 0x85ebca6b) >>> 0) / 2 ** 32;
    return Math.floor(part * this.#sets) * SET_NUMBERS;
  }

  #startOf(slot: number): number {
    return this.#slots[slot + START] as number;
  }
}
