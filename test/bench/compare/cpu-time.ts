/** Reads the CPU time of servers from /proc, so that any program and any release can be measured. */
import { globSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { setTimeout as sleep } from 'node:timers/promises';
import { readCpuSeconds } from '../../support/process-time.ts';

const IDLE_INTERVAL_MS = 50;
const IDLE_CORES = 0.1;
const MAX_IDLE_INTERVALS = 20;

export interface CpuSnapshot {
  readonly pids: readonly number[];
  /** Includes threads that have exited, but counts in units of 10 ms. */
  readonly totalMs: number;
  /** By thread ID. The ID of a main thread is that of its process. */
  readonly threadMs: ReadonlyMap<number, number>;
}

export interface CpuUse {
  readonly totalMs: number;
  /** Of the busiest main thread, which runs the event loop in Node.js. */
  readonly loopMs: number;
  /** Of the busiest thread of any kind. */
  readonly threadMs: number;
}

export async function sumOver(pids: readonly number[], read: (pid: number) => Promise<number>): Promise<number> {
  return (await Promise.all(pids.map(read))).reduce((sum, value) => sum + value, 0);
}

export async function readCpuSnapshot(pids: readonly number[]): Promise<CpuSnapshot> {
  const readThread = async (file: string): Promise<[number, number]> => {
    // The thread may have exited since the listing.
    const schedstat = await readFile(file, 'utf8').catch(() => '0');
    return [Number(file.split('/').at(-2)), Number.parseInt(schedstat, 10) / 1e6];
  };
  const threads = await Promise.all(globSync(pids.map((pid) => `/proc/${pid}/task/*/schedstat`)).map(readThread));
  return { pids, totalMs: 1000 * (await sumOver(pids, readCpuSeconds)), threadMs: new Map(threads) };
}

/** Waits up to a second for work that outlasts its response, such as the write of the slowest replica. */
export async function readCpuSnapshotWhenIdle(pids: readonly number[]): Promise<CpuSnapshot> {
  let snapshot = await readCpuSnapshot(pids);
  for (let i = 0; i < MAX_IDLE_INTERVALS; i++) {
    const previousMs = sumThreadMs(snapshot);
    await sleep(IDLE_INTERVAL_MS);
    snapshot = await readCpuSnapshot(pids);
    if (sumThreadMs(snapshot) - previousMs < IDLE_CORES * IDLE_INTERVAL_MS) break;
  }
  return snapshot;
}

/** Unlike `totalMs`, this resolves the work of an idle process. */
export function sumThreadMs({ threadMs }: CpuSnapshot): number {
  return threadMs.values().reduce((sum, ms) => sum + ms, 0);
}

export function computeCpuUse(before: CpuSnapshot, after: CpuSnapshot): CpuUse {
  const findMaxMs = (threadIds: Iterable<number>): number =>
    Math.max(...Array.from(threadIds, (id) => (after.threadMs.get(id) ?? 0) - (before.threadMs.get(id) ?? 0)));
  return {
    totalMs: after.totalMs - before.totalMs,
    loopMs: findMaxMs(after.pids),
    threadMs: findMaxMs(after.threadMs.keys()),
  };
}
