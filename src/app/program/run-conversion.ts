/** Connects the conversion of MinIO's volume to the signals, ports and settings of this process. */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { EXIT } from '../../common/domain/errors/exit-codes.ts';
import type { Log } from '../../common/ports/log.ts';
import type { ServerOptions } from '../../compat/minio/server/server-options.ts';
import { prepareMinioVolume } from '../../migration/conversion/prepare-volume.ts';
import type { ServerSetup } from '../../migration/conversion/private-cluster.ts';
import { exitProcess } from '../../platform/runtime/process/exit-process.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { onStopSignal } from '../../platform/runtime/process/process-signals.ts';
import { showProgress } from './conversion-ports.ts';
import { createSettingFiles, loadRootKey } from './credentials.ts';

/** Returns and throws as `prepareMinioVolume` does. */
export async function runConversion(setup: ServerSetup, log: Log): Promise<ServerOptions | null> {
  const { settings } = setup;
  // Every step can be interrupted, and the private cluster exits with this process.
  const removeHandler = onStopSignal((signal) => {
    log.info('Stopping; the next start resumes from here', { signal });
    exitProcess(EXIT.OK);
  });
  const readRootKey = (): ReturnType<typeof loadRootKey> =>
    loadRootKey(settings, createSettingFiles(settings, new NodeClock()));
  const options = await prepareMinioVolume(setup, {
    log,
    readRootUser: async () => (await readRootKey()).rootAccessKey,
    readRootPassword: async () => (await readRootKey()).rootSecretKey,
    showProgress: (liveOptions, progress, scope) => showProgress(settings, liveOptions, { progress, scope, log }),
    stopServing: (error) => stopServing(error, log),
  });
  removeHandler();
  return options;
}

/** Does not drain, because every further response could be stale. */
function stopServing(error: unknown, log: Log): never {
  if (!(error instanceof DhtError)) throw error;
  log.error('Stopping', { code: error.code, detail: error.message });
  return exitProcess(EXIT.ERROR);
}
