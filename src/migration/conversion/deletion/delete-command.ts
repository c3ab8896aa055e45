/** Connects `dht minio-files delete` to the drives of this host. */
import type { Clock } from '../../../common/ports/clock.ts';
import type { Endpoint } from '../../copy/endpoint.ts';
import { readState } from '../../copy/import-state.ts';
import { importKey } from '../../copy/key-import.ts';
import { PendingChecks } from '../../copy/pending-checks.ts';
import { ImportReport } from '../../copy/report.ts';
import { createRun, isReportable, retry } from '../../copy/run.ts';
import type { SourceBucket } from '../../copy/source.ts';
import { digestDownload } from '../../copy/transfer.ts';
import type { MinioFilesReport, MinioFilesRequest } from '../../minio-files.ts';
import type { MinioKey } from '../../sources/minio-volume/minio-volume.ts';
import { rejectConversion } from '../../sources/minio-volume/volume-refusal.ts';
import { VolumeHistory } from '../../sources/minio-volume/volume-source.ts';
import { selectState } from '../conversion-state.ts';
import { MinioDrives } from '../minio-host.ts';
import { readRecordedList } from '../uncarried-list.ts';
import { requireStoppedMinio } from './deletion-guard.ts';
import { reclaim, type ReclaimDeps } from './reclaim.ts';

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
    const findings = await files.inspect();
    const state = selectState(findings.map((drive) => drive.state));
    if (state?.fingerprint.identities !== named.id)
      rejectConversion(
        `cannot read the server's record of the conversion in ${named.directories.join(', ')}. Run the command on ` +
          'its host or in its container, as its user',
      );
    const drives = findings.filter(({ hasNode }) => hasNode).map(({ directory }) => directory);
    const requireSameTraces = await requireStoppedMinio(host, await host.readTraces(), request.onProgress);
    const deps: ReclaimDeps = {
      ...host.createDeletionDeps(drives),
      unavailable: files.directories.filter((directory) => !drives.includes(directory)),
      openVolume: () => host.openVolume(),
      readTraces: () => host.readTraces(),
      readUncarried: () => readRecordedList(files.dataDirectories, state.uncarried),
      requireSafety: () => request.requireHealth().then(requireSameTraces),
      cluster: request.cluster,
      isStored: createComparison(host.clock, request.target),
      isReadable: createReadBack(host.clock, request.target, request.onProgress),
      onProgress: createProgress(host, request),
    };
    return await reclaim(deps, state, isDryRun);
  } finally {
    await lock?.release();
  }
}

/** A key is stored if a dry run of its import has nothing to do. */
export function createComparison(clock: Clock, target: Endpoint): ReclaimDeps['isStored'] {
  const unused = (): Promise<never> => Promise.reject(new Error('Only keys are compared.'));
  const source = { listBuckets: unused, openBucket: unused, isDown: () => Promise.resolve(false) };
  return async (name: string, key: MinioKey) => {
    let differs = false;
    const onDifference = (): void => void (differs = true);
    const report = new ImportReport({ onProblem: onDifference, onChange: onDifference });
    const run = createRun({ clock, source, target, report, options: DRY_RUN });
    const bucket = { name } as SourceBucket;
    const history = new VolumeHistory(name, key, () => undefined);
    await importKey(
      { run, bucket, checks: new PendingChecks(run, bucket) },
      { key: key.key, history, stored: new Map() },
    );
    return !differs && report.totals.unchanged === key.versions.length;
  };
}

/** dht verifies its checksums as it reads. @param onFailure - Receives a line of text for each key that fails. */
export function createReadBack(
  clock: Clock,
  target: Endpoint,
  onFailure: (text: string) => void,
): ReclaimDeps['isReadable'] {
  const scope = { clock, target, options: DRY_RUN };
  const readIfImported = async (bucket: string, key: string, versionId: string): Promise<void> => {
    const { version } = await readState(scope, { bucket, key, versionId });
    if (version === null || version.origin === 'client') return;
    await digestDownload(target.download({ path: `${bucket}/${key}`, query: { versionId } }));
  };
  return async (bucket, { key, versions }) => {
    try {
      for (const { versionId, isDeleteMarker } of versions)
        if (!isDeleteMarker) await retry(scope, () => readIfImported(bucket, key, versionId));
      return true;
    } catch (error) {
      if (!isReportable(error)) throw error;
      onFailure(`cannot read ${bucket}/${key}, so its files are kept: ${error.message}`);
      return false;
    }
  };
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
        ? `checking that MinIO's files are unchanged: ${keys} keys so far`
        : `${request.isDryRun ? 'reading back' : 'deleting'}: ${Math.min(keys, total)} of ${total} keys`,
    );
  };
}
