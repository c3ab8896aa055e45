/**
 * The operating system's part of a directory lock: a file lock and, where the file system has them, a Unix socket.
 * Neither is trusted to reach another machine.
 *
 * Source: protocol#directory-lock.
 */
import { hash } from 'node:crypto';
import { constants, fstatSync, type Stats } from 'node:fs';
import * as fs from 'node:fs/promises';
import * as path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { getErrnoCode } from '../../../common/domain/errors/caught-errors.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import {
  createInUseError,
  isHolderInScope,
  LEASE_RENEWAL_MS,
  LOCK_FILES,
  parseLeaseName,
} from '../../../common/domain/drives/lock-files.ts';
import type { DiskLock, SharedVolume } from '../../../common/ports/disk.ts';
import { classifyFileSystem, isDrivePool } from './file-system-kind.ts';
import { isLockedByKilledProcess } from './killed-holder.ts';
import { LockSocket } from './lock-socket.ts';

/** How long a lease is watched for a renewal. */
const LEASE_WATCH_MS = 3 * LEASE_RENEWAL_MS;
const OPEN_FLAGS = constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW;

/** @see Disk.lock */
export function lockDirectory(directory: string): Promise<DiskLock> {
  return lockIfFree(directory).catch(async (error: unknown) => {
    const isInUse = error instanceof DhtError && error.code === 'DHT_ERR_DATA_DIR_IN_USE';
    if (!isInUse || !(await isLockedByKilledProcess(directory))) throw error;
    await breakLock(directory);
    return await lockIfFree(directory);
  });
}

/** The marker makes every successor take a lease, and detach the writes that the holder may still have in flight. */
async function breakLock(directory: string): Promise<void> {
  await fs.writeFile(path.join(directory, LOCK_FILES.dirty), '', { flush: true });
  // Another successor may have been faster while the drive was hung.
  if (!(await isLockedByKilledProcess(directory))) return;
  for (const name of [LOCK_FILES.socket, LOCK_FILES.file]) await fs.rm(path.join(directory, name), { force: true });
}

async function lockIfFree(directory: string): Promise<DiskLock> {
  const socket = await LockSocket.open(directory);
  let file: fs.FileHandle | null = null;
  const release = (): Promise<void> => socket.close().finally(() => file?.close());
  try {
    await socket.rejectIfListening();
    file = await lockFile(directory);
    const kind = await classifyFileSystem(directory);
    // Created first, so that it detects every client that the following check misses.
    const verify = file && (await createVerifier(directory, file, kind === 'local'));
    const isLocal = kind !== 'shared' && !(await mayHaveClient(directory));
    const hasSocket = isLocal && (await socket.listen());
    if (isLocal && verify !== null) return { release, verify };
    return hasSocket ? { release } : { release, shared: await createSharedVolume(directory, file, socket) };
  } catch (error) {
    await release();
    throw error;
  }
}

/** Whether a client of this file server may be using a local directory. */
async function mayHaveClient(directory: string): Promise<boolean> {
  return (await fs.readdir(directory)).some((name) => name === LOCK_FILES.dirty || parseLeaseName(name) !== null);
}

async function createSharedVolume(
  directory: string,
  file: fs.FileHandle | null,
  socket: LockSocket,
): Promise<SharedVolume> {
  return {
    scope: file && (await identifyScope(file)),
    isDrivePool: await isDrivePool(directory),
    revalidate,
    copyOwner: (source, target) =>
      fs
        .open(target, OPEN_FLAGS)
        .then((opened) => copyOwner(source, opened).finally(() => opened.close()))
        .catch(() => undefined),
    revokeFileLock: () => growLockFile(path.join(directory, LOCK_FILES.file), file),
    pinSocket: () => socket.pin(),
    replaceSocket: async () => void (await socket.listen()),
  };
}

/** Makes a network file system drop what it has cached about a path. Follows no symbolic link, and never rejects. */
export function revalidate(target: string): Promise<void> {
  return fs.lutimes(target, new Date(), new Date()).catch(() => undefined);
}

/** Unlike replacing the file, this keeps our own lock on it. SMB lets only the locking descriptor modify it. */
async function growLockFile(name: string, locked: fs.FileHandle | null): Promise<void> {
  await revalidate(name);
  const file = locked ?? (await fs.open(name, OPEN_FLAGS, 0o640));
  try {
    await file.truncate((await file.stat()).size + 1);
  } finally {
    if (locked === null) await file.close();
  }
}

/**
 * Whether a running process holds the directory's lock. Writes nothing, so it works on a read-only mount, but may miss
 * a process on another machine that is paused, and one in standby on another mount of a drive pool.
 * Takes 3 s if another mount has a lease.
 */
export async function isDirectoryLocked(directory: string): Promise<boolean> {
  if (await isLockedOnThisMachine(directory)) return true;
  const file = await fs.open(path.join(directory, LOCK_FILES.file), 'r').catch(() => null);
  let scope: string | null = null;
  try {
    const outcome = file && (await tryLock(file, 'shared'));
    if (outcome === 'in-use') return true;
    if (file !== null && outcome === 'locked') scope = await identifyScope(file);
  } finally {
    await file?.close();
  }
  return await isLeaseRenewed(directory, scope);
}

/** Writes nothing. Always false on a file system without Unix sockets. */
export async function isLockedOnThisMachine(directory: string): Promise<boolean> {
  const socket = await LockSocket.open(directory);
  return await socket.isListening().finally(() => socket.close());
}

/** Returns null if the file system has no locks, or no space for the file. The file is never deleted. */
async function lockFile(directory: string): Promise<fs.FileHandle | null> {
  let file: fs.FileHandle;
  try {
    file = await fs.open(path.join(directory, LOCK_FILES.file), OPEN_FLAGS, 0o640);
  } catch (error) {
    if (getErrnoCode(error) === 'ENOSPC' || getErrnoCode(error) === 'EDQUOT') return null;
    throw error;
  }
  const outcome = await tryLock(file, 'exclusive');
  if (outcome !== 'locked') {
    await file.close();
    if (outcome === 'in-use') throw createInUseError(directory);
    return null;
  }
  await copyOwner(directory, file).catch(() => undefined);
  return file;
}

/** A command that root runs must not lock out the server's user. */
async function copyOwner(source: string, target: fs.FileHandle): Promise<void> {
  if (process.geteuid?.() !== 0) return;
  const [{ uid, gid }, current] = [await fs.stat(source), await target.stat()];
  // That user could have linked the name to any other file.
  if (current.uid !== uid && current.nlink === 1 && current.size === 0) await target.chown(uid, gid);
}

async function tryLock(
  file: fs.FileHandle,
  mode: 'shared' | 'exclusive',
): Promise<'locked' | 'in-use' | 'unsupported'> {
  // Imported lazily, because most commands lock nothing.
  const locks = await import('fs-native-extensions');
  try {
    return locks.tryLock(file.fd, 0, 0, { shared: mode === 'shared' }) ? 'locked' : 'in-use';
  } catch (error) {
    // SMB reports a conflict in this way.
    return getErrnoCode(error) === 'EACCES' ? 'in-use' : 'unsupported';
  }
}

/**
 * A lock on a deleted file excludes no other process. A successor that the lock does not reach changes the file's size.
 *
 * @param isInKernel - Whether fstat only reads memory. FUSE may block, and hides an open file instead of deleting it.
 */
async function createVerifier(
  directory: string,
  file: fs.FileHandle,
  isInKernel: boolean,
): Promise<() => Promise<void> | null> {
  const { size } = await file.stat();
  const check = (opened: Stats, isDeleted = opened.nlink === 0): Promise<never> | null => {
    if (isDeleted) return Promise.reject(new DhtError('DHT_ERR_DISK_FAILED', 'its lock file has disappeared'));
    return opened.size === size ? null : Promise.reject(createInUseError(directory));
  };
  if (isInKernel) return () => check(fstatSync(file.fd));
  return async () => {
    const [opened, named] = await Promise.all([file.stat(), fs.stat(path.join(directory, LOCK_FILES.file))]);
    await check(opened, opened.ino !== named.ino);
  };
}

async function identifyScope(file: fs.FileHandle): Promise<string | null> {
  const bootId = await fs.readFile('/proc/sys/kernel/random/boot_id', 'utf8').catch(() => null);
  const { dev, ino } = await file.stat({ bigint: true });
  return bootId === null ? null : hash('sha256', `${bootId}:${dev}:${ino}`).slice(0, 16);
}

/** @param scope - That of the file lock, if the caller has found it free. */
async function isLeaseRenewed(directory: string, scope: string | null): Promise<boolean> {
  const list = async (): Promise<string[]> =>
    (await fs.readdir(directory)).filter((name) => parseLeaseName(name) !== null).sort();
  const names = await list();
  if (names.every((name) => isHolderInScope(parseLeaseName(name) ?? '', scope))) return false;
  await sleep(LEASE_WATCH_MS);
  if ((await list()).join() !== names.join()) return true;
  // A listing may come from a cache.
  const reads = await Promise.allSettled(names.map((name) => fs.readFile(path.join(directory, name))));
  return reads.some((read) => read.status === 'rejected' && getErrnoCode(read.reason) === 'ENOENT');
}
