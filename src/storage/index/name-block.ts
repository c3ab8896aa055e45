/**
 * Names in UTF-8 byte order, packed into a block: each name without what it shares with the one before, which in
 * directories is most of it.
 *
 *   block = (shared bytes | 2 * rest bytes + has key | rest | key 20 ?)*
 *
 * The two numbers take one byte below 128, two up to 32,767. A name has its key beside it only where that isn't the
 * hash of the name. The first name of a block is whole.
 */
import { NAME_BYTES_MAX } from '../../common/domain/limits.ts';

export const KEY_BYTES = 20;
const HEAD_BYTES_MAX = 4;
/** The longest entry. */
export const ENTRY_BYTES_MAX = HEAD_BYTES_MAX + NAME_BYTES_MAX + KEY_BYTES;

function numberAt(block: Buffer, at: number): number {
  const first = block[at] ?? 0;
  return first < 0x80 ? first : ((first & 0x7f) << 8) | (block[at + 1] ?? 0);
}

function lengthOf(number: number): number {
  return number < 0x80 ? 1 : 2;
}

function writeNumber(into: Buffer, at: number, number: number): number {
  if (number < 0x80) {
    into[at] = number;
    return at + 1;
  }
  into[at] = 0x80 | (number >>> 8);
  into[at + 1] = number & 0xff;
  return at + 2;
}

/** Writes an entry to `at`; returns where it ends. `shared`: bytes that its name has in common with the one before. */
function writeEntry(into: Buffer, at: number, shared: number, name: Buffer, key: Buffer | null): number {
  let end = writeNumber(into, at, shared);
  end = writeNumber(into, end, 2 * (name.length - shared) + (key === null ? 0 : 1));
  end += name.copy(into, end, shared);
  return key === null ? end : end + key.copy(into, end);
}

/** Goes through the entries of a block. */
export class NameReader {
  /** Where the entry begins and ends. */
  at = 0;
  end = 0;
  /** Bytes that the name shares with the one before. */
  shared = 0;
  #block: Buffer = Buffer.alloc(0);
  readonly #name = Buffer.alloc(NAME_BYTES_MAX);
  #nameBytes = 0;
  #keyAt = 0;

  open(block: Buffer): void {
    this.#block = block;
    this.end = 0;
  }

  /** Goes to the next entry; false: there is none. */
  next(): boolean {
    const block = this.#block;
    if (this.end >= block.length) return false;
    this.at = this.end;
    this.shared = numberAt(block, this.at);
    const restAt = this.at + lengthOf(this.shared);
    const rest = numberAt(block, restAt);
    const from = restAt + lengthOf(rest);
    this.#keyAt = from + (rest >>> 1);
    // Most are a few bytes: a native copy takes longer to call than to do.
    for (let i = from, to = this.shared; i < this.#keyAt; i++, to++) this.#name[to] = block[i] ?? 0;
    this.#nameBytes = this.shared + (rest >>> 1);
    this.end = this.#keyAt + (rest & 1) * KEY_BYTES;
    return true;
  }

  /** Goes to the entry that begins at `at`. */
  skipTo(at: number): boolean {
    while (this.next()) if (this.at >= at) return true;
    return false;
  }

  /** The name's bytes; valid until the next entry. */
  get name(): Buffer {
    return this.#name.subarray(0, this.#nameBytes);
  }

  get text(): string {
    return this.#name.toString('utf8', 0, this.#nameBytes);
  }

  startsWith(prefix: Buffer): boolean {
    return prefix.length <= this.#nameBytes && this.#name.compare(prefix, 0, prefix.length, 0, prefix.length) === 0;
  }

  /** The key beside the name; null: it is the name's hash. */
  get key(): Buffer | null {
    return this.#keyAt === this.end ? null : this.#block.subarray(this.#keyAt, this.end);
  }

  /** The rest of the block from this entry on, as a block. */
  tail(): Buffer {
    const tail = Buffer.allocUnsafeSlow(ENTRY_BYTES_MAX + this.#block.length - this.end);
    const end = writeEntry(tail, 0, 0, this.name, this.key);
    return tail.subarray(0, end + this.#block.copy(tail, end, this.end));
  }
}

/** Packs names, which come in order, into a block. */
export class NamePacker {
  readonly #bytes: Buffer;
  #length = 0;
  readonly #last = Buffer.alloc(NAME_BYTES_MAX);
  #lastBytes = -1;

  /** `bytesMax`: of the block before the last name is added. */
  constructor(bytesMax: number) {
    this.#bytes = Buffer.allocUnsafeSlow(bytesMax + ENTRY_BYTES_MAX);
  }

  get length(): number {
    return this.#length;
  }

  add(name: Buffer, key: Buffer | null): void {
    const most = this.#length === 0 ? 0 : Math.min(name.length, this.#lastBytes);
    let shared = 0;
    while (shared < most && name[shared] === this.#last[shared]) shared++;
    this.#length = writeEntry(this.#bytes, this.#length, shared, name, key);
    name.copy(this.#last, shared, shared);
    this.#lastBytes = name.length;
  }

  /** Whether this is the name that was added last, to this block or the one before. */
  isLast(name: Buffer): boolean {
    return name.length === this.#lastBytes && this.#last.compare(name, 0, name.length, 0, name.length) === 0;
  }

  /** The block, in memory of its own; the next name begins another one. */
  take(): Buffer {
    const block = copyOf(this.#bytes.subarray(0, this.#length));
    this.#length = 0;
    return block;
  }
}

/** Where a name is in a block, or belongs. */
export interface NamePlace {
  readonly at: number;
  readonly isPresent: boolean;
  /** Bytes that it shares with the name before it, and with the one at `at`. */
  readonly shared: number;
  readonly sharedBehind: number;
}

/**
 * Finds the name without unpacking any: an entry that shares more with the one before it than the wanted name does is
 * on the same side of it, and one that shares less is above it.
 */
export function findName(block: Buffer, name: Buffer): NamePlace {
  let matched = 0;
  for (let at = 0; at < block.length;) {
    const shared = numberAt(block, at);
    if (shared < matched) return { at, isPresent: false, shared: matched, sharedBehind: shared };
    const restAt = at + lengthOf(shared);
    const rest = numberAt(block, restAt);
    const from = restAt + lengthOf(rest);
    const end = from + (rest >>> 1);
    if (shared === matched) {
      let i = from;
      while (i < end && matched < name.length && block[i] === name[matched]) {
        i++;
        matched++;
      }
      if (i === end && matched === name.length) return { at, isPresent: true, shared, sharedBehind: matched };
      if (i < end && (matched === name.length || (block[i] ?? 0) > (name[matched] ?? 0)))
        return { at, isPresent: false, shared, sharedBehind: matched };
    }
    at = end + (rest & 1) * KEY_BYTES;
  }
  return { at: block.length, isPresent: false, shared: matched, sharedBehind: 0 };
}

/** Order of the first name of a block to another one. */
export function compareFirst(block: Buffer, name: Buffer): number {
  const rest = numberAt(block, 1);
  const from = 1 + lengthOf(rest);
  const bytes = Math.min(rest >>> 1, name.length);
  for (let i = 0; i < bytes; i++) {
    const difference = (block[from + i] ?? 0) - (name[i] ?? 0);
    if (difference !== 0) return difference;
  }
  return (rest >>> 1) - name.length;
}

const REPLACEMENT = Buffer.alloc(ENTRY_BYTES_MAX + HEAD_BYTES_MAX);

/**
 * What stands instead of the bytes `from` to `to` of the block when the name, which isn't there, is added; valid until
 * the next call.
 */
export function withName(
  block: Buffer,
  { at, shared, sharedBehind }: NamePlace,
  name: Buffer,
  key: Buffer | null,
): { readonly from: number; readonly to: number; readonly bytes: Buffer } {
  let end = writeEntry(REPLACEMENT, 0, shared, name, key);
  if (at === block.length) return { from: at, to: at, bytes: REPLACEMENT.subarray(0, end) };
  const sharedBefore = numberAt(block, at);
  const restAt = at + lengthOf(sharedBefore);
  const rest = numberAt(block, restAt);
  const from = restAt + lengthOf(rest);
  // The name behind it shares more with it than with the one before.
  const more = sharedBehind - sharedBefore;
  end = writeNumber(REPLACEMENT, end, sharedBehind);
  end = writeNumber(REPLACEMENT, end, rest - 2 * more);
  return { from: at, to: from + more, bytes: REPLACEMENT.subarray(0, end) };
}

/** A buffer of its own, without room. */
export function copyOf(bytes: Buffer): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  bytes.copy(copy);
  return copy;
}
