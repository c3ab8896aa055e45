/**
 * Reads directory trees that another program wrote, and that may be damaged or hostile. Nothing below a root is reached
 * through a symbolic link, and only regular files are opened.
 *
 * A `root` is an ordinary path. A `path` is relative to it, and like an entry's name is a byte string (one character
 * per byte, "latin1"), because file names need not be UTF-8. The empty path is the root.
 *
 * Each method returns null if the path does not exist, and throws `UnreadableFileError` if the fault lies with the file
 * or its drive. Other errors, such as a lack of file descriptors, say nothing about the file.
 */
export interface ReadOnlyFiles {
  /** Holds all names in memory, so it is not for a directory that may have keys. */
  list(root: string, path: string): Promise<ReadonlyMap<string, FileKind> | null>;
  /**
   * Streams the entries in small batches, in no particular order, or nothing if there is no such directory. An entry
   * that is created or deleted meanwhile may be omitted.
   */
  readDirectory(root: string, path: string): AsyncIterable<readonly DirectoryEntry[]>;
  stat(root: string, path: string): Promise<FileStatus | null>;
  open(root: string, path: string): Promise<ReadOnlyFile | null>;
  /**
   * Reads many small subdirectories of `path` at a fraction of the cost of the other methods.
   *
   * @param fileName - The file in each directory whose head is read too.
   * @returns For each name, null if it does not exist, or undefined if only the other methods can tell what it is.
   */
  takeSnapshots?(
    root: string,
    path: string,
    names: readonly string[],
    fileName: string,
  ): Promise<readonly (DirectorySnapshot | null | undefined)[]>;
}

/** "other" is a symbolic link, FIFO, socket or device. */
export type FileKind = 'file' | 'directory' | 'other';

export type DirectoryEntry = readonly [name: string, kind: FileKind];

export interface DirectorySnapshot {
  readonly entries: readonly SnapshotEntry[];
  readonly head?: FileHead | undefined;
}

/** A subdirectory may come with its own snapshot, which is null if it has vanished. */
export type SnapshotEntry = readonly [name: string, kind: FileKind, snapshot?: DirectorySnapshot | null | undefined];

export interface FileHead {
  readonly status: FileStatus;
  /** The whole file if it is small, or else at least its first 8 KiB. */
  readonly bytes: Uint8Array;
}

export interface FileStatus {
  readonly kind: FileKind;
  /** Whether it is a symbolic link. */
  readonly isLink: boolean;
  /** In Unix milliseconds, rounded down. */
  readonly modifiedMs: number;
  readonly size: number;
  readonly allocatedBytes: number;
  /** Changes if the file is modified or replaced, but not with its owner or mode, or when it is mounted elsewhere. */
  readonly stamp: string;
}

export interface ReadOnlyFile {
  readonly status: FileStatus;
  /** Returns fewer bytes only at the end of the file. */
  read(offset: number, length: number): Promise<Buffer>;
  close(): Promise<void>;
}

/** The message is a short reason, such as "EIO", without the path. */
export class UnreadableFileError extends Error {
  override readonly name = 'UnreadableFileError';
}
