/** Reads keys from all drives of a deployment. */
import { isUtf8 } from 'node:buffer';
import pMap, { pMapIterable } from 'p-map';
import { computeJsonDigest, fromByteString, toByteString } from './codecs.ts';
import { catchDamage, createUnreadableKey, describeDamage, HEAL_ADVICE, IMPORT_ADVICE } from './damage.ts';
import {
  DIRECTORY_SUFFIX,
  findCandidates,
  findListingError,
  listDirectory,
  METADATA_FILE,
  toCandidate,
  type KeyCandidate,
} from './directory-tree.ts';
import type { MinioDeployment, SetDrive, ErasureSet } from './drive-formats.ts';
import { describeFiles, locateShards, takeInventory, type Inventory } from './key-files.ts';
import {
  MinioDamageError,
  type MinioKey,
  type MinioVersion,
  type VolumeProblem,
  type WalkOptions,
} from './minio-volume.ts';
import { readData } from './version-data.ts';
import { agreeOnVersions, lacksQuorum, type AgreedVersion, type SetCopies } from './version-quorum.ts';
import { LargeMetadataError, MAX_METADATA_BYTES, XlMetaReader, type XlMeta } from './xl-meta.ts';

const KEY_CONCURRENCY = 16;
/** Keys with more metadata are read one at a time, and drive by drive. */
const CONCURRENT_METADATA_BYTES = 64 * 1024;
const MAX_KEY_BYTES = 1024;
const INVALID_COMPONENT = /(?:^|\/)\.{0,2}(?:\/|$)|\0/;

/** @param directory - A bucket, or a directory within one. The keys are relative to it. */
export async function* walkKeys(
  deployment: MinioDeployment,
  directory: string,
  { after, isMetadataOnly = false, includesLeftovers = false }: WalkOptions = {},
): AsyncGenerator<MinioKey> {
  if (INVALID_COMPONENT.test(directory)) return;
  const root = await listDirectory(deployment, toByteString(directory));
  const candidates = findCandidates(deployment, root, '', after === undefined ? null : toByteString(after));
  const prefetch = async (candidate: KeyCandidate): Promise<readonly [KeyCandidate, MinioKey | null]> => {
    try {
      return [candidate, await loadKey(deployment, candidate, isMetadataOnly, CONCURRENT_METADATA_BYTES)];
    } catch (error) {
      if (error instanceof LargeMetadataError) return [candidate, null];
      throw error;
    }
  };
  for await (const [candidate, prefetched] of pMapIterable(candidates, prefetch, { concurrency: KEY_CONCURRENCY })) {
    const key = prefetched ?? (await loadKey(deployment, candidate, isMetadataOnly, MAX_METADATA_BYTES));
    if (includesLeftovers || key.versions.length > 0 || key.problem !== null) yield key;
  }
}

export async function readKey(deployment: MinioDeployment, bucket: string, key: string): Promise<MinioKey | null> {
  const path = `${bucket}/${key.replace(/\/$/, DIRECTORY_SUFFIX)}`;
  if (INVALID_COMPONENT.test(path)) return null;
  const directory = await listDirectory(deployment, toByteString(path));
  const candidate = toCandidate(toByteString(key), directory);
  if (candidate !== null) return await loadKey(deployment, candidate, false, MAX_METADATA_BYTES);
  const [error] = deployment.sets.flatMap((set) => findListingError(set, directory) ?? []);
  return error === undefined ? null : createUnreadableKey(key, describeListingError(error));
}

async function loadKey(
  deployment: MinioDeployment,
  candidate: KeyCandidate,
  isMetadataOnly: boolean,
  maxBytes: number,
): Promise<MinioKey> {
  const { path, entries, listingError } = candidate;
  const key = fromByteString(candidate.key);
  if (listingError !== undefined) return createUnreadableKey(key, describeListingError(listingError));
  if (candidate.key.length > MAX_KEY_BYTES || !isUtf8(Buffer.from(candidate.key, 'latin1')))
    return createUnreadableKey(key, describeDamage('its name is too long or not UTF-8', 'rename its directory'));
  const reader = new XlMetaReader(deployment.codecs, maxBytes);
  const concurrency = maxBytes > CONCURRENT_METADATA_BYTES ? 1 : Infinity;
  const sources: SetCopies[] = [];
  for (const set of deployment.sets) {
    if (!set.drives.some((drive) => typeof entries.get(drive) === 'string')) continue;
    const results = await pMap(set.drives, (drive) => readCopy(deployment, reader, candidate, drive), { concurrency });
    const source = collectCopies(set, results);
    if (lacksQuorum(source)) return createUnreadableKey(key, describeMetadataError(results));
    sources.push(source);
  }
  const copies = isMetadataOnly ? [] : sources.flatMap((source) => [...source.copies]);
  const found = await pMap(copies, async ([drive, meta]) => {
    const inventory = await takeInventory(deployment, drive, path, meta);
    return { drive, inventory, files: describeFiles(drive, path, meta, inventory) };
  });
  const inventories = isMetadataOnly ? null : new Map(found.map(({ drive, inventory }) => [drive, inventory]));
  const agreed = agreeOnVersions(sources);
  return {
    key,
    versions: agreed.map((version) => presentVersion(deployment, version, path, inventories)),
    problem: null,
    digest: computeJsonDigest([key, ...agreed.map(({ version }) => version.digest)]),
    files: found.map(({ files }) => files),
  };
}

async function readCopy(
  { files }: MinioDeployment,
  reader: XlMetaReader,
  { path, entries }: KeyCandidate,
  drive: SetDrive,
): Promise<XlMeta | MinioDamageError | null> {
  const entry = entries.get(drive) ?? null;
  if (typeof entry !== 'string') return entry;
  if (entry === 'legacy') return new MinioDamageError('in the legacy format xl.json');
  try {
    const file = await files.open(drive.root, `${path}/${METADATA_FILE}`);
    return file && (await reader.read(file).finally(() => file.close()));
  } catch (error) {
    return catchDamage(error);
  }
}

function collectCopies(set: ErasureSet, results: readonly (XlMeta | MinioDamageError | null)[]): SetCopies {
  const copies = new Map<SetDrive, XlMeta>();
  for (const [i, drive] of set.drives.entries()) {
    const result = results[i] ?? null;
    if (result !== null && !(result instanceof MinioDamageError)) copies.set(drive, result);
  }
  return { set, copies, absent: set.drives.filter((drive, i) => results[i] === null && !drive.isHealing) };
}

function presentVersion(
  deployment: MinioDeployment,
  agreed: AgreedVersion,
  path: string,
  inventories: ReadonlyMap<SetDrive, Inventory> | null,
): MinioVersion {
  const { attributes, layout } = agreed.version;
  const hasData = layout !== null && attributes.size > 0 && attributes.problem === null;
  const shards = hasData ? locateShards(agreed, layout, path, inventories) : [];
  const problem = Array.isArray(shards) ? attributes.problem : shards;
  return {
    ...attributes,
    problem,
    async *read(range = { offset: 0, size: attributes.size }) {
      if (problem !== null) throw new MinioDamageError(problem.reason);
      if (!(range.offset >= 0 && range.size >= 0 && range.offset + range.size <= attributes.size))
        throw new RangeError(`The range is not within the version's ${attributes.size} bytes.`);
      if (hasData && Array.isArray(shards))
        yield* readData(deployment, { layout, parts: attributes.parts, shards }, range);
    },
  };
}

function describeListingError({ message }: MinioDamageError): VolumeProblem {
  return describeDamage(`its directory is ${message}`, 'repair that, or heal it in MinIO');
}

function describeMetadataError(results: readonly (XlMeta | MinioDamageError | null)[]): VolumeProblem {
  const fault = results.find((result) => result instanceof MinioDamageError)?.message ?? 'on too few drives';
  return describeDamage(`its metadata is ${fault}`, /format|large/.test(fault) ? IMPORT_ADVICE : HEAL_ADVICE);
}
