/**
 * The names of all accepted registers in UTF-8 byte order, in packed memory: what a listing walks.
 *
 * Sorted blocks of a few KiB (name-block.ts), found by halving over their first names. A name leads to its key, which
 * is its hash, and that to all the rest in the key index. There is no way from a key to its name, so registers that go
 * leave their names behind: a reader skips them, and a sweep that every release moves on by a few names takes them out.
 *
 * A block has a little room behind its entries, in steps of one size: most names are added in place, and memory that a
 * grown block leaves fits the next one. Blocks of exactly their size took twice the memory, for what lay between them.
 *
 * Until `seal`, names are gathered; a sort of many puts them in order in a tenth of the time of adding one by one. So
 * that a start takes little more memory than what it loads, they are put among the blocks whenever there are many
 * beside those there. Cost: O(log blocks + entries of a block) to add and to find. Rejected: JavaScript strings in a
 * sorted array (ten times the memory, and their order is UTF-16's).
 */
import { must } from '../../common/domain/assert.ts';
import type { ObjectKey } from '../../common/domain/ring-position.ts';
import {
  compareFirst,
  copyOf,
  ENTRY_BYTES_MAX,
  findName,
  KEY_BYTES,
  NamePacker,
  NameReader,
  withName,
} from './name-block.ts';
import { sortNames } from './name-sort.ts';

/** Above this a block is split. Larger: less memory besides the names, more to move and to look through. */
const BLOCK_BYTES_MAX = 4096;
/** What a block gets at first, so that the next names find room. */
const BLOCK_BYTES_PACKED = 3072;
/** Memory of blocks comes in such steps. */
const ROOM_BYTES = 512;
const ARENA_BYTES = 64 * 1024;
/** Gathered names are put among the blocks when they take so much, and at least this part of what the blocks have. */
const GATHERED_BYTES = 32 * 1024 * 1024;
const GATHERED_PART = 2;
/** A sort addresses 4 GiB. */
const GATHERED_BYTES_MAX = 2 ** 31;
/** At the end those that are fewer than this part are added one by one. */
const ADDED_PART = 4;
const LENGTH_BYTES = 2;

export interface NamedKey {
  readonly name: string;
  readonly key: ObjectKey;
}

export interface NameIndexDeps {
  /** The key that a name usually has: its hash. */
  readonly keyOf: (name: string) => ObjectKey;
  /** Whether the key still has an accepted record. */
  readonly isLive: (key: ObjectKey) => boolean;
}

/** Names before they are in order: (length 2 | name | has key 1 | key 20 ?)* */
interface Gathered {
  arena: Buffer;
  length: number;
  count: number;
}

const nothingGathered = (): Gathered => ({ arena: Buffer.allocUnsafeSlow(ARENA_BYTES), length: 0, count: 0 });

export class NameIndex {
  readonly #deps: NameIndexDeps;
  readonly #reader = new NameReader();
  #gathered: Gathered | null = nothingGathered();
  /** Each begins its memory, which may go on behind it. */
  #blocks: Buffer[] = [];
  #sweptTo = 0;
  #bytes = 0;

  constructor(deps: NameIndexDeps) {
    this.#deps = deps;
  }

  get blocks(): number {
    return this.#blocks.length;
  }

  /** Bytes of the blocks. */
  get bytes(): number {
    return this.#bytes;
  }

  /** The name of a register that had nothing accepted before. `usualKey`: `keyOf` it, if that is at hand. */
  add(name: string, key: ObjectKey, usualKey = this.#deps.keyOf(name)): void {
    const ownKey = usualKey === key ? null : Buffer.from(key, 'hex');
    if (this.#gathered === null) {
      this.#insert(Buffer.from(name), ownKey);
      return;
    }
    gather(this.#gathered, name, ownKey);
    if (this.#gathered.length < Math.min(GATHERED_BYTES_MAX, Math.max(GATHERED_BYTES, this.#bytes / GATHERED_PART)))
      return;
    this.#merge(this.#gathered);
    this.#gathered = nothingGathered();
  }

  /** A block of a stored index, all of it behind those that came before; copies it. */
  loadBlock(block: Buffer): void {
    this.#blocks.push(copyOf(block));
    this.#bytes += block.length;
  }

  /**
   * Hands out blocks with the names behind `after` (null: from the first), until there were `bytesMax` of them. Returns
   * the last name handed out, for the next call; null: that were all. Names of registers that are gone may be among
   * them, and names may come and go between the calls.
   */
  copyFrom(after: Buffer | null, bytesMax: number, emit: (block: Buffer) => void): Buffer | null {
    let index = after === null ? 0 : this.#blockOf(after);
    let bytes = 0;
    for (let isFirst = after !== null; index < this.#blocks.length; index++, isFirst = false) {
      const whole = must(this.#blocks[index], 'block');
      const block = isFirst && after !== null ? this.#behind(whole, after) : whole;
      if (block === null) continue;
      emit(block);
      bytes += block.length;
      if (bytes < bytesMax) continue;
      this.#reader.open(block);
      while (this.#reader.next());
      return copyOf(this.#reader.name);
    }
    return null;
  }

  /** Ends the gathering: puts the names in order. Those whose registers are gone are left out. */
  seal(): void {
    const gathered = must(this.#gathered, 'gathered names');
    this.#gathered = null;
    if (gathered.length * ADDED_PART > this.#bytes) {
      this.#merge(gathered);
      return;
    }
    for (let at = 0; at < gathered.length; at = gatheredEnd(gathered.arena, at)) {
      const name = gatheredName(gathered.arena, at);
      const key = gatheredKey(gathered.arena, at);
      if (this.#isLive(name, key)) this.#insert(name, key);
    }
  }

  /**
   * Looks at the next `count` names, in whole blocks and at most at all once, and takes out those whose registers are
   * gone. Returns how many blocks that were.
   */
  sweep(count: number): number {
    let looks = 0;
    let blocks = 0;
    for (let rest = this.#blocks.length; rest > 0 && looks < count; rest--, blocks++) {
      if (this.#sweptTo >= this.#blocks.length) this.#sweptTo = 0;
      const block = must(this.#blocks[this.#sweptTo], 'block');
      const kept = new NamePacker(block.length);
      let gone = 0;
      this.#reader.open(block);
      for (; this.#reader.next(); looks++) {
        const { name, key } = this.#reader;
        if (this.#isLive(name, key)) kept.add(name, key);
        else gone++;
      }
      if (gone > 0) this.#replace(this.#sweptTo, kept.length > 0 ? [kept.take()] : []);
      if (gone === 0 || kept.length > 0) this.#sweptTo++;
    }
    return blocks;
  }

  /**
   * Calls `visit` for the names from `from` on, or behind it, as long as they begin with `prefix`, until it returns
   * 'stop'. Names of registers that are gone may be among them.
   */
  walk(
    prefix: string,
    from: { readonly name: string; readonly isInclusive: boolean } | null,
    visit: (found: NamedKey) => 'go-on' | 'stop',
  ): 'end' | 'stopped' {
    const prefixBytes = Buffer.from(prefix);
    const fromBytes = from === null ? prefixBytes : Buffer.from(from.name);
    const isFromLater = fromBytes.compare(prefixBytes) > 0;
    const start = isFromLater ? fromBytes : prefixBytes;
    const reader = this.#reader;
    let index = this.#blockOf(start);
    const first = this.#blocks[index];
    if (first === undefined) return 'end';
    const place = findName(first, start);
    reader.open(first);
    let isAt = reader.skipTo(place.at);
    if (isAt && place.isPresent && from?.isInclusive === false && start.equals(fromBytes)) isAt = reader.next();
    let isInside = false;
    for (;;) {
      if (!isAt) {
        const block = this.#blocks[++index];
        if (block === undefined) return 'end';
        reader.open(block);
        reader.next();
      }
      isInside = (isInside && reader.shared >= prefixBytes.length) || reader.startsWith(prefixBytes);
      if (!isInside) return 'end';
      const name = reader.text;
      const key = (reader.key?.toString('hex') as ObjectKey | undefined) ?? this.#deps.keyOf(name);
      if (visit({ name, key }) === 'stop') return 'stopped';
      isAt = reader.next();
    }
  }

  #isLive(name: Buffer, key: Buffer | null): boolean {
    return this.#deps.isLive((key?.toString('hex') as ObjectKey | undefined) ?? this.#deps.keyOf(name.toString()));
  }

  #insert(name: Buffer, key: Buffer | null): void {
    const index = this.#blockOf(name);
    const block = this.#blocks[index];
    if (block === undefined) {
      const only = new NamePacker(0);
      only.add(name, key);
      this.#replace(0, [only.take()]);
      return;
    }
    const place = findName(block, name);
    if (place.isPresent) return;
    const { from, to, bytes } = withName(block, place, name, key);
    const changed = spliced(block, from, to, bytes);
    this.#replace(index, changed.length <= BLOCK_BYTES_MAX ? [changed] : this.#halves(changed));
  }

  /**
   * Puts the gathered names among those of the blocks. Writes all blocks anew, and lets each go as soon as it was read.
   */
  #merge({ arena, length, count }: Gathered): void {
    const starts = new Uint32Array(count);
    for (let at = 0, i = 0; at < length; at = gatheredEnd(arena, at)) starts[i++] = at;
    sortNames(arena, starts);
    const old = this.#blocks.reverse();
    this.#blocks = [];
    this.#bytes = 0;
    const packer = new NamePacker(BLOCK_BYTES_PACKED);
    const flush = (): void => {
      this.#bytes += packer.length;
      this.#blocks.push(packer.take());
    };
    const take = (name: Buffer, key: Buffer | null): void => {
      if (packer.isLast(name)) return;
      packer.add(name, key);
      if (packer.length >= BLOCK_BYTES_PACKED) flush();
    };
    let next = 0;
    let nextName = count === 0 ? null : gatheredName(arena, starts[0] ?? 0);
    const takeNext = (): void => {
      const key = gatheredKey(arena, starts[next] ?? 0);
      if (nextName !== null && this.#isLive(nextName, key)) take(nextName, key);
      next++;
      nextName = next < count ? gatheredName(arena, starts[next] ?? 0) : null;
    };
    for (let block = old.pop(); block !== undefined; block = old.pop()) {
      this.#reader.open(block);
      while (this.#reader.next()) {
        const { name, key } = this.#reader;
        while (nextName !== null && nextName.compare(name) < 0) takeNext();
        take(name, key);
      }
    }
    while (nextName !== null) takeNext();
    if (packer.length > 0) flush();
  }

  /** The last block whose first name isn't above this one; 0: they all are. */
  #blockOf(name: Buffer): number {
    let low = 0;
    let high = this.#blocks.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (compareFirst(must(this.#blocks[middle], 'block'), name) <= 0) low = middle + 1;
      else high = middle;
    }
    return Math.max(0, low - 1);
  }

  /** What the block has behind the name; null: nothing. */
  #behind(block: Buffer, name: Buffer): Buffer | null {
    const { at, isPresent } = findName(block, name);
    this.#reader.open(block);
    const isThere = this.#reader.skipTo(at) && (!isPresent || this.#reader.next());
    return isThere ? this.#reader.tail() : null;
  }

  /** The block in two, cut at the entry in its middle. */
  #halves(block: Buffer): readonly Buffer[] {
    const reader = this.#reader;
    reader.open(block);
    reader.next();
    while (reader.next()) {
      if (reader.at >= block.length / 2 || reader.end === block.length)
        return [copyOf(block.subarray(0, reader.at)), copyOf(reader.tail())];
    }
    return [block];
  }

  #replace(index: number, blocks: readonly Buffer[]): void {
    this.#bytes -= this.#blocks[index]?.length ?? 0;
    for (const block of blocks) this.#bytes += block.length;
    const [only] = blocks;
    if (only !== undefined && blocks.length === 1) this.#blocks[index] = only;
    else this.#blocks.splice(index, 1, ...blocks);
  }
}

/** The block with more bytes in place of `from` to `to`: in the same memory when that has room. */
function spliced(block: Buffer, from: number, to: number, bytes: Buffer): Buffer {
  const length = block.length + bytes.length - (to - from);
  const hasRoom = length <= block.buffer.byteLength;
  const result = hasRoom
    ? Buffer.from(block.buffer, 0, length)
    : Buffer.allocUnsafeSlow(ROOM_BYTES * Math.ceil(length / ROOM_BYTES)).subarray(0, length);
  if (!hasRoom) block.copy(result);
  result.copyWithin(from + bytes.length, to, block.length);
  bytes.copy(result, from);
  return result;
}

function gather(gathered: Gathered, name: string, key: Buffer | null): void {
  const most = gathered.length + LENGTH_BYTES + ENTRY_BYTES_MAX;
  if (most > gathered.arena.length) {
    const grown = Buffer.allocUnsafeSlow(2 * gathered.arena.length);
    gathered.arena.copy(grown, 0, 0, gathered.length);
    gathered.arena = grown;
  }
  const { arena, length: at } = gathered;
  const end = at + LENGTH_BYTES + arena.write(name, at + LENGTH_BYTES);
  arena.writeUInt16BE(end - at - LENGTH_BYTES, at);
  arena[end] = key === null ? 0 : 1;
  gathered.length = end + 1 + (key?.copy(arena, end + 1) ?? 0);
  gathered.count++;
}

function gatheredNameEnd(arena: Buffer, at: number): number {
  return at + LENGTH_BYTES + arena.readUInt16BE(at);
}

function gatheredName(arena: Buffer, at: number): Buffer {
  return arena.subarray(at + LENGTH_BYTES, gatheredNameEnd(arena, at));
}

function gatheredKey(arena: Buffer, at: number): Buffer | null {
  const end = gatheredNameEnd(arena, at);
  return arena[end] === 0 ? null : arena.subarray(end + 1, end + 1 + KEY_BYTES);
}

function gatheredEnd(arena: Buffer, at: number): number {
  const end = gatheredNameEnd(arena, at);
  return end + 1 + (arena[end] ?? 0) * KEY_BYTES;
}
