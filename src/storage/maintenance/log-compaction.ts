/**
 * Log compaction: copies a segment's live data to the end of the log so that the segment can be deleted.
 *
 * Live data is every record and body that the index references, plus staged (uncommitted) bodies. Other state, such as
 * Paxos promises, is preserved by checkpoints. Each copy is written as a move record that includes the source position.
 * The move is a no-op if the index no longer points to that position, so it cannot undo a newer write, even on replay.
 * Checking, appending and applying happen in one synchronous step.
 *
 * Live data is found by one walk of the index, unless the index is much larger than the segments. Then they are parsed
 * and their keys looked up, and only a segment that this may not empty needs a walk. Missing an item loses nothing,
 * because compaction deletes nothing.
 *
 * Data is verified before it is copied. A corrupt record or body is reported and left in place, which pins its segment
 * until the item is repaired or deleted.
 *
 * Memory is one read window or log batch, plus 47 bytes for each of about MAX_LISTED_ITEMS.
 *
 * Source: [LFS] "Segment cleaning mechanism"; [Bitcask]; protocol#log.
 */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { toBodyLocation } from '../index/body-locator.ts';
import { getStoredSize, type IndexEntry } from '../index/entry-format.ts';
import { isInlineShard } from '../index/staged-bodies.ts';
import { ALL_POSITIONS, SKIP_GAPS, type EntryVisitor } from '../index/key-index.ts';
import { parseDamagedBatch, type ParsedRecord } from '../log/damaged-batch.ts';
import { WindowedReader, WINDOW_BYTES } from '../log/windowed-reader.ts';
import { verifyInlineBody, type WriteAheadLog } from '../log/write-ahead-log.ts';
import { BATCH_HEADER_BYTES, BODY_IN_FILE, BODY_PREFIX_BYTES, parseBatchHeader } from '../log/log-format.ts';
import type { LogRecord } from '../log/log-record.ts';
import { findSegment, type Segment } from '../log/log-segments.ts';
import type { StoreState } from '../index/store-state.ts';
import { parseAcceptedRecord } from '../log/stored-record.ts';
import { catchDamaged, catchUnreadable } from '../io/unreadable.ts';

export interface LogCompactionDeps {
  readonly log: WriteAheadLog;
  readonly state: StoreState;
  readonly now: () => MonotonicMs;
  /** Throttle, awaited after `bytes` of work. Rejects when the store is closing. */
  readonly throttle: (bytes: number) => Promise<void>;
  /** Called with the bytes of each copy. */
  readonly onCopy: (bytes: number) => void;
  /** Called before an object's record or body leaves a segment. */
  readonly onMove?: ((segment: number, key: ObjectKey) => void) | undefined;
  /** Returns whether compaction has fallen far behind. */
  readonly isBehind: () => boolean;
  /** `key` is the affected object key, or null if no key is known. */
  readonly onCorruption: (detail: string, key: ObjectKey | null) => void;
}

/** Maximum items and bytes copied before yielding to the event loop. */
const COPY_BATCH_ITEMS = 250;
const COPY_BATCH_BYTES = 512 * 1024;
/** Multiplier for both batch limits when compaction is behind. */
const BACKLOG_BATCH_MULTIPLIER = 4;
/** A batch can have tens of thousands of records, which would block the event loop. */
const PARSE_SLICE_RECORDS = 1000;
/** Bounds the index reads that a client's request can wait behind. */
const HOLD_ITEMS = 64;
/** A walk is sequential, so it is cheaper than lookups while the segments have this many bytes per index entry. */
const MIN_BYTES_PER_WALKED_ENTRY = 16;
/** The walk awaits the throttle after this many entries, each of which counts as this much I/O. */
const WALK_PAGE_ENTRIES = 50_000;
const WALKED_ENTRY_COST_BYTES = 4;
/** The walk pauses to copy once it has found this many items. */
const MAX_LISTED_ITEMS = 250_000;
/** If a window has more bytes than this for each item, its items are read one by one. */
const MAX_READ_BYTES_PER_ITEM = 256 * 1024;

/** Parsing misses a body that another key has accepted or linked, so a segment that is compacted again gets a walk. */
const parsedSegments = new WeakSet<Segment>();

/** A record or body that may be live. */
interface LiveItem {
  readonly position: number;
  readonly bytes: number;
  /** Null for a staged body. */
  readonly key: ObjectKey | null;
  /** Null for a record. */
  readonly bodyId: BodyId | null;
}

interface LoadedItem extends LiveItem {
  readonly segment: Segment;
  readonly stored: Buffer;
}

/**
 * Copies the live data out of closed segments. Rejects if the log fails or the store is closing.
 *
 * @returns The numbers of the segments that must be kept, because a record, body or index entry is unreadable.
 */
export async function compactSegments(
  deps: LogCompactionDeps,
  segments: readonly Segment[],
): Promise<ReadonlySet<number>> {
  const compaction = new Compaction(deps);
  const bytes = segments.reduce((sum, segment) => sum + getSegmentEnd(segment) - segment.position, 0);
  const prefersWalk = bytes >= MIN_BYTES_PER_WALKED_ENTRY * deps.state.index.totals.registers;
  const remaining: Segment[] = [];
  for (const segment of segments)
    if (prefersWalk || parsedSegments.has(segment) || !(await compaction.copyByParsing(segment)))
      remaining.push(segment);
  if (remaining.length > 0) await compaction.copyByWalking(remaining);
  // The copies must be durable before they are reported.
  if (segments.length > 0) await deps.log.commit();
  return compaction.corruptSegments;
}

class Compaction {
  readonly corruptSegments = new Set<number>();
  readonly #deps: LogCompactionDeps;
  /** Items that wait to be moved within one hold. */
  readonly #queue: LoadedItem[] = [];
  /** Items and bytes copied since the last yield. */
  #batchItems = 0;
  #batchBytes = 0;

  constructor(deps: LogCompactionDeps) {
    this.#deps = deps;
  }

  /** Returns false if the segment is damaged, or has a body whose key is unknown. */
  async copyByParsing(segment: Segment): Promise<boolean> {
    const { log, state, throttle } = this.#deps;
    const source = new WindowedReader(log.segments, getSegmentEnd(segment), () => Promise.resolve(), 0);
    let position = segment.position;
    let throttledPosition = position;
    for await (const { items, payload, from } of parseSegment(source, segment.position, log.salt)) {
      if (
        items.some(
          ({ key, bodyId, position: at }) =>
            key === null && bodyId !== null && !state.bodies.isBodyAt(null, bodyId, at),
        )
      )
        break;
      for (const item of items)
        if (item.bodyId === null || state.staged.getPin(item.bodyId) === null)
          await this.#enqueue({ ...item, segment, stored: sliceItem(payload, from, item) });
      position = from + payload.length;
      if (position - throttledPosition < COPY_BATCH_BYTES && position < source.size) continue;
      await throttle(position - throttledPosition);
      throttledPosition = position;
    }
    await this.#drainQueue();
    parsedSegments.add(segment);
    return position >= source.size;
  }

  async copyByWalking(segments: readonly Segment[]): Promise<void> {
    const found = new LiveItemsByWindow(segments);
    const { ids, locations } = this.#deps.state.staged.snapshot();
    locations.forEach(({ at, size }, i) => {
      found.add(at, size, null, ids[i] ?? null);
    });
    let after: ObjectKey | null = null;
    do {
      const page: { next: ObjectKey | null } | null = await catchDamaged(this.#walkPage(after, found));
      if (page === null) for (const { number } of segments) this.corruptSegments.add(number);
      after = page?.next ?? null;
      if (after === null || found.count >= MAX_LISTED_ITEMS)
        for (const { segment, from, items } of found.take()) await this.#copyWindow(segment, from, items);
    } while (after !== null);
  }

  async #walkPage(after: ObjectKey | null, found: LiveItemsByWindow): Promise<{ next: ObjectKey | null }> {
    const { state, throttle } = this.#deps;
    let next: ObjectKey | null = null;
    let count = 0;
    const visit: EntryVisitor = (entry) => {
      if (found.covers(entry.bodyAt)) found.add(entry.bodyAt, getStoredSize(entry), entry.key, entry.bodyId);
      if (found.covers(entry.recordAt)) found.add(entry.recordAt, entry.recordBytes, entry.key, null);
      if (++count < WALK_PAGE_ENTRIES) return 'continue';
      next = entry.key;
      return 'stop';
    };
    await state.index.walk(ALL_POSITIONS, after, visit, { ...SKIP_GAPS, bypassesCache: true });
    await throttle(count * WALKED_ENTRY_COST_BYTES);
    return { next };
  }

  async #copyWindow(segment: Segment, from: number, items: LiveItemList): Promise<void> {
    const { log, throttle } = this.#deps;
    const size = Math.min(WINDOW_BYTES, getSegmentEnd(segment) - from);
    const maxBytes = items.count * MAX_READ_BYTES_PER_ITEM;
    const window = size <= maxBytes ? await catchUnreadable(log.segments.read(from, size)) : null;
    await throttle(Math.min(size, maxBytes));
    for (let i = 0; i < items.count; i++) {
      const item = items.get(i);
      const length = getStoredBytes(item);
      const inWindow = window && sliceItem(window, from, item);
      const stored = inWindow?.length === length ? inWindow : await catchUnreadable(log.read(item.position, length));
      if (stored === null) {
        // Keep the segment: the error may be transient, and scrub detects whether live data was lost.
        this.corruptSegments.add(segment.number);
        this.#deps.onCorruption(`the log is unreadable at position ${item.position}`, item.key);
      } else await this.#enqueue({ ...item, segment, stored });
    }
    await this.#drainQueue();
  }

  async #enqueue(item: LoadedItem): Promise<void> {
    if (this.#queue.push(item) === HOLD_ITEMS) await this.#drainQueue();
  }

  async #drainQueue(): Promise<void> {
    const items = this.#queue.splice(0);
    if (await this.#moveAll(items)) return;
    for (const item of items) if (!(await this.#moveAll([item]))) this.corruptSegments.add(item.segment.number);
  }

  /** Returns false, and moves nothing, if the index entry of an item is damaged. */
  async #moveAll(items: readonly LoadedItem[]): Promise<boolean> {
    const { log, state } = this.#deps;
    const keys = new Set(items.flatMap(({ key }) => key ?? []));
    const moving = state.index.hold([...keys], async () => {
      for (const item of items) {
        while (!this.#move(item)) await log.commit();
        await this.#yieldIfNeeded();
      }
      return true;
    });
    return (await catchDamaged(moving)) ?? false;
  }

  /** Commits and yields to the event loop after each batch of copies. */
  async #yieldIfNeeded(): Promise<void> {
    const { log, throttle, isBehind } = this.#deps;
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
  #move(item: LoadedItem): boolean {
    const { state, onMove } = this.#deps;
    const { position: at, key, bodyId, segment, stored } = item;
    if (bodyId !== null) {
      const location = state.bodies.findBodyAt(key, bodyId, at);
      if (location === null) return true;
      const body = verifyInlineBody(stored, item.bytes);
      if (key !== null) onMove?.(segment.number, key);
      if (body !== null) return this.#append({ kind: 'move-body', key, bodyId, from: at, shard: location.shard }, body);
      if (key === null) state.markBodyLost(key, bodyId, at);
      else this.corruptSegments.add(segment.number);
      this.#deps.onCorruption(`checksum mismatch in the body at log position ${at}`, key);
      return true;
    }
    const entry = key === null ? null : state.index.find(key);
    if (key === null || entry === null || entry.recordAt !== at) return true;
    const loaded = parseAcceptedRecord(stored, item.bytes);
    if (entry.kind === 'object') onMove?.(segment.number, key);
    if (loaded !== null)
      return (
        this.#logShardPosition(entry, segment) &&
        this.#append(
          { kind: 'move-record', key, name: loaded.name, ballot: entry.accepted, from: at, record: loaded.record },
          null,
        )
      );
    this.corruptSegments.add(segment.number);
    this.#deps.onCorruption(`checksum mismatch in the record at log position ${at}`, key);
    return true;
  }

  /**
   * A moved record has no body position, and the record next to a shared shard names only its first ID. A salvage
   * without an index must therefore be told where a shard in another segment is.
   */
  #logShardPosition(entry: IndexEntry, segment: Segment): boolean {
    const location = toBodyLocation(entry);
    const { bodyId } = entry;
    if (bodyId === null || !isInlineShard(location) || findSegment([segment], location.at) !== null) return true;
    return this.#append({ kind: 'shard-position', bodyId, ...location }, null);
  }

  #append(record: LogRecord, body: Buffer | null): boolean {
    const { log, state, now } = this.#deps;
    if (log.failure !== null) throw log.failure;
    try {
      state.prepare(record);
      const at = log.append(record, body, 'none');
      state.apply(record, at, body?.length ?? 0, now());
      const bytes = at.recordBytes + (body?.length ?? 0);
      this.#deps.onCopy(bytes);
      this.#batchBytes += bytes;
      this.#batchItems++;
      return true;
    } catch (error) {
      if (error instanceof DhtError && error.code === 'DHT_ERR_OVERLOADED') return false;
      throw error;
    }
  }
}

/** Yields the records in slices, each with its bytes and their log position. Ends early at any damage. */
async function* parseSegment(
  source: WindowedReader,
  start: number,
  salt: Buffer,
): AsyncGenerator<{ readonly items: readonly LiveItem[]; readonly payload: Buffer; readonly from: number }> {
  for (let position = start; position < source.size;) {
    const header = parseBatchHeader(await source.read(position, BATCH_HEADER_BYTES), 0, salt);
    if (header?.position !== position) return;
    position += BATCH_HEADER_BYTES;
    let rest = await source.read(position, header.payloadBytes);
    for (let remaining = header.count; remaining > 0; remaining -= PARSE_SLICE_RECORDS) {
      const [from, count] = [position, Math.min(remaining, PARSE_SLICE_RECORDS)];
      const { records, firstDamage, unparsedFrom } = parseDamagedBatch(rest, count);
      if (firstDamage !== null || records.length < count || (unparsedFrom === null) !== (count === remaining)) return;
      const payload = rest.subarray(0, unparsedFrom ?? rest.length);
      yield { items: records.flatMap((record) => toItem(record, from) ?? []), payload, from };
      position += payload.length;
      rest = rest.subarray(payload.length);
    }
  }
}

function toItem({ record, start, end, bodyBytes }: ParsedRecord, payloadAt: number): LiveItem | null {
  if ('record' in record) return { position: payloadAt + start, bytes: end - start, key: record.key, bodyId: null };
  if (bodyBytes === null || !('key' in record) || !('staged' in record || 'bodyId' in record)) return null;
  const bodyId = 'staged' in record ? record.staged : record.bodyId;
  return { position: payloadAt + end, bytes: bodyBytes, key: record.key, bodyId };
}

function getStoredBytes({ bodyId, bytes }: LiveItem): number {
  return bodyId === null ? bytes : BODY_PREFIX_BYTES + bytes;
}

/** `data` starts at log position `from`. */
function sliceItem(data: Buffer, from: number, item: LiveItem): Buffer {
  return data.subarray(item.position - from, item.position - from + getStoredBytes(item));
}

function getSegmentEnd(segment: Segment): number {
  return segment.end ?? segment.position;
}

/** Groups the items of some segments by the read window in which they start. */
class LiveItemsByWindow {
  count = 0;
  readonly #segments: readonly Segment[];
  readonly #sortedSegments: readonly Segment[];
  /** By the log position of the window. */
  readonly #lists = new Map<number, LiveItemList>();

  constructor(segments: readonly Segment[]) {
    this.#segments = segments;
    this.#sortedSegments = segments.toSorted((a, b) => a.position - b.position);
  }

  covers(at: number): boolean {
    return this.#findSegment(at) !== null;
  }

  /** Ignores an item of another segment. */
  add(at: number, bytes: number, key: ObjectKey | null, bodyId: BodyId | null): void {
    const segment = this.#findSegment(at);
    if (segment === null) return;
    const from = at - ((at - segment.position) % WINDOW_BYTES);
    const list = this.#lists.get(from) ?? new LiveItemList();
    this.#lists.set(from, list);
    list.add(at, bytes, key, bodyId);
    this.count++;
  }

  /** Removes all items, in the given order of the segments. */
  *take(): Generator<{ segment: Segment; from: number; items: LiveItemList }, void> {
    for (const segment of this.#segments)
      for (let from = segment.position; from < getSegmentEnd(segment); from += WINDOW_BYTES) {
        const items = this.#lists.get(from);
        if (items !== undefined) yield { segment, from, items };
      }
    this.#lists.clear();
    this.count = 0;
  }

  /** BODY_IN_FILE is a sentinel, not a position. */
  #findSegment(at: number): Segment | null {
    return at > BODY_IN_FILE ? findSegment(this.#sortedSegments, at) : null;
  }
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
