/**
 * Tracks the open segment files and maps log positions (byte offsets in the whole log) to them.
 *
 * Only segments without live data are removed (see log-maintenance.ts). Reads are reference counted, so a removed file
 * stays open until its reads complete. Each segment stores its own end position, so a position in a removed segment
 * never resolves to an adjacent segment.
 *
 * Source: protocol#log.
 */
import { assert, assertDefined } from '../../common/domain/errors/assert.ts';
import type { DiskFile } from '../../common/ports/disk.ts';
import { SEGMENT_HEADER_BYTES } from './log-format.ts';

/** An open segment file. Only the last one is written. */
export interface Segment {
  readonly number: number;
  /** Log position of the first batch. */
  readonly position: number;
  /** Log position after the last batch, or null for the active segment. */
  readonly end: number | null;
  readonly file: DiskFile;
}

interface OpenSegment {
  readonly number: number;
  readonly position: number;
  end: number | null;
  readonly file: DiskFile;
  readers: number;
  isRemoved: boolean;
}

export class LogSegments {
  /** Sorted by position. */
  readonly #segments: OpenSegment[];
  #bytes = 0;

  constructor(segments: readonly Segment[]) {
    this.#segments = segments.map((segment) => ({ ...segment, readers: 0, isRemoved: false }));
    for (const segment of segments) if (segment.end !== null) this.#bytes += getSegmentBytes(segment, segment.end);
  }

  /** Returns the segments, oldest first. */
  all(): readonly Segment[] {
    return this.#segments;
  }

  last(): Segment | null {
    return this.#segments.at(-1) ?? null;
  }

  /** Returns the total size of all segments, given the log's end position. */
  bytes(end: number): number {
    const last = this.#segments.at(-1);
    return last === undefined ? 0 : this.#bytes + getSegmentBytes(last, end);
  }

  /** Adds a new active segment, ending the previous one at `position`. */
  add(number: number, position: number, file: DiskFile): Segment {
    const previous = this.#segments.at(-1);
    if (previous !== undefined) {
      previous.end = position;
      this.#bytes += getSegmentBytes(previous, position);
    }
    const segment = { number, position, end: null, file, readers: 0, isRemoved: false };
    this.#segments.push(segment);
    return segment;
  }

  /** Returns the segment that contains the position, or null. */
  find(position: number): Segment | null {
    return findSegment(this.#segments, position);
  }

  async read(position: number, length: number): Promise<Buffer> {
    const segment = assertDefined(findSegment(this.#segments, position), 'segment for log position');
    segment.readers++;
    try {
      return await segment.file.read(SEGMENT_HEADER_BYTES + position - segment.position, length);
    } finally {
      segment.readers--;
      if (segment.isRemoved && segment.readers === 0) await segment.file.close();
    }
  }

  /** Removes a segment, closing its file once no reads are in flight. The caller unlinks the file. */
  async remove(number: number): Promise<void> {
    const index = this.#segments.findIndex((segment) => segment.number === number);
    const segment = assertDefined(this.#segments[index], 'segment to remove');
    assert(segment.end !== null, 'the active segment must not be removed');
    this.#segments.splice(index, 1);
    this.#bytes -= getSegmentBytes(segment, segment.end);
    segment.isRemoved = true;
    if (segment.readers === 0) await segment.file.close();
  }

  async close(): Promise<void> {
    for (const segment of this.#segments) await segment.file.close();
  }
}

/** Returns the segment that contains the position, or null. The segments must be sorted. */
export function findSegment<S extends Segment>(segments: readonly S[], position: number): S | null {
  let low = 0;
  let high = segments.length;
  while (low < high) {
    const middle = (low + high) >>> 1;
    if ((segments[middle]?.position ?? 0) <= position) low = middle + 1;
    else high = middle;
  }
  const candidate = segments[low - 1];
  return candidate === undefined || (candidate.end !== null && position >= candidate.end) ? null : candidate;
}

function getSegmentBytes(segment: { readonly position: number }, end: number): number {
  return SEGMENT_HEADER_BYTES + end - segment.position;
}
