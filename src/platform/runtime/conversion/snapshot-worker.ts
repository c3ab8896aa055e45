/**
 * Reads batches of small directories. With a warm cache, blocking system calls cost a quarter of the CPU time of the
 * thread pool's. Whatever is large, irregular or unreadable is left to NodeReadOnlyFiles, which can say why.
 */
import * as fs from 'node:fs';
import { promisify } from 'node:util';
import { parentPort } from 'node:worker_threads';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';
import type { DirectorySnapshot, FileHead, SnapshotEntry } from '../../../common/ports/read-only-files.ts';
import { toBytes } from './byte-paths.ts';
import { getKind, NO_ACCESS_TIME, OPEN_FLAGS, toStatus } from './file-status.ts';

export interface SnapshotRequest {
  /** A canonical byte path. */
  readonly directory: string;
  readonly names: readonly string[];
  readonly fileName: string;
}

export type SnapshotReply = readonly (DirectorySnapshot | null | undefined)[];

/** Bounds what readdir loads. A size of zero means that the file system does not tell. */
const MAX_DIRECTORY_BYTES = 16 * 1024;
const MAX_ENTRIES = 256;
const WHOLE_FILE_BYTES = 32 * 1024;
const HEAD_BYTES = 8 * 1024;
/** Limits what a reply holds below the requested directories. */
const MAX_NESTED_BYTES = 512 * 1024;
const ENTRY_BYTES = 256;
const MAX_DEPTH = 16;
/** A directory that takes longer came from the drive and not from the cache. */
const SLOW_MS = 0.25;
/** Preemption or a garbage collection delays only one directory. */
const MAX_SLOW_STREAK = 3;
const POOLED_CONCURRENCY = 12;

interface SystemCalls {
  lstat(path: fs.PathLike): Promise<fs.Stats> | fs.Stats;
  readdir(path: fs.PathLike, options: typeof READDIR_OPTIONS): Promise<fs.Dirent[]> | fs.Dirent[];
  open(path: fs.PathLike, flags: number): Promise<number> | number;
  fstat(fd: number, options: { bigint: true }): Promise<fs.BigIntStats> | fs.BigIntStats;
  read(fd: number, buffers: Uint8Array[]): Promise<{ bytesRead: number }> | { bytesRead: number };
  close(fd: number): Promise<void> | void;
}

const READDIR_OPTIONS = { encoding: 'latin1', withFileTypes: true } as const;
const BLOCKING: SystemCalls = {
  lstat: fs.lstatSync,
  readdir: fs.readdirSync,
  open: fs.openSync,
  fstat: fs.fstatSync,
  read: (fd, buffers) => ({ bytesRead: fs.readvSync(fd, buffers) }),
  close: fs.closeSync,
};
/** Keeps several requests in the drive's queue. */
const POOLED: SystemCalls = {
  lstat: promisify(fs.lstat),
  readdir: promisify(fs.readdir),
  open: promisify(fs.open),
  fstat: promisify(fs.fstat),
  read: promisify(fs.readv),
  close: promisify(fs.close),
};

class Batch {
  /** Each holds the heads of several files, and is transferred with the reply. */
  readonly slabs: ArrayBuffer[] = [];
  readonly #request: SnapshotRequest;
  #calls = BLOCKING;
  #openFlags = OPEN_FLAGS | NO_ACCESS_TIME;
  #slabOffset = 0;
  #nestedBytes = 0;
  #directories = 0;

  constructor(request: SnapshotRequest) {
    this.#request = request;
  }

  async run(): Promise<SnapshotReply> {
    const { directory, names } = this.#request;
    const snapshots: SnapshotReply[number][] = [];
    let next = 0;
    const takeNext = async (): Promise<void> => {
      const index = next++;
      snapshots[index] = await this.#take(`${directory}/${names[index] ?? ''}`, 0);
    };
    for (let streak = 0; next < names.length && streak < MAX_SLOW_STREAK;) {
      const [startMs, before] = [performance.now(), this.#directories];
      await takeNext();
      streak = performance.now() - startMs > SLOW_MS * (this.#directories - before) ? streak + 1 : 0;
    }
    this.#calls = POOLED;
    const takeRest = async (): Promise<void> => {
      while (next < names.length) await takeNext();
    };
    await Promise.all(Array.from({ length: POOLED_CONCURRENCY }, takeRest));
    return snapshots;
  }

  async #take(path: string, depth: number): Promise<SnapshotReply[number]> {
    this.#directories++;
    let stats: fs.Stats | undefined;
    try {
      stats = await this.#calls.lstat(toPathLike(path));
      const isSmall = stats.size > 0 && stats.size <= MAX_DIRECTORY_BYTES && stats.nlink <= MAX_ENTRIES;
      return stats.isDirectory() && isSmall ? await this.#list(path, depth) : undefined;
    } catch (error) {
      return stats === undefined && getErrnoCode(error) === 'ENOENT' ? null : undefined;
    }
  }

  async #list(path: string, depth: number): Promise<DirectorySnapshot | undefined> {
    const found = await this.#calls.readdir(toPathLike(path), READDIR_OPTIONS);
    if (found.length > MAX_ENTRIES) return undefined;
    if (depth > 0) this.#nestedBytes += ENTRY_BYTES * (found.length + 1);
    const entries: SnapshotEntry[] = [];
    let head: FileHead | undefined;
    for (const entry of found) {
      const [name, kind] = [entry.name, getKind(entry)];
      if (kind === 'file' && name === this.#request.fileName) head = await this.#readHead(`${path}/${name}`);
      const descends = kind === 'directory' && depth < MAX_DEPTH && this.#nestedBytes < MAX_NESTED_BYTES;
      entries.push(descends ? [name, kind, await this.#take(`${path}/${name}`, depth + 1)] : [name, kind]);
    }
    if (depth > 0) this.#nestedBytes += head?.bytes.length ?? 0;
    return { entries, head };
  }

  async #readHead(path: string): Promise<FileHead | undefined> {
    const fd = await this.#open(toPathLike(path));
    try {
      const status = toStatus(await this.#calls.fstat(fd, { bigint: true }));
      if (status.kind !== 'file') return undefined;
      const bytes = this.#allocate(status.size <= WHOLE_FILE_BYTES ? status.size : HEAD_BYTES);
      return (await this.#calls.read(fd, [bytes])).bytesRead === bytes.length ? { status, bytes } : undefined;
    } finally {
      await this.#calls.close(fd);
    }
  }

  async #open(path: fs.PathLike): Promise<number> {
    try {
      return await this.#calls.open(path, this.#openFlags);
    } catch (error) {
      if (getErrnoCode(error) !== 'EPERM') throw error;
      return await this.#calls.open(path, (this.#openFlags = OPEN_FLAGS));
    }
  }

  #allocate(length: number): Uint8Array {
    let slab = this.slabs.at(-1);
    if (slab === undefined || this.#slabOffset + length > slab.byteLength) {
      this.slabs.push((slab = new ArrayBuffer(Math.min(length * 32, 3 * WHOLE_FILE_BYTES))));
      this.#slabOffset = 0;
    }
    this.#slabOffset += length;
    return new Uint8Array(slab, this.#slabOffset - length, length);
  }
}

/** Node.js encodes a string as UTF-8, which is faster than a buffer but right only for ASCII. */
function toPathLike(path: string): fs.PathLike {
  return /[\x80-\xff]/.test(path) ? toBytes(path) : path;
}

parentPort?.on('message', (request: SnapshotRequest) => {
  const batch = new Batch(request);
  void batch.run().then((reply) => parentPort?.postMessage(reply, batch.slabs));
});
