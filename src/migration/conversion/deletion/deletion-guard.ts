/** Keeps deletions away from a MinIO that is running. */
import { sleep } from '../../../common/ports/clock.ts';
import { findMinioProcess } from '../../../platform/runtime/conversion/minio-activity.ts';
import { NodeReadOnlyFiles } from '../../../platform/runtime/conversion/node-read-only-files.ts';
import { findLatestStaging } from '../../sources/minio-volume/activity-trace.ts';
import { rejectConversion } from '../../sources/minio-volume/volume-refusal.ts';
import type { MinioDrives } from '../minio-host.ts';

/** Even an idle MinIO leaves a trace every minute. */
export const QUIET_MS = 70_000;
const POLL_MS = 1_000;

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
