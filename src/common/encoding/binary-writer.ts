/**
 * Appends big-endian, untagged fields to a growable buffer. 64-bit fields hold safe integers, so their upper 11 bits
 * are zero. Typical messages need a single allocation.
 */
import type { Ballot } from '../domain/registers/ballot.ts';
import { setU32, setU64 } from './bytes.ts';

/** Up to this length, a loop copies text faster than a call into C++. */
const MAX_LOOP_COPY_BYTES = 32;

export class BinaryWriter {
  #buffer: Buffer;
  #length = 0;

  constructor(initialBytes = 256) {
    this.#buffer = Buffer.allocUnsafe(initialBytes);
  }

  get length(): number {
    return this.#length;
  }

  #reserve(bytes: number): number {
    const offset = this.#length;
    const end = offset + bytes;
    if (end > this.#buffer.length) {
      const grown = Buffer.allocUnsafe(Math.max(end, this.#buffer.length * 2));
      this.#buffer.copy(grown, 0, 0, offset);
      this.#buffer = grown;
    }
    this.#length = end;
    return offset;
  }

  u8(value: number): void {
    const offset = this.#reserve(1);
    this.#buffer[offset] = value;
  }

  bool(value: boolean): void {
    this.u8(value ? 1 : 0);
  }

  u16(value: number): void {
    if (value < 0 || value > 0xffff) throw new RangeError(`${value} does not fit in 2 bytes`);
    const offset = this.#reserve(2);
    this.#buffer[offset] = value >>> 8;
    this.#buffer[offset + 1] = value;
  }

  u32(value: number): void {
    if (value < 0 || value >= 2 ** 32) throw new RangeError(`${value} does not fit in 4 bytes`);
    const offset = this.#reserve(4);
    setU32(this.#buffer, offset, value);
  }

  u64(value: number): void {
    if (value < 0 || value >= 2 ** 64) throw new RangeError(`${value} does not fit in 8 bytes`);
    const offset = this.#reserve(8);
    setU64(this.#buffer, offset, value);
  }

  f64(value: number): void {
    const offset = this.#reserve(8);
    this.#buffer.writeDoubleBE(value, offset);
  }

  /** Writes a hex string as `byteCount` raw bytes: 16 for IDs, 20 for keys, 32 for SHA-256. */
  hex(value: string, byteCount: number): void {
    const offset = this.#reserve(byteCount);
    if (value.length !== 2 * byteCount || this.#buffer.write(value, offset, byteCount, 'hex') !== byteCount)
      throw new RangeError(`expected ${byteCount} bytes of hex: ${value}`);
  }

  zeros(byteCount: number): void {
    for (let offset = this.#reserve(byteCount); offset < this.#length; offset++) this.#buffer[offset] = 0;
  }

  /** Writes bytes without a length prefix. */
  raw(bytes: Uint8Array): void {
    const offset = this.#reserve(bytes.length);
    this.#buffer.set(bytes, offset);
  }

  /** Writes bytes with a 32-bit length prefix. */
  bytes(bytes: Uint8Array): void {
    this.u32(bytes.length);
    this.raw(bytes);
  }

  /** Writes UTF-8 with a 16-bit length prefix. */
  text(value: string): void {
    const bytes = Buffer.byteLength(value, 'utf8');
    if (bytes > 0xffff) throw new RangeError(`text of ${bytes} bytes is longer than 65535`);
    this.u16(bytes);
    const offset = this.#reserve(bytes);
    const buffer = this.#buffer;
    const isShortAscii = bytes === value.length && bytes <= MAX_LOOP_COPY_BYTES;
    if (isShortAscii) for (let i = 0; i < bytes; i++) buffer[offset + i] = value.charCodeAt(i);
    else buffer.write(value, offset, bytes, 'utf8');
  }

  /** Writes a Paxos ballot: layout epoch, hybrid logical clock (HLC) timestamp and node ID. */
  ballot(value: Ballot): void {
    this.u64(value.epoch);
    this.u64(value.hlc);
    this.hex(value.nodeId, 16);
  }

  /** Writes a 32-bit count, then each item. */
  list<T>(items: readonly T[], writeItem: (writer: BinaryWriter, item: T) => void): void {
    this.u32(items.length);
    for (const item of items) writeItem(this, item);
  }

  /** Writes a presence byte, then the value unless it is null. */
  optional<T>(value: T | null, writeValue: (writer: BinaryWriter, value: T) => void): void {
    this.bool(value !== null);
    if (value !== null) writeValue(this, value);
  }

  /** Truncates the output to `length` and reuses the memory. */
  rewind(length: number): void {
    if (length > this.#length) throw new RangeError(`cannot rewind from ${this.#length} to ${length}`);
    this.#length = length;
  }

  /** Overwrites 4 bytes that were written before. */
  patchU32(offset: number, value: number): void {
    if (offset + 4 > this.#length) throw new RangeError(`offset ${offset} is beyond the written data`);
    this.#buffer.writeUInt32BE(value, offset);
  }

  /** Returns a view of the output starting at `from`. Valid until the next write. */
  view(from: number): Buffer {
    return this.#buffer.subarray(from, this.#length);
  }

  /** Returns the output without copying. Do not reuse the writer while the result is in use. */
  finish(): Buffer {
    return this.#buffer.subarray(0, this.#length);
  }
}
