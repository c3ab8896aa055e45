/** Writes merged rows as the next file of a run. Flushes and merges differ only in their sources. */
import { yieldIfDue } from '../../common/pacing/time-slice.ts';
import { REMOVED } from './block-format.ts';
import type { NewFile } from './catalog.ts';
import { RunFileBuilder } from './file-builder.ts';
import { type AppendBytes, writeCopies } from './file-writer.ts';
import { NO_BYTES } from './key-buffer.ts';
import { addToSketch } from './key-sketch.ts';
import type { LsmTable } from './lsm-table.ts';
import { MergedCursor, type RowSink, type RowSources } from './merged-cursor.ts';
import { clipGaps, type KeyInterval, type Run, type RunFile } from './run.ts';
import { BATCH_PAGES, getCopyNames, type TableDirectory } from './table-directory.ts';
import type { Row } from './table-types.ts';

/** Ends a file after this many dropped markers per page of its limit, so that a merge without output also commits. */
const DROPPED_MARKERS_PER_PAGE = 64;

export interface RunExtension {
  readonly table: LsmTable;
  readonly sources: RowSources;
  readonly start: Buffer;
  /** The run so far, which has only keys below `start`. */
  readonly output: Run;
  /** Whether no run is older than the sources, so that removal markers hide nothing. */
  readonly isOldest: boolean;
  readonly maxDataPages: number;
}

export interface ExtendedRun {
  readonly output: Run;
  /** Where to continue, or null if the sources are exhausted. */
  readonly next: Buffer | null;
}

/** Creates no file if no row remains. */
export function extendRun(directory: TableDirectory, file: NewFile, extension: RunExtension): Promise<ExtendedRun> {
  const writer = new RunWriter(directory, file, extension);
  return writeCopies(directory, getCopyNames(file.number), (append) => writer.write(append));
}

class RunWriter implements RowSink {
  readonly #directory: TableDirectory;
  readonly #file: NewFile;
  readonly #extension: RunExtension;
  readonly #cursor: MergedCursor;
  readonly #builder: RunFileBuilder;
  readonly #sketch: Buffer;
  readonly #gaps: KeyInterval[] = [];
  #markerCount = 0;
  #droppedMarkers = 0;

  constructor(directory: TableDirectory, file: NewFile, extension: RunExtension) {
    const { table, sources, start, output } = extension;
    this.#directory = directory;
    this.#file = file;
    this.#extension = extension;
    this.#cursor = new MergedCursor(table.createSource(BATCH_PAGES), sources, start, null);
    this.#builder = new RunFileBuilder(file.pages, table.hasFilter);
    this.#sketch = Buffer.from(output.sketch);
  }

  onRow(row: Row): boolean {
    const { isOldest, maxDataPages } = this.#extension;
    if (row.valueBytes === REMOVED) {
      if (!isOldest) this.#markerCount++;
      // In a gap, only the marker tells that the key is absent.
      else if (!this.#cursor.isInGap) return ++this.#droppedMarkers < maxDataPages * DROPPED_MARKERS_PER_PAGE;
    }
    const key = this.#cursor.key.computeHashes(this.#directory.hashSeed);
    addToSketch(this.#sketch, key.hash, key.secondHash);
    this.#builder.add(key, row);
    return this.#file.pages.pageCount < maxDataPages;
  }

  onGap(gap: KeyInterval): void {
    this.#gaps.push(gap);
  }

  async write(append: AppendBytes): Promise<ExtendedRun> {
    const { table, output } = this.#extension;
    let outcome;
    while ((outcome = this.#cursor.advance(this)) === 'paused') {
      await table.resume(this.#cursor, 'merge');
      if (this.#file.pages.pendingPages >= BATCH_PAGES) await this.#writePages(append);
    }
    const next = outcome === 'end' ? null : this.#cursor.key.toSuccessor();
    const files = this.#builder.rowCount === 0 ? output.files : [...output.files, await this.#finishFile(append)];
    const gaps = clipGaps([...output.gaps, ...this.#gaps], NO_BYTES, next);
    const rowCount = output.rowCount + this.#builder.rowCount;
    const markerCount = output.markerCount + this.#markerCount;
    return { output: { ...output, files, gaps, rowCount, markerCount, sketch: this.#sketch }, next };
  }

  async #finishFile(append: AppendBytes): Promise<RunFile> {
    const steps = this.#builder.finish(this.#file.number);
    for (;;) {
      const step = steps.next();
      if (step.done === true || this.#file.pages.pendingPages >= BATCH_PAGES) await this.#writePages(append);
      if (step.done === true) return step.value;
      await yieldIfDue(this.#directory.deps.clock);
    }
  }

  async #writePages(append: AppendBytes): Promise<void> {
    const { cache, options } = this.#directory;
    const { firstPage, pageCount, bytes } = this.#file.pages.take();
    await append(bytes);
    for (let i = 0; i < pageCount; i++) {
      const isData = firstPage + i < this.#builder.fencePage;
      if (!isData || cache.hasRoom)
        cache.insert(this.#file.number, firstPage + i, isData, bytes, i * options.blockBytes);
    }
  }
}
