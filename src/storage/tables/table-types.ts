/** The public types of the table library. See table-set.ts. */
import type { Clock } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import type { Log } from '../../common/ports/log.ts';

export interface TableTuning {
  /** The page size, from 64 B to 32 KiB. An existing set keeps the size with which it was created. */
  readonly blockBytes: number;
  /** The size at which a run continues in a new file. */
  readonly fileBytes: number;
  /** The number of runs of similar size that starts a merge. At least 2. */
  readonly mergeWidth: number;
}

export interface TableSetOptions extends TableTuning {
  /** The first of the set's directories (twin-directories.ts). They hold nothing else, and are created on demand. */
  readonly directory: string;
  readonly salt: Buffer;
  /** For data, fences and filters. May be 0. */
  readonly cacheBytes: number;
  /** Lowers the limit of `ReadHandles`. */
  readonly openFilesMax?: number | undefined;
  readonly tables: readonly { readonly hasFilter: boolean }[];
}

export interface TableSetDeps {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly log: Log;
}

export interface TableHooks {
  /** Awaited before every manifest write and file deletion. */
  verifyOwnership(): Promise<void>;
  /** See `MAX_SPACE_FRACTION`. */
  getFreeBytes(): number;
  /** A write failed other than for lack of space or descriptors. The set writes nothing more. */
  onFailure(error: unknown): void;
  /** @param isLost - Whether rows are lost, because both copies of a data or fence block are bad. */
  onDamage(detail: string, isLost: boolean): void;
}

export interface TableStats {
  reads: number;
  readBytes: number;
  writtenBytes: number;
  flushes: number;
  merges: number;
  evictions: number;
  runs: number;
  repairedBlocks: number;
  lostBlocks: number;
}

/** Reused, and read-only for the visitor. Valid until the visitor returns or overwrites this key. */
export interface Row {
  key: Buffer;
  keyBytes: number;
  bytes: Buffer;
  valueAt: number;
  valueBytes: number;
}

export interface ScanOptions {
  /** Uses large reads, and does not add their data to the cache. */
  readonly bypassesCache?: boolean;
  /** Receives lost intervals, which may overlap, instead of a rejection. Newer rows inside them are still visited. */
  readonly onGap?: (start: Buffer, end: Buffer | null) => void;
}

export type ScanOutcome = 'end' | 'stopped';

/** Returns null if the file is missing or unreadable. */
export type BlockingRead = (path: string, position: number, length: number) => Buffer | null;

/** Returns whether to continue, or a key at or above the row's after which to continue. That saves a new scan. */
export type RowVisitor = (row: Row) => boolean | Buffer;

/** A sorted map. Keys and values have up to 4 KiB each. The caller may reuse its buffers as soon as a call returns. */
export interface Table {
  put(key: Buffer, keyBytes: number, value: Buffer, valueBytes: number): void;
  remove(key: Buffer, keyBytes: number): void;
  /** Whether the active memtable has a value or a removal marker. */
  isModified(key: Buffer, keyBytes: number): boolean;
  /** Returns null if the key is removed, or in no memtable. */
  getFromMemtables(key: Buffer, keyBytes: number): Buffer | null;
  /**
   * Returns synchronously if no read is needed; that view is valid until the next call or `await`. A promise resolves
   * with a copy of the key's value after the last read, or rejects with DHT_ERR_DATA_DAMAGED or a disk error.
   */
  get(key: Buffer, keyBytes: number): Buffer | null | Promise<Buffer | null>;
  /**
   * Visits [start, end) in byte order until `visit` returns false. Starts synchronously, and continues in time slices.
   * Not a snapshot: each row has a value that its key had at some time during the scan.
   *
   * @throws DhtError DHT_ERR_DATA_DAMAGED on reaching a lost interval, unless `onGap` is set.
   */
  scan(start: Buffer, end: Buffer | null, visit: RowVisitor, options?: ScanOptions): Promise<ScanOutcome>;
  /** For tests: `get` with blocking reads, and no effect on the cache, the clock or the statistics. */
  peek(key: Buffer, read: BlockingRead): Buffer | null;
  /** For tests: the equivalent of `peek` for `scan`. */
  peekRange(start: Buffer, end: Buffer | null, visit: (row: Row) => boolean, read: BlockingRead): ScanOutcome;
}

export type OpenFailure =
  | { readonly kind: 'missing' }
  | { readonly kind: 'unsupported-version'; readonly version: number }
  | { readonly kind: 'corrupt'; readonly file: string; readonly offset: number; readonly detail: string };
