/**
 * Counts the live bytes in each log segment: accepted records and object bodies, including uncommitted (staged) bodies.
 * The counts are computed at startup and at each checkpoint, when the whole index is scanned anyway. The write path
 * therefore maintains no counters, whose drift could cause a live segment to be deleted.
 *
 * Once a closed segment is unreferenced, it stays unreferenced, because a later change can reference only new log
 * positions or bodies that are already counted.
 */
import { must } from '../../common/domain/assert.ts';
import { visitLogPositions, type BucketEntries } from '../index/entry-format.ts';
import { BODY_IN_FILE, BODY_PREFIX_BYTES } from './log-format.ts';
import type { LogSegments, Segment } from './log-segments.ts';

export class SegmentUsage {
  readonly #segments: LogSegments;
  readonly #liveBytes = new Map<number, number>();
  /** Caches the last lookup, because adjacent index entries are often adjacent in the log. */
  #last: Segment | null = null;
  #dangling: number | null = null;
  #total = 0;

  constructor(segments: LogSegments) {
    this.#segments = segments;
  }

  /** Adds the records and bodies referenced by the entries of one index bucket. */
  addEntries(entries: BucketEntries): void {
    visitLogPositions(entries, (recordAt, recordBytes, bodyAt, bodyBytes) => {
      this.#add(recordAt, recordBytes);
      if (bodyAt !== 0) this.addBody(bodyAt, bodyBytes);
    });
  }

  addBody(at: number, bytes: number): void {
    if (at !== BODY_IN_FILE) this.#add(at, BODY_PREFIX_BYTES + bytes);
  }

  liveBytes(segment: number): number {
    return this.#liveBytes.get(segment) ?? 0;
  }

  /** Live bytes across all segments. */
  get total(): number {
    return this.#total;
  }

  /** The first referenced position that is not in any segment, or null if there is none. */
  get dangling(): number | null {
    return this.#dangling;
  }

  #add(at: number, bytes: number): void {
    let segment = this.#last;
    if (segment === null || at < segment.position || (segment.end !== null && at >= segment.end)) {
      segment = this.#segments.find(at);
      if (segment === null) {
        this.#dangling ??= at;
        return;
      }
      this.#last = segment;
    }
    this.#liveBytes.set(segment.number, this.liveBytes(segment.number) + bytes);
    this.#total += bytes;
  }
}

/**
 * Returns the unreferenced segments that end before `position`. A segment that ends exactly there is excluded, because
 * replay from `position` starts in it.
 */
export function findUnreferencedSegments(
  segments: LogSegments,
  usage: SegmentUsage,
  position: number,
): readonly number[] {
  return segments
    .all()
    .filter(({ number, end }) => end !== null && end < position && usage.liveBytes(number) === 0)
    .map(({ number }) => number);
}

/** Returns the live fraction of a closed segment. */
export function computeLiveFraction(segment: Segment, usage: SegmentUsage): number {
  return usage.liveBytes(segment.number) / Math.max(1, must(segment.end, 'end of a closed segment') - segment.position);
}
