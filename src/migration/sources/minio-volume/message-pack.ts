/** Decodes the versions in an xl.meta. A general decoder and a schema would take most of the CPU time of a scan. */
import { createMalformedError, readToken } from './codecs.ts';

const NIL = 0xc0;
const [UINT8, UINT64, INT8, INT64] = [0xcc, 0xcf, 0xd0, 0xd3];

/** Reads consecutive MessagePack values. Each method throws MinioDamageError for another type, or beyond the end. */
export class PackReader {
  offset = 0;
  readonly #bytes: Buffer;
  /** Slicing one string is much faster than decoding many. */
  #text: string | undefined;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  get isAtEnd(): boolean {
    return this.offset === this.#bytes.length;
  }

  /** Returns the number of pairs that follow. Nil counts as an empty map, and likewise for the next three types. */
  readMapSize(): number {
    return this.#readContainer(0x80, 0xde) / 2;
  }

  readArraySize(): number {
    return this.#readContainer(0x90, 0xdc);
  }

  /** Reads a string or binary. */
  readBytes(): Buffer {
    return this.#bytes.subarray(this.#skipBytes(), this.offset);
  }

  /** Reads a string or binary as a byte string. */
  readText(): string {
    return (this.#text ??= this.#bytes.toString('latin1')).slice(this.#skipBytes(), this.offset);
  }

  /** Beyond 2^53, the result is approximate. */
  readInteger(): number {
    const type = this.#peek();
    if (type === UINT64 || type === INT64) return Number(this.readBigInteger());
    const start = this.#advance();
    if (type < 0x80 || type >= 0xe0) return (type << 24) >> 24;
    if (type < UINT8 || type > INT64) throw createMalformedError();
    const length = this.offset - start;
    return type < INT8 ? this.#bytes.readUIntBE(start, length) : this.#bytes.readIntBE(start, length);
  }

  /** The result fits in 64 signed bits. */
  readBigInteger(): bigint {
    const type = this.#peek();
    if (type !== UINT64 && type !== INT64) return BigInt(this.readInteger());
    const value = this.#bytes.readBigInt64BE(this.#advance());
    if (type === UINT64 && value < 0n) throw createMalformedError();
    return value;
  }

  readIntegers(): number[] {
    const values: number[] = [];
    for (let count = this.readArraySize(); count > 0; count--) values.push(this.readInteger());
    return values;
  }

  /** Skips a value of any type, and returns its encoding's offset. */
  skip(): number {
    const start = this.offset;
    for (let count = 1; count > 0; count--) {
      const { end, children } = readToken(this.#bytes, this.offset);
      this.offset = end;
      count += children;
    }
    if (this.offset > this.#bytes.length) throw createMalformedError();
    return start;
  }

  #peek(): number {
    const type = this.#bytes[this.offset];
    if (type === undefined) throw createMalformedError();
    return type;
  }

  /** Returns the offset of the payload. */
  #advance(): number {
    const { start, end } = readToken(this.#bytes, this.offset);
    if (end > this.#bytes.length) throw createMalformedError();
    this.offset = end;
    return start;
  }

  #skipBytes(): number {
    const type = this.#peek();
    const isString = (type & 0xe0) === 0xa0 || (type >= 0xd9 && type <= 0xdb);
    if (!isString && type !== NIL && (type < 0xc4 || type > 0xc6)) throw createMalformedError();
    return this.#advance();
  }

  #readContainer(shortType: number, longType: number): number {
    const type = this.#peek();
    if ((type & 0xf0) !== shortType && (type & 0xfe) !== longType && type !== NIL) throw createMalformedError();
    const { end, children } = readToken(this.#bytes, this.offset);
    this.offset = end;
    return children;
  }
}
