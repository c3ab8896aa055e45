/**
 * The operating system's part of a directory lock: a file lock and, where the file system has them, a Unix socket,
 * which is the only lock that release 0.5.0 knows. Neither is trusted to reach another machine.
 *
 * Source: protocol#directory-lock.
 */
import { hash } from 'node:crypto';
import { constants, fstatSync } from 'node:fs';
import * as fs from 'node:fs/promises';
import * as path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { DhtError } from '../../common/domain/error-catalog.ts';
import { createInUseError, LEASE_RENEWAL_MS, LOCK_FILES, parseLeaseName } from '../../common/domain/lock-files.ts';
import type { DiskLock } from '../../common/ports/disk.ts';
import { getErrnoCode } from './error-code.ts';
import { classifyFileSystem } from './file-system-kind.ts';
import { LockSocket } from './lock-socket.ts';

/** How long a lease is watched for a renewal. */
const LEASE_WATCH_MS = 3 * LEASE_RENEWAL_MS;
const OPEN_FLAGS = constants.O_RDWR | constants.O_CREAT | constants.O_NOFOLLOW;

/** @see Disk.lock */
export async function lockDirectory(directory: string): Promise<DiskLock> {
  const socket = await LockSocket.open(directory);
  let file: fs.FileHandle | null = null;
  const release = (): Promise<void> => socket.close().finally(() => file?.close());
  try {
    if (await socket.isListening()) throw createInUseError(directory);
    file = await lockFile(directory);
    const kind = await classifyFileSystem(directory);
    // A lease on a local disk belongs to a client of this file server.
    const isLocal = kind !== 'shared' && !(await fs.readdir(directory)).includes(LOCK_FILES.dirty);
    const hasSocket = isLocal && (await socket.listen());
    if (isLocal && file !== null) return { release, verify: createVerifier(directory, file, kind === 'local') };
    if (hasSocket) return { release };
    const shared = {
      scope: file && (await identifyScope(file)),
      revalidate: (target: string) => fs.lutimes(target, new Date(), new Date()).catch(() => undefined),
      copyOwner: (source: string, target: string) =>
        fs
          .open(target, OPEN_FLAGS)
          .then((opened) => copyOwner(source, opened).finally(() => opened.close()))
          .catch(() => undefined),
      pinSocket: () => socket.pin(),
      replaceSocket: async () => void (await socket.listen()),
    };
    return { release, shared };
  } catch (error) {
    await release();
    throw error;
  }
}

/**
 * Whether a running process holds the directory's lock. Writes nothing, so it works on a read-only mount, but may miss
 * a process on another machine that is paused or of release 0.5.0. Takes 3 s if there is a lease.
 */
export async function isDirectoryLocked(directory: string): Promise<boolean> {
  if (await isLockedOnThisMachine(directory)) return true;
  const file = await fs.open(path.join(directory, LOCK_FILES.file), 'r').catch(() => null);
  if (file !== null && (await tryLock(file, 'shared').finally(() => file.close())) === 'in-use') return true;
  return await isLeaseRenewed(directory);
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
 * A lock on a deleted file excludes no other process.
 *
 * @param isInKernel - Whether fstat only reads memory. FUSE may block, and hides an open file instead of deleting it.
 */
function createVerifier(directory: string, file: fs.FileHandle, isInKernel: boolean): () => Promise<void> | null {
  const reject = (): Promise<never> =>
    Promise.reject(new DhtError('DHT_ERR_DISK_FAILED', 'its lock file has disappeared'));
  if (isInKernel) return () => (fstatSync(file.fd).nlink > 0 ? null : reject());
  return async () => {
    const [opened, named] = await Promise.all([file.stat(), fs.stat(path.join(directory, LOCK_FILES.file))]);
    if (opened.ino !== named.ino) await reject();
  };
}

async function identifyScope(file: fs.FileHandle): Promise<string | null> {
  const bootId = await fs.readFile('/proc/sys/kernel/random/boot_id', 'utf8').catch(() => null);
  const { dev, ino } = await file.stat({ bigint: true });
  return bootId === null ? null : hash('sha256', `${bootId}:${dev}:${ino}`).slice(0, 16);
}

async function isLeaseRenewed(directory: string): Promise<boolean> {
  const list = async (): Promise<string[]> =>
    (await fs.readdir(directory)).filter((name) => parseLeaseName(name) !== null).sort();
  const names = await list();
  if (names.length === 0) return false;
  await sleep(LEASE_WATCH_MS);
  if ((await list()).join() !== names.join()) return true;
  // A listing may come from a cache.
  const reads = await Promise.allSettled(names.map((name) => fs.readFile(path.join(directory, name))));
  return reads.some((read) => read.status === 'rejected' && getErrnoCode(read.reason) === 'ENOENT');
}
