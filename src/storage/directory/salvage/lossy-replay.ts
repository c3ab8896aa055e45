/**
 * Rebuilds the state of a store from the newest valid checkpoint and whatever can be verified of the log after it. If
 * the index is unusable, has gaps, or references a part of the log that is missing, replays the whole log, and corrects
 * the result (index-evidence.ts).
 *
 * A key whose latest change is known to be damaged becomes a lost record, so that its older value is never served. A
 * *gap* is a part of the log that could have held any change: every key last written before it may be outdated.
 *
 * An anchor stands in for a checkpoint that is incomplete, as in a plain copy, and a summary for a deleted segment.
 *
 * Source: protocol#salvage, protocol#plain-copies.
 */
import { compareBallots, equalBallots, maxBallot, ZERO_BALLOT } from '../../../common/domain/registers/ballot.ts';
import { computeObjectKey } from '../../../common/domain/cluster/hasher.ts';
import { assert } from '../../../common/domain/errors/assert.ts';
import type { BodyId } from '../../../common/domain/ids.ts';
import type { MonotonicMs } from '../../../common/domain/instant.ts';
import type { ObjectKey } from '../../../common/domain/cluster/ring-position.ts';
import type { LiveRecord } from '../../../common/domain/registers/stored-object.ts';
import type { SkippedLogRange } from '../../../common/ports/offline-salvage.ts';
import type { ParsedRecord } from '../../log/damaged-batch.ts';
import { BATCH_HEADER_BYTES, BODY_IN_FILE } from '../../log/log-format.ts';
import { listRecordKeys, NO_KEY, type LogRecord } from '../../log/log-record.ts';
import { LogSegments, type Segment } from '../../log/log-segments.ts';
import type { RegisterSummary } from '../../io/store.ts';
import { catchDamaged, catchUnreadable } from '../../io/unreadable.ts';
import {
  createTables,
  loadReplayBase,
  type ReplayBase,
  type StoreRecoveryDeps,
  type StoreRecoveryOptions,
} from '../store-recovery.ts';
import { keyToBucket } from '../../index/bucket-table.ts';
import { getIndexDirectory } from '../../index/index-tables.ts';
import type { StoreState } from '../../index/store-state.ts';
import { measureSegmentUsage } from '../../maintenance/segment-usage.ts';
import { NO_BYTES } from '../../tables/key-buffer.ts';
import { listIncompleteFiles } from '../../tables/manifest-copies.ts';
import { readRetention, type Anchor } from '../retention-file.ts';
import { IndexEvidence } from './index-evidence.ts';
import { openSegments, type ScannedBatch } from './segment-scan.ts';
import { readSummary, type SegmentSummary } from './segment-summary.ts';

export interface SalvagedLog {
  readonly state: StoreState;
  readonly segments: LogSegments;
  readonly skipped: readonly SkippedLogRange[];
  /** The keys that existed before a gap and were overwritten after it. What they were in between is unknown. */
  readonly overwrittenKeys: Pick<ReadonlySet<ObjectKey>, 'has'>;
  /** Whether a checkpoint shows that the key has lost nothing in the gaps. */
  readonly isProven: (key: ObjectKey) => boolean;
}

type PromiseRecord = Extract<LogRecord, { kind: 'promise' }>;

/** The location of a record that is not in the log. Loading it fails. */
const NOWHERE = { recordAt: 0, recordBytes: 0, bodyAt: 0 };
/** With this many, every key counts as overwritten. */
const MAX_OVERWRITTEN_KEYS = 250_000;

/**
 * The caller closes the segments. Rejects only on a disk error.
 *
 * @param written - See `isIndexUsable`.
 */
export async function replayLossily(
  deps: StoreRecoveryDeps,
  options: StoreRecoveryOptions,
  written: LogSegments | null,
): Promise<SalvagedLog> {
  const { base, anchor } = await loadUsableBase(deps, options, written);
  try {
    // A copy may have read the durable position after the log.
    return await replayFrom(base, deps, options.isCopy === true ? { ...options, minEnd: 0 } : options, anchor);
  } catch (error) {
    await base.state.index.tables.close();
    throw error;
  }
}

/**
 * Whether the index has no gap, and references only `written`, the parts of the log that exist (null if unknown). The
 * log may have another copy of what is missing, from before or after a compaction.
 */
export async function isIndexUsable(state: StoreState, written: LogSegments | null): Promise<boolean> {
  for (const table of state.index.tables.tables)
    if ((await catchDamaged(table.scan(NO_BYTES, null, () => true, { bypassesCache: true }))) === null) return false;
  return written === null || (await measureSegmentUsage(state, written, 0)).danglingPosition === null;
}

async function loadUsableBase(
  deps: StoreRecoveryDeps,
  options: StoreRecoveryOptions,
  written: LogSegments | null,
): Promise<{ readonly base: ReplayBase; readonly anchor?: Anchor | undefined }> {
  const base = await loadReplayBase(deps, options);
  assert(base.kind === 'loaded', 'the format must have been checked');
  if (base.builder === null && (await isIndexUsable(base.state, written))) return { base };
  const anchor = await selectAnchor(deps, options, base, written?.all().at(-1)?.end ?? 0);
  if (base.builder !== null) return { base, anchor };
  await base.state.index.tables.close();
  deps.log.warn('The index is incomplete or does not match the log; replaying the whole log', {
    directory: options.directory,
  });
  return { base: { kind: 'loaded', ...createTables(deps, options, true), start: null, corruption: null }, anchor };
}

/** Returns the newest anchor that the log has reached, unless the last checkpoint is complete and can serve instead. */
async function selectAnchor(
  { disk }: StoreRecoveryDeps,
  options: StoreRecoveryOptions,
  { start, state }: ReplayBase,
  logEnd: number,
): Promise<Anchor | undefined> {
  const [directory, { manifestBytes }] = [getIndexDirectory(options.directory), state.index.tables];
  const isReached = start !== null && start.position <= logEnd;
  const missing = await listIncompleteFiles(disk, directory, manifestBytes, options.salt);
  if (isReached && missing.length === 0) return undefined;
  const { anchors } = await readRetention(disk, options);
  // The last segment may be a summary, which `logEnd` omits.
  return anchors.findLast(({ position }) => position <= logEnd) ?? anchors[0];
}

async function replayFrom(
  { state, start, builder }: ReplayBase,
  deps: StoreRecoveryDeps,
  options: StoreRecoveryOptions,
  anchor?: Anchor,
): Promise<SalvagedLog> {
  const position = start?.position ?? 0;
  const segments = await locateSegments(deps, options);
  const saved = anchor?.manifest;
  let evidence = start === null && saved !== null ? await IndexEvidence.open(deps, options, saved) : null;
  const basePosition = evidence?.checkpoint?.position ?? position;
  const checkpointAt = evidence?.checkpoint?.position ?? Infinity;
  const minEnd = Math.max(options.minEnd, (await evidence?.findMinLogEnd()) ?? 0);
  let knownEnd = Math.max(options.minEnd, segments.all().at(-1)?.end ?? 0);
  let isEmpty = segments.all().length === 0;
  const replay = new LossyReplay(deps.clock.monotonicNow(), options.keyBits, state, position, checkpointAt);
  const pace = (): Promise<void> | null => builder?.pace() ?? null;
  const read = (at: number, length: number): Promise<Buffer> => readSurvivingBytes(segments, at, length);
  /** Applies the evidence once: when the replay reaches the checkpoint or, without one, at the end. */
  const correctIfDue = async (file: string, to: number): Promise<void> => {
    if (evidence === null || to < checkpointAt) return;
    if (checkpointAt < Infinity) await replay.skipTo(file, checkpointAt);
    const isSkipped = (at: number): boolean => replay.isSkipped(at);
    replay.closeGaps(await evidence.correct({ state, isSkipped, read, pace }));
    evidence = null;
  };
  let last = { path: options.directory, number: 0, hasDamagedTail: false };
  for await (const scan of openSegments(deps.disk, options)) {
    // Compaction may have removed the missing segments, so they are no sign of a lost accept.
    if (start === null && scan.number > last.number + 1) replay.forgetPromises();
    for await (const batch of scan.readBatches(position)) {
      await correctIfDue(scan.path, batch.position);
      await replay.applyBatch(scan.path, batch);
      await pace();
    }
    // A later batch shows by its position whether anything is missing before it.
    last = scan;
    await scan.file.close();
    const summary = scan.position === null ? await readSummary(deps.disk, scan.path, options.salt) : null;
    if (summary !== null && summary.end >= basePosition) {
      await correctIfDue(scan.path, summary.end);
      await replay.applySummary(scan.path, summary, pace);
      [scan.hasDamagedTail, isEmpty, knownEnd] = [false, false, Math.max(knownEnd, summary.end)];
    }
    if (scan.position === null) continue;
    await correctIfDue(scan.path, scan.position);
    await replay.skipTo(scan.path, scan.position);
  }
  if (checkpointAt < Infinity) await correctIfDue(last.path, checkpointAt);
  // If both the segments and the durable position end before the checkpoint, nothing tells how far the log went on.
  const isEndUnknown = isEmpty || knownEnd < basePosition;
  if (last.hasDamagedTail || isEndUnknown || replay.position < minEnd) await replay.skipTail(last.path);
  await correctIfDue(last.path, Infinity);
  return {
    state,
    segments,
    skipped: replay.skipped,
    overwrittenKeys: replay.overwrittenKeys.size < MAX_OVERWRITTEN_KEYS ? replay.overwrittenKeys : { has: () => true },
    isProven: (key) => replay.unprovenBuckets?.has(keyToBucket(key)) === false,
  };
}

async function locateSegments({ disk }: StoreRecoveryDeps, options: StoreRecoveryOptions): Promise<LogSegments> {
  const segments: Segment[] = [];
  for await (const { file, number, position, dataBytes } of openSegments(disk, options)) {
    await file.close();
    if (position === null) continue;
    const previous = segments.pop();
    if (previous !== undefined) segments.push({ ...previous, end: Math.min(previous.end ?? Infinity, position) });
    segments.push({ number, position, end: position + dataBytes });
  }
  return new LogSegments({ ...options, disk }, segments);
}

/** Returns no bytes if the segment is missing or the sector is unreadable. */
export async function readSurvivingBytes(segments: LogSegments, position: number, length: number): Promise<Buffer> {
  if (segments.find(position) === null) return Buffer.alloc(0);
  return (await catchUnreadable(segments.read(position, length))) ?? Buffer.alloc(0);
}

/** Builds the log record that stands in for a register whose record is unreadable. */
export function buildLostRecord(
  key: ObjectKey,
  name: string,
  known: Pick<RegisterSummary, 'accepted' | 'version' | 'bodyId' | 'size' | 'isHidden'> & {
    readonly dataShards?: number | undefined;
  },
): Extract<LogRecord, { kind: 'lost-record' }> {
  const { accepted, version, size, isHidden, dataShards = 1 } = known;
  const bodyId = known.bodyId ?? ('0'.repeat(32) as BodyId);
  const record: LiveRecord = {
    kind: 'object',
    version,
    historyWatermark: ZERO_BALLOT,
    ops: [],
    body: {
      bodyId,
      size,
      digest: '0'.repeat(64),
      where: 'inline',
      chunkCrcs: [],
      ...(dataShards > 1 && { where: 'file', dataShards }),
    },
    contentType: '',
    meta: [],
    createdMs: 0,
    isHidden,
  };
  return { kind: 'lost-record', key, name, ballot: accepted, bodyAt: 0, record };
}

class LossyReplay {
  readonly skipped: SkippedLogRange[] = [];
  readonly overwrittenKeys = new Set<ObjectKey>();
  /** The start of the last gap, or 0. */
  #gapAt = 0;
  /** The end of the last batch. */
  position: number;
  /** The hash buckets that the gaps may have affected. Null stands for all. */
  unprovenBuckets: ReadonlySet<number> | null = null;
  /** Unlike `skipped`, includes the gaps that have been closed. */
  readonly #allSkipped: SkippedLogRange[] = [];
  /** Constant, so that a staged body cannot expire before its moved record is reached. */
  readonly #now: MonotonicMs;
  /** Of a checkpoint that will correct the state, or Infinity. */
  readonly #checkpointAt: number;
  readonly #keyBits: number;
  readonly #state: StoreState;
  /** The promises of the previous and the current batch. A write normally logs its accept right after its promise. */
  #promises: [PromiseRecord[], PromiseRecord[]] = [[], []];

  constructor(now: MonotonicMs, keyBits: number, state: StoreState, position: number, checkpointAt: number) {
    this.#now = now;
    this.#checkpointAt = checkpointAt;
    this.#keyBits = keyBits;
    this.#state = state;
    this.position = position;
  }

  async applyBatch(file: string, batch: ScannedBatch): Promise<void> {
    await this.skipTo(file, batch.position);
    this.#promises = [this.#promises[1], []];
    const base = batch.position + BATCH_HEADER_BYTES;
    for (const parsed of batch.records) {
      if (parsed.isIntact)
        await this.#state.index.hold(listRecordKeys(parsed.record), () => this.#applyRecord(parsed, base));
      else {
        const range = { file, position: base + parsed.start, bytes: parsed.end - parsed.start };
        await this.#skip({ ...range, isGap: !(await this.#attributeDamage(parsed.record)) });
      }
    }
    this.position = batch.unparsedFrom === null ? batch.end : base + batch.unparsedFrom;
    await this.skipTo(file, batch.end);
    // No file is deleted here, so the list would only grow.
    this.#state.takeUnreferenced();
  }

  /** An object's record becomes unreadable, unless the state has a copy from before it was moved. */
  async applySummary(file: string, summary: SegmentSummary, pace: () => Promise<void> | null): Promise<void> {
    const state = this.#state;
    this.forgetPromises();
    await this.skipTo(file, summary.position);
    this.#allSkipped.push({ file, position: this.position, bytes: summary.end - this.position, isGap: false });
    for (const record of summary.listRecords(this.position)) {
      await state.index.hold(listRecordKeys(record), () => {
        if (record.kind === 'move-record' && state.isAcceptedAt(record.key, record.ballot)) return;
        state.apply(this.#adaptMove(record), NOWHERE, 0, this.#now);
      });
      state.takeUnreferenced();
      await pace();
    }
    this.position = summary.end;
  }

  async skipTo(file: string, position: number): Promise<void> {
    if (position <= this.position) return;
    await this.#skip({ file, position: this.position, bytes: position - this.position, isGap: true });
    this.position = position;
  }

  async skipTail(file: string): Promise<void> {
    await this.#skip({ file, position: this.position, bytes: null, isGap: true });
  }

  isSkipped(at: number): boolean {
    return this.#allSkipped.some(({ position, bytes }) => at >= position && at < position + (bytes ?? Infinity));
  }

  forgetPromises(): void {
    this.#promises = [[], []];
  }

  /** Forgets the skipped ranges if a checkpoint has proven every hash bucket. */
  closeGaps(unprovenBuckets: ReadonlySet<number> | null): void {
    this.unprovenBuckets = unprovenBuckets;
    if (unprovenBuckets?.size !== 0) return;
    this.skipped.length = this.#gapAt = 0;
    this.overwrittenKeys.clear();
  }

  async #skip(range: SkippedLogRange): Promise<void> {
    this.skipped.push(range);
    this.#allSkipped.push(range);
    if (!range.isGap) return;
    this.#gapAt = range.position;
    this.unprovenBuckets = null;
    // The checkpoint knows whether an accept has followed a promise.
    if (this.#checkpointAt < Infinity && range.position < this.#checkpointAt) return;
    for (const { key, name, ballot } of this.#promises.flat())
      await this.#state.index.hold(key, () => {
        const accepted = this.#state.getSummary(key)?.accepted;
        if (accepted !== undefined && compareBallots(ballot, accepted) > 0) this.#markLost(key, name);
      });
  }

  #applyRecord({ record, start, end, bodyBytes }: ParsedRecord, base: number): void {
    const at = { recordAt: base + start, recordBytes: end - start, bodyAt: bodyBytes === null ? 0 : base + end };
    if (record.kind === 'promise') this.#promises[1].push(record);
    if (this.#gapAt > 0 && (record.kind === 'accept' || record.kind === 'move-record')) {
      const previous = this.#state.index.find(record.key);
      if (
        previous?.kind === 'object' &&
        this.overwrittenKeys.size < MAX_OVERWRITTEN_KEYS &&
        previous.recordAt < this.#gapAt &&
        !equalBallots(previous.accepted, record.ballot)
      )
        this.overwrittenKeys.add(record.key);
    }
    this.#state.apply(this.#allSkipped.length > 0 ? this.#adaptMove(record) : record, at, bodyBytes ?? 0, this.#now);
    // The move of a staged body names no key, and the record that staged it may be gone.
    if (record.kind === 'move-body' && record.key === null && this.#state.staged.peek(record.bodyId) === null)
      this.#state.loadStaged(record.bodyId, { at: at.bodyAt, size: bodyBytes ?? 0, shard: record.shard }, this.#now);
  }

  /** Compaction moves only live data, so a move is valid even if the record that it follows was skipped. */
  #adaptMove(record: LogRecord): LogRecord {
    if (record.kind === 'shard-position') return { ...record, kind: 'stage-link', key: NO_KEY };
    if (record.kind === 'move-body' && record.key !== null) {
      const entry = this.#state.index.find(record.key);
      if (entry?.bodyId === record.bodyId) return { ...record, from: entry.bodyAt };
      return { kind: 'stage', key: record.key, bodyId: record.bodyId, shard: record.shard };
    }
    if (record.kind === 'accept' && record.record.kind === 'object' && record.bodyAt > BODY_IN_FILE) {
      // The move of the body may be lost while its original survives.
      const original = this.#state.bodies.locateBody(record.key, record.record.body.bodyId, this.#now)?.at ?? 0;
      const isBetter = original > BODY_IN_FILE && original !== record.bodyAt && !this.isSkipped(original);
      if (isBetter && this.isSkipped(record.bodyAt)) return { ...record, bodyAt: original };
    }
    if (record.kind !== 'move-record') return record;
    const { key, record: value } = record;
    const body = value.kind === 'object' ? value.body : null;
    const location = body && this.#state.bodies.locateBody(key, body.bodyId, this.#now);
    // Compaction drops the record that announced a file. If the file is missing, the inventory finds out.
    const presumedAt = body?.where === 'file' && body.dataShards === undefined ? BODY_IN_FILE : 0;
    return { ...record, kind: 'accept', bodyAt: location?.at ?? presumedAt, shard: location?.shard };
  }

  /** Marks the key of a damaged record as lost. Returns false if the record may have changed an unknown key. */
  async #attributeDamage(record: LogRecord): Promise<boolean> {
    if (record.kind === 'adopt-layout') return false;
    if (record.kind !== 'accept' && record.kind !== 'move-record' && record.kind !== 'lost-record') return true;
    const nameKey = computeObjectKey(record.name, this.#keyBits);
    const { key, name } =
      nameKey === record.key
        ? record
        : (this.#promises.flat().findLast((promise) => promise.key === record.key || promise.key === nameKey) ?? {});
    if (key === undefined || name === undefined) return false;
    await this.#state.index.hold(key, () => {
      const entry = this.#state.index.find(key);
      const isCopy = entry !== null && equalBallots(entry.accepted, record.ballot);
      if (!isCopy) this.#markLost(key, name);
    });
    return true;
  }

  #markLost(key: ObjectKey, name: string): void {
    const { promised = ZERO_BALLOT, accepted = ZERO_BALLOT } = this.#state.getSummary(key) ?? {};
    // The version must differ from the previous one, or a copy of that would pass for the lost record.
    const ballot = maxBallot(promised, { ...accepted, hlc: accepted.hlc + 1 });
    const known = { accepted: ballot, version: ballot, bodyId: null, size: 0, isHidden: false };
    this.#state.apply(buildLostRecord(key, name, known), NOWHERE, 0, this.#now);
  }
}
