/**
 * Decides which files exist: numbers new files, commits them in the manifest, and deletes obsolete ones.
 *
 * A restart may use either manifest. So a file is deleted only while both are durable and neither refers to it.
 */
import { SerialQueue } from '../../common/pacing/serial-queue.ts';
import { PageBuffer } from './file-builder.ts';
import { writeCopies } from './file-writer.ts';
import { LsmTable } from './lsm-table.ts';
import { encodeTableManifest, type StateFileInfo } from './manifest-format.ts';
import { type FoundManifest, readManifestCopies } from './manifest-reader.ts';
import type { Memtable } from './memtable.ts';
import { type PagedFile, type Run, sumBy } from './run.ts';
import { getCopyNames, MANIFEST_NAMES, parseFileNumber, type TableDirectory } from './table-directory.ts';
import { REPLACEMENT_SUFFIX } from './twin-directories.ts';
import { TwinReader } from './twin-reader.ts';

const MANIFEST_REPLACEMENTS = MANIFEST_NAMES.map((name) => name + REPLACEMENT_SUFFIX);

export interface NewFile {
  readonly number: number;
  readonly pages: PageBuffer;
}

export interface CatalogChange {
  /** Derives a table's runs from those that it has at the time of the commit. */
  getRuns(table: LsmTable): readonly Run[];
  readonly state?: StateFileInfo | null;
  readonly flushed?: ReadonlySet<Memtable>;
}

export class Catalog {
  readonly directory: TableDirectory;
  readonly twins: TwinReader;
  readonly tables: readonly LsmTable[];
  /** Null until the first manifest is written. */
  state: StateFileInfo | null;
  /** Of the committed files, with both copies. */
  diskBytes = 0;
  /** The content of the last manifest. */
  manifestBytes: Buffer | null;
  /** Serializes commits, deletions and replacements. */
  readonly queue = new SerialQueue();
  readonly #obsoleteFiles = new Set<PagedFile>();
  #generation: number;
  #nextFileNumber: number;
  #isPrepared = false;
  /** Whether both manifests describe the runs and state in memory. */
  #areManifestsCurrent: boolean;
  #mayHaveReplacements = false;

  constructor(directory: TableDirectory, found: FoundManifest | null) {
    this.directory = directory;
    this.twins = new TwinReader(directory);
    this.tables = directory.options.tables.map(({ hasFilter }) => new LsmTable(directory, this.twins, hasFilter));
    for (const [i, table] of this.tables.entries()) table.runs = found?.manifest.tables[i] ?? [];
    this.state = found?.manifest.state ?? null;
    this.#generation = found?.manifest.generation ?? 0;
    this.#nextFileNumber = found?.manifest.nextFileNumber ?? 1;
    this.#areManifestsCurrent = found?.areCopiesEqual ?? false;
    this.manifestBytes = found && encodeTableManifest(found.manifest, directory.options.salt);
    this.#measureFiles();
    this.#reportManifestDamage(found?.damagedCopies ?? []);
  }

  /** A new set leaves the directory alone until its first flush. */
  get needsCleanup(): boolean {
    return this.#isPrepared ? !this.#areManifestsCurrent || this.#obsoleteFiles.size > 0 : this.state !== null;
  }

  listFiles(): PagedFile[] {
    const files = this.tables.flatMap(({ runs }) => runs.flatMap((run) => run.files));
    return this.state === null ? files : [this.state, ...files];
  }

  /** Makes both manifests current and durable, then deletes the files that are no longer needed. */
  cleanUp(): Promise<void> {
    return this.queue.run(async () => {
      if (!this.#isPrepared) await this.#prepare();
      await this.#restoreManifests();
      for (const file of this.#obsoleteFiles) {
        this.twins.markDeleted(file);
        await this.directory.remove(getCopyNames(file.number));
        this.#obsoleteFiles.delete(file);
      }
    });
  }

  /** Commits the files that `write` creates. If it rejects, the tables are unchanged and the files are discarded. */
  async transact(write: (createFile: () => NewFile) => Promise<CatalogChange>): Promise<void> {
    await this.cleanUp();
    const created: NewFile[] = [];
    try {
      const change = await write(() => this.#createFile(created));
      const replaced = await this.queue.run(() => this.#commit(change));
      if (replaced.some((file) => file.filterPage > 0))
        await Promise.all(this.tables.map((table) => table.waitForReaders()));
      for (const file of replaced) this.#obsoleteFiles.add(file);
    } catch (error) {
      for (const { number, pages } of created)
        this.#obsoleteFiles.add({ number, pageCount: pages.pageCount, filterPage: 0 });
      throw error;
    } finally {
      // A failure leaves `needsCleanup` set, and does not change the outcome.
      await this.cleanUp().catch(() => undefined);
    }
  }

  /** Leaves the repair to `cleanUp`. */
  verifyManifests(): Promise<void> {
    return this.queue.run(async () => {
      const expected = this.manifestBytes;
      if (expected === null || !this.#areManifestsCurrent) return;
      const copies = await readManifestCopies(this.directory.deps.disk, this.directory.folders);
      const damaged = MANIFEST_NAMES.filter((_, i) => copies[i]?.equals(expected) !== true);
      if (damaged.length > 0) this.#areManifestsCurrent = false;
      this.#reportManifestDamage(damaged);
    });
  }

  /** Unlike `cleanUp`, nothing waits for this, because it needs free space. */
  moveManifests(): Promise<void> {
    return this.queue.run(async () => {
      if (this.state !== null) await this.#rewriteManifests(this.state);
    });
  }

  #reportManifestDamage(names: readonly string[]): void {
    for (const name of names)
      this.directory.reportDamage(`${this.directory.getPath(name)} is damaged or missing; rewriting it`, false);
  }

  #createFile(created: NewFile[]): NewFile {
    const number = this.#nextFileNumber++;
    const file = { number, pages: new PageBuffer(this.directory.createCodec(number)) };
    created.push(file);
    return file;
  }

  #measureFiles(): void {
    const pageCount = sumBy(this.listFiles(), (file) => file.pageCount);
    this.diskBytes = 2 * (pageCount * this.directory.options.blockBytes + (this.manifestBytes?.length ?? 0));
  }

  /** Takes over the directory from the previous process. Needs no free space if the manifests are equal. */
  async #prepare(): Promise<void> {
    const { folders } = this.directory;
    if (this.state === null) await folders.scan();
    const names = folders.listNames();
    for (const name of names) this.#nextFileNumber = Math.max(this.#nextFileNumber, parseFileNumber(name) + 1);
    // After a kill, the manifests may be visible without being durable.
    await this.directory.sync();
    await this.directory.remove([...names].filter((name) => name.endsWith(REPLACEMENT_SUFFIX)));
    if (names.size === 0 && this.state === null) this.#areManifestsCurrent = true;
    await this.#restoreManifests();
    for (const file of this.listFiles())
      for (const name of getCopyNames(file.number)) if (!names.delete(name)) this.twins.markDamaged(file, name);
    await this.directory.remove([...names].filter((name) => parseFileNumber(name) !== 0));
    this.#isPrepared = true;
  }

  async #restoreManifests(): Promise<void> {
    if (this.#areManifestsCurrent) return;
    if (this.state !== null) return this.#rewriteManifests(this.state);
    await this.directory.remove(MANIFEST_NAMES);
    await this.directory.sync();
    this.#areManifestsCurrent = true;
  }

  #rewriteManifests(state: StateFileInfo): Promise<void> {
    const tables = this.tables.map(({ runs }) => runs);
    return this.#writeManifests(tables, state);
  }

  /** Returns the files that the change has replaced. */
  async #commit(change: CatalogChange): Promise<PagedFile[]> {
    const previousFiles = this.listFiles();
    const runs = this.tables.map((table) => change.getRuns(table));
    const state = change.state ?? this.state;
    if (state !== null) await this.#writeManifests(runs, state);
    this.state = state;
    for (const [i, table] of this.tables.entries()) {
      table.runs = runs[i] as Run[];
      table.memtables = table.memtables.filter((memtable) => change.flushed?.has(memtable) !== true);
    }
    this.#measureFiles();
    const files = new Set(this.listFiles());
    return previousFiles.filter((file) => !files.has(file));
  }

  async #writeManifests(tables: readonly (readonly Run[])[], state: StateFileInfo): Promise<void> {
    const { directory } = this;
    const { blockBytes: pageBytes, salt } = directory.options;
    const manifest = { generation: ++this.#generation, pageBytes, nextFileNumber: this.#nextFileNumber, state, tables };
    const bytes = encodeTableManifest(manifest, salt);
    await directory.verifyOwnership();
    if (this.#mayHaveReplacements) await directory.remove(MANIFEST_REPLACEMENTS);
    this.#mayHaveReplacements = true;
    await writeCopies(directory, MANIFEST_REPLACEMENTS, (append) => append(bytes));
    // The names of new files must be durable before a manifest refers to them.
    await directory.sync();
    await directory.verifyOwnership();
    this.#areManifestsCurrent = false;
    for (const name of MANIFEST_NAMES) await directory.replace(name);
    await directory.sync();
    this.#mayHaveReplacements = false;
    this.#areManifestsCurrent = true;
    this.manifestBytes = bytes;
  }
}
