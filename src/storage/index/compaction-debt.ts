/**
 * Counts by how many bytes the live data has shrunk since the last shrink round. Steady overwrites therefore add no
 * debt. Checkpoints store it, and log replay updates it.
 *
 * It only schedules compaction. A wrong count costs space or copies, never data (see segment-usage.ts).
 *
 * Source: protocol#checkpoints.
 */
import { getStoredSize, type AcceptedEntry } from './entry-format.ts';
import { BODY_IN_FILE, BODY_PREFIX_BYTES } from '../log/log-format.ts';

export class CompactionDebt {
  /** Includes what a round has not finished with, so that a restart repeats that round. */
  bytes = 0;
  /** Since the start of the last round. */
  recentBytes = 0;

  /** A tombstone offsets nothing, or deleting a tiny object would return much less than its size. */
  onEntryReplaced(previous: AcceptedEntry | null, next: AcceptedEntry): void {
    const keptBytes = previous?.bodyAt === next.bodyAt ? getInlineBodyBytes(next) : 0;
    this.#replace(getObjectBytes(previous) - keptBytes, getObjectBytes(next) - keptBytes);
  }

  onEntryRemoved(entry: AcceptedEntry | null): void {
    this.#replace(entry?.kind === 'tombstone' ? entry.recordBytes : getObjectBytes(entry), 0);
  }

  #replace(oldBytes: number, newBytes: number): void {
    this.bytes = Math.max(0, this.bytes + oldBytes - newBytes);
    this.recentBytes = Math.max(0, this.recentBytes + oldBytes - newBytes);
  }
}

/** Returns the log bytes of an object's record and inline body. */
function getObjectBytes(entry: AcceptedEntry | null): number {
  return entry?.kind === 'object' ? entry.recordBytes + getInlineBodyBytes(entry) : 0;
}

function getInlineBodyBytes(entry: AcceptedEntry): number {
  return entry.bodyAt > BODY_IN_FILE ? BODY_PREFIX_BYTES + getStoredSize(entry) : 0;
}
