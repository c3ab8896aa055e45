/** Reads verified pages from whichever copy has them, and records the damage that it finds. */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import { isResourceExhausted } from '../io/disk-errors.ts';
import { throwReadError } from '../io/unreadable.ts';
import { NO_BYTES } from './key-buffer.ts';
import type { Extent } from './page-format.ts';
import type { PageRequest, RunReader } from './run-reader.ts';
import type { PagedFile } from './run.ts';
import { getCopyNames, type TableDirectory } from './table-directory.ts';
import type { BlockingRead } from './table-types.ts';

/** How long media errors on both copies may be an outage of the cable or controller. */
const MEDIA_ERROR_GRACE_MS = 60_000;

export interface TwinExtent extends Extent {
  /** Whether a lost page failed with a media error, so that it may become readable again. */
  readonly mayRecover?: boolean;
}

/** `bulk` and `merge` do not cache data pages. `merge` rejects while a loss may still be temporary. */
export type ReadPurpose = 'query' | 'bulk' | 'merge';

export class TwinReader {
  /** The copies that need repair, by name. */
  readonly damagedCopies = new Map<string, PagedFile>();
  /** Their repair waits for the next scrub. The copies stay listed above, so that reads do not request it again. */
  readonly unrepairableFiles = new WeakSet<PagedFile>();
  onRepairNeeded = (): void => undefined;
  readonly #directory: TableDirectory;
  readonly #loads = new Map<string, Promise<TwinExtent>>();
  /** When each lost page was first found. */
  readonly #losses = new WeakMap<PagedFile, Map<number, MonotonicMs>>();
  readonly #deletedFiles = new WeakSet<PagedFile>();

  constructor(directory: TableDirectory) {
    this.#directory = directory;
  }

  /** Supplies the pages that a reader has requested. Equal concurrent requests share a read. */
  async serve(reader: RunReader, purpose: ReadPurpose): Promise<void> {
    const request = reader.request as PageRequest;
    const { file, firstPage, pageCount } = request;
    const id = `${file.number}/${firstPage}/${pageCount}`;
    const load = this.#loads.get(id) ?? this.read(file, firstPage, pageCount);
    this.#loads.set(id, load);
    try {
      const extent = await load;
      const isData = firstPage < file.fencePage;
      if (purpose === 'merge' && extent.mayRecover === true) this.#assertLastingLoss(file, extent);
      if (purpose === 'query' || !isData) this.#addToCache(file, extent, isData);
      reader.supply(extent);
    } catch (error) {
      if (purpose === 'merge' || isResourceExhausted(error)) throw error;
      throwReadError(error);
    } finally {
      this.#loads.delete(id);
    }
  }

  /** Like `serve`, without side effects. */
  serveBlocking(reader: RunReader, read: BlockingRead): void {
    const { file, firstPage, pageCount } = reader.request as PageRequest;
    const codec = this.#directory.createCodec(file.number);
    const readCopy = (name: string): Buffer =>
      read(this.#directory.getPath(name), firstPage * codec.pageBytes, pageCount * codec.pageBytes) ?? NO_BYTES;
    const [first, second] = getCopyNames(file.number);
    const bytes = readCopy(first);
    if (codec.isIntact(bytes, firstPage, pageCount)) reader.supply({ firstPage, pageCount, bytes, lostPages: [] });
    else reader.supply(codec.combine([bytes, readCopy(second)], firstPage, pageCount));
  }

  /** Reads the second copy only if the first is bad. */
  async read(file: PagedFile, firstPage: number, pageCount: number): Promise<TwinExtent> {
    const names = getCopyNames(file.number);
    // A bad sector can take seconds to fail.
    const name = this.damagedCopies.has(names[0]) ? names[1] : names[0];
    const bytes = await this.#directory.read(name, firstPage, pageCount);
    const isIntact = bytes !== null && this.#directory.createCodec(file.number).isIntact(bytes, firstPage, pageCount);
    if (!isIntact) return this.readBoth(file, firstPage, pageCount, names);
    const extent = { firstPage, pageCount, bytes, lostPages: [] };
    this.#recordLosses(file, extent);
    return extent;
  }

  /** @param names - Both copies. Lost pages keep the bytes of the first, and `recovered` has the same order. */
  async readBoth(
    file: PagedFile,
    firstPage: number,
    pageCount: number,
    names: readonly string[],
  ): Promise<TwinExtent & { readonly recovered: readonly number[] }> {
    const unreadablePages = new Set<number>();
    const copies = [];
    for (const name of names) copies.push(await this.#readAroundErrors(name, firstPage, pageCount, unreadablePages));
    const extent = this.#directory.createCodec(file.number).combine(copies, firstPage, pageCount);
    for (const [i, name] of names.entries()) if (extent.recovered[i] !== 0) this.markDamaged(file, name);
    this.#recordLosses(file, extent);
    return { ...extent, mayRecover: extent.lostPages.some((page) => unreadablePages.has(page)) };
  }

  /** Returns the data and fence pages that were bad in both copies when they were last read. */
  listLostPages(file: PagedFile): number[] {
    return [...(this.#losses.get(file)?.keys() ?? [])].filter((page) => page < file.filterPage);
  }

  markDamaged(file: PagedFile, name: string): void {
    if (this.isDeleted(file) || this.damagedCopies.has(name)) return;
    this.damagedCopies.set(name, file);
    const detail = `${this.#directory.getPath(name)} is damaged or missing; trying to repair it from its twin`;
    this.#directory.reportDamage(detail, false);
    this.onRepairNeeded();
  }

  /** Must precede the deletion, which a scrub or repair in progress would otherwise take for damage. */
  markDeleted(file: PagedFile): void {
    this.#deletedFiles.add(file);
    for (const name of getCopyNames(file.number)) this.damagedCopies.delete(name);
    this.#directory.cache.dropFile(file.number, file.pageCount);
  }

  isDeleted(file: PagedFile): boolean {
    return this.#deletedFiles.has(file);
  }

  /** Bisects a range with media errors, and returns zeros for its unreadable pages. */
  async #readAroundErrors(name: string, first: number, count: number, unreadable: Set<number>): Promise<Buffer> {
    const bytes = await this.#directory.read(name, first, count);
    if (bytes !== null) return bytes;
    if (count === 1) {
      unreadable.add(first);
      return Buffer.alloc(this.#directory.options.blockBytes);
    }
    const half = count >> 1;
    const head = await this.#readAroundErrors(name, first, half, unreadable);
    return Buffer.concat([head, await this.#readAroundErrors(name, first + half, count - half, unreadable)]);
  }

  #addToCache(file: PagedFile, { firstPage, pageCount, bytes, lostPages }: Extent, isData: boolean): void {
    const { cache, options } = this.#directory;
    for (let i = 0; i < pageCount; i++)
      if (!lostPages.includes(firstPage + i))
        cache.insert(file.number, firstPage + i, isData, bytes, i * options.blockBytes);
  }

  #recordLosses(file: PagedFile, { firstPage, pageCount, lostPages }: Extent): void {
    if ((lostPages.length === 0 && !this.#losses.has(file)) || this.isDeleted(file)) return;
    const { counters, deps, options } = this.#directory;
    const losses = this.#losses.get(file) ?? new Map<number, MonotonicMs>();
    this.#losses.set(file, losses);
    for (let page = firstPage; page < firstPage + pageCount; page++) if (!lostPages.includes(page)) losses.delete(page);
    const newPages = lostPages.filter((page) => !losses.has(page));
    for (const page of newPages) losses.set(page, deps.clock.monotonicNow());
    counters.lostBlocks += newPages.length;
    const [page] = newPages;
    if (page === undefined) return;
    const path = this.#directory.getPath(getCopyNames(file.number)[0]);
    const detail = `${path} and its twin are both damaged at offset ${page * options.blockBytes}`;
    this.#directory.reportDamage(detail, page < file.filterPage);
  }

  /** A merge makes a loss permanent, because it deletes its inputs. */
  #assertLastingLoss(file: PagedFile, { lostPages }: Extent): void {
    const now = this.#directory.deps.clock.monotonicNow();
    const losses = this.#losses.get(file);
    if (lostPages.some((page) => elapsedMs(losses?.get(page) ?? now, now) < MEDIA_ERROR_GRACE_MS))
      throw new Error(`Both copies of index file ${file.number} are unreadable`);
  }
}
