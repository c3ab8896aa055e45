/** Measures the rows on each system, in alternating rounds. */
import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { readPrivateMiB } from '../../support/process-memory.ts';
import { readCpuSeconds } from '../../support/process-time.ts';
import { dropPageCache } from '../page-cache.ts';
import { ROOT } from './builds.ts';
import { createCli } from './cli.ts';
import { computeCpuUse, readCpuSnapshotWhenIdle, sumOver } from './cpu-time.ts';
import { runClosedLoop } from './load.ts';
import { formatValue, type ResultRow, type Sample } from './results.ts';
import type { Session, Workload } from './rows/workload.ts';
import { S3Client } from './s3-client.ts';
import { Sandbox } from './sandbox.ts';
import { FOLDER_KEYS, StoredObjects } from './stored-objects.ts';
import type { System } from './systems.ts';

const READY_TIMEOUT_MS = 60_000;
const MEMORY_INTERVAL_MS = 200;
const MEMORY_LABEL = 'Peak private memory';

export interface Plan {
  readonly systems: readonly System[];
  readonly workloads: readonly Workload[];
  readonly rounds: number;
  /** Duration of each measurement. */
  readonly seconds: number;
  /** Fills each store with this many objects, and drops the page cache before each measurement. */
  readonly coldObjects: number | undefined;
}

type Log = (line: string) => void;

/** Returns a row for each workload, and one for memory. @throws If a request fails or a response is wrong. */
export async function measureRounds(plan: Plan, log: Log): Promise<ResultRow[]> {
  const { systems, workloads, rounds } = plan;
  const rows: ResultRow[] = [
    ...workloads.map(({ id, label, isPublished, concurrency, distinctReads }) => {
      return { id, label, isPublished, concurrency, distinctReads, samples: {} };
    }),
    { label: MEMORY_LABEL, samples: {} },
  ];
  for (let round = 0; round < rounds; round++) {
    // Rotate the order, so that no system always runs first.
    const first = round % systems.length;
    for (const system of [...systems.slice(first), ...systems.slice(0, first)]) {
      log(`Round ${round + 1} of ${rounds}: ${system.name}`);
      const samples = await measureSystem(system, plan, (line) => {
        log(`  ${line}`);
      });
      for (const row of rows) {
        const sample = samples.get(row.id ?? row.label);
        if (sample !== undefined) (row.samples[system.name] ??= []).push(sample);
      }
    }
  }
  return rows;
}

/** Starts a new store. Returns the samples by the ID of their row. */
async function measureSystem(system: System, plan: Plan, log: Log): Promise<Map<string, Sample>> {
  const sandbox = new Sandbox();
  // Garage accepts only this format.
  const key = { id: `GK${randomBytes(12).toString('hex')}`, secret: randomBytes(32).toString('hex') };
  let client: S3Client | undefined;
  let memoryTimer: NodeJS.Timeout | undefined;
  try {
    const gateways = await system.start(sandbox, key);
    client = new S3Client(gateways.endpoints, key, gateways.certificate);
    await waitUntilWritable(client, gateways.endpoints.length, sandbox);
    const { pids } = sandbox;
    // The kernel records only the peak of the whole resident set.
    let peakMiB = 0;
    memoryTimer = setInterval(() => {
      void sumOver(pids, readPrivateMiB).then((mib) => (peakMiB = Math.max(peakMiB, mib)));
    }, MEMORY_INTERVAL_MS);
    const session: Session = {
      client,
      stored: new StoredObjects(client, plan.coldObjects ?? FOLDER_KEYS),
      cli: createCli(system.build?.checkout ?? ROOT, sandbox.directory, gateways, key),
    };
    const workloads = plan.workloads.filter(({ requires }) => !system.lacks?.some((feature) => feature === requires));
    let needsFill = plan.coldObjects !== undefined || workloads.some(({ usesStoredObjects }) => usesStoredObjects);
    const samples = new Map<string, Sample>();
    const warmedUp = new Set<string>();
    for (const workload of workloads) {
      if (needsFill && workload.isFirst !== true) {
        await session.stored.fill(log);
        needsFill = false;
      }
      const { id, writer } = workload;
      if (writer !== undefined && !warmedUp.has(writer.id)) await warmUp(writer, session, 0);
      warmedUp.add(id).add(writer?.id ?? id);
      const sample = await measureWorkload(workload, session, pids, plan).catch((error: unknown) => {
        throw new Error(`The row ${id} failed`, { cause: error });
      });
      log(`${id}: ${formatValue(sample.value)} ops/s, ${formatValue(sample.serverCpuMs)} ms of CPU each`);
      const { loopCpuMs: _, ...withoutLoop } = sample;
      samples.set(id, system.build === undefined ? withoutLoop : sample);
      sandbox.assertRunning();
    }
    return samples.set(MEMORY_LABEL, { value: Math.round(peakMiB) });
  } catch (error) {
    log(sandbox.readLogTails());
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

/** Returns the number of operations. */
async function warmUp(workload: Workload, session: Session, seconds: number): Promise<number> {
  const { min, max, timeFactor } = workload.warmUp;
  await workload.prepare?.(session);
  let n = 0;
  await runClosedLoop(() => workload.operate(session, n++), {
    concurrency: workload.warmUpConcurrency ?? workload.concurrency,
    seconds: timeFactor * seconds,
    minOperations: min,
    maxOperations: max,
  });
  return n;
}

async function measureWorkload(
  workload: Workload,
  session: Session,
  pids: readonly number[],
  { seconds, coldObjects }: Plan,
): Promise<Required<Sample>> {
  const { concurrency, minOperations = concurrency, maxOperations, requestsPerOperation = 1 } = workload;
  let n = await warmUp(workload, session, seconds);
  if (coldObjects !== undefined) dropPageCache();
  const before = await readCpuSnapshotWhenIdle(pids);
  const clientBefore = await readCpuSeconds(process.pid);
  const limits = { concurrency, seconds, minOperations, maxOperations };
  const load = await runClosedLoop(() => workload.operate(session, n++), limits);
  const clientMs = 1000 * ((await readCpuSeconds(process.pid)) - clientBefore);
  const { totalMs, loopMs, threadMs } = computeCpuUse(before, await readCpuSnapshotWhenIdle(pids));
  await workload.verify?.(session, n - 1);
  const requests = load.operations * requestsPerOperation;
  const divide = (dividend: number, divisor: number): number => Number((dividend / divisor).toPrecision(4));
  return {
    value: divide(requests, load.seconds),
    clientCpuShare: divide(clientMs, clientMs + totalMs || 1),
    serverCpuMs: divide(totalMs, requests),
    loopCpuMs: divide(loopMs, requests),
    threadCpuMs: divide(threadMs, requests),
  };
}
