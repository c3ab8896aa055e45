/** Reads all that MinIO's metadata says about a conversion. Writes nothing. */
import type { MinioKey, MinioVolume } from '../../sources/minio-volume/minio-volume.ts';
import type { Checkpoint, ConversionState } from '../conversion-state.ts';
import { findNestedVolume } from '../deletion/nested-volume.ts';
import type { MinioHost } from '../minio-host.ts';
import { DELETE_COMMAND } from '../state-files.ts';
import type { UncarriedEntry } from '../uncarried-list.ts';
import type { VolumeScan } from '../volume-scan.ts';
import { Demand } from './capacity-check.ts';
import { checkKey } from './key-check.ts';
import { getInitialCode, measureDrives, type SpaceNeeds } from './preflight.ts';
import { SpacePlan } from './space-plan.ts';

/** With more, the volume is read again for them. */
const MAX_KEPT_ENTRIES = 20_000;

export interface Survey extends VolumeScan, SpaceNeeds {
  /** What cannot be carried, apart from objects and what the import finds. */
  readonly findings: readonly UncarriedEntry[];
  /** What differs in dht without blocking, apart from what the import finds. */
  readonly differences: readonly string[];
  /** The volume does not name it, and its service accounts are carried only if this is right. */
  readonly rootUser: string;
  /** The directory of another MinIO's volume within a bucket. Null unless files are to be deleted. */
  readonly nestedVolume: string | null;
  /** Yields the versions of these buckets that `checkKey` has found fault with. */
  readonly listFailedVersions: (buckets: ReadonlySet<string>) => AsyncIterable<UncarriedEntry>;
}

export interface SurveyOptions {
  readonly onKey?: (key: MinioKey, bucket: string) => void;
  /** Only their failed keys are read. `demand`, `plan` and `minioBytes` omit their keys. */
  readonly checkpoints?: readonly Checkpoint[];
}

export async function surveyVolume(
  host: MinioHost,
  volume: MinioVolume,
  previous: ConversionState | null,
  { onKey, checkpoints = [] }: SurveyOptions = {},
): Promise<Survey> {
  const { setup, progress, clock, log } = host;
  const deletes = setup.settings.minioFiles !== 'keep' && volume.format !== 'fs';
  if (!deletes && setup.settings.minioFiles !== 'keep')
    log.warn("DHT_MINIO_FILES has no effect on MinIO's file system mode", {
      advice: `run "${DELETE_COMMAND}" after the conversion`,
    });
  const plan = deletes ? new SpacePlan(getInitialCode(setup), await measureDrives(setup)) : null;
  const demand = new Demand(getInitialCode(setup));
  const kept: UncarriedEntry[] = [];
  for (const detail of volume.warnings) log.warn("MinIO's volume is incomplete", { detail });
  progress.begin('scanning');
  const check = async (bucket: string, key: MinioKey | null): Promise<void> => {
    const failures = key === null ? [] : await checkKey(bucket, key, clock);
    for (const failure of failures) if (kept.length < MAX_KEPT_ENTRIES) kept.push(failure);
  };
  for (const { bucket, failedKeys } of checkpoints)
    for (const key of failedKeys) await check(bucket, await volume.readKey(bucket, key));
  const { files } = host.createDeletionDeps();
  let nestedVolume = null as string | null;
  const visit = async (entry: MinioKey, bucket: string): Promise<void> => {
    const { versions } = entry;
    plan?.addKey(entry);
    if (deletes) nestedVolume ??= await findNestedVolume(files, bucket, entry);
    const readable = versions.filter(({ problem }) => problem === null);
    demand.addKey(readable.map(({ parts }) => parts.map(({ size }) => size)));
    await check(bucket, entry);
    onKey?.(entry, bucket);
    progress.add(versions.length, 0);
  };
  const scan = await host.scan(volume, previous, visit, checkpoints);
  async function* listFailedVersions(buckets: ReadonlySet<string>): AsyncGenerator<UncarriedEntry> {
    if (kept.length < MAX_KEPT_ENTRIES) return yield* kept.filter(({ bucket = '' }) => buckets.has(bucket));
    for (const bucket of buckets)
      for await (const key of volume.walk(bucket)) yield* await checkKey(bucket, key, clock);
  }
  const rootUser = (await host.deps.readRootUser()) ?? '';
  return {
    ...scan,
    ...(await readFindings(host, volume, scan)),
    volume,
    demand,
    plan,
    rootUser,
    nestedVolume,
    listFailedVersions,
  };
}

async function readFindings(
  { setup, kmsKey }: MinioHost,
  volume: MinioVolume,
  scan: VolumeScan,
): Promise<Pick<Survey, 'findings' | 'differences'>> {
  const { settings, problem } = await volume.readConfiguration(setup.environment, kmsKey);
  const findings: UncarriedEntry[] = [
    ...[...volume.problems, ...scan.identities.problems].map(({ name, ...rest }) => ({ ...rest, setting: name })),
    ...scan.buckets.flatMap(({ name, problem }) => (problem ? { ...problem, bucket: name, setting: 'settings' } : [])),
    ...(problem === null ? [] : [{ ...problem, setting: 'mc admin config' }]),
  ];
  const differences: string[] = [];
  for (const { name, isProtection } of settings) {
    const setting = `mc admin config ${name}`;
    if (isProtection)
      findings.push({ kind: 'setting', setting, reason: 'it has no effect in dht, so its protection would end' });
    else differences.push(`${setting}: stored settings have no effect in dht`);
  }
  const uploads = await volume.countIncompleteUploads();
  if (uploads > 0) differences.push(`incomplete multipart uploads are not converted (${uploads})`);
  return { findings, differences };
}
