/**
 * Encodes many short strings as UTF-8. For a listing, that is several times faster than concatenating them, which
 * allocates for every string, and the whole text never exists on the heap.
 */
import { copyToPooledBuffer } from '../../common/encoding/bytes.ts';

/** By ASCII code: the text that replaces the character, of at most `MAX_UNIT_BYTES` ASCII characters, or null. */
export type Escapes = readonly (string | null)[];

const NO_ESCAPES: Escapes = Array.from({ length: 0x80 }, () => null);
/** The most bytes that one UTF-16 code unit can become. */
const MAX_UNIT_BYTES = 6;
const CHUNK_BYTES = 64 * 1024;

/** Shared, so a writer must finish before the next one starts. */
const SHARED_CHUNK = Buffer.allocUnsafeSlow(CHUNK_BYTES);

export class TextWriter {
  readonly #fullChunks: Buffer[] = [];
  readonly #chunk = SHARED_CHUNK;
  #length = 0;

  writeByte(byte: number): void {
    if (this.#length === CHUNK_BYTES) this.#length = this.#flush(CHUNK_BYTES);
    this.#chunk[this.#length++] = byte;
  }

  write(text: string, escapes = NO_ESCAPES): void {
    const chunk = this.#chunk;
    let length = this.#length;
    for (let i = 0, end = text.length; i < end; i++) {
      if (length > CHUNK_BYTES - MAX_UNIT_BYTES) length = this.#flush(length);
      const code = text.charCodeAt(i);
      if (code >= 0x80) {
        const point = text.codePointAt(i) as number;
        if (point > 0xffff) i++;
        length = writeMultibyte(chunk, length, point);
        continue;
      }
      const escape = escapes[code] as string | null;
      if (escape === null) chunk[length++] = code;
      else for (let j = 0; j < escape.length; j++) chunk[length++] = escape.charCodeAt(j);
    }
    this.#length = length;
  }

  finish(): Buffer {
    return Buffer.concat([...this.#fullChunks, this.#chunk.subarray(0, this.#length)]);
  }

  /** Returns the new length. */
  #flush(length: number): number {
    this.#fullChunks.push(copyToPooledBuffer(this.#chunk.subarray(0, length)));
    return 0;
  }
}

/** Returns the next offset. Like `Buffer.from`, it writes U+FFFD for a lone surrogate. Source: RFC 3629, section 3. */
function writeMultibyte(chunk: Buffer, offset: number, codePoint: number): number {
  const point = codePoint >= 0xd800 && codePoint < 0xe000 ? 0xfffd : codePoint;
  const byteCount = point < 0x800 ? 2 : point < 0x10000 ? 3 : 4;
  chunk[offset] = (0xff00 >> byteCount) | (point >> (6 * (byteCount - 1)));
  for (let i = 1; i < byteCount; i++) chunk[offset + i] = 0x80 | ((point >> (6 * (byteCount - 1 - i))) & 0x3f);
  return offset + byteCount;
}
