/** Runs the import of a conversion on a scratch cluster: all identities and settings, and a sample of the objects. */
import { getCodeWidth } from '../../../common/domain/bodies/erasure-code.ts';
import type { Endpoint } from '../../copy/endpoint.ts';
import type { MinioKey } from '../../sources/minio-volume/minio-volume.ts';
import { readLastActivity } from '../deletion/deletion-guard.ts';
import type { MinioHost } from '../minio-host.ts';
import type { Survey } from '../preflight/survey.ts';
import { withPrivateCluster } from '../private-cluster.ts';
import type { UncarriedEntry } from '../uncarried-list.ts';
import { VolumeImport, type VolumeImportDeps } from '../volume-import.ts';
import type { CopySample } from './copy-sample.ts';
import { withScratchSetup } from './scratch-cluster.ts';

const MAX_SCRATCH_BYTES = 2 ** 30;
/** The rest is for the reserve, the ballast and the log's overhead. */
const SCRATCH_FRACTION = 1 / 3;
const SAMPLE_BUCKET = 'dht-dry-run-sample';

export interface Rehearsal {
  /** What the import has found, which concerns no object. */
  readonly entries: readonly UncarriedEntry[];
  readonly differences: readonly string[];
  /** Those that dht accepts. */
  readonly bucketNames: ReadonlySet<string>;
  /** The time to start the cluster. */
  readonly startMs: number;
  /** The time to start it, import the identities and settings, and stop it. */
  readonly setupMs: number;
  /** The estimate for all objects, which includes reading them first if MinIO's files are to be deleted. */
  readonly copyMs: number;
}

/** @param interrupted - Rejects if the rehearsal must end. The scratch directory is then deleted too. */
export function rehearse(
  host: MinioHost,
  survey: Survey,
  sample: CopySample,
  interrupted: Promise<never>,
): Promise<Rehearsal> {
  const { clock, progress } = host;
  const { volume, rootUser, demand, plan } = survey;
  const result = { entries: [] as UncarriedEntry[], differences: [] as string[], bucketNames: new Set<string>() };
  const times = { startMs: 0, samplingMs: 0, copyMs: 0 };
  return withScratchSetup(host.setup, async (setup, freeBytes) => {
    const beganMs = clock.monotonicNow();
    const run = async (target: Endpoint): Promise<void> => {
      times.startMs = clock.monotonicNow() - beganMs;
      const deps: VolumeImportDeps = {
        ...{ clock, target, progress, isSingleNode: setup.options.volumes.length === 1 },
        volume: { ...volume, walk: async function* () {} },
        minioStoppedMs: await readLastActivity(volume.drives),
        onDifference: (text) => result.differences.push(text),
        onUncarried: (entry) => result.entries.push(entry),
      };
      const volumeImport = new VolumeImport(deps, { scan: survey, rootUser });
      await volumeImport.importIdentities();
      await volumeImport.importSettings();
      await volumeImport.importObjects();
      result.bucketNames = new Set(volumeImport.bucketNames);
      progress.begin('sampling');
      const samplingBeganMs = clock.monotonicNow();
      const expansion = getCodeWidth(demand.code) / demand.code.dataShards;
      const budgetBytes = Math.min(MAX_SCRATCH_BYTES, SCRATCH_FRACTION * freeBytes) / expansion;
      for (const checksOnly of plan === null ? [false] : [true, false]) {
        const copy = await openSampleImport(deps, survey, checksOnly);
        times.copyMs += await sample.estimate({ clock, volume, budgetBytes, copy });
      }
      times.samplingMs = clock.monotonicNow() - samplingBeganMs;
    };
    progress.begin('settings');
    const write = (target: Endpoint): Promise<void> => Promise.race([run(target), interrupted]);
    await withPrivateCluster(setup, host, { prepare: () => Promise.resolve(), write });
    const { startMs, samplingMs, copyMs } = times;
    return { ...result, startMs, copyMs, setupMs: clock.monotonicNow() - beganMs - samplingMs };
  });
}

/** Returns `SampleRun.copy`. A key that MinIO has changed meanwhile fails, which is ignored. */
async function openSampleImport(
  deps: VolumeImportDeps,
  { buckets, identities }: Survey,
  checksOnly: boolean,
): Promise<(keys: readonly MinioKey[]) => Promise<number>> {
  const { clock, volume } = deps;
  let round: readonly MinioKey[] = [];
  let [serial, endedMs] = [0, 0];
  const bucket = {
    ...{ name: `${SAMPLE_BUCKET}-${Number(checksOnly)}`, createdMs: null, settings: {}, problem: null },
    hasVersionIds: buckets.some(({ hasVersionIds }) => hasVersionIds),
    hasLocks: buckets.some(({ hasLocks }) => hasLocks),
  };
  const add = (versions: number, bytes: number): void => {
    deps.progress.add(versions, bytes);
    endedMs = clock.monotonicNow();
  };
  async function* walk(): AsyncGenerator<MinioKey> {
    for (const key of round) yield { ...key, key: String(serial++).padStart(40, '0') };
  }
  const ignore = (): void => undefined;
  const volumeImport = new VolumeImport(
    { ...deps, volume: { ...volume, walk }, progress: { add }, onDifference: ignore, onUncarried: ignore },
    { scan: { buckets: [bucket], identities }, rootUser: '', checksOnly },
  );
  await volumeImport.importSettings();
  return async (keys) => {
    round = keys;
    const beganMs = (endedMs = clock.monotonicNow());
    await volumeImport.importObjects();
    return endedMs - beganMs;
  };
}
