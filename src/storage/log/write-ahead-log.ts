/**
 * Append path of the write-ahead log. Records are encoded into a batch, and each batch is one write and one fsync.
 *
 * Adaptive group commit: the first commit starts a batch at the end of the current tick, and the next batch accumulates
 * during the fsync. Batches thus grow with load, and a single writer sees no added delay. At most one batch is in
 * flight, so only the last can be torn. A record appended without a commit is written with the next committed batch.
 *
 * Positions are final at append time, so the index can reference records before they are on disk. A failed write or
 * fsync fails the log permanently, because the on-disk state is then unknown. A full volume is not a failure: the whole
 * batch is rewritten until it fits, and is not acknowledged before then.
 *
 * Source: protocol#log; [FsyncFailures] "Can applications recover from fsync failures?".
 */
import { crc32 } from '../../common/encoding/crc32.ts';
import { assert } from '../../common/domain/errors/assert.ts';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import type { Disk } from '../../common/ports/disk.ts';
import {
  MAX_LOG_BATCH_BYTES,
  BATCH_HEADER_BYTES,
  BODY_PREFIX_BYTES,
  RECORD_HEADER_BYTES,
  SEGMENT_HEADER_BYTES,
  patchBatchHeader,
  computeRecordCrc,
  encodeSegmentHeader,
  formatSegmentName,
} from './log-format.ts';
import { getRecordTypeNumber, writeLogRecord, type LogRecord } from './log-record.ts';
import type { ActiveSegment, LogSegments } from './log-segments.ts';

export interface LogDeps {
  readonly disk: Disk;
  /** Called just before a batch is sealed. May still append to it. */
  readonly onSeal: () => void;
  /** Called after each batch becomes durable. */
  readonly onDurable: () => void;
  /** Retries a write until the volume has space for it. */
  readonly retryUntilSpace: (write: () => Promise<void>) => Promise<void>;
  /** Rejects if another process has taken over the data directory. */
  readonly verifyOwnership: () => Promise<void>;
  /** Called once, when a write or fsync fails. */
  readonly onFailure: (error: unknown) => void;
}

export interface LogOptions {
  readonly directory: string;
  readonly nodeId: string;
  readonly keyBits: number;
  readonly salt: Buffer;
  /** Size at which a new segment starts. A higher value means fewer files but coarser space reclamation. */
  readonly segmentBytes: number;
}

/** The start of a batch. */
export interface LogBoundary {
  readonly position: number;
  /** Batch sequence number. */
  readonly sequence: number;
}

export interface LogEnd extends LogBoundary {
  /** Size of the last segment file, including preallocated zeros. */
  readonly fileBytes: number;
}

export interface AppendResult {
  readonly recordAt: number;
  readonly recordBytes: number;
  /** 0 if the record has no body. */
  readonly bodyAt: number;
}

interface Batch {
  readonly writer: BinaryWriter;
  readonly position: number;
  readonly sequence: number;
  count: number;
  /** Keys that the batch modifies. `affectsAllKeys` is set if it may modify any key. */
  readonly keys: Set<ObjectKey>;
  affectsAllKeys: boolean;
  /** Whether a caller is waiting for the batch to become durable. */
  isCommitRequested: boolean;
  readonly done: Promise<void>;
  readonly resolve: () => void;
  readonly reject: (error: unknown) => void;
}

const INITIAL_BUFFER_BYTES = 64 * 1024;
/** A commit is forced once this many bytes have been appended without one. */
const MAX_DEFERRED_BYTES = 4 * 1024 * 1024;
/** Larger batch buffers are released instead of reused. */
const MAX_REUSED_BUFFER_BYTES = 16 * 1024 * 1024;
/** The file is extended with zeros in steps of 1/64 of the segment size (1 MiB by default). */
const PREALLOCATION_DIVISOR = 64;
/** Only batches of at most 1/8 of a preallocation step trigger preallocation. */
const SMALL_BATCH_DIVISOR = 8;
/** A shard above this size fills a preallocation step so fast that the zeros would double the bytes written. */
const LARGE_SHARD_BYTES = 64 * 1024;
/** The write of a shard is followed by this many batches for its record and its previous version. */
const BATCHES_AFTER_SHARD = 3;
const DONE = Promise.resolve();
const EMPTY_BUFFER = Buffer.alloc(0);

export class WriteAheadLog {
  readonly #deps: LogDeps;
  readonly #options: LogOptions;
  readonly #segments: LogSegments;
  #durablePosition: number;
  #fileBytes: number;
  #openBatch: Batch;
  #inFlight: Batch | null = null;
  /** The previous batch's buffer, kept for reuse. */
  #spareBuffer: BinaryWriter = new BinaryWriter(INITIAL_BUFFER_BYTES);
  #flushing: Promise<void> | null = null;
  #boundaryCallbacks: ((boundary: LogBoundary | null) => void)[] = [];
  readonly #zeros: Buffer;
  #failure: Error | null = null;
  #isRotationRequested = false;
  /** The sequence number of the latest batch with a large shard. */
  #largeShardSequence = -Infinity;

  constructor(deps: LogDeps, options: LogOptions, segments: LogSegments, end: LogEnd) {
    this.#deps = deps;
    this.#options = options;
    this.#segments = segments;
    this.#durablePosition = end.position;
    this.#fileBytes = end.fileBytes;
    this.#zeros = Buffer.alloc(Math.floor(options.segmentBytes / PREALLOCATION_DIVISOR));
    this.#openBatch = createBatch(new BinaryWriter(INITIAL_BUFFER_BYTES), end.position, end.sequence);
  }

  /** All data below this position is durable. */
  get durablePosition(): number {
    return this.#durablePosition;
  }

  /** The start of the first batch that is not durable. */
  get durableEnd(): LogBoundary {
    const { position, sequence } = this.#inFlight ?? this.#openBatch;
    return { position, sequence };
  }

  /** Position of the next record. Advances on every append, durable or not. */
  get appendedPosition(): number {
    return this.#openBatch.position + this.#openBatch.writer.length;
  }

  /** Null while the log is healthy and open. */
  get failure(): Error | null {
    return this.#failure;
  }

  /** Total size of all segments. */
  get bytes(): number {
    return this.#segments.bytes(this.#durablePosition);
  }

  /** Size at which a new segment starts. */
  get segmentBytes(): number {
    return this.#options.segmentBytes;
  }

  get salt(): Buffer {
    return this.#options.salt;
  }

  get segments(): LogSegments {
    return this.#segments;
  }

  /**
   * Calls `callback` once, as soon as the open batch is empty. The in-memory state then matches the log up to that
   * boundary, which may not be durable yet. Passes null if the log has failed. Forces a commit, since the open batch
   * might otherwise never be written.
   */
  runAtBatchBoundary(callback: (boundary: LogBoundary | null) => void): void {
    if (this.#failure !== null) callback(null);
    else if (this.#openBatch.count > 0) {
      this.#boundaryCallbacks.push(callback);
      void this.commit();
    } else callback(this.#openBatch);
  }

  /** Returns whether the position is, or will be, on disk. False once its segment has been removed. */
  contains(position: number): boolean {
    return position >= this.#durablePosition || this.#segments.find(position) !== null;
  }

  /**
   * Appends a record to the open batch. The batch is unchanged if this throws.
   *
   * @throws RangeError if the record cannot be encoded.
   * @throws DHT_ERR_OVERLOADED if the record has a body and the batch is full.
   */
  append(record: LogRecord, body: Buffer | null, modifiedKeys: ObjectKey | 'all' | 'none'): AppendResult {
    const batch = this.#openBatch;
    const { writer } = batch;
    const start = writer.length;
    try {
      writer.u32(0);
      writer.u8(getRecordTypeNumber(record.kind));
      writer.bool(body !== null);
      writer.u32(0);
      writeLogRecord(writer, record);
      const recordBytes = writer.length - start;
      writer.patchU32(start + 6, recordBytes - RECORD_HEADER_BYTES);
      writer.patchU32(start, computeRecordCrc(writer.view(start)));
      if (body !== null) writeBody(writer, body);
      if (body !== null && writer.length > MAX_LOG_BATCH_BYTES)
        throw new DhtError('DHT_ERR_OVERLOADED', 'too many bodies are queued for the disk');
      batch.count++;
      if ('shard' in record && record.shard !== undefined && (body?.length ?? 0) > LARGE_SHARD_BYTES)
        this.#largeShardSequence = batch.sequence;
      if (modifiedKeys === 'all') batch.affectsAllKeys = true;
      else if (modifiedKeys !== 'none') batch.keys.add(modifiedKeys);
      const recordAt = batch.position + start;
      return { recordAt, recordBytes, bodyAt: body === null ? 0 : recordAt + recordBytes };
    } catch (error) {
      writer.rewind(start);
      throw error;
    }
  }

  /** Returns the bytes of the last appended record, which must have no body. Valid until the next append. */
  viewLastRecord({ recordAt }: AppendResult): Buffer {
    return this.#openBatch.writer.view(recordAt - this.#openBatch.position);
  }

  /** Resolves when everything appended so far is durable. */
  commit(): Promise<void> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    if (this.#openBatch.count > 0) {
      this.#openBatch.isCommitRequested = true;
      this.#flushing ??= this.#flush();
      return this.#openBatch.done;
    }
    return this.#inFlight?.done ?? DONE;
  }

  /** Unlike `commit`, does not start the write. */
  whenOpenBatchDurable(): Promise<void> {
    return this.#openBatch.done;
  }

  /** Leaves the appended records for the next commit, or commits now if they exceed MAX_DEFERRED_BYTES. */
  deferCommit(): void {
    if (this.#failure === null && this.#openBatch.writer.length > MAX_DEFERRED_BYTES) void this.commit();
  }

  /** Resolves when all changes to the key so far are durable. */
  whenDurable(key: ObjectKey): Promise<void> {
    if (this.#failure !== null) return Promise.reject(this.#failure);
    if (modifiesKey(this.#openBatch, key)) return this.commit();
    return this.#inFlight !== null && modifiesKey(this.#inFlight, key) ? this.#inFlight.done : DONE;
  }

  /** Returns whether `whenDurable` would resolve immediately. */
  isKeyDurable(key: ObjectKey): boolean {
    return (
      this.#failure === null &&
      !modifiesKey(this.#openBatch, key) &&
      (this.#inFlight === null || !modifiesKey(this.#inFlight, key))
    );
  }

  /** Reads a range within one batch, first committing it if it is not yet durable. */
  async read(position: number, length: number): Promise<Buffer> {
    if (position + length > this.#durablePosition) await this.commit();
    return this.#segments.read(position, length);
  }

  /** Commits pending records and closes the segments. Later commits are rejected. */
  async close(): Promise<void> {
    await this.commit().catch(() => undefined);
    await this.#flushing;
    this.#failure ??= new DhtError('DHT_ERR_NOT_READY', 'the log is closed');
    await this.#segments.close();
  }

  async #flush(): Promise<void> {
    while (this.#openBatch.isCommitRequested) {
      // Yield so that the remaining changes of this tick join the batch.
      await Promise.resolve();
      const batch = this.#seal();
      try {
        await this.#deps.retryUntilSpace(() => this.#writeDurably(batch));
      } catch (error) {
        this.#fail(error, batch);
        return;
      }
      this.#durablePosition = batch.position + batch.writer.length;
      this.#inFlight = null;
      this.#spareBuffer =
        batch.writer.length > MAX_REUSED_BUFFER_BYTES ? new BinaryWriter(INITIAL_BUFFER_BYTES) : batch.writer;
      batch.resolve();
      this.#deps.onDurable();
      // Yield so that callers resumed by this batch can append to the next one before it is sealed.
      await Promise.resolve();
    }
    this.#flushing = null;
  }

  #seal(): Batch {
    this.#deps.onSeal();
    const batch = this.#openBatch;
    this.#inFlight = batch;
    this.#openBatch = createBatch(this.#spareBuffer, batch.position + batch.writer.length, batch.sequence + 1);
    this.#notifyBoundary(this.#openBatch);
    return batch;
  }

  /** Makes the next batch start a new segment, so that the active one can be compacted and deleted. */
  requestRotation(): void {
    this.#isRotationRequested = true;
  }

  #notifyBoundary(boundary: LogBoundary | null): void {
    const callbacks = this.#boundaryCallbacks;
    this.#boundaryCallbacks = [];
    for (const callback of callbacks) callback(boundary);
  }

  async #writeDurably(batch: Batch): Promise<void> {
    let segment = this.#segments.last();
    const limitBytes = this.#isRotationRequested ? 0 : this.#options.segmentBytes;
    this.#isRotationRequested = false;
    const isFull =
      segment !== null &&
      batch.position > segment.position &&
      batch.position - segment.position + batch.writer.length + SEGMENT_HEADER_BYTES > limitBytes;
    if (segment === null || isFull) {
      if (segment !== null) await this.#trimPreallocation(segment, batch.position);
      segment = await this.#createSegment((segment?.number ?? 0) + 1, batch);
    }
    patchBatchHeader(
      batch.writer,
      {
        segment: segment.number,
        count: batch.count,
        sequence: batch.sequence,
        position: batch.position,
        durablePosition: this.#durablePosition,
        payloadBytes: batch.writer.length - BATCH_HEADER_BYTES,
      },
      this.#options.salt,
    );
    const offset = SEGMENT_HEADER_BYTES + batch.position - segment.position;
    await segment.file.writeDurably(offset, [
      batch.writer.finish(),
      this.#preallocate(offset + batch.writer.length, batch),
    ]);
  }

  /**
   * Returns zeros to write after a small batch that extends the file. Later batches overwrite the zeros, so their
   * fsyncs need not journal a new file size, which would double the latency. Large batches get no preallocation: they
   * already amortize the journaling, and writing every byte twice would cost more.
   */
  #preallocate(end: number, { writer, sequence }: Batch): Buffer {
    if (end <= this.#fileBytes) return EMPTY_BUFFER;
    const isSmall =
      writer.length * SMALL_BATCH_DIVISOR <= this.#zeros.length &&
      sequence > this.#largeShardSequence + BATCHES_AFTER_SHARD;
    const zeroBytes = isSmall ? Math.max(0, Math.min(this.#zeros.length, this.#options.segmentBytes - end)) : 0;
    this.#fileBytes = end + zeroBytes;
    return this.#zeros.subarray(0, zeroBytes);
  }

  /** A backup tool that has copied the active segment may tell only by its size that the last batches are new. */
  async #trimPreallocation({ file, position }: ActiveSegment, end: number): Promise<void> {
    const usedBytes = SEGMENT_HEADER_BYTES + end - position;
    if (this.#fileBytes <= usedBytes) return;
    await file.truncate(usedBytes);
    this.#fileBytes = usedBytes;
  }

  /** Creates a segment. Its header and directory entry are durable before its first batch is written. */
  async #createSegment(number: number, { position, sequence }: LogBoundary): Promise<ActiveSegment> {
    await this.#deps.verifyOwnership();
    const { directory, nodeId, keyBits, salt } = this.#options;
    const path = `${directory}/${formatSegmentName(number)}`;
    const file = await this.#deps.disk.open(path, 'create');
    try {
      await file.write(0, [encodeSegmentHeader({ number, keyBits, position, sequence, nodeId }, salt)]);
      await file.sync();
      await this.#deps.disk.syncDirectory(directory);
    } catch (error) {
      await file.close();
      // Remove the partial file so that a retry after ENOSPC can create it again.
      await this.#deps.disk.remove(path).catch(() => undefined);
      throw error;
    }
    const segment = this.#segments.add(number, position, file);
    this.#fileBytes = SEGMENT_HEADER_BYTES;
    return segment;
  }

  #fail(error: unknown, batch: Batch): void {
    assert(this.#failure === null, 'the log must fail only once');
    this.#failure = new DhtError('DHT_ERR_DISK_FAILED', 'failed to persist a write', { cause: error });
    batch.reject(this.#failure);
    this.#openBatch.reject(this.#failure);
    this.#notifyBoundary(null);
    this.#deps.onFailure(error);
  }
}

function modifiesKey(batch: Batch, key: ObjectKey): boolean {
  return batch.affectsAllKeys || (batch.keys.size > 0 && batch.keys.has(key));
}

function createBatch(writer: BinaryWriter, position: number, sequence: number): Batch {
  writer.rewind(0);
  writer.zeros(BATCH_HEADER_BYTES);
  const { promise, resolve, reject } = Promise.withResolvers<undefined>();
  // Avoid an unhandled rejection if no caller awaits the batch. Failures are reported through onFailure.
  promise.catch(() => undefined);
  return {
    writer,
    position,
    sequence,
    count: 0,
    keys: new Set(),
    affectsAllKeys: false,
    isCommitRequested: false,
    done: promise,
    resolve: () => {
      resolve(undefined);
    },
    reject,
  };
}

function writeBody(writer: BinaryWriter, body: Buffer): void {
  const start = writer.length;
  writer.u32(0);
  writer.u32(body.length);
  writer.raw(body);
  writer.patchU32(start, crc32(writer.view(start + 4)));
}

/** Verifies a body read from the log and returns its data, or null if it is corrupt. */
export function verifyInlineBody(stored: Buffer, size: number): Buffer | null {
  if (stored.length !== BODY_PREFIX_BYTES + size || stored.readUInt32BE(4) !== size) return null;
  return crc32(stored.subarray(4)) === stored.readUInt32BE(0) ? stored.subarray(BODY_PREFIX_BYTES) : null;
}
