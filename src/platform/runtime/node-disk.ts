/**
 * The Disk port on Node: positioned reads and gathered writes on FileHandles.
 *
 * What it adds to the plain calls: a partial write is continued, a new directory is made durable level by level, a
 * shortage of files or memory is told from a failure of the disk, and there is the directory lock.
 *
 * The lock is a Unix socket in the directory, for Node has no flock and in a container every process has PID 1. A
 * socket that nobody answers is left over from a dead process and is moved aside; should the holder turn out to be
 * alive after all (two starts at the same moment), it is put back. Socket paths end at 108 bytes on Linux and 104
 * elsewhere, so a long directory is named through /proc/self/fd.
 *
 * Some volumes have no sockets (exFAT, SMB shares), and some can't sync a directory, so that a power failure may take
 * new files away: a node refuses them, for two nodes on one directory, or a log that is gone, cost data.
 */
import { constants } from 'node:fs';
import * as fs from 'node:fs/promises';
import * as net from 'node:net';
import * as path from 'node:path';
import { fillsPages, PAGE_BYTES } from '../../common/domain/body-memory.ts';
import { DhtError } from '../../common/domain/error-catalogue.ts';
import type { Disk, DiskFile, DiskLock, DiskSpace } from '../../common/ports/disk.ts';
import { codeOf } from './error-code.ts';
import { makeDirectory } from './make-directory.ts';
import { despiteShortage, shortageError } from './resource-shortage.ts';

const LOCK_NAME = 'lock';
const LOCK_ASIDE_NAME = 'lock.stale';
/** Bytes of a Unix socket's path that every platform takes. */
const SOCKET_PATH_BYTES_MAX = 100;
/** Milliseconds in which a living holder's socket accepts; the kernel does it, however busy the process is. */
const LOCK_ANSWER_TIMEOUT_MS = 2000;
/** What a call fails with that the file system doesn't know. */
const UNSUPPORTED: readonly unknown[] = ['EPERM', 'EIO', 'EINVAL', 'ENOSYS', 'ENOTSUP', 'EOPNOTSUPP'];

const OPEN_FLAGS = {
  create: constants.O_RDWR | constants.O_CREAT | constants.O_EXCL,
  read: constants.O_RDONLY,
  update: constants.O_RDWR,
} as const;

class NodeDiskFile implements DiskFile {
  readonly #path: string;
  readonly #handle: fs.FileHandle;
  /** A second descriptor whose writes return when they are on the medium; opened when first wanted. */
  #durable: fs.FileHandle | null = null;
  /** One whose writes go past the system's cache; null: the volume, or the platform, has none. */
  #direct: Promise<fs.FileHandle | null> | undefined;

  constructor(file: string, handle: fs.FileHandle) {
    this.#path = file;
    this.#handle = handle;
  }

  async read(position: number, length: number): Promise<Buffer> {
    const buffer = Buffer.allocUnsafe(length);
    let filled = 0;
    while (filled < length) {
      const { bytesRead } = await despiteShortage(() =>
        this.#handle.read(buffer, filled, length - filled, position + filled),
      );
      if (bytesRead === 0) break;
      filled += bytesRead;
    }
    return filled === length ? buffer : buffer.subarray(0, filled);
  }

  async write(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    const odd = position % PAGE_BYTES === 0 ? chunks.findIndex((chunk) => !fillsPages(chunk)) : 0;
    const written = odd === 0 ? 0 : await this.#writeDirectly(position, odd < 0 ? chunks : chunks.slice(0, odd));
    const rest = withoutFirstBytes(chunks, written);
    if (rest.length > 0) await despiteShortage(() => writeAll(this.#handle, position + written, rest));
  }

  /**
   * Without a copy to the system's cache, which costs more than all else that happens to a large body. Returns how
   * many bytes were written.
   */
  async #writeDirectly(position: number, chunks: readonly Uint8Array[]): Promise<number> {
    const direct = await (this.#direct ??= openDirectly(this.#path));
    if (direct === null) return 0;
    const written = await direct.writev(chunks, position).catch(() => null);
    if (written !== null) return written.bytesWritten;
    // The volume can't do it after all. If something else is wrong, the ordinary write that follows says what.
    this.#direct = direct.close().then(
      () => null,
      () => null,
    );
    return 0;
  }

  /** One call at a time. */
  async writeDurably(position: number, chunks: readonly Uint8Array[]): Promise<void> {
    const durable = (this.#durable ??= await despiteShortage(() =>
      fs.open(this.#path, constants.O_WRONLY | constants.O_DSYNC),
    ));
    await despiteShortage(() => writeAll(durable, position, chunks));
  }

  sync(): Promise<void> {
    return syncOnce(() => this.#handle.datasync());
  }

  truncate(length: number): Promise<void> {
    return despiteShortage(() => this.#handle.truncate(length));
  }

  async size(): Promise<number> {
    return (await this.#handle.stat()).size;
  }

  async close(): Promise<void> {
    await this.#durable?.close();
    await (await this.#direct)?.close();
    await this.#handle.close();
  }
}

async function openDirectly(file: string): Promise<fs.FileHandle | null> {
  // Only Linux has it.
  if (!Object.hasOwn(constants, 'O_DIRECT')) return null;
  return fs.open(file, constants.O_WRONLY | constants.O_DIRECT).catch(() => null);
}

/** Never repeated: after a failed sync the system may take for written what isn't, and the next one would succeed. */
async function syncOnce(sync: () => Promise<void>): Promise<void> {
  try {
    await sync();
  } catch (error) {
    throw shortageError(error) ?? error;
  }
}

/** Goes on after a partial write. */
async function writeAll(handle: fs.FileHandle, position: number, chunks: readonly Uint8Array[]): Promise<void> {
  let left = chunks.filter((chunk) => chunk.length > 0);
  let at = position;
  while (left.length > 0) {
    const { bytesWritten } = await handle.writev(left, at);
    at += bytesWritten;
    left = withoutFirstBytes(left, bytesWritten);
  }
}

function withoutFirstBytes(chunks: readonly Uint8Array[], byteCount: number): Uint8Array[] {
  let skip = byteCount;
  const left: Uint8Array[] = [];
  for (const chunk of chunks) {
    if (skip < chunk.length) left.push(skip === 0 ? chunk : chunk.subarray(skip));
    skip = Math.max(0, skip - chunk.length);
  }
  return left;
}

export class NodeDisk implements Disk {
  async makeDirectory(directory: string): Promise<void> {
    const first = await despiteShortage(() => makeDirectory(directory));
    if (first === null) return;
    let created = path.resolve(directory);
    const top = path.dirname(first);
    while (created !== top) {
      created = path.dirname(created);
      await this.syncDirectory(created);
    }
  }

  async list(directory: string): Promise<string[]> {
    try {
      return (await despiteShortage(() => fs.readdir(directory))).sort();
    } catch (error) {
      if (codeOf(error) === 'ENOENT') return [];
      throw error;
    }
  }

  async open(file: string, mode: 'create' | 'read' | 'update'): Promise<DiskFile> {
    return new NodeDiskFile(file, await despiteShortage(() => fs.open(file, OPEN_FLAGS[mode], 0o640)));
  }

  rename(from: string, to: string): Promise<void> {
    return despiteShortage(() => fs.rename(from, to));
  }

  remove(file: string): Promise<void> {
    return despiteShortage(() => fs.unlink(file));
  }

  async syncDirectory(directory: string): Promise<void> {
    const handle = await despiteShortage(() => fs.open(directory, constants.O_RDONLY));
    try {
      await syncOnce(() => handle.sync());
    } catch (error) {
      // EIO is a disk that fails, not one that can't.
      if (codeOf(error) === 'EIO' || !UNSUPPORTED.includes(codeOf(error))) throw error;
      throw unfit(directory, "can't be synced, so a power failure could take new files away", error);
    } finally {
      await handle.close();
    }
  }

  async space(directory: string): Promise<DiskSpace> {
    const { blocks, bavail, bsize, files, ffree } = await despiteShortage(() => fs.statfs(directory));
    return { totalBytes: blocks * bsize, freeBytes: bavail * bsize, totalInodes: files, freeInodes: ffree };
  }

  async lock(directory: string): Promise<DiskLock> {
    const anchor = await fs.open(directory, constants.O_RDONLY);
    try {
      const place = socketDirectory(directory, anchor.fd);
      const server = await lockBySocket(directory, place);
      if (server === null) throw new DhtError('DHT_ERR_DATA_DIR_IN_USE', `a running process uses ${directory}`);
      return {
        release: async () => {
          await new Promise<void>((resolve) => {
            server.close(() => {
              resolve();
            });
          });
          await anchor.close();
        },
      };
    } catch (error) {
      await anchor.close();
      throw error;
    }
  }
}

/** A name for the directory that is short enough for a socket in it. */
function socketDirectory(directory: string, fd: number): string {
  const relative = path.relative(process.cwd(), directory);
  for (const place of [directory, relative]) {
    if (Buffer.byteLength(path.join(place, LOCK_ASIDE_NAME)) <= SOCKET_PATH_BYTES_MAX) return place;
  }
  if (process.platform === 'linux') return `/proc/self/fd/${fd}`;
  throw new DhtError(
    'DHT_ERR_SETTING_INVALID',
    `the path of the data directory is too long for a socket in it, give a shorter --data-dir: ${directory}`,
  );
}

/** Null: a running process holds the lock. */
async function lockBySocket(directory: string, place: string): Promise<net.Server | null> {
  try {
    return (await listenOn(path.join(place, LOCK_NAME))) ?? (await replaceStale(directory, place));
  } catch (error) {
    if (!UNSUPPORTED.includes(codeOf(error))) throw error;
    throw unfit(directory, "can't be locked, because no Unix socket can be made in it", error);
  }
}

/** The volume lacks something without which data could be lost. */
function unfit(directory: string, lack: string, cause: unknown): DhtError {
  const detail = `the directory ${lack} (${String(codeOf(cause))}): put --data-dir on another volume than ${directory}`;
  return new DhtError('DHT_ERR_SETTING_INVALID', detail, { cause });
}

/** Null: the name is taken. */
function listenOn(socket: string): Promise<net.Server | null> {
  return new Promise((resolve, reject) => {
    const server = net.createServer((stream) => {
      stream.destroy();
    });
    server.once('error', (error) => {
      if (codeOf(error) === 'EADDRINUSE') resolve(null);
      else reject(error);
    });
    server.listen(socket, () => {
      // An accept that fails costs who asked, not the process.
      server.on('error', () => undefined);
      server.unref();
      resolve(server);
    });
  });
}

function isAnswered(socket: string): Promise<boolean> {
  return new Promise((resolve) => {
    const stream = net.connect(socket);
    const timer = setTimeout(() => {
      finish(true);
    }, LOCK_ANSWER_TIMEOUT_MS);
    const finish = (answer: boolean): void => {
      clearTimeout(timer);
      stream.destroy();
      resolve(answer);
    };
    stream.once('connect', () => {
      finish(true);
    });
    stream.once('error', (error) => {
      finish(codeOf(error) !== 'ECONNREFUSED' && codeOf(error) !== 'ENOENT');
    });
  });
}

/** Takes over the lock of a dead process; null when its holder lives. */
async function replaceStale(directory: string, place: string): Promise<net.Server | null> {
  if (await isAnswered(path.join(place, LOCK_NAME))) return null;
  const held = path.join(directory, LOCK_NAME);
  const aside = path.join(directory, LOCK_ASIDE_NAME);
  await fs.rename(held, aside).catch(ignoreMissing);
  if (await isAnswered(path.join(place, LOCK_ASIDE_NAME))) {
    await fs.rename(aside, held);
    return null;
  }
  await fs.unlink(aside).catch(ignoreMissing);
  return listenOn(path.join(place, LOCK_NAME));
}

function ignoreMissing(error: unknown): void {
  if (codeOf(error) !== 'ENOENT') throw error;
}
