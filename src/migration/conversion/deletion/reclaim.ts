/** Deletes what MinIO's files duplicate after a conversion. Source: docs/internals/conversion.md. */
import { hash } from 'node:crypto';
import { pMapIterable } from 'p-map';
import type { ReadOnlyFiles } from '../../../common/ports/read-only-files.ts';
import type { KeptReason, MinioFilesReport, ServingCluster } from '../../minio-files.ts';
import type { MinioKey, MinioRemains } from '../../sources/minio-volume/minio-volume.ts';
import { rejectConversion } from '../../sources/minio-volume/volume-refusal.ts';
import { MINIO_DIRECTORY } from '../../../compat/minio/server/server-volume.ts';
import { findClusterRefusal } from '../conversion-rules.ts';
import type { ConversionState } from '../conversion-state.ts';
import { addToSum, EMPTY_SUM } from '../fingerprint.ts';
import { getConvertedUntil } from '../run-evidence.ts';
import type { UncarriedEntry } from '../uncarried-list.ts';
import { createJournalFilter, toFingerprintItem } from '../volume-scan.ts';
import { KeyDeletion, type KeyDeletionDeps } from './key-deletion.ts';
import { checkNoNestedVolume, findNestedVolume } from './nested-volume.ts';
import { countRemainingFiles, markSystemRemoval, removeSystemFiles } from './system-removal.ts';

const MAX_EXAMPLES = 10;
const READ_CONCURRENCY = 8;

/**
 * - `stored`: dht has every version with its metadata, and has returned its data.
 * - `superseded`: the same, except for versions that are missing or were changed, possibly by a client.
 * - `different`: dht has imported something else in the place of a version.
 * - `unreadable`: a request has failed.
 */
export type KeyComparison = 'stored' | 'superseded' | 'different' | 'unreadable';

export interface ReclaimDeps extends KeyDeletionDeps {
  readonly cluster: ServingCluster;
  readonly files: ReadOnlyFiles;
  /** The directories of the host that work. */
  readonly drives: readonly string[];
  readonly volume: MinioRemains;
  /** Yields the list that the state describes, or rejects. */
  readonly readUncarried: () => AsyncIterable<UncarriedEntry> | Iterable<UncarriedEntry>;
  readonly compare: (bucket: string, key: MinioKey) => Promise<KeyComparison>;
  /** Whether the file at `path` below the directory `root` was neither written nor moved there after that time. */
  readonly isUntouchedSince: (root: string, path: string, sinceMs: number) => Promise<boolean>;
  readonly onProgress: (step: 'checking' | 'deleting', keys: number) => void;
}

/** @throws DhtError DHT_ERR_MINIO_VOLUME if it is not safe. Can be interrupted and repeated. */
export async function reclaim(deps: ReclaimDeps, state: ConversionState, isDryRun: boolean): Promise<MinioFilesReport> {
  if (state.phase !== 'converted') rejectConversion('the conversion is not complete');
  // A salvage can change the ID, and `mayLackKeys` covers it.
  const refusal = deps.cluster.isSalvaged ? null : findClusterRefusal(state, deps.cluster.id);
  if (refusal !== null) rejectConversion(refusal);
  const uncarried = await indexUncarried(deps.readUncarried()).catch(() => null);
  // A plain file's digest covers only its size and time, which some programs keep when they edit it.
  const reverify = async (bucket: string, key: MinioKey): Promise<boolean> =>
    state.fingerprint.format !== 'fs' || (key.problem === null && (await deps.compare(bucket, key)) === 'stored');
  const deletion = isDryRun ? null : await KeyDeletion.open({ ...deps, reverify }, state);
  const tally = await visitKeys({ deps, state: deletion?.state ?? state, uncarried, deletion });
  const latest = (await deletion?.finish()) ?? state;
  const stuck = deletion === null ? [] : (latest.deletion?.journal ?? []);
  for (const { bucket, key } of stuck)
    tally.keep('undeletable', `${bucket}/${key}`, (await deps.volume.readKey(bucket, key))?.files ?? []);
  const reasons = await listSystemReasons(deps, { state: latest, uncarried, tally });
  if (mayLackKeys(deps, state)) reasons.push('the cluster was salvaged or is unknown, and may lack users or settings');
  const failure = deletion?.failure ?? null;
  if (failure !== null) reasons.push(`a deletion failed: ${failure}`);
  const system = (await hasSystemFiles(deps)) ? (reasons.length === 0 ? 'deleted' : 'kept') : 'absent';
  const kept = tally.listKept();
  if (!isDryRun) await finish(deps, latest, kept, reasons.length === 0);
  const deleted = deletion?.freed ?? tally.deletable;
  return { isDryRun, deleted, kept, system, systemReasons: system === 'kept' ? reasons : [] };
}

async function hasSystemFiles({ files, drives }: ReclaimDeps): Promise<boolean> {
  const found = await Promise.all(drives.map((drive) => files.stat(drive, MINIO_DIRECTORY).catch(() => true)));
  return found.some((status) => status !== null);
}

async function finish(
  deps: ReclaimDeps,
  state: ConversionState,
  kept: MinioFilesReport['kept'],
  removesSystem: boolean,
): Promise<void> {
  if (removesSystem) {
    await deps.requireSafety();
    await removeSystemFiles(deps, markSystemRemoval(state));
  } else if (!kept.some(({ reason }) => reason === 'unreadable'))
    await deps.saveState(markKept({ ...state, minioBytes: kept.reduce((sum, { bytes }) => sum + bytes, 0) }));
}

/** Returns the state after a complete deletion, for which the status no longer advises another. */
export function markKept(state: ConversionState): ConversionState {
  return { ...state, keptBytes: (state.deletion?.journal.length ?? 0) > 0 ? 0 : state.minioBytes };
}

/** Whether a version can be missing although no client has deleted it. A salvage cannot name all that it has lost. */
function mayLackKeys({ cluster }: ReclaimDeps, { clusterId }: ConversionState): boolean {
  return cluster.isSalvaged || clusterId === null;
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
    for (const { partFiles, metadataFile, allocatedBytes } of files) {
      total.bytes += allocatedBytes;
      this.namedFiles += partFiles.length + (metadataFile === null ? 0 : 1);
    }
  }

  listKept(): MinioFilesReport['kept'] {
    return [...this.#kept].map(([reason, group]) => ({ reason, ...group }));
  }
}

interface Pass {
  readonly deps: ReclaimDeps;
  readonly state: ConversionState;
  /** Null if the list is lost. */
  readonly uncarried: UncarriedIndex | null;
  /** Null in a dry run. */
  readonly deletion: KeyDeletion | null;
}

interface BucketSurvey {
  readonly name: string;
  /** Whether its keys are exactly those that the conversion has read. */
  readonly isAsConverted: boolean;
  /** The most drives that have one of its keys. */
  readonly maxCopies: number;
}

async function surveyBuckets({ deps, state }: Pass): Promise<readonly BucketSurvey[]> {
  const isJournaled = createJournalFilter(state);
  const surveys: BucketSurvey[] = [];
  let count = 0;
  for (const { name, keys } of state.fingerprint.buckets) {
    let [sum, maxCopies] = [EMPTY_SUM, 0];
    for await (const key of deps.volume.walk(name)) {
      deps.onProgress('checking', ++count);
      checkNoNestedVolume(await findNestedVolume(deps.files, name, key));
      if (!isJournaled(name, key)) sum = addToSum(sum, toFingerprintItem(key));
      maxCopies = Math.max(maxCopies, key.files.length);
    }
    // After a divergence, the fingerprint describes what was ignored, and not what was converted.
    surveys.push({ name, isAsConverted: sum === keys && !state.hasDiverged, maxCopies });
  }
  return surveys;
}

async function visitKeys(pass: Pass): Promise<Tally> {
  const { deps, state, deletion } = pass;
  const tally = new Tally();
  const isJournaled = createJournalFilter(state);
  let count = 0;
  for (const survey of await surveyBuckets(pass)) {
    const bucket = survey.name;
    const check = async (key: MinioKey): Promise<readonly [MinioKey, KeptReason | null]> => [
      key,
      isJournaled(bucket, key) && key.problem === null ? null : await findReasonToKeep(pass, survey, key),
    ];
    const keys = deps.volume.walk(bucket, { includesLeftovers: true });
    for await (const [key, reason] of pMapIterable(keys, check, { concurrency: READ_CONCURRENCY })) {
      deps.onProgress('deleting', ++count);
      if (reason === null && key.files.length === 0) continue;
      if (reason !== null) tally.keep(reason, `${bucket}/${key.key}`, key.files);
      else if (deletion === null) tally.count(tally.deletable, key.files);
      else if (!isJournaled(bucket, key)) await deletion.offer(bucket, key, 0, () => Promise.resolve(true));
    }
  }
  return tally;
}

async function findReasonToKeep(pass: Pass, bucket: BucketSurvey, key: MinioKey): Promise<KeptReason | null> {
  if (pass.uncarried?.has(bucket.name, key.key) === true) return 'not-converted';
  if (key.versions.length === 0) return 'damaged';
  if (key.isForeign === true) return 'foreign';
  const comparison = await pass.deps.compare(bucket.name, key);
  if (comparison === 'unreadable') return 'unreadable';
  if (comparison === 'stored' || (comparison === 'superseded' && (await wasConverted(pass, bucket, key)))) return null;
  return 'unverified';
}

/** dht keeps no record of deletions, so a missing version counts as deleted only if dht has certainly had it. */
async function wasConverted({ deps, state, uncarried }: Pass, bucket: BucketSurvey, key: MinioKey): Promise<boolean> {
  if (uncarried === null || mayLackKeys(deps, state)) return false;
  if (bucket.isAsConverted) return true;
  // The conversion skips a key that is on a minority of the drives, as MinIO does.
  if (key.files.length <= bucket.maxCopies / 2) return false;
  const untilMs = getConvertedUntil(state);
  if (key.versions.some(({ modifiedMs }) => modifiedMs > untilMs)) return false;
  for (const { drive, metadataFile } of key.files) {
    if (metadataFile === null) return false;
    const path = metadataFile.slice(bucket.name.length + 1);
    if (!(await deps.isUntouchedSince(`${drive}/${bucket.name}`, path, untilMs))) return false;
  }
  return true;
}

export interface SystemFacts {
  readonly state: ConversionState;
  /** Null if the list is lost. */
  readonly uncarried: UncarriedIndex | null;
  /** Without it, all remaining files count alike. */
  readonly tally?: Tally;
}

/** Returns why .minio.sys must stay. */
export async function listSystemReasons(
  { files, drives }: Pick<ReclaimDeps, 'files' | 'drives'>,
  { state, uncarried, tally }: SystemFacts,
): Promise<string[]> {
  const reasons: string[] = [];
  if (uncarried === null) reasons.push('the list of what was not converted is lost');
  else if (uncarried.otherCount > 0)
    reasons.push(`buckets, settings or identities were not converted (${uncarried.otherCount})`);
  if (state.hasDiverged) reasons.push('MinIO may have changed users or settings since the conversion');
  if ((tally?.listKept().length ?? 0) > 0) reasons.push('the files of some keys are kept');
  const { count, example } = await countRemainingFiles(files, drives, state.fingerprint.format);
  const others = count - (tally?.namedFiles ?? 0);
  const kind = tally === undefined ? 'files' : 'files that no converted key names';
  if (others > 0) reasons.push(`${kind} are kept (${others}, such as ${example ?? ''})`);
  return reasons;
}
