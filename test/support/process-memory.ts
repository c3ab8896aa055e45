/** Returns the resident set size of a process, or 0 if there is no /proc. */
import { readFile, writeFile } from 'node:fs/promises';

export function readRssMiB(pid: number): Promise<number> {
  return readStatusMiB(pid, /VmRSS:\s+(\d+)/);
}

/** Returns the peak resident set size since the process started or the peak was reset. */
export function readPeakRssMiB(pid: number): Promise<number> {
  return readStatusMiB(pid, /VmHWM:\s+(\d+)/);
}

/** Returns the resident anonymous memory. It excludes mapped files, such as a binary that processes share. */
export function readPrivateMiB(pid: number): Promise<number> {
  return readStatusMiB(pid, /RssAnon:\s+(\d+)/);
}

export async function resetPeakRss(pid: number): Promise<void> {
  await writeFile(`/proc/${pid}/clear_refs`, '5').catch(() => undefined);
}

async function readStatusMiB(pid: number, pattern: RegExp): Promise<number> {
  const status = await readFile(`/proc/${pid}/status`, 'utf8').catch(() => '');
  return Number(pattern.exec(status)?.[1] ?? 0) / 1024;
}
