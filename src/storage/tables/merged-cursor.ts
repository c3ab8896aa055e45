/** Merges memtables and runs into one ordered sequence, in which the newest row of each key wins. Does no I/O. */
import { KeyBuffer, NO_BYTES } from './key-buffer.ts';
import { type Memtable, MemtableCursor } from './memtable.ts';
import type { CursorStep, RowCursor } from './row-cursor.ts';
import { type PageSource, RunCursor, type RunReader } from './run-reader.ts';
import { clipGaps, type KeyInterval, type Run } from './run.ts';
import type { Row, RowVisitor } from './table-types.ts';

/** Work is measured in key bytes, plus a constant for each row. A batch takes about a millisecond. */
const ROW_WORK = 128;
const SEEK_WORK = 512;
const BATCH_WORK = 256 * 1024;

/** Both lists have the newest first. */
export interface RowSources {
  readonly memtables: readonly Memtable[];
  readonly runs: readonly Run[];
}

export interface RowSink {
  /** Also receives removal markers. See `RowVisitor`. */
  onRow: RowVisitor;
  /** Precedes the rows inside the gap, all of which are newer than what was lost. */
  onGap(gap: KeyInterval): void;
}

interface Input {
  readonly cursor: RowCursor;
  readonly key: KeyBuffer;
  readonly age: number;
}

/** Yields the gaps that earlier merges have recorded in a run. */
class GapCursor implements RowCursor {
  readonly key = new KeyBuffer();
  gap: KeyInterval | null = null;
  #gaps: KeyInterval[];

  constructor(gaps: KeyInterval[]) {
    this.#gaps = gaps;
  }

  next(): CursorStep {
    this.gap = this.#gaps.shift() ?? null;
    if (this.gap === null) return 'end';
    this.key.set(this.gap.start);
    return 'ready';
  }

  seek(key: Buffer): void {
    this.#gaps = clipGaps(this.gap === null ? this.#gaps : [this.gap, ...this.#gaps], key, null);
  }
}

function precedes(a: Input, b: Input): boolean {
  const order = a.key.compare(b.key);
  if (order !== 0) return order < 0;
  const isGap = a.cursor.gap !== null;
  return isGap === (b.cursor.gap !== null) ? a.age < b.age : isGap;
}

export class MergedCursor {
  /** The last key that was passed, if `hasKey`. */
  readonly key = new KeyBuffer();
  hasKey = false;
  readonly #row: Row = { key: NO_BYTES, keyBytes: 0, bytes: NO_BYTES, valueAt: 0, valueBytes: 0 };
  readonly #end: KeyBuffer | null;
  readonly #runCursors: RunCursor[] = [];
  #unpositioned: Input[] = [];
  #heap: Input[] = [];
  #isTopConsumed = false;
  #openGaps: { readonly end: Buffer; readonly age: number }[] = [];

  constructor(source: PageSource, { memtables, runs }: RowSources, start: Buffer, end: Buffer | null) {
    this.#end = end === null ? null : new KeyBuffer().set(end);
    for (const memtable of memtables) if (memtable.rowCount > 0) this.#addInput(new MemtableCursor(memtable, start));
    for (const run of runs) {
      const cursor = new RunCursor(source, run, start, this.#end);
      this.#runCursors.push(cursor);
      this.#addInput(cursor);
      if (run.gaps.length > 0) this.#addInput(new GapCursor(clipGaps(run.gaps, start, end)));
    }
  }

  get isInGap(): boolean {
    return this.#openGaps.length > 0;
  }

  /** Passes one batch to the sink. After `paused`, the caller must serve the readers that `suspend` returns. */
  advance(sink: RowSink): 'end' | 'stopped' | 'paused' {
    for (let work = 0; work < BATCH_WORK; work += ROW_WORK + this.key.length) {
      if (this.#isTopConsumed && !this.#advanceTop()) break;
      this.#isTopConsumed = false;
      work += SEEK_WORK * this.#unpositioned.length;
      if (!this.#positionInputs()) break;
      const top = this.#heap[0];
      if (top === undefined || (this.#end !== null && top.key.compare(this.#end) >= 0)) return 'end';
      this.#isTopConsumed = true;
      if (!this.#consume(top, sink)) return 'stopped';
    }
    return 'paused';
  }

  /** Must precede every `await`. Returns the readers that need pages. */
  suspend(): RunReader[] {
    for (const cursor of this.#runCursors) cursor.detach();
    return this.#runCursors.map(({ reader }) => reader).filter(({ request }) => request !== null);
  }

  #addInput(cursor: RowCursor): void {
    this.#unpositioned.push({ cursor, key: cursor.key, age: this.#unpositioned.length });
  }

  #positionInputs(): boolean {
    if (this.#unpositioned.length === 0) return true;
    this.#unpositioned = this.#unpositioned.filter((input) => {
      const step = input.cursor.next();
      if (step === 'ready') this.#heap.push(input);
      return step === 'blocked';
    });
    for (let i = (this.#heap.length >> 1) - 1; i >= 0; i--) this.#siftDown(i, this.#heap[i] as Input);
    return this.#unpositioned.length === 0;
  }

  #consume({ cursor, key, age }: Input, sink: RowSink): boolean {
    if (cursor.gap !== null) {
      this.#closeGaps(key);
      this.#openGaps.push({ end: cursor.gap.end, age });
      sink.onGap(cursor.gap);
      return true;
    }
    if (this.hasKey && key.compare(this.key) === 0) return true;
    this.key.copyFrom(key);
    this.hasKey = true;
    if (this.isInGap && this.#isHiddenByGap(age)) return true;
    const row = this.#row;
    row.key = this.key.bytes;
    row.keyBytes = key.length;
    cursor.readValue?.(row);
    const result = sink.onRow(row);
    if (typeof result !== 'boolean') this.#skipThrough(result);
    return result !== false;
  }

  #skipThrough(key: Buffer): void {
    this.key.set(key);
    this.#isTopConsumed = false;
    this.#unpositioned = this.#heap.filter((input) => input.key.compare(this.key) <= 0);
    this.#heap = this.#heap.filter((input) => !this.#unpositioned.includes(input));
    for (const { cursor } of this.#unpositioned) cursor.seek(key);
  }

  /** A lost block may have replaced or removed any older row in its interval. */
  #isHiddenByGap(age: number): boolean {
    this.#closeGaps(this.key);
    return this.#openGaps.some((gap) => gap.age < age);
  }

  #closeGaps(key: KeyBuffer): void {
    this.#openGaps = this.#openGaps.filter(({ end }) => key.compareBytes(end) < 0);
  }

  #advanceTop(): boolean {
    const top = this.#heap[0] as Input;
    const step = top.cursor.next();
    if (step === 'blocked') return false;
    const input = step === 'ready' ? top : (this.#heap.pop() as Input);
    if (this.#heap.length > 0) this.#siftDown(0, input);
    return true;
  }

  #siftDown(from: number, input: Input): void {
    const heap = this.#heap;
    let at = from;
    for (let child = 2 * at + 1; child < heap.length; child = 2 * at + 1) {
      if (child + 1 < heap.length && precedes(heap[child + 1] as Input, heap[child] as Input)) child++;
      if (!precedes(heap[child] as Input, input)) break;
      heap[at] = heap[child] as Input;
      at = child;
    }
    heap[at] = input;
  }
}
