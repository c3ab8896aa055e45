/** Compares dht with other S3 servers on this machine. docs/reference/performance.md describes the method. */
import { randomBytes } from 'node:crypto';
import { statfsSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { readPeakRssMiB } from '../../support/process-memory.ts';
import { readCpuSeconds } from '../../support/process-time.ts';
import { renderDocuments } from './documents.ts';
import { runClosedLoop } from './load.ts';
import { formatValue, type ResultRow, type Results, type Sample } from './results.ts';
import { S3Client } from './s3-client.ts';
import { Sandbox } from './sandbox.ts';
import type { System } from './systems.ts';
import { renderCpuTables, renderSystems, renderTables } from './tables.ts';
import { createWorkloads, type Session, type Workload } from './workloads.ts';

/** Three replicas of the most that the workloads can write, plus overhead. */
const REQUIRED_FREE_GIB = 20;
const TMPFS_MAGIC = 0x01021994;
const READY_TIMEOUT_MS = 60_000;

export interface CompareOptions {
  readonly systems: readonly System[];
  readonly rounds: number;
  /** Duration of each measurement. */
  readonly seconds: number;
  /** Whether to update the results in the documentation. */
  readonly shouldWrite: boolean;
}

/** Prints progress to stderr and the results to stdout. */
export async function runCompareBench(options: CompareOptions): Promise<void> {
  const { rounds, seconds, shouldWrite } = options;
  checkMachine();
  const systems = options.systems.map((system) => ({ ...system, version: system.readVersion() }));
  console.error(renderSystems(systems));
  const workloads = createWorkloads();
  const rows: ResultRow[] = [
    ...workloads.map(({ label, concurrency, readKeys }) => ({
      label,
      unit: `ops/s at concurrency ${concurrency}`,
      readKeys,
      samples: {},
    })),
    { label: 'Peak memory', unit: 'MiB in all processes (lower is better)', samples: {} },
  ];
  const installed = systems.filter(({ version }) => version !== null);
  for (let round = 0; round < rounds; round++) {
    // Rotate the order, so that no system always runs first.
    const first = round % installed.length;
    for (const system of [...installed.slice(first), ...installed.slice(0, first)]) {
      console.error(`Round ${round + 1} of ${rounds}: ${system.name}`);
      const samples = await measureSystem(system, workloads, seconds);
      for (const [i, row] of rows.entries()) (row.samples[system.name] ??= []).push(samples[i] as Sample);
    }
  }
  const results: Results = {
    date: new Date().toISOString().slice(0, 10),
    machine: describeMachine(),
    rounds,
    seconds,
    systems: systems.map(({ name, version, configuration, comparedWith }) => ({
      name,
      version,
      configuration,
      comparedWith,
    })),
    rows,
  };
  console.log(`${renderTables(results)}\n\n${renderCpuTables(results)}`);
  if (shouldWrite) for (const [file, text] of Object.entries(renderDocuments(results))) writeFileSync(file, text);
}

export function checkMachine(): void {
  if (process.platform !== 'linux') throw new Error('The comparison needs Linux: it reads CPU and memory from /proc');
  const { type, bavail, bsize } = statfsSync(os.tmpdir());
  if (type === TMPFS_MAGIC) throw new Error(`${os.tmpdir()} is a tmpfs, where fsync does nothing; set TMPDIR`);
  if (bavail * bsize < REQUIRED_FREE_GIB * 2 ** 30)
    throw new Error(`${os.tmpdir()} needs ${REQUIRED_FREE_GIB} GiB of free space; set TMPDIR`);
}

export function describeMachine(): string {
  const model = os.cpus()[0]?.model.trim() ?? os.arch();
  return `${os.availableParallelism()} cores (${model}) and ${Math.round(os.totalmem() / 2 ** 30)} GiB of memory`;
}

/** Starts the system with no data. Returns one sample per workload, followed by the peak memory. */
async function measureSystem(system: System, workloads: readonly Workload[], seconds: number): Promise<Sample[]> {
  const sandbox = new Sandbox();
  // Garage accepts only this format.
  const key = { id: `GK${randomBytes(12).toString('hex')}`, secret: randomBytes(32).toString('hex') };
  let client: S3Client | undefined;
  try {
    const endpoints = await system.start(sandbox, key);
    client = new S3Client(endpoints, key);
    await waitUntilWritable(client, endpoints.length, sandbox);
    const session: Session = { client, written: new Map() };
    const samples: Sample[] = [];
    for (const workload of workloads) {
      samples.push(await measureWorkload(workload, session, sandbox.pids, seconds));
      sandbox.assertRunning();
    }
    return [...samples, { value: Math.round(await sumOver(sandbox.pids, readPeakRssMiB)) }];
  } catch (error) {
    console.error(sandbox.readLogTails());
    throw new Error(`Failed to measure ${system.name}`, { cause: error });
  } finally {
    await client?.close();
    await sandbox.close();
  }
}

/** Creates the bucket, and waits until every endpoint accepts a write. */
export async function waitUntilWritable(client: S3Client, endpointCount: number, sandbox: Sandbox): Promise<void> {
  const deadlineMs = performance.now() + READY_TIMEOUT_MS;
  for (;;) {
    sandbox.assertRunning();
    try {
      // Fails if the bucket exists. Any other failure also fails the writes.
      await client.send({ method: 'PUT', key: '' }).catch(() => null);
      for (let i = 0; i < endpointCount; i++)
        await client.send({ method: 'PUT', key: 'ready', body: randomBytes(4096) });
      return;
    } catch (error) {
      if (performance.now() > deadlineMs) throw error;
      await sleep(20);
    }
  }
}

async function measureWorkload(
  workload: Workload,
  session: Session,
  pids: readonly number[],
  seconds: number,
): Promise<Sample> {
  const { label, concurrency, warmUp, maxOperations } = workload;
  let n = 0;
  const operate = (): Promise<unknown> => workload.operate(session, n++);
  const warmUpLimits = { seconds: warmUp.timeFactor * seconds, minOperations: warmUp.min, maxOperations: warmUp.max };
  const warm = await runClosedLoop(operate, { concurrency, ...warmUpLimits });
  const readCpu = (): Promise<[number, number]> =>
    Promise.all([readCpuSeconds(process.pid), sumOver(pids, readCpuSeconds)]);
  const before = await readCpu();
  const load = await runClosedLoop(operate, { concurrency, seconds, minOperations: concurrency, maxOperations });
  const after = await readCpu();
  await workload.verify?.(session);
  const [clientCpu, serverCpu] = [after[0] - before[0], after[1] - before[1]];
  const value = Number((load.successes / load.seconds).toPrecision(4));
  const failures = warm.failures + load.failures;
  const failureNote = failures === 0 ? '' : `, ${failures} FAILED: ${warm.firstError ?? load.firstError}`;
  const serverCpuMs = Number(((1000 * serverCpu) / load.successes).toPrecision(3));
  console.error(`  ${label}: ${formatValue(value)} ops/s, ${formatValue(serverCpuMs)} ms of CPU each${failureNote}`);
  return {
    value,
    failures,
    clientCpuShare: Number((clientCpu / (clientCpu + serverCpu || 1)).toFixed(2)),
    serverCpuMs,
  };
}

export async function sumOver(pids: readonly number[], read: (pid: number) => Promise<number>): Promise<number> {
  return (await Promise.all(pids.map(read))).reduce((sum, value) => sum + value, 0);
}
