/**
 * Decodes BinaryWriter output from untrusted input. Every read is bounds-checked, and counts are validated before
 * allocating. All failures throw DecodeError.
 */
import { HLC_STEPS_PER_MS, type Ballot } from '../domain/registers/ballot.ts';
import type { Epoch } from '../domain/ids.ts';
import { MAX_EPOCH } from '../domain/limits.ts';
import { getU16, getU32, getU64 } from './bytes.ts';
import { NODE_ID_BYTES, internNodeId } from './node-id-cache.ts';

/** The input is malformed. */
export class DecodeError extends Error {
  override readonly name = 'DecodeError';
}

const UTF8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

export class BinaryReader {
  readonly #buffer: Buffer;
  #offset: number;
  readonly #end: number;

  constructor(buffer: Buffer, start = 0, end = buffer.length) {
    this.#buffer = buffer;
    this.#offset = start;
    this.#end = Math.min(end, buffer.length);
  }

  get remaining(): number {
    return this.#end - this.#offset;
  }

  #advance(bytes: number): number {
    const offset = this.#offset;
    if (bytes > this.#end - offset)
      throw new DecodeError(`expected ${bytes} bytes, but only ${this.#end - offset} remain`);
    this.#offset = offset + bytes;
    return offset;
  }

  u8(): number {
    return this.#buffer[this.#advance(1)] as number;
  }

  bool(): boolean {
    const value = this.u8();
    if (value > 1) throw new DecodeError(`invalid boolean ${value}`);
    return value === 1;
  }

  u16(): number {
    return getU16(this.#buffer, this.#advance(2));
  }

  u32(): number {
    return getU32(this.#buffer, this.#advance(4));
  }

  u64(): number {
    const value = getU64(this.#buffer, this.#advance(8));
    if (value >= 2 ** 53) throw new DecodeError('integer above 2^53');
    return value;
  }

  f64(): number {
    return this.#buffer.readDoubleBE(this.#advance(8));
  }

  hex(byteCount: number): string {
    const offset = this.#advance(byteCount);
    return this.#buffer.toString('hex', offset, offset + byteCount);
  }

  skip(byteCount: number): void {
    this.#advance(byteCount);
  }

  /** Returns a view of the next bytes without copying. */
  raw(byteCount: number): Buffer {
    const offset = this.#advance(byteCount);
    return this.#buffer.subarray(offset, offset + byteCount);
  }

  /** Returns a view of the remaining bytes without consuming them. */
  peek(): Buffer {
    return this.#buffer.subarray(this.#offset, this.#end);
  }

  bytes(maxBytes: number): Buffer {
    const length = this.u32();
    if (length > maxBytes) throw new DecodeError(`length ${length} exceeds the limit of ${maxBytes} bytes`);
    return this.raw(length);
  }

  text(maxBytes = 0xffff): string {
    const length = this.u16();
    if (length > maxBytes) throw new DecodeError(`text length ${length} exceeds the limit of ${maxBytes} bytes`);
    const offset = this.#advance(length);
    const text = this.#buffer.toString('utf8', offset, offset + length);
    // Invalid bytes decode to the replacement character. The strict decoder is much slower.
    if (!text.includes('\ufffd')) return text;
    try {
      return UTF8.decode(this.#buffer.subarray(offset, offset + length));
    } catch {
      throw new DecodeError('text is not UTF-8');
    }
  }

  /** Reads a Paxos ballot: layout epoch, hybrid logical clock (`hlc`) and proposer ID. */
  ballot(): Ballot {
    const epoch = this.epoch();
    const hlc = this.u64();
    if (hlc / HLC_STEPS_PER_MS > 8.64e15) throw new DecodeError('clock out of range');
    return { epoch, hlc, nodeId: internNodeId(this.#buffer, this.#advance(NODE_ID_BYTES)) };
  }

  epoch(): Epoch {
    const epoch = this.u64();
    if (epoch > MAX_EPOCH) throw new DecodeError(`epoch ${epoch} is out of range`);
    return epoch;
  }

  /** Reads a list. Before allocating, checks that the remaining input has `minItemBytes` (at least 1) for each item. */
  list<T>(maxCount: number, minItemBytes: number, readItem: (reader: BinaryReader) => T): T[] {
    const count = this.u32();
    if (count > maxCount || count * minItemBytes > this.remaining)
      throw new DecodeError(`invalid list length ${count}`);
    const items: T[] = [];
    for (let i = 0; i < count; i++) items.push(readItem(this));
    return items;
  }

  optional<T>(readValue: (reader: BinaryReader) => T): T | null {
    return this.bool() ? readValue(this) : null;
  }

  /** Throws if any input remains. */
  finish(): void {
    if (this.remaining !== 0) throw new DecodeError(`${this.remaining} trailing bytes`);
  }
}
