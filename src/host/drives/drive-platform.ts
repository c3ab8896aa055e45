/** The files and processes of the drive supervisor, which the simulator replaces. */
import { Sleeper } from '../../common/pacing/sleeper.ts';
import {
  readDrive,
  readVolumeDrive,
  renameNodeDirectory,
  setUpDrive,
  writeDrive,
} from '../../platform/runtime/disk/drive-files.ts';
import { isDirectoryLocked, revalidate } from '../../platform/runtime/disk/directory-lock.ts';
import { POOL_THREADS } from '../../platform/runtime/disk/drive-io.ts';
import { isKilledProcess, isLockedByKilledProcess } from '../../platform/runtime/disk/killed-holder.ts';
import { NodeDisk } from '../../platform/runtime/disk/node-disk.ts';
import { getProcessLimits } from '../../platform/runtime/process/process-limits.ts';
import { NodeClock } from '../../platform/runtime/node-clock.ts';
import { acceptConnections } from '../../platform/runtime/network/bind-server.ts';
import { SupervisedProcess } from '../../platform/runtime/process/supervised-process.ts';
import { readIdentity } from '../../storage/directory/identity-file.ts';
import { checkConversionSpace } from '../../upgrade/directory/conversion-space.ts';
import { lockStartupDirectory } from '../startup-lock.ts';
import { DRIVE_NODE_COMMAND } from './drive-state.ts';
import { getPoolThreads } from './process-messages.ts';
import { SharedProcess, type SharedProcessDeps } from './shared-process.ts';

/** A hung drive must not keep the others from starting. */
const SPACE_CHECK_TIMEOUT_MS = 60_000;

export const DRIVE_PLATFORM = {
  readDrive,
  readVolumeDrive,
  writeDrive,
  setUpDrive,
  renameNodeDirectory,
  // A data directory may be a symbolic link, which the trailing dot resolves.
  revalidateDirectory: (directory: string): Promise<void> => revalidate(`${directory}/.`),
  // A node takes over the lock of a killed process.
  isDirectoryLocked: async (directory: string): Promise<boolean> =>
    (await isDirectoryLocked(directory)) && !(await isLockedByKilledProcess(directory)),
  lockStartupDirectory,
  readMembers,
  checkConversionSpace: async (
    volumes: readonly (readonly string[])[],
    reserveMib: number | null,
    onMeasure: () => void,
  ): Promise<void> => {
    const checking = checkConversionSpace(new NodeDisk(), volumes, reserveMib, onMeasure);
    await new Sleeper(new NodeClock()).withTimeout(checking, SPACE_CHECK_TIMEOUT_MS);
  },
  getProcessLimits,
  openProcess: (directories: readonly string[]): Pick<SharedProcess, 'start'> => {
    const env = { UV_THREADPOOL_SIZE: String(getPoolThreads(POOL_THREADS, directories.length)) };
    const spawn: SharedProcessDeps['spawn'] = (onReport) =>
      new SupervisedProcess([DRIVE_NODE_COMMAND, ...directories], onReport, { env, nodeCount: directories.length });
    return new SharedProcess({ clock: new NodeClock(), spawn, acceptConnections, isKilled: isKilledProcess });
  },
};
export type DrivePlatform = typeof DRIVE_PLATFORM;

/** Returns the addresses of the members that the node in this directory last knew, including its own. */
export async function readMembers(nodeDirectory: string): Promise<readonly string[]> {
  const outcome = await readIdentity(new NodeDisk(), nodeDirectory);
  return outcome.kind === 'identity' ? (outcome.identity.members ?? []) : [];
}
