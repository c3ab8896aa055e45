/**
 * Log-structured merge trees that share a cache and a manifest. They have no log of their own: changes are
 * durable after a flush, which commits all tables and the owner's state atomically.
 *
 * Every file has a twin in another directory. If both copies of a block are bad, its key interval becomes a gap, in
 * which reads fail instead of reporting absence or an older value.
 *
 * Source: O'Neil et al., "The Log-Structured Merge-Tree" (1996).
 */
import { getErrorMessage } from '../../common/domain/errors/caught-errors.ts';
import { SerialQueue } from '../../common/pacing/serial-queue.ts';
import type { Timer } from '../../common/ports/clock.ts';
import { Catalog, type CatalogChange, type NewFile } from './catalog.ts';
import { NO_BYTES } from './key-buffer.ts';
import type { LsmTable } from './lsm-table.ts';
import { findTableManifest } from './manifest-reader.ts';
import type { Memtable } from './memtable.ts';
import { chooseFilePages } from './merge-policy.ts';
import { extendRun } from './run-writer.ts';
import { createEmptyRun, isEmptyRun, type Run, sumBy } from './run.ts';
import { readTableState, writeTableState } from './state-file.ts';
import { MANIFEST_NAMES, TableDirectory } from './table-directory.ts';
import { TableMaintenance } from './table-maintenance.ts';
import type {
  OpenFailure,
  Table,
  TableHooks,
  TableSetDeps,
  TableSetOptions,
  TableStats,
  TableTuning,
} from './table-types.ts';
import { TwinDirectories } from './twin-directories.ts';
import { scrubFile } from './twin-repair.ts';

export type * from './table-types.ts';

export const TABLE_TUNING: TableTuning = { blockBytes: 4096, fileBytes: 64 * 1024 * 1024, mergeWidth: 8 };

/** A run's entry in the manifest, without its files. */
const RUN_ENTRY_BYTES = 1024;
/** Limits the verification after damage to about 10 MiB/s per copy. */
const VERIFY_PAUSE_MS = 50;

export type TableSetOpening =
  | { readonly kind: 'opened'; readonly tables: TableSet; readonly state: Buffer }
  | OpenFailure;

type GetState = () => Promise<readonly Buffer[]>;

export class TableSet {
  readonly tables: readonly Table[];
  readonly #catalog: Catalog;
  readonly #directory: TableDirectory;
  readonly #maintenance: TableMaintenance;
  readonly #flushes = new SerialQueue();
  /** Set throughout the verification after damage. */
  #verifyTimer: Timer | null = null;

  private constructor(catalog: Catalog) {
    this.tables = catalog.tables;
    this.#catalog = catalog;
    this.#directory = catalog.directory;
    this.#maintenance = new TableMaintenance(catalog);
    catalog.directory.onDamageReported = () => void this.#verifyAfterDamage();
  }

  /** Reads the manifests and the state. Writes nothing, and leaves no file open. */
  static async open(deps: TableSetDeps, options: TableSetOptions): Promise<TableSetOpening> {
    const folders = new TwinDirectories(deps.disk, options.directory);
    const found = await findTableManifest(deps.disk, folders, options);
    if (found.kind !== 'found') return found;
    const directory = new TableDirectory(deps, { ...options, blockBytes: found.manifest.pageBytes }, folders);
    const catalog = new Catalog(directory, found);
    try {
      const state = await readTableState(directory, catalog.twins, found.manifest.state);
      return 'kind' in state ? state : { kind: 'opened', tables: new TableSet(catalog), state };
    } finally {
      await directory.handles.evictAll();
    }
  }

  /** Returns an empty set. Its first flush begins by deleting the set that the directory may hold. */
  static create(deps: TableSetDeps, options: TableSetOptions): TableSet {
    return new TableSet(new Catalog(new TableDirectory(deps, options), null));
  }

  /** Of the active memtables. */
  get memtableBytes(): number {
    return sumBy(this.#catalog.tables, ({ active }) => active.memoryBytes);
  }

  /** Of the active and the frozen memtables. */
  get unflushedBytes(): number {
    return sumBy(this.#catalog.tables, ({ memtables }) => sumBy(memtables, (memtable) => memtable.memoryBytes));
  }

  /** Of the cache and all memtables. */
  get memoryBytes(): number {
    return this.#directory.cache.memoryBytes + this.unflushedBytes;
  }

  /** Of both copies of the committed files. */
  get diskBytes(): number {
    return this.#catalog.diskBytes;
  }

  /** The content of the last committed manifest, or null if there is none. */
  get manifestBytes(): Buffer | null {
    return this.#catalog.manifestBytes;
  }

  /** Whether a gap is known. A restart forgets those that no merge has recorded, until they are read again. */
  get hasLostRows(): boolean {
    const catalog = this.#catalog;
    if (this.#hasGaps()) return true;
    if (this.#directory.counters.lostBlocks === 0) return false;
    return catalog.listFiles().some((file) => catalog.twins.listLostPages(file).length > 0);
  }

  /** Reads the lost pages again, until one is still lost. */
  async recheckLosses(): Promise<void> {
    const { twins } = this.#catalog;
    for (const file of this.#catalog.listFiles())
      for (const page of twins.listLostPages(file)) if ((await twins.read(file, page, 1)).lostPages.length > 0) return;
  }

  /** Enables flushes, merges, repairs and the removal of leftovers. */
  start(hooks: TableHooks): void {
    this.#directory.start(hooks);
    if (this.#hasGaps())
      hooks.onDamage(`the index in ${this.#directory.options.directory} has lost key intervals`, true);
    this.#maintenance.wake();
  }

  /**
   * Resolves once a restart can no longer find a state older than the one that `open` returned. Until then, the owner
   * must keep what that older state needs. Requires `start`, and rejects like `flush`.
   */
  async whenDurable(): Promise<void> {
    if (this.#catalog.needsCleanup) await this.#catalog.cleanUp();
  }

  /** Returns the disk space for flushing all memtables, without the state, which takes twice its size. */
  estimateFlushBytes(): number {
    const { blockBytes } = this.#directory.options;
    const estimate = ({ memtables }: LsmTable): number => this.#estimatePages(memtables) * blockBytes + RUN_ENTRY_BYTES;
    return 2 * (sumBy(this.#catalog.tables, estimate) + (this.#catalog.manifestBytes?.length ?? 0) + blockBytes);
  }

  /** Returns the disk space that full merges take before they free as much. */
  estimateMergeBytes(): number {
    return 2 * this.#maintenance.estimateMergePages() * this.#directory.options.blockBytes;
  }

  /** Whether a due merge cannot progress, and the free space is too small for a full one. */
  get lacksMergeSpace(): boolean {
    return this.#maintenance.isStalled && this.#maintenance.estimateMergePages() > this.#directory.countSparePages();
  }

  /** Merges all runs of each table that stores more rows than its limit, once, as soon as there is room. */
  requestFullMerge(maxRows: readonly number[]): void {
    this.#maintenance.requestFullMerge(maxRows);
  }

  /** Starts new active memtables. The frozen ones stay readable until a flush succeeds. */
  freeze(): void {
    for (const table of this.#catalog.tables) table.freeze();
  }

  /**
   * Writes the memtables that are frozen now, awaits `getState`, and commits both. After a rejection the flush can be
   * repeated, and a restart finds either all of it or nothing.
   *
   * @param getState - May be null before the first commit: the runs are then used, but a restart does not find them.
   */
  async flush(getState: GetState | null): Promise<void> {
    const frozen = new Set(this.#catalog.tables.flatMap(({ memtables }) => memtables.slice(1)));
    try {
      await this.#flushes.run(() => this.#catalog.transact((create) => this.#writeFlush(frozen, getState, create)));
      this.#directory.counters.flushes++;
    } finally {
      this.#maintenance.wake();
    }
  }

  /** Backpressure for writers. Returns null unless merges are far behind and can progress. Never rejects. */
  whenCaughtUp(): Promise<void> | null {
    return this.#maintenance.whenCaughtUp();
  }

  /** Resolves when the background work has ended, or is waiting for a retry. */
  whenIdle(): Promise<void> {
    return this.#maintenance.whenIdle();
  }

  /**
   * Reads both copies of every file and, if started, repairs them.
   *
   * @param throttle - Awaited before each 128 pages.
   * @returns False if something is bad in both copies. If it is the state, the next flush replaces it.
   */
  async verify(throttle: () => Promise<void>): Promise<boolean> {
    let isComplete = true;
    await this.#catalog.verifyManifests();
    this.#maintenance.wake();
    for (const file of this.#catalog.listFiles())
      if (!(await scrubFile(this.#catalog, file, throttle))) isComplete = false;
    await this.#maintenance.repair();
    return isComplete && !this.#hasGaps();
  }

  /** Aborts flushes and merges. Reads that need the disk reject from now on. */
  async close(): Promise<void> {
    this.#directory.isClosed = true;
    this.#verifyTimer?.cancel();
    await this.#maintenance.stop();
    await this.#flushes.drain();
    await this.#catalog.queue.drain();
    await this.#directory.handles.evictAll();
  }

  /** Closes the set and empties its directories. A crash leaves the set complete or missing. */
  async destroy(): Promise<void> {
    await this.close();
    const { folders } = this.#directory;
    await folders.scan();
    for (const group of [MANIFEST_NAMES, folders.listNames()]) {
      await this.#directory.verifyOwnership();
      for (const name of group) await folders.remove(name);
      await folders.sync();
    }
  }

  stats(): TableStats {
    const runs = sumBy(this.#catalog.tables, (table) => table.runs.length);
    return { ...this.#directory.counters, evictions: this.#directory.cache.evictions, runs };
  }

  /** Damage rarely affects only one file, and the next scrub may be weeks away. Never rejects. */
  async #verifyAfterDamage(): Promise<void> {
    if (this.#verifyTimer !== null || !this.#directory.isWritable) return;
    const { clock, log } = this.#directory.deps;
    const pause = (): Promise<void> =>
      new Promise((resolve) => {
        this.#directory.assertOpen();
        this.#verifyTimer = clock.after(VERIFY_PAUSE_MS, resolve);
      });
    try {
      await pause();
      await this.verify(pause);
    } catch (error) {
      if (this.#directory.isWritable) log.warn('Index verification failed', { error: getErrorMessage(error) });
    }
    this.#verifyTimer = null;
  }

  #hasGaps(): boolean {
    return this.#catalog.tables.some(({ runs }) => runs.some(({ gaps }) => gaps.length > 0));
  }

  /** Each block may waste the room of one row, and each file ends with partly filled data, fence and filter pages. */
  #estimatePages(memtables: readonly Memtable[]): number {
    const { options } = this.#directory;
    const { blockBytes } = options;
    const pages = sumBy(
      memtables,
      (table) => table.arenaBytes / Math.max(blockBytes / 2, blockBytes - table.maxRowBytes),
    );
    return Math.ceil(pages) + 3 * Math.ceil(pages / chooseFilePages(options, pages, 0));
  }

  async #writeFlush(
    frozen: ReadonlySet<Memtable>,
    getState: GetState | null,
    createFile: () => NewFile,
  ): Promise<CatalogChange> {
    if (getState === null && this.#catalog.state !== null)
      throw new Error('A flush after the first commit needs a state');
    const newRuns = new Map<LsmTable, Run>();
    for (const table of this.#catalog.tables) {
      const memtables = table.memtables.filter((memtable) => frozen.has(memtable));
      if (memtables.length > 0) newRuns.set(table, await this.#writeRun(table, memtables, createFile));
    }
    const state = getState && (await writeTableState(this.#directory, createFile(), await getState()));
    const getRuns = (table: LsmTable): readonly Run[] => {
      const run = newRuns.get(table);
      return run === undefined || isEmptyRun(run) ? table.runs : [run, ...table.runs];
    };
    return { getRuns, state, flushed: frozen };
  }

  async #writeRun(table: LsmTable, memtables: readonly Memtable[], createFile: () => NewFile): Promise<Run> {
    const directory = this.#directory;
    const maxDataPages = chooseFilePages(
      directory.options,
      this.#estimatePages(memtables),
      directory.countSparePages(),
    );
    const plan = { table, sources: { memtables, runs: [] }, isOldest: table.runs.length === 0, maxDataPages };
    let output = createEmptyRun();
    for (let start: Buffer | null = NO_BYTES; start !== null;)
      ({ output, next: start } = await extendRun(directory, createFile(), { ...plan, start, output }));
    return output;
  }
}
