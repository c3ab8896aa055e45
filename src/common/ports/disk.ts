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

/** An implementation may ignore them. */
export interface OpenHints {
  /** Every write will use `writeDurably`. */
  readonly writesDurably?: boolean;
  /** Reads should not update the access time, which would wake the drive. */
  readonly keepsAccessTime?: boolean;
  /** A new file's inode should not share a disk block with those of these paths, which need not exist. */
  readonly apartFrom?: readonly string[];
}

export interface DiskSpace {
  /** Equal for directories that are known to share a file system, even on different hosts. Changes with a reboot. */
  readonly fileSystemId?: number;
  /** Excludes reserved blocks. 0 if unknown, and at most `MAX_VOLUME_BYTES`. */
  readonly totalBytes: number;
  readonly freeBytes: number;
  /** 0 if there is no limit or the file system does not report one. */
  readonly totalInodes: number;
  readonly freeInodes: number;
}

/** A volume on which the operating system's lock may not exclude every process. */
export interface SharedVolume {
  /** Equal for two processes only if their locks exclude each other. Hex digits, or null if unknown. */
  readonly scope: string | null;
  /** Whether the volume is a pool of this machine's drives, such as mergerfs. */
  readonly isDrivePool: boolean;
  /** Discards the cached attributes of a file, or entries of a directory. Never rejects. */
  revalidate(path: string): Promise<void>;
  /** Gives the empty file `target` the owner of `source`, if this process may. Never rejects. */
  copyOwner(source: string, target: string): Promise<void>;
  /** Makes `DiskLock.verify` fail for a process on the file server's own disk, which holds no lease. */
  revokeFileLock(): Promise<void>;
  /** Until the lock is released, marks the socket as a lease holder's. */
  pinSocket(): Promise<void>;
  /** Replaces the socket of the previous process, which must have stopped. */
  replaceSocket(): Promise<void>;
}

export interface DiskLock {
  /** If set, the holder also needs a lease before it writes. */
  readonly shared?: SharedVolume;
  /** Rejects if the lock has been lost. Returns null if it is known to be held without I/O. */
  readonly verify?: () => Promise<void> | null;
  release(): Promise<void>;
}

export interface Disk {
  /** Creates the directory and its missing parents, durably. See `OpenHints` for `apartFrom`. */
  makeDirectory(path: string, apartFrom?: readonly string[]): Promise<void>;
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
  /**
   * Returns an ID that is equal for two paths if they are hard links to the same file.
   *
   * @param scope - With `image`, the ID stays the same in every block-level image of the volume, for as long as the
   *   file is unchanged. No copy of the file has it, even if that reuses its inode. With `creation`, the ID also
   *   outlasts a change of the owner or mode, if the file system records birth times.
   */
  getFileId(path: string, scope?: FileIdScope): Promise<string>;
  remove(path: string): Promise<void>;
  /** Rejects with ENOTEMPTY unless the directory is empty. */
  removeDirectory(path: string): Promise<void>;
  syncDirectory(path: string): Promise<void>;
  /** Makes the kernel write back now what it would write later, such as journaled metadata. Guarantees nothing. */
  flushVolume?(directory: string): Promise<void>;
  getSpace(path: string): Promise<DiskSpace>;
  /**
   * Locks the directory until the lock is released or the process ends. Rejects with DHT_ERR_DATA_DIR_IN_USE if another
   * process holds the lock. Writers call this through a `DirectoryGuard`, which also covers other machines.
   */
  lock(directory: string): Promise<DiskLock>;
}

/** See `Disk.getFileId`. */
export type FileIdScope = 'image' | 'creation';
