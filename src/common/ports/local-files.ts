/**
 * The port to the files of whoever runs a command (a node's own data goes through Disk). Everything rejects with an
 * Error whose message can be shown.
 */
import type { BodySource } from '../domain/object-operation.ts';

/** The file was written to while it was read, and what came is no state of it. */
export class FileChanged extends Error {
  constructor(path: string) {
    super(`${path} changed while it was read: store a copy of it`);
  }
}

/** A file that is being read, from its beginning. */
export interface OpenFile extends BodySource {
  /** Bytes; null: known at the end. */
  readonly size: number | null;
  close(): Promise<void>;
}

export interface FoundFile {
  readonly path: string;
  /** The names of its directories below the one that was walked, and its own. */
  readonly segments: readonly string[];
  readonly size: number;
}

/** What isn't handed out by a walk, and why. */
export interface SkippedFile {
  readonly path: string;
  readonly skipped: string;
  /** Whether a copy of the directory lacks something without it. */
  readonly isMissing: boolean;
}

/** Where a file is going to be. */
export interface FilePlace {
  readonly path: string;
  /** What an earlier attempt left: the tag it was begun with. */
  unfinished(): Promise<string | null>;
  /** The unfinished file with this tag, or an empty one; those with other tags are removed. */
  begin(tag: string): Promise<PartFile>;
}

/** A file beside its place until it is whole. */
export interface PartFile {
  /** Bytes that were there when it was begun. */
  readonly size: number;
  /** Those bytes. */
  kept(): Promise<OpenFile>;
  append(bytes: Uint8Array): Promise<void>;
  /** Puts it in its place. A file that is there keeps its owner, its permissions and its other names. */
  finish(): Promise<void>;
  /** Ends without it: kept for a later attempt, or dropped. */
  abandon(how: 'keep' | 'drop'): Promise<void>;
}

/** A pipe, a device, or a file that this process was given open: it takes bytes in order and gives none back. */
export interface OutputStream {
  append(bytes: Uint8Array): Promise<void>;
  close(): Promise<void>;
}

/** Where a path leads to that somebody wants written. */
export type Destination =
  | { readonly kind: 'file'; readonly place: FilePlace }
  /** `open` waits for the reader of a pipe. */
  | { readonly kind: 'stream'; open(): Promise<OutputStream> }
  | { readonly kind: 'standard-output' };

export interface LocalFiles {
  /** The whole file; rejects when it is longer than `bytesMax` or a directory. */
  read(path: string, bytesMax: number): Promise<Buffer>;
  /** One state of the file: `next` rejects with FileChanged before the last piece. Rejects for what isn't a file. */
  open(path: string): Promise<OpenFile>;
  isDirectory(path: string): Promise<boolean>;
  /** All files below a directory, sorted in each, but those of nodes. */
  walk(directory: string): AsyncIterable<FoundFile | SkippedFile>;
  /** Follows links. Rejects for a directory. */
  destination(path: string): Promise<Destination>;
  /**
   * The same below the current directory, making sub-directories. Rejects when a segment or a symbolic link leads out
   * of it. Its path is relative to the current directory. Two places that are one file don't both finish.
   */
  placeBelow(segments: readonly string[]): Promise<FilePlace>;
  /** Makes the directory and its missing parents. */
  makeDirectory(path: string): Promise<void>;
  /** Creates a file that only its owner can read; keeps an existing one. */
  createSecret(path: string, text: string): Promise<void>;
}
