/** Keeps dht from serving beside a running MinIO, whose later writes it would lack. */
import { sleep, type Clock } from '../../common/ports/clock.ts';
import { findMinioProcess } from '../../platform/runtime/conversion/minio-activity.ts';
import { hasShutDown, QUIET_MS, readLastActivity, readLastShutdown, SHUTDOWN_MS } from './deletion/deletion-guard.ts';
import type { MinioHost } from './minio-host.ts';

const POLL_MS = 1_000;
const ADVICE =
  'Stop MinIO; dht then continues by itself. In Kubernetes, give the Deployment the strategy "Recreate", because a ' +
  'rolling update keeps the old pod until the new one is ready';

export interface MinioWatch extends Pick<MinioHost, 'log' | 'progress' | 'readTraces'> {
  readonly clock: Clock;
  /** Returns the ID of a MinIO process on the drives, or null if none is visible. */
  readonly findProcess: () => number | null;
  /** Returns when MinIO last wrote data, and when it last began a shutdown. In Unix milliseconds, or 0 if never. */
  readonly readTimes: () => Promise<{ readonly activeMs: number; readonly shutdownMs: number }>;
}

export function watchMinio(host: MinioHost): MinioWatch {
  const { clock, log, progress, files } = host;
  const listDrives = (): readonly string[] => files.directories.filter((directory) => !files.isStalled(directory));
  return {
    ...{ clock, log, progress },
    readTraces: () => host.readTraces(),
    findProcess: () => findMinioProcess(listDrives()),
    readTimes: async () => ({
      activeMs: await readLastActivity(listDrives()),
      shutdownMs: await readLastShutdown(listDrives()),
    }),
  };
}

/**
 * Resolves once no MinIO process is visible, and the drives show that it has shut down or left them alone for longer
 * than an idle one does.
 *
 * @param around - Runs the wait, if there is any.
 * @returns The traces of the stopped MinIO.
 */
export async function waitForStoppedMinio(
  watch: MinioWatch,
  around = (wait: () => Promise<void>): Promise<void> => wait(),
): Promise<readonly string[]> {
  const { clock, log, progress } = watch;
  let traces = await watch.readTraces();
  let last = await readLastSign(watch);
  let seenAtMs = clock.monotonicNow() - Math.max(0, clock.wallNow() - last.timeMs);
  const mayBeRunning = (): boolean => watch.findProcess() !== null || clock.monotonicNow() < seenAtMs + last.quietMs;
  if (!mayBeRunning()) return traces;
  progress.begin('waiting');
  const detail =
    watch.findProcess() === null
      ? `MinIO has just used this volume, and counts as stopped after ${last.quietMs / 1000} s without a trace`
      : 'MinIO is running on this volume';
  log.warn(progress.title, { detail, advice: ADVICE });
  await around(async () => {
    do {
      await sleep(clock, POLL_MS);
      const previous = { traces, ...last };
      traces = await watch.readTraces();
      last = await readLastSign(watch);
      // The drive's clock may be wrong, so a change that is seen counts from now.
      if (last.timeMs !== previous.timeMs || traces.some((trace) => !previous.traces.includes(trace)))
        seenAtMs = clock.monotonicNow();
    } while (mayBeRunning());
  });
  return await watch.readTraces();
}

/** Returns the time of MinIO's last sign of life, and how long a running one could go without another. */
async function readLastSign(watch: MinioWatch): Promise<{ readonly timeMs: number; readonly quietMs: number }> {
  const { activeMs, shutdownMs } = await watch.readTimes();
  return {
    timeMs: Math.max(activeMs, shutdownMs),
    quietMs: hasShutDown(activeMs, shutdownMs) ? SHUTDOWN_MS : QUIET_MS,
  };
}
