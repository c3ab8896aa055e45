/** Checks and reinstates a manifest that has been saved elsewhere. The tables must be closed to reinstate one. */
import { assert } from '../../common/domain/errors/assert.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { decodeTableManifest } from './manifest-format.ts';
import { getCopyNames, MANIFEST_NAMES } from './table-directory.ts';
import { TwinDirectories } from './twin-directories.ts';

/**
 * Returns the path of each file of the manifest that has no complete copy.
 *
 * @param measure - Returns the size of a file, or 0 if it is missing.
 */
export async function listIncompleteFiles(
  disk: Disk,
  directory: string,
  manifestBytes: Buffer,
  salt: Buffer,
  measure: (path: string) => Promise<number>,
): Promise<string[]> {
  const decoded = decodeTableManifest(manifestBytes, manifestBytes, salt);
  assert(decoded?.kind === 'decoded', 'a saved manifest must be valid');
  const { state, tables, pageBytes } = decoded.manifest;
  const folders = new TwinDirectories(disk, directory);
  await folders.scan();
  const incomplete = [];
  for (const { number, pageCount } of [state, ...tables.flat().flatMap(({ files }) => files)]) {
    const [path, twinPath] = getCopyNames(number).map((name) => folders.getPath(name)) as [string, string];
    if (Math.max(await measure(path), await measure(twinPath)) < pageCount * pageBytes) incomplete.push(path);
  }
  return incomplete;
}

/** Replaces both manifests, or deletes them if `manifestBytes` is null. It must be repeated after a crash. */
export async function replaceManifests(disk: Disk, directory: string, manifestBytes: Buffer | null): Promise<void> {
  const folders = new TwinDirectories(disk, directory);
  await folders.scan();
  for (const name of MANIFEST_NAMES) {
    await folders.remove(name);
    if (manifestBytes === null) continue;
    const file = await folders.create(name);
    await file.writeDurably(0, [manifestBytes]).finally(() => file.close());
  }
  await folders.sync();
}
