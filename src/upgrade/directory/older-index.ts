/**
 * Converts the index of directory formats 1 to 4 and 11, which keep it in checkpoint files. The newest valid file
 * is copied into new tables, and the store's recovery replays the log after it.
 *
 * The conversion takes effect when the store replaces the identity file. Until then, the old release can still open
 * the directory and append to its log, so any tables that an interrupted conversion has left are ignored.
 *
 * Source: protocol#index.
 */
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { BodyId } from '../../common/domain/ids.ts';
import type { MonotonicMs } from '../../common/domain/instant.ts';
import type { Ballot } from '../../common/domain/registers/ballot.ts';
import { DecodeError } from '../../common/encoding/binary-reader.ts';
import type { IndexBuilder } from '../../storage/directory/index-builder.ts';
import type { LogCorruption, RecoveredLog } from '../../storage/directory/log-recovery.ts';
import {
  createRetryDelay,
  createTables,
  type OlderIndex,
  type StoreRecoveryDeps,
} from '../../storage/directory/store-recovery.ts';
import { ALL_POSITIONS } from '../../storage/index/key-index.ts';
import type { StoreState } from '../../storage/index/store-state.ts';
import { BODY_IN_FILE, readBodyPosition } from '../../storage/log/log-format.ts';
import {
  listCheckpointFiles,
  readCheckpointFile,
  readCheckpointVersion,
  readRecords,
  type VisitBlock,
} from './checkpoint-file.ts';
import { CheckpointIndex, type IndexSink } from './checkpoint-index.ts';
import { checkConversionSpace } from './conversion-space.ts';

/** The first format with today's object model. */
const OBJECT_MODEL_FORMAT = 3;
/** The rest of the index's memory holds the entries of the checkpoint file. */
const MEMORY_FRACTION = 1 / 4;
const MIN_MEMORY_BYTES = 16 * 1024 * 1024;
/** A write also logs a promise and batch headers, which alone do not justify compaction. */
const WRITE_OVERHEAD_BYTES = 256;
const NO_LOCATION = { recordAt: 0, recordBytes: 0, bodyAt: 0 };

export const OLDER_INDEX: OlderIndex = {
  checkSpace: (disk, directory, reserveMib) => checkConversionSpace(disk, [[directory]], reserveMib),

  // Tables beside a checkpoint file may be outdated. The files' versions are those of the directory, up to 3.
  async inferFormat(disk, logDirectory, salt) {
    const versions: number[] = [];
    for (const file of await listCheckpointFiles(disk, logDirectory))
      versions.push((await readCheckpointVersion(disk, file, salt)) ?? OBJECT_MODEL_FORMAT);
    if (versions.length === 0) return {};
    const olderFormat = Math.min(...versions);
    return { olderFormat, ...(olderFormat < OBJECT_MODEL_FORMAT && { hasOlderObjects: true }) };
  },

  async load(deps, options) {
    const { disk, clock, log } = deps;
    const minBytes = Math.min(options.indexBytesMax, MIN_MEMORY_BYTES);
    const indexBytesMax = Math.max(minBytes, Math.floor(options.indexBytesMax * MEMORY_FRACTION));
    const files = await listCheckpointFiles(disk, options.directory);
    let corruption: LogCorruption | null = null;
    for (const file of files) {
      const { state, builder } = createTables(deps, { ...options, indexBytesMax }, true);
      const visit = createBlockLoader(state, builder, options.keyBits, clock.monotonicNow());
      const reading = readCheckpointFile({ disk, retryDelay: createRetryDelay(clock) }, file, options, visit);
      const start = await reading.catch((error: unknown) => builder.fail(error));
      if (start.kind === 'valid') {
        // The old releases kept two files, so a single one may be the older.
        const mayHaveLostBodies = corruption !== null || files.length === 1;
        const finish = async (replayed: RecoveredLog): Promise<void> => {
          if (mayHaveLostBodies) await markLostBodies(deps, state, replayed);
          estimateDebt(state, replayed);
        };
        return { kind: 'loaded', state, start, builder, corruption: null, finish };
      }
      await builder.abort();
      if (start.kind === 'unsupported-version') return start;
      corruption ??= { ...start, file };
      const { offset, detail } = start;
      log.error('Unreadable checkpoint; falling back to an older one and a longer log replay', {
        file,
        offset,
        detail,
      });
    }
    return { kind: 'loaded', ...createTables(deps, options, true), start: null, corruption };
  },
};

function createBlockLoader(state: StoreState, builder: IndexBuilder, keyBits: number, now: MonotonicMs): VisitBlock {
  const { index } = state;
  const put: IndexSink['put'] = (key, entry, name) => index.runOnMemtables(() => index.put(key, entry, name));
  const checkpoint = new CheckpointIndex({ nodeIds: index.nodeIds, put }, keyBits, (total) => builder.pace(total));
  return async (kind, block) => {
    await checkpoint.addBlock(kind, block);
    if (kind === 'end' && block.u64() !== index.totals.registers) throw new DecodeError('blocks are missing');
    if (kind === 'records' || kind === 'end') {
      for (const record of readRecords(block)) state.replay(record, NO_LOCATION, 0, now);
    } else if (kind === 'watermarks') {
      const runs: [number, Ballot][] = [];
      while (block.remaining > 0) runs.push([block.u16(), block.ballot()]);
      state.watermarks.load(runs);
    } else if (kind === 'staged') {
      while (block.remaining > 0)
        state.loadStaged(block.hex(16) as BodyId, { ...readBodyPosition(block), size: block.u64() }, now);
    }
  };
}

/** The loss of a body was not logged, so a segment that only an older checkpoint references may have been deleted. */
async function markLostBodies(
  { log }: StoreRecoveryDeps,
  state: StoreState,
  { segments }: RecoveredLog,
): Promise<void> {
  const isLost = (at: number): boolean => at > BODY_IN_FILE && segments.find(at) === null;
  state.staged.deleteLost(isLost);
  const lost: { readonly key: ObjectKey; readonly bodyId: BodyId; readonly at: number }[] = [];
  await state.index.walk(ALL_POSITIONS, null, (entry) => {
    if (isLost(entry.bodyAt) && entry.bodyId !== null)
      lost.push({ key: entry.key, bodyId: entry.bodyId, at: entry.bodyAt });
    return 'continue';
  });
  for (const { key, bodyId, at } of lost) await state.index.hold(key, () => state.markBodyLost(key, bodyId, at));
  if (lost.length > 0) log.error('Stored data is corrupt', { detail: `missing bodies in the log: ${lost.length}` });
}

/** The files have no compaction debt. Presumes that deletes have caused the log's garbage. */
function estimateDebt({ debt, index }: StoreState, { segments, end }: RecoveredLog): void {
  const { logBytes, registers } = index.totals;
  debt.bytes = Math.max(0, segments.bytes(end.position) - logBytes - WRITE_OVERHEAD_BYTES * registers);
}
