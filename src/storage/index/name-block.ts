/**
 * Prefix-compressed block of object names in UTF-8 byte order. Each entry omits the prefix that it shares with the
 * previous name; the first name is stored in full.
 *
 *   block = (shared prefix length | 2 * suffix length + trailer flag | suffix | optional trailer)*
 *
 * Both numbers are varints: one byte below 128, two bytes up to 32,767. A name has a trailer (name-trailer.ts) if it is
 * deleted, or if its key differs from its hash.
 */
import { MAX_NAME_BYTES } from '../../common/domain/limits.ts';
import { TRAILER_BYTES } from './name-trailer.ts';

const MAX_HEADER_BYTES = 4;
/** Maximum size of an encoded entry. */
export const MAX_NAME_ENTRY_BYTES = MAX_HEADER_BYTES + MAX_NAME_BYTES + TRAILER_BYTES;

function readVarint(block: Buffer, offset: number): number {
  const first = block[offset] ?? 0;
  return first < 0x80 ? first : ((first & 0x7f) << 8) | (block[offset + 1] ?? 0);
}

function varintLength(number: number): number {
  return number < 0x80 ? 1 : 2;
}

function writeVarint(target: Buffer, offset: number, number: number): number {
  if (number < 0x80) {
    target[offset] = number;
    return offset + 1;
  }
  target[offset] = 0x80 | (number >>> 8);
  target[offset + 1] = number & 0xff;
  return offset + 2;
}

/** Encodes an entry and returns its end offset. `shared` is the length of the prefix shared with the previous name. */
function writeEntry(target: Buffer, offset: number, shared: number, name: Buffer, trailer: Buffer | null): number {
  let end = writeVarint(target, offset, shared);
  end = writeVarint(target, end, 2 * (name.length - shared) + (trailer === null ? 0 : 1));
  end += name.copy(target, end, shared);
  return trailer === null ? end : end + trailer.copy(target, end);
}

/**
 * Sets or clears the trailer flag of the entry at `offset`.
 *
 * @returns The bounds of its present trailer, which the caller must replace. They are equal if it has none.
 */
export function setTrailerFlag(block: Buffer, offset: number, hasTrailer: boolean): { from: number; to: number } {
  const suffixHeaderOffset = offset + varintLength(readVarint(block, offset));
  const suffixHeader = readVarint(block, suffixHeaderOffset);
  const from = writeVarint(block, suffixHeaderOffset, (suffixHeader & ~1) | Number(hasTrailer)) + (suffixHeader >>> 1);
  return { from, to: from + (suffixHeader & 1) * TRAILER_BYTES };
}

/** Returns an unpooled copy of the block in which each trailer of `fromBytes` is cut or zero-padded to `toBytes`. */
export function resizeTrailers(block: Buffer, fromBytes: number, toBytes: number): Buffer {
  const starts: number[] = [];
  for (let offset = 0; offset < block.length;) {
    offset += varintLength(readVarint(block, offset));
    const suffixHeader = readVarint(block, offset);
    offset += varintLength(suffixHeader) + (suffixHeader >>> 1);
    if ((suffixHeader & 1) === 0) continue;
    starts.push(offset);
    offset += fromBytes;
  }
  const resized = Buffer.allocUnsafeSlow(block.length + starts.length * (toBytes - fromBytes)).fill(0);
  const keptBytes = Math.min(fromBytes, toBytes);
  let from = 0;
  let to = 0;
  for (const start of starts) {
    to += block.copy(resized, to, from, start + keptBytes) + toBytes - keptBytes;
    from = start + fromBytes;
  }
  block.copy(resized, to, from);
  return resized;
}

/** Cursor over the entries of a block. It decompresses names only on demand. */
export class NameReader {
  /** Start and end offsets of the current entry. */
  start = 0;
  end = 0;
  /** Offset of the current entry's trailer, if `hasTrailer`. */
  trailerOffset = 0;
  block: Buffer = Buffer.alloc(0);
  readonly #name = Buffer.alloc(MAX_NAME_BYTES);
  #nameBytes = 0;
  /** End offset of the entry whose name is in `#name`. */
  #decodedEnd = 0;
  #staleBytes = 0;

  open(block: Buffer): void {
    this.block = block;
    this.end = 0;
    this.#decodedEnd = 0;
    this.#staleBytes = 0;
  }

  /** Notes that the current name has no register. Call it at most once per entry. */
  markStale(): void {
    this.#staleBytes += this.end - this.start;
  }

  get isBlockStale(): boolean {
    return this.#staleBytes === this.block.length;
  }

  /** Advances to the next entry. Returns false at the end of the block. */
  next(): boolean {
    const { block } = this;
    if (this.end >= block.length) return false;
    this.start = this.end;
    const suffixHeaderOffset = this.start + varintLength(readVarint(block, this.start));
    const suffixHeader = readVarint(block, suffixHeaderOffset);
    this.trailerOffset = suffixHeaderOffset + varintLength(suffixHeader) + (suffixHeader >>> 1);
    this.end = this.trailerOffset + (suffixHeader & 1) * TRAILER_BYTES;
    return true;
  }

  /** Decompresses the names up to the current one, and returns its length. */
  #decode(): number {
    const { block } = this;
    while (this.#decodedEnd < this.end) {
      const shared = readVarint(block, this.#decodedEnd);
      const suffixHeaderOffset = this.#decodedEnd + varintLength(shared);
      const suffixHeader = readVarint(block, suffixHeaderOffset);
      const from = suffixHeaderOffset + varintLength(suffixHeader);
      const end = from + (suffixHeader >>> 1);
      // Most suffixes are a few bytes long, so a loop is faster than a native copy.
      for (let i = from, to = shared; i < end; i++, to++) this.#name[to] = block[i] ?? 0;
      this.#nameBytes = shared + end - from;
      this.#decodedEnd = end + (suffixHeader & 1) * TRAILER_BYTES;
    }
    return this.#nameBytes;
  }

  /** Advances to the entry that starts at `offset`. */
  skipTo(offset: number): boolean {
    while (this.next()) if (this.start >= offset) return true;
    return false;
  }

  /** The current name, valid until the cursor advances. */
  get name(): Buffer {
    return this.#name.subarray(0, this.#decode());
  }

  get text(): string {
    return this.#name.toString('utf8', 0, this.#decode());
  }

  get hasTrailer(): boolean {
    return this.trailerOffset !== this.end;
  }

  get trailer(): Buffer | null {
    return this.hasTrailer ? this.block.subarray(this.trailerOffset, this.end) : null;
  }

  /** Returns a new block with the current and all following entries. */
  tail(): Buffer {
    const tail = Buffer.allocUnsafeSlow(MAX_NAME_ENTRY_BYTES + this.block.length - this.end);
    const end = writeEntry(tail, 0, 0, this.name, this.trailer);
    return tail.subarray(0, end + this.block.copy(tail, end, this.end));
  }
}

/** Builds blocks from names added in sorted order. */
export class NameBlockBuilder {
  readonly #bytes: Buffer;
  #length = 0;
  readonly #last = Buffer.alloc(MAX_NAME_BYTES);
  #lastBytes = -1;
  #lastOffset = 0;

  /** @param maxBytes - Maximum size of the block before its last name is added. */
  constructor(maxBytes: number) {
    this.#bytes = Buffer.allocUnsafeSlow(maxBytes + MAX_NAME_ENTRY_BYTES);
  }

  get length(): number {
    return this.#length;
  }

  add(name: Buffer, trailer: Buffer | null): void {
    const maxShared = this.#length === 0 ? 0 : Math.min(name.length, this.#lastBytes);
    let shared = 0;
    while (shared < maxShared && name[shared] === this.#last[shared]) shared++;
    this.#lastOffset = this.#length;
    this.#length = writeEntry(this.#bytes, this.#length, shared, name, trailer);
    name.copy(this.#last, shared, shared);
    this.#lastBytes = name.length;
  }

  /** Stores the trailer with the last name of the block, which must not be empty. */
  setLastTrailer(trailer: Buffer): void {
    const { from } = setTrailerFlag(this.#bytes, this.#lastOffset, true);
    this.#length = from + trailer.copy(this.#bytes, from);
  }

  /** Returns whether `name` is the most recently added name, even if that was in the previous block. */
  isLastAdded(name: Buffer): boolean {
    return name.length === this.#lastBytes && this.#last.compare(name, 0, name.length, 0, name.length) === 0;
  }

  /** Returns a copy of the block and starts a new one. */
  take(): Buffer {
    const block = copyUnpooled(this.#bytes.subarray(0, this.#length));
    this.#length = 0;
    return block;
  }
}

/** Position or insertion point of a name in a block. */
export interface NamePosition {
  readonly offset: number;
  readonly isPresent: boolean;
  /** Lengths of the prefixes shared with the previous name and with the name at `offset`. */
  readonly shared: number;
  readonly sharedWithNext: number;
}

/**
 * Searches a block without decompressing it. `matched` is the length of the prefix that `name` shares with the previous
 * entry. If the next entry shares more than `matched` bytes with the previous entry, it sorts before `name`. If it
 * shares fewer, it sorts after `name`.
 */
export function findName(block: Buffer, name: Buffer): NamePosition {
  let matched = 0;
  for (let offset = 0; offset < block.length;) {
    const shared = readVarint(block, offset);
    if (shared < matched) return { offset, isPresent: false, shared: matched, sharedWithNext: shared };
    const suffixHeaderOffset = offset + varintLength(shared);
    const suffixHeader = readVarint(block, suffixHeaderOffset);
    const from = suffixHeaderOffset + varintLength(suffixHeader);
    const end = from + (suffixHeader >>> 1);
    if (shared === matched) {
      let i = from;
      while (i < end && matched < name.length && block[i] === name[matched]) {
        i++;
        matched++;
      }
      if (i === end && matched === name.length) return { offset, isPresent: true, shared, sharedWithNext: matched };
      if (i < end && (matched === name.length || (block[i] ?? 0) > (name[matched] ?? 0)))
        return { offset, isPresent: false, shared, sharedWithNext: matched };
    }
    offset = end + (suffixHeader & 1) * TRAILER_BYTES;
  }
  return { offset: block.length, isPresent: false, shared: matched, sharedWithNext: 0 };
}

/** Compares the first name of a block with `name`. */
export function compareFirstName(block: Buffer, name: Buffer): number {
  const suffixHeader = readVarint(block, 1);
  const from = 1 + varintLength(suffixHeader);
  const bytes = Math.min(suffixHeader >>> 1, name.length);
  for (let i = 0; i < bytes; i++) {
    const difference = (block[from + i] ?? 0) - (name[i] ?? 0);
    if (difference !== 0) return difference;
  }
  return (suffixHeader >>> 1) - name.length;
}

const REPLACEMENT = Buffer.alloc(MAX_NAME_ENTRY_BYTES + MAX_HEADER_BYTES);

/**
 * Computes the splice that inserts a new name: `bytes` replaces block[from, to). The returned buffer is reused by the
 * next call.
 */
export function encodeInsertion(
  block: Buffer,
  { offset, shared, sharedWithNext }: NamePosition,
  name: Buffer,
  trailer: Buffer | null,
): { readonly from: number; readonly to: number; readonly bytes: Buffer } {
  let end = writeEntry(REPLACEMENT, 0, shared, name, trailer);
  if (offset === block.length) return { from: offset, to: offset, bytes: REPLACEMENT.subarray(0, end) };
  const sharedBefore = readVarint(block, offset);
  const suffixHeaderOffset = offset + varintLength(sharedBefore);
  const suffixHeader = readVarint(block, suffixHeaderOffset);
  const from = suffixHeaderOffset + varintLength(suffixHeader);
  // The following name may share a longer prefix with the new name than with its old predecessor.
  const extraShared = sharedWithNext - sharedBefore;
  end = writeVarint(REPLACEMENT, end, sharedWithNext);
  end = writeVarint(REPLACEMENT, end, suffixHeader - 2 * extraShared);
  return { from: offset, to: from + extraShared, bytes: REPLACEMENT.subarray(0, end) };
}

/** Copies the bytes into an unpooled buffer of the exact size. */
export function copyUnpooled(bytes: Buffer): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  bytes.copy(copy);
  return copy;
}
