/**
 * Lays out the pages of a file, without I/O. The fences of a run file form a tree of blocks. A fence's key is the
 * exclusive upper bound of its child, and its value is the child's first page u32le and page count u8.
 */
import { BlockBuilder, type ValueSlice } from './block-format.ts';
import { FilterBuilder } from './bloom-filter.ts';
import { KeyBuffer, NO_BYTES } from './key-buffer.ts';
import type { Extent, PageCodec } from './page-format.ts';
import type { RunFile } from './run.ts';

const FENCE_VALUE_BYTES = 5;
const BLOCKS_PER_STEP = 128;

/** The pages of a new file that have not been written yet. */
export class PageBuffer {
  readonly codec: PageCodec;
  /** Includes the pages that were taken. */
  pageCount = 0;
  pendingPages = 0;
  #bytes = NO_BYTES;

  constructor(codec: PageCodec) {
    this.codec = codec;
  }

  /** Pads `content` to whole pages. */
  append(content: Buffer): void {
    const pages = this.codec.countPages(content.length);
    const at = this.pendingPages * this.codec.pageBytes;
    const end = at + pages * this.codec.pageBytes;
    if (end > this.#bytes.length) this.#bytes = Buffer.concat([this.#bytes], Math.max(end, 2 * at));
    this.codec.encode(content, this.pageCount, this.#bytes.subarray(at));
    this.pageCount += pages;
    this.pendingPages += pages;
  }

  /** Returns the pending pages, valid until the next `append`. */
  take(): Extent {
    const pageCount = this.pendingPages;
    const bytes = this.#bytes.subarray(0, pageCount * this.codec.pageBytes);
    this.pendingPages = 0;
    return { firstPage: this.pageCount - pageCount, pageCount, bytes, lostPages: [] };
  }
}

/** Appends the blocks of one level to the file, and collects their fences in the blocks of the next. */
class LevelBuilder {
  childCount = 0;
  readonly #pages: PageBuffer;
  readonly #block: BlockBuilder;
  readonly #blocks: { readonly content: Buffer; readonly end: Buffer }[] = [];
  readonly #key = new KeyBuffer();
  readonly #value = { bytes: Buffer.alloc(FENCE_VALUE_BYTES), valueAt: 0, valueBytes: FENCE_VALUE_BYTES };

  constructor(pages: PageBuffer) {
    this.#pages = pages;
    // With two fences per block, each level is smaller than the one below it, however long the keys are.
    this.#block = new BlockBuilder(pages.codec.payloadBytes, 2);
  }

  appendChild(content: Buffer, end: Buffer, endBytes = end.length): void {
    this.#value.bytes.writeUInt32LE(this.#pages.pageCount);
    this.#value.bytes.writeUInt8(this.#pages.codec.countPages(content.length), 4);
    this.#pages.append(content);
    this.childCount++;
    while (!this.#block.add(this.#key.set(end, endBytes), this.#value)) this.#finishBlock();
  }

  /** Appends the collected fences, and returns the next level. */
  *finish(): Generator<void, LevelBuilder> {
    this.#finishBlock();
    const parent = new LevelBuilder(this.#pages);
    for (const { content, end } of this.#blocks) {
      parent.appendChild(content, end);
      if (parent.childCount % BLOCKS_PER_STEP === 0) yield;
    }
    return parent;
  }

  #finishBlock(): void {
    this.#blocks.push({ content: Buffer.from(this.#block.finish()), end: this.#block.lastKey.toBuffer() });
  }
}

export class RunFileBuilder {
  rowCount = 0;
  /** The end of the data pages, once it is known. */
  fencePage = Infinity;
  readonly #pages: PageBuffer;
  readonly #block: BlockBuilder;
  readonly #dataLevel: LevelBuilder;
  readonly #filter: FilterBuilder | null;
  #start = NO_BYTES;

  constructor(pages: PageBuffer, hasFilter: boolean) {
    this.#pages = pages;
    this.#block = new BlockBuilder(pages.codec.payloadBytes, 1);
    this.#dataLevel = new LevelBuilder(pages);
    this.#filter = hasFilter ? new FilterBuilder() : null;
  }

  /** @param key - Must be above all earlier keys, and have its hashes computed. */
  add(key: KeyBuffer, value: ValueSlice): void {
    if (this.rowCount++ === 0) this.#start = key.toBuffer();
    this.#filter?.add(key.hash, key.secondHash);
    while (!this.#block.add(key, value)) {
      const separatorBytes = key.countSharedBytes(this.#block.lastKey) + 1;
      this.#dataLevel.appendChild(this.#block.finish(), key.bytes, separatorBytes);
    }
  }

  /** Appends the rest of a file that has at least one row. Yields between batches of work. */
  *finish(number: number): Generator<void, RunFile> {
    const pages = this.#pages;
    const end = this.#block.lastKey.toSuccessor();
    this.#dataLevel.appendChild(this.#block.finish(), end);
    const fencePage = (this.fencePage = pages.pageCount);
    let rootPage = 0;
    let fenceLevels = 0;
    for (let level = this.#dataLevel; level.childCount > 1; fenceLevels++) {
      rootPage = pages.pageCount;
      level = yield* level.finish();
    }
    const filterPage = pages.pageCount;
    if (this.#filter !== null) pages.append(yield* this.#filter.finish(pages.codec.payloadBytes));
    return {
      number,
      pageCount: pages.pageCount,
      filterPage,
      fencePage,
      rootPage,
      fenceLevels,
      start: this.#start,
      end,
    };
  }
}
