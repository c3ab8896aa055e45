/**
 * Recognizes a file copy of a running node, and finds what it has caught incomplete although the index references it.
 * To recovery, such a copy looks like a crash. It reads neither the log before the checkpoint nor any body file.
 *
 * - A segment that was copied while active is too short, or has preallocated zeros in place of later batches. If the
 *   log has overtaken the copy, the zeros are in the middle.
 * - A body file that was copied during its upload has no footer.
 *
 * The inventory finds missing body files, and recovery finds missing segments.
 */
import type { ObjectKey } from '../../common/domain/cluster/ring-position.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { SAMPLE_FILES } from '../bodies/body-inventory.ts';
import { walkPages, type BodyReference } from '../bodies/body-references.ts';
import type { LocalBodies } from '../bodies/local-bodies.ts';
import { getStoredSize } from '../index/entry-format.ts';
import { ALL_POSITIONS, type EntryView, type KeyIndex } from '../index/key-index.ts';
import { getIndexDirectory } from '../index/index-tables.ts';
import { withFile } from '../io/disk-errors.ts';
import { isZeros } from '../log/damaged-batch.ts';
import { BATCH_HEADER_BYTES, BODY_IN_FILE, BODY_PREFIX_BYTES, formatSegmentName } from '../log/log-format.ts';
import type { WriteAheadLog } from '../log/write-ahead-log.ts';
import { listIncompleteFiles } from '../tables/manifest-copies.ts';
import type { Identity } from './identity-file.ts';
import type { LogFiles } from './retention-file.ts';
import { SegmentScan } from './salvage/segment-scan.ts';
import type { RecoveredStore } from './store-recovery.ts';

export interface CopyCheckDeps {
  readonly disk: Disk;
  readonly log: Pick<WriteAheadLog, 'segments' | 'read' | 'salt'>;
  readonly index: KeyIndex;
  readonly bodies: Pick<LocalBodies, 'files' | 'inventory'>;
  /** The log directory. */
  readonly directory: string;
  /** The position from which recovery has replayed, and thus verified, the log. */
  readonly replayedFrom: number;
  /** Awaited between reads. */
  readonly throttle: () => Promise<void>;
}

const PAGE_ENTRIES = 4096;

/** Returns the ID of the empty file `origin`, which only the original and its block-level snapshots share. */
export async function markOrigin(disk: Disk, directory: string): Promise<string | undefined> {
  const path = `${directory}/origin`;
  const create = async (): Promise<string> => {
    await (await disk.open(path, 'create')).close();
    await disk.syncDirectory(directory);
    return await disk.getFileId(path, 'creation');
  };
  // A full volume must not prevent the start.
  return await disk.getFileId(path, 'creation').catch(() => create().catch(() => undefined));
}

/** Lets a copy be recognized even if it is later written over this directory. */
export function removeOrigin(disk: Disk, directory: string): Promise<void> {
  return disk.remove(`${directory}/origin`);
}

/** Whether the directory was copied file by file, while its node was running or after it had crashed. */
export async function isPlainCopy(disk: Disk, directory: string, { originId }: Identity): Promise<boolean> {
  return (
    originId !== undefined && originId !== (await disk.getFileId(`${directory}/origin`, 'creation').catch(() => null))
  );
}

/** Returns a file of the index or the log that the checkpoint needs and the copy has only in part, or null. */
export async function findIncompleteFile(
  disk: Disk,
  { directory, salt }: LogFiles,
  { state, segments, checkpoint }: RecoveredStore,
): Promise<string | null> {
  const [file] = await listIncompleteFiles(disk, getIndexDirectory(directory), state.index.tables.manifestBytes, salt);
  if (file !== undefined) return file;
  const log = { segments, salt, read: (position: number, length: number) => segments.read(position, length) };
  const replayedFrom = checkpoint?.position ?? 0;
  const [number] = (await findDamagedSegments({ disk, log, directory, replayedFrom, throttle: async () => {} })).keys();
  return number === undefined ? null : `${directory}/${formatSegmentName(number)}`;
}

/** Yields the keys to verify. Some may be intact. */
export async function* findSuspectKeys(deps: CopyCheckDeps): AsyncGenerator<ObjectKey, void, void> {
  const { log, index, bodies, throttle } = deps;
  const damageStarts = await findDamagedSegments(deps);
  const isSuspect = (at: number): boolean =>
    at > BODY_IN_FILE && at >= (damageStarts.get(log.segments.find(at)?.number ?? 0) ?? Infinity);
  const suspects: ObjectKey[] = [];
  const files: (BodyReference & { readonly recordAt: number })[] = [];
  const visit = (entry: EntryView): void => {
    const { recordAt, recordBytes, bodyAt } = entry;
    const bodyEnd = bodyAt > BODY_IN_FILE ? bodyAt + BODY_PREFIX_BYTES + getStoredSize(entry) : 0;
    if (isSuspect(recordAt + recordBytes - 1) || isSuspect(bodyEnd - 1)) suspects.push(entry.key);
    if (bodyAt === BODY_IN_FILE && entry.bodyId !== null)
      files.push({ key: entry.key, bodyId: entry.bodyId, recordAt });
  };
  const walk = (): AsyncIterable<void> => walkPages(index, ALL_POSITIONS, PAGE_ENTRIES, visit, () => undefined);
  let hasIncompleteFile = false;
  async function* checkFiles(): AsyncGenerator<ObjectKey, void, void> {
    for (const { key, bodyId } of files.splice(0)) {
      await throttle();
      if ((await bodies.files.handles.readMetadata(bodyId).catch(() => null)) !== null) continue;
      hasIncompleteFile = true;
      yield key;
    }
  }
  for await (const _ of walk()) {
    files.sort((a, b) => b.recordAt - a.recordAt).splice(SAMPLE_FILES);
    yield* suspects.splice(0);
    await throttle();
  }
  yield* checkFiles();
  // Opening every file takes too long after each crash. If uploads went on during a copy, it also lacks recent files.
  if (!hasIncompleteFile && !bodies.inventory.hasFoundDamage) return;
  damageStarts.clear();
  for await (const _ of walk()) yield* checkFiles();
}

/** Returns the position of the first damage by segment number. Reads only the last bytes of most segments. */
async function findDamagedSegments(deps: Omit<CopyCheckDeps, 'index' | 'bodies'>): Promise<Map<number, number>> {
  const { disk, log, directory, replayedFrom, throttle } = deps;
  const damageStarts = new Map<number, number>();
  for (const segment of log.segments.all().filter(({ position }) => position < replayedFrom)) {
    await throttle();
    const { number } = segment;
    const end = Math.min(segment.end ?? Infinity, replayedFrom);
    if (end < replayedFrom) {
      // Compaction may have removed the segment meanwhile.
      const tail = await log.read(end - BATCH_HEADER_BYTES, BATCH_HEADER_BYTES).catch(() => null);
      if (tail?.length === BATCH_HEADER_BYTES && !isZeros(tail)) continue;
    }
    let intactEnd = segment.position;
    const path = `${directory}/${formatSegmentName(number)}`;
    const location = { directory, salt: log.salt, minEnd: end };
    // A segment that cannot be opened counts as damaged, and must not hide the others.
    await withFile(disk, path, async (file) => {
      const scan = new SegmentScan(location, { number, path, isLast: false }, file, await file.size());
      scan.position = segment.position;
      for await (const batch of scan.readBatches(0)) {
        if (intactEnd >= end || batch.position !== intactEnd || batch.firstDamage !== null) break;
        intactEnd = batch.end;
        await throttle();
      }
    }).catch(() => undefined);
    if (intactEnd < end) damageStarts.set(number, intactEnd);
  }
  return damageStarts;
}
