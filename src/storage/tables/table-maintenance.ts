/**
 * Background work: cleanup, repairs and merges. It runs in rounds, in each of which every merge writes about one full
 * file. So a small merge never waits for the end of a large one, and only one file at a time takes extra space.
 */
import { getErrorMessage } from '../../common/domain/errors/caught-errors.ts';
import { SerialQueue } from '../../common/pacing/serial-queue.ts';
import type { Timer } from '../../common/ports/clock.ts';
import type { Catalog } from './catalog.ts';
import type { LsmTable } from './lsm-table.ts';
import {
  applyMergeStep,
  chooseFilePages,
  estimateExtraPages,
  isFarBehind,
  listDueMerges,
  listUnfinishedMerges,
  narrowMerge,
  type Merge,
} from './merge-policy.ts';
import { extendRun } from './run-writer.ts';
import { countRunPages, createEmptyRun, type PagedFile, type Run, sumBy } from './run.ts';
import { getCopyNames, MANIFEST_NAMES, type TableDirectory } from './table-directory.ts';
import { repairCopy } from './twin-repair.ts';

const MIN_RETRY_MS = 1000;
const MAX_RETRY_MS = 60_000;
/** What a small file needs beyond its limit: the last data block, fences and a filter. */
const FILE_OVERHEAD_PAGES = 3;

export class TableMaintenance {
  readonly #catalog: Catalog;
  readonly #directory: TableDirectory;
  readonly #repairs = new SerialQueue();
  #running: Promise<void> | null = null;
  #needsRound = false;
  #needsRetry = false;
  #retryTimer: Timer | null = null;
  #retryMs = MIN_RETRY_MS;
  /** The tables whose last round made no progress. Writers must not wait for them. */
  readonly #stalledTables = new Set<LsmTable>();
  /** The row limits of the pending requests for a full merge. */
  readonly #maxRows = new Map<LsmTable, number>();
  #backpressure: PromiseWithResolvers<void> | null = null;

  constructor(catalog: Catalog) {
    this.#catalog = catalog;
    this.#directory = catalog.directory;
    catalog.twins.onRepairNeeded = () => this.wake();
  }

  wake(): void {
    if (!this.#directory.isWritable) return;
    this.#retryTimer?.cancel();
    this.#needsRound = true;
    this.#running ??= this.#run();
    this.#updateBackpressure();
  }

  requestFullMerge(maxRows: readonly number[]): void {
    for (const [i, table] of this.#catalog.tables.entries()) this.#maxRows.set(table, maxRows[i] ?? Infinity);
    this.wake();
  }

  /** Returns the free pages, per copy, that merging all runs of every table needs. */
  estimateMergePages(): number {
    return sumBy(this.#catalog.tables, ({ runs }) =>
      estimateExtraPages({ inputs: runs, output: createEmptyRun() }, runs, 0),
    );
  }

  get isStalled(): boolean {
    return this.#stalledTables.size > 0;
  }

  whenCaughtUp(): Promise<void> | null {
    return this.#backpressure?.promise ?? null;
  }

  async whenIdle(): Promise<void> {
    await this.#running;
  }

  /** The directory must be closed first, which aborts the work in progress. */
  async stop(): Promise<void> {
    this.#retryTimer?.cancel();
    await this.#running;
    await this.#repairs.drain();
  }

  /** Repairs what is known to be damaged. Never rejects. */
  repair(): Promise<void> {
    const catalog = this.#catalog;
    return this.#repairs.run(async () => {
      if (!this.#directory.isWritable) return;
      if (catalog.needsCleanup && !(await this.#attempt(() => catalog.cleanUp()))) return;
      for (const [name, file] of [...catalog.twins.damagedCopies]) await this.#repairCopy(file, name);
      if (await this.#moveCopy()) this.wake();
    });
  }

  /** Returns whether it has run without an error. */
  async #repairCopy(file: PagedFile, name: string): Promise<boolean> {
    if (this.#catalog.twins.unrepairableFiles.has(file) || !this.#checkRoom(file.pageCount / 2)) return false;
    return await this.#attempt(() => repairCopy(this.#catalog, file, name));
  }

  /** Returns whether two copies of this many pages fit. If not, schedules a retry. */
  #checkRoom(pages: number): boolean {
    const fits = pages <= this.#directory.countSparePages();
    if (!fits) this.#needsRetry = true;
    return fits;
  }

  /** Rewrites only one misplaced file, so that merges continue after an upgrade. Returns whether it progressed. */
  async #moveCopy(): Promise<boolean> {
    const catalog = this.#catalog;
    const isMisplaced = (name: string): boolean => this.#directory.folders.isMisplaced(name);
    if (catalog.manifestBytes === null) return false;
    const manifestPages = Math.ceil(catalog.manifestBytes.length / this.#directory.options.blockBytes);
    const canMoveManifests = MANIFEST_NAMES.some(isMisplaced) && this.#checkRoom(manifestPages);
    if (canMoveManifests && (await this.#attempt(() => catalog.moveManifests()))) return true;
    for (const file of catalog.listFiles())
      for (const name of getCopyNames(file.number).filter(isMisplaced))
        if (await this.#repairCopy(file, name)) return true;
    return false;
  }

  async #run(): Promise<void> {
    while (this.#needsRound && this.#directory.isWritable) {
      this.#needsRound = this.#needsRetry = false;
      await this.repair();
      for (const table of this.#catalog.tables) await this.#mergeTable(table);
    }
    this.#running = null;
    this.#updateBackpressure();
    if (this.#needsRetry && this.#directory.isWritable) {
      this.#retryTimer = this.#directory.deps.clock.after(this.#retryMs, () => this.wake());
      this.#retryMs = Math.min(MAX_RETRY_MS, 2 * this.#retryMs);
    } else this.#retryMs = MIN_RETRY_MS;
  }

  async #attempt(task: () => Promise<void>): Promise<boolean> {
    try {
      await task();
      return true;
    } catch (error) {
      if (this.#directory.isWritable)
        this.#directory.deps.log.warn('Index maintenance failed and will be retried', {
          error: getErrorMessage(error),
        });
      this.#needsRetry = true;
      return false;
    }
  }

  #updateBackpressure(): void {
    const isBehind = (table: LsmTable): boolean =>
      !this.#stalledTables.has(table) && isFarBehind(table.runs, this.#directory.options.mergeWidth);
    if (this.#running !== null && this.#catalog.tables.some(isBehind)) {
      this.#backpressure ??= Promise.withResolvers();
    } else {
      this.#backpressure?.resolve();
      this.#backpressure = null;
    }
  }

  async #mergeTable(table: LsmTable): Promise<void> {
    const unfinished = listUnfinishedMerges(table.runs);
    const due = listDueMerges(table.runs, this.#directory.options.mergeWidth, this.#maxRows.get(table));
    if (due.length + unfinished.length === 0) this.#maxRows.delete(table);
    let hasProgressed = false;
    for (const merge of due) hasProgressed ||= await this.#start(table, merge);
    for (const merge of unfinished) if (await this.#advance(table, merge)) hasProgressed = true;
    if (hasProgressed) this.#needsRound = true;
    if (hasProgressed || due.length + unfinished.length === 0) {
      this.#stalledTables.delete(table);
    } else {
      this.#stalledTables.add(table);
      this.#needsRetry = true;
    }
    this.#updateBackpressure();
  }

  /** Starts as much of the merge as there is room for. Returns whether it progressed. */
  async #start(table: LsmTable, due: Merge): Promise<boolean> {
    const merge = narrowMerge(
      due,
      (each) => estimateExtraPages(each, table.runs, this.#chooseStepPages(each)) <= this.#directory.countSparePages(),
    );
    return merge !== null && (await this.#advance(table, merge));
  }

  /** Returns less than 1 if there is too little free space. */
  #chooseStepPages({ inputs, output }: Merge): number {
    const sparePages = this.#directory.countSparePages();
    const preferred = chooseFilePages(this.#directory.options, sumBy([...inputs, output], countRunPages), sparePages);
    return Math.min(preferred, Math.floor((sparePages - FILE_OVERHEAD_PAGES) / 2));
  }

  /** Gives a merge its share of a round. Returns whether it progressed. */
  async #advance(table: LsmTable, first: Merge): Promise<boolean> {
    const { fileBytes, blockBytes } = this.#directory.options;
    let pagesDone = 0;
    if (first.inputs.length === table.runs.length) this.#maxRows.delete(table);
    await this.#attempt(async () => {
      for (let merge: Merge | null = first; merge !== null && pagesDone * blockBytes < fileBytes;) {
        const pages = this.#chooseStepPages(merge);
        if (pages < 1 || !this.#directory.isWritable) return;
        merge = await this.#step(table, merge, pages);
        pagesDone += pages;
      }
    });
    return pagesDone > 0;
  }

  /** Writes and commits one file. Returns the rest of the merge, if any. */
  async #step(table: LsmTable, merge: Merge, maxDataPages: number): Promise<Merge | null> {
    const { inputs, output } = merge;
    // Flushes add runs only at the front, so this number identifies the merge.
    const olderRuns =
      table.runs.length - 1 - table.runs.indexOf(output.mergeInputs > 0 ? output : (inputs.at(-1) as Run));
    const { start } = inputs[0] as Run;
    const extension = {
      table,
      sources: { memtables: [], runs: inputs },
      start,
      output,
      isOldest: olderRuns === 0,
      maxDataPages,
    };
    let isFinished = false;
    await this.#catalog.transact(async (createFile) => {
      const step = await extendRun(this.#directory, createFile(), extension);
      isFinished = step.next === null;
      return {
        getRuns: (other) => (other === table ? applyMergeStep(table.runs, merge, step.output, step.next) : other.runs),
      };
    });
    if (!isFinished) return listUnfinishedMerges(table.runs.slice(0, table.runs.length - olderRuns)).at(-1) as Merge;
    this.#directory.counters.merges++;
    return null;
  }
}
