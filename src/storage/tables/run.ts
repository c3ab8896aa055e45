/** The immutable descriptions of runs and their files, as the manifest stores them. */
import { type KeyBuffer, maxKey, minKey, NO_BYTES } from './key-buffer.ts';
import { SKETCH_BYTES } from './key-sketch.ts';

/** The keys in [start, end). */
export interface KeyInterval {
  readonly start: Buffer;
  readonly end: Buffer;
}

export interface PagedFile {
  readonly number: number;
  readonly pageCount: number;
  /** The pages below this one are needed to read rows. 0 in a state file. */
  readonly filterPage: number;
}

/** Holds data blocks, then fence blocks from the lowest level to the root, then the filter, if any. */
export interface RunFile extends PagedFile, KeyInterval {
  readonly fencePage: number;
  readonly rootPage: number;
  /** 0 if the root is the only data block. */
  readonly fenceLevels: number;
}

export interface Run {
  /** Sorted and disjoint. */
  readonly files: readonly RunFile[];
  /** Sorted and disjoint. In these intervals, a key that the run lacks is unknown, whatever older runs have. */
  readonly gaps: readonly KeyInterval[];
  /** An unfinished merge has moved the rows below this key to its output. */
  readonly start: Buffer;
  /** If not 0, the run is the output of an unfinished merge of this many runs, which directly precede it. */
  readonly mergeInputs: number;
  readonly rowCount: number;
  /** The removal markers that a full merge may drop. */
  readonly markerCount: number;
  readonly sketch: Buffer;
}

export function createEmptyRun(): Run {
  const sketch = Buffer.alloc(SKETCH_BYTES);
  return { files: [], gaps: [], start: NO_BYTES, mergeInputs: 0, rowCount: 0, markerCount: 0, sketch };
}

export function isEmptyRun(run: Run): boolean {
  return run.files.length === 0 && run.gaps.length === 0;
}

export function sumBy<T>(items: readonly T[], measure: (item: T) => number): number {
  return items.reduce((sum, item) => sum + measure(item), 0);
}

export function countRunPages(run: Run): number {
  return sumBy(run.files, (file) => file.pageCount);
}

/** Returns the first of the sorted intervals that ends above `key`. */
export function findIntervalFrom<T extends KeyInterval>(intervals: readonly T[], key: KeyBuffer): T | null {
  let low = 0;
  for (let high = intervals.length; low < high;) {
    const middle = (low + high) >> 1;
    if (key.compareBytes((intervals[middle] as T).end) < 0) high = middle;
    else low = middle + 1;
  }
  return low < intervals.length ? (intervals[low] as T) : null;
}

export function findIntervalAt<T extends KeyInterval>(intervals: readonly T[], key: KeyBuffer): T | null {
  const interval = findIntervalFrom(intervals, key);
  return interval !== null && key.compareBytes(interval.start) >= 0 ? interval : null;
}

/** Restricts gaps, sorted by their start, to [start, end), and joins those that touch. */
export function clipGaps(gaps: readonly KeyInterval[], start: Buffer, end: Buffer | null): KeyInterval[] {
  const result: KeyInterval[] = [];
  for (const gap of gaps) {
    const clipped = { start: maxKey(gap.start, start), end: minKey(gap.end, end) };
    if (clipped.start.compare(clipped.end) >= 0) continue;
    const last = result.at(-1);
    if (last === undefined || last.end.compare(clipped.start) < 0) result.push(clipped);
    else result[result.length - 1] = { start: last.start, end: maxKey(last.end, clipped.end) };
  }
  return result;
}

/** Returns the part of a run from `start` on. */
export function trimRun(run: Run, start: Buffer): Run {
  const files = run.files.filter((file) => file.end.compare(start) > 0);
  return { ...run, start, files, gaps: clipGaps(run.gaps, start, null) };
}
