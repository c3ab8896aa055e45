/** Checks and reinstates a manifest that has been saved elsewhere. The tables must be closed to reinstate one. */
import { assert } from '../../common/domain/errors/assert.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { measureFile } from '../io/disk-errors.ts';
import { decodeTableManifest, type TableManifest } from './manifest-format.ts';
import type { PagedFile } from './run.ts';
import { getCopyNames, MANIFEST_NAMES } from './table-directory.ts';
import { TwinDirectories } from './twin-directories.ts';

export function decodeSavedManifest(bytes: Buffer, salt: Buffer): TableManifest {
  const decoded = decodeTableManifest(bytes, bytes, salt);
  assert(decoded?.kind === 'decoded', 'a saved manifest must be valid');
  return decoded.manifest;
}

export function listFileNumbers(manifestBytes: Buffer | null, salt: Buffer): number[] {
  return manifestBytes === null ? [] : listFiles(decodeSavedManifest(manifestBytes, salt)).map(({ number }) => number);
}

function listFiles({ state, tables }: TableManifest): PagedFile[] {
  return [state, ...tables.flat().flatMap(({ files }) => files)];
}

/** Returns the path of each file of the manifest that has no complete copy. */
export async function listIncompleteFiles(
  disk: Disk,
  directory: string,
  manifestBytes: Buffer | null,
  salt: Buffer,
): Promise<string[]> {
  if (manifestBytes === null) return [];
  const manifest = decodeSavedManifest(manifestBytes, salt);
  const folders = new TwinDirectories(disk, directory);
  await folders.scan();
  const incomplete = [];
  for (const { number, pageCount } of listFiles(manifest)) {
    const [path, twinPath] = getCopyNames(number).map((name) => folders.getPath(name)) as [string, string];
    const bytes = Math.max(await measureFile(disk, path), await measureFile(disk, twinPath));
    if (bytes < pageCount * manifest.pageBytes) incomplete.push(path);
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
