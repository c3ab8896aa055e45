/**
 * Implements the Disk interface with Node.js positional reads and vectored writes. It completes partial writes, syncs
 * each level of a new directory, and locks the data directory. File descriptor or memory exhaustion (a resource
 * shortage) is retried instead of being treated as a disk failure.
 *
 * The lock is a Unix socket in the directory, because Node.js has no flock and PID files do not work across containers.
 * A socket that accepts no connections is considered stale and is renamed. If a concurrently starting process turns out
 * to be listening on the renamed socket, the rename is undone. Socket paths are limited to 108 bytes on Linux and 104
 * elsewhere, so long paths go through /proc/self/fd.
 *
 * Volumes without Unix sockets (exFAT, SMB) or without directory fsync are rejected. Data would be lost if two nodes
 * shared a directory or if a log file disappeared in a power failure.
 */
import { constants, readFile } from 'node:fs';
import * as fs from 'node:fs/promises';
import * as net from 'node:net';
import * as path from 'node:path';
import { allocateBuffer, isPageAligned, PAGE_BYTES } from '../../common/domain/body-memory.ts';
import { DhtError } from '../../common/domain/error-catalog.ts';
import type { Disk, DiskFile, DiskLock, DiskSpace, OpenHints } from '../../common/ports/disk.ts';
import { getErrnoCode } from './error-code.ts';
import { FileDescriptor } from './file-descriptor.ts';
import { makeDirectory } from './make-directory.ts';
import { limitRead } from './read-limit.ts';
import { retryOnResourceShortage, toShortageError } from './resource-shortage.ts';

export const LOCK_NAME = 'lock';
const STALE_LOCK_NAME = 'lock.stale';
/** A socket path length that all platforms support. */
const MAX_SOCKET_PATH_BYTES = 100;
/** The kernel accepts connections on behalf of the lock holder, so even a busy process responds within this time. */
const LOCK_PROBE_TIMEOUT_MS = 2000;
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
  readonly #path: string;
  readonly #handle: FileDescriptor;
  /** O_DSYNC descriptor. Opened on first use, unless it is `#handle`. */
  #syncHandle: FileDescriptor | null;
  /** O_DIRECT descriptor, opened on first use. Resolves to null if the volume or platform does not support it. */
  #directHandle: Promise<FileDescriptor | null> | undefined;

  constructor(file: string, handle: FileDescriptor, isDsync: boolean) {
    this.#path = file;
    this.#handle = handle;
    this.#syncHandle = isDsync ? handle : null;
  }

  read(position: number, length: number): Promise<Buffer> {
    return limitRead(() => this.#read(position, length));
  }

  async #read(position: number, length: number): Promise<Buffer> {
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
    const directHandle = await (this.#directHandle ??= openDirect(this.#path));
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
      FileDescriptor.open(this.#path, constants.O_WRONLY | constants.O_DSYNC),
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

async function openDirect(file: string): Promise<FileDescriptor | null> {
  // O_DIRECT exists only on Linux.
  if (!Object.hasOwn(constants, 'O_DIRECT')) return null;
  return FileDescriptor.open(file, constants.O_WRONLY | constants.O_DIRECT).catch(() => null);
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
  /** Resolves when the last fsync has ended. Never rejects. */
  #tail: Promise<unknown>;
  #nextSync: Promise<void> | null = null;

  constructor(directory: string) {
    this.path = directory;
    this.#opening = retryOnResourceShortage(() => FileDescriptor.open(directory, constants.O_RDONLY));
    this.#tail = this.#opening.catch(() => undefined);
  }

  sync(): Promise<void> {
    if (this.#nextSync !== null) return this.#nextSync;
    const sync = this.#tail.then(async () => {
      this.#nextSync = null;
      const handle = await this.#opening;
      this.isOpen = true;
      await syncWithoutRetry(() => handle.sync());
    });
    this.#tail = sync.catch(() => undefined);
    return (this.#nextSync = sync);
  }

  /** Closes the directory after the fsyncs requested so far. */
  close(): void {
    this.#tail.then(async () => (await this.#opening).close()).catch(() => undefined);
  }
}

export class NodeDisk implements Disk {
  /** The directory that was synced last. Opening and closing it would triple the trips through the thread pool. */
  #openDirectory: OpenDirectory | null = null;

  async makeDirectory(directory: string): Promise<void> {
    const firstCreated = await retryOnResourceShortage(() => makeDirectory(directory));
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
      return (await retryOnResourceShortage(() => fs.readdir(directory))).sort();
    } catch (error) {
      if (getErrnoCode(error) === 'ENOENT') return [];
      throw error;
    }
  }

  async open(file: string, mode: 'create' | 'read' | 'update', hints?: OpenHints): Promise<DiskFile> {
    const isDsync = hints?.writesDurably === true;
    const flags = OPEN_FLAGS[mode] | (isDsync ? constants.O_DSYNC : 0);
    const open = (): Promise<FileDescriptor> => retryOnResourceShortage(() => FileDescriptor.open(file, flags, 0o640));
    return new NodeDiskFile(file, await (mode === 'read' ? limitRead(open) : open()), isDsync);
  }

  /** Node 26 does this in one round trip to the thread pool. */
  readFile(file: string): Promise<Buffer> {
    const read = (): Promise<Buffer> =>
      new Promise((resolve, reject) => {
        const signal = new ReadBudget() as unknown as AbortSignal;
        readFile(file, { signal }, (error, content) => (error === null ? resolve(content) : reject(error)));
      });
    return limitRead(() => retryOnResourceShortage(read));
  }

  async rename(from: string, to: string): Promise<void> {
    await retryOnResourceShortage(() => fs.rename(from, to));
    this.#closeDirectory();
  }

  link(from: string, to: string): Promise<void> {
    return retryOnResourceShortage(() => fs.link(from, to));
  }

  async getFileId(file: string): Promise<string> {
    const { dev, ino } = await retryOnResourceShortage(() => fs.stat(file, { bigint: true }));
    return `${dev}:${ino}`;
  }

  remove(file: string): Promise<void> {
    return retryOnResourceShortage(() => fs.unlink(file));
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
      throw createUnsupportedVolumeError(
        directory,
        'does not support fsync, so a power failure could lose new files',
        error,
      );
    }
  }

  #open(directory: string): OpenDirectory {
    this.#closeDirectory();
    const opened = new OpenDirectory(directory);
    setTimeout(() => this.#closeDirectory(opened), DIRECTORY_REUSE_MS).unref();
    return (this.#openDirectory = opened);
  }

  #closeDirectory(opened = this.#openDirectory): void {
    if (opened !== this.#openDirectory) return;
    opened?.close();
    this.#openDirectory = null;
  }

  async getSpace(directory: string): Promise<DiskSpace> {
    const { blocks, bavail, bsize, files, ffree } = await retryOnResourceShortage(() => fs.statfs(directory));
    const totalBytes = blocks * bsize;
    const freeBytes = Math.min(totalBytes, bavail * bsize);
    return { totalBytes, freeBytes, totalInodes: files, freeInodes: ffree };
  }

  async lock(directory: string): Promise<DiskLock> {
    const directoryHandle = await fs.open(directory, constants.O_RDONLY);
    try {
      const socketDir = getSocketDirectory(directory, directoryHandle.fd);
      const server = await lockBySocket(directory, socketDir);
      if (server === null) throw new DhtError('DHT_ERR_DATA_DIR_IN_USE', `${directory} is in use by another process`);
      return {
        release: async () => {
          await new Promise<void>((resolve) => {
            server.close(() => {
              resolve();
            });
          });
          await directoryHandle.close();
        },
      };
    } catch (error) {
      await directoryHandle.close();
      throw error;
    }
  }
}

/** Whether a running process holds the directory's lock. Unlike `lock`, this writes nothing. */
export async function isDirectoryLocked(directory: string): Promise<boolean> {
  const directoryHandle = await fs.open(directory, constants.O_RDONLY);
  try {
    return await isListening(path.join(getSocketDirectory(directory, directoryHandle.fd), LOCK_NAME));
  } finally {
    await directoryHandle.close();
  }
}

/** Returns a path to the directory that is short enough to hold a Unix socket. */
function getSocketDirectory(directory: string, fd: number): string {
  const relative = path.relative(process.cwd(), directory);
  for (const socketDir of [directory, relative]) {
    if (Buffer.byteLength(path.join(socketDir, STALE_LOCK_NAME)) <= MAX_SOCKET_PATH_BYTES) return socketDir;
  }
  if (process.platform === 'linux') return `/proc/self/fd/${fd}`;
  throw new DhtError(
    'DHT_ERR_SETTING_INVALID',
    `the data directory path is too long for its lock socket; use a shorter --data-dir: ${directory}`,
  );
}

/** Returns null if a running process holds the lock. */
async function lockBySocket(directory: string, socketDir: string): Promise<net.Server | null> {
  try {
    return (await listenOn(path.join(socketDir, LOCK_NAME))) ?? (await replaceStaleLock(directory, socketDir));
  } catch (error) {
    if (!UNSUPPORTED_CODES.includes(getErrnoCode(error))) throw error;
    throw createUnsupportedVolumeError(directory, 'cannot be locked because it does not support Unix sockets', error);
  }
}

/** Builds the error for a volume that lacks a feature required for durability. */
function createUnsupportedVolumeError(directory: string, problem: string, cause: unknown): DhtError {
  const code = String(getErrnoCode(cause));
  const detail = `the directory ${problem} (${code}); move --data-dir from ${directory} to another volume`;
  return new DhtError('DHT_ERR_SETTING_INVALID', detail, { cause });
}

/** Returns null if the socket path already exists. */
function listenOn(socket: string): Promise<net.Server | null> {
  return new Promise((resolve, reject) => {
    const server = net.createServer((stream) => {
      stream.destroy();
    });
    server.once('error', (error) => {
      if (getErrnoCode(error) === 'EADDRINUSE') resolve(null);
      else reject(error);
    });
    server.listen(socket, () => {
      // A failed accept must not crash the process.
      server.on('error', () => undefined);
      server.unref();
      resolve(server);
    });
  });
}

function isListening(socket: string): Promise<boolean> {
  return new Promise((resolve) => {
    const stream = net.connect(socket);
    const timer = setTimeout(() => {
      finish(true);
    }, LOCK_PROBE_TIMEOUT_MS);
    const finish = (isAlive: boolean): void => {
      clearTimeout(timer);
      stream.destroy();
      resolve(isAlive);
    };
    stream.once('connect', () => {
      finish(true);
    });
    stream.once('error', (error) => {
      finish(getErrnoCode(error) !== 'ECONNREFUSED' && getErrnoCode(error) !== 'ENOENT');
    });
  });
}

/** Takes over the lock of a dead process. Returns null if the holder is alive. */
async function replaceStaleLock(directory: string, socketDir: string): Promise<net.Server | null> {
  if (await isListening(path.join(socketDir, LOCK_NAME))) return null;
  const lockPath = path.join(directory, LOCK_NAME);
  const stalePath = path.join(directory, STALE_LOCK_NAME);
  await fs.rename(lockPath, stalePath).catch(ignoreMissing);
  if (await isListening(path.join(socketDir, STALE_LOCK_NAME))) {
    await fs.rename(stalePath, lockPath);
    return null;
  }
  await fs.unlink(stalePath).catch(ignoreMissing);
  return listenOn(path.join(socketDir, LOCK_NAME));
}

function ignoreMissing(error: unknown): void {
  if (getErrnoCode(error) !== 'ENOENT') throw error;
}
