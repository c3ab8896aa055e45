/**
 * Writes a checkpoint: the state as of a boundary between two log batches. At the boundary, the memtables are frozen
 * and the state in memory is copied. The table set then commits both atomically, while the store keeps serving.
 *
 * The commit waits until the log is durable up to the boundary. Otherwise a crash could leave a checkpoint that is
 * ahead of the log and contains unacknowledged changes.
 *
 * Source: protocol#checkpoints; [ALICE] "Persistence properties".
 */
import { runInSlices } from '../../common/pacing/time-slice.ts';
import type { Steps } from '../../common/domain/steps.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { writeBodyPosition } from '../log/log-format.ts';
import { getRecordTypeNumber, writeLogRecord, type LogRecord } from '../log/log-record.ts';
import type { LogSegments, Segment } from '../log/log-segments.ts';
import type { LogBoundary } from '../log/write-ahead-log.ts';
import type { StoreState } from '../index/store-state.ts';
import { beginBlock, encodeCheckpointHeader, endBlock, type BlockKind } from './checkpoint-format.ts';

export interface CheckpointWriterDeps {
  readonly clock: Clock;
  readonly state: StoreState;
  readonly segments: LogSegments;
  /** Resolves once the log is durable up to the boundary. */
  readonly waitForLog: () => Promise<void>;
}

export interface CheckpointWriterOptions {
  readonly nodeId: string;
  readonly keyBits: number;
  readonly salt: Buffer;
}

export interface CheckpointRequest extends LogBoundary {
  /** Left out of the checkpoint, so that the caller can delete them afterward. */
  readonly obsoleteSegments: readonly Segment[];
  readonly measuredPosition: number;
}

export interface Checkpoint {
  readonly position: number;
  /** Of one copy, without the tables. */
  readonly bytes: number;
  /** The log position at which segment usage was last measured. */
  readonly measuredPosition: number;
}

const ITEMS_PER_BLOCK = 2_000;
const MICROSECONDS_PER_ITEM = 1;

/** Call it while the state matches the log up to the boundary. If it rejects, the previous checkpoint stays valid. */
export async function writeCheckpoint(
  { clock, state, segments, waitForLog }: CheckpointWriterDeps,
  options: CheckpointWriterOptions,
  request: CheckpointRequest,
): Promise<Checkpoint> {
  const { position, measuredPosition } = request;
  const obsolete = new Set(request.obsoleteSegments.map(({ number }) => number));
  const encoder = new CheckpointEncoder(state, options, request);
  let bytes = 0;
  state.index.freeze();
  await state.index.tables.flush(async () => {
    // A batch before the boundary may still create a segment.
    await waitForLog();
    const kept = segments.all().filter((segment) => segment.position < position && !obsolete.has(segment.number));
    const chunks = await runInSlices(clock, encoder.finish(kept));
    for (const chunk of chunks) bytes += chunk.length;
    return chunks;
  });
  return { position, bytes, measuredPosition };
}

class CheckpointEncoder {
  readonly #salt: Buffer;
  readonly #request: CheckpointRequest;
  /** The header, and then one block each. */
  readonly #chunks: Buffer[];
  readonly #records: readonly LogRecord[];
  readonly #watermarks: ReturnType<StoreState['watermarks']['runs']>;
  readonly #staged: ReturnType<StoreState['staged']['snapshot']>;
  readonly #keyCount: number;

  constructor(state: StoreState, { nodeId, keyBits, salt }: CheckpointWriterOptions, request: CheckpointRequest) {
    const { index } = state;
    const { position, sequence } = request;
    this.#salt = salt;
    this.#request = request;
    this.#chunks = [encodeCheckpointHeader({ keyBits, position, sequence, nodeId, debtBytes: state.debt.bytes }, salt)];
    this.#records = [...state.node.toLogRecords(), ...state.snapshotPins()];
    this.#watermarks = state.watermarks.runs();
    this.#staged = state.staged.snapshot();
    this.#keyCount = index.totals.registers;
    this.#addBlock('node-ids', (writer) => {
      for (const id of index.nodeIds.getAll()) writer.hex(id, 16);
    });
    this.#addBlock('index', (writer) => {
      writer.u64(request.measuredPosition);
      index.totals.write(writer);
      index.discards.write(writer);
      index.tree.write(writer);
    });
    if (index.totals.mismatches > 0) this.#addBlock('mismatches', (writer) => writer.u64(index.totals.mismatches));
  }

  *finish(segments: readonly Segment[]): Steps<readonly Buffer[]> {
    const { position } = this.#request;
    const { ids, locations } = this.#staged;
    yield* this.#addItems('records', this.#records, writeRecordItem);
    yield* this.#addItems('watermarks', this.#watermarks, (writer, [bucket, watermark]) => {
      writer.u16(bucket);
      writer.ballot(watermark);
    });
    yield* this.#addItems('staged', locations, (writer, { at, size, shard }, index) => {
      writer.hex(ids[index] ?? '', 16);
      writeBodyPosition(writer, at, shard);
      writer.u64(size);
    });
    yield* this.#addItems('segments', segments, (writer, segment) => {
      writer.u32(segment.number);
      writer.u64(segment.position);
      writer.u64(Math.min(position, segment.end ?? position));
    });
    this.#addBlock('end', (writer) => {
      writer.u32(this.#chunks.length - 1);
      writer.u64(this.#keyCount);
    });
    return this.#chunks;
  }

  *#addItems<T>(
    kind: BlockKind,
    items: readonly T[],
    write: (writer: BinaryWriter, item: T, index: number) => void,
  ): Steps<void> {
    for (let from = 0; from < items.length; from += ITEMS_PER_BLOCK) {
      const to = Math.min(items.length, from + ITEMS_PER_BLOCK);
      this.#addBlock(kind, (writer) => {
        for (let index = from; index < to; index++) write(writer, items[index] as T, index);
      });
      yield (to - from) * MICROSECONDS_PER_ITEM;
    }
  }

  #addBlock(kind: BlockKind, write: (writer: BinaryWriter) => void): void {
    const writer = new BinaryWriter();
    const at = beginBlock(writer, kind);
    write(writer);
    endBlock(writer, at, this.#salt);
    this.#chunks.push(writer.finish());
  }
}

function writeRecordItem(writer: BinaryWriter, record: LogRecord): void {
  writer.u8(getRecordTypeNumber(record.kind));
  const offset = writer.length;
  writer.u32(0);
  writeLogRecord(writer, record);
  writer.patchU32(offset, writer.length - offset - 4);
}
