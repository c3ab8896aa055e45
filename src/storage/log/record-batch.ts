/**
 * Reads many records in log order, for a caller that needs them in another order.
 *
 * Skipping the bytes between two records is free on an SSD, but costs a hard disk a seek. So a batch starts by reading
 * only its records. Whenever that is slow, it reads through the gaps for a while, and for longer each time in a row.
 *
 * A batch reports no errors. For any record that it lacks, the caller makes an ordinary read, which handles damage.
 */
import { elapsedMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { KeyIndex } from '../index/key-index.ts';
import type { LoadedRecord } from '../register-store.ts';
import type { LogCache } from './log-cache.ts';
import { parseAcceptedRecord } from './stored-record.ts';
import type { WriteAheadLog } from './write-ahead-log.ts';

export interface RecordBatchDeps {
  readonly clock: Clock;
  readonly index: Pick<KeyIndex, 'find'>;
  readonly log: Pick<WriteAheadLog, 'segments' | 'durablePosition'>;
  readonly cache: Pick<LogCache, 'view'>;
}

interface Slot {
  readonly position: number;
  /** 0 if there is no record in a segment. */
  readonly bytes: number;
  /** In the batch's buffer. */
  readonly offset: number;
}

/** A range of one segment that is read at once. */
interface Run {
  readonly start: number;
  end: number;
  readonly slots: Slot[];
}

const KIB = 1024;
const MIB = 1024 * KIB;
const MAX_RECORDS = 32_768;
const MAX_BYTES = 16 * MIB;
/** The longest gaps to read through: a page, and about what a hard disk transfers in the time of one seek. */
const SHORT_GAP_BYTES = 4 * KIB;
const LONG_GAP_BYTES = MIB;
/** Bounds the time for which a client's request waits behind one read. */
const MAX_RUN_BYTES = 2 * MIB;
/** Concurrent reads while the drive may be a hard disk, and after it has been fast. */
const PROBE_CONCURRENCY = 4;
const FAST_CONCURRENCY = 16;
/** Two seeks. */
const SLOW_ROUND_MS = 16;
/** How much is read sequentially after one slow round. Little, because a busy event loop also makes a round slow. */
const MIN_SEQUENTIAL_BYTES = 32 * MIB;
const SEQUENTIAL_GROWTH = 8;

export class RecordBatch {
  readonly #deps: RecordBatchDeps;
  readonly #slots: Slot[] = [];
  #bytes = 0;
  #buffer = Buffer.alloc(0);

  constructor(deps: RecordBatchDeps) {
    this.#deps = deps;
  }

  get isFull(): boolean {
    return this.#slots.length >= MAX_RECORDS || this.#bytes >= MAX_BYTES;
  }

  add(key: ObjectKey): void {
    const { recordAt: position = 0, recordBytes = 0 } = this.#deps.index.find(key) ?? {};
    const bytes = position + recordBytes <= this.#deps.log.durablePosition ? recordBytes : 0;
    this.#slots.push({ position, bytes, offset: this.#bytes });
    this.#bytes += bytes;
  }

  /** Reads the records that were added, unless `isStopped` ends that early. Never rejects. */
  async read(isStopped: () => boolean): Promise<void> {
    const { clock } = this.#deps;
    this.#buffer = Buffer.alloc(this.#bytes);
    // Descending, so that the next record is the last.
    const pending = this.#slots.filter((slot) => !this.#copyCached(slot)).sort((a, b) => b.position - a.position);
    let concurrency = PROBE_CONCURRENCY;
    let sequentialBytes = MIN_SEQUENTIAL_BYTES;
    while (pending.length > 0 && !isStopped()) {
      const runs = Array.from({ length: concurrency }, () => this.#takeRun(pending, SHORT_GAP_BYTES) ?? []).flat();
      const startedAt = clock.monotonicNow();
      await Promise.all(runs.map((run) => this.#readRun(run)));
      const isSlow = elapsedMs(startedAt, clock.monotonicNow()) >= SLOW_ROUND_MS;
      if (isSlow) await this.#readSequentially(pending, runs.at(-1)?.end ?? 0, sequentialBytes, isStopped);
      concurrency = isSlow ? PROBE_CONCURRENCY : FAST_CONCURRENCY;
      sequentialBytes = isSlow ? sequentialBytes * SEQUENTIAL_GROWTH : MIN_SEQUENTIAL_BYTES;
    }
  }

  /** Returns the record that was added as number `index`, from 0, or null if it was not read or is corrupt. */
  get(index: number): LoadedRecord | null {
    const { offset = 0, bytes = 0 } = this.#slots[index] ?? {};
    return bytes === 0 ? null : parseAcceptedRecord(this.#buffer.subarray(offset, offset + bytes), bytes);
  }

  #copyCached({ position, bytes, offset }: Slot): boolean {
    return bytes === 0 || this.#deps.cache.view(position)?.copy(this.#buffer, offset, 0, bytes) === bytes;
  }

  async #readSequentially(pending: Slot[], from: number, maxBytes: number, isStopped: () => boolean): Promise<void> {
    for (let end = from, bytes = 0; bytes < maxBytes && !isStopped();) {
      const run = this.#takeRun(pending, LONG_GAP_BYTES, end);
      // After an error, a bad sector between two records would fail them all.
      if (run === null || !(await this.#readRun(run))) return;
      bytes += Math.max(LONG_GAP_BYTES, run.end - run.start);
      end = run.end;
    }
  }

  /** Removes the next records from `pending`. The run starts at `previousEnd` if that leaves only a gap. */
  #takeRun(pending: Slot[], gapBytes: number, previousEnd = -Infinity): Run | null {
    const first = pending.pop();
    if (first === undefined) return null;
    const segment = this.#deps.log.segments.find(first.position);
    const continues = previousEnd >= Math.max(segment?.position ?? Infinity, first.position - gapBytes);
    const start = continues ? Math.min(previousEnd, first.position) : first.position;
    const run = { start, end: first.position + first.bytes, slots: [first] };
    const limit = segment === null ? 0 : Math.min(start + MAX_RUN_BYTES, segment.end ?? Infinity);
    for (let next = pending.at(-1); next !== undefined; next = pending.at(-1)) {
      if (next.position - run.end > gapBytes || next.position + next.bytes > limit) break;
      run.slots.push(next);
      run.end = next.position + next.bytes;
      pending.pop();
    }
    return run;
  }

  /** Returns false if the read fails, or compaction has removed the segment. */
  async #readRun({ start, end, slots }: Run): Promise<boolean> {
    const read = await this.#deps.log.segments.read(start, end - start).catch(() => null);
    if (read === null) return false;
    for (const { position, bytes, offset } of slots)
      this.#buffer.set(read.subarray(position - start, position - start + bytes), offset);
    return true;
  }
}
