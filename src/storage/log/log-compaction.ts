/**
 * Log compaction: copies a segment's live data to the end of the log so that the segment can be deleted.
 *
 * Live data is every record and body that the index references, plus staged (uncommitted) bodies. Other state, such as
 * Paxos promises, is preserved by checkpoints. Each copy is written as a move record that includes the source position.
 * The move is a no-op if the index no longer points to that position, so it cannot undo a newer write, even on replay.
 * Checking, appending and applying happen in one synchronous step.
 *
 * The index is scanned first, then each segment is read sequentially. Data is verified before it is copied. A corrupt
 * record or body is reported and left in place, which pins its segment until the item is repaired or deleted.
 *
 * Cost: one index scan and one read of each segment. Memory is one read window plus 47 bytes per live item.
 *
 * Rejected alternatives: parsing the segment batch by batch (corruption in dead data would abort compaction);
 * incrementally maintained liveness counters (a miscount would delete data).
 *
 * Source: [LFS] "Segment cleaning mechanism"; [Bitcask]; protocol#log.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { BUCKET_COUNT } from '../index/bucket-table.ts';
import { readEntryIds, visitLogPositions } from '../index/entry-format.ts';
import { verifyInlineBody, type WriteAheadLog } from './write-ahead-log.ts';
import { BODY_IN_FILE, BODY_PREFIX_BYTES, SEGMENT_HEADER_BYTES } from './log-format.ts';
import type { LogRecord } from './log-record.ts';
import { LogSegments, type Segment } from './log-segments.ts';
import type { StoreState } from '../store-state.ts';
import { parseAcceptedRecord } from './stored-record.ts';
import { catchUnreadable } from '../unreadable.ts';

export interface LogCompactionDeps {
  readonly log: WriteAheadLog;
  readonly state: StoreState;
  readonly now: () => MonotonicMs;
  /** Throttle, awaited after `bytes` of work. Rejects when the store is closing. */
  readonly throttle: (bytes: number) => Promise<void>;
  /** Returns whether compaction has fallen far behind. */
  readonly isBehind: () => boolean;
  /** `key` is the affected object key, or null if no key is known. */
  readonly onCorruption: (detail: string, key: ObjectKey | null) => void;
}

export interface CompactionResult {
  readonly copiedBytes: number;
  /** Segments that must be kept because they contain an unreadable record or body. */
  readonly corruptSegments: ReadonlySet<number>;
}

/** Bytes of a segment read into memory at a time. */
const WINDOW_BYTES = 4 * 1024 * 1024;
/** Maximum items and bytes copied before yielding to the event loop. */
const COPY_BATCH_ITEMS = 250;
const COPY_BATCH_BYTES = 512 * 1024;
/** Multiplier for both batch limits when compaction is behind. */
const BACKLOG_BATCH_MULTIPLIER = 4;
/** For throttling, 16 scanned bytes of the index count as 1 byte of I/O, and each live entry that is found as 128. */
const SCAN_COST_DIVISOR = 16;
const LIVE_ENTRY_COST_BYTES = 128;
/** The index scan awaits the throttle after this much work. */
const SCAN_BATCH_COST_BYTES = 64 * 1024;
/** Equals the default segment size. */
const MIN_GROUP_BYTES = 64 * 1024 * 1024;

interface LiveItem {
  readonly position: number;
  readonly bytes: number;
  /** Null for a staged body. */
  readonly key: ObjectKey | null;
  /** Null for a record. */
  readonly bodyId: BodyId | null;
}

/**
 * Divides segments into groups, one for each call to `compactSegments`. Each call scans the whole index, so a group is
 * at least as large as the index. With a fixed size, compacting a store would take time quadratic in its key count.
 */
export function groupSegments(segments: readonly Segment[], indexBytes: number): readonly (readonly Segment[])[] {
  const groups: Segment[][] = [];
  let bytes = Infinity;
  for (const segment of segments) {
    if (bytes >= Math.max(MIN_GROUP_BYTES, indexBytes)) {
      groups.push([]);
      bytes = 0;
    }
    groups.at(-1)?.push(segment);
    bytes += getSegmentEnd(segment) - segment.position;
  }
  return groups;
}

/** Copies the live data out of closed segments. Rejects if the log fails or the store is closing. */
export async function compactSegments(
  deps: LogCompactionDeps,
  segments: readonly Segment[],
): Promise<CompactionResult> {
  const compaction = new Compaction(deps, segments);
  await compaction.findLiveItems();
  return compaction.copy();
}

class Compaction {
  readonly #deps: LogCompactionDeps;
  readonly #segments: readonly Segment[];
  /** Live items by segment number and window index. */
  readonly #liveItems: ReadonlyMap<number, readonly LiveItemList[]>;
  readonly #segmentsByPosition: Pick<LogSegments, 'find'>;
  #copiedBytes = 0;
  readonly #corruptSegments = new Set<number>();
  /** Items and bytes copied since the last yield. */
  #batchItems = 0;
  #batchBytes = 0;

  constructor(deps: LogCompactionDeps, segments: readonly Segment[]) {
    this.#deps = deps;
    this.#segments = segments;
    this.#liveItems = new Map(
      segments.map((segment) => [
        segment.number,
        Array.from(
          { length: Math.ceil((getSegmentEnd(segment) - segment.position) / WINDOW_BYTES) },
          () => new LiveItemList(),
        ),
      ]),
    );
    this.#segmentsByPosition = new LogSegments(segments.toSorted((a, b) => a.position - b.position));
  }

  async findLiveItems(): Promise<void> {
    const { state, throttle } = this.#deps;
    const { ids, locations } = state.snapshotStaged();
    locations.forEach(({ at, size }, i) => {
      this.#addLiveItem(at, size, null, ids[i] ?? null);
    });
    let costBytes = 0;
    for (let bucket = state.index.nextBucket(0); bucket < BUCKET_COUNT; bucket = state.index.nextBucket(bucket + 1)) {
      const entries = state.index.readBucket(bucket);
      visitLogPositions(entries, (recordAt, recordBytes, bodyAt, bodyBytes, entryAt) => {
        if (this.#findSegment(recordAt) === null && this.#findSegment(bodyAt) === null) return;
        const { key, bodyId } = readEntryIds(bucket, entries, entryAt);
        // An index entry has the compact format only if the body precedes the record.
        this.#addLiveItem(bodyAt, bodyBytes, key, bodyId);
        this.#addLiveItem(recordAt, recordBytes, key, null);
        costBytes += LIVE_ENTRY_COST_BYTES;
      });
      costBytes += entries.bytes.length / SCAN_COST_DIVISOR;
      if (costBytes < SCAN_BATCH_COST_BYTES) continue;
      await throttle(costBytes);
      costBytes = 0;
    }
  }

  async copy(): Promise<CompactionResult> {
    for (const segment of this.#segments) {
      for (const [number, items] of (this.#liveItems.get(segment.number) ?? []).entries()) {
        if (items.count > 0) await this.#copyWindow(segment, segment.position + number * WINDOW_BYTES, items);
      }
    }
    // The copies must be durable before they are reported.
    await this.#deps.log.commit();
    return { copiedBytes: this.#copiedBytes, corruptSegments: this.#corruptSegments };
  }

  async #copyWindow(segment: Segment, from: number, items: LiveItemList): Promise<void> {
    const { log, throttle } = this.#deps;
    const size = Math.min(WINDOW_BYTES, getSegmentEnd(segment) - from);
    const window =
      (await catchUnreadable(segment.file.read(SEGMENT_HEADER_BYTES + from - segment.position, size))) ??
      Buffer.alloc(0);
    await throttle(size);
    for (let i = 0; i < items.count; i++) {
      const item = items.get(i);
      const length = item.bodyId === null ? item.bytes : BODY_PREFIX_BYTES + item.bytes;
      const inWindow = window.subarray(item.position - from, item.position - from + length);
      const storedBytes =
        inWindow.length === length ? inWindow : await catchUnreadable(log.read(item.position, length));
      if (storedBytes === null) {
        // Keep the segment: the error may be transient, and scrub detects whether live data was lost.
        this.#corruptSegments.add(segment.number);
        this.#deps.onCorruption(`the log is unreadable at position ${item.position}`, item.key);
        continue;
      }
      while (!this.#move(item, storedBytes, segment)) await log.commit();
      await this.#yieldIfNeeded(length);
    }
  }

  /** Commits and yields to the event loop after each batch of copies. */
  async #yieldIfNeeded(bytes: number): Promise<void> {
    const { log, throttle, isBehind } = this.#deps;
    this.#batchItems++;
    this.#batchBytes += bytes;
    const factor = isBehind() ? BACKLOG_BATCH_MULTIPLIER : 1;
    if (this.#batchItems < factor * COPY_BATCH_ITEMS && this.#batchBytes < factor * COPY_BATCH_BYTES) return;
    const batchBytes = this.#batchBytes;
    this.#batchItems = 0;
    this.#batchBytes = 0;
    await log.commit();
    await throttle(batchBytes);
  }

  /**
   * Moves an item if it is still live. Returns false if the current batch is full; the caller must commit and retry.
   */
  #move(item: LiveItem, storedBytes: Buffer, segment: Segment): boolean {
    const { state } = this.#deps;
    const { position: at, key, bodyId } = item;
    if (bodyId !== null) {
      if (!state.isBodyAt(key, bodyId, at)) return true;
      const body = verifyInlineBody(storedBytes, item.bytes);
      if (body !== null) return this.#append({ kind: 'move-body', key, bodyId, from: at }, body);
      if (key === null) state.markBodyLost(key, bodyId, at);
      else this.#corruptSegments.add(segment.number);
      this.#deps.onCorruption(`checksum mismatch in the body at log position ${at}`, key);
      return true;
    }
    const entry = key === null ? null : state.index.find(key);
    if (key === null || entry === null || entry.recordAt !== at) return true;
    const loaded = parseAcceptedRecord(storedBytes, item.bytes);
    if (loaded !== null)
      return this.#append(
        { kind: 'move-record', key, name: loaded.name, ballot: entry.accepted, from: at, record: loaded.record },
        null,
      );
    this.#corruptSegments.add(segment.number);
    this.#deps.onCorruption(`checksum mismatch in the record at log position ${at}`, key);
    return true;
  }

  #append(record: LogRecord, body: Buffer | null): boolean {
    const { log, state, now } = this.#deps;
    if (log.failure !== null) throw log.failure;
    try {
      const at = log.append(record, body, 'none');
      state.apply(record, at, body?.length ?? 0, now());
      this.#copiedBytes += at.recordBytes + (body?.length ?? 0);
      return true;
    } catch (error) {
      if (error instanceof DhtError && error.code === 'DHT_ERR_OVERLOADED') return false;
      throw error;
    }
  }

  /** Returns null unless the position is being compacted. BODY_IN_FILE is a sentinel, not a position. */
  #findSegment(at: number): Segment | null {
    return at > BODY_IN_FILE ? this.#segmentsByPosition.find(at) : null;
  }

  #addLiveItem(at: number, bytes: number, key: ObjectKey | null, bodyId: BodyId | null): void {
    const segment = this.#findSegment(at);
    if (segment === null) return;
    this.#liveItems
      .get(segment.number)
      ?.[Math.floor((at - segment.position) / WINDOW_BYTES)]?.add(at, bytes, key, bodyId);
  }
}

function getSegmentEnd(segment: Segment): number {
  return segment.end ?? segment.position;
}

const ITEM_BYTES = 47;
const KEY_OFFSET = 11;
const BODY_ID_OFFSET = 31;
const HAS_KEY = 1;
const HAS_BODY_ID = 2;

/** Packed list of live items. */
class LiveItemList {
  #buffer = Buffer.alloc(0);
  count = 0;

  add(at: number, bytes: number, key: ObjectKey | null, bodyId: BodyId | null): void {
    const start = this.count * ITEM_BYTES;
    if (start === this.#buffer.length) {
      const grown = Buffer.allocUnsafeSlow(Math.max(16 * ITEM_BYTES, 2 * start));
      this.#buffer.copy(grown);
      this.#buffer = grown;
    }
    this.#buffer.writeUIntBE(at, start, 6);
    this.#buffer.writeUInt32BE(bytes, start + 6);
    this.#buffer[start + 10] = (key === null ? 0 : HAS_KEY) | (bodyId === null ? 0 : HAS_BODY_ID);
    if (key !== null) this.#buffer.write(key, start + KEY_OFFSET, 'hex');
    if (bodyId !== null) this.#buffer.write(bodyId, start + BODY_ID_OFFSET, 'hex');
    this.count++;
  }

  get(index: number): LiveItem {
    const start = index * ITEM_BYTES;
    const flags = this.#buffer[start + 10] ?? 0;
    return {
      position: this.#buffer.readUIntBE(start, 6),
      bytes: this.#buffer.readUInt32BE(start + 6),
      key:
        (flags & HAS_KEY) === 0
          ? null
          : (this.#buffer.toString('hex', start + KEY_OFFSET, start + BODY_ID_OFFSET) as ObjectKey),
      bodyId:
        (flags & HAS_BODY_ID) === 0
          ? null
          : (this.#buffer.toString('hex', start + BODY_ID_OFFSET, start + ITEM_BYTES) as BodyId),
    };
  }
}
