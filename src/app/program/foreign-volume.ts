/** Stops `dht node` from starting empty, and without MinIO's root credentials, on a volume of `dht server` or MinIO. */
import { rejectServerVolume } from '../../compat/minio/server/server-volume.ts';
import { listNodeDirectories } from '../../platform/runtime/drive-files.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { NodeDisk } from '../../platform/runtime/node-disk.ts';
import { withFileTimeout } from '../../platform/runtime/read-timeout.ts';
import { listDataDirectories } from '../config/data-directories.ts';
import type { NodeSettings } from '../config/settings.ts';
import { DRIVE_TIMEOUT_MS } from './drives/drive.ts';

/** @throws DhtError DHT_ERR_DATA_DIR_FOREIGN, unless a node already has data of its own in that directory. */
export async function rejectForeignVolumes({ dataDir }: NodeSettings): Promise<void> {
  const check = async (directory: string): Promise<void> => {
    const listing = withFileTimeout(new NodeDisk().list(directory), new NodeClock(), DRIVE_TIMEOUT_MS, directory);
    // The node itself reports an unusable directory.
    const names = await listing.catch((): string[] => []);
    if (listNodeDirectories(names).length === 0) rejectServerVolume(directory, names);
  };
  await Promise.all(listDataDirectories(dataDir).map(check));
}
