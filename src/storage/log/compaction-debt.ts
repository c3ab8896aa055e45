/**
 * Counts the log bytes that the file system should get back after deletes: the garbage, up to an allowance that grows
 * when the live data shrinks. Steady overwrites therefore add no debt. Checkpoints store it, and log replay updates it.
 *
 * It only schedules compaction. A wrong count costs space or copies, never data (see segment-usage.ts).
 *
 * Source: protocol#checkpoints.
 */
import type { AcceptedEntry } from '../index/entry-format.ts';
import { BODY_IN_FILE, BODY_PREFIX_BYTES } from './log-format.ts';

export interface DebtSnapshot {
  /** Replaced, deleted and moved data that is still in the log. */
  readonly garbageBytes: number;
  readonly allowanceBytes: number;
}

/**
 * Allowance per byte by which the live data shrinks. Deleting a version or overwriting with a smaller object also
 * writes a body, so returning only the difference would leave the log as large as before.
 */
const ALLOWANCE_FACTOR = 3;

export class CompactionDebt {
  #garbageBytes = 0;
  #allowanceBytes = 0;
  /** Net bytes deleted since maintenance last reset this field. Removing segments does not reduce it. */
  recentBytes = 0;
  /** Of all records and inline bodies since the start, without tombstones and the copies that compaction makes. */
  writtenBytes = 0;

  /** The total size of the segments that must be removed if nothing more is copied. */
  get bytes(): number {
    return Math.min(this.#garbageBytes, this.#allowanceBytes);
  }

  snapshot(): DebtSnapshot {
    return { garbageBytes: this.#garbageBytes, allowanceBytes: this.#allowanceBytes };
  }

  load({ garbageBytes, allowanceBytes }: DebtSnapshot): void {
    this.#garbageBytes = garbageBytes;
    this.#allowanceBytes = allowanceBytes;
  }

  /** A tombstone offsets nothing, or deleting a tiny object would return much less than its size. */
  onEntryReplaced(previous: AcceptedEntry | null, next: AcceptedEntry): void {
    const keptBytes = previous?.bodyAt === next.bodyAt ? getInlineBodyBytes(next) : 0;
    this.#replace(getObjectBytes(previous) - keptBytes, getObjectBytes(next) - keptBytes);
  }

  onEntryRemoved(entry: AcceptedEntry | null): void {
    this.#replace(entry?.kind === 'tombstone' ? entry.recordBytes : getObjectBytes(entry), 0);
  }

  /** Drops the allowance that a shrink round could not use, apart from `keptBytes` and that for later deletes. */
  expireAllowance(keptBytes: number): void {
    this.#allowanceBytes = Math.min(this.#allowanceBytes, keptBytes + ALLOWANCE_FACTOR * this.recentBytes);
  }

  onCopied(bytes: number): void {
    this.#garbageBytes += bytes;
    this.#allowanceBytes += bytes;
  }

  onSegmentRemoved(bytes: number): void {
    this.#garbageBytes = Math.max(0, this.#garbageBytes - bytes);
    // Unused allowance expires with the garbage, so that later overwrites cannot spend it.
    this.#allowanceBytes = Math.min(Math.max(0, this.#allowanceBytes - bytes), ALLOWANCE_FACTOR * this.#garbageBytes);
  }

  #replace(oldBytes: number, newBytes: number): void {
    this.#garbageBytes = Math.max(0, this.#garbageBytes + oldBytes);
    this.#allowanceBytes = Math.max(0, this.#allowanceBytes + ALLOWANCE_FACTOR * (oldBytes - newBytes));
    this.recentBytes = Math.max(0, this.recentBytes + oldBytes - newBytes);
    this.writtenBytes += newBytes;
  }
}

/** Returns the log bytes of an object's record and inline body. */
function getObjectBytes(entry: AcceptedEntry | null): number {
  return entry?.kind === 'object' ? entry.recordBytes + getInlineBodyBytes(entry) : 0;
}

function getInlineBodyBytes({ bodyAt, size }: AcceptedEntry): number {
  return bodyAt > BODY_IN_FILE ? BODY_PREFIX_BYTES + size : 0;
}
