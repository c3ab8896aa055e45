/** Reads and replaces the files that a node keeps for its status. Both functions throw the errors of the disk. */
import type { Disk } from '../../common/ports/disk.ts';

export async function readSmallFile(disk: Disk, path: string, maxBytes: number): Promise<Buffer> {
  const file = await disk.open(path, 'read');
  try {
    return await file.read(0, maxBytes);
  } finally {
    await file.close();
  }
}

/** Atomic, but durable only once the directory is synced. */
export async function replaceSmallFile(disk: Disk, path: string, contents: Buffer): Promise<void> {
  const temporary = `${path}.tmp`;
  await disk.remove(temporary).catch(() => undefined);
  const file = await disk.open(temporary, 'create');
  try {
    await file.writeDurably(0, [contents]);
  } finally {
    await file.close();
  }
  await disk.rename(temporary, path);
}
