/**
 * The state of the store at start: the newest checkpoint that can be read, and the log from there on, repeated.
 *
 *   newest checkpoint whole                    it, and the log behind it
 *   newest one damaged, older one whole        that one, and a longer piece of the log: the same state
 *   none whole, the log begins at its start    the whole log
 *   none whole, the log was truncated          damaged: never start with less than there was
 *   a checkpoint of a newer format             refused, even if an older one is there
 *
 * At the end every record that the state names must be there. A body may be lost: it is corrupt in the part that is
 * repeated, or it had expired or was found corrupt, and a later checkpoint has let its segment go. It is no longer
 * held, like one whose file is missing, and it is repaired from other replicas. Nothing on disk is changed.
 * Source: protocol#checkpoints.
 */
import type { Clock } from '../common/ports/clock.ts';
import type { Disk } from '../common/ports/disk.ts';
import type { Log } from '../common/ports/log.ts';
import { BUCKET_COUNT } from './index/bucket-table.ts';
import { checkpointName, isUnfinishedCheckpoint, parseCheckpointName } from './checkpoint/checkpoint-format.ts';
import { readCheckpoint, type CheckpointRead } from './checkpoint/checkpoint-reader.ts';
import type { Checkpoint } from './checkpoint/checkpoint-writer.ts';
import type { LogEnd } from './log/write-ahead-log.ts';
import { recoverLog, type BatchBytes, type LogDamage } from './log/log-recovery.ts';
import { LogSegments } from './log/log-segments.ts';
import { SegmentCensus } from './log/segment-census.ts';
import type { StoreState } from './store-state.ts';

export interface StoreRecoveryDeps {
  readonly disk: Disk;
  readonly log: Log;
  readonly clock: Clock;
  /** An empty state. */
  readonly newState: () => StoreState;
}

export interface StoreRecoveryOptions {
  /** The log's. */
  readonly directory: string;
  readonly keyBits: number;
  readonly salt: Buffer;
}

export interface StoreRecovered {
  readonly kind: 'recovered';
  readonly state: StoreState;
  readonly segments: LogSegments;
  readonly end: LogEnd;
  /** What each segment holds that is still pointed at. */
  readonly census: SegmentCensus;
  /** The one that was read; null: there was none. */
  readonly checkpoint: Checkpoint | null;
  /** There is a later one, which can't be read. */
  readonly isOutdated: boolean;
  /** Bodies in the log that accepted records name and that are corrupt or gone. */
  readonly lostBodies: number;
  /** Length to which the last segment has to be cut; null when it ends well. */
  readonly cutBytes: number | null;
  /** The last batch, to be written once more (see log-recovery.ts); null: there is none behind the checkpoint. */
  readonly lastBatch: BatchBytes | null;
  /** Files that a crash left, to be removed. */
  readonly leftovers: readonly string[];
}

export type StoreRecoveryOutcome = StoreRecovered | { readonly kind: 'newer'; readonly version: number } | LogDamage;

/** Milliseconds before a read that failed is made again. */
const READ_AGAIN_MS = 1000;

/** Rejects only with errors of the disk itself, but for bytes that can't be read: those are damage. */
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
  const unfinished = names.filter(isUnfinishedCheckpoint).map((name) => `${directory}/${name}`);
  let damage: LogDamage | null = null;
  const from = (state: StoreState, start: CheckpointRead | null): From => ({
    state,
    start,
    unfinished,
    isOutdated: damage !== null,
    mayLackBodies: damage !== null || positions.length === 1,
  });
  for (const position of positions) {
    const file = `${directory}/${checkpointName(position)}`;
    const state = deps.newState();
    const read = await readCheckpoint({ disk, pause: pauseOf(clock) }, file, options, state, clock.monotonicNow());
    if (read.kind === 'newer') return read;
    if (read.kind === 'read') return repeatLog(deps, options, from(state, read));
    damage ??= { ...read, file };
    log.error('a checkpoint cannot be read: an older one and more of the log are used', {
      file,
      offset: read.offset,
      detail: read.detail,
    });
  }
  const outcome = await repeatLog(deps, options, from(deps.newState(), null));
  if (outcome.kind !== 'damaged' || damage === null) return outcome;
  return { ...damage, detail: `${damage.detail}; without a checkpoint: ${outcome.file}: ${outcome.detail}` };
}

interface From {
  readonly state: StoreState;
  /** Null: the log's begin. */
  readonly start: CheckpointRead | null;
  readonly unfinished: readonly string[];
  /** There is a later checkpoint, which can't be read. */
  readonly isOutdated: boolean;
  /** A later one may have let segments go. A store keeps two: of one that is alone, a later one may be missing. */
  readonly mayLackBodies: boolean;
}

async function repeatLog(
  deps: StoreRecoveryDeps,
  options: StoreRecoveryOptions,
  from: From,
): Promise<StoreRecoveryOutcome> {
  const { disk, clock } = deps;
  const { state, start, unfinished, isOutdated, mayLackBodies } = from;
  const recovered = await recoverLog({ disk, pause: pauseOf(clock) }, options, start, (record, at, bodyBytes) => {
    state.apply(record, at, bodyBytes, clock.monotonicNow());
  });
  if (recovered.kind !== 'recovered') return recovered;
  const { end, cutBytes, lastBatch, corruptBodies } = recovered;
  state.names.seal();
  const segments = new LogSegments(recovered.segments);
  let census = censusOf(state, segments);
  let lostBodies = 0;
  if (corruptBodies.size > 0 || (mayLackBodies && census.dangling !== null)) {
    lostBodies = state.forgetBodiesAt((at) => corruptBodies.has(at) || (mayLackBodies && segments.find(at) === null));
    census = censusOf(state, segments);
  }
  if (census.dangling !== null) {
    await segments.close();
    const detail = `the segment with log position ${census.dangling}, which is in use, is missing`;
    return { kind: 'damaged', file: options.directory, offset: census.dangling, detail };
  }
  const checkpoint = start === null ? null : { position: start.position, bytes: start.bytes };
  const leftovers = [...recovered.leftovers, ...unfinished];
  return {
    kind: 'recovered',
    state,
    segments,
    end,
    census,
    checkpoint,
    isOutdated,
    lostBodies,
    cutBytes,
    lastBatch,
    leftovers,
  };
}

function censusOf(state: StoreState, segments: LogSegments): SegmentCensus {
  const census = new SegmentCensus(segments);
  const { index } = state;
  for (let bucket = index.nextBucket(0); bucket < BUCKET_COUNT; bucket = index.nextBucket(bucket + 1))
    census.addEntries(index.entriesOf(bucket));
  for (const { at, size } of state.stagedNow().locations) census.addBody(at, size);
  return census;
}

function pauseOf(clock: Clock): () => Promise<void> {
  return () =>
    new Promise((resolve) => {
      clock.after(READ_AGAIN_MS, resolve);
    });
}
