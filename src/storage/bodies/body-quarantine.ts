/**
 * Moves corrupt object data files to `quarantine/<body ID>` for later inspection. This frees the original path for
 * repair.
 *
 * Source: protocol#corruption.
 */
import type { BodyId } from '../../common/domain/ids.ts';
import type { Disk } from '../../common/ports/disk.ts';
import { removeIfExists } from './disk-errors.ts';
import { getBodyPath } from './body-format.ts';

/** Kept small because each file may be several gigabytes. */
const MAX_QUARANTINED_FILES = 8;

export async function quarantineBody(disk: Disk, directory: string, bodyId: BodyId): Promise<void> {
  const quarantine = `${directory}/quarantine`;
  await disk.makeDirectory(quarantine);
  const names = await disk.list(quarantine);
  // Renaming one hard link onto another link to the same file does nothing.
  if (names.includes(bodyId)) await removeIfExists(disk, `${quarantine}/${bodyId}`);
  const existing = names.filter((name) => name !== bodyId);
  for (const name of existing.slice(0, Math.max(0, existing.length + 1 - MAX_QUARANTINED_FILES)))
    await removeIfExists(disk, `${quarantine}/${name}`);
  await disk.rename(getBodyPath(directory, bodyId), `${quarantine}/${bodyId}`);
}
