/** Merges the directory trees of the drives, and finds the directories that may be keys. */
import { isWellKnownSystemEntry } from '../../../common/domain/drives/system-entries.ts';
import { fromByteString } from './codecs.ts';
import { catchDamage, isAccessDenied } from './damage.ts';
import { findListingError, isListed, listChildren, listSubdirectories, type Directory } from './directory-listing.ts';
import type { MinioDeployment, SetDrive } from './drive-formats.ts';
import type { MinioDamageError } from './minio-volume.ts';
import { sortNames } from './sorted-names.ts';
import { rejectConversion } from './volume-refusal.ts';

/** A directory with a metadata file on some drive, or one that too few drives can list. */
export interface KeyCandidate {
  /** A byte string. */
  readonly key: string;
  readonly directory: Directory;
  /** Set if `key` is the prefix of an unreadable directory. */
  readonly listingError?: MinioDamageError;
}

/** Replaces the last slash of a key that ends with one. */
export const DIRECTORY_SUFFIX = '__XLDIR__';
/** Directories that are read at once, on all drives together. */
const BATCH_DIRECTORIES = 256;
const MIN_BATCH_NAMES = 16;

/**
 * A subdirectory's name, or the last component of its key where that differs. The keys below it follow later, because
 * other names can sort in between: "a", "a.txt", "a/b".
 */
type Label = string;

/**
 * Yields the candidates below a directory in the order of their keys. It descends into every subdirectory, because
 * even a data directory can hold keys.
 *
 * @param prefix - The start of their keys.
 * @param after - Keys up to this one are skipped, without reading their directories.
 * @throws DhtError DHT_ERR_MINIO_VOLUME if a directory becomes unreadable after some of its keys were yielded.
 */
export async function* findCandidates(
  deployment: MinioDeployment,
  directory: Directory,
  prefix: string,
  after: string | null,
  parent?: Directory,
): AsyncGenerator<KeyCandidate> {
  const skipped = after?.startsWith(prefix) === true ? after.slice(prefix.length) : '';
  const batches = loadBatches(deployment, directory, listLabels(deployment, directory, skipped));
  // A large directory may fail only while its names are sorted.
  let batch = await batches.next();
  const listingError = findNewListingError(deployment, directory, parent);
  if (listingError !== undefined && (after === null || prefix > after)) yield { key: prefix, directory, listingError };
  /** The smallest prefix is the last. */
  const deferred: (readonly [label: string, child: Directory])[] = [];
  const descend = (): AsyncGenerator<KeyCandidate> => {
    const [label, { path, listings }] = deferred.pop() as (typeof deferred)[number];
    // A later failure to list the child must not affect its own key, which may not have been read yet.
    return findCandidates(deployment, { path, listings: new Map(listings) }, prefix + label, after, directory);
  };
  for (; batch.done !== true; batch = await batches.next())
    for (const [label, child] of batch.value) {
      while ((deferred.at(-1)?.[0] ?? label) < label) yield* descend();
      if (label > skipped && !label.endsWith(DIRECTORY_SUFFIX) && hasMetadata(child))
        yield { key: prefix + label, directory: child };
      if (label.endsWith('/') || isLeaf(child)) continue;
      if (`${label}/` > skipped || skipped.startsWith(`${label}/`)) deferred.push([`${label}/`, child]);
    }
  while (deferred.length > 0) yield* descend();
}

export function hasMetadata({ listings }: Directory, drives: Iterable<SetDrive> = listings.keys()): boolean {
  for (const drive of drives) {
    const listing = listings.get(drive);
    if (isListed(listing) && listing.metadata !== null) return true;
  }
  return false;
}

function isLeaf({ listings }: Directory): boolean {
  for (const listing of listings.values())
    if (listing !== null && !(isListed(listing) && listing.children?.size === 0)) return false;
  return true;
}

function findNewListingError(
  { sets }: MinioDeployment,
  directory: Directory,
  parent?: Directory,
): MinioDamageError | undefined {
  const errors = sets
    .flatMap((set) => (parent && findListingError(set, parent) ? [] : (findListingError(set, directory) ?? [])))
    // MinIO ran as the same user, so it has stored no keys in a folder that the system keeps to itself.
    .filter((error) => !(isAccessDenied(error) && directory.path.split('/').some(isWellKnownSystemEntry)));
  return errors[0];
}

/** Yields the sorted labels that may lead to keys after `skipped`. A drive that fails gets its error in `directory`. */
function listLabels(
  deployment: MinioDeployment,
  directory: Directory,
  skipped: string,
): AsyncIterable<readonly Label[]> | Iterable<readonly Label[]> {
  const { path, listings } = directory;
  const addLabels = (name: string, add: (label: Label) => unknown): void => {
    if (name > skipped || skipped.startsWith(name)) add(name);
    const key = name.endsWith(DIRECTORY_SUFFIX) ? `${name.slice(0, -DIRECTORY_SUFFIX.length)}/` : '';
    if (key > skipped) add(key);
  };
  const held: Label[] = [];
  for (const name of listSubdirectories(directory)) addLabels(name, (label) => held.push(label));
  const large = [...listings].filter(([, listing]) => isListed(listing) && listing.children === null);
  if (large.length === 0) return [held.sort()];
  let passes = 0;
  return sortNames(async (add) => {
    const isFirst = passes++ === 0;
    held.forEach(add);
    for (const [drive] of large.filter(([each]) => isListed(listings.get(each))))
      try {
        for await (const entries of deployment.files.readDirectory(drive.root, path))
          for (const [name, kind] of entries) if (kind !== 'file') addLabels(name, add);
      } catch (error) {
        listings.set(drive, catchDamage(error));
        // The directory's problem can no longer be yielded in order.
        const fault = isFirst ? undefined : findNewListingError(deployment, directory);
        if (fault !== undefined) rejectConversion(`${drive.root}/${fromByteString(path)} is now ${fault.message}.`);
      }
  });
}

/** Reads one batch ahead. */
async function* loadBatches(
  deployment: MinioDeployment,
  directory: Directory,
  sorted: ReturnType<typeof listLabels>,
): AsyncGenerator<readonly (readonly [Label, Directory])[], void> {
  const size = Math.max(Math.floor(BATCH_DIRECTORIES / (directory.listings.size + 1)), MIN_BATCH_NAMES);
  const load = async (labels: readonly Label[]): Promise<readonly (readonly [Label, Directory])[]> => {
    const names = labels.map((label) => (label.endsWith('/') ? label.slice(0, -1) + DIRECTORY_SUFFIX : label));
    return (await listChildren(deployment, directory, names)).map((child, i) => [labels[i] as Label, child]);
  };
  let ahead: ReturnType<typeof load> | undefined;
  for await (const labels of sorted)
    for (let start = 0; start < labels.length; start += size) {
      const previous = ahead;
      ahead = load(labels.slice(start, start + size));
      // The walk may end before it awaits this batch.
      ahead.catch(() => undefined);
      if (previous !== undefined) yield await previous;
    }
  if (ahead !== undefined) yield await ahead;
}
