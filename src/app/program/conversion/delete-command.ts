/** Connects `dht minio-files delete` to the drives of this host. */
import type { Endpoint } from '../../../cli/commands/import/endpoint.ts';
import { importKey } from '../../../cli/commands/import/key-import.ts';
import { PendingChecks } from '../../../cli/commands/import/pending-checks.ts';
import { ImportReport } from '../../../cli/commands/import/report.ts';
import { createRun } from '../../../cli/commands/import/run.ts';
import type { SourceBucket } from '../../../cli/commands/import/source.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { MinioFilesReport, MinioFilesRequest } from '../../../common/ports/minio-files.ts';
import type { MinioKey } from '../../../compat/minio/volume/minio-volume.ts';
import { rejectConversion } from './conversion-error.ts';
import { selectState } from './conversion-state.ts';
import { requireStoppedMinio } from './deletion-guard.ts';
import { MinioDrives } from './minio-host.ts';
import { reclaim, type ReclaimDeps } from './reclaim.ts';
import { readRecordedList } from './uncarried-list.ts';
import { VolumeHistory } from './volume-source.ts';

const PROGRESS_INTERVAL_MS = 2_000;
const LOCK_ATTEMPTS = 3;

/** @throws DhtError, which says how to continue. */
export async function deleteMinioFiles(request: MinioFilesRequest<Endpoint>): Promise<MinioFilesReport> {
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
      isStored: createComparison(host.clock, request.connect),
      onProgress: createProgress(host, request),
    };
    return await reclaim(deps, state, isDryRun);
  } finally {
    await lock?.release();
  }
}

/** A key is stored if a dry run of its import has nothing to do. */
export function createComparison(clock: Clock, connect: () => Promise<Endpoint>): ReclaimDeps['isStored'] {
  let target: Endpoint | undefined;
  const unused = (): Promise<never> => Promise.reject(new Error('Only keys are compared.'));
  const source = { listBuckets: unused, openBucket: unused, isDown: () => Promise.resolve(false) };
  const options = { concurrency: 1, lifecycle: false, dryRun: true };
  return async (name: string, key: MinioKey) => {
    target ??= await connect();
    let differs = false;
    const onDifference = (): void => void (differs = true);
    const report = new ImportReport({ onProblem: onDifference, onChange: onDifference });
    const run = createRun({ clock, source, target, report, options });
    const bucket = { name } as SourceBucket;
    const history = new VolumeHistory(name, key, () => undefined);
    await importKey(
      { run, bucket, checks: new PendingChecks(run, bucket) },
      { key: key.key, history, stored: new Map() },
    );
    return !differs && report.totals.unchanged === key.versions.length;
  };
}

function createProgress({ clock }: MinioDrives, request: MinioFilesRequest<Endpoint>): ReclaimDeps['onProgress'] {
  let printedMs = -Infinity;
  let total = 0;
  return (step, keys) => {
    if (step === 'checking') total = keys;
    if (clock.monotonicNow() - printedMs < PROGRESS_INTERVAL_MS) return;
    printedMs = clock.monotonicNow();
    request.onProgress(
      step === 'checking'
        ? `checking that MinIO's files are unchanged: ${keys} keys so far`
        : `${request.isDryRun ? 'counting' : 'deleting'}: ${Math.min(keys, total)} of ${total} keys`,
    );
  };
}
