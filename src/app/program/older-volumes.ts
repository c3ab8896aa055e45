/** Refuses the directories that release 0.6.0 has yet to convert, before anything is written to their volumes. */
import { Sleeper } from '../../common/pacing/sleeper.ts';
import { listDataDirectories } from '../../config/data-directories.ts';
import type { NodeSettings } from '../../config/settings.ts';
import {
  formatNodeDirectory,
  listOfflineDirectories,
  planDrives,
  type Inspection,
} from '../../host/drives/drive-plan.ts';
import { DRIVE_TIMEOUT_MS } from '../../host/drives/drive.ts';
import { getNodeDirectory } from '../../node/lifecycle/node-storage.ts';
import { listNodeDirectories, type DriveContents } from '../../platform/runtime/disk/drive-files.ts';
import { NodeDisk } from '../../platform/runtime/disk/node-disk.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { createOlderError } from '../../storage/directory/identity-file.ts';
import { isOlderDirectory } from '../../storage/directory/older-directory.ts';

type ReadDrive = (directory: string) => Promise<DriveContents>;

/** @throws DhtError DHT_ERR_DATA_DIR_OLDER */
export async function rejectOlderNode(settings: NodeSettings): Promise<void> {
  const directory = getNodeDirectory(settings.dataDir, settings);
  if (await isOlderNode(directory)) throw createOlderError(directory);
}

/**
 * Checks all drives of a host. Ignores a node that would not start, such as that of an offline drive, because release
 * 0.6.0 does not convert it either.
 *
 * @throws DhtError DHT_ERR_DATA_DIR_OLDER
 */
export async function rejectOlderVolumes(settings: NodeSettings, readDrive: ReadDrive): Promise<void> {
  const directories = listDataDirectories(settings.dataDir);
  const older = (await Promise.all(directories.map(listOlderNodes))).flat();
  if (older.length === 0) return;
  const drives = await Promise.all(directories.map((directory) => inspectDrive(directory, readDrive)));
  const starting = listStartingNodes(settings, drives);
  // A host that is about to be renamed has no node under its new name.
  const refused = starting.length === 0 ? older[0] : older.find((directory) => starting.includes(directory));
  if (refused !== undefined) throw createOlderError(refused);
}

async function listOlderNodes(directory: string): Promise<readonly string[]> {
  const names = (await ignoreDriveFailure(new NodeDisk().list(directory))) ?? [];
  const older: string[] = [];
  for (const name of listNodeDirectories(names))
    if (await isOlderNode(`${directory}/${name}`)) older.push(`${directory}/${name}`);
  return older;
}

async function isOlderNode(directory: string): Promise<boolean> {
  return (await ignoreDriveFailure(isOlderDirectory(new NodeDisk(), directory))) ?? false;
}

async function inspectDrive(directory: string, readDrive: ReadDrive): Promise<Inspection> {
  const contents = await ignoreDriveFailure(readDrive(directory));
  return contents === null
    ? { directory, kind: 'unreadable', detail: 'I/O failed or timed out' }
    : { directory, kind: 'readable', ...contents };
}

/** Returns the existing node directories that the supervisor would use. */
function listStartingNodes(settings: NodeSettings, drives: readonly Inspection[]): readonly string[] {
  const { decisions } = planDrives(settings, drives, null);
  const offline = listOfflineDirectories(drives);
  return drives.flatMap((drive, index) => {
    const decision = decisions[index];
    if (drive.kind !== 'readable' || decision?.kind !== 'run' || offline.includes(drive.directory)) return [];
    const name = decision.alias ?? formatNodeDirectory({ host: settings.host, port: decision.port });
    return drive.nodeDirectories.includes(name) ? [`${drive.directory}/${name}`] : [];
  });
}

/** A failed or hung drive must not keep the others from starting. Its node reports it. */
function ignoreDriveFailure<T>(reading: Promise<T>): Promise<T | null> {
  return new Sleeper(new NodeClock()).withTimeout(reading, DRIVE_TIMEOUT_MS).catch(() => null);
}
