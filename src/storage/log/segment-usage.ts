/**
 * Counts the live bytes in each log segment: Paxos-accepted records and object bodies, including uncommitted bodies.
 * The counts are computed at startup and at each checkpoint, when the whole index is scanned anyway. The write path
 * maintains no counters, because a counter that drifted could cause a live segment to be deleted.
 *
 * Once a closed segment is unreferenced, it stays unreferenced, because a later change can reference only new log
 * positions or bodies that are already counted.
 *
 * What a pin holds is not live, so compaction does not copy it. Its segment stays until the pin has ended.
 */
import { assertDefined } from '../../common/domain/errors/assert.ts';
import type { PinnedShard } from '../bodies/staged-bodies.ts';
import { visitLogPositions, type BucketEntries } from '../index/entry-format.ts';
import { BODY_IN_FILE, BODY_PREFIX_BYTES } from './log-format.ts';
import type { LogSegments, Segment } from './log-segments.ts';

/** Compaction precedes each body with a `move-body` record, which is dead at once. An upper bound of its size. */
const MOVE_RECORD_BYTES = 64;

interface SegmentTotals {
  readonly segment: Segment;
  liveBytes: number;
  overheadBytes: number;
}

export class SegmentUsage {
  readonly #segments: LogSegments;
  /** By segment number. */
  readonly #totals = new Map<number, SegmentTotals>();
  readonly #pinnedSegments = new Set<number>();
  /** Caches the last lookup, because a body is usually next to its record. */
  #lastTotals: SegmentTotals | null = null;
  #firstDanglingPosition: number | null = null;
  #totalLiveBytes = 0;

  constructor(segments: LogSegments) {
    this.#segments = segments;
  }

  /** Adds the records and bodies referenced by the entries of one index bucket. */
  addEntries(entries: BucketEntries): void {
    visitLogPositions(entries, (recordPosition, recordBytes, bodyPosition, bodyBytes) => {
      this.#add(recordPosition, recordBytes, 0);
      if (bodyPosition !== 0) this.addBody(bodyPosition, bodyBytes);
    });
  }

  addBody(position: number, bytes: number): void {
    if (position !== BODY_IN_FILE) this.#add(position, BODY_PREFIX_BYTES + bytes, MOVE_RECORD_BYTES);
  }

  /** A missing record is tolerated, because only a restore reads it. */
  addPin({ at, recordAt, recordBytes }: Pick<PinnedShard, 'at' | 'recordAt' | 'recordBytes'>): void {
    const record = recordBytes > 0 ? this.#segments.find(recordAt) : null;
    if (record !== null) this.#pinnedSegments.add(record.number);
    if (at <= BODY_IN_FILE) return;
    const body = this.#segments.find(at);
    if (body === null) this.#firstDanglingPosition ??= at;
    else this.#pinnedSegments.add(body.number);
  }

  isPinned(segment: number): boolean {
    return this.#pinnedSegments.has(segment);
  }

  liveBytes(segment: number): number {
    return this.#totals.get(segment)?.liveBytes ?? 0;
  }

  /** Returns the bytes that compacting the segment would append to the log. */
  copyBytes(segment: number): number {
    return this.liveBytes(segment) + (this.#totals.get(segment)?.overheadBytes ?? 0);
  }

  /** Live bytes across all segments. */
  get total(): number {
    return this.#totalLiveBytes;
  }

  /** The first referenced position that is not in any segment, or null if there is none. */
  get danglingPosition(): number | null {
    return this.#firstDanglingPosition;
  }

  #add(position: number, bytes: number, overheadBytes: number): void {
    const totals = this.#findTotals(position);
    if (totals === null) {
      this.#firstDanglingPosition ??= position;
      return;
    }
    totals.liveBytes += bytes;
    totals.overheadBytes += overheadBytes;
    this.#totalLiveBytes += bytes;
  }

  #findTotals(position: number): SegmentTotals | null {
    const last = this.#lastTotals;
    if (last !== null && position >= last.segment.position && position < (last.segment.end ?? Infinity)) return last;
    const segment = this.#segments.find(position);
    if (segment === null) return null;
    let totals = this.#totals.get(segment.number);
    if (totals === undefined) this.#totals.set(segment.number, (totals = { segment, liveBytes: 0, overheadBytes: 0 }));
    return (this.#lastTotals = totals);
  }
}

/**
 * Returns the unreferenced segments that end before `position`. A segment that ends exactly at `position` is excluded,
 * because log replay starts by opening that segment.
 */
export function findUnreferencedSegments(
  segments: LogSegments,
  usage: SegmentUsage,
  position: number,
): readonly Segment[] {
  return segments
    .all()
    .filter(
      ({ number, end }) => end !== null && end < position && usage.liveBytes(number) === 0 && !usage.isPinned(number),
    );
}

/** Returns the size of the copies that compacting a closed segment would write, as a fraction of its size. */
export function computeLiveFraction(segment: Segment, usage: SegmentUsage): number {
  return (
    usage.copyBytes(segment.number) /
    Math.max(1, assertDefined(segment.end, 'end of a closed segment') - segment.position)
  );
}
