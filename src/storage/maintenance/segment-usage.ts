/**
 * Counts the live bytes in each log segment: Paxos-accepted records and object bodies, including uncommitted bodies.
 * The counts come from a pass over the index. The write path maintains no counters per segment, because one that
 * drifted could cause a live segment to be deleted.
 *
 * Once a closed segment is unreferenced, it stays unreferenced, because a later change can reference only new log
 * positions or bodies that are already counted.
 *
 * What a pin holds is not live, so compaction does not copy it. Its segment stays until the pin has ended.
 */
import { isInlineShard, type PinnedShard } from '../index/staged-bodies.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { getStoredSize, type IndexEntry } from '../index/entry-format.ts';
import { ALL_POSITIONS, type EntryVisitor } from '../index/key-index.ts';
import type { StoreState } from '../index/store-state.ts';
import { BODY_IN_FILE, BODY_PREFIX_BYTES } from '../log/log-format.ts';
import type { LogSegments, Segment } from '../log/log-segments.ts';

/** Compaction precedes each body with a `move-body` record, which is dead at once. An upper bound of its size. */
const MOVE_RECORD_BYTES = 64;
/** It may also precede the record of an inline shard with a `shard-position`. */
const POSITION_RECORD_BYTES = 64;
/** The typical size of a row in the key table. */
export const INDEX_ROW_BYTES = 110;
/** A changed entry is flushed to two tables with two copies each, whose blocks are not full. */
const FLUSHED_BYTES_PER_ROW_BYTE = 5;
const ROWS_PER_THROTTLE = 100_000;

type LogPositions = Pick<IndexEntry, 'recordAt' | 'recordBytes' | 'bodyAt' | 'size' | 'shard'>;

interface SegmentTotals {
  readonly segment: Segment;
  liveBytes: number;
  overheadBytes: number;
  /** Of the key table's rows for the live records. */
  rowBytes: number;
}

export class SegmentUsage {
  /** Nothing is known about the log from this position on. */
  readonly position: number;
  /** Lost index rows may reference the log before this position. */
  lostRowsEnd = 0;
  readonly #segments: LogSegments;
  /** By segment number. */
  readonly #totals = new Map<number, SegmentTotals>();
  readonly #pinnedSegments = new Set<number>();
  readonly #keptSegments = new Set<number>();
  /** Caches the last lookup, because a body is usually next to its record. */
  #lastTotals: SegmentTotals | null = null;
  #firstDanglingPosition: number | null = null;

  constructor(segments: LogSegments, position = 0) {
    this.#segments = segments;
    this.position = position;
  }

  addEntry(entry: LogPositions, rowBytes = INDEX_ROW_BYTES): void {
    const { recordAt, recordBytes, bodyAt } = entry;
    if (recordAt === 0) return;
    const overheadBytes = isInlineShard({ at: bodyAt, shard: entry.shard }) ? POSITION_RECORD_BYTES : 0;
    this.#add(recordAt, recordBytes, overheadBytes, rowBytes);
    if (bodyAt > BODY_IN_FILE) this.addBody(bodyAt, getStoredSize(entry));
  }

  /** Protects the entry's segments without counting its bytes, which may have been counted already. */
  keepEntry({ recordAt, bodyAt }: LogPositions): void {
    for (const at of [recordAt, bodyAt]) {
      const segment = at > BODY_IN_FILE ? this.#segments.find(at) : null;
      if (segment !== null) this.#keptSegments.add(segment.number);
    }
  }

  /** Excludes a segment that ends exactly at `position`, because log replay may start by opening it. */
  listUnreferenced(): readonly Segment[] {
    return this.#segments
      .all()
      .filter(({ position, end }) => position >= this.lostRowsEnd && end !== null && end < this.position)
      .filter(
        ({ number }) => this.liveBytes(number) === 0 && !this.isPinned(number) && !this.#keptSegments.has(number),
      );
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

  /** Returns the free space that compacting the segment needs: for the copies, and for their new index rows. */
  requiredBytes(segment: number): number {
    return this.copyBytes(segment) + FLUSHED_BYTES_PER_ROW_BYTE * (this.#totals.get(segment)?.rowBytes ?? 0);
  }

  /** The first referenced position that is not in any segment, or null if there is none. */
  get danglingPosition(): number | null {
    return this.#firstDanglingPosition;
  }

  #add(position: number, bytes: number, overheadBytes: number, rowBytes = 0): void {
    const totals = this.#findTotals(position);
    if (totals === null) {
      this.#firstDanglingPosition ??= position;
      return;
    }
    totals.liveBytes += bytes;
    totals.overheadBytes += overheadBytes;
    totals.rowBytes += rowBytes;
  }

  #findTotals(position: number): SegmentTotals | null {
    const last = this.#lastTotals;
    if (last !== null && position >= last.segment.position && position < (last.segment.end ?? Infinity)) return last;
    const segment = this.#segments.find(position);
    if (segment === null) return null;
    let totals = this.#totals.get(segment.number);
    if (totals === undefined)
      this.#totals.set(segment.number, (totals = { segment, liveBytes: 0, overheadBytes: 0, rowBytes: 0 }));
    return (this.#lastTotals = totals);
  }
}

/**
 * Passes over the index while it changes. Every reference that exists at the end is covered: it is in an entry that did
 * not change, in one that was written meanwhile, or in a staged body or pin. Only one pass may run at a time.
 *
 * @param position - The log's durable position.
 * @param throttle - Awaited with the number of bytes read.
 * @returns After a gap in the index, a usage whose `lostRowsEnd` is infinite.
 * @throws DhtError on a disk error.
 */
export async function measureSegmentUsage(
  state: StoreState,
  segments: LogSegments,
  position: number,
  throttle: (bytes: number) => Promise<void> = () => Promise.resolve(),
): Promise<SegmentUsage> {
  const { index } = state;
  const usage = new SegmentUsage(segments, position);
  const onGap = (): void => void (usage.lostRowsEnd = Infinity);
  index.onWrite = (entry) => usage.keepEntry(entry);
  try {
    let after: ObjectKey | null = null;
    for (let result = 'stopped'; result === 'stopped';) {
      let rows = 0;
      const visit: EntryVisitor = (entry) => {
        // Nothing reads or moves the record of a discarded entry, but its body may be reused.
        if (!index.discards.hides(entry)) usage.addEntry(entry, entry.rowBytes);
        else if (entry.bodyAt !== 0) usage.addBody(entry.bodyAt, getStoredSize(entry));
        if (++rows < ROWS_PER_THROTTLE) return 'continue';
        after = entry.key;
        return 'stop';
      };
      result = await index.walk(ALL_POSITIONS, after, visit, { bypassesCache: true, onGap });
      await throttle(rows * INDEX_ROW_BYTES);
    }
  } finally {
    index.onWrite = null;
  }
  for (const { at, size } of state.staged.snapshot().locations) usage.addBody(at, size);
  for (const pin of state.staged.listPins()) usage.addPin(pin);
  return usage;
}
