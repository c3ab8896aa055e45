/**
 * File names, and what all users of a table set share. Each file has two identical copies, with the suffixes `.a` and
 * `.b`. Apart from `manifest`, files are numbered and immutable.
 */
import { getErrnoCode } from '../../common/domain/errors/caught-errors.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { crc32 } from '../../common/encoding/crc32.ts';
import { isTransientDiskError } from '../io/disk-errors.ts';
import { readWithRetry } from '../io/unreadable.ts';
import { NO_BYTES } from './key-buffer.ts';
import { PageCache } from './page-cache.ts';
import { PageCodec } from './page-format.ts';
import { ReadHandles } from './read-handles.ts';
import type { TableHooks, TableSetDeps, TableSetOptions } from './table-types.ts';
import { getTwinName, isAbsent, isDenied, TwinDirectories } from './twin-directories.ts';

export const MANIFEST_NAMES = ['manifest.a', 'manifest.b'];
/** Merges and repairs take at most this fraction of the free space. */
export const MAX_SPACE_FRACTION = 1 / 2;
/** The unit of sequential reads and writes. */
export const BATCH_PAGES = 128;

export function getCopyNames(fileNumber: number): [string, string] {
  const stem = String(fileNumber).padStart(10, '0');
  return [`${stem}.a`, `${stem}.b`];
}

/** Returns 0 for other names. */
export function parseFileNumber(name: string): number {
  return Number(/^(\d{10})\.[ab](\.tmp)?$/.exec(name)?.[1] ?? 0);
}

/** Like `Promise.all`, but leaves nothing in flight when it rejects. */
export async function awaitAll(tasks: readonly Promise<unknown>[]): Promise<void> {
  await Promise.allSettled(tasks);
  await Promise.all(tasks);
}

/** Reads one copy of a file. Returns `absent` if it is missing, and null if it is unreadable. */
export async function readCopy<T>(
  folders: TwinDirectories,
  name: string,
  read: (path: string) => Promise<T>,
): Promise<T | 'absent' | null> {
  try {
    return await readWithRetry(() => read(folders.getPath(name)));
  } catch (error) {
    if (isAbsent(error)) return 'absent';
    if (isDenied(error) && (await read(folders.getPath(getTwinName(name))).catch(() => null)) !== null) return null;
    throw error;
  }
}

export class TableDirectory {
  readonly deps: TableSetDeps;
  readonly options: TableSetOptions;
  readonly folders: TwinDirectories;
  readonly cache: PageCache;
  readonly handles: ReadHandles;
  readonly hashSeed: number;
  readonly counters = {
    reads: 0,
    readBytes: 0,
    writtenBytes: 0,
    flushes: 0,
    merges: 0,
    repairedBlocks: 0,
    lostBlocks: 0,
  };
  isClosed = false;
  onDamageReported = (): void => undefined;
  #hooks: TableHooks | null = null;
  #failure: { readonly error: unknown } | null = null;
  /** The damage that was found before `start`. */
  readonly #pendingReports = new Map<string, boolean>();

  constructor(
    deps: TableSetDeps,
    options: TableSetOptions,
    folders = new TwinDirectories(deps.disk, options.directory),
  ) {
    this.deps = deps;
    this.options = options;
    this.folders = folders;
    folders.onDamage = (detail) => this.reportDamage(detail, false);
    this.cache = new PageCache(options.cacheBytes, options.blockBytes);
    this.handles = new ReadHandles(deps.disk, options.openFilesMax);
    this.hashSeed = crc32(options.salt) | 0;
  }

  get isWritable(): boolean {
    return this.#hooks !== null && this.#failure === null && !this.isClosed;
  }

  start(hooks: TableHooks): void {
    this.#hooks = hooks;
    for (const [detail, isLost] of this.#pendingReports) this.reportDamage(detail, isLost);
    this.#pendingReports.clear();
  }

  getPath(name: string): string {
    return this.folders.getPath(name);
  }

  createCodec(fileNumber: number): PageCodec {
    return new PageCodec(this.options.salt, fileNumber, this.options.blockBytes);
  }

  /** Returns how many pages background work may write, with two copies each, in half of the free space. */
  countSparePages(): number {
    return ((this.#hooks?.getFreeBytes() ?? 0) * MAX_SPACE_FRACTION) / 2 / this.options.blockBytes;
  }

  async verifyOwnership(): Promise<void> {
    await this.#hooks?.verifyOwnership();
  }

  reportDamage(detail: string, isLost: boolean): void {
    if (this.#hooks === null) this.#pendingReports.set(detail, isLost);
    else if (!this.isClosed) this.#hooks.onDamage(detail, isLost);
    this.onDamageReported();
  }

  assertOpen(): void {
    if (this.isClosed) throw new DhtError('DHT_ERR_NOT_READY', 'the index is closed');
  }

  /** Returns no bytes if the file is missing, and null after two media errors. */
  async read(name: string, firstPage: number, pageCount: number): Promise<Buffer | null> {
    const { blockBytes } = this.options;
    const bytes = await readCopy(this.folders, name, (path) => {
      this.assertOpen();
      this.counters.reads++;
      this.counters.readBytes += pageCount * blockBytes;
      return this.handles.read(path, firstPage * blockBytes, pageCount * blockBytes);
    });
    return bytes === 'absent' ? NO_BYTES : bytes;
  }

  /** Runs an operation that changes the disk. Any failure but a lack of resources or damage ends all writing. */
  async modify<T>(operation: () => Promise<T>): Promise<T> {
    this.assertOpen();
    if (this.#failure !== null) throw this.#failure.error;
    if (this.#hooks === null) throw new Error('The tables are read-only until they are started');
    try {
      return await operation();
    } catch (error) {
      if (this.isWritable && !isTransientDiskError(error) && getErrnoCode(error) !== 'DHT_ERR_DATA_DAMAGED') {
        this.#failure = { error };
        this.#hooks.onFailure(error);
      }
      throw error;
    }
  }

  sync(): Promise<void> {
    return this.modify(() => this.folders.sync());
  }

  async remove(names: readonly string[]): Promise<void> {
    for (const name of names) {
      const path = this.getPath(name);
      await this.verifyOwnership();
      await this.modify(() => this.folders.remove(name));
      await this.handles.evict(path);
    }
  }

  /** Renames a file's replacement, which must be durable, over it. */
  async replace(name: string): Promise<void> {
    const path = this.getPath(name);
    await this.modify(() => this.folders.replace(name));
    await this.handles.evict(path);
  }
}
