/** Reads the CPU time of a process from /proc. Reports 0 on other platforms. */
import { readFile } from 'node:fs/promises';

/** USER_HZ, which is 100 on every Linux architecture that Node supports. */
const TICKS_PER_SECOND = 100;

export async function readCpuSeconds(pid: number): Promise<number> {
  const stat = await readFile(`/proc/${pid}/stat`, 'utf8').catch(() => '');
  // The second field is the command name in parentheses, which may contain spaces.
  const fields = stat.slice(stat.lastIndexOf(')') + 2).split(' ');
  return (Number(fields[11] ?? 0) + Number(fields[12] ?? 0)) / TICKS_PER_SECOND;
}
