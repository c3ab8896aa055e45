/** Recognizes a directory that release 0.6.0 has yet to convert. Writes nothing. */
import type { Disk } from '../../common/ports/disk.ts';
import { isOlderCheckpoint } from '../maintenance/checkpoint-format.ts';
import { createOlderError, listLogs, readIdentity } from './identity-file.ts';

/**
 * Call it before locking the directory, because the lock creates and replaces files. Accepts a directory that it cannot
 * read, which opening the store then reports.
 *
 * @throws DhtError DHT_ERR_DATA_DIR_OLDER
 */
export async function rejectOlderDirectory(disk: Disk, directory: string): Promise<void> {
  if (await isOlderDirectory(disk, directory).catch(() => false)) throw createOlderError(directory);
}

export async function isOlderDirectory(disk: Disk, directory: string): Promise<boolean> {
  const { kind } = await readIdentity(disk, directory);
  if (kind !== 'missing' && kind !== 'corrupt') return kind === 'older';
  // Tables beside a checkpoint file may be outdated. Of several logs, any may be the current one.
  const [logName, other] = await listLogs(disk, directory);
  if (logName === undefined || other !== undefined) return false;
  return (await disk.list(`${directory}/${logName}`)).some(isOlderCheckpoint);
}
