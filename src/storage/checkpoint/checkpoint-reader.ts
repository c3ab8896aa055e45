/**
 * Loads and verifies checkpoints. Any corruption invalidates the whole file. The caller then discards the partially
 * loaded state and rebuilds it from an older checkpoint and a longer log replay.
 *
 * Source: protocol#checkpoints.
 */
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import { MAX_NAME_BYTES } from '../../common/domain/limits.ts';
import { KEY_BYTES, type ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { assertNever } from '../../common/domain/errors/assert.ts';
import { BinaryReader, DecodeError } from '../../common/encoding/binary-reader.ts';
import type { Disk } from '../../common/ports/disk.ts';
import {
  BLOCK_HEADER_BYTES,
  CHECKPOINT_HEADER_BYTES,
  isValidBlock,
  parseBlockHeader,
  parseCheckpointHeader,
  type BlockKind,
} from './checkpoint-format.ts';
import { openIfExists } from '../bodies/disk-errors.ts';
import { WindowedReader } from '../log/windowed-reader.ts';
import { COMPACT_FORMAT, FULL_FORMAT } from '../index/entry-format.ts';
import type { LogBoundary } from '../log/write-ahead-log.ts';
import { decodeBodyPosition } from '../log/log-format.ts';
import { readLogRecord } from '../log/log-record.ts';
import type { StoreState } from '../store-state.ts';
import { readWithRetry } from '../unreadable.ts';

/** A segment's range of log positions, as recorded in a checkpoint. */
export interface SegmentExtent {
  readonly number: number;
  readonly position: number;
  /** End position, capped at the checkpoint position. The last segment file may extend further. */
  readonly end: number;
}

export interface LoadedCheckpoint extends LogBoundary {
  readonly kind: 'valid';
  readonly bytes: number;
  /** Sorted by position; never empty. */
  readonly segments: readonly SegmentExtent[];
  /** False up to release 0.5.0. */
  readonly hasDebtCounters: boolean;
}

export type CheckpointOutcome =
  | LoadedCheckpoint
  | { readonly kind: 'unsupported-version'; readonly version: number }
  | { readonly kind: 'corrupt'; readonly offset: number; readonly detail: string };

export interface CheckpointReaderOptions {
  readonly keyBits: number;
  readonly salt: Buffer;
}

export interface CheckpointReaderDeps {
  readonly disk: Disk;
  /** Delay before retrying a failed read. */
  readonly delay: () => Promise<void>;
}

/**
 * Loads a checkpoint. Unreadable sectors count as corruption. Other disk errors propagate.
 *
 * @param state - Must be empty, and must be discarded unless the outcome is `valid`.
 */
export async function readCheckpoint(
  { disk, delay }: CheckpointReaderDeps,
  path: string,
  options: CheckpointReaderOptions,
  state: StoreState,
  now: MonotonicMs,
): Promise<CheckpointOutcome> {
  const file = await readWithRetry(() => disk.open(path, 'read'), delay);
  if (file === null) return { kind: 'corrupt', offset: 0, detail: 'the file cannot be opened' };
  try {
    return await readBlocks(new WindowedReader(file, await file.size(), delay), options, { state, now });
  } finally {
    await file.close();
  }
}

/** Verifies a checkpoint without loading it, awaiting `delay` before each read. Returns null if the file is gone. */
export async function verifyCheckpoint(
  { disk, delay }: CheckpointReaderDeps,
  path: string,
  options: CheckpointReaderOptions,
): Promise<CheckpointOutcome | null> {
  const file = await openIfExists(disk, path, 'read');
  if (file === null) return null;
  const read = async (position: number, length: number): Promise<Buffer> => {
    await delay();
    return file.read(position, length);
  };
  try {
    return await readBlocks(new WindowedReader({ read }, await file.size(), delay), options, null);
  } finally {
    await file.close();
  }
}

interface LoadTarget {
  readonly state: StoreState;
  readonly now: MonotonicMs;
}

/** Reads all blocks into `target`, or only verifies them if it is null. */
async function readBlocks(
  source: WindowedReader,
  options: CheckpointReaderOptions,
  target: LoadTarget | null,
): Promise<CheckpointOutcome> {
  const { keyBits, salt } = options;
  const parsed = parseCheckpointHeader(await source.read(0, CHECKPOINT_HEADER_BYTES), salt);
  if (parsed.kind === 'unsupported-version') return parsed;
  if (parsed.kind === 'invalid') return { kind: 'corrupt', offset: 0, detail: 'invalid header' };
  const { position, sequence, debt } = parsed.header;
  if (parsed.header.keyBits !== keyBits)
    return { kind: 'corrupt', offset: 0, detail: 'the checkpoint belongs to another store' };
  if (debt !== null) target?.state.debt.load(debt);
  const segments: SegmentExtent[] = [];
  let offset = CHECKPOINT_HEADER_BYTES;
  for (let blockCount = 0; ; blockCount++) {
    const toCorruption = (detail: string): CheckpointOutcome => ({ kind: 'corrupt', offset, detail });
    const header = parseBlockHeader(await source.read(offset, BLOCK_HEADER_BYTES));
    if (header === null) return toCorruption('the checkpoint is truncated');
    const blockBytes = BLOCK_HEADER_BYTES + header.payloadBytes;
    const block = await source.read(offset, blockBytes);
    if (block.length !== blockBytes || !isValidBlock(block, salt)) return toCorruption('block checksum mismatch');
    try {
      const reader = new BinaryReader(block, BLOCK_HEADER_BYTES);
      if (header.kind === 'end') {
        const isComplete = reader.u32() === blockCount && segments.length > 0 && offset + blockBytes === source.size;
        const keyCount = reader.u64();
        if (!isComplete || (target !== null && keyCount !== target.state.index.registers))
          return toCorruption('blocks are missing');
        while (target !== null && reader.remaining > 0) readItem('records', reader, target);
        return { kind: 'valid', position, sequence, bytes: source.size, segments, hasDebtCounters: debt !== null };
      }
      while (reader.remaining > 0) {
        if (header.kind === 'segments')
          segments.push({ number: reader.u32(), position: reader.u64(), end: reader.u64() });
        else if (target === null) break;
        else readItem(header.kind, reader, target);
      }
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      return toCorruption(error.message);
    }
    offset += blockBytes;
  }
}

function readItem(
  kind: Exclude<BlockKind, 'segments' | 'end'>,
  reader: BinaryReader,
  { state, now }: LoadTarget,
): void {
  switch (kind) {
    case 'records': {
      const type = reader.u8();
      const bytes = reader.bytes(reader.remaining);
      state.apply(readLogRecord(type, new BinaryReader(bytes)), { recordAt: 0, recordBytes: 0, bodyAt: 0 }, 0, now);
      return;
    }
    case 'watermarks': {
      const watermarkRuns: [number, Ballot][] = [];
      while (reader.remaining > 0) watermarkRuns.push([reader.u16(), reader.ballot()]);
      state.watermarks.load(watermarkRuns);
      return;
    }
    case 'node-ids': {
      const ids: NodeId[] = [];
      while (reader.remaining > 0) ids.push(reader.hex(16) as NodeId);
      state.index.loadNodeIds(ids);
      return;
    }
    case 'buckets': {
      const bucket = reader.u16();
      loadBucket(state, bucket, reader.bytes(reader.remaining), 0);
      return;
    }
    case 'entries': {
      const bucket = reader.u16();
      const bytes = reader.u32();
      const fullBytes = reader.u32();
      loadBucket(state, bucket, reader.raw(bytes), bytes - fullBytes);
      return;
    }
    case 'names':
      state.names.add(reader.text(MAX_NAME_BYTES), reader.hex(KEY_BYTES) as ObjectKey);
      return;
    case 'name-blocks':
      state.names.loadBlock(reader.bytes(reader.remaining));
      return;
    case 'work-names':
      state.work.names.loadBlock(reader.bytes(reader.remaining));
      return;
    case 'staged':
      state.loadStaged(reader.hex(16) as BodyId, { ...decodeBodyPosition(reader.u64()), size: reader.u64() }, now);
      return;
    default:
      assertNever(kind);
  }
}

/**
 * Loads one hash bucket of the key index. `fullAt` is the offset where compact entries end and full-size ones begin.
 */
function loadBucket({ index }: StoreState, bucket: number, bytes: Buffer, fullAt: number): void {
  if (fullAt < 0 || fullAt % COMPACT_FORMAT.bytes !== 0 || (bytes.length - fullAt) % FULL_FORMAT.bytes !== 0)
    throw new DecodeError('malformed bucket entries');
  index.loadBucket(bucket, { bytes, fullAt });
}
