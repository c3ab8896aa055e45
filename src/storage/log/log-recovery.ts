/**
 * Reads the log back at start and tells a torn tail from corruption.
 *
 * A batch is written only after the one before it is durable and says so. So the bytes after the last valid batch are
 * either zeros, or one torn batch that nobody was promised: cut off. But where a *later* batch is found that says
 * "everything up to here was durable", or a later segment begins further on, acknowledged data is corrupt: the node
 * must not go on, and nothing is changed on disk. That the very last batch is corrupt can't be told from a torn one;
 * peers that remember this node's log position find it (rule R16).
 *
 * The state is made of records alone. A corrupt body in a batch that was durable doesn't end the start: it is reported,
 * and it may have been replaced since.
 *
 * With a checkpoint only what came after it is read and repeated. The segments before it are opened, not read: what is
 * in them is checked when it is used, and some may have been removed since. The checkpoint says where each of them
 * begins, so not even their headers are needed.
 *
 * A last batch that is whole was perhaps never synced: its writer was killed, or a sync failed and left it in the page
 * cache alone, marked as clean. From now on it is shown to others, so its caller writes it again, durably.
 *
 * Recovery only reads; its caller cuts the tail and writes that batch once all is known to be well. Cost: one pass over
 * the repeated part in windows. Source: protocol#damaged-starts; [ProtocolAware18] "Crash-corruption disentanglement";
 * [FsyncFailures] "Can applications recover from fsync failures?".
 */
import { crc32 } from '../../common/encoding/crc32.ts';
import { must } from '../../common/domain/assert.ts';
import { BinaryReader, DecodeError } from '../../common/encoding/binary-reader.ts';
import type { Disk, DiskFile } from '../../common/ports/disk.ts';
import type { SegmentPlace } from '../checkpoint/checkpoint-reader.ts';
import { FileWindows, WINDOW_BYTES } from './file-windows.ts';
import type { Appended, LogBoundary, LogEnd } from './write-ahead-log.ts';
import {
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  BODY_PREFIX_BYTES,
  RECORD_HEADER_BYTES,
  SEGMENT_HEADER_BYTES,
  parseBatchHeader,
  parseSegmentHeader,
  parseSegmentName,
  recordCrc,
  segmentName,
  type BatchHeader,
  type SegmentHeader,
} from './log-format.ts';
import { readLogRecord, type LogRecord } from './log-record.ts';
import type { Segment } from './log-segments.ts';
import { readTwice } from '../unreadable.ts';

export interface LogRecoveryDeps {
  readonly disk: Disk;
  /** Awaited before a read that failed is made again. */
  readonly pause: () => Promise<void>;
}

export interface LogRecoveryOptions {
  readonly directory: string;
  readonly keyBits: number;
  readonly salt: Buffer;
}

/** Repeats one change. `bodyBytes`: size of the body behind the record. */
export type ApplyRecord = (record: LogRecord, at: Appended, bodyBytes: number) => void;

/** Where the repetition begins: what is before is in a checkpoint. */
export interface ReplayStart extends LogBoundary {
  /** Those that the checkpoint knows of; the last one is where the repetition begins. */
  readonly segments: readonly SegmentPlace[];
}

export interface LogRecovered {
  readonly kind: 'recovered';
  readonly segments: readonly Segment[];
  readonly end: LogEnd;
  /** Length to which the last segment has to be cut; null when it ends well. */
  readonly cutBytes: number | null;
  /** The last batch of the last segment, which may be in the page cache alone; null when that segment has none. */
  readonly lastBatch: BatchBytes | null;
  /** Log positions of bodies in the repeated part that fail their checksum. */
  readonly corruptBodies: ReadonlySet<number>;
  /** Segments to be removed: a last one whose header never got durable, and those that were removed before. */
  readonly leftovers: readonly string[];
}

export interface BatchBytes {
  readonly offset: number;
  readonly bytes: Buffer;
}

export type LogRecoveryOutcome = LogRecovered | { readonly kind: 'newer'; readonly version: number } | LogDamage;

export interface LogDamage {
  readonly kind: 'damaged';
  readonly file: string;
  readonly offset: number;
  readonly detail: string;
}

/** `start` null: the whole log is repeated, from its first segment on. */
export async function recoverLog(
  deps: LogRecoveryDeps,
  options: LogRecoveryOptions,
  start: ReplayStart | null,
  apply: ApplyRecord,
): Promise<LogRecoveryOutcome> {
  const recovery = new LogRecovery(deps, options, apply);
  let outcome: LogRecoveryOutcome | null = null;
  try {
    outcome = await recovery.run(start);
    return outcome;
  } finally {
    if (outcome?.kind !== 'recovered') for (const segment of recovery.segments) await segment.file.close();
  }
}

type Opened =
  /** `header` null: it is invalid or can't be read. */
  | { readonly kind: 'opened'; readonly source: FileWindows; readonly header: SegmentHeader | null }
  | Exclude<LogRecoveryOutcome, LogRecovered>;

class LogRecovery {
  readonly #deps: LogRecoveryDeps;
  readonly #options: LogRecoveryOptions;
  readonly #apply: ApplyRecord;
  readonly segments: { number: number; position: number; end: number | null; file: DiskFile }[] = [];
  readonly #leftovers: string[] = [];
  readonly #corruptBodies = new Set<number>();

  constructor(deps: LogRecoveryDeps, options: LogRecoveryOptions, apply: ApplyRecord) {
    this.#deps = deps;
    this.#options = options;
    this.#apply = apply;
  }

  async run(start: ReplayStart | null): Promise<LogRecoveryOutcome> {
    const names = await this.#deps.disk.list(this.#options.directory);
    const numbers = names
      .map(parseSegmentName)
      .filter((number) => number !== null)
      .sort((a, b) => a - b);
    const known = new Map(start?.segments.map((place) => [place.number, place]));
    const first = start?.segments.at(-1)?.number ?? 1;
    for (const number of numbers.filter((number) => number < first)) {
      const place = known.get(number);
      if (place === undefined) {
        this.#leftovers.push(this.#path(number));
        continue;
      }
      const opened = await this.#open(number, place);
      if (opened.kind !== 'opened') return opened;
      // What a file that was cut short has lost is in no segment.
      const heldBytes = Math.max(0, opened.source.size - SEGMENT_HEADER_BYTES);
      must(this.segments.at(-1), 'segment just opened').end = Math.min(place.end, place.position + heldBytes);
    }
    return this.#repeat(
      numbers.filter((number) => number >= first),
      first,
      start,
    );
  }

  async #repeat(numbers: readonly number[], first: number, start: ReplayStart | null): Promise<LogRecoveryOutcome> {
    const { salt } = this.#options;
    let end: LogEnd = { position: start?.position ?? 0, sequence: start?.sequence ?? 1, fileBytes: 0 };
    let cutBytes: number | null = null;
    let lastBatch: BatchBytes | null = null;
    const recovered = (): LogRecovered => ({
      kind: 'recovered',
      segments: this.segments,
      end,
      cutBytes,
      lastBatch,
      corruptBodies: this.#corruptBodies,
      leftovers: this.#leftovers,
    });
    if (numbers.length === 0 && start !== null) return this.#damage(first, 0, `segment ${first} is missing`);
    for (const [index, number] of numbers.entries()) {
      const damaged = (offset: number, detail: string): LogDamage => this.#damage(number, offset, detail);
      if (number !== first + index) return damaged(0, `segment ${first + index} is missing`);
      const isLast = index === numbers.length - 1;
      const place = index === 0 ? (start?.segments.at(-1) ?? null) : null;
      const opened = await this.#open(number, place);
      if (opened.kind !== 'opened') return opened;
      const { source, header } = opened;
      const begin = place ?? header;
      if (begin === null) {
        // It was begun once everything before it was durable: a batch there that looks torn is damage.
        const isUnborn =
          isLast && cutBytes === null && (await findTail(source, SEGMENT_HEADER_BYTES, salt, end.position)) === 'zeros';
        if (!isUnborn) return damaged(0, 'the segment header is invalid');
        await this.segments.pop()?.file.close();
        this.#leftovers.push(this.#path(number));
        return recovered();
      }
      if (place === null && (begin.position !== end.position || header?.sequence !== end.sequence)) {
        return damaged(0, `it begins at position ${begin.position}, but the segment before it ends at ${end.position}`);
      }
      const before = this.segments.at(-2);
      if (before !== undefined && place === null) before.end = begin.position;
      const from = SEGMENT_HEADER_BYTES + end.position - begin.position;
      if (from > source.size)
        return damaged(source.size, `the log ends before position ${end.position}, where a checkpoint was taken`);
      const task: BatchesTask = { segment: number, isLast, from: { ...end, offset: from }, salt };
      const read = await readBatches(source, task, this.#apply, this.#corruptBodies);
      if (read.kind === 'not-understood') return damaged(read.offset, read.detail);
      const { offset, position, sequence } = read.end;
      const tail = await findTail(source, offset, salt, position);
      if (tail === 'corrupt') return damaged(offset, 'acknowledged data before a later batch is unreadable');
      if (isLast && source.isUnreadableFrom(offset)) return damaged(offset, 'the end of the log cannot be read');
      cutBytes = tail === 'torn' ? offset : null;
      end = { position, sequence, fileBytes: cutBytes ?? source.size };
      lastBatch =
        read.lastAt === null
          ? null
          : { offset: read.lastAt, bytes: Buffer.from(await source.view(read.lastAt, offset - read.lastAt)) };
    }
    return recovered();
  }

  /** Opens the segment as the last one so far. `place`: where a checkpoint has it. */
  async #open(number: number, place: SegmentPlace | null): Promise<Opened> {
    const { disk, pause } = this.#deps;
    const { keyBits, salt } = this.#options;
    const file = await disk.open(this.#path(number), 'update');
    const segment = { number, position: place?.position ?? 0, end: null, file };
    this.segments.push(segment);
    const source = new FileWindows(file, await file.size(), pause);
    // Just the header: most segments are only opened, and a sector further back that can't be read is no matter of the
    // start.
    const bytes = await readTwice(() => file.read(0, SEGMENT_HEADER_BYTES), pause);
    const parsed = parseSegmentHeader(bytes ?? Buffer.alloc(0), salt);
    if (parsed.kind === 'newer') return parsed;
    if (parsed.kind === 'invalid') return { kind: 'opened', source, header: null };
    const { header } = parsed;
    const isMoved = place !== null && header.position !== place.position;
    if (header.number !== number || header.keyBits !== keyBits || isMoved) {
      return this.#damage(number, 0, 'the segment header is of another log');
    }
    segment.position = header.position;
    return { kind: 'opened', source, header };
  }

  #damage(number: number, offset: number, detail: string): LogDamage {
    return { kind: 'damaged', file: this.#path(number), offset, detail };
  }

  #path(number: number): string {
    return `${this.#options.directory}/${segmentName(number)}`;
  }
}

/** Where a batch begins, or would begin. */
interface BatchPlace extends LogBoundary {
  /** In the segment's file. */
  readonly offset: number;
}

interface BatchesTask {
  readonly segment: number;
  /** No later segment has been begun. */
  readonly isLast: boolean;
  readonly from: BatchPlace;
  readonly salt: Buffer;
}

type BatchesRead =
  | { readonly kind: 'read'; readonly lastAt: number | null; readonly end: BatchPlace }
  | { readonly kind: 'not-understood'; readonly offset: number; readonly detail: string };

/** Applies valid batches one after the other, up to the first that isn't. */
async function readBatches(
  source: FileWindows,
  task: BatchesTask,
  apply: ApplyRecord,
  corruptBodies: Set<number>,
): Promise<BatchesRead> {
  let at = task.from;
  let lastAt: number | null = null;
  for (;;) {
    const header = await batchHeader(source, task, at);
    if (header === null) return { kind: 'read', lastAt, end: at };
    const payload = await source.view(at.offset + BATCH_HEADER_BYTES, header.payloadBytes);
    const records = recordsOf(payload, header);
    if (records === null) return { kind: 'read', lastAt, end: at };
    const batchBytes = BATCH_HEADER_BYTES + header.payloadBytes;
    const next: BatchPlace = {
      offset: at.offset + batchBytes,
      position: at.position + batchBytes,
      sequence: at.sequence + 1,
    };
    // A batch is durable before anything behind it is written: only the last one can be torn.
    const isCorrupt = records.some(({ isBodyCorrupt }) => isBodyCorrupt);
    const isTorn = isCorrupt && task.isLast && (await batchHeader(source, task, next)) === null;
    if (isTorn) return { kind: 'read', lastAt, end: at };
    for (const found of records) {
      let record: LogRecord;
      try {
        record = readLogRecord(found.type, new BinaryReader(payload, found.start + RECORD_HEADER_BYTES, found.end));
      } catch (error) {
        if (!(error instanceof DecodeError)) throw error;
        return { kind: 'not-understood', offset: at.offset + BATCH_HEADER_BYTES + found.start, detail: error.message };
      }
      const recordAt = at.position + BATCH_HEADER_BYTES + found.start;
      const recordBytes = found.end - found.start;
      if (found.isBodyCorrupt) corruptBodies.add(recordAt + recordBytes);
      apply(
        record,
        { recordAt, recordBytes, bodyAt: found.bodyBytes === null ? 0 : recordAt + recordBytes },
        found.bodyBytes ?? 0,
      );
    }
    lastAt = at.offset;
    at = next;
  }
}

/** Null: no batch that belongs there begins there. */
async function batchHeader(source: FileWindows, task: BatchesTask, place: BatchPlace): Promise<BatchHeader | null> {
  const header = parseBatchHeader(await source.view(place.offset, BATCH_HEADER_BYTES), 0, task.salt);
  if (header?.segment !== task.segment) return null;
  return header.position === place.position && header.sequence === place.sequence ? header : null;
}

interface FoundRecord {
  readonly type: number;
  readonly start: number;
  readonly end: number;
  /** Of the body behind it; null: it has none. */
  readonly bodyBytes: number | null;
  readonly isBodyCorrupt: boolean;
}

/** The records of a batch's payload; null unless they are what was written, whatever became of their bodies. */
function recordsOf(payload: Buffer, header: BatchHeader): readonly FoundRecord[] | null {
  if (payload.length !== header.payloadBytes) return null;
  const records: FoundRecord[] = [];
  let at = 0;
  for (let i = 0; i < header.count; i++) {
    if (at + RECORD_HEADER_BYTES > payload.length) return null;
    const end = at + RECORD_HEADER_BYTES + payload.readUInt32BE(at + 6);
    if (end > payload.length || recordCrc(payload.subarray(at, end)) !== payload.readUInt32BE(at)) return null;
    let bodyBytes: number | null = null;
    let isBodyCorrupt = false;
    let next = end;
    if (payload[at + 5] === 1) {
      if (end + BODY_PREFIX_BYTES > payload.length) return null;
      bodyBytes = payload.readUInt32BE(end + 4);
      next = end + BODY_PREFIX_BYTES + bodyBytes;
      if (next > payload.length) return null;
      isBodyCorrupt = crc32(payload.subarray(end + 4, next)) !== payload.readUInt32BE(end);
    }
    records.push({ type: payload[at + 4] ?? 0, start: at, end, bodyBytes, isBodyCorrupt });
    at = next;
  }
  return at === payload.length ? records : null;
}

/** What lies behind the last valid batch, which ends at log position `position`. */
async function findTail(
  source: FileWindows,
  from: number,
  salt: Buffer,
  position: number,
): Promise<'zeros' | 'torn' | 'corrupt'> {
  let found: 'zeros' | 'torn' = 'zeros';
  // Windows overlap by a header, so that none is missed between two of them.
  for (let offset = from; offset < source.size; offset += WINDOW_BYTES - BATCH_HEADER_BYTES) {
    const window = await source.view(offset, Math.min(WINDOW_BYTES, source.size - offset));
    if (!isZeros(window)) found = 'torn';
    for (let at = window.indexOf(BATCH_MAGIC); at >= 0; at = window.indexOf(BATCH_MAGIC, at + 1)) {
      const header = parseBatchHeader(window, at, salt);
      if (header !== null && header.durablePosition > position) return 'corrupt';
    }
  }
  return found;
}

function isZeros(bytes: Buffer): boolean {
  return bytes.length === 0 || (bytes[0] === 0 && bytes.compare(bytes, 1, bytes.length, 0, bytes.length - 1) === 0);
}
