/** Finds the files and empty directories that MinIO's file system mode serves as objects. */
import { isWellKnownSystemEntry } from '../../../../common/domain/drives/system-entries.ts';
import type { ReadOnlyFiles } from '../../../../common/ports/read-only-files.ts';
import { catchDamage, isAccessDenied } from '../damage.ts';
import { MinioDamageError } from '../minio-volume.ts';
import { sortNames } from '../sorted-names.ts';

export interface FsDrive {
  readonly files: ReadOnlyFiles;
  readonly root: string;
}

export interface TreeEntry {
  /** A byte string. That of a directory ends with a slash, or is empty for the top one. */
  readonly key: string;
  /** Set if it is a directory that cannot be listed. */
  readonly listingError?: MinioDamageError;
}

/** Returns the key up to and including its last slash. */
export function getPrefix({ key }: TreeEntry): string {
  return key.slice(0, key.lastIndexOf('/') + 1);
}

/** Twice the longest key. */
const MAX_PATH_BYTES = 2048;

/**
 * Yields everything but nonempty directories, in the order of the keys.
 *
 * @param directory - A byte string. The keys are relative to it.
 * @param after - Keys up to this one are skipped.
 * @param prefix - The subdirectory to list, with a final slash.
 */
export async function* walkTree(
  drive: FsDrive,
  directory: string,
  after: string | null,
  prefix = '',
): AsyncGenerator<TreeEntry> {
  const path = `${directory}/${prefix}`.slice(0, -1);
  const isWanted = (key: string): boolean => after === null || key > after;
  let isEmpty = true;
  try {
    if (path.length > MAX_PATH_BYTES) throw new MinioDamageError('nested too deeply');
    for await (const name of listInKeyOrder(drive, path)) {
      const key = prefix + name;
      isEmpty = false;
      if (!key.endsWith('/')) {
        if (isWanted(key)) yield { key };
      } else if (isWanted(key) || after?.startsWith(key) === true) yield* walkTree(drive, directory, after, key);
    }
  } catch (error) {
    const listingError = catchDamage(error);
    // MinIO ran as the same user, so it served nothing from a folder that the system keeps to itself.
    const isHidden = isAccessDenied(listingError) && path.split('/').some(isWellKnownSystemEntry);
    if (!isHidden && isWanted(prefix)) yield { key: prefix, listingError };
    return;
  }
  if (isEmpty && prefix !== '' && isWanted(prefix)) yield { key: prefix };
}

/** Yields the names in a directory, with a slash after those of subdirectories. @throws UnreadableFileError */
export async function* listInKeyOrder({ files, root }: FsDrive, path: string): AsyncGenerator<string> {
  const batches = sortNames(async (add) => {
    for await (const entries of files.readDirectory(root, path))
      for (const [name, kind] of entries) add(kind === 'directory' ? `${name}/` : name);
  });
  for await (const names of batches) yield* names;
}
