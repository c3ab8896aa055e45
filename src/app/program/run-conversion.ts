/** Connects the conversion of MinIO's volume to the signals, ports and settings of this process. */
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { EXIT } from '../../common/domain/errors/exit-codes.ts';
import { TaskScope } from '../../common/pacing/task-scope.ts';
import type { Log } from '../../common/ports/log.ts';
import type { ServerOptions } from '../../compat/minio/server/server-options.ts';
import { runDryRun } from '../../migration/conversion/dry-run/dry-run.ts';
import { MinioHost } from '../../migration/conversion/minio-host.ts';
import { prepareMinioVolume } from '../../migration/conversion/prepare-volume.ts';
import type { ServerSetup } from '../../migration/conversion/private-cluster.ts';
import { ImportAbortedError, isReportable } from '../../migration/copy/run.ts';
import { createLogger } from '../../platform/runtime/logging/logger.ts';
import { exitProcess } from '../../platform/runtime/process/exit-process.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { onStopSignal } from '../../platform/runtime/process/process-signals.ts';
import { ProcessTerminal } from '../../platform/runtime/process/process-terminal.ts';
import { showProgress } from './conversion-ports.ts';
import { createSettingFiles, loadRootKey } from './credentials.ts';

const PROGRESS_MS = 5_000;

/** Returns and throws as `prepareMinioVolume` does. */
export async function runConversion(setup: ServerSetup, log: Log): Promise<ServerOptions | null> {
  const { settings } = setup;
  // Every step can be interrupted, and the private cluster exits with this process.
  const removeHandler = onStopSignal((signal) => {
    log.info('Stopping; the next start resumes from here', { signal });
    exitProcess(EXIT.OK);
  });
  const options = await prepareMinioVolume(setup, {
    ...createHostDeps(setup, log),
    showProgress: (liveOptions, progress, scope) => showProgress(settings, liveOptions, { progress, scope, log }),
    stopServing: (error) => stopServing(error, log),
  });
  removeHandler();
  return options;
}

/**
 * Runs `dht server --dry-run`, and exits. The report goes to stdout, and the progress to stderr.
 *
 * @param warnings - About the arguments and variables.
 */
export async function previewConversion(setup: ServerSetup, warnings: readonly string[]): Promise<never> {
  const terminal = new ProcessTerminal();
  const options = { level: setup.settings.logLevel, format: 'text', fields: {} } as const;
  const log = createLogger((line) => terminal.printToStderr(line), options);
  for (const detail of warnings) log.warn('MinIO compatibility', { detail });
  const host = new MinioHost(setup, createHostDeps(setup, log));
  const { progress } = host;
  new TaskScope(host.clock, log).every(PROGRESS_MS, 'dry-run-progress', () =>
    log.info(progress.title, { progress: progress.describe() }),
  );
  const { promise: interrupted, reject } = Promise.withResolvers<never>();
  interrupted.catch(() => undefined);
  terminal.onStop(() => reject(new DhtError('DHT_ERR_MINIO_VOLUME', 'interrupted')));
  const print = (line: string): Promise<void> => terminal.writeChunk(Buffer.from(`${line}\n`));
  try {
    return exitProcess((await runDryRun(host, { print, interrupted })) ? EXIT.OK : EXIT.CONFLICT);
  } catch (error) {
    if (!(error instanceof DhtError || error instanceof ImportAbortedError || isReportable(error))) throw error;
    terminal.printToStderr(`dht server: the dry run failed: ${error.message}\n`);
    return exitProcess(EXIT.ERROR);
  }
}

function createHostDeps({ settings }: ServerSetup, log: Log): MinioHost['deps'] {
  const readRootKey = (): ReturnType<typeof loadRootKey> =>
    loadRootKey(settings, createSettingFiles(settings, new NodeClock()));
  return {
    log,
    readRootUser: async () => (await readRootKey()).rootAccessKey,
    readRootPassword: async () => (await readRootKey()).rootSecretKey,
  };
}

/** Does not drain, because every further response could be stale. */
function stopServing(error: unknown, log: Log): never {
  if (!(error instanceof DhtError)) throw error;
  log.error('Stopping', { code: error.code, detail: error.message });
  return exitProcess(EXIT.ERROR);
}
