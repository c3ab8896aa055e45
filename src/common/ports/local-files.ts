/** Interface to the CLI user's files. All errors have user-facing messages. */
import type { BodySource } from '../domain/registers/object-operation.ts';

/** The file was modified while being read, so the data is inconsistent. */
export class FileChangedError extends Error {
  constructor(path: string) {
    super(`${path} changed while it was being read; upload a copy of it instead`);
  }
}

/** A file opened for sequential reading. */
export interface OpenFile extends BodySource {
  /** Size in bytes, or null if unknown. */
  readonly size: number | null;
  /** The content's SHA-256 in hex, if it was requested and the size is known. */
  readonly sha256?: string | undefined;
  close(): Promise<void>;
}

export interface FoundFile {
  readonly path: string;
  /** Path segments relative to the scanned directory. */
  readonly segments: readonly string[];
  readonly size: number;
}

/** An entry that a directory scan skipped. */
export interface SkippedFile {
  readonly path: string;
  readonly skipReason: string;
  /** True if skipping this entry makes a recursive upload incomplete. */
  readonly isError: boolean;
}

/** The target of a download. */
export interface FileTarget {
  readonly path: string;
  /** Returns the `x-dht-version` token of a partial file from an earlier download, if any. */
  findPartialVersion(): Promise<string | null>;
  /** Opens or creates the partial file of this version, and removes those of other versions. */
  openPartial(version: string): Promise<PartialFile>;
}

/** A temporary file in the target's directory, used until the download completes. */
export interface PartialFile {
  /** Bytes already present when the file was opened. */
  readonly size: number;
  /** Opens the previously downloaded bytes for reading. */
  openExisting(): Promise<OpenFile>;
  append(bytes: Uint8Array): Promise<void>;
  /** Moves the data to the target. An existing target keeps its owner, permissions and hard links. */
  finish(): Promise<void>;
  /** Closes the file without committing it, and either keeps it for a later attempt or deletes it. */
  abandon(action: 'keep' | 'drop'): Promise<void>;
}

/** A write-only sequential output, such as a pipe, a device or an inherited file descriptor. */
export interface OutputStream {
  append(bytes: Uint8Array): Promise<void>;
  close(): Promise<void>;
}

/** What an output path resolves to. */
export type Destination =
  | { readonly kind: 'file'; readonly target: FileTarget }
  /** For a pipe, `open` blocks until there is a reader. */
  | { readonly kind: 'stream'; open(): Promise<OutputStream> }
  | { readonly kind: 'standard-output' };

export interface LocalFiles {
  /** Reads the whole file. Rejects if it exceeds `maxBytes` or is a directory. */
  read(path: string, maxBytes: number): Promise<Buffer>;
  /**
   * Opens a regular file. If it changes during the read, `next` rejects with FileChangedError before the last chunk.
   *
   * @param shouldHash - Computes `sha256`, which takes another read of the file.
   */
  open(path: string, shouldHash?: boolean): Promise<OpenFile>;
  isDirectory(path: string): Promise<boolean>;
  /** Recursively yields files, sorted within each directory. Skips node data directories. */
  walk(directory: string): AsyncIterable<FoundFile | SkippedFile>;
  /** Follows symbolic links. Rejects if the path is a directory. */
  resolveDestination(path: string): Promise<Destination>;
  /**
   * Resolves a download target under `directory`, by default the current one. Missing directories are created with the
   * partial file. Rejects if a segment or symbolic link escapes `directory`. If two targets resolve to the same file,
   * only one of the downloads can succeed.
   */
  resolveTarget(segments: readonly string[], directory?: string): Promise<FileTarget>;
  /** Creates the directory and any missing parents. */
  makeDirectory(path: string): Promise<void>;
  /** Creates a file readable only by its owner. An existing file is left unchanged. */
  createSecret(path: string, text: string): Promise<void>;
}
