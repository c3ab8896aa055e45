/**
 * A block holds sorted, prefix-compressed rows. It takes one page, or several if its rows are too large for one.
 *
 *   block = end of rows u16le | restart count u16le | rows | restart offsets u16le
 *   row   = shared key bytes | suffix bytes | value bytes + 1, or 0 for a removal marker | suffix | value
 *
 * Lengths are varints of one or two bytes. A row at a restart offset has its whole key, for binary search.
 */
import { copyBytes, KeyBuffer, NO_BYTES } from './key-buffer.ts';

/** The `valueBytes` of a removal marker. */
export const REMOVED = -1;
export const MAX_FIELD_BYTES = 4096;

const HEADER_BYTES = 4;
const RESTART_INTERVAL = 16;
/** Three lengths and a restart offset. */
const MAX_ROW_OVERHEAD_BYTES = 8;

export interface ValueSlice {
  bytes: Buffer;
  valueAt: number;
  valueBytes: number;
}

function readUint16(bytes: Buffer, at: number): number {
  return (bytes[at] as number) | ((bytes[at + 1] as number) << 8);
}

/** Returns the length of the block at `start`, or 0 if the bytes there do not have the structure of one. */
export function measureBlock(bytes: Buffer, start: number): number {
  const [rowsEnd, restarts] = [readUint16(bytes, start), readUint16(bytes, start + 2)];
  const isPlausible = restarts > 0 && (restarts - 1) * RESTART_INTERVAL < rowsEnd;
  return isPlausible && readUint16(bytes, start + rowsEnd) === HEADER_BYTES ? rowsEnd + 2 * restarts : 0;
}

export class BlockBuilder {
  readonly lastKey = new KeyBuffer();
  rowCount = 0;
  readonly #targetBytes: number;
  readonly #minRows: number;
  #bytes: Buffer;
  #length = HEADER_BYTES;
  #restarts: number[] = [];

  /** @param minRows - The number of rows that a block accepts even if they exceed `targetBytes`. */
  constructor(targetBytes: number, minRows: number) {
    this.#targetBytes = targetBytes;
    this.#minRows = minRows;
    this.#bytes = Buffer.allocUnsafe(targetBytes);
  }

  /** Returns false, and adds nothing, if the block is full. */
  add(key: KeyBuffer, { bytes, valueAt, valueBytes }: ValueSlice): boolean {
    const isRestart = this.rowCount % RESTART_INTERVAL === 0;
    const sharedBytes = isRestart ? 0 : key.countSharedBytes(this.lastKey);
    const suffixBytes = key.length - sharedBytes;
    const bodyBytes = suffixBytes + Math.max(0, valueBytes);
    const blockBytes = this.#length + bodyBytes + MAX_ROW_OVERHEAD_BYTES + 2 * this.#restarts.length;
    if (blockBytes > this.#targetBytes && this.rowCount >= this.#minRows) return false;
    if (blockBytes > this.#bytes.length) this.#bytes = Buffer.concat([this.#bytes], blockBytes);
    if (isRestart) this.#restarts.push(this.#length);
    this.#writeLength(sharedBytes);
    this.#writeLength(suffixBytes);
    this.#writeLength(valueBytes + 1);
    copyBytes(key.bytes, sharedBytes, this.#bytes, this.#length, suffixBytes);
    copyBytes(bytes, valueAt, this.#bytes, this.#length + suffixBytes, valueBytes);
    this.#length += bodyBytes;
    this.lastKey.copyFrom(key);
    this.rowCount++;
    return true;
  }

  /** Returns the block, valid until the next `add`, and starts another. */
  finish(): Buffer {
    let end = this.#length;
    this.#bytes.writeUInt16LE(end, 0);
    this.#bytes.writeUInt16LE(this.#restarts.length, 2);
    for (const offset of this.#restarts) end = this.#bytes.writeUInt16LE(offset, end);
    this.#length = HEADER_BYTES;
    this.#restarts = [];
    this.rowCount = 0;
    return this.#bytes.subarray(0, end);
  }

  #writeLength(length: number): void {
    if (length >= 0x80) this.#bytes[this.#length++] = 0x80 | (length >> 8);
    this.#bytes[this.#length++] = length & 0xff;
  }
}

/** Iterates over a block whose checksum has been verified. */
export class BlockReader implements ValueSlice {
  readonly key = new KeyBuffer();
  bytes = NO_BYTES;
  valueAt = 0;
  valueBytes = 0;
  #start = 0;
  #at = 0;
  #rowsEnd = 0;

  /** Moves to the first row at or above `target` in the block at `start`. Returns false if there is none. */
  seek(bytes: Buffer, start: number, target: KeyBuffer): boolean {
    this.bytes = bytes;
    this.#start = start;
    this.#rowsEnd = start + readUint16(bytes, start);
    this.#moveToRestart(this.#findRestart(target));
    // Rows below the target are passed without assembling their keys.
    for (let matchedBytes = 0; this.#at < this.#rowsEnd;) {
      const sharedBytes = this.#readLength();
      const suffixAt = this.#readRow();
      if (sharedBytes > matchedBytes) continue;
      let at = suffixAt;
      matchedBytes = sharedBytes;
      for (; at < this.valueAt && matchedBytes < target.length && bytes[at] === target.bytes[matchedBytes]; at++)
        matchedBytes++;
      const isAbove = at < this.valueAt && (bytes[at] as number) > (target.bytes[matchedBytes] as number);
      if (matchedBytes < target.length && !isAbove) continue;
      this.key.copyFrom(target);
      this.key.setSuffix(matchedBytes, bytes, at, this.valueAt - at);
      return true;
    }
    return false;
  }

  next(): boolean {
    if (this.#at >= this.#rowsEnd) return false;
    const sharedBytes = this.#readLength();
    const suffixAt = this.#readRow();
    this.key.setSuffix(sharedBytes, this.bytes, suffixAt, this.valueAt - suffixAt);
    return true;
  }

  skipRemainingRows(): void {
    this.#at = this.#rowsEnd;
  }

  /** Continues on a private copy of the remaining rows. */
  detach(): void {
    this.bytes = Buffer.from(this.bytes.subarray(this.valueAt, this.#rowsEnd));
    this.#at -= this.valueAt;
    this.#rowsEnd -= this.valueAt;
    this.valueAt = 0;
  }

  /** Returns the last restart at or below `target`, or else the first. */
  #findRestart(target: KeyBuffer): number {
    let low = 0;
    for (let high = readUint16(this.bytes, this.#start + 2) - 1; low < high;) {
      const middle = (low + high + 1) >> 1;
      this.#moveToRestart(middle);
      this.#readLength();
      const keyAt = this.#readRow();
      if (target.compareBytes(this.bytes, keyAt, this.valueAt - keyAt) >= 0) low = middle;
      else high = middle - 1;
    }
    return low;
  }

  #moveToRestart(index: number): void {
    this.#at = this.#start + readUint16(this.bytes, this.#rowsEnd + 2 * index);
  }

  /** Reads what follows a row's first length. Returns the offset of the suffix, which ends at `valueAt`. */
  #readRow(): number {
    const suffixBytes = this.#readLength();
    this.valueBytes = this.#readLength() - 1;
    const suffixAt = this.#at;
    this.valueAt = suffixAt + suffixBytes;
    this.#at = this.valueAt + Math.max(0, this.valueBytes);
    return suffixAt;
  }

  #readLength(): number {
    const first = this.bytes[this.#at++] as number;
    return first < 0x80 ? first : ((first & 0x7f) << 8) | (this.bytes[this.#at++] as number);
  }
}
