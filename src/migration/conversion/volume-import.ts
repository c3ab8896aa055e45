/** Runs the import from a MinIO volume, and sorts its problems into those that block and those that are logged. */
import type { Clock } from '../../common/ports/clock.ts';
import { listRemoteUploads } from '../../common/s3-client/listing.ts';
import { ignoreStatus, isResponse } from '../../common/s3-client/s3-error.ts';
import { finishBuckets, forEach, importAllObjects, prepareBuckets } from '../copy/bucket-import.ts';
import type { Endpoint } from '../copy/endpoint.ts';
import { createIamSender, importIam, reportBucketDenials } from '../copy/iam-upload.ts';
import { formatSubject, ImportReport, type ImportProblem, type ProblemKind } from '../copy/report.ts';
import { attemptStep, createRun, isTransient, retry, type ImportRun, type KeyResult } from '../copy/run.ts';
import { abortUpload } from '../copy/transfer.ts';
import type { MinioKey, MinioVolume } from '../sources/minio-volume/minio-volume.ts';
import { rejectConversion } from '../sources/minio-volume/volume-refusal.ts';
import {
  createVolumeSource,
  findVersionProblem,
  type ScannedBucket,
  type VolumeHistory,
} from '../sources/minio-volume/volume-source.ts';
import type { KeyDeletion } from './deletion/key-deletion.ts';
import type { Progress } from './progress.ts';
import { carryRules, isRuleSetting } from './rules/bucket-rules.ts';
import type { UncarriedEntry } from './uncarried-list.ts';
import type { VolumeScan } from './volume-scan.ts';

const STALE_ETAG = 'its file no longer matches its ETag, so it is converted as MinIO served it, with a new one';
const CONCURRENCY = 16;
/** Several drives take seconds to confirm a bucket setting, but do little meanwhile. */
const SETTINGS_CONCURRENCY = 64;
/** Without one of these, a bucket would protect its objects less than in MinIO, or lose its public access. */
const BLOCKING_SETTINGS = [
  'policy',
  'publicAccessBlock',
  'ownershipControls',
  'object-lock',
  'versioning',
  'encryption',
];
const EXPIRY = /^It expired at (\S+)\.$/;
const CLOCK_ADVICE = "It was valid when MinIO stopped; if this host's clock is ahead, correct it and start again";

export interface VolumeImportDeps {
  readonly clock: Clock;
  readonly volume: MinioVolume;
  readonly target: Endpoint;
  readonly progress: Progress;
  /** When MinIO last wrote to the volume, in Unix milliseconds. */
  readonly minioStoppedMs: number;
  readonly onUncarried: (entry: UncarriedEntry) => void;
  /** Receives what differs in dht, but does not block. */
  readonly onDifference: (text: string) => void;
}

export interface VolumeImportOptions {
  readonly scan: VolumeScan;
  readonly rootUser: string;
  /** Whether to delete the versions that dht has and the volume lacks. */
  readonly deletesOthers: boolean;
  /** Carries everything but the objects, which are only read and checked. */
  readonly checksOnly?: boolean;
  /** Set once any of MinIO's files may be gone. */
  readonly reclaim?: {
    readonly deletion: KeyDeletion;
    /** Returns what a key takes in dht. Null if no further key is to be deleted. */
    readonly measure: ((key: MinioKey) => number) | null;
  };
}

/**
 * Can be repeated, and then copies only what is missing.
 *
 * @throws DhtError if the cluster is full or unavailable, which says nothing about what can be carried.
 */
export async function importVolume(deps: VolumeImportDeps, options: VolumeImportOptions): Promise<void> {
  const { clock, volume, target, progress } = deps;
  const { scan, rootUser: sourceRootUser, deletesOthers, checksOnly = false, reclaim } = options;
  const verified = new WeakSet<KeyResult['history']>();
  const sorter = new ProblemSorter(deps);
  const report = new ImportReport({ onProblem: (...args) => sorter.add(...args) });
  const run = createRun({
    ...{ clock, target, report },
    source: createVolumeSource(
      hideJournal(volume, reclaim),
      scan.buckets,
      (bytes) => progress.add(0, bytes),
      checksOnly ? clock : null,
    ),
    options: {
      ...{ concurrency: CONCURRENCY, lifecycle: false, skipsFailedVersions: true, usesBatches: true },
      ...(deletesOthers && !reclaim ? { delete: true } : { ignoresDeletions: true }),
      ...(reclaim && { verifyData: true, keepsImported: true, waitsForSpace: true }),
    },
    wrapKey: (bucket, history, work) => {
      if (reclaim === undefined || reclaim.measure === null) return work();
      const { entry } = history as VolumeHistory;
      return reclaim.deletion.offer(bucket, entry, reclaim.measure(entry), () =>
        work().then(() => verified.has(history)),
      );
    },
    onKeyDone: async (result) => {
      const { entry, readBytes, hasStaleEtag } = result.history as VolumeHistory;
      if (hasStaleEtag) deps.onDifference(`${result.bucket}/${entry.key}: ${STALE_ETAG}`);
      const bytes = entry.versions.reduce((sum, { problem, size }) => sum + (problem === null ? size : 0), 0);
      progress.add(entry.versions.length, bytes - readBytes);
      if ((await sorter.finishKey(result)) && result.isComplete) verified.add(result.history);
    },
  });
  // Users come first, because bucket policies can name them.
  const iam = { zip: scan.identities.zip, send: createIamSender(run) };
  const hasUsers = await attemptStep(run, { setting: 'all users, keys and policies' }, () =>
    importIam(iam, { dryRun: false, sourceRootUser }, report),
  );
  sorter.settingKind = 'setting';
  const settingsRun = { ...run, options: { ...run.options, concurrency: SETTINGS_CONCURRENCY } };
  const buckets = await prepareBuckets(settingsRun);
  const names = new Set(buckets.map(({ name }) => name));
  const existing = scan.buckets.filter(({ name }) => names.has(name) && !run.newBuckets.has(name));
  await forEach(settingsRun, existing.values(), (bucket) => removeLateSettings(run, bucket));
  if (reclaim) await forEach(settingsRun, existing.values(), ({ name }) => abortLeftoverUploads(run, name));
  await importAllObjects({ ...run, options: { ...run.options, dryRun: checksOnly } }, buckets);
  sorter.finishDeletions();
  // No client sees the cluster before the operator has accepted its gaps, so no setting needs to wait for them.
  await carryRules(
    settingsRun,
    scan.buckets.filter(({ name }) => names.has(name)),
  );
  await finishBuckets(settingsRun, buckets, names);
  if (hasUsers) await reportBucketDenials(iam, { sourceRootUser, policies: run.denials }, report);
  for (const warning of report.warnings) deps.onDifference(warning);
}

/** Their parts take space that the plan does not have. All data is compared anyway, so they need not mark any. */
async function abortLeftoverUploads(run: ImportRun, bucket: string): Promise<void> {
  for await (const { key, id } of listRemoteUploads({ client: run.target, bucket, retry: (step) => retry(run, step) }))
    await abortUpload(run, `${bucket}/${key}`, id);
}

/** A deletion needs the files of each key, and has already dealt with the keys of its journal. */
function hideJournal(volume: MinioVolume, reclaim: VolumeImportOptions['reclaim']): MinioVolume {
  if (reclaim === undefined) return volume;
  const isJournaled = reclaim.deletion.createFilter();
  return {
    ...volume,
    async *walk(bucket) {
      for await (const key of volume.walk(bucket)) if (!isJournaled(bucket, key)) yield key;
    },
  };
}

/** An earlier run may have applied them, and they would reject, expire or encrypt what this one has yet to copy. */
async function removeLateSettings(run: ImportRun, { name, settings }: ScannedBucket): Promise<void> {
  const messages = [
    settings.policy && { path: name, query: { policy: '' } },
    settings.encryption && { path: name, query: { encryption: '' } },
    settings.lifecycle && { path: name, query: { lifecycle: '' } },
    settings.replication && { path: name, query: { replication: '' } },
    settings.quota && { path: `v1/buckets/${name}/quota` },
  ];
  for (const message of messages)
    if (message !== undefined) await retry(run, () => run.target.send('DELETE', message)).catch(ignoreStatus(404));
  const noRules = { path: name, query: { notification: '' }, body: Buffer.from('<NotificationConfiguration/>') };
  if (settings.notification) await retry(run, () => run.target.send('PUT', noRules));
}

/** dht rejects such a version, and the operator should not accept its loss if only the clock is wrong. */
function describeFutureTime(modifiedMs: number, clock: Clock): string {
  if (modifiedMs <= clock.wallNow()) return '';
  const time = new Date(modifiedMs).toISOString();
  return ` (its time, ${time}, is ahead of this host's clock; correct the clock or wait, and start again)`;
}

class ProblemSorter {
  /** The kind of a problem that names no bucket or object. */
  settingKind: 'identity' | 'setting' = 'identity';
  readonly #deps: VolumeImportDeps;
  /** The problems of the keys in flight, by bucket and key. */
  readonly #pending = new Map<string, ImportProblem[]>();

  constructor(deps: VolumeImportDeps) {
    this.#deps = deps;
  }

  add(problem: ImportProblem, kind: ProblemKind, cause?: unknown): void {
    const { bucket, key, setting, reason } = problem;
    // Only a 500 may be about this item. The others would turn an outage into a loss to accept.
    if (isResponse(cause, 507) || (isTransient(cause) && !isResponse(cause, 500)))
      rejectConversion(
        `${reason} (at ${formatSubject(problem)}). Resolve that, and start again to resume the conversion`,
      );
    // Only this host's clock says that such a key has expired. As `rejected`, it is tried again at the next start.
    if (Date.parse(EXPIRY.exec(reason)?.[1] ?? '') > this.#deps.minioStoppedMs)
      return this.#deps.onUncarried({ kind: 'rejected', ...problem, reason: `${reason} ${CLOCK_ADVICE}` });
    const isOptional =
      bucket !== undefined && setting !== undefined && !BLOCKING_SETTINGS.includes(setting) && !isRuleSetting(setting);
    if (kind === 'difference' || isOptional) return this.#deps.onDifference(`${formatSubject(problem)}: ${reason}`);
    if (key === undefined)
      return this.#deps.onUncarried({ kind: setting === undefined ? 'rejected' : this.settingKind, ...problem });
    const name = `${bucket ?? ''}/${key}`;
    const problems = this.#pending.get(name) ?? [];
    this.#pending.set(name, problems);
    problems.push(problem);
  }

  /**
   * Asks the volume why a version has failed, because the import stops at the first of several possible reasons.
   * Returns whether the key has no problem.
   */
  async finishKey({ bucket, history }: KeyResult): Promise<boolean> {
    const { key, versions, problem: keyProblem } = (history as VolumeHistory).entry;
    const problems = this.#pending.get(`${bucket}/${key}`);
    if (problems === undefined) return true;
    this.#pending.delete(`${bucket}/${key}`);
    const byId = new Map(versions.map((version) => [version.versionId, version]));
    const failedIds = new Set(problems.map(({ versionId }) => versionId));
    const replacement = versions.find(({ versionId }) => !failedIds.has(versionId));
    for (const problem of problems) {
      const version = byId.get(problem.versionId ?? '');
      const cause = version === undefined ? keyProblem : await findVersionProblem(version);
      const isReplaced = version !== undefined && version === versions[0] && replacement !== undefined;
      this.#deps.onUncarried({
        kind: 'rejected',
        ...problem,
        reason: problem.reason + describeFutureTime(version?.modifiedMs ?? 0, this.#deps.clock),
        ...cause,
        ...(isReplaced && { hidesOlderVersion: true }),
      });
    }
    return false;
  }

  /** What is left concerns versions that only dht has, and refuses to delete. */
  finishDeletions(): void {
    for (const problem of [...this.#pending.values()].flat()) this.#deps.onUncarried({ kind: 'rejected', ...problem });
    this.#pending.clear();
  }
}
