/**
 * Reads many ranges of the log in ascending order.
 *
 * Skipping the bytes between two ranges is free on an SSD, but costs a hard disk a seek. So the reader starts by
 * skipping them. Whenever that is slow, it reads through the gaps for a while, and for longer each time in a row.
 */
import { elapsedMs } from '../../common/domain/instant.ts';
import { yieldIfDue } from '../../common/pacing/time-slice.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { LogSegments } from './log-segments.ts';

export interface LogRange {
  readonly position: number;
  readonly bytes: number;
}

/** The data is null if the read has failed, or compaction has removed the segment. */
type RangeResult<Range> = readonly [range: Range, data: Buffer | null];

/** A part of one segment that is read at once. */
interface Run<Range> {
  readonly start: number;
  end: number;
  readonly ranges: Range[];
}

const KIB = 1024;
const MIB = 1024 * KIB;
/** The longest gaps to read through: a page, and about what a hard disk transfers in the time of one seek. */
const SHORT_GAP_BYTES = 4 * KIB;
const LONG_GAP_BYTES = MIB;
/** Bounds the time for which a client's request waits behind one round of reads. */
const MAX_RUN_BYTES = 2 * MIB;
/** Concurrent reads while the drive may be a hard disk, and after it has been fast. */
const PROBE_CONCURRENCY = 4;
const FAST_CONCURRENCY = 16;
/** Two seeks. */
const SLOW_ROUND_MS = 16;
/** How much is read sequentially after one slow round. Little, because a busy event loop also makes a round slow. */
const MIN_SEQUENTIAL_BYTES = 32 * MIB;
const MAX_SEQUENTIAL_BYTES = 2048 * MIB;
const SEQUENTIAL_GROWTH = 8;

export class OrderedReader<Range extends LogRange> {
  readonly #clock: Clock;
  readonly #segments: Pick<LogSegments, 'find' | 'read'>;
  #concurrency = PROBE_CONCURRENCY;
  /** How much is still to be read sequentially, and how much after the next slow round. */
  #sequentialBytes = 0;
  #nextSequentialBytes = MIN_SEQUENTIAL_BYTES;
  /** Of the previous run. */
  #end = -Infinity;

  constructor(clock: Clock, segments: Pick<LogSegments, 'find' | 'read'>) {
    this.#clock = clock;
    this.#segments = segments;
  }

  /** Yields a few ranges at a time. They should follow those of the previous call. Never throws. */
  async *read(ranges: readonly Range[]): AsyncGenerator<readonly RangeResult<Range>[], void> {
    // Descending, so that the next range is the last.
    const pending = await this.#sortDescending(ranges);
    while (pending.length > 0)
      yield await (this.#sequentialBytes > 0 ? this.#readThroughGaps(pending) : this.#readConcurrently(pending));
  }

  /** Sorts one MiB of the log at a time, because the small records of an extent would block the event loop. */
  async #sortDescending(ranges: readonly Range[]): Promise<Range[]> {
    const groups = Map.groupBy(ranges, ({ position }) => Math.floor(position / MIB));
    const sorted: Range[] = [];
    for (const [, group] of [...groups].sort(([a], [b]) => b - a)) {
      await yieldIfDue(this.#clock);
      for (const range of group.sort((a, b) => b.position - a.position)) sorted.push(range);
    }
    return sorted;
  }

  async #readConcurrently(pending: Range[]): Promise<RangeResult<Range>[]> {
    const maxBytes = MAX_RUN_BYTES / this.#concurrency;
    const takeRun = (): Run<Range> | [] => this.#takeRun(pending, SHORT_GAP_BYTES, maxBytes) ?? [];
    const runs = Array.from({ length: this.#concurrency }, takeRun).flat();
    const startedAt = this.#clock.monotonicNow();
    const results = await Promise.all(runs.map((run) => this.#readRun(run)));
    const isSlow = elapsedMs(startedAt, this.#clock.monotonicNow()) >= SLOW_ROUND_MS;
    this.#concurrency = isSlow ? PROBE_CONCURRENCY : FAST_CONCURRENCY;
    this.#sequentialBytes = isSlow ? Math.min(MAX_SEQUENTIAL_BYTES, this.#nextSequentialBytes) : 0;
    this.#nextSequentialBytes = Math.max(MIN_SEQUENTIAL_BYTES, this.#sequentialBytes * SEQUENTIAL_GROWTH);
    return results.flat();
  }

  async #readThroughGaps(pending: Range[]): Promise<RangeResult<Range>[]> {
    const run = this.#takeRun(pending, LONG_GAP_BYTES, MAX_RUN_BYTES);
    if (run === null) return [];
    this.#sequentialBytes -= Math.max(LONG_GAP_BYTES, run.end - run.start);
    return await this.#readRun(run);
  }

  /** Removes the next ranges from `pending`. The run starts where the previous one ended if that leaves only a gap. */
  #takeRun(pending: Range[], gapBytes: number, maxBytes: number): Run<Range> | null {
    const first = pending.pop();
    if (first === undefined) return null;
    const segment = this.#segments.find(first.position);
    const continues = this.#end >= Math.max(segment?.position ?? Infinity, first.position - gapBytes);
    const start = continues ? Math.min(this.#end, first.position) : first.position;
    const run = { start, end: first.position + first.bytes, ranges: [first] };
    const limit = segment === null ? 0 : Math.min(start + maxBytes, segment.end ?? Infinity);
    for (let next = pending.at(-1); next !== undefined; next = pending.at(-1)) {
      if (next.position - run.end > gapBytes || next.position + next.bytes > limit) break;
      run.ranges.push(next);
      run.end = next.position + next.bytes;
      pending.pop();
    }
    this.#end = run.end;
    return run;
  }

  async #readRun({ start, end, ranges }: Run<Range>): Promise<RangeResult<Range>[]> {
    const isStored = this.#segments.find(start) !== null;
    const data = isStored ? await this.#segments.read(start, end - start).catch(() => null) : null;
    // A bad sector in a gap fails the ranges around it, and more may follow.
    if (isStored && data === null) this.#sequentialBytes = 0;
    return ranges.map((range) => {
      const offset = range.position - start;
      return [range, data?.subarray(offset, offset + range.bytes) ?? null];
    });
  }
}
