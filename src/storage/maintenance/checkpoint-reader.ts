/**
 * Loads checkpoints. Any corruption invalidates the whole checkpoint, and the partially loaded state.
 *
 * Source: protocol#checkpoints.
 */
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { BodyId, NodeId } from '../../common/domain/ids.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import { assertNever } from '../../common/domain/errors/assert.ts';
import { BinaryReader, DecodeError } from '../../common/encoding/binary-reader.ts';
import {
  BLOCK_HEADER_BYTES,
  CHECKPOINT_HEADER_BYTES,
  isValidBlock,
  parseBlockHeader,
  parseCheckpointHeader,
  type BlockKind,
} from './checkpoint-format.ts';
import type { Checkpoint } from './checkpoint-writer.ts';
import type { LogBoundary } from '../log/write-ahead-log.ts';
import { isZeros } from '../log/damaged-batch.ts';
import { readBodyPosition } from '../log/log-format.ts';
import { readLogRecord } from '../log/log-record.ts';
import type { StoreState } from '../index/store-state.ts';

/** A segment's range of log positions, as recorded in a checkpoint. */
export interface SegmentExtent {
  readonly number: number;
  readonly position: number;
  /** End position, capped at the checkpoint position. The last segment file may extend further. */
  readonly end: number;
}

export interface LoadedCheckpoint extends Checkpoint, LogBoundary {
  readonly kind: 'valid';
  /** Sorted by position; never empty. */
  readonly segments: readonly SegmentExtent[];
}

export type CheckpointOutcome =
  | LoadedCheckpoint
  | { readonly kind: 'unsupported-version'; readonly version: number }
  | { readonly kind: 'corrupt'; readonly offset: number; readonly detail: string };

export interface CheckpointReaderOptions {
  readonly keyBits: number;
  readonly salt: Buffer;
}

export interface LoadTarget {
  /** Must be new, and must be discarded unless the outcome is `valid`. */
  readonly state: StoreState;
  readonly now: MonotonicMs;
}

const NO_LOCATION = { recordAt: 0, recordBytes: 0, bodyAt: 0 };

/** Loads the checkpoint that was stored with the state's tables. */
export function loadCheckpoint(
  bytes: Buffer,
  { keyBits, salt }: CheckpointReaderOptions,
  target: LoadTarget,
): CheckpointOutcome {
  const parsed = parseCheckpointHeader(bytes, salt);
  if (parsed.kind === 'unsupported-version') return parsed;
  if (parsed.kind === 'invalid') return toCorruption(0, 'invalid header');
  const { position, sequence, debtBytes } = parsed.header;
  if (parsed.header.keyBits !== keyBits) return toCorruption(0, 'the checkpoint belongs to another store');
  const loader = new BlockLoader(target);
  let offset = CHECKPOINT_HEADER_BYTES;
  for (let isLast = false, count = 0; !isLast; count++) {
    const header = parseBlockHeader(bytes.subarray(offset));
    if (header === null) return toCorruption(offset, 'the checkpoint is truncated');
    const blockBytes = BLOCK_HEADER_BYTES + header.payloadBytes;
    const block = bytes.subarray(offset, offset + blockBytes);
    if (block.length !== blockBytes || !isValidBlock(block, salt))
      return toCorruption(offset, 'block checksum mismatch');
    try {
      loader.load(header.kind, new BinaryReader(block, BLOCK_HEADER_BYTES), count);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      return toCorruption(offset, error.message);
    }
    offset += blockBytes;
    isLast = header.kind === 'end';
  }
  // Without a manifest, the length is known only in pages.
  if (!isZeros(bytes.subarray(offset))) return toCorruption(offset, 'data follows the last block');
  target.state.debt.bytes = debtBytes;
  const { measuredPosition, segments } = loader;
  return { kind: 'valid', position, sequence, bytes: offset, measuredPosition, segments };
}

function toCorruption(offset: number, detail: string): CheckpointOutcome {
  return { kind: 'corrupt', offset, detail };
}

class BlockLoader {
  readonly segments: SegmentExtent[] = [];
  measuredPosition = 0;
  readonly #target: LoadTarget;

  constructor(target: LoadTarget) {
    this.#target = target;
  }

  /** @throws DecodeError */
  load(kind: BlockKind, reader: BinaryReader, precedingBlocks: number): void {
    const { state, now } = this.#target;
    const { index } = state;
    switch (kind) {
      case 'records':
        return this.#loadRecords(reader);
      case 'watermarks':
        return state.watermarks.load(readAll(reader, (): [number, Ballot] => [reader.u16(), reader.ballot()]));
      case 'node-ids':
        while (reader.remaining > 0) index.nodeIds.intern(reader.hex(16) as NodeId);
        return;
      case 'index':
        this.measuredPosition = reader.u64();
        for (const part of [index.totals, index.discards, index.tree]) part.load(reader);
        return;
      case 'mismatches':
        index.totals.mismatches = reader.u64();
        return;
      case 'staged':
        while (reader.remaining > 0)
          state.loadStaged(reader.hex(16) as BodyId, { ...readBodyPosition(reader), size: reader.u64() }, now);
        return;
      case 'segments':
        while (reader.remaining > 0)
          this.segments.push({ number: reader.u32(), position: reader.u64(), end: reader.u64() });
        return;
      case 'end':
        if (reader.u32() !== precedingBlocks || reader.u64() !== index.totals.registers || this.segments.length === 0)
          throw new DecodeError('blocks are missing');
        return;
      default:
        assertNever(kind);
    }
  }

  #loadRecords(reader: BinaryReader): void {
    const { state, now } = this.#target;
    while (reader.remaining > 0)
      state.replay(readLogRecord(reader.u8(), new BinaryReader(reader.bytes(reader.remaining))), NO_LOCATION, 0, now);
  }
}

function readAll<T>(reader: BinaryReader, readItem: () => T): T[] {
  const items: T[] = [];
  while (reader.remaining > 0) items.push(readItem());
  return items;
}
