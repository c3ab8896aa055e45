/**
 * Implements the Disk interface with Node.js positional reads and vectored writes. It completes partial writes, syncs
 * each level of a new directory, and locks the data directory. File descriptor or memory exhaustion (a resource
 * shortage) is retried instead of being treated as a disk failure.
 *
 * Volumes without directory fsync are rejected, because a log file could disappear in a power failure.
 */
import { constants, readFile } from 'node:fs';
import * as fs from 'node:fs/promises';
import * as path from 'node:path';
import { allocateBuffer, isPageAligned, PAGE_BYTES } from '../../../common/domain/bodies/body-memory.ts';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { SerialQueue } from '../../../common/pacing/serial-queue.ts';
import type { Disk, DiskFile, DiskLock, DiskSpace, OpenHints, FileIdScope } from '../../../common/ports/disk.ts';
import { lockDirectory } from './directory-lock.ts';
import { PROCESS_IO, type DriveIo } from './drive-io.ts';
import { FileDescriptor } from './file-descriptor.ts';
import { identifyFileSystem, readSpace } from './file-system-space.ts';
import { flushVolume } from './flush-volume.ts';
import { createApart } from './inode-placement.ts';
import { makeDirectory } from './make-directory.ts';
import { retryOnResourceShortage, toShortageError } from './resource-shortage.ts';

/** Error codes that file systems return for unsupported operations. */
const UNSUPPORTED_CODES: readonly unknown[] = ['EPERM', 'EIO', 'EINVAL', 'ENOSYS', 'ENOTSUP', 'EOPNOTSUPP'];

/** Copying this much to the page cache costs less than a second descriptor and a second write. */
const MAX_COPIED_BYTES = 256 * 1024;

/** How long the fsyncs of a directory share one descriptor. Short, because it keeps the volume from being unmounted. */
const DIRECTORY_REUSE_MS = 100;

const OPEN_FLAGS = {
  create: constants.O_RDWR | constants.O_CREAT | constants.O_EXCL,
  read: constants.O_RDONLY,
  update: constants.O_RDWR,
} as const;

class NodeDiskFile implements DiskFile {
  readonly #io: DriveIo;
  readonly #path: string;
  readonly #handle: FileDescriptor;
  /** O_DSYNC descriptor. Opened on first use, unless it is `#handle`. */
  #syncHandle: FileDescriptor | null;
  /** O_DIRECT descriptor, opened on first use. Resolves to null if the volume or platform does not support it. */
  #directHandle: Promise<FileDescriptor | null> | undefined;

  constructor(io: DriveIo, file: string, handle: FileDescriptor, isDsync: boolean) {
    this.#io = io;
    this.#path = file;
    this.#handle = handle;
    this.#syncHandle = isDsync ? handle : null;
  }

  async read(position: number, length: number): Promise<Buffer> {
    const buffer = allocateBuffer(length);
    let bytesFilled = 0;
    while (bytesFilled < length) {
      const bytesRead = await retryOnResourceShortage(() =>
        this.#handle.read(buffer, bytesFilled, position + bytesFilled),
      );
      if (bytesRead === 0) break;
      bytesFilled += bytesRead;
    }
    return bytesFilled === length ? buffer : buffer.subarray(0, bytesFilled);
  }

  async write(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    const direct = this.#selectDirectChunks(position, chunks);
    const written = direct.length === 0 ? 0 : await this.#writeDirect(position, direct);
    const rest = skipBytes(chunks, written);
    if (rest.length > 0) await retryOnResourceShortage(() => writeAll(this.#handle, position + written, rest));
  }

  /** Returns the leading chunks that can be written with O_DIRECT, unless that would cost more than it saves. */
  #selectDirectChunks(position: number, chunks: readonly Uint8Array[]): readonly Uint8Array[] {
    const firstUnaligned = position % PAGE_BYTES === 0 ? chunks.findIndex((chunk) => !isPageAligned(chunk)) : 0;
    if (firstUnaligned < 0) return chunks;
    const aligned = chunks.slice(0, firstUnaligned);
    const alignedBytes = aligned.reduce((sum, { length }) => sum + length, 0);
    return this.#directHandle === undefined && alignedBytes <= MAX_COPIED_BYTES ? [] : aligned;
  }

  /**
   * Writes with O_DIRECT, because copying to the page cache would dominate the cost of writing a large object. Returns
   * the number of bytes written.
   */
  async #writeDirect(position: number, chunks: readonly Uint8Array[]): Promise<number> {
    const directHandle = await (this.#directHandle ??= openDirect(this.#io, this.#path));
    if (directHandle === null) return 0;
    const written = await directHandle.write(chunks, position).catch(() => null);
    if (written !== null) return written;
    // Assume that O_DIRECT is unsupported. Any other problem surfaces in the buffered write that follows.
    this.#directHandle = directHandle.close().then(
      () => null,
      () => null,
    );
    return 0;
  }

  /** Must not be called concurrently. */
  async writeDurably(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    const syncHandle = (this.#syncHandle ??= await retryOnResourceShortage(() =>
      FileDescriptor.open(this.#io, this.#path, constants.O_WRONLY | constants.O_DSYNC),
    ));
    await retryOnResourceShortage(() => writeAll(syncHandle, position, chunks));
  }

  sync(): Promise<void> {
    return syncWithoutRetry(() => this.#handle.datasync());
  }

  truncate(length: number): Promise<void> {
    return retryOnResourceShortage(() => this.#handle.truncate(length));
  }

  async size(): Promise<number> {
    return (await this.#handle.stat()).size;
  }

  async close(): Promise<void> {
    const directHandle = this.#directHandle && (await this.#directHandle);
    await Promise.all([this.#syncHandle?.close(), directHandle?.close(), this.#handle.close()]);
  }
}

function openDescriptor(io: DriveIo, file: string, flags: number): Promise<FileDescriptor> {
  return FileDescriptor.open(io, file, flags, 0o640);
}

/** O_NOATIME exists only on Linux, and only the file's owner may use it. */
function openWithoutAccessTime(io: DriveIo, file: string, flags: number): Promise<FileDescriptor> {
  return openDescriptor(io, file, flags | constants.O_NOATIME).catch(() => openDescriptor(io, file, flags));
}

async function openDirect(io: DriveIo, file: string): Promise<FileDescriptor | null> {
  // O_DIRECT exists only on Linux.
  if (!Object.hasOwn(constants, 'O_DIRECT')) return null;
  return FileDescriptor.open(io, file, constants.O_WRONLY | constants.O_DIRECT).catch(() => null);
}

/** Never retries: after a failed fsync the kernel may mark dirty pages clean, so a retry would falsely succeed. */
async function syncWithoutRetry(sync: () => Promise<void>): Promise<void> {
  try {
    await sync();
  } catch (error) {
    throw toShortageError(error) ?? error;
  }
}

/** Writes all chunks, continuing after partial writes. */
async function writeAll(handle: FileDescriptor, position: number, chunks: readonly Uint8Array[]): Promise<void> {
  let remaining = chunks.filter((chunk) => chunk.length > 0);
  let offset = position;
  while (remaining.length > 0) {
    const bytesWritten = await handle.write(remaining, offset);
    offset += bytesWritten;
    remaining = skipBytes(remaining, bytesWritten);
  }
}

function skipBytes(chunks: readonly Uint8Array[], byteCount: number): Uint8Array[] {
  let skip = byteCount;
  const remaining: Uint8Array[] = [];
  for (const chunk of chunks) {
    if (skip < chunk.length) remaining.push(skip === 0 ? chunk : chunk.subarray(skip));
    skip = Math.max(0, skip - chunk.length);
  }
  return remaining;
}

/** Bounds the memory of `readFile`, which has no size limit, but checks its signal before each read of 512 KiB. */
class ReadBudget {
  #checksLeft = 6;

  get aborted(): boolean {
    return this.#checksLeft-- <= 0;
  }
}

/** A directory that is open for a burst of fsyncs. One runs at a time, and the callers meanwhile share the next. */
class OpenDirectory {
  readonly path: string;
  /** Tells a failed fsync from a failure to open the directory. */
  isOpen = false;
  readonly #opening: Promise<FileDescriptor>;
  readonly #queue = new SerialQueue();
  #nextSync: Promise<void> | null = null;

  constructor(io: DriveIo, directory: string) {
    this.path = directory;
    this.#opening = retryOnResourceShortage(() =>
      FileDescriptor.open(io, directory, constants.O_RDONLY | constants.O_DIRECTORY),
    );
    void this.#queue.run(() => this.#opening);
  }

  sync(): Promise<void> {
    this.#nextSync ??= this.#queue.run(async () => {
      this.#nextSync = null;
      const handle = await this.#opening;
      this.isOpen = true;
      await syncWithoutRetry(() => handle.sync());
    });
    return this.#nextSync;
  }

  /** Closes the directory after the fsyncs requested so far. */
  close(): void {
    void this.#queue.run(async () => (await this.#opening).close());
  }
}

export class NodeDisk implements Disk {
  /** The directory that was synced last. Opening and closing it would triple the trips through the thread pool. */
  #openDirectory: OpenDirectory | null = null;
  readonly #fileSystemIds = new Map<string, number>();
  readonly #io: DriveIo;

  constructor(io = PROCESS_IO) {
    this.#io = io;
  }

  /** Runs an idempotent operation on one of the drive's threads. */
  protected run<T>(operation: () => Promise<T>): Promise<T> {
    return retryOnResourceShortage(() => this.#io.run('other', operation));
  }

  async makeDirectory(directory: string, apartFrom: readonly string[] = []): Promise<void> {
    const create = (): Promise<string | null> => this.run(() => makeDirectory(directory));
    const firstCreated = await createApart(this.#io, directory, apartFrom, create);
    // The open directory may have been deleted from this path.
    this.#closeDirectory();
    if (firstCreated === null) return;
    let current = path.resolve(directory);
    const top = path.dirname(firstCreated);
    while (current !== top) {
      current = path.dirname(current);
      await this.syncDirectory(current);
    }
  }

  async list(directory: string): Promise<string[]> {
    try {
      return (await this.run(() => fs.readdir(directory))).sort();
    } catch (error) {
      if (getErrnoCode(error) === 'ENOENT') return [];
      throw error;
    }
  }

  async open(file: string, mode: 'create' | 'read' | 'update', hints?: OpenHints): Promise<DiskFile> {
    const isDsync = hints?.writesDurably === true;
    const flags = OPEN_FLAGS[mode] | (isDsync ? constants.O_DSYNC : 0);
    const openFile = hints?.keepsAccessTime === true ? openWithoutAccessTime : openDescriptor;
    const open = (): Promise<FileDescriptor> => retryOnResourceShortage(() => openFile(this.#io, file, flags));
    return new NodeDiskFile(this.#io, file, await createApart(this.#io, file, hints?.apartFrom ?? [], open), isDsync);
  }

  /** Node 26 does this in one round trip to the thread pool. */
  readFile(file: string): Promise<Buffer> {
    return retryOnResourceShortage(() =>
      this.#io.call('read', (done) => readFile(file, { signal: new ReadBudget() as unknown as AbortSignal }, done)),
    );
  }

  async rename(from: string, to: string): Promise<void> {
    await this.run(() => fs.rename(from, to));
    this.#closeDirectory();
  }

  link(from: string, to: string): Promise<void> {
    return this.run(() => fs.link(from, to));
  }

  flushVolume(directory: string): Promise<void> {
    return flushVolume(directory);
  }

  async getFileId(file: string, scope?: FileIdScope): Promise<string> {
    const { dev, ino, ctimeNs, birthtimeNs } = await this.run(() => fs.stat(file, { bigint: true }));
    if (scope === undefined) return `${dev}:${ino}`;
    return `${ino}@${scope === 'creation' && birthtimeNs > 0n ? birthtimeNs : ctimeNs}`;
  }

  remove(file: string): Promise<void> {
    return this.run(() => fs.unlink(file));
  }

  async removeDirectory(directory: string): Promise<void> {
    // Its descriptor would not sync a new directory at the same path.
    if (this.#openDirectory?.path === directory) this.#closeDirectory();
    await this.run(() => fs.rmdir(directory));
  }

  async syncDirectory(directory: string): Promise<void> {
    const opened = this.#openDirectory?.path === directory ? this.#openDirectory : this.#open(directory);
    try {
      await opened.sync();
    } catch (error) {
      this.#closeDirectory(opened);
      // Here EIO indicates a disk failure rather than an unsupported operation.
      if (!opened.isOpen || getErrnoCode(error) === 'EIO' || !UNSUPPORTED_CODES.includes(getErrnoCode(error)))
        throw error;
      throw new DhtError(
        'DHT_ERR_SETTING_INVALID',
        'the directory does not support fsync, so a power failure could lose new files ' +
          `(${String(getErrnoCode(error))}); move the data from ${directory} to another volume`,
        { cause: error },
      );
    }
  }

  #open(directory: string): OpenDirectory {
    this.#closeDirectory();
    const opened = new OpenDirectory(this.#io, directory);
    setTimeout(() => this.#closeDirectory(opened), DIRECTORY_REUSE_MS).unref();
    return (this.#openDirectory = opened);
  }

  #closeDirectory(opened = this.#openDirectory): void {
    if (opened !== this.#openDirectory) return;
    opened?.close();
    this.#openDirectory = null;
  }

  async getSpace(directory: string): Promise<DiskSpace> {
    return await this.run(async () => {
      const fileSystemId = this.#fileSystemIds.get(directory) ?? (await identifyFileSystem(directory));
      this.#fileSystemIds.set(directory, fileSystemId);
      return { ...(await readSpace(directory)), fileSystemId };
    });
  }

  lock(directory: string): Promise<DiskLock> {
    return this.#io.run('other', async () => {
      const lock = await lockDirectory(directory);
      const disown = this.#io.own(() => lock.release());
      const release = (): Promise<void> => {
        disown();
        return lock.release();
      };
      return { ...lock, release: () => this.#io.run('other', release) };
    });
  }
}
