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
import type { Disk } from '../../common/ports/disk.ts';
import type { DebtSnapshot } from '../log/compaction-debt.ts';
import {
  BLOCK_HEADER_BYTES,
  CHECKPOINT_HEADER_BYTES,
  isValidBlock,
  parseBlockHeader,
  parseCheckpointHeader,
  parseCheckpointName,
  type BlockKind,
} from './checkpoint-format.ts';
import { WindowedReader } from '../log/windowed-reader.ts';
import type { Checkpoint } from './checkpoint-writer.ts';
import { LegacyIndex, type Pace } from './legacy-index.ts';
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

export interface LoadedCheckpoint extends Checkpoint, LogBoundary {
  readonly kind: 'valid';
  /** Sorted by position; never empty. */
  readonly segments: readonly SegmentExtent[];
  /** Null up to release 0.5.0. */
  readonly debt: DebtSnapshot | null;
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
  readonly pace: Pace;
}

interface FileDeps {
  readonly disk: Disk;
  readonly retryDelay: () => Promise<void>;
}

/** May throw a DecodeError. */
type VisitBlock = (kind: Exclude<BlockKind, 'segments'>, block: BinaryReader) => void | Promise<void>;

const NO_LOCATION = { recordAt: 0, recordBytes: 0, bodyAt: 0 };

/** Loads the checkpoint that was stored with the state's tables. */
export function loadCheckpoint(
  bytes: Buffer,
  options: CheckpointReaderOptions,
  target: LoadTarget,
): Promise<CheckpointOutcome> {
  const read = (offset: number, length: number): Promise<Buffer> =>
    Promise.resolve(bytes.subarray(offset, offset + length));
  return new CheckpointLoader(options, target).load((visit) =>
    readBlocks({ read, size: bytes.length }, options, visit),
  );
}

/** Returns the paths of the checkpoint files of release 0.5.0 or older, newest first. */
export async function listLegacyCheckpoints(disk: Disk, logDirectory: string): Promise<string[]> {
  const names = (await disk.list(logDirectory)).filter((name) => parseCheckpointName(name) !== null);
  return names
    .sort()
    .reverse()
    .map((name) => `${logDirectory}/${name}`);
}

export function loadLegacyCheckpoint(
  deps: FileDeps,
  path: string,
  options: CheckpointReaderOptions,
  target: LoadTarget,
): Promise<CheckpointOutcome> {
  return new CheckpointLoader(options, target).load((visit) => readLegacyCheckpoint(deps, path, options, visit));
}

/** Unreadable sectors count as corruption. Other disk errors propagate. */
export async function readLegacyCheckpoint(
  { disk, retryDelay }: FileDeps,
  path: string,
  options: CheckpointReaderOptions,
  visit: VisitBlock,
): Promise<CheckpointOutcome> {
  const file = await readWithRetry(() => disk.open(path, 'read'), retryDelay);
  if (file === null) return toCorruption(0, 'the file cannot be opened');
  try {
    return await readBlocks(new WindowedReader(file, await file.size(), retryDelay), options, visit);
  } finally {
    await file.close();
  }
}

async function readBlocks(
  source: Pick<WindowedReader, 'read' | 'size'>,
  { keyBits, salt }: CheckpointReaderOptions,
  visit: VisitBlock,
): Promise<CheckpointOutcome> {
  const parsed = parseCheckpointHeader(await source.read(0, CHECKPOINT_HEADER_BYTES), salt);
  if (parsed.kind === 'unsupported-version') return parsed;
  if (parsed.kind === 'invalid') return toCorruption(0, 'invalid header');
  const { position, sequence, debt } = parsed.header;
  if (parsed.header.keyBits !== keyBits) return toCorruption(0, 'the checkpoint belongs to another store');
  const segments: SegmentExtent[] = [];
  const decode = async (kind: BlockKind, reader: BinaryReader, count: number): Promise<void> => {
    if (kind === 'end' && (reader.u32() !== count || segments.length === 0))
      throw new DecodeError('blocks are missing');
    if (kind !== 'segments') return await visit(kind, reader);
    while (reader.remaining > 0) segments.push({ number: reader.u32(), position: reader.u64(), end: reader.u64() });
  };
  let offset = CHECKPOINT_HEADER_BYTES;
  for (let isLast = false, count = 0; !isLast; count++) {
    const header = parseBlockHeader(await source.read(offset, BLOCK_HEADER_BYTES));
    if (header === null) return toCorruption(offset, 'the checkpoint is truncated');
    const blockBytes = BLOCK_HEADER_BYTES + header.payloadBytes;
    const block = await source.read(offset, blockBytes);
    if (block.length !== blockBytes || !isValidBlock(block, salt))
      return toCorruption(offset, 'block checksum mismatch');
    try {
      await decode(header.kind, new BinaryReader(block, BLOCK_HEADER_BYTES), count);
    } catch (error) {
      if (!(error instanceof DecodeError)) throw error;
      return toCorruption(offset, error.message);
    }
    offset += blockBytes;
    isLast = header.kind === 'end';
  }
  if (offset !== source.size) return toCorruption(offset, 'data follows the last block');
  return { kind: 'valid', position, sequence, bytes: source.size, measuredPosition: 0, segments, debt };
}

function toCorruption(offset: number, detail: string): CheckpointOutcome {
  return { kind: 'corrupt', offset, detail };
}

class CheckpointLoader {
  readonly #target: LoadTarget;
  readonly #legacyIndex: LegacyIndex;
  #measuredPosition = 0;

  constructor(options: CheckpointReaderOptions, target: LoadTarget) {
    this.#target = target;
    this.#legacyIndex = new LegacyIndex(target.state.index, options.keyBits, target.pace);
  }

  async load(read: (visit: VisitBlock) => Promise<CheckpointOutcome>): Promise<CheckpointOutcome> {
    const outcome = await read((kind, block) => this.#loadBlock(kind, block));
    if (outcome.kind !== 'valid') return outcome;
    if (outcome.debt !== null) this.#target.state.debt.load(outcome.debt);
    return { ...outcome, measuredPosition: this.#measuredPosition };
  }

  async #loadBlock(kind: Exclude<BlockKind, 'segments'>, reader: BinaryReader): Promise<void> {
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
        this.#measuredPosition = reader.u64();
        for (const part of [index.totals, index.discards, index.tree]) part.load(reader);
        return;
      case 'mismatches':
        index.totals.mismatches = reader.u64();
        return;
      case 'staged':
        while (reader.remaining > 0)
          state.loadStaged(reader.hex(16) as BodyId, { ...decodeBodyPosition(reader.u64()), size: reader.u64() }, now);
        return;
      case 'buckets':
      case 'entries':
        return this.#legacyIndex.addEntries(kind, reader);
      case 'names':
      case 'name-blocks':
        return await this.#legacyIndex.addNames(kind, reader);
      case 'work-names':
        return;
      case 'end':
        await this.#legacyIndex.finish();
        if (reader.u64() !== index.totals.registers) throw new DecodeError('blocks are missing');
        return this.#loadRecords(reader);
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
