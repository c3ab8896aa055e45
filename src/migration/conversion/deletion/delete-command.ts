/** Connects `dht minio-files delete` to the drives of this host. */
import { createHash } from 'node:crypto';
import { digestProtection } from '../../../common/domain/http/import-state.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import { isUntouchedSince } from '../../../platform/runtime/conversion/minio-activity.ts';
import type { Endpoint } from '../../copy/endpoint.ts';
import { readState } from '../../copy/import-state.ts';
import { findMetadataDifferences } from '../../copy/object-headers.ts';
import { isReportable, retry } from '../../copy/run.ts';
import { digestDownload } from '../../copy/transfer.ts';
import type { MinioFilesReport, MinioFilesRequest } from '../../minio-files.ts';
import { MinioDamageError, type MinioVersion } from '../../sources/minio-volume/minio-volume.ts';
import { openMinioRemains } from '../../sources/minio-volume/open-volume.ts';
import { rejectConversion } from '../../sources/minio-volume/volume-refusal.ts';
import { selectState, type ConversionState } from '../conversion-state.ts';
import { MinioDrives } from '../minio-host.ts';
import { getDataDirectory, type StateFiles } from '../state-files.ts';
import { readRecordedList } from '../uncarried-list.ts';
import { requireShutdown, requireStoppedMinio } from './deletion-guard.ts';
import { reclaim, type KeyComparison, type ReclaimDeps } from './reclaim.ts';

const PROGRESS_INTERVAL_MS = 2_000;
const LOCK_ATTEMPTS = 3;
const DRY_RUN = { concurrency: 1, lifecycle: false, dryRun: true };

/** @throws DhtError, which says how to continue. */
export async function deleteMinioFiles(request: MinioFilesRequest): Promise<MinioFilesReport> {
  const { isDryRun, drives: named } = request;
  const host = new MinioDrives(named.directories);
  const { files } = host;
  // The server holds the lock only while it records a scan.
  const lock = isDryRun ? null : await files.lock(LOCK_ATTEMPTS);
  if (!isDryRun && lock === null) rejectConversion('another command is deleting the same files');
  try {
    const state = selectState((await files.inspect()).map((drive) => drive.state));
    if (state?.fingerprint.identities !== named.id)
      rejectConversion(
        `cannot read the server's record of the conversion in ${named.directories.join(', ')}. Run the command on ` +
          'its host or in its container, as its user',
      );
    const traces = await host.readTraces();
    if (await host.hasMinioRun(state.traces))
      rejectConversion('MinIO has used this volume since the server checked it. Stop MinIO, and try again');
    const requireSameTraces = await requireStoppedMinio(host, traces, request.onProgress);
    if (traces.length > 0 && !request.isForced) await requireShutdown(host, 'add --force', state.shutdownMs);
    const { drives, withState } = await findWorkingDrives(files, isDryRun ? null : state);
    for (const directory of files.directories.filter((it) => !drives.includes(it)))
      request.onProgress(`skipping ${directory}, which is not readable or not writable; run this again if it returns`);
    const driveDeps = host.createDeletionDeps(withState);
    const deps: ReclaimDeps = {
      ...{ ...driveDeps, drives, isUntouchedSince },
      volume: await openMinioRemains(driveDeps.files, drives, state.fingerprint.format),
      readUncarried: () => readRecordedList(drives.map(getDataDirectory), state.uncarried),
      requireSafety: () => request.requireHealth().then(requireSameTraces),
      cluster: request.cluster,
      compare: createComparison(host.clock, request.target, request.onProgress),
      onProgress: createProgress(host, request),
    };
    return await reclaim(deps, state, isDryRun);
  } finally {
    await lock?.release();
  }
}

/**
 * Returns the drives that can lose files, and those among them that hold a node and therefore the state.
 *
 * @param state - Is written again, to find the drives that have become read-only. Null in a dry run.
 */
async function findWorkingDrives(
  files: StateFiles,
  state: ConversionState | null,
): Promise<Record<'drives' | 'withState', readonly string[]>> {
  const written = state && (await files.write(state, []));
  const working = (await files.inspect()).filter(
    ({ failure, hasNode, state: copy }) =>
      failure === null &&
      (written === null || !hasNode || (copy !== 'corrupt' && copy?.generation === written.generation)),
  );
  const withState = working.filter(({ hasNode }) => hasNode).map(({ directory }) => directory);
  if (withState.length === 0)
    rejectConversion("cannot write to .dht on any drive. Run the command as the server's user");
  return { drives: working.map(({ directory }) => directory), withState };
}

/** dht verifies its checksums as it reads. @param onFailure - Receives a line of text for each key that fails. */
export function createComparison(
  clock: Clock,
  target: Endpoint,
  onFailure: (text: string) => void,
): ReclaimDeps['compare'] {
  const scope = { clock, target, options: DRY_RUN };
  const compareVersion = async (bucket: string, key: string, version: MinioVersion): Promise<KeyComparison> => {
    const { versionId, modifiedMs, etag, size, isDeleteMarker } = version;
    const { version: stored } = await readState(scope, { bucket, key, versionId });
    // Any program may have written a plain file, so it goes only if dht returns the same bytes.
    const isPlainFile = version.verifyEtag !== undefined;
    if (stored === null || stored.origin === 'client') return isPlainFile ? 'different' : 'superseded';
    const { object } = stored;
    // A copy of the volume may have lost the files' times.
    if (stored.modifiedMs !== modifiedMs && !isPlainFile) return 'different';
    if (object === null) return isDeleteMarker ? 'stored' : 'different';
    if (isDeleteMarker || (object.etag !== etag && !isPlainFile) || object.size !== size) return 'different';
    const download = target.download({ path: `${bucket}/${key}`, query: { versionId } });
    const sha256 = await digestDownload(download);
    if (isPlainFile && sha256 !== (await digestFile(version))) return 'different';
    const differences = findMetadataDifferences(
      new Map(Object.entries(version.headers)),
      (await download).headers,
      false,
    );
    return differences.length === 0 && digestProtection(object) === digestProtection(version) ? 'stored' : 'superseded';
  };
  return async (bucket, { key, versions }) => {
    const results = new Set<KeyComparison>();
    try {
      for (const version of versions) results.add(await retry(scope, () => compareVersion(bucket, key, version)));
    } catch (error) {
      if (!isReportable(error)) throw error;
      onFailure(`cannot read ${bucket}/${key}, so its files are kept: ${error.message}`);
      return 'unreadable';
    }
    return results.has('different') ? 'different' : results.has('superseded') ? 'superseded' : 'stored';
  };
}

/** Returns the SHA-256 in hex, or null if the file is unreadable or changing. */
async function digestFile({ read }: MinioVersion): Promise<string | null> {
  const digest = createHash('sha256');
  try {
    for await (const chunk of read()) digest.update(chunk);
  } catch (error) {
    if (error instanceof MinioDamageError) return null;
    throw error;
  }
  return digest.digest('hex');
}

function createProgress({ clock }: MinioDrives, request: MinioFilesRequest): ReclaimDeps['onProgress'] {
  let printedMs = -Infinity;
  let total = 0;
  return (step, keys) => {
    if (step === 'checking') total = keys;
    if (clock.monotonicNow() - printedMs < PROGRESS_INTERVAL_MS) return;
    printedMs = clock.monotonicNow();
    request.onProgress(
      step === 'checking'
        ? `reading MinIO's metadata: ${keys} keys so far`
        : `${request.isDryRun ? 'reading back' : 'deleting'}: ${Math.min(keys, total)} of ${total} keys`,
    );
  };
}
