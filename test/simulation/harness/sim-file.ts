/**
 * One file on the simulated disk: its visible content and its unsynced changes.
 *
 * Each change stores the bytes that it overwrote, until a sync makes the change durable. A crash undoes all unsynced
 * changes, then reapplies a random subset, whole or torn at 512-byte sectors, because POSIX does not order writes
 * within a file.
 *
 * A failed sync marks its pages clean: they stay readable, later syncs skip them, and a power failure loses them unless
 * they are written again. Source: [ALICE] "Persistence properties"; [S3ShardStore] "Checking crash consistency";
 * [FsyncFailures] "Can applications recover from fsync failures?".
 */
import type { Random } from '../../../src/common/ports/random.ts';

/** Unit of atomic writes. */
const SECTOR_BYTES = 512;
/** Granularity of dirty tracking in the page cache. */
const PAGE_BYTES = 4096;

type Change = {
  readonly order: number;
  readonly before: Buffer;
  readonly sizeBefore: number;
  isSyncFailed: boolean;
} & (
  | { readonly kind: 'write'; readonly position: number; readonly bytes: Buffer }
  | { readonly kind: 'truncate'; readonly length: number }
);

export class SimFile {
  #content = Buffer.alloc(0);
  #size = 0;
  #unsynced: Change[] = [];
  /** Total changes so far. A sync covers only the changes made before the sync started. */
  #changeCount = 0;

  /** Reads that include one of these offsets fail with EIO. */
  readonly badOffsets: number[] = [];

  /** Creates a file whose content is fully durable. */
  static fromContent(content: Buffer): SimFile {
    const file = new SimFile();
    file.#writeContent(0, content);
    return file;
  }

  /** Returns the content without any unsynced changes. */
  durableContent(): Buffer {
    const copy = SimFile.fromContent(this.read(0, this.#size));
    for (const change of this.#unsynced.toReversed()) copy.#undo(change);
    return copy.read(0, copy.#size);
  }

  get size(): number {
    return this.#size;
  }

  get isSynced(): boolean {
    return this.#unsynced.length === 0;
  }

  get changeCount(): number {
    return this.#changeCount;
  }

  read(position: number, length: number): Buffer {
    return Buffer.from(this.#content.subarray(Math.min(position, this.#size), Math.min(position + length, this.#size)));
  }

  write(position: number, bytes: Buffer): void {
    const sizeBefore = this.#size;
    const before = this.read(position, bytes.length);
    this.#writeContent(position, bytes);
    this.#markDirty(position, position + bytes.length);
    this.#unsynced.push({
      kind: 'write',
      order: this.#changeCount++,
      position,
      bytes,
      before,
      sizeBefore,
      isSyncFailed: false,
    });
  }

  truncate(length: number): void {
    const sizeBefore = this.#size;
    const before = this.read(length, sizeBefore);
    this.#resize(length);
    this.#unsynced.push({
      kind: 'truncate',
      order: this.#changeCount++,
      length,
      before,
      sizeBefore,
      isSyncFailed: false,
    });
  }

  /** Marks the first `changeCount` changes durable, except those dropped by an earlier failed sync. */
  markSynced(changeCount: number): void {
    this.#unsynced = this.#unsynced.filter(({ order, isSyncFailed }) => isSyncFailed || order >= changeCount);
  }

  /** Records a failed sync of the first `changeCount` changes, which later syncs will skip. */
  markSyncFailed(changeCount: number): void {
    for (const change of this.#unsynced) if (change.order < changeCount) change.isSyncFailed = true;
  }

  /** Simulates a power failure. */
  crash(random: Random): void {
    const unsyncedChanges = this.#unsynced;
    this.#unsynced = [];
    for (const change of unsyncedChanges.toReversed()) this.#undo(change);
    for (const change of unsyncedChanges) if (!change.isSyncFailed) this.#redoRandomly(change, random);
  }

  flipBit(position: number, bit: number): void {
    if (position < this.#size) this.#content[position] = (this.#content[position] ?? 0) ^ (1 << bit);
  }

  /**
   * Marks pages dirty, so that the next sync also covers earlier failed writes to them. A write that extends a
   * truncated file also makes its size dirty again.
   */
  #markDirty(from: number, to: number): void {
    const first = Math.floor(from / PAGE_BYTES) * PAGE_BYTES;
    const last = Math.ceil(to / PAGE_BYTES) * PAGE_BYTES;
    for (const change of this.#unsynced) {
      const isCovered =
        change.kind === 'write'
          ? change.position < last && change.position + change.bytes.length > first
          : to > change.length;
      if (isCovered) change.isSyncFailed = false;
    }
  }

  #undo(change: Change): void {
    const position = change.kind === 'write' ? change.position : change.length;
    if (change.before.length > 0) this.#writeContent(position, change.before);
    this.#resize(change.sizeBefore);
  }

  #redoRandomly(change: Change, random: Random): void {
    const outcome = random.intBelow(4);
    if (outcome === 0) return;
    if (change.kind === 'truncate') {
      this.#resize(change.length);
    } else if (outcome === 1) {
      this.#redoTorn(change.position, change.bytes, random);
    } else {
      this.#writeContent(change.position, change.bytes);
    }
  }

  /** Reapplies a random subset of the write's sectors. */
  #redoTorn(position: number, bytes: Buffer, random: Random): void {
    const end = position + bytes.length;
    const keepsPrefix = random.intBelow(2) === 0;
    const tearOffset = position + random.intBelow(bytes.length + 1);
    for (let from = position; from < end;) {
      const to = Math.min(end, (Math.floor(from / SECTOR_BYTES) + 1) * SECTOR_BYTES);
      const isKept = keepsPrefix ? to <= tearOffset : random.intBelow(2) === 0;
      if (isKept) this.#writeContent(from, bytes.subarray(from - position, to - position));
      from = to;
    }
  }

  #writeContent(position: number, bytes: Buffer): void {
    if (position + bytes.length > this.#size) this.#resize(position + bytes.length);
    bytes.copy(this.#content, position);
  }

  /** Holes and regions exposed after a truncation read as zeros. */
  #resize(length: number): void {
    if (length < this.#size) this.#content.fill(0, length, this.#size);
    if (length > this.#content.length) {
      const grown = Buffer.alloc(Math.max(length, this.#content.length * 2, 4096));
      this.#content.copy(grown, 0, 0, this.#size);
      this.#content = grown;
    }
    this.#size = length;
  }
}
