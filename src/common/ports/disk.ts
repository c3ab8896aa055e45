/**
 * File system interface, with only the durability guarantees of POSIX. File contents survive a crash only after `sync`.
 * Creations, links, renames and removals survive only after `syncDirectory`. Paths are absolute and use `/`.
 *
 * Errors carry Node's `code` values (ENOENT, EIO, ENOSPC, EEXIST). DHT_ERR_OVERLOADED is not a disk failure: the
 * process is out of file descriptors or memory, and the operation may be retried.
 * Source: [ALICE] "Persistence properties".
 */
export interface DiskFile {
  /** Reads `length` bytes from `position`, or fewer at the end of the file. */
  read(position: number, length: number): Promise<Buffer>;
  /** Writes the chunks contiguously at `position` as one vectored write. */
  write(position: number, chunks: readonly Uint8Array[]): Promise<void>;
  /**
   * Combines `write` and `sync`, which halves the disk round trips for a log. The file must not have been renamed since
   * it was opened. On failure the contents are undefined.
   */
  writeDurably(position: number, chunks: readonly Uint8Array[]): Promise<void>;
  /** Flushes data and size with fdatasync. On failure the contents are undefined. */
  sync(): Promise<void>;
  truncate(length: number): Promise<void>;
  size(): Promise<number>;
  close(): Promise<void>;
}

/** Affects only speed. */
export interface OpenHints {
  /** Every write will use `writeDurably`. */
  readonly writesDurably: boolean;
}

export interface DiskSpace {
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** 0 if there is no limit or the file system does not report one. */
  readonly totalInodes: number;
  readonly freeInodes: number;
}

export interface DiskLock {
  release(): Promise<void>;
}

export interface Disk {
  /** Creates the directory and its missing parents, durably. */
  makeDirectory(path: string): Promise<void>;
  /** Returns the sorted entry names, or an empty list if the directory does not exist. */
  list(path: string): Promise<string[]>;
  /** With `create`, the file must not exist. With `read` or `update`, it must exist. */
  open(path: string, mode: 'create' | 'read' | 'update', hints?: OpenHints): Promise<DiskFile>;
  /** Opens, reads and closes a file in one step. May reject if the file exceeds 512 KiB. */
  readFile(path: string): Promise<Buffer>;
  /** Atomically replaces `to`. */
  rename(from: string, to: string): Promise<void>;
  /**
   * Creates `to` as a hard link to `from`. Rejects with EEXIST if `to` exists, EMLINK if the file has too many links,
   * and EPERM or ENOTSUP if the file system has no hard links.
   */
  link(from: string, to: string): Promise<void>;
  /** Returns an ID that is equal for two paths if they are hard links to the same file. */
  getFileId(path: string): Promise<string>;
  remove(path: string): Promise<void>;
  syncDirectory(path: string): Promise<void>;
  getSpace(path: string): Promise<DiskSpace>;
  /**
   * Locks the directory with a Unix socket, because Node has no flock and PIDs are not unique across containers.
   * Rejects with DHT_ERR_DATA_DIR_IN_USE if a running process holds the lock. A stale socket is replaced.
   */
  lock(directory: string): Promise<DiskLock>;
}
