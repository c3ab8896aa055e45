/**
 * Rebuilds the store's state at startup from the newest valid checkpoint and the log after it.
 *
 *   newest checkpoint valid             load it and replay the log
 *   only the older checkpoint valid     load that one and replay more of the log
 *   no valid checkpoint, log complete   replay the entire log
 *   no valid checkpoint, log trimmed    fail as corrupt, rather than start with missing data
 *   checkpoint in a newer format        fail, even if an older checkpoint exists
 *
 * Every log record that the index references must exist. An object body may be corrupt, or missing because its segment
 * was removed after a later checkpoint. It is later repaired from another replica. Recovery does not modify the disk.
 *
 * Source: protocol#checkpoints.
 */
import type { ObjectKey } from '../common/domain/cluster/ring-position.ts';
import type { Clock } from '../common/ports/clock.ts';
import type { Disk } from '../common/ports/disk.ts';
import type { Log } from '../common/ports/log.ts';
import { BUCKET_COUNT } from './index/bucket-table.ts';
import { formatCheckpointName, isUnfinishedCheckpoint, parseCheckpointName } from './checkpoint/checkpoint-format.ts';
import { readCheckpoint, type LoadedCheckpoint } from './checkpoint/checkpoint-reader.ts';
import type { Checkpoint } from './checkpoint/checkpoint-writer.ts';
import type { LogEnd } from './log/write-ahead-log.ts';
import { formatSegmentName } from './log/log-format.ts';
import { recoverLog, type BatchBytes, type LogCorruption } from './log/log-recovery.ts';
import type { LogSegments } from './log/log-segments.ts';
import { SegmentUsage } from './log/segment-usage.ts';
import { isSpoolName } from './log/spool.ts';
import type { StoreState } from './store-state.ts';

export interface StoreRecoveryDeps {
  readonly disk: Disk;
  readonly log: Log;
  readonly clock: Clock;
  readonly newState: () => StoreState;
}

export interface StoreRecoveryOptions {
  /** The log directory. */
  readonly directory: string;
  readonly keyBits: number;
  readonly salt: Buffer;
  /** The log is known to have been durable up to this position. */
  readonly minEnd: number;
}

export interface RecoveredStore {
  readonly kind: 'recovered';
  readonly state: StoreState;
  readonly segments: LogSegments;
  readonly end: LogEnd;
  /** Live bytes per segment. */
  readonly usage: SegmentUsage;
  /** The checkpoint that was loaded, if any. */
  readonly checkpoint: Checkpoint | null;
  /** Whether a newer checkpoint exists but is corrupt. */
  readonly isNewestCheckpointCorrupt: boolean;
  /** Number of inline bodies that accepted records reference but that are missing. */
  readonly lostBodies: number;
  /** Log positions of the corrupt inline bodies that the replay has found. Accepted records keep theirs. */
  readonly corruptBodies: ReadonlyMap<number, ObjectKey | null>;
  /** Length to truncate the last segment to, or null if its tail is not torn. */
  readonly truncateTo: number | null;
  /** The last log batch, which must be rewritten (see log-recovery.ts). Null if no batch follows the checkpoint. */
  readonly lastBatch: BatchBytes | null;
  /** Files left by a crash, to be removed. */
  readonly leftovers: readonly string[];
}

export type StoreRecoveryOutcome =
  RecoveredStore | { readonly kind: 'unsupported-version'; readonly version: number } | LogCorruption;

/** Delay before retrying a failed read. */
const READ_RETRY_MS = 1000;

/** Recovers the store. Unreadable sectors are treated as corruption; other disk errors propagate. */
export async function recoverStore(
  deps: StoreRecoveryDeps,
  options: StoreRecoveryOptions,
): Promise<StoreRecoveryOutcome> {
  const { disk, log, clock } = deps;
  const { directory } = options;
  const names = await disk.list(directory);
  const positions = names
    .map(parseCheckpointName)
    .filter((position) => position !== null)
    .sort((a, b) => b - a);
  const temporaryFiles = names
    .filter((name) => isUnfinishedCheckpoint(name) || isSpoolName(name))
    .map((name) => `${directory}/${name}`);
  let corruption: LogCorruption | null = null;
  const createPlan = (state: StoreState, start: LoadedCheckpoint | null): ReplayPlan => ({
    state,
    start,
    temporaryFiles,
    isNewestCheckpointCorrupt: corruption !== null,
    mayHaveLostBodies: corruption !== null || positions.length === 1,
  });
  for (const position of positions) {
    const file = `${directory}/${formatCheckpointName(position)}`;
    const state = deps.newState();
    const readResult = await readCheckpoint(
      { disk, delay: createRetryDelay(clock) },
      file,
      options,
      state,
      clock.monotonicNow(),
    );
    if (readResult.kind === 'unsupported-version') return readResult;
    if (readResult.kind === 'valid') {
      deductRemovedSegments(state, readResult, new Set(names));
      return replayLog(deps, options, createPlan(state, readResult));
    }
    corruption ??= { ...readResult, file };
    log.error('Unreadable checkpoint; falling back to an older one and a longer log replay', {
      file,
      offset: readResult.offset,
      detail: readResult.detail,
    });
  }
  const outcome = await replayLog(deps, options, createPlan(deps.newState(), null));
  if (outcome.kind !== 'corrupt' || corruption === null) return outcome;
  return {
    ...corruption,
    detail: `${corruption.detail}; full log replay also failed: ${outcome.file}: ${outcome.detail}`,
  };
}

/** A checkpoint's compaction debt predates the removal of the segments that it made obsolete. */
function deductRemovedSegments(state: StoreState, checkpoint: LoadedCheckpoint, fileNames: ReadonlySet<string>): void {
  for (const { number, position, end } of checkpoint.segments)
    if (!fileNames.has(formatSegmentName(number))) state.debt.onSegmentRemoved(end - position);
}

interface ReplayPlan {
  readonly state: StoreState;
  /** Null to replay from the start of the log. */
  readonly start: LoadedCheckpoint | null;
  readonly temporaryFiles: readonly string[];
  readonly isNewestCheckpointCorrupt: boolean;
  /**
   * Whether segments may have been deleted after a newer checkpoint that is now corrupt or missing. The store normally
   * keeps two checkpoints, so a single checkpoint suggests that a newer one was lost.
   */
  readonly mayHaveLostBodies: boolean;
}

async function replayLog(
  deps: StoreRecoveryDeps,
  options: StoreRecoveryOptions,
  plan: ReplayPlan,
): Promise<StoreRecoveryOutcome> {
  const { disk, clock } = deps;
  const { state, start, temporaryFiles, isNewestCheckpointCorrupt, mayHaveLostBodies } = plan;
  const recovered = await recoverLog(
    { disk, retryDelay: createRetryDelay(clock) },
    options,
    start,
    (record, logPosition, bodyBytes) => {
      state.apply(record, logPosition, bodyBytes, clock.monotonicNow());
    },
  );
  if (recovered.kind !== 'recovered') return recovered;
  const { end, truncateTo, lastBatch, corruptBodies } = recovered;
  state.finishLoading();
  const { segments } = recovered;
  if (end.position < options.minEnd && segments.last() !== null) {
    await segments.close();
    const detail = `the log ends at position ${end.position}, but had reached ${options.minEnd}`;
    return { kind: 'corrupt', file: options.directory, offset: end.position, detail };
  }
  let usage = computeSegmentUsage(state, segments);
  let lostBodies = 0;
  if (corruptBodies.size > 0 || (mayHaveLostBodies && usage.danglingPosition !== null)) {
    lostBodies = state.markBodiesLost(
      (logPosition, isStaged) =>
        (isStaged && corruptBodies.has(logPosition)) || (mayHaveLostBodies && segments.find(logPosition) === null),
    );
    usage = computeSegmentUsage(state, segments);
  }
  if (usage.danglingPosition !== null) {
    await segments.close();
    const detail = `the segment containing referenced log position ${usage.danglingPosition} is missing`;
    return { kind: 'corrupt', file: options.directory, offset: usage.danglingPosition, detail };
  }
  if (start?.hasDebtCounters === false)
    state.debt.estimate(segments.bytes(end.position) - usage.total, state.index.registers);
  const checkpoint = start === null ? null : { position: start.position, bytes: start.bytes };
  const leftovers = [...recovered.orphanedFiles, ...temporaryFiles];
  return {
    kind: 'recovered',
    state,
    segments,
    end,
    usage,
    checkpoint,
    isNewestCheckpointCorrupt,
    lostBodies,
    corruptBodies,
    truncateTo,
    lastBatch,
    leftovers,
  };
}

function computeSegmentUsage(state: StoreState, segments: LogSegments): SegmentUsage {
  const usage = new SegmentUsage(segments);
  const { index } = state;
  for (let bucket = index.nextBucket(0); bucket < BUCKET_COUNT; bucket = index.nextBucket(bucket + 1))
    usage.addEntries(index.readBucket(bucket));
  for (const { at: logPosition, size } of state.snapshotStaged().locations) usage.addBody(logPosition, size);
  for (const pin of state.listPins()) usage.addPin(pin);
  return usage;
}

function createRetryDelay(clock: Clock): () => Promise<void> {
  return () =>
    new Promise((resolve) => {
      clock.after(READ_RETRY_MS, resolve);
    });
}
