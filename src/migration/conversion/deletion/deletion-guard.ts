/** Keeps deletions away from a MinIO that is running. */
import { sleep } from '../../../common/ports/clock.ts';
import { MINIO_DIRECTORY } from '../../../compat/minio/server/server-volume.ts';
import { findMinioProcess } from '../../../platform/runtime/conversion/minio-activity.ts';
import { NodeReadOnlyFiles } from '../../../platform/runtime/conversion/node-read-only-files.ts';
import { findLatestStaging } from '../../sources/minio-volume/activity-trace.ts';
import { rejectConversion } from '../../sources/minio-volume/volume-refusal.ts';
import type { MinioDrives } from '../minio-host.ts';

/** An idle MinIO leaves a trace every minute, unless its scanner is set to "slowest". */
export const QUIET_MS = 70_000;
const POLL_MS = 1_000;
/** Recent releases save their queue of heals there as the first step of a shutdown, and delete it when they start. */
export const SHUTDOWN_FILE = `${MINIO_DIRECTORY}/buckets/.heal/mrf/list.bin`;
/** The rest of a shutdown, which cancels all requests. */
export const SHUTDOWN_MS = 5_000;

/** Whether MinIO's last activity belongs to its last shutdown. Times are in Unix milliseconds, or 0 if unknown. */
export function hasShutDown(activeMs: number, shutdownMs: number): boolean {
  return activeMs <= shutdownMs + SHUTDOWN_MS;
}

/**
 * Silence does not show that MinIO has stopped, because it may be paused, or scan only every half hour.
 *
 * @param confirmation - How the operator can skip this check.
 * @param recordedMs - An earlier result of `readLastShutdown`.
 * @throws DhtError unless MinIO's last activity has ended in a shutdown.
 */
export async function requireShutdown({ files }: MinioDrives, confirmation: string, recordedMs = 0): Promise<void> {
  const directories = files.directories.filter((directory) => !files.isStalled(directory));
  const shutdownMs = Math.max(recordedMs, await readLastShutdown(directories));
  if (!hasShutDown(await readLastActivity(directories), shutdownMs))
    rejectConversion(
      'MinIO has left no record of a shutdown, so it may still be running, and its files are not deleted. It leaves ' +
        'none if it is killed, and old releases never do. Stop MinIO. If you are sure that it is not running in any ' +
        `container or on any host, ${confirmation}`,
    );
}

/**
 * Returns a function that rejects if MinIO has run since `traces` were read.
 *
 * @throws DhtError if MinIO is running.
 */
export async function requireStoppedMinio(
  host: MinioDrives,
  traces: readonly string[],
  onWait: (text: string) => void,
): Promise<() => Promise<void>> {
  const { clock, files } = host;
  const directories = files.directories.filter((directory) => !files.isStalled(directory));
  const requireSameTraces = async (): Promise<void> => {
    if ((await host.readTraces()).some((trace) => !traces.includes(trace)))
      rejectConversion('MinIO is using this volume, so no further file is deleted. Stop MinIO, and start again');
  };
  const pid = findMinioProcess(directories);
  if (pid !== null) rejectConversion(`MinIO is running on this volume, as process ${pid}. Stop it, and start again`);
  if (traces.length > 0) {
    const changedMs = await readLastActivity(directories);
    const waitMs = Math.min(QUIET_MS, changedMs + QUIET_MS - clock.wallNow());
    if (waitMs > 0) onWait(`waiting ${Math.ceil(waitMs / 1000)} s to be sure that MinIO has stopped`);
    for (let waitedMs = 0; waitedMs < waitMs; waitedMs += POLL_MS) {
      await sleep(clock, POLL_MS);
      await requireSameTraces();
    }
  }
  await requireSameTraces();
  return requireSameTraces;
}

/** Returns when MinIO last wrote to one of the drives, in Unix milliseconds, or 0 if that is unknown. */
export async function readLastActivity(directories: readonly string[]): Promise<number> {
  const files = new NodeReadOnlyFiles();
  const statuses = await Promise.all(directories.map((it) => findLatestStaging(files, it).catch(() => null)));
  return Math.max(0, ...statuses.map((status) => status?.modifiedMs ?? 0));
}

/** Returns when MinIO last began a shutdown, in Unix milliseconds, or 0 if that is unknown. */
export async function readLastShutdown(directories: readonly string[]): Promise<number> {
  const files = new NodeReadOnlyFiles();
  const statuses = await Promise.all(directories.map((it) => files.stat(it, SHUTDOWN_FILE).catch(() => null)));
  return Math.max(0, ...statuses.map((status) => status?.modifiedMs ?? 0));
}
