/** The phase of `dht server` that precedes its nodes on a volume of MinIO. Source: docs/internals/conversion.md. */
import { resolve } from 'node:path';
import { DhtError } from '../../common/domain/errors/error-catalog.ts';
import { isInUseError, LOCK_WAIT_REASON } from '../../common/domain/drives/lock-files.ts';
import { TaskScope } from '../../common/pacing/task-scope.ts';
import type { ServerOptions } from '../../compat/minio/server/server-options.ts';
import { isDirectoryLocked } from '../../platform/runtime/disk/directory-lock.ts';
import { appendSentence, VolumeRefusalError, rejectConversion } from '../sources/minio-volume/volume-refusal.ts';
import { ChangeCheck } from './change-check.ts';
import { decideStart, ONLY_COPY, type DriveFinding } from './conversion-rules.ts';
import { selectState, type ConversionState } from './conversion-state.ts';
import { convertVolume } from './conversion.ts';
import { isRemovingSystem, removeSystemFiles } from './deletion/system-removal.ts';
import { MinioHost, type ConversionDeps } from './minio-host.ts';
import { waitForStoppedMinio, watchMinio } from './minio-wait.ts';
import type { ServerSetup } from './private-cluster.ts';
import { DELETE_COMMAND } from './state-files.ts';

/** After this time, a scan continues with the ports open. */
const QUICK_SCAN_MS = 3_000;
const LOCK_POLL_MS = 2_000;

/**
 * Converts the volume, or checks that MinIO has not changed it since. Afterward, calls `stopServing` if MinIO does.
 *
 * @returns The options to serve with, or null if MinIO or another server has made the setup stale.
 * @throws DhtError DHT_ERR_MINIO_VOLUME, which says how to continue.
 */
export function prepareMinioVolume(setup: ServerSetup, deps: ConversionDeps): Promise<ServerOptions | null> {
  const host = new MinioHost(setup, deps);
  return prepare(host, deps, new TaskScope(host.clock, deps.log)).catch((error: unknown) =>
    rethrowWithAdvice(host, error),
  );
}

async function prepare(host: MinioHost, deps: ConversionDeps, scope: TaskScope): Promise<ServerOptions | null> {
  const { setup, files, progress, log } = host;
  const liveOptions = { ...setup.options, isLiveAtOnce: true };
  let hasBeenLive = false as boolean;
  const withPorts = async <T>(work: () => Promise<T>): Promise<T> => {
    hasBeenLive = true;
    const close = await deps.showProgress(liveOptions, progress, scope);
    const result = await work();
    await close();
    return result;
  };
  let drives = await files.inspect();
  let decision = decideStart(drives, setup.settings.minioAccept);
  const isConverting = decision.kind === 'convert';
  if (decision.kind === 'convert') {
    const { state } = decision;
    const converted = await withPorts(() => convertOrWait(host, scope, state));
    if (converted === null) return null;
    drives = converted;
    decision = decideStart(drives, null);
  }
  if (decision.kind !== 'check')
    rejectConversion(decision.kind === 'refuse' ? decision.message : 'the record of the conversion has disappeared');
  const check = new ChangeCheck(host, scope, decision.state);
  await check.seal(drives);
  const needsScan = await check.needsScan();
  if (needsScan) await waitForStoppedMinio(watchMinio(host), withPorts);
  const scanning = needsScan ? check.run() : null;
  const isSlow = scanning !== null && (await scope.withTimeout(scanning, hasBeenLive ? 0 : QUICK_SCAN_MS)) === null;
  if (isSlow) await withPorts(() => scanning);
  if (isRemovingSystem(check.state)) await finishSystemRemoval(host, drives, check.state);
  void check.watch().catch(deps.stopServing);
  if (!isConverting && setup.settings.minioFiles !== 'keep' && check.state.minioBytes > 0 && !check.state.deletion)
    log.warn('DHT_MINIO_FILES applies only during the conversion', { advice: `run "${DELETE_COMMAND}"` });
  const minioDrives = {
    id: check.state.fingerprint.identities,
    clusterId: check.state.clusterId,
    directories: files.directories.map((it) => resolve(it)),
  };
  return { ...(hasBeenLive ? liveOptions : setup.options), minioDrives };
}

/** Returns the converted drives, or null if MinIO or another server has interfered, so that the start is repeated. */
async function convertOrWait(
  host: MinioHost,
  scope: TaskScope,
  state: ConversionState | null,
): Promise<readonly DriveFinding[] | null> {
  const { files, log } = host;
  const traces = await waitForStoppedMinio(watchMinio(host));
  try {
    await convertVolume(host, state, traces);
    return await files.inspect();
  } catch (error) {
    // What is read beside a running MinIO can look damaged, so no refusal holds.
    if (error instanceof VolumeRefusalError && (await host.hasMinioRun(traces))) {
      log.warn('MinIO has used this volume during the conversion, which resumes once it has stopped');
      return null;
    }
    if (!isInUseError(error)) throw error;
  }
  log.warn('Another server is converting the volume', { detail: LOCK_WAIT_REASON });
  const isLocked = (directory: string): Promise<boolean> => isDirectoryLocked(directory).catch(() => false);
  do await scope.wait(LOCK_POLL_MS);
  while ((await Promise.all(files.dataDirectories.map(isLocked))).includes(true));
  return null;
}

/** A failure leaves only files that nothing needs, so it does not keep the server from starting. */
async function finishSystemRemoval(
  host: MinioHost,
  drives: readonly DriveFinding[],
  state: ConversionState,
): Promise<void> {
  // Otherwise .minio.sys may be another one, which only the command can tell.
  if ((await host.readTraces()).some((trace) => !state.traces.includes(trace))) return;
  const lock = await host.files.lock();
  if (lock === null) return;
  const directories = drives.filter(({ hasNode }) => hasNode).map(({ directory }) => directory);
  await removeSystemFiles(host.createDeletionDeps(directories), state)
    .then(() => host.log.info("Deleted the rest of MinIO's files"))
    .catch((error: unknown) => host.log.warn('Cannot delete .minio.sys', { detail: String(error) }))
    .finally(() => lock.release());
}

/** Reads the state again, because the deletion may have begun during this start. */
async function rethrowWithAdvice({ files }: MinioHost, error: unknown): Promise<never> {
  const state = selectState((await files.inspect()).map((drive) => drive.state));
  if (!(error instanceof DhtError) || (state?.deletion ?? null) === null) throw error;
  const reason = error instanceof VolumeRefusalError ? error.reason : error.message;
  throw new DhtError(error.code, reason.includes(ONLY_COPY) ? reason : appendSentence(reason, ONLY_COPY));
}
