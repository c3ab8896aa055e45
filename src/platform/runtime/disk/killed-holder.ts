/**
 * Recognizes a lock whose process has been killed, but cannot exit because one thread waits for a hung drive. Its
 * threads share their descriptors, so it also keeps the locks of its healthy drives. Only Linux can tell, through
 * /proc.
 *
 * Source: protocol#directory-lock.
 */
import * as fs from 'node:fs/promises';
import { constants } from 'node:os';
import * as path from 'node:path';
import { LOCK_FILES } from '../../../common/domain/drives/lock-files.ts';

const SIGKILL_BIT = 1n << BigInt(constants.signals.SIGKILL - 1);

/** Such a process starts no further I/O. Never rejects, and resolves to false if in doubt. */
export async function isLockedByKilledProcess(directory: string): Promise<boolean> {
  const lockFile = path.join(directory, LOCK_FILES.file);
  const suffix = `/${path.basename(directory)}/${LOCK_FILES.file}`;
  const inode = (await fs.stat(lockFile, { bigint: true }).catch(() => null))?.ino;
  if (inode === undefined) return false;
  const heldLock = new RegExp(`^lock:.* WRITE .*:${inode} `, 'm');
  for (const pid of await listNumbers('/proc')) {
    const thread = await findKilledThread(pid);
    for (const fd of thread === null ? [] : await listNumbers(`${thread}/fd`)) {
      const target = await fs.readlink(`${thread}/fd/${fd}`).catch(() => '');
      if (target.endsWith(suffix) && heldLock.test(await readText(`${thread}/fdinfo/${fd}`))) return true;
    }
  }
  return false;
}

/** Whether this is such a process. Its parent learns nothing of the kill. Never rejects. */
export async function isKilledProcess(pid: number): Promise<boolean> {
  return (await findKilledThread(String(pid))) !== null;
}

/** Returns the directory in /proc of a thread that would exit if it were not blocked. */
async function findKilledThread(pid: string): Promise<string | null> {
  // The main thread has exited, or is blocked too.
  if (!/^State:\s+[ZD]/m.test(await readText(`/proc/${pid}/status`))) return null;
  for (const tid of await listNumbers(`/proc/${pid}/task`)) {
    const status = await readText(`/proc/${pid}/task/${tid}/status`);
    const pending = BigInt(`0x${/^SigPnd:\s+(\w+)/m.exec(status)?.[1] ?? '0'}`);
    if ((pending & SIGKILL_BIT) !== 0n && /^State:\s+D/m.test(status)) return `/proc/${pid}/task/${tid}`;
  }
  return null;
}

async function listNumbers(directory: string): Promise<readonly string[]> {
  return (await fs.readdir(directory).catch(() => [])).filter((name) => /^\d+$/.test(name));
}

/** A process may exit at any time. */
function readText(file: string): Promise<string> {
  return fs.readFile(file, 'utf8').catch(() => '');
}
