/** Deletes what MinIO's files duplicate after a conversion. Source: docs/internals/conversion.md. */
import { hash } from 'node:crypto';
import { pMapIterable } from 'p-map';
import type { ReadOnlyFiles } from '../../../common/ports/read-only-files.ts';
import type { KeptReason, MinioFilesReport, ServingCluster } from '../../minio-files.ts';
import type { MinioKey, MinioVolume } from '../../sources/minio-volume/minio-volume.ts';
import { rejectConversion } from '../../sources/minio-volume/volume-refusal.ts';
import { findClusterRefusal, hasMinioRun, listChanges } from '../conversion-rules.ts';
import type { ConversionState } from '../conversion-state.ts';
import { compareBuckets } from '../fingerprint.ts';
import type { UncarriedEntry } from '../uncarried-list.ts';
import { createJournalFilter, scanVolume } from '../volume-scan.ts';
import { KeyDeletion, type KeyDeletionDeps } from './key-deletion.ts';
import { countRemainingFiles, isRemovingSystem, markSystemRemoval, removeSystemFiles } from './system-removal.ts';

const MAX_EXAMPLES = 10;
const READ_CONCURRENCY = 8;

export interface ReclaimDeps extends Omit<KeyDeletionDeps, 'volume'> {
  readonly cluster: ServingCluster;
  readonly files: ReadOnlyFiles;
  /** The directories of the host, apart from those in `unavailable`. */
  readonly drives: readonly string[];
  readonly unavailable: readonly string[];
  readonly openVolume: () => Promise<MinioVolume>;
  readonly readTraces: () => Promise<readonly string[]>;
  /** Yields the list that the state describes, or rejects. */
  readonly readUncarried: () => AsyncIterable<UncarriedEntry> | Iterable<UncarriedEntry>;
  /** Whether dht has every version of the key now, with its tags and lock. */
  readonly isStored: (bucket: string, key: MinioKey) => Promise<boolean>;
  /** Whether dht returns the data of every version of the key that it still has. */
  readonly isReadable: (bucket: string, key: MinioKey) => Promise<boolean>;
  readonly onProgress: (step: 'checking' | 'deleting', keys: number) => void;
}

/** @throws DhtError DHT_ERR_MINIO_VOLUME if it is not safe. Can be interrupted and repeated. */
export async function reclaim(deps: ReclaimDeps, state: ConversionState, isDryRun: boolean): Promise<MinioFilesReport> {
  if (state.phase !== 'converted') rejectConversion('the conversion is not complete');
  // A salvage can change the ID, and `mayLackKeys` covers it.
  const refusal = deps.cluster.isSalvaged ? null : findClusterRefusal(state, deps.cluster.id);
  if (refusal !== null) rejectConversion(refusal);
  const traces = await deps.readTraces();
  if (hasMinioRun(state, traces))
    rejectConversion('MinIO has used this volume since the server checked it. Stop MinIO, and try again');
  const nothing = { isDryRun, deleted: { keys: 0, bytes: 0 }, kept: [] };
  if (isRemovingSystem(state)) {
    if (!isDryRun) await removeSystemFiles(deps, state);
    return { ...nothing, system: 'deleted', systemReasons: [] };
  }
  if (traces.length === 0) return { ...nothing, system: 'absent', systemReasons: [] };
  const volume = await deps.openVolume();
  await requireUnchanged(deps, volume, state);
  const uncarried = await indexUncarried(deps.readUncarried());
  const deletion = isDryRun ? null : await KeyDeletion.open({ ...deps, volume }, state);
  const tally = await visitKeys({ deps, volume, uncarried, deletion }, deletion?.state ?? state);
  const latest = (await deletion?.finish()) ?? state;
  const stuck = deletion === null ? [] : (latest.deletion?.journal ?? []);
  for (const { bucket, key } of stuck) tally.keep('undeletable', `${bucket}/${key}`, []);
  const systemReasons = await listSystemReasons(deps, { volume, state: latest, uncarried, tally });
  if (mayLackKeys(deps, state))
    systemReasons.push('the cluster was salvaged or is unknown, and may lack users or settings');
  const failure = deletion?.failure ?? null;
  if (failure !== null) systemReasons.push(`a deletion failed: ${failure}`);
  const system = systemReasons.length === 0 ? 'deleted' : 'kept';
  const report = { deleted: deletion?.freed ?? tally.deletable, kept: tally.listKept(), system } as const;
  if (!isDryRun) await finish(deps, latest, report);
  return { isDryRun, ...report, systemReasons };
}

async function finish(
  deps: ReclaimDeps,
  state: ConversionState,
  { system, kept }: Pick<MinioFilesReport, 'system' | 'kept'>,
): Promise<void> {
  if (system === 'deleted') {
    await deps.requireSafety();
    await removeSystemFiles(deps, markSystemRemoval(state));
  } else if (!kept.some(({ reason }) => reason === 'unreadable')) await deps.saveState(markKept(state));
}

/** Returns the state after a complete deletion, for which the status no longer advises another. */
export function markKept(state: ConversionState): ConversionState {
  return { ...state, keptBytes: (state.deletion?.journal.length ?? 0) > 0 ? 0 : state.minioBytes };
}

/** Whether a version can be missing although no client has deleted it. A salvage cannot name all that it has lost. */
function mayLackKeys({ cluster }: ReclaimDeps, { clusterId }: ConversionState): boolean {
  return cluster.isSalvaged || clusterId === null;
}

/** Identities change only if MinIO runs, and reading them may need its key, so they are not compared. */
async function requireUnchanged(deps: ReclaimDeps, volume: MinioVolume, state: ConversionState): Promise<void> {
  let count = 0;
  const visit = (): void => deps.onProgress('checking', ++count);
  const { buckets } = (await scanVolume(volume, undefined, visit, state)).fingerprint;
  const found = { ...state.fingerprint, buckets };
  if (compareBuckets(state.fingerprint, found).length > 0)
    rejectConversion(
      `MinIO's files differ from what was converted (${listChanges(state.fingerprint, found)}). Mount any missing ` +
        'drive, and restart the server, which says how to continue',
    );
}

export interface UncarriedIndex {
  readonly has: (bucket: string, key: string) => boolean;
  /** The entries that are not objects. */
  readonly otherCount: number;
}

/** Holds only a short hash of each name. A collision keeps one key too many. */
export async function indexUncarried(entries: ReturnType<ReclaimDeps['readUncarried']>): Promise<UncarriedIndex> {
  const toHash = (name: string): number => hash('sha256', name, 'buffer').readUIntBE(0, 6);
  const names = new Set<number>();
  let otherCount = 0;
  for await (const { bucket, key, setting } of entries) {
    if (key === undefined) otherCount++;
    if (bucket !== undefined && setting === undefined)
      names.add(toHash(key === undefined ? bucket : `${bucket}/${key}`));
  }
  return { has: (bucket, key) => names.has(toHash(bucket)) || names.has(toHash(`${bucket}/${key}`)), otherCount };
}

class Tally {
  readonly deletable = { keys: 0, bytes: 0 };
  /** The files of keys that will be on the drives at the end of this run. */
  namedFiles = 0;
  readonly #kept = new Map<KeptReason, { keys: number; bytes: number; examples: string[] }>();

  keep(reason: KeptReason, name: string, files: MinioKey['files']): void {
    const group = this.#kept.get(reason) ?? { keys: 0, bytes: 0, examples: [] };
    this.#kept.set(reason, group);
    if (group.examples.length < MAX_EXAMPLES) group.examples.push(name);
    this.count(group, files);
  }

  count(total: { keys: number; bytes: number }, files: MinioKey['files']): void {
    total.keys++;
    for (const { partFiles, allocatedBytes } of files) {
      total.bytes += allocatedBytes;
      this.namedFiles += partFiles.length + 1;
    }
  }

  listKept(): MinioFilesReport['kept'] {
    return [...this.#kept].map(([reason, group]) => ({ reason, ...group }));
  }
}

interface Pass {
  readonly deps: ReclaimDeps;
  readonly volume: MinioVolume;
  readonly uncarried: UncarriedIndex;
  /** Null in a dry run. */
  readonly deletion: KeyDeletion | null;
}

async function visitKeys(pass: Pass, state: ConversionState): Promise<Tally> {
  const { deps, volume, deletion } = pass;
  const tally = new Tally();
  const isJournaled = createJournalFilter(state);
  let count = 0;
  for (const { name: bucket } of state.fingerprint.buckets) {
    const check = async (key: MinioKey): Promise<readonly [MinioKey, KeptReason | null]> => [
      key,
      isJournaled(bucket, key) ? null : await findReasonToKeep(pass, state, bucket, key),
    ];
    const keys = volume.walk(bucket, { includesLeftovers: true });
    for await (const [key, reason] of pMapIterable(keys, check, { concurrency: READ_CONCURRENCY })) {
      deps.onProgress('deleting', ++count);
      if (reason !== null) tally.keep(reason, `${bucket}/${key.key}`, key.files);
      else if (deletion === null) tally.count(tally.deletable, key.files);
      else if (!isJournaled(bucket, key)) await deletion.offer(bucket, key, 0, () => Promise.resolve(true));
    }
  }
  return tally;
}

async function findReasonToKeep(
  { deps, uncarried }: Pass,
  state: ConversionState,
  bucket: string,
  key: MinioKey,
): Promise<KeptReason | null> {
  if (key.problem !== null || uncarried.has(bucket, key.key)) return 'not-converted';
  if (key.versions.length === 0) return 'leftover';
  // After a divergence, the fingerprint describes what the operator has ignored, and not what was converted.
  if ((state.hasDiverged || mayLackKeys(deps, state)) && !(await deps.isStored(bucket, key))) return 'changed';
  return (await deps.isReadable(bucket, key)) ? null : 'unreadable';
}

export interface SystemFacts {
  readonly volume: Pick<MinioVolume, 'drives'>;
  readonly state: ConversionState;
  readonly uncarried: UncarriedIndex;
  /** Without it, all remaining files count alike. */
  readonly tally?: Tally;
}

/** Returns why .minio.sys must stay. */
export async function listSystemReasons(
  { files, drives, unavailable }: Pick<ReclaimDeps, 'files' | 'drives' | 'unavailable'>,
  { volume, state, uncarried, tally }: SystemFacts,
): Promise<string[]> {
  const reasons = unavailable.map((drive) => `${drive} is not available`);
  for (const drive of drives.filter((root) => !volume.drives.includes(root)))
    if ((await files.stat(drive, '.minio.sys').catch(() => true)) !== null) reasons.push(`${drive} is not readable`);
  if (uncarried.otherCount > 0)
    reasons.push(`buckets, settings or identities were not converted (${uncarried.otherCount})`);
  if (state.hasDiverged) reasons.push("MinIO's later changes were ignored, and may include users or settings");
  if ((tally?.listKept().length ?? 0) > 0) reasons.push('the files of some keys are kept');
  const { count, example } = await countRemainingFiles(files, drives);
  const others = count - (tally?.namedFiles ?? 0);
  const kind = tally === undefined ? 'files' : 'files that no verified xl.meta names';
  if (others > 0) reasons.push(`${kind} are kept (${others}, such as ${example ?? ''})`);
  return reasons;
}
