/** One table: its memtables, its runs, and the drivers of lookups and scans. */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { yieldIfDue } from '../../common/pacing/time-slice.ts';
import { MAX_FIELD_BYTES, REMOVED } from './block-format.ts';
import { KeyBuffer, minKey, NO_BYTES } from './key-buffer.ts';
import { Memtable } from './memtable.ts';
import { MergedCursor, type RowSink } from './merged-cursor.ts';
import { type PageSource, type RunLookup, RunReader } from './run-reader.ts';
import type { Run } from './run.ts';
import { awaitAll, BATCH_PAGES, type TableDirectory } from './table-directory.ts';
import type { BlockingRead, Row, RowVisitor, ScanOptions, ScanOutcome, Table } from './table-types.ts';
import type { ReadPurpose, TwinReader } from './twin-reader.ts';

const QUERY_READ_AHEAD_PAGES = 32;

function createDamageError(): DhtError {
  return new DhtError('DHT_ERR_DATA_DAMAGED', 'both copies of an index block are damaged');
}

function createSink(visit: RowVisitor, end: Buffer | null, onGap?: ScanOptions['onGap']): RowSink {
  return {
    onRow: (row) => row.valueBytes === REMOVED || visit(row),
    onGap: (gap) => {
      if (onGap === undefined) throw createDamageError();
      onGap(gap.start, minKey(gap.end, end));
    },
  };
}

function copyResult(result: RunLookup): Buffer | null {
  if (result === 'absent' || result === null) return null;
  if (typeof result === 'string') throw createDamageError();
  return Buffer.from(result);
}

export class LsmTable implements Table {
  readonly hasFilter: boolean;
  active = new Memtable();
  /** Newest first, starting with `active`. */
  memtables: readonly Memtable[] = [this.active];
  /** Newest first. */
  runs: readonly Run[] = [];
  readonly #directory: TableDirectory;
  readonly #twins: TwinReader;
  readonly #key = new KeyBuffer();
  readonly #cachedReader: RunReader;
  readonly #readsInFlight = new Set<Promise<unknown>>();

  constructor(directory: TableDirectory, twins: TwinReader, hasFilter: boolean) {
    this.#directory = directory;
    this.#twins = twins;
    this.hasFilter = hasFilter;
    this.#cachedReader = new RunReader(this.createSource(1));
  }

  put(key: Buffer, keyBytes: number, value: Buffer, valueBytes: number): void {
    if (keyBytes > MAX_FIELD_BYTES || valueBytes > MAX_FIELD_BYTES) throw new RangeError('The row is too large');
    this.active.put(this.#hashKey(key, keyBytes), value, valueBytes);
  }

  remove(key: Buffer, keyBytes: number): void {
    this.put(key, keyBytes, NO_BYTES, REMOVED);
  }

  isModified(key: Buffer, keyBytes: number): boolean {
    return this.active.find(this.#hashKey(key, keyBytes)) !== 0;
  }

  getFromMemtables(key: Buffer, keyBytes: number): Buffer | null {
    const result = this.#lookUpInMemtables(this.#hashKey(key, keyBytes));
    return result === 'absent' ? null : result;
  }

  get(key: Buffer, keyBytes: number): Buffer | null | Promise<Buffer | null> {
    const hashed = this.#hashKey(key, keyBytes);
    let result: RunLookup = this.#lookUpInMemtables(hashed);
    let searched = 0;
    while (result === 'absent' && searched < this.runs.length)
      result = this.#cachedReader.lookUp(this.runs[searched++] as Run, hashed);
    if (typeof result !== 'string') return result;
    if (result === 'absent') return null;
    return this.#track(this.#load(this.#hashKey(key, keyBytes, new KeyBuffer()), this.runs.slice(searched - 1)));
  }

  async scan(start: Buffer, end: Buffer | null, visit: RowVisitor, options: ScanOptions = {}): Promise<ScanOutcome> {
    const purpose = options.bypassesCache === true ? 'bulk' : 'query';
    const source = this.createSource(purpose === 'bulk' ? BATCH_PAGES : QUERY_READ_AHEAD_PAGES);
    const limit = end === null ? null : Buffer.from(end);
    const sink = createSink(visit, limit, options.onGap);
    for (let from = Buffer.from(start) as Buffer; ;) {
      const cursor = new MergedCursor(source, this, from, limit);
      let outcome = cursor.advance(sink);
      if (outcome === 'paused') outcome = await this.#track(this.#continueScan(cursor, sink, purpose));
      if (outcome !== 'paused') return outcome;
      from = cursor.key.toSuccessor();
    }
  }

  peek(key: Buffer, read: BlockingRead): Buffer | null {
    const hashed = this.#hashKey(key, key.length);
    const reader = new RunReader({ ...this.createSource(1), cache: null });
    let result: RunLookup = this.#lookUpInMemtables(hashed);
    for (const run of this.runs) {
      if (result !== 'absent') break;
      while ((result = reader.lookUp(run, hashed)) === 'blocked') this.#twins.serveBlocking(reader, read);
    }
    return copyResult(result);
  }

  peekRange(start: Buffer, end: Buffer | null, visit: (row: Row) => boolean, read: BlockingRead): ScanOutcome {
    const cursor = new MergedCursor({ ...this.createSource(1), cache: null }, this, start, end);
    for (const sink = createSink(visit, end); ;) {
      const outcome = cursor.advance(sink);
      if (outcome !== 'paused') return outcome;
      for (const reader of cursor.suspend()) this.#twins.serveBlocking(reader, read);
    }
  }

  freeze(): void {
    if (this.active.rowCount === 0) return;
    this.active = this.active.successor = new Memtable();
    this.memtables = [this.active, ...this.memtables];
  }

  /** Resolves when no lookup or scan uses runs that were replaced before the call. */
  async waitForReaders(): Promise<void> {
    await Promise.allSettled(this.#readsInFlight);
  }

  createSource(maxReadAheadPages: number): PageSource {
    return { pageBytes: this.#directory.options.blockBytes, cache: this.#directory.cache, maxReadAheadPages };
  }

  /** Loads the pages that a paused cursor needs, or else yields to the event loop if that is due. */
  async resume(cursor: MergedCursor, purpose: ReadPurpose): Promise<void> {
    const readers = cursor.suspend();
    if (readers.length === 0) await yieldIfDue(this.#directory.deps.clock);
    else await awaitAll(readers.map((reader) => this.#twins.serve(reader, purpose)));
    this.#directory.assertOpen();
  }

  #hashKey(key: Buffer, keyBytes: number, target = this.#key): KeyBuffer {
    return target.set(key, keyBytes).computeHashes(this.#directory.hashSeed);
  }

  #lookUpInMemtables(key: KeyBuffer): Buffer | null | 'absent' {
    for (const memtable of this.memtables) {
      const node = memtable.find(key);
      if (node !== 0) return memtable.getValue(node);
    }
    return 'absent';
  }

  #track<T>(read: Promise<T>): Promise<T> {
    const forget = (): boolean => this.#readsInFlight.delete(read);
    this.#readsInFlight.add(read);
    read.then(forget, forget);
    return read;
  }

  async #load(key: KeyBuffer, runs: readonly Run[]): Promise<Buffer | null> {
    const reader = new RunReader(this.createSource(1));
    let memtable: Memtable | null = this.active;
    let result: RunLookup = 'absent';
    for (const run of runs) {
      while ((result = reader.lookUp(run, key)) === 'blocked') await this.#twins.serve(reader, 'query');
      if (result !== 'absent') break;
    }
    // The chain has every change since the call, including those that have been flushed meanwhile.
    for (; memtable !== null; memtable = memtable.successor) {
      const node = memtable.find(key);
      if (node !== 0) result = memtable.getValue(node);
    }
    return copyResult(result);
  }

  /** Returns `paused` to continue on newer runs, so that a long scan retains neither old files nor memtables. */
  async #continueScan(cursor: MergedCursor, sink: RowSink, purpose: ReadPurpose): Promise<ScanOutcome | 'paused'> {
    for (const { runs } = this; ;) {
      await this.resume(cursor, purpose);
      const outcome = cursor.advance(sink);
      if (outcome !== 'paused' || (runs !== this.runs && cursor.hasKey && !cursor.isInGap)) return outcome;
    }
  }
}
