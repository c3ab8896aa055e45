/**
 * Searches runs without doing I/O. An operation that lacks a block returns `blocked` and leaves a request. The driver
 * supplies the pages and repeats the operation. Supplied pages are retained, so that it progresses without a cache.
 */
import { BlockReader, REMOVED, type ValueSlice } from './block-format.ts';
import { mayContain, selectFilterPage } from './bloom-filter.ts';
import { KeyBuffer, maxKey, NO_BYTES } from './key-buffer.ts';
import type { CursorStep, RowCursor } from './row-cursor.ts';
import type { PageCache } from './page-cache.ts';
import { type Extent, joinPayloads, PAGE_CRC_BYTES } from './page-format.ts';
import { findIntervalAt, findIntervalFrom, type KeyInterval, type Run, type RunFile } from './run.ts';

const READ_AHEAD_GROWTH = 4;
/** A smaller cache would evict the pages of one run while reading ahead in the others. */
const MIN_CACHED_READ_AHEADS = 64;
/** Filters are read in aligned chunks while they fit. Otherwise, after a start, every 2,000 keys would cost a seek. */
const FILTER_CHUNK_PAGES = 64;
const MIN_SPARE_PAGES = 16 * FILTER_CHUNK_PAGES;

export interface PageRequest {
  readonly file: RunFile;
  readonly firstPage: number;
  readonly pageCount: number;
}

export interface PageSource {
  readonly pageBytes: number;
  readonly cache: PageCache | null;
  readonly maxReadAheadPages: number;
}

/** A view of the value, null for a removal marker, or `absent` if older runs decide. */
export type RunLookup = Buffer | null | 'absent' | 'blocked' | 'lost';

type BlockStatus = 'ready' | 'blocked' | 'lost';

/** Shared, because they are used only within one synchronous call. */
const fence = new BlockReader();
const match = new BlockReader();

export class RunReader {
  /** Levels count from 0 for data through the fences to the filter. */
  request: (PageRequest & { readonly level: number }) | null = null;
  /** The block that was found last. */
  bytes = NO_BYTES;
  at = 0;
  isInCache = false;
  readonly #source: PageSource;
  readonly #supplied: ({ readonly file: RunFile; readonly extent: Extent } | undefined)[] = [];
  #readAheadPages = 1;

  constructor(source: PageSource) {
    this.#source = source;
  }

  /** Provides the pages for `request`. */
  supply(extent: Extent): void {
    if (this.request !== null) this.#supplied[this.request.level] = { file: this.request.file, extent };
    this.request = null;
  }

  resetReadAhead(): void {
    this.#readAheadPages = 1;
  }

  /** @param key - Must have its hashes computed. */
  lookUp(run: Run, key: KeyBuffer): RunLookup {
    const file = key.compareBytes(run.start) < 0 ? null : findIntervalAt(run.files, key);
    const result = file === null ? 'absent' : this.#lookUpInFile(file, key);
    return result === 'absent' && findIntervalAt(run.gaps, key) !== null ? 'lost' : result;
  }

  /** Finds the data block for a key below `file.end`. Leaves the end of that block, or of the lost one, in `fence`. */
  findDataBlock(file: RunFile, key: KeyBuffer): BlockStatus {
    let status = this.#findBlock(file, file.fenceLevels, file.rootPage, file.filterPage - file.rootPage);
    if (status === 'lost' || file.fenceLevels === 0) fence.key.set(file.end);
    for (let level = file.fenceLevels - 1; level >= 0 && status === 'ready'; level--) {
      fence.seek(this.bytes, this.at, key);
      if (fence.key.compare(key) === 0) fence.next();
      const { bytes, valueAt } = fence;
      status = this.#findBlock(file, level, bytes.readUInt32LE(valueAt), bytes[valueAt + 4] as number);
    }
    return status;
  }

  #lookUpInFile(file: RunFile, key: KeyBuffer): RunLookup {
    if (file.filterPage < file.pageCount) {
      const page = file.filterPage + selectFilterPage(key.hash, file.pageCount - file.filterPage);
      const filter = this.#findBlock(file, file.fenceLevels + 1, page, 1);
      if (filter === 'blocked') return filter;
      const payloadBytes = this.#source.pageBytes - PAGE_CRC_BYTES;
      if (filter === 'ready' && !mayContain(this.bytes, this.at, payloadBytes, key.secondHash)) return 'absent';
    }
    const status = this.findDataBlock(file, key);
    if (status !== 'ready') return status;
    if (!match.seek(this.bytes, this.at, key) || match.key.compare(key) !== 0) return 'absent';
    return match.valueBytes === REMOVED ? null : match.bytes.subarray(match.valueAt, match.valueAt + match.valueBytes);
  }

  #findBlock(file: RunFile, level: number, page: number, pageCount: number): BlockStatus {
    const supplied = this.#supplied[level];
    if (supplied?.file === file) {
      const { extent } = supplied;
      if (page >= extent.firstPage && page + pageCount <= extent.firstPage + extent.pageCount)
        return this.#takeFromExtent(extent, page, pageCount);
    }
    if (pageCount === 1 ? this.#takePage(file, page) : this.#takePages(file, page, pageCount)) return 'ready';
    this.request = { level, ...this.#planRead(file, page, pageCount) };
    return 'blocked';
  }

  #planRead(file: RunFile, page: number, pageCount: number): PageRequest {
    if (page >= file.filterPage && (this.#source.cache?.spareMetadataPages ?? 0) >= MIN_SPARE_PAGES) {
      const firstPage = page - ((page - file.filterPage) % FILTER_CHUNK_PAGES);
      return { file, firstPage, pageCount: Math.min(FILTER_CHUNK_PAGES, file.pageCount - firstPage) };
    }
    const readAhead = page < file.fencePage ? Math.min(this.#growReadAhead(file, page), file.fencePage - page) : 0;
    return { file, firstPage: page, pageCount: Math.max(pageCount, readAhead) };
  }

  /** Two cached preceding pages suggest that a scan is being continued, so it does not start small again. */
  #growReadAhead(file: RunFile, page: number): number {
    const { cache, maxReadAheadPages: maxPages } = this.#source;
    const canKeep = maxPages > 1 && cache !== null && cache.capacity >= MIN_CACHED_READ_AHEADS * maxPages;
    const isContinued = canKeep && [1, 2].every((back) => page >= back && cache.find(file.number, page - back) !== 0);
    const pages = isContinued ? maxPages : this.#readAheadPages;
    this.#readAheadPages = Math.min(READ_AHEAD_GROWTH * pages, this.#source.maxReadAheadPages);
    return pages;
  }

  #takeFromExtent({ firstPage, bytes, lostPages }: Extent, page: number, pageCount: number): BlockStatus {
    if (lostPages.some((lost) => lost >= page && lost < page + pageCount)) return 'lost';
    const { pageBytes } = this.#source;
    const at = (page - firstPage) * pageBytes;
    if (pageCount === 1) this.#setBlock(bytes, at, false);
    else this.#setBlock(joinPayloads(bytes.subarray(at, at + pageCount * pageBytes), pageBytes), 0, false);
    return 'ready';
  }

  #takePage(file: RunFile, page: number): boolean {
    const { cache } = this.#source;
    if (cache === null) return false;
    const slot = cache.find(file.number, page);
    if (slot !== 0) this.#setBlock(cache.getSlab(slot), cache.getOffset(slot), true);
    return slot !== 0;
  }

  #takePages(file: RunFile, firstPage: number, pageCount: number): boolean {
    const payloads = [];
    for (let i = 0; i < pageCount; i++) {
      if (!this.#takePage(file, firstPage + i)) return false;
      payloads.push(this.bytes.subarray(this.at, this.at + this.#source.pageBytes - PAGE_CRC_BYTES));
    }
    this.#setBlock(Buffer.concat(payloads), 0, false);
    return true;
  }

  #setBlock(bytes: Buffer, at: number, isInCache: boolean): void {
    this.bytes = bytes;
    this.at = at;
    this.isInCache = isInCache;
  }
}

/** Yields the rows of a run, and a gap for each lost block. */
export class RunCursor implements RowCursor {
  readonly #block = new BlockReader();
  readonly key = this.#block.key;
  gap: KeyInterval | null = null;
  readonly reader: RunReader;
  readonly #run: Run;
  readonly #end: KeyBuffer | null;
  /** Where to continue after the current block. */
  readonly #position = new KeyBuffer();
  #isInCache = false;

  constructor(source: PageSource, run: Run, start: Buffer, end: KeyBuffer | null) {
    this.reader = new RunReader(source);
    this.#run = run;
    this.#end = end;
    this.#position.set(run.start.length === 0 ? start : maxKey(start, run.start));
  }

  next(): CursorStep {
    return this.#block.next() ? 'ready' : this.#enterNextBlock();
  }

  seek(key: Buffer): void {
    this.#block.skipRemainingRows();
    this.#position.set(key);
    this.reader.resetReadAhead();
  }

  readValue(target: ValueSlice): void {
    target.bytes = this.#block.bytes;
    target.valueAt = this.#block.valueAt;
    target.valueBytes = this.#block.valueBytes;
  }

  /** Must precede every `await`, during which the cache may reuse the current page. */
  detach(): void {
    if (this.#isInCache) this.#block.detach();
    this.#isInCache = false;
  }

  #enterNextBlock(): CursorStep {
    const { reader } = this;
    const position = this.#position;
    this.#isInCache = false;
    for (let file = this.#findFile(); file !== null; file = this.#findFile()) {
      const status = reader.findDataBlock(file, position);
      if (status === 'blocked') return status;
      this.gap = status === 'lost' ? { start: position.toBuffer(), end: fence.key.toBuffer() } : null;
      if (this.gap !== null) this.key.copyFrom(position);
      const hasRow = this.gap === null && this.#block.seek(reader.bytes, reader.at, position);
      this.#isInCache = hasRow && reader.isInCache;
      position.copyFrom(fence.key);
      if (hasRow || this.gap !== null) return 'ready';
    }
    return 'end';
  }

  #findFile(): RunFile | null {
    const position = this.#position;
    const file = findIntervalFrom(this.#run.files, position);
    if (file !== null && position.compareBytes(file.start) < 0) position.set(file.start);
    return this.#end !== null && position.compare(this.#end) >= 0 ? null : file;
  }
}
