/** Reads and writes the files that the drive supervisor keeps at the top of each data directory. */
import * as fs from 'node:fs/promises';
import * as path from 'node:path';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';
import { CONFIRMATION_FILE } from '../../../common/domain/drives/drive-confirmation.ts';
import { LOCK_FILES } from '../../../common/domain/drives/lock-files.ts';
import { isSystemEntry } from '../../../common/domain/drives/system-entries.ts';
import { isNodeDirectory } from '../cli-files/file-walk.ts';
import { isDirectoryLocked } from './directory-lock.ts';
import { identifyFileSystem } from './file-system-space.ts';
import { isUnmounted, readMount, SYSTEM_MOUNT_FILES } from './mounts.ts';
import type { DriveIo } from './drive-io.ts';
import { NodeDisk } from './node-disk.ts';
import { NodeLocalFiles } from '../cli-files/node-local-files.ts';
import { retryOnResourceShortage } from './resource-shortage.ts';

export const MANIFEST_FILE = 'drives.json';
export const SECRET_FILE = 'cluster-secret';
/** In a data directory of `dht server` whose node has left the cluster. */
const DECOMMISSIONED_FILE = 'decommissioned';
const MAX_FILE_BYTES = 1024 * 1024;

interface DriveLocation {
  readonly realPath: string;
  /** See `DiskSpace.fileSystemId`. */
  readonly device: number;
  /** Device and inode. Distinguishes the directory from the mount point that an unmount leaves at its path. */
  readonly directoryId: string;
  readonly isOnRootDevice: boolean;
  /** Of the directory's file system. "/" if the system has no mount table. */
  readonly mountPoint?: string;
  /** Whether this directory lacks a file system that /etc/fstab lists, or that a node has used before. */
  readonly isUnmounted: boolean;
  readonly isWritable: boolean;
}

export interface DriveContents extends DriveLocation {
  readonly isConfirmed: boolean;
  /** The entries that are named like a node directory, `<host>_<port>`. */
  readonly nodeDirectories: readonly string[];
  /** Everything else in the data directory and its volume, except system entries. */
  readonly otherEntries?: readonly string[];
  /** Whether any node directory has an identity file and a log. */
  readonly hasNodeData: boolean;
  readonly manifestText: string | null;
  readonly secret: string | null;
  /** Set for `dht server`, whose data directory is a subdirectory of the volume that the operator names. */
  readonly volume?: {
    readonly directory: string;
    /** The data directory or, if it is missing, its nearest ancestor. The fields above describe this one. */
    readonly existing: string;
    /** Whether `setUpDrive` must run before anything else is written. */
    readonly needsSetUp: boolean;
    /** Whether its node has left the cluster, and the operator has not confirmed the drive since. */
    readonly isDecommissioned?: boolean;
  };
}

/** Changes nothing. Never settles if the drive hangs. @throws Error with the system error in `code`. */
export async function readDrive(directory: string): Promise<DriveContents> {
  const realPath = await fs.realpath(directory);
  const names = await fs.readdir(realPath);
  const nodeDirectories = listNodeDirectories(names);
  return {
    ...(await readLocation(realPath)),
    isConfirmed: names.includes(CONFIRMATION_FILE),
    nodeDirectories,
    otherEntries: names.filter((name) => !nodeDirectories.includes(name) && !isNeutralEntry(name)),
    hasNodeData: await hasNodeData(realPath, nodeDirectories),
    manifestText: await readManifestText(realPath),
    secret: await readIfPresent(path.join(realPath, SECRET_FILE)),
  };
}

/** Like `readDrive`, for `dht server`. A missing directory counts as an empty one on its ancestor's file system. */
export async function readVolumeDrive(dataDirectory: string, mountFiles = SYSTEM_MOUNT_FILES): Promise<DriveContents> {
  const directory = path.dirname(dataDirectory);
  const isConfirmed = await exists(path.join(directory, CONFIRMATION_FILE));
  let existing = dataDirectory;
  while (!(await exists(existing))) existing = path.dirname(existing);
  const volume = { directory, existing, needsSetUp: isConfirmed || existing !== dataDirectory };
  // The server's user needs no permission to list the volume.
  const neighbors = (await fs.readdir(directory).catch(() => [])).filter(
    (name) => name !== path.basename(dataDirectory) && !isNeutralEntry(name),
  );
  if (existing === dataDirectory) {
    const contents = await readDrive(dataDirectory);
    const isDecommissioned = !isConfirmed && (await exists(path.join(dataDirectory, DECOMMISSIONED_FILE)));
    return {
      ...contents,
      isConfirmed: isConfirmed || contents.isConfirmed,
      otherEntries: [...neighbors, ...(contents.otherEntries ?? [])],
      volume: { ...volume, isDecommissioned },
    };
  }
  const location = await readLocation(await fs.realpath(existing));
  const realPath = path.join(location.realPath, path.relative(existing, dataDirectory));
  const nothing = { nodeDirectories: [], hasNodeData: false, manifestText: null, secret: null };
  // The mount point itself may be missing, in which case the ancestor is outside its file system.
  return {
    ...location,
    ...nothing,
    realPath,
    isUnmounted: await isUnmounted(realPath, mountFiles),
    isConfirmed,
    otherEntries: neighbors,
    volume,
  };
}

/**
 * Creates the data directory of `dht server`, and confirms it until it has a manifest. Otherwise a crash between the
 * manifests of two drives would leave the second looking unmounted.
 */
export async function setUpDrive(dataDirectory: string, { directoryId, volume }: DriveContents): Promise<void> {
  await rejectIfUnmounted(volume?.existing ?? dataDirectory, directoryId);
  const disk = new NodeDisk();
  await disk.makeDirectory(dataDirectory);
  await fs.writeFile(path.join(dataDirectory, CONFIRMATION_FILE), '');
  await fs.rm(path.join(dataDirectory, DECOMMISSIONED_FILE), { force: true });
  await disk.syncDirectory(dataDirectory);
  if (volume !== undefined) await fs.rm(path.join(volume.directory, CONFIRMATION_FILE), { force: true });
}

/** Returns whether the operator has confirmed the volume, and deletes the file, so that it confirms only one start. */
export async function takeConfirmation(volume: string): Promise<boolean> {
  const file = path.join(volume, CONFIRMATION_FILE);
  const isConfirmed = await exists(file);
  if (isConfirmed) await fs.rm(file);
  return isConfirmed;
}

/** Durably records that the node of a data directory has left its cluster. */
export async function markDecommissioned(dataDirectory: string): Promise<void> {
  await fs.writeFile(path.join(dataDirectory, DECOMMISSIONED_FILE), '');
  await new NodeDisk().syncDirectory(dataDirectory);
}

/** Whether an empty drive may hold it. */
function isNeutralEntry(name: string): boolean {
  return name === CONFIRMATION_FILE || name === LOCK_FILES.startup || isSystemEntry(name);
}

async function exists(file: string): Promise<boolean> {
  try {
    await fs.stat(file);
    return true;
  } catch (error) {
    if (getErrnoCode(error) === 'ENOENT') return false;
    throw error;
  }
}

async function readLocation(realPath: string): Promise<DriveLocation> {
  const directoryId = await readDirectoryId(realPath);
  return {
    realPath,
    device: await identifyFileSystem(realPath),
    directoryId,
    isOnRootDevice: (await fs.stat(realPath)).dev === (await fs.stat('/')).dev,
    mountPoint: (await readMount(realPath))?.mountPoint ?? '/',
    isUnmounted: await isUnmounted(realPath),
    isWritable: await fs.access(realPath, fs.constants.W_OK).then(
      () => true,
      () => false,
    ),
  };
}

/** Returns the names of the form `<host>_<port>`. */
export function listNodeDirectories(names: readonly string[]): readonly string[] {
  return names.filter((name) => /._\d{1,5}$/.test(name) && !isSystemEntry(name));
}

export function readManifestText(directory: string): Promise<string | null> {
  return readIfPresent(path.join(directory, MANIFEST_FILE));
}

/**
 * The disk of a supervised node. It creates no directory, and so no store, once the data directory is no longer the
 * one that the supervisor inspected.
 */
export class DriveDisk extends NodeDisk {
  readonly #dataDirectory: string;
  readonly #directoryId: string;

  constructor(io: DriveIo, dataDirectory: string, directoryId: string) {
    super(io);
    this.#dataDirectory = dataDirectory;
    this.#directoryId = directoryId;
  }

  override async makeDirectory(directory: string, apartFrom?: readonly string[]): Promise<void> {
    await this.run(() => rejectIfUnmounted(this.#dataDirectory, this.#directoryId));
    await super.makeDirectory(directory, apartFrom);
  }
}

/**
 * The disk of a node without a supervisor. It creates the node's directory only once, so that an upload after an
 * unmount leaves nothing on the mount point. Unlike `DriveDisk`, it does not need stable inode numbers.
 */
export class SingleDriveDisk extends NodeDisk {
  readonly #nodeDirectory: string;
  #isCreated = false;

  constructor(nodeDirectory: string) {
    super();
    this.#nodeDirectory = nodeDirectory;
  }

  /** @throws Error with the code ENOENT if the node's directory has disappeared. */
  override async makeDirectory(directory: string, apartFrom?: readonly string[]): Promise<void> {
    if (this.#isCreated) await this.run(() => fs.stat(this.#nodeDirectory));
    await super.makeDirectory(directory, apartFrom);
    this.#isCreated ||= directory === this.#nodeDirectory;
  }
}

async function readDirectoryId(directory: string): Promise<string> {
  const { dev, ino } = await retryOnResourceShortage(() => fs.stat(directory, { bigint: true }));
  return `${dev}:${ino}`;
}

async function rejectIfUnmounted(directory: string, directoryId: string): Promise<void> {
  if ((await readDirectoryId(directory)) !== directoryId)
    throw Object.assign(new Error(`${directory} was unmounted or replaced`), { code: 'ENODEV' });
}

/**
 * Durably replaces the manifest. Never creates the directory and never replaces a secret.
 *
 * @param directoryId - From `readDrive`. A manifest on a bare mount point would make it pass for the drive.
 */
export async function writeDrive(
  directory: string,
  directoryId: string,
  manifestText: string,
  secret: string | null,
): Promise<void> {
  await rejectIfUnmounted(directory, directoryId);
  if (secret !== null) await new NodeLocalFiles().createSecret(path.join(directory, SECRET_FILE), secret);
  const file = path.join(directory, MANIFEST_FILE);
  await fs.writeFile(`${file}.part`, manifestText, { flush: true });
  await fs.rename(`${file}.part`, file);
  await fs.rm(path.join(directory, CONFIRMATION_FILE), { force: true });
  const handle = await fs.open(directory, 'r');
  await handle.sync().finally(() => handle.close());
}

/**
 * Durably renames the node directory `from`.
 *
 * @param directoryId - From `readDrive`.
 * @throws Error with the code EBUSY if a node is running in it.
 */
export async function renameNodeDirectory(
  dataDirectory: string,
  directoryId: string,
  from: string,
  to: string,
): Promise<void> {
  await rejectIfUnmounted(dataDirectory, directoryId);
  const source = path.join(dataDirectory, from);
  if (await isDirectoryLocked(source))
    throw Object.assign(new Error(`${source} is in use. Stop the server that runs on it`), { code: 'EBUSY' });
  await fs.rename(source, path.join(dataDirectory, to));
  await new NodeDisk().syncDirectory(dataDirectory);
}

async function hasNodeData(directory: string, names: readonly string[]): Promise<boolean> {
  for (const name of names) if (await isNodeDirectory(path.join(directory, name))) return true;
  return false;
}

export async function readIfPresent(file: string): Promise<string | null> {
  try {
    return (await new NodeLocalFiles().read(file, MAX_FILE_BYTES)).toString('utf8');
  } catch (error) {
    if (getErrnoCode(error) === 'ENOENT') return null;
    throw error;
  }
}
