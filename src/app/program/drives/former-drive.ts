/** Stops a node without a supervisor from starting empty on a drive, beside the data of the drive's own node. */
import type { NodeSettings } from '../../config/settings.ts';
import { DhtError } from '../../../common/domain/error-catalog.ts';
import { formatAddress } from '../../../common/domain/node-address.ts';
import type { Disk } from '../../../common/ports/disk.ts';
import { getNodeDirectory } from '../../../node/lifecycle/node-storage.ts';
import { listNodeDirectories, MANIFEST_FILE, readManifestText } from '../../../platform/runtime/drive-files.ts';
import { hasIdentityFile } from '../../../storage/volume/identity-file.ts';
import { parseManifest } from './drive-plan.ts';

/**
 * Nodes may share an ordinary data directory, but one with a manifest belongs to a single node.
 *
 * @throws DhtError DHT_ERR_DATA_DIR_FOREIGN if the directory has a manifest and no data of this node.
 */
export async function rejectFormerDrive(disk: Disk, settings: NodeSettings): Promise<void> {
  const { dataDir } = settings;
  // The node itself reports an unusable directory.
  const entries = await disk.list(dataDir).catch((): string[] => []);
  if (!entries.includes(MANIFEST_FILE)) return;
  if (await hasIdentityFile(disk, getNodeDirectory(dataDir, settings))) return;
  const manifest = parseManifest(await readManifestText(dataDir).catch(() => null));
  throw new DhtError(
    'DHT_ERR_DATA_DIR_FOREIGN',
    `${dataDir} is a drive that holds ${listNodeDirectories(entries).join(', ') || MANIFEST_FILE}, but this node is ` +
      `named ${formatAddress(settings)} and would start empty. To serve the drive, start with its previous --host ` +
      `and --port${manifest === null ? '' : ` ${manifest.basePort}`}. To add a node, use a different --data-dir`,
  );
}
