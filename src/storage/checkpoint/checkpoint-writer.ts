/**
 * Writes a checkpoint of the state as of a boundary between two write-ahead log batches, without blocking the store.
 *
 * Only small structures are copied at the boundary: node state, tombstone GC watermarks and references to staged
 * (stored but uncommitted) object data. The key index is copied incrementally (see index-snapshot.ts). The sorted index
 * of object names needs no consistent snapshot, because readers ignore names that are not in the key index, and log
 * replay restores names added later. The writer encodes one block at a time, which bounds both event loop stalls and
 * memory.
 *
 * A checkpoint is renamed into place only after its file is fsynced and the log is durable up to the checkpoint's log
 * offset (`position`). Otherwise a crash could leave a checkpoint that is ahead of the log and contains unacknowledged
 * changes.
 *
 * Source: protocol#checkpoints; [ALICE] "Persistence properties".
 */
import { assert } from '../../common/domain/errors/assert.ts';
import { BinaryWriter } from '../../common/encoding/binary-writer.ts';
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { Disk, DiskFile } from '../../common/ports/disk.ts';
import { removeIfExists } from '../bodies/disk-errors.ts';
import {
  CHECKPOINT_BLOCK_BYTES,
  BLOCK_HEADER_BYTES,
  CHECKPOINT_HEADER_BYTES,
  beginBlock,
  encodeCheckpointHeader,
  formatCheckpointName,
  endBlock,
  type BlockKind,
} from './checkpoint-format.ts';
import { IndexSnapshot } from '../index/index-snapshot.ts';
import { COMPACT_FORMAT, FULL_FORMAT, type BucketEntries } from '../index/entry-format.ts';
import type { NameIndex } from '../index/name-index.ts';
import type { WriteAheadLog, LogBoundary } from '../log/write-ahead-log.ts';
import type { DebtSnapshot } from '../log/compaction-debt.ts';
import { encodeBodyPosition } from '../log/log-format.ts';
import { getRecordTypeNumber, writeLogRecord, type LogRecord } from '../log/log-record.ts';
import { SegmentUsage } from '../log/segment-usage.ts';
import type { BodyLocation } from '../bodies/staged-bodies.ts';
import type { StoreState } from '../store-state.ts';

export interface CheckpointWriterDeps {
  readonly disk: Disk;
  readonly log: WriteAheadLog;
  readonly state: StoreState;
  /** Makes the removal of unreferenced body files durable. */
  readonly syncUnlinks: () => Promise<void>;
  /** Waits for `work`, but rejects with DHT_ERR_DISK_FULL if log writes are blocked on disk space. */
  readonly waitUnlessStalled: (work: Promise<void>) => Promise<void>;
  /** Awaited after each write, with the number of bytes to pause for. Rejects when the store is closing. */
  readonly throttle: (bytes: number) => Promise<void>;
}

export interface CheckpointWriterOptions {
  /** The log directory. */
  readonly directory: string;
  readonly nodeId: string;
  readonly keyBits: number;
  readonly salt: Buffer;
}

export interface Checkpoint {
  readonly position: number;
  readonly bytes: number;
}

/** Bytes between fsyncs. Keeps the final fsync, and concurrent log fsyncs, short. */
const SYNC_INTERVAL_BYTES = 8 * 1024 * 1024;
/** Items encoded between writes, regardless of their size. */
const ITEM_BATCH_SIZE = 2_000;
/** Index entries of each encoding per item. A bucket of unlimited size would not fit in one block. */
const MAX_ITEM_ENTRIES = 2_048;

/**
 * Writes a checkpoint and computes segment usage. Returns null if the log has failed. Rejects on a disk error or if the
 * store is closing.
 */
export async function writeCheckpoint(
  deps: CheckpointWriterDeps,
  options: CheckpointWriterOptions,
): Promise<{ readonly checkpoint: Checkpoint; readonly usage: SegmentUsage } | null> {
  const writer = await new Promise<CheckpointWriter | null>((resolve) => {
    deps.log.runAtBatchBoundary((boundary) => {
      resolve(boundary === null ? null : new CheckpointWriter(deps, options, boundary));
    });
  });
  if (writer === null) return null;
  const checkpoint = await writer.write();
  return { checkpoint, usage: writer.usage };
}

class CheckpointWriter {
  readonly #deps: CheckpointWriterDeps;
  readonly #options: CheckpointWriterOptions;
  readonly #boundary: LogBoundary;
  readonly #debt: DebtSnapshot;
  readonly usage: SegmentUsage;
  readonly #index: IndexSnapshot;
  readonly #records: readonly LogRecord[];
  /** These share one block, which their limit keeps below MAX_CHECKPOINT_BLOCK_BYTES. Shards have no limit. */
  readonly #pinnedCopies: readonly LogRecord[];
  readonly #watermarks: readonly (readonly [number, Ballot])[];
  readonly #stagedBodies: { readonly ids: readonly BodyId[]; readonly locations: readonly BodyLocation[] };
  #buffer = new BinaryWriter(2 * CHECKPOINT_BLOCK_BYTES);
  #spareBuffer = new BinaryWriter(2 * CHECKPOINT_BLOCK_BYTES);
  #openBlock: { readonly kind: BlockKind; readonly at: number } | null = null;
  #blockCount = 0;
  #keyCount = 0;
  #writtenBytes = 0;
  #unsyncedBytes = 0;

  constructor(deps: CheckpointWriterDeps, options: CheckpointWriterOptions, boundary: LogBoundary) {
    const { state, log } = deps;
    this.#deps = deps;
    this.#options = options;
    this.#boundary = { position: boundary.position, sequence: boundary.sequence };
    this.#debt = state.debt.snapshot();
    this.usage = new SegmentUsage(log.segments);
    const pins = state.snapshotPins();
    this.#records = [...state.node.toLogRecords(), ...pins.filter(({ shard }) => shard !== undefined)];
    this.#pinnedCopies = pins.filter(({ shard }) => shard === undefined);
    for (const pin of state.listPins()) this.usage.addPin(pin);
    this.#watermarks = state.watermarks.runs();
    // Node IDs must precede the entries that reference them.
    for (const id of state.index.nodeIds()) this.#ensureBlock('node-ids').hex(id, 16);
    this.#stagedBodies = state.snapshotStaged();
    this.#index = new IndexSnapshot(state.index, (bucket, entries) => {
      this.#encodeBucket(bucket, entries);
    });
  }

  async write(): Promise<Checkpoint> {
    const { disk } = this.#deps;
    const { directory, nodeId, keyBits, salt } = this.#options;
    const { position, sequence } = this.#boundary;
    const path = `${directory}/${formatCheckpointName(position)}`;
    const tempPath = `${path}.tmp`;
    let file: DiskFile | null = null;
    try {
      await removeIfExists(disk, tempPath);
      file = await disk.open(tempPath, 'create');
      await file.write(0, [encodeCheckpointHeader({ keyBits, position, sequence, nodeId, debt: this.#debt }, salt)]);
      this.#writtenBytes = CHECKPOINT_HEADER_BYTES;
      await this.#writeBlocks(file);
      await file.sync();
      await file.close();
      file = null;
      await disk.rename(tempPath, path);
      await disk.syncDirectory(directory);
      return { position, bytes: this.#writtenBytes };
    } catch (error) {
      await file?.close();
      await removeIfExists(disk, tempPath).catch(() => undefined);
      throw error;
    } finally {
      this.#index.end();
    }
  }

  async #writeBlocks(file: DiskFile): Promise<void> {
    const { state, log } = this.#deps;
    // A concurrent write can make the snapshot emit an index bucket at any time, so write the whole index first.
    while (this.#index.advance(CHECKPOINT_BLOCK_BYTES) === 'more') await this.#flush(file);
    await this.#flush(file);
    await this.#writeItems(file, 'records', this.#records, writeRecordItem);
    await this.#writeItems(file, 'watermarks', this.#watermarks, (writer, [bucket, watermark]) => {
      writer.u16(bucket);
      writer.ballot(watermark);
    });
    await this.#writeNames(file, 'name-blocks', state.names);
    await this.#writeNames(file, 'work-names', state.work.names);
    const { ids, locations } = this.#stagedBodies;
    await this.#writeItems(file, 'staged', locations, (writer, { at: offset, size, shard }, index) => {
      this.usage.addBody(offset, size);
      writer.hex(ids[index] ?? '', 16);
      writer.u64(encodeBodyPosition(offset, shard));
      writer.u64(size);
    });
    // The segment list comes last, because a batch that precedes the checkpoint may still create a segment. No segment
    // is removed while a checkpoint is being written.
    const { position } = this.#boundary;
    // A blocked log may need the very space that this file occupies, so the checkpoint gives up instead of waiting.
    await this.#deps.waitUnlessStalled(this.#waitForDurableLog());
    // Only log replay tells a deleted body from an orphan, which is kept for a day. The checkpoint ends that replay.
    await this.#deps.waitUnlessStalled(this.#deps.syncUnlinks());
    const segments = log.segments.all().filter((segment) => segment.position < position);
    await this.#writeItems(file, 'segments', segments, (writer, segment) => {
      writer.u32(segment.number);
      writer.u64(segment.position);
      writer.u64(Math.min(position, segment.end ?? position));
    });
    const writer = this.#ensureBlock('end');
    writer.u32(this.#blockCount - 1);
    writer.u64(this.#keyCount);
    for (const pin of this.#pinnedCopies) writeRecordItem(writer, pin);
    await this.#flush(file);
  }

  async #writeNames(file: DiskFile, kind: BlockKind, names: NameIndex): Promise<void> {
    let after: Buffer | null = null;
    do {
      after = names.exportBlocks(after, CHECKPOINT_BLOCK_BYTES, (block) => {
        this.#ensureBlock(kind).bytes(block);
      });
      await this.#flush(file);
    } while (after !== null);
  }

  /**
   * Waits for the whole log, not only up to the boundary. A name is missing from the checkpoint if a change after the
   * boundary made it stale, so that change must not be lost in a crash.
   */
  async #waitForDurableLog(): Promise<void> {
    const { log } = this.#deps;
    await log.commit();
    assert(log.durablePosition >= this.#boundary.position, 'a checkpoint must not be ahead of the log');
  }

  #encodeBucket(bucket: number, entries: BucketEntries): void {
    const { bytes, fullAt } = entries;
    for (let from = 0; from < bytes.length;) {
      const compactBytes = Math.min(Math.max(0, fullAt - from), MAX_ITEM_ENTRIES * COMPACT_FORMAT.bytes);
      const fullFrom = from + compactBytes;
      const fullBytes = fullFrom < fullAt ? 0 : Math.min(bytes.length - fullFrom, MAX_ITEM_ENTRIES * FULL_FORMAT.bytes);
      const writer = this.#ensureBlock('entries');
      writer.u16(bucket);
      writer.u32(compactBytes + fullBytes);
      writer.u32(fullBytes);
      writer.raw(bytes.subarray(from, fullFrom + fullBytes));
      this.#keyCount += compactBytes / COMPACT_FORMAT.bytes + fullBytes / FULL_FORMAT.bytes;
      from = fullFrom + fullBytes;
    }
    this.usage.addEntries(entries);
  }

  async #writeItems<T>(
    file: DiskFile,
    kind: BlockKind,
    items: readonly T[],
    write: (writer: BinaryWriter, item: T, index: number) => void,
  ): Promise<void> {
    for (let from = 0; from < items.length; from += ITEM_BATCH_SIZE) {
      const to = Math.min(items.length, from + ITEM_BATCH_SIZE);
      for (let index = from; index < to; index++) write(this.#ensureBlock(kind), items[index] as T, index);
      await this.#flush(file);
    }
  }

  /** Returns the encoder for the current block, starting a new block if it is full or of another kind. */
  #ensureBlock(kind: BlockKind): BinaryWriter {
    const openBlock = this.#openBlock;
    if (
      openBlock !== null &&
      (openBlock.kind !== kind || this.#buffer.length - openBlock.at - BLOCK_HEADER_BYTES >= CHECKPOINT_BLOCK_BYTES)
    )
      this.#closeBlock();
    if (this.#openBlock === null) {
      this.#openBlock = { kind, at: beginBlock(this.#buffer, kind) };
      this.#blockCount++;
    }
    return this.#buffer;
  }

  #closeBlock(): void {
    if (this.#openBlock !== null) endBlock(this.#buffer, this.#openBlock.at, this.#options.salt);
    this.#openBlock = null;
  }

  /** Writes the encoded blocks. Swaps buffers first, so that encoding can continue during the write. */
  async #flush(file: DiskFile): Promise<void> {
    this.#closeBlock();
    const pending = this.#buffer;
    if (pending.length === 0) return;
    this.#buffer = this.#spareBuffer;
    this.#buffer.rewind(0);
    this.#spareBuffer = pending;
    const bytes = pending.length;
    await file.write(this.#writtenBytes, [pending.finish()]);
    this.#writtenBytes += bytes;
    this.#unsyncedBytes += bytes;
    if (this.#unsyncedBytes >= SYNC_INTERVAL_BYTES) {
      await file.sync();
      this.#unsyncedBytes = 0;
    }
    // Anything beyond one block is buckets that concurrent writes forced out. Pausing for those as well would let more
    // of them accumulate each time, until the buffer held most of a large index.
    await this.#deps.throttle(Math.min(bytes, CHECKPOINT_BLOCK_BYTES));
  }
}

function writeRecordItem(writer: BinaryWriter, record: LogRecord): void {
  writer.u8(getRecordTypeNumber(record.kind));
  const offset = writer.length;
  writer.u32(0);
  writeLogRecord(writer, record);
  writer.patchU32(offset, writer.length - offset - 4);
}
