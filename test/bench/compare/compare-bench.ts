/** Compares dht with other S3 servers on this machine. docs/reference/performance.md describes the method. */
import { randomBytes } from 'node:crypto';
import { statfsSync, writeFileSync } from 'node:fs';
import os from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { readPrivateMiB } from '../../support/process-memory.ts';
import { readCpuSeconds } from '../../support/process-time.ts';
import { dropPageCache } from '../page-cache.ts';
import { readPublishedResults, renderDocuments } from './documents.ts';
import { runClosedLoop } from './load.ts';
import { formatValue, mergeResults, type ResultRow, type Results, type Sample } from './results.ts';
import { S3Client } from './s3-client.ts';
import { Sandbox } from './sandbox.ts';
import { FOLDER_KEYS, StoredObjects } from './stored-objects.ts';
import { S3_PROFILE, type System } from './systems.ts';
import { renderClientShares, renderSystems, renderTables } from './tables.ts';
import { createWorkloads, type Session, type Workload } from './workloads.ts';

/** Three replicas of the most that the workloads can write, plus overhead. */
const REQUIRED_FREE_GIB = 20;
/** MinIO stores an object as a directory and a file on each of four drives, in blocks of 4 KiB. */
const INODES_PER_OBJECT = 8;
const BYTES_PER_OBJECT = INODES_PER_OBJECT * 4096;
const TMPFS_MAGIC = 0x01021994;
const READY_TIMEOUT_MS = 60_000;
const MEMORY_INTERVAL_MS = 200;
const MEMORY_LABEL = 'Peak private memory';

export interface CompareOptions {
  readonly systems: readonly System[];
  readonly rounds: number;
  /** Duration of each measurement. */
  readonly seconds: number;
  /** Fills each store with this many objects, and drops the page cache before each measurement. */
  readonly coldObjects: number | undefined;
  /** Whether to update the results in the documentation. */
  readonly shouldWrite: boolean;
}

/** Prints progress to stderr and the results to stdout. */
export async function runCompareBench(options: CompareOptions): Promise<void> {
  const { rounds, seconds, coldObjects, shouldWrite } = options;
  checkMachine(coldObjects);
  // Without the permission, fail before the fill.
  if (coldObjects !== undefined) dropPageCache();
  const systems = options.systems.map((system) => ({ ...system, version: system.readVersion() }));
  console.error(renderSystems(systems));
  const workloads = createWorkloads(coldObjects);
  const rows: ResultRow[] = [
    ...workloads.map(({ label, concurrency, distinctReads }) => ({ label, concurrency, distinctReads, samples: {} })),
    { label: MEMORY_LABEL, samples: {} },
  ];
  const installed = systems.filter(({ version }) => version !== null);
  for (let round = 0; round < rounds; round++) {
    // Rotate the order, so that no system always runs first.
    const first = round % installed.length;
    for (const system of [...installed.slice(first), ...installed.slice(0, first)]) {
      console.error(`Round ${round + 1} of ${rounds}: ${system.name}`);
      const samples = await measureSystem(system, workloads, options);
      for (const row of rows) {
        const sample = samples.get(row.label);
        if (sample !== undefined) (row.samples[system.name] ??= []).push(sample);
      }
    }
  }
  const results: Results = {
    date: new Date().toISOString().slice(0, 10),
    machine: describeMachine(),
    rounds,
    seconds,
    coldObjects,
    s3Profile: S3_PROFILE,
    systems: systems.map(({ name, version, configuration, comparedWith }) => ({
      name,
      version,
      configuration,
      comparedWith,
    })),
    rows,
  };
  console.log(`${renderTables(results)}\n\n${renderClientShares(results)}`);
  if (shouldWrite) publish(results);
}

/** A large fill takes long, so cold runs add up system by system. */
function publish(results: Results): void {
  const { warm, cold } = readPublishedResults();
  const next =
    results.coldObjects === undefined ? { warm: results, cold } : { warm, cold: mergeResults(cold, results) };
  for (const [file, text] of Object.entries(renderDocuments(next))) writeFileSync(file, text);
}

/** @param objectCount - Small objects that need room in addition to the workloads. */
export function checkMachine(objectCount = 0): void {
  if (process.platform !== 'linux') throw new Error('The comparison needs Linux: it reads CPU and memory from /proc');
  const { type, bavail, bsize, files, ffree } = statfsSync(os.tmpdir());
  if (type === TMPFS_MAGIC) throw new Error(`${os.tmpdir()} is a tmpfs, where fsync does nothing; set TMPDIR`);
  const requiredGiB = REQUIRED_FREE_GIB + Math.ceil((objectCount * BYTES_PER_OBJECT) / 2 ** 30);
  if (bavail * bsize < requiredGiB * 2 ** 30)
    throw new Error(`${os.tmpdir()} needs ${requiredGiB} GiB of free space; set TMPDIR`);
  // A file system without a fixed number of inodes reports none.
  if (files > 0 && ffree < objectCount * INODES_PER_OBJECT)
    throw new Error(`${os.tmpdir()} needs ${objectCount * INODES_PER_OBJECT} free inodes; set TMPDIR`);
}

export function describeMachine(): string {
  const model = os.cpus()[0]?.model.trim() ?? os.arch();
  return `${os.availableParallelism()} cores (${model}) and ${Math.round(os.totalmem() / 2 ** 30)} GiB of memory`;
}

/** Starts and fills a new store. Returns the samples by the label of their row. */
async function measureSystem(
  system: System,
  workloads: readonly Workload[],
  options: CompareOptions,
): Promise<Map<string, Sample>> {
  const sandbox = new Sandbox();
  // Garage accepts only this format.
  const key = { id: `GK${randomBytes(12).toString('hex')}`, secret: randomBytes(32).toString('hex') };
  let client: S3Client | undefined;
  let memoryTimer: NodeJS.Timeout | undefined;
  try {
    const { endpoints, certificate } = await system.start(sandbox, key);
    client = new S3Client(endpoints, key, certificate);
    await waitUntilWritable(client, endpoints.length, sandbox);
    const { pids } = sandbox;
    // The kernel records only the peak of the whole resident set.
    let peakMiB = 0;
    memoryTimer = setInterval(() => {
      void sumOver(pids, readPrivateMiB).then((mib) => (peakMiB = Math.max(peakMiB, mib)));
    }, MEMORY_INTERVAL_MS);
    const stored = new StoredObjects(client, options.coldObjects ?? FOLDER_KEYS);
    await stored.fill((line) => {
      console.error(`  ${line}`);
    });
    const session: Session = { client, stored, written: new Map() };
    const samples = new Map<string, Sample>();
    for (const workload of workloads) {
      if (workload.requires !== undefined && system.lacks?.includes(workload.requires) === true) continue;
      samples.set(workload.label, await measureWorkload(workload, session, pids, options));
      sandbox.assertRunning();
    }
    return samples.set(MEMORY_LABEL, { value: Math.round(peakMiB) });
  } catch (error) {
    console.error(sandbox.readLogTails());
    throw new Error(`Failed to measure ${system.name}`, { cause: error });
  } finally {
    clearInterval(memoryTimer);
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
  { seconds, coldObjects }: CompareOptions,
): Promise<Sample> {
  const { label, concurrency, warmUp, warmUpConcurrency = concurrency, maxOperations } = workload;
  await workload.prepare?.(session);
  let n = 0;
  const operate = (): Promise<unknown> => workload.operate(session, n++);
  const warmUpLimits = { seconds: warmUp.timeFactor * seconds, minOperations: warmUp.min, maxOperations: warmUp.max };
  const warm = await runClosedLoop(operate, { concurrency: warmUpConcurrency, ...warmUpLimits });
  if (coldObjects !== undefined) dropPageCache();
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
