/**
 * Tracks the segment files and maps log positions (byte offsets in the whole log) to them.
 *
 * Only the active segment is always open. The others open on demand, and the least recently read ones close again.
 *
 * Only segments without live data are removed (see log-maintenance.ts). Reads are reference counted, so a removed file
 * stays open until its reads complete. Each segment stores its own end position, so a position in a removed segment
 * never resolves to an adjacent segment.
 *
 * Source: protocol#log.
 */
import { assert, assertDefined } from '../../common/domain/errors/assert.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { Disk, DiskFile } from '../../common/ports/disk.ts';
import { openIfExists } from '../io/disk-errors.ts';
import { readWithRetry } from '../io/unreadable.ts';
import { deriveSalt } from './damaged-batch.ts';
import {
  BATCH_HEADER_BYTES,
  formatSegmentName,
  parseBatchHeader,
  parseSegmentHeader,
  SEGMENT_HEADER_BYTES,
} from './log-format.ts';

export interface Segment {
  readonly number: number;
  /** Log position of the first batch. */
  readonly position: number;
  /** Log position after the last batch, or null for the active segment. */
  readonly end: number | null;
}

/** The last segment, which is the only one that is written. */
export interface ActiveSegment extends Pick<Segment, 'number' | 'position'> {
  readonly file: DiskFile;
}

export interface SegmentFiles {
  readonly disk: Disk;
  /** The log directory. */
  readonly directory: string;
  readonly salt: Buffer;
  /** Lowers `MAX_OPEN_SEGMENTS`. At least 2. */
  readonly openFilesMax?: number | undefined;
}

interface TrackedSegment extends Segment {
  end: number | null;
  /** Whether its header has been checked, which costs a seek. */
  isIdentified: boolean;
}

interface Handle {
  /** Null if the file is missing or foreign. */
  readonly file: Promise<DiskFile | null>;
  /** One for each read in flight, and one while the handle is cached. */
  references: number;
}

/** An evicted file stays open until its reads have ended. */
export const MAX_OPEN_SEGMENTS = 128;

export class LogSegments {
  readonly #files: SegmentFiles;
  /** Sorted by position. */
  readonly #segments: TrackedSegment[];
  /** By segment number, least recently read first. */
  readonly #handles = new Map<number, Handle>();
  readonly #pendingOpens = new Set<Promise<unknown>>();
  #active: ActiveSegment | null = null;
  #bytes = 0;
  #isClosed = false;

  /** @param activeFile - The open file of the last segment, if the log is to be continued. */
  constructor(files: SegmentFiles, segments: readonly Segment[] = [], activeFile: DiskFile | null = null) {
    this.#files = files;
    this.#segments = segments.map(({ number, position, end }) => ({ number, position, end, isIdentified: false }));
    const last = segments.at(-1);
    if (last !== undefined && activeFile !== null) this.#activate({ ...last, file: activeFile });
    for (const segment of segments) if (segment.end !== null) this.#bytes += getSegmentBytes(segment, segment.end);
  }

  /** Returns the segments, oldest first. */
  all(): readonly Segment[] {
    return this.#segments;
  }

  last(): ActiveSegment | null {
    return this.#active;
  }

  /** Returns the total size of all segments, given the log's end position. */
  bytes(end: number): number {
    const last = this.#segments.at(-1);
    return last === undefined ? 0 : this.#bytes + getSegmentBytes(last, end);
  }

  /** Adds a new active segment, ending the previous one at `position`. */
  add(number: number, position: number, file: DiskFile): ActiveSegment {
    const previous = this.#segments.at(-1);
    if (previous !== undefined) {
      previous.end = position;
      this.#bytes += getSegmentBytes(previous, position);
    }
    this.#segments.push({ number, position, end: null, isIdentified: true });
    return this.#activate({ number, position, file });
  }

  /** Returns the segment that contains the position, or null. */
  find(position: number): Segment | null {
    return findSegment(this.#segments, position);
  }

  /** Returns fewer bytes if the file is truncated, and none if it is missing or foreign. */
  async read(position: number, length: number): Promise<Buffer> {
    const segment = assertDefined(findSegment(this.#segments, position), 'segment for log position');
    if (this.#isClosed) throw new DhtError('DHT_ERR_NOT_READY', 'the log is closed');
    const handle = this.#handles.get(segment.number) ?? { file: this.#open(segment), references: 1 };
    handle.references++;
    this.#cache(segment.number, handle);
    let file: DiskFile | null = null;
    try {
      file = await handle.file;
      return (await file?.read(SEGMENT_HEADER_BYTES + position - segment.position, length)) ?? Buffer.alloc(0);
    } finally {
      // The next read tries again, because the error may be transient, or an operator may put the file back.
      if (file === null && this.#handles.get(segment.number) === handle) void this.#evict(segment.number);
      if (--handle.references === 0) await closeFile(file);
    }
  }

  /** Removes a segment, closing its file once no reads are in flight. The caller unlinks the file. */
  async remove(number: number): Promise<void> {
    const index = this.#segments.findIndex((segment) => segment.number === number);
    const segment = assertDefined(this.#segments[index], 'segment to remove');
    assert(segment.end !== null, 'the active segment must not be removed');
    this.#segments.splice(index, 1);
    this.#bytes -= getSegmentBytes(segment, segment.end);
    await this.#evict(number);
    // A read would take the unlinked file for damage.
    await Promise.allSettled(this.#pendingOpens);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const number of this.#handles.keys()) await this.#evict(number);
  }

  #activate(segment: ActiveSegment): ActiveSegment {
    this.#active = segment;
    this.#cache(segment.number, { file: Promise.resolve(segment.file), references: 1 });
    return segment;
  }

  #cache(number: number, handle: Handle): void {
    this.#handles.delete(number);
    this.#handles.set(number, handle);
    if (this.#handles.size <= Math.min(MAX_OPEN_SEGMENTS, this.#files.openFilesMax ?? Infinity)) return;
    const oldest = this.#handles.keys().find((candidate) => candidate !== this.#active?.number);
    void this.#evict(assertDefined(oldest, 'segment to close'));
  }

  /** Never rejects, because the read that opens a file references its handle, and evicts it after a failure. */
  async #evict(number: number): Promise<void> {
    const handle = this.#handles.get(number);
    this.#handles.delete(number);
    if (handle !== undefined && --handle.references === 0) await closeFile(await handle.file);
  }

  async #open(segment: TrackedSegment): Promise<DiskFile | null> {
    const { disk, directory, salt } = this.#files;
    const opening = openIfExists(disk, `${directory}/${formatSegmentName(segment.number)}`, 'read');
    this.#pendingOpens.add(opening);
    const file = await opening.finally(() => this.#pendingOpens.delete(opening));
    if (file === null || segment.isIdentified) return file;
    let isOwn = false;
    try {
      const headers = await readWithRetry(() => file.read(0, SEGMENT_HEADER_BYTES + BATCH_HEADER_BYTES));
      isOwn = headers === null || !isForeign(headers, segment, salt);
      segment.isIdentified = isOwn;
      return isOwn ? file : null;
    } finally {
      if (!isOwn) await closeFile(file);
    }
  }
}

/** All writes are durable by now, so a failure loses nothing. */
async function closeFile(file: DiskFile | null): Promise<void> {
  await file?.close().catch(() => undefined);
}

/**
 * Whether the first two headers of a file prove that it is another segment. Its records would pass their checksums,
 * which have no salt. Mere damage to the headers must not cost the records.
 */
function isForeign(headers: Buffer, { number, position }: Segment, salt: Buffer): boolean {
  const parsed = parseSegmentHeader(headers, salt);
  if (parsed.kind === 'header') return parsed.header.number !== number || parsed.header.position !== position;
  if (parsed.kind === 'unsupported-version') return true;
  const hasBatch = (batchSalt: Buffer): boolean => parseBatchHeader(headers, SEGMENT_HEADER_BYTES, batchSalt) !== null;
  return headers.length > SEGMENT_HEADER_BYTES && !hasBatch(salt) && hasBatch(deriveSalt(headers));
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
