import type { SimDisk } from '../simulation/harness/sim-disk.ts';

/** Boots the disk and durably writes each file, given as a path and its content. */
export async function restoreSnapshot(disk: SimDisk, files: Iterable<readonly [string, Buffer]>): Promise<void> {
  const handle = disk.boot();
  for (const [path, content] of [...files]) {
    const directory = path.slice(0, path.lastIndexOf('/'));
    await handle.makeDirectory(directory);
    const file = await handle.open(path, 'create');
    await file.write(0, [content]);
    await file.sync();
    await file.close();
    await handle.syncDirectory(directory);
  }
}
