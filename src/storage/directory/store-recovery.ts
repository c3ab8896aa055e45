/**
 * Recovers the store's state at startup from its checkpoint and the log after it.
 *
 *   the tables have a valid checkpoint   load it and replay the log, without reading any table
 *   an older format                      build the tables from what `OlderIndex` loads and the log after it
 *   no checkpoint, log complete          build the tables from the entire log
 *   no checkpoint, log trimmed           fail as corrupt, rather than start with missing data
 *   a newer format                       fail
 *
 * Every segment that the index references must exist. Recovery writes nothing except new, uncommitted tables.
 *
 * Source: protocol#checkpoints.
 */
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import { assertDefined } from '../../common/domain/errors/assert.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { isOlderCheckpoint } from '../maintenance/checkpoint-format.ts';
import { loadCheckpoint, type LoadedCheckpoint } from '../maintenance/checkpoint-reader.ts';
import type { Checkpoint } from '../maintenance/checkpoint-writer.ts';
import type { OlderFormat } from './identity-file.ts';
import { IndexBuilder, type IndexBuilderDeps } from './index-builder.ts';
import { buildTableOptions, getMemtableLimit, listIndexDirectories, type IndexTuning } from '../index/index-tables.ts';
import type { LogEnd } from '../log/write-ahead-log.ts';
import { parseSegmentName } from '../log/log-format.ts';
import {
  recoverLog,
  type ApplyRecord,
  type BatchBytes,
  type LogCorruption,
  type RecoveredLog,
} from './log-recovery.ts';
import type { LogSegments } from '../log/log-segments.ts';
import { measureSegmentUsage } from '../maintenance/segment-usage.ts';
import { isSpoolName } from '../log/spool.ts';
import type { ScratchSpace } from './salvage/scratch-space.ts';
import type { StoreState } from '../index/store-state.ts';
import { TableSet } from '../tables/table-set.ts';

/** The index of a directory with an `Identity.olderFormat`. Implemented in src/upgrade/directory. */
export interface OlderIndex {
  /** @throws DhtError DHT_ERR_DISK_FULL if the tables, their reserve and any migrated objects may not fit. */
  checkSpace(disk: Disk, directory: string, reserveMib: number | null): Promise<void>;
  /** Returns what the log's files tell of a lost identity. */
  inferFormat(disk: Disk, logDirectory: string, salt: Buffer): Promise<OlderFormat>;
  /** Copies it into new tables. */
  load(deps: StoreRecoveryDeps, options: StoreRecoveryOptions): Promise<ReplayBase | UnsupportedVersion>;
}

export interface StoreRecoveryDeps extends IndexBuilderDeps {
  readonly newState: (tables: TableSet) => StoreState;
  /** Required if `hasOlderIndex`. */
  readonly olderIndex?: OlderIndex;
}

export interface StoreRecoveryOptions extends IndexTuning {
  /** The log directory. */
  readonly directory: string;
  readonly keyBits: number;
  readonly salt: Buffer;
  /** The log is known to have been durable up to this position. */
  readonly minEnd: number;
  /** See `LogLocation`. Only a salvage uses it. */
  readonly isCopy?: boolean;
  /** See `Identity.olderFormat`. */
  readonly hasOlderIndex?: boolean;
  /** Where to build tables if the directory is read-only. Null keeps them in memory. */
  readonly scratch?: ScratchSpace | null;
}

export interface RecoveredStore {
  readonly kind: 'recovered';
  readonly state: StoreState;
  readonly segments: LogSegments;
  readonly end: LogEnd;
  /** The checkpoint that was loaded, if any. */
  readonly checkpoint: Checkpoint | null;
  /** Set if the tables are new. */
  readonly builder: IndexBuilder | null;
  /** Log positions of the corrupt inline bodies that the replay has found. Accepted records keep theirs. */
  readonly corruptBodies: ReadonlyMap<number, ObjectKey | null>;
  /** Length to truncate the last segment to, or null if its tail is not torn. */
  readonly truncateTo: number | null;
  /** The last log batch, which must be rewritten (see log-recovery.ts). Null if no batch follows the checkpoint. */
  readonly lastBatch: BatchBytes | null;
  /** Files left by a crash, to be removed. */
  readonly leftovers: readonly string[];
}

interface UnsupportedVersion {
  readonly kind: 'unsupported-version';
  readonly version: number;
}

export type StoreRecoveryOutcome = RecoveredStore | UnsupportedVersion | LogCorruption;

/** The state from which a replay starts. */
export interface ReplayBase {
  readonly kind: 'loaded';
  readonly state: StoreState;
  /** Null to replay from the start of the log. */
  readonly start: LoadedCheckpoint | null;
  readonly builder: IndexBuilder | null;
  /** Why the checkpoint could not be used. */
  readonly corruption: LogCorruption | null;
  /** Completes the state after the replay. */
  readonly finish?: (replayed: RecoveredLog) => Promise<void>;
}

/** Delay before retrying a failed read. */
const READ_RETRY_MS = 1000;

/**
 * Recovers the store. Unreadable sectors are treated as corruption; other disk errors propagate.
 *
 * @throws DHT_ERR_DISK_FULL if the tables must be built and do not fit.
 */
export async function recoverStore(
  deps: StoreRecoveryDeps,
  options: StoreRecoveryOptions,
): Promise<StoreRecoveryOutcome> {
  const base = await loadReplayBase(deps, options);
  return base.kind === 'loaded' ? await recoverFromBase(deps, options, base) : base;
}

/** Continues `recoverStore` after `loadReplayBase`, and takes ownership of the tables of `base`. */
export async function recoverFromBase(
  deps: StoreRecoveryDeps,
  options: StoreRecoveryOptions,
  base: ReplayBase,
): Promise<StoreRecoveryOutcome> {
  const { state, start, builder, corruption } = base;
  const obstacle = start === null ? await checkBeforeRebuild(deps, options) : null;
  const outcome =
    obstacle ??
    (await replayLog(deps, options, base).catch(async (error: unknown) => {
      await (builder?.fail(error) ?? state.index.tables.close());
      throw error;
    }));
  if (outcome.kind !== 'recovered') await (builder?.abort() ?? state.index.tables.close());
  if (outcome.kind !== 'corrupt' || corruption === null) return outcome;
  return {
    ...corruption,
    detail: `${corruption.detail}; full log replay also failed: ${outcome.file}: ${outcome.detail}`,
  };
}

/** A build deletes the files of an index that has lost its checkpoint, so the log must be known to replace them. */
async function checkBeforeRebuild(
  { disk, clock }: StoreRecoveryDeps,
  options: StoreRecoveryOptions,
): Promise<StoreRecoveryOutcome | null> {
  if (options.hasOlderIndex === true || (await listIndexDirectories(disk, options.directory)).length === 0) return null;
  const log = await recoverLog({ disk, retryDelay: createRetryDelay(clock) }, options, null, () => undefined);
  if (log.kind !== 'recovered') return log;
  await log.segments.close();
  const offset = log.end.position;
  const detail = 'the index has no checkpoint, and the end of the log is missing';
  return offset < options.minEnd ? { kind: 'corrupt', file: options.directory, offset, detail } : null;
}

export async function closeRecovered({ segments, state }: Pick<RecoveredStore, 'segments' | 'state'>): Promise<void> {
  await state.index.tables.close();
  await segments.close();
}

/** Loads the checkpoint, if there is a valid one. */
export async function loadReplayBase(
  deps: StoreRecoveryDeps,
  options: StoreRecoveryOptions,
): Promise<ReplayBase | UnsupportedVersion> {
  if (options.hasOlderIndex === true) return await assertDefined(deps.olderIndex, 'older index').load(deps, options);
  const opened = await openTables(deps, options);
  if (opened !== null && opened.kind !== 'corrupt') return opened;
  // Tables that are ignored now must never be used later, because the log will lack the base entries for them.
  return { kind: 'loaded', ...createTables(deps, options, opened !== null), start: null, corruption: opened };
}

/** Returns null if there are none. */
async function openTables(
  deps: StoreRecoveryDeps,
  options: StoreRecoveryOptions,
): Promise<ReplayBase | UnsupportedVersion | LogCorruption | null> {
  const tableOptions = buildTableOptions(options.directory, options.salt, options);
  const opened = await TableSet.open(deps, tableOptions);
  if (opened.kind !== 'opened') return opened.kind === 'missing' ? null : opened;
  const state = deps.newState(opened.tables);
  const start = loadCheckpoint(opened.state, options, { state, now: deps.clock.monotonicNow() });
  if (start.kind === 'valid') return { kind: 'loaded', state, start, builder: null, corruption: null };
  await opened.tables.close();
  return start.kind === 'corrupt' ? { ...start, file: tableOptions.directory } : start;
}

export function createTables(
  deps: StoreRecoveryDeps,
  options: StoreRecoveryOptions,
  needsCommit: boolean,
): { readonly state: StoreState; readonly builder: IndexBuilder } {
  const { directory, salt, scratch } = options;
  const tableOptions = buildTableOptions(scratch?.directory ?? directory, salt, options);
  const buildDeps = { ...deps, disk: scratch?.disk ?? deps.disk };
  const state = deps.newState(TableSet.create(buildDeps, tableOptions));
  const memtableBytesMax = scratch === null ? Infinity : getMemtableLimit(options);
  const target = scratch ? { volume: scratch.parent, needsCommit: true } : { volume: directory, needsCommit };
  return { state, builder: new IndexBuilder(buildDeps, { ...options, ...target, memtableBytesMax }, state) };
}

async function replayLog(
  deps: StoreRecoveryDeps,
  options: StoreRecoveryOptions,
  base: ReplayBase,
): Promise<StoreRecoveryOutcome> {
  const { disk, clock } = deps;
  const { directory, minEnd } = options;
  const { state, start, builder } = base;
  const names = await disk.list(directory);
  const apply: ApplyRecord =
    builder === null
      ? (record, at, bodyBytes) => state.replay(record, at, bodyBytes, clock.monotonicNow())
      : (record, at, bodyBytes) => builder.apply(record, at, bodyBytes);
  const recovered = await recoverLog({ disk, retryDelay: createRetryDelay(clock) }, options, start, apply);
  if (recovered.kind !== 'recovered') return recovered;
  const { segments, end, truncateTo, lastBatch, corruptBodies } = recovered;
  const fail = async (offset: number, detail: string): Promise<LogCorruption> => {
    await segments.close();
    return { kind: 'corrupt', file: directory, offset, detail };
  };
  if (end.position < minEnd && segments.last() !== null)
    return fail(end.position, `the log ends at position ${end.position}, but had reached ${minEnd}`);
  state.staged.deleteLost((at) => corruptBodies.has(at));
  await base.finish?.(recovered);
  const danglingAt = await checkMissingSegments(base, segments, new Set(names.map(parseSegmentName)));
  if (danglingAt !== null)
    return fail(danglingAt, `the segment containing referenced log position ${danglingAt} is missing`);
  // The checkpoint files outlast a conversion that was interrupted after it had taken effect.
  const isConverted = options.hasOlderIndex !== true;
  const temporary = names.filter((name) => (isConverted && isOlderCheckpoint(name)) || isSpoolName(name));
  const leftovers = [...recovered.orphanedFiles, ...temporary.map((name) => `${directory}/${name}`)];
  const tail = { end, corruptBodies, truncateTo, lastBatch };
  return { kind: 'recovered', state, segments, checkpoint: start, builder, leftovers, ...tail };
}

/**
 * Passes over the index only if the checkpoint lists a segment that is gone.
 *
 * @returns A referenced log position that no segment holds, or null.
 */
async function checkMissingSegments(
  { state, start }: ReplayBase,
  segments: LogSegments,
  present: ReadonlySet<number | null>,
): Promise<number | null> {
  if (start?.segments.every(({ number }) => present.has(number)) ?? true) return null;
  return (await measureSegmentUsage(state, segments, 0)).danglingPosition;
}

export function createRetryDelay(clock: Clock): () => Promise<void> {
  return () =>
    new Promise((resolve) => {
      clock.after(READ_RETRY_MS, resolve);
    });
}
