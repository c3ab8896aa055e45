/**
 * Replays the log at startup and distinguishes a torn tail from corruption. A "position" is a byte offset in the whole
 * log, across segments.
 *
 * A batch is written only after the previous batch is durable, and its header records that durable position. After a
 * crash, the last valid batch is therefore followed by zeros or by one torn, unacknowledged batch, which is truncated.
 * If a later batch or segment proves that the invalid data was once durable, acknowledged data is corrupt: recovery
 * fails and leaves the disk unmodified. It also fails if the final batch is damaged in a way that no torn write
 * explains (damaged-batch.ts). Peers detect the remaining cases because they track this node's log position (R16).
 *
 * A corrupt object body in a durable batch is reported but does not fail recovery, which needs only the metadata.
 *
 * With a checkpoint, only later batches are replayed. Earlier segments are listed but not opened, and their contents
 * are verified on use. The checkpoint records where each segment starts, so their headers are not required.
 *
 * A valid final batch may exist only in the page cache, if the process was killed or a failed fsync marked its pages
 * clean. The caller must rewrite that batch durably before serving it. This module only reads: the caller also
 * truncates the torn tail.
 *
 * Source: protocol#log-recovery; [ProtocolAware18] "Crash-corruption disentanglement"; [FsyncFailures] "Can
 * applications recover from fsync failures?".
 */
import { crc32 } from '../../common/encoding/crc32.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { BinaryReader, DecodeError } from '../../common/encoding/binary-reader.ts';
import type { Disk, DiskFile } from '../../common/ports/disk.ts';
import type { SegmentExtent } from '../maintenance/checkpoint-reader.ts';
import { hasDamagedLength, isTornWrite, isZeros } from '../log/damaged-batch.ts';
import { WindowedReader, WINDOW_BYTES } from '../log/windowed-reader.ts';
import type { AppendResult, LogBoundary, LogEnd } from '../log/write-ahead-log.ts';
import {
  BATCH_HEADER_BYTES,
  BATCH_MAGIC,
  BODY_PREFIX_BYTES,
  RECORD_HEADER_BYTES,
  SEGMENT_HEADER_BYTES,
  parseBatchHeader,
  parseSegmentHeader,
  parseSegmentName,
  computeRecordCrc,
  formatSegmentName,
  type BatchHeader,
  type SegmentHeader,
} from '../log/log-format.ts';
import { readLogRecord, type LogRecord } from '../log/log-record.ts';
import { LogSegments, type SegmentFiles } from '../log/log-segments.ts';
import { readWithRetry } from '../io/unreadable.ts';

export interface LogRecoveryDeps {
  readonly disk: Disk;
  /** Delay before retrying a failed read. */
  readonly retryDelay: () => Promise<void>;
}

export interface LogRecoveryOptions extends Omit<SegmentFiles, 'disk'> {
  readonly keyBits: number;
}

/** Applies one replayed record. `bodyBytes` is the size of its inline body. A promise is awaited. */
export type ApplyRecord = (record: LogRecord, at: AppendResult, bodyBytes: number) => void | Promise<void>;

/** The checkpoint position at which replay starts. */
export interface ReplayStart extends LogBoundary {
  /** Segments listed in the checkpoint. Replay starts in the last one. */
  readonly segments: readonly SegmentExtent[];
}

export interface RecoveredLog {
  readonly kind: 'recovered';
  readonly segments: LogSegments;
  readonly end: LogEnd;
  /** Length to truncate the last segment to, or null if its tail is not torn. */
  readonly truncateTo: number | null;
  /** The final batch, which may exist only in the page cache. Null if the last segment is empty. */
  readonly lastBatch: BatchBytes | null;
  /** Log positions of replayed bodies with a checksum mismatch, each with its key if a record names one. */
  readonly corruptBodies: ReadonlyMap<number, ObjectKey | null>;
  /** To be deleted: a last segment whose header never became durable. */
  readonly orphanedFiles: readonly string[];
}

export interface BatchBytes {
  readonly offset: number;
  readonly bytes: Buffer;
}

export type LogRecoveryOutcome =
  | RecoveredLog
  | { readonly kind: 'unsupported-version'; readonly version: number }
  | LogCorruption;

export interface LogCorruption {
  readonly kind: 'corrupt';
  readonly file: string;
  readonly offset: number;
  readonly detail: string;
}

/** Replays the log from `start`, or from the first segment if it is null. The caller closes the segments. */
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
    if (outcome?.kind !== 'recovered') await recovery.closeFile();
  }
}

type OpenSegmentResult =
  /** `header` is null if it is invalid or unreadable. */
  | { readonly kind: 'opened'; readonly source: WindowedReader; readonly header: SegmentHeader | null }
  | Exclude<LogRecoveryOutcome, RecoveredLog>;

class LogRecovery {
  readonly #deps: LogRecoveryDeps;
  readonly #options: LogRecoveryOptions;
  readonly #apply: ApplyRecord;
  readonly #segments: { number: number; position: number; end: number | null }[] = [];
  /** Of the last segment. */
  #file: DiskFile | null = null;
  readonly #orphanedFiles: string[] = [];
  readonly #corruptBodies = new Map<number, ObjectKey | null>();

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
    const extents = new Map(start?.segments.map((extent) => [extent.number, extent]));
    const firstSegment = start?.segments.at(-1)?.number ?? 1;
    for (const number of numbers.filter((number) => number < firstSegment)) {
      const extent = extents.get(number);
      // An unlisted one is deleted after the next checkpoint, because this one may not be durable in both copies.
      if (extent !== undefined) this.#segments.push(extent);
    }
    return this.#replay(
      numbers.filter((number) => number >= firstSegment),
      firstSegment,
      start,
    );
  }

  async closeFile(): Promise<void> {
    const file = this.#file;
    this.#file = null;
    await file?.close();
  }

  async #replay(
    numbers: readonly number[],
    firstSegment: number,
    start: ReplayStart | null,
  ): Promise<LogRecoveryOutcome> {
    const { salt } = this.#options;
    let end: LogEnd = { position: start?.position ?? 0, sequence: start?.sequence ?? 1, fileBytes: 0 };
    let truncateTo: number | null = null;
    let lastBatch: BatchBytes | null = null;
    const buildResult = (): RecoveredLog => ({
      kind: 'recovered',
      segments: new LogSegments({ ...this.#options, disk: this.#deps.disk }, this.#segments, this.#file),
      end,
      truncateTo,
      lastBatch,
      corruptBodies: this.#corruptBodies,
      orphanedFiles: this.#orphanedFiles,
    });
    if (numbers.length === 0 && start !== null)
      return this.#toCorruption(firstSegment, 0, `segment ${firstSegment} is missing`);
    for (const [index, number] of numbers.entries()) {
      const toCorruption = (offset: number, detail: string): LogCorruption =>
        this.#toCorruption(number, offset, detail);
      if (number !== firstSegment + index) return toCorruption(0, `segment ${firstSegment + index} is missing`);
      const isLast = index === numbers.length - 1;
      const extent = index === 0 ? (start?.segments.at(-1) ?? null) : null;
      const opened = await this.#open(number, extent);
      if (opened.kind !== 'opened') return opened;
      const { source, header } = opened;
      const segmentStart = extent ?? header;
      if (segmentStart === null) {
        // A segment is created only after all earlier data is durable, so a torn batch before it means corruption.
        const isUninitialized =
          isLast &&
          truncateTo === null &&
          (await classifyTail(source, SEGMENT_HEADER_BYTES, salt, end.position)) === 'zeros';
        if (!isUninitialized) return toCorruption(0, 'invalid segment header');
        await this.#dropLastSegment(number);
        return buildResult();
      }
      if (extent === null && (segmentStart.position !== end.position || header?.sequence !== end.sequence)) {
        return toCorruption(
          0,
          `the segment starts at position ${segmentStart.position}, but the previous one ends at ${end.position}`,
        );
      }
      const previous = this.#segments.at(-2);
      if (previous !== undefined && extent === null) previous.end = segmentStart.position;
      const from = SEGMENT_HEADER_BYTES + end.position - segmentStart.position;
      if (from > source.size)
        return toCorruption(source.size, `the log ends before the checkpoint position ${end.position}`);
      const task: ReplayTask = { segment: number, isLast, from: { ...end, offset: from }, salt };
      const read = await replayBatches(source, task, this.#apply, this.#corruptBodies);
      if (read.kind === 'undecodable') return toCorruption(read.offset, read.detail);
      const { offset, position, sequence } = read.end;
      const tail = await classifyTail(source, offset, salt, position);
      if (tail === 'corrupt') return toCorruption(offset, 'acknowledged data is corrupt (a later batch exists)');
      if (isLast && source.isUnreadableFrom(offset)) return toCorruption(offset, 'the end of the log cannot be read');
      if (tail === 'torn' && isLast && !(await isTornWrite(source, offset, salt)))
        return toCorruption(offset, 'the last batch is complete but corrupt, and may have been acknowledged');
      truncateTo = tail === 'torn' ? offset : null;
      end = { position, sequence, fileBytes: truncateTo ?? source.size };
      lastBatch =
        read.lastBatchOffset === null
          ? null
          : {
              offset: read.lastBatchOffset,
              bytes: Buffer.from(await source.read(read.lastBatchOffset, offset - read.lastBatchOffset)),
            };
    }
    return buildResult();
  }

  async #dropLastSegment(number: number): Promise<void> {
    await this.closeFile();
    this.#orphanedFiles.push(this.#path(number));
    this.#segments.pop();
    if (this.#segments.length > 0) this.#file = await this.#deps.disk.open(this.#path(number - 1), 'update');
  }

  /** Opens a segment and appends it to `segments`. `extent` is its position according to the checkpoint, if any. */
  async #open(number: number, extent: SegmentExtent | null): Promise<OpenSegmentResult> {
    const { disk, retryDelay } = this.#deps;
    const { keyBits, salt } = this.#options;
    await this.closeFile();
    const file = await disk.open(this.#path(number), 'update');
    this.#file = file;
    const segment = { number, position: extent?.position ?? 0, end: null };
    this.#segments.push(segment);
    const source = new WindowedReader(file, await file.size(), retryDelay);
    // Read only the header. A bad sector before the checkpoint position must not fail startup.
    const bytes = await readWithRetry(() => file.read(0, SEGMENT_HEADER_BYTES), retryDelay);
    const parsed = parseSegmentHeader(bytes ?? Buffer.alloc(0), salt);
    if (parsed.kind === 'unsupported-version') return parsed;
    if (parsed.kind === 'invalid') return { kind: 'opened', source, header: null };
    const { header } = parsed;
    const isMisplaced = extent !== null && header.position !== extent.position;
    if (header.number !== number || header.keyBits !== keyBits || isMisplaced) {
      return this.#toCorruption(number, 0, 'the segment header belongs to another log');
    }
    segment.position = header.position;
    return { kind: 'opened', source, header };
  }

  #toCorruption(number: number, offset: number, detail: string): LogCorruption {
    return { kind: 'corrupt', file: this.#path(number), offset, detail };
  }

  #path(number: number): string {
    return `${this.#options.directory}/${formatSegmentName(number)}`;
  }
}

/** The location at which a batch starts, or is expected to. */
interface BatchCursor extends LogBoundary {
  /** Offset in the segment file. */
  readonly offset: number;
}

interface ReplayTask {
  readonly segment: number;
  /** Whether this is the last segment of the log. */
  readonly isLast: boolean;
  readonly from: BatchCursor;
  readonly salt: Buffer;
}

type ReplayResult =
  | { readonly kind: 'replayed'; readonly lastBatchOffset: number | null; readonly end: BatchCursor }
  | { readonly kind: 'undecodable'; readonly offset: number; readonly detail: string };

/** Applies batches in order, stopping at the first invalid one. */
async function replayBatches(
  source: WindowedReader,
  task: ReplayTask,
  apply: ApplyRecord,
  corruptBodies: Map<number, ObjectKey | null>,
): Promise<ReplayResult> {
  let at = task.from;
  let lastBatchOffset: number | null = null;
  for (;;) {
    const header = await readBatchHeader(source, task, at);
    if (header === null) return { kind: 'replayed', lastBatchOffset, end: at };
    const payload = await source.read(at.offset + BATCH_HEADER_BYTES, header.payloadBytes);
    const records = splitRecords(payload, header);
    if (records === null) return { kind: 'replayed', lastBatchOffset, end: at };
    const batchBytes = BATCH_HEADER_BYTES + header.payloadBytes;
    const next: BatchCursor = {
      offset: at.offset + batchBytes,
      position: at.position + batchBytes,
      sequence: at.sequence + 1,
    };
    // Each batch is durable before the next is written, so only the last can be torn.
    const isCorrupt = records.some(({ isBodyCorrupt }) => isBodyCorrupt);
    const mayBeTorn = isCorrupt && task.isLast && (await readBatchHeader(source, task, next)) === null;
    if (mayBeTorn && (await isTornWrite(source, at.offset, task.salt)))
      return { kind: 'replayed', lastBatchOffset, end: at };
    for (const slice of records) {
      let record: LogRecord;
      try {
        record = readLogRecord(slice.type, new BinaryReader(payload, slice.start + RECORD_HEADER_BYTES, slice.end));
      } catch (error) {
        if (!(error instanceof DecodeError)) throw error;
        return { kind: 'undecodable', offset: at.offset + BATCH_HEADER_BYTES + slice.start, detail: error.message };
      }
      const recordAt = at.position + BATCH_HEADER_BYTES + slice.start;
      const recordBytes = slice.end - slice.start;
      if (slice.isBodyCorrupt) corruptBodies.set(recordAt + recordBytes, 'key' in record ? record.key : null);
      if (record.kind === 'accept' && corruptBodies.has(record.bodyAt)) corruptBodies.set(record.bodyAt, record.key);
      const applying = apply(
        record,
        { recordAt, recordBytes, bodyAt: slice.bodyBytes === null ? 0 : recordAt + recordBytes },
        slice.bodyBytes ?? 0,
      );
      if (applying !== undefined) await applying;
    }
    lastBatchOffset = at.offset;
    at = next;
  }
}

/** Returns null unless a valid header with the expected segment, position and sequence is at the cursor. */
async function readBatchHeader(
  source: WindowedReader,
  task: ReplayTask,
  cursor: BatchCursor,
): Promise<BatchHeader | null> {
  const header = parseBatchHeader(await source.read(cursor.offset, BATCH_HEADER_BYTES), 0, task.salt);
  if (header?.segment !== task.segment) return null;
  return header.position === cursor.position && header.sequence === cursor.sequence ? header : null;
}

interface RecordSlice {
  readonly type: number;
  readonly start: number;
  readonly end: number;
  /** Size of the inline body, or null if there is none. */
  readonly bodyBytes: number | null;
  readonly isBodyCorrupt: boolean;
}

/** Splits a batch payload into records. Returns null if any record is invalid. Corrupt bodies are only flagged. */
function splitRecords(payload: Buffer, header: BatchHeader): readonly RecordSlice[] | null {
  if (payload.length !== header.payloadBytes) return null;
  const records: RecordSlice[] = [];
  let at = 0;
  for (let i = 0; i < header.count; i++) {
    if (at + RECORD_HEADER_BYTES > payload.length) return null;
    const end = at + RECORD_HEADER_BYTES + payload.readUInt32BE(at + 6);
    if (end > payload.length || computeRecordCrc(payload.subarray(at, end)) !== payload.readUInt32BE(at)) return null;
    let bodyBytes: number | null = null;
    let isBodyCorrupt = false;
    let next = end;
    if (payload[at + 5] === 1) {
      if (end + BODY_PREFIX_BYTES > payload.length) return null;
      bodyBytes = payload.readUInt32BE(end + 4);
      next = end + BODY_PREFIX_BYTES + bodyBytes;
      if (next > payload.length) return null;
      isBodyCorrupt = crc32(payload.subarray(end + 4, next)) !== payload.readUInt32BE(end);
      // A wrong length could lead into the body, whose bytes must never be parsed as records.
      if (isBodyCorrupt && hasDamagedLength(payload, end)) return null;
    }
    records.push({ type: payload[at + 4] ?? 0, start: at, end, bodyBytes, isBodyCorrupt });
    at = next;
  }
  return at === payload.length ? records : null;
}

/** Classifies the data after the last valid batch, which ends at log position `position`. */
async function classifyTail(
  source: WindowedReader,
  from: number,
  salt: Buffer,
  position: number,
): Promise<'zeros' | 'torn' | 'corrupt'> {
  let tail: 'zeros' | 'torn' = 'zeros';
  // Windows overlap so that a header spanning two of them is not missed.
  for (let offset = from; offset < source.size; offset += WINDOW_BYTES - BATCH_HEADER_BYTES) {
    const window = await source.read(offset, Math.min(WINDOW_BYTES, source.size - offset));
    if (!isZeros(window)) tail = 'torn';
    for (let at = window.indexOf(BATCH_MAGIC); at >= 0; at = window.indexOf(BATCH_MAGIC, at + 1)) {
      const header = parseBatchHeader(window, at, salt);
      if (header !== null && header.durablePosition > position) return 'corrupt';
    }
  }
  return tail;
}
