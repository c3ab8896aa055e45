/**
 * Creates a bucket for each empty directory in a volume, as MinIO would serve one. The record of a deleted bucket is
 * permanent, so a directory that stays behind, on any drive, cannot bring its bucket back.
 */
import { isDataLost } from '../../../common/domain/registers/lost-record.ts';
import type { TaskScope } from '../../../common/pacing/task-scope.ts';
import type { Log } from '../../../common/ports/log.ts';
import { ROOT_USER } from '../../../iam/access/principal.ts';
import type { Buckets } from '../../../model/buckets/buckets.ts';
import type { ServerFiles } from './server-files.ts';
import { classifyEntry, isVisibleFileName } from './server-volume.ts';

export interface BucketDirectoriesDeps {
  readonly files: ServerFiles;
  readonly buckets: Pick<Buckets, 'createOnce'>;
  readonly scope: Pick<TaskScope, 'every'>;
  readonly log: Log;
}

/** Polling also works on network and bind mounts, which may deliver no change notifications. */
const POLL_MS = 1_000;
/** While a volume does not change, the pause grows in steps. */
const IDLE_POLL = { stepMs: 500, maxMs: 5_000 };
/** Bounds the share of time that is spent on listing a volume with many entries. */
const POLL_MS_PER_ENTRY = 1;

/**
 * Resolves once the present directories are buckets, and then keeps watching. An idle poll lists each volume, and reads
 * no record.
 *
 * @throws DhtError if a bucket cannot be created now. Nothing is watched then.
 */
export async function watchBucketDirectories(deps: BucketDirectoriesDeps, volumes: readonly string[]): Promise<void> {
  const scanners = volumes.map((volume) => createScanner(deps, volume));
  for (const scan of scanners) await scan(true);
  for (const scan of scanners) deps.scope.every(POLL_MS, 'bucket-directories', () => scan(false));
}

/** The function returns the pause before its next call, in milliseconds. */
function createScanner(
  { files, buckets, log }: BucketDirectoriesDeps,
  volume: string,
): (isFirst: boolean) => Promise<number> {
  let handled = new Set<string>();
  let pauseMs = POLL_MS;
  let failedName: string | null = null;
  const create = (name: string, isFirst: boolean): Promise<string | null> =>
    buckets.createOnce(name, ROOT_USER).catch((error: unknown) => {
      if (isDataLost(error)) return null;
      // The caller reports a failure of the first scan.
      if (!isFirst && name !== failedName)
        log.warn('Cannot create a bucket for a directory; retrying', { volume, name, detail: String(error) });
      failedName = name;
      throw error;
    });
  return async (isFirst) => {
    // The node of a failed drive reports the failure.
    const names = (await files.list(volume).catch(() => [...handled])).filter(isVisibleFileName);
    handled = new Set(names.filter((name) => handled.has(name)));
    const added = names.filter((name) => !handled.has(name));
    pauseMs = isFirst || added.length > 0 ? POLL_MS : Math.min(pauseMs + IDLE_POLL.stepMs, IDLE_POLL.maxMs);
    for (const name of added) {
      const kind = await classifyEntry(files, volume, name);
      const outcome = kind === 'bucket' ? await create(name, isFirst) : null;
      handled.add(name);
      if (outcome === 'created') log.info('Created a bucket for a directory', { volume, name });
      if (outcome === 'deleted') log.info('Ignoring the directory of a deleted bucket', { volume, name });
      // The startup check has already warned about the entries that it found.
      if (kind !== 'bucket' && !isFirst)
        log.warn('Ignoring an entry that is not an empty directory with a valid bucket name', { volume, name });
    }
    return Math.max(pauseMs, names.length * POLL_MS_PER_ENTRY);
  };
}
