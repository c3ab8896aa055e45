/**
 * Packed in-memory index of the names of all stored objects and tombstones, in UTF-8 byte order. Serves listings.
 *
 * Names are stored in sorted blocks of a few KiB (name-block.ts), located by binary search on their first names. In
 * this file, a "key" is the hash of a name, which identifies the object in the key index. There is no mapping from key
 * to name, so removing a key leaves a stale name. Readers skip stale names, and an incremental sweep deletes them.
 *
 * Blocks are allocated in fixed increments, so most inserts happen in place and freed buffers are reusable. Exact-size
 * blocks doubled memory use through fragmentation.
 *
 * Until `finishLoading` is called, names are buffered and bulk-sorted, which is ten times faster than inserting them
 * individually. The buffer is merged whenever it grows large, to bound memory at startup.
 *
 * Cost: O(log blocks + entries per block) per insert or lookup. A sorted array of strings was rejected because it uses
 * ten times the memory and sorts in UTF-16 order.
 */
import { assertDefined } from '../../common/domain/errors/assert.ts';
import { KEY_BYTES, type ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import {
  compareFirstName,
  copyUnpooled,
  MAX_NAME_ENTRY_BYTES,
  findName,
  NameBlockBuilder,
  NameReader,
  encodeInsertion,
  resizeTrailers,
  setTrailerFlag,
} from './name-block.ts';
import type { NameInterval } from '../register-store.ts';
import { sortNames } from './name-sort.ts';
import { createTrailer, readTrailerKey, TRAILER_BYTES } from './name-trailer.ts';

/** Split threshold. Larger blocks have less memory overhead but slower inserts and lookups. */
const MAX_BLOCK_BYTES = 4096;
/** Fill target for bulk-built blocks, leaving space for inserts. */
const BLOCK_FILL_BYTES = 3072;
/** Block buffers grow in multiples of this size. */
const ALLOCATION_STEP_BYTES = 512;
const ARENA_BYTES = 64 * 1024;
/** Pending names are merged once they reach both MIN_MERGE_BYTES and the index size divided by MERGE_DIVISOR. */
const MIN_MERGE_BYTES = 32 * 1024 * 1024;
const MERGE_DIVISOR = 2;
/** The sort uses 32-bit offsets. */
const MAX_PENDING_BYTES = 2 ** 31;
/** Pending names totaling at most a quarter of the index size are inserted one by one instead of being merged. */
const INSERT_DIVISOR = 4;
const LENGTH_BYTES = 2;

export interface NamedKey {
  readonly name: string;
  readonly key: ObjectKey;
}

export interface NameIndexDeps {
  readonly hashName: (name: string) => ObjectKey;
  /** Returns whether the key still has an accepted record. */
  readonly isLive: (key: ObjectKey) => boolean;
  /** See `KeyIndex.fillTrailer`. */
  readonly fillTrailer?: (trailer: Buffer) => void;
}

/** Unsorted names. Each entry is: name length (2 bytes), name, trailer flag (1 byte), optional trailer. */
interface PendingNames {
  arena: Buffer;
  length: number;
  count: number;
}

const createPendingNames = (): PendingNames => ({ arena: Buffer.allocUnsafeSlow(ARENA_BYTES), length: 0, count: 0 });

export class NameIndex {
  readonly #deps: NameIndexDeps;
  readonly #reader = new NameReader();
  #pending: PendingNames | null = createPendingNames();
  /** Each block starts at offset 0 of its ArrayBuffer, which may have spare capacity. */
  #blocks: Buffer[] = [];
  #sweepCursor = 0;
  #bytes = 0;
  /** The first name that may have an evictable trailer, or null if none does. */
  #evictionCursor: string | null = '';

  constructor(deps: NameIndexDeps) {
    this.#deps = deps;
  }

  get blocks(): number {
    return this.#blocks.length;
  }

  get bytes(): number {
    return this.#bytes + (this.#pending?.length ?? 0);
  }

  /**
   * Adds a name, or replaces its entry. It gets a trailer only if the key differs from `nameHash`, which callers may
   * pass to avoid rehashing.
   */
  add(name: string, key: ObjectKey, nameHash: ObjectKey = this.#deps.hashName(name)): void {
    this.#add(name, nameHash === key ? null : createTrailer(key));
  }

  /** Like `add`, but always with a trailer. */
  addDeleted(name: string, key: ObjectKey): void {
    this.#evictionCursor = '';
    this.#add(name, createTrailer(key));
  }

  /**
   * Removes the trailers of one block, except those whose key cannot be derived from the name.
   *
   * @returns False if no block is left, or during bulk loading.
   */
  evictTrailers(): boolean {
    if (this.#evictionCursor === null || this.#pending !== null) return false;
    const index = this.#findBlock(Buffer.from(this.#evictionCursor));
    const [block, nextBlock = Buffer.alloc(0)] = this.#blocks.slice(index, index + 2);
    if (block === undefined) return false;
    const reader = this.#reader;
    const builder = new NameBlockBuilder(block.length);
    for (reader.open(block); reader.next();) {
      const { name, trailer } = reader;
      const needsTrailer = trailer !== null && readTrailerKey(trailer) !== this.#deps.hashName(reader.text);
      builder.add(name, needsTrailer ? trailer : null);
    }
    if (builder.length < block.length) this.#replace(index, [builder.take()]);
    reader.open(nextBlock);
    this.#evictionCursor = reader.next() ? reader.text : null;
    return true;
  }

  #add(name: string, trailer: Buffer | null): void {
    if (this.#pending === null) {
      if (trailer !== null) this.#deps.fillTrailer?.(trailer);
      this.#insert(Buffer.from(name), trailer);
      return;
    }
    // The trailer stays unknown, because the sort does not preserve the order of a name's entries.
    appendPending(this.#pending, name, trailer);
    if (this.#pending.length < Math.min(MAX_PENDING_BYTES, Math.max(MIN_MERGE_BYTES, this.#bytes / MERGE_DIVISOR)))
      return;
    this.#merge(this.#pending);
    this.#pending = createPendingNames();
  }

  /** Appends a copy of a checkpoint block. Blocks must be loaded in order. */
  loadBlock(block: Buffer): void {
    this.#replace(this.#blocks.length, [resizeTrailers(block, KEY_BYTES, TRAILER_BYTES)]);
  }

  /**
   * Emits blocks with the names after `after` (null for all), stopping after about `maxBytes`. Stale names may be
   * included, and the index may change between calls.
   *
   * @returns The cursor for the next call, or null at the end.
   */
  exportBlocks(after: Buffer | null, maxBytes: number, emit: (block: Buffer) => void): Buffer | null {
    let index = after === null ? 0 : this.#findBlock(after);
    let bytes = 0;
    for (let isFirst = after !== null; index < this.#blocks.length; index++, isFirst = false) {
      const fullBlock = assertDefined(this.#blocks[index], 'block');
      const block = isFirst && after !== null ? this.#sliceAfter(fullBlock, after) : fullBlock;
      if (block === null) continue;
      emit(resizeTrailers(block, TRAILER_BYTES, KEY_BYTES));
      bytes += block.length;
      if (bytes < maxBytes) continue;
      this.#reader.open(block);
      while (this.#reader.next());
      return copyUnpooled(this.#reader.name);
    }
    return null;
  }

  /** Ends bulk loading and indexes the pending names, skipping stale ones. */
  finishLoading(): void {
    const pending = assertDefined(this.#pending, 'pending names');
    this.#pending = null;
    if (pending.length * INSERT_DIVISOR > this.#bytes) {
      this.#merge(pending);
      return;
    }
    for (let offset = 0; offset < pending.length; offset = pendingEntryEnd(pending.arena, offset)) {
      const name = readPendingName(pending.arena, offset);
      const trailer = readPendingTrailer(pending.arena, offset);
      if (this.#isLive(name, trailer)) this.#insert(name, trailer);
    }
  }

  /**
   * Checks about `count` names and removes stale ones. Processes whole blocks, each at most once per call.
   *
   * @returns The number of blocks processed.
   */
  sweep(count: number): number {
    let checkedNames = 0;
    let blocks = 0;
    for (
      let remainingBlocks = this.#blocks.length;
      remainingBlocks > 0 && checkedNames < count;
      remainingBlocks--, blocks++
    ) {
      if (this.#sweepCursor >= this.#blocks.length) this.#sweepCursor = 0;
      const block = assertDefined(this.#blocks[this.#sweepCursor], 'block');
      const builder = new NameBlockBuilder(block.length);
      let staleNames = 0;
      this.#reader.open(block);
      for (; this.#reader.next(); checkedNames++) {
        const { name, trailer } = this.#reader;
        if (this.#isLive(name, trailer)) builder.add(name, trailer);
        else staleNames++;
      }
      if (staleNames > 0) this.#replace(this.#sweepCursor, builder.length > 0 ? [builder.take()] : []);
      if (staleNames === 0 || builder.length > 0) this.#sweepCursor++;
    }
    return blocks;
  }

  /**
   * Visits the names that start with `prefix`, beginning at `from`, until `visit` returns 'stop'. Stale names may be
   * included.
   */
  scan(
    prefix: string,
    from: { readonly name: string; readonly isInclusive: boolean } | null,
    visit: (entry: NamedKey) => 'continue' | 'stop',
  ): 'end' | 'stopped' {
    const stoppedAt = this.walk({ prefix, from, until: null }, (reader) => visit(this.decode(reader)) === 'continue');
    return stoppedAt === null ? 'end' : 'stopped';
  }

  /**
   * Moves a reader over the names of the interval, including stale ones, for as long as `visit` returns true. Deletes
   * each block in which `visit` has marked every name as stale.
   *
   * @returns The name at which it stopped, or null at the end of the interval.
   */
  walk(interval: NameInterval, visit: (reader: NameReader) => boolean): string | null {
    const { start, end } = toByteBounds(interval);
    const reader = this.#reader;
    const firstIndex = this.#findBlock(start);
    const lastIndex = Math.min(this.#findBlock(end), this.#blocks.length - 1);
    let stoppedAt: string | null = null;
    let index = firstIndex;
    let keptEnd = firstIndex;
    for (; index <= lastIndex && stoppedAt === null; index++) {
      const block = assertDefined(this.#blocks[index], 'block');
      const endOffset = index === lastIndex ? findName(block, end).offset : block.length;
      reader.open(block);
      let hasEntry = reader.skipTo(index === firstIndex ? findName(block, start).offset : 0);
      while (hasEntry && reader.start < endOffset && visit(reader)) hasEntry = reader.next();
      if (hasEntry && reader.start < endOffset) stoppedAt = reader.text;
      if (reader.isBlockStale) this.#bytes -= block.length;
      else this.#blocks[keptEnd++] = block;
    }
    if (keptEnd < index) this.#blocks.splice(keptEnd, index - keptEnd);
    return stoppedAt;
  }

  decode({ text: name, trailer }: NameReader): NamedKey {
    return { name, key: trailer === null ? this.#deps.hashName(name) : readTrailerKey(trailer) };
  }

  #isLive(name: Buffer, trailer: Buffer | null): boolean {
    return this.#deps.isLive(trailer === null ? this.#deps.hashName(name.toString()) : readTrailerKey(trailer));
  }

  #insert(name: Buffer, trailer: Buffer | null): void {
    const index = this.#findBlock(name);
    const block = this.#blocks[index];
    if (block === undefined) {
      const single = new NameBlockBuilder(0);
      single.add(name, trailer);
      this.#replace(0, [single.take()]);
      return;
    }
    const updatedBlock = insertName(block, name, trailer);
    if (updatedBlock === block) return;
    this.#replace(index, updatedBlock.length <= MAX_BLOCK_BYTES ? [updatedBlock] : this.#split(updatedBlock));
  }

  /** Merges pending names into the index. Rebuilds all blocks, releasing each old one as soon as it has been read. */
  #merge({ arena, length, count }: PendingNames): void {
    const starts = new Uint32Array(count);
    for (let offset = 0, i = 0; offset < length; offset = pendingEntryEnd(arena, offset)) starts[i++] = offset;
    sortNames(arena, starts);
    const oldBlocks = this.#blocks.reverse();
    this.#blocks = [];
    this.#bytes = 0;
    const builder = new NameBlockBuilder(BLOCK_FILL_BYTES);
    const flush = (): void => {
      this.#bytes += builder.length;
      this.#blocks.push(builder.take());
    };
    const appendName = (name: Buffer, trailer: Buffer | null): void => {
      if (!builder.isLastAdded(name)) {
        if (builder.length >= BLOCK_FILL_BYTES) flush();
        builder.add(name, trailer);
      } else if (trailer !== null) builder.setLastTrailer(trailer);
    };
    let next = 0;
    let nextName = count === 0 ? null : readPendingName(arena, starts[0] ?? 0);
    const appendNextPending = (): void => {
      const trailer = readPendingTrailer(arena, starts[next] ?? 0);
      if (nextName !== null && this.#isLive(nextName, trailer)) appendName(nextName, trailer);
      next++;
      nextName = next < count ? readPendingName(arena, starts[next] ?? 0) : null;
    };
    for (let block = oldBlocks.pop(); block !== undefined; block = oldBlocks.pop()) {
      this.#reader.open(block);
      while (this.#reader.next()) {
        const { name, trailer } = this.#reader;
        while (nextName !== null && nextName.compare(name) < 0) appendNextPending();
        appendName(name, trailer);
      }
    }
    while (nextName !== null) appendNextPending();
    if (builder.length > 0) flush();
  }

  /** Returns the index of the last block whose first name is at or before `name`, or 0 if there is none. */
  #findBlock(name: Buffer): number {
    let low = 0;
    let high = this.#blocks.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (compareFirstName(assertDefined(this.#blocks[middle], 'block'), name) <= 0) low = middle + 1;
      else high = middle;
    }
    return Math.max(0, low - 1);
  }

  /** Returns a block with the entries after `name`, or null if there are none. */
  #sliceAfter(block: Buffer, name: Buffer): Buffer | null {
    const { offset, isPresent } = findName(block, name);
    this.#reader.open(block);
    const hasEntry = this.#reader.skipTo(offset) && (!isPresent || this.#reader.next());
    return hasEntry ? this.#reader.tail() : null;
  }

  /** Splits a block at the entry nearest its midpoint. */
  #split(block: Buffer): readonly Buffer[] {
    const reader = this.#reader;
    reader.open(block);
    reader.next();
    while (reader.next()) {
      if (reader.start >= block.length / 2 || reader.end === block.length)
        return [copyUnpooled(block.subarray(0, reader.start)), copyUnpooled(reader.tail())];
    }
    return [block];
  }

  #replace(index: number, blocks: readonly Buffer[]): void {
    this.#bytes -= this.#blocks[index]?.length ?? 0;
    for (const block of blocks) this.#bytes += block.length;
    const [single] = blocks;
    if (single !== undefined && blocks.length === 1) this.#blocks[index] = single;
    else this.#blocks.splice(index, 1, ...blocks);
  }
}

/** Returns the interval as [start, end). Appending NUL gives the next possible name, and UTF-8 has no byte 0xff. */
function toByteBounds({ prefix, from, until }: NameInterval): { readonly start: Buffer; readonly end: Buffer } {
  const prefixEnd = Buffer.from(`${prefix}\0`);
  prefixEnd[prefixEnd.length - 1] = 0xff;
  const prefixStart = prefixEnd.subarray(0, -1);
  const start = from === null ? prefixStart : Buffer.from(from.isInclusive ? from.name : `${from.name}\0`);
  const end = until === null ? prefixEnd : Buffer.from(`${until}\0`);
  return {
    start: start.compare(prefixStart) > 0 ? start : prefixStart,
    end: end.compare(prefixEnd) < 0 ? end : prefixEnd,
  };
}

/** Inserts the name, or replaces its trailer if it is present. Returns `block` itself if nothing has changed. */
function insertName(block: Buffer, name: Buffer, trailer: Buffer | null): Buffer {
  const position = findName(block, name);
  if (!position.isPresent) {
    const { from, to, bytes } = encodeInsertion(block, position, name, trailer);
    return splice(block, from, to, bytes);
  }
  const { from, to } = setTrailerFlag(block, position.offset, trailer !== null);
  return trailer === null && from === to ? block : splice(block, from, to, trailer ?? Buffer.alloc(0));
}

/** Replaces bytes [from, to), in place if the buffer has capacity and would not be left with much unused. */
function splice(block: Buffer, from: number, to: number, bytes: Buffer): Buffer {
  const length = block.length + bytes.length - (to - from);
  const spareBytes = block.buffer.byteLength - length;
  const isInPlace = spareBytes >= 0 && spareBytes < 2 * ALLOCATION_STEP_BYTES;
  const result = isInPlace
    ? Buffer.from(block.buffer, 0, length)
    : Buffer.allocUnsafeSlow(ALLOCATION_STEP_BYTES * Math.ceil(length / ALLOCATION_STEP_BYTES)).subarray(0, length);
  if (!isInPlace) block.copy(result, 0, 0, from);
  block.copy(result, from + bytes.length, to);
  bytes.copy(result, from);
  return result;
}

function appendPending(pending: PendingNames, name: string, trailer: Buffer | null): void {
  const requiredBytes = pending.length + LENGTH_BYTES + MAX_NAME_ENTRY_BYTES;
  if (requiredBytes > pending.arena.length) {
    const grown = Buffer.allocUnsafeSlow(2 * pending.arena.length);
    pending.arena.copy(grown, 0, 0, pending.length);
    pending.arena = grown;
  }
  const { arena, length: offset } = pending;
  const end = offset + LENGTH_BYTES + arena.write(name, offset + LENGTH_BYTES);
  arena.writeUInt16BE(end - offset - LENGTH_BYTES, offset);
  arena[end] = trailer === null ? 0 : 1;
  pending.length = end + 1 + (trailer?.copy(arena, end + 1) ?? 0);
  pending.count++;
}

function pendingNameEnd(arena: Buffer, offset: number): number {
  return offset + LENGTH_BYTES + arena.readUInt16BE(offset);
}

function readPendingName(arena: Buffer, offset: number): Buffer {
  return arena.subarray(offset + LENGTH_BYTES, pendingNameEnd(arena, offset));
}

function readPendingTrailer(arena: Buffer, offset: number): Buffer | null {
  const end = pendingNameEnd(arena, offset);
  return arena[end] === 0 ? null : arena.subarray(end + 1, end + 1 + TRAILER_BYTES);
}

function pendingEntryEnd(arena: Buffer, offset: number): number {
  const end = pendingNameEnd(arena, offset);
  return end + 1 + (arena[end] ?? 0) * TRAILER_BYTES;
}
