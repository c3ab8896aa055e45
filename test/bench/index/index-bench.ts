/**
 * Grows one data directory to tens of millions of empty objects, and measures a node with 1 GiB of memory at each size.
 * Targets are counts and CPU times, which depend little on other load.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import { readPeakRssMiB } from '../../support/process-memory.ts';
import { median } from '../median.ts';
import { rewriteObjects } from '../million-clone.ts';
import { ACCESS_KEY, Dataset, TENANTS } from '../million-dataset.ts';
import { evictFromPageCache } from '../page-cache.ts';
import type { Report } from '../report.ts';
import { LimitedNode } from './limited-node.ts';
import { formatShortKey, getRandomKeys, listRandomPages, overwriteRandomKeys, putNewKeys } from './requests.ts';
import { measureSeeks } from './seeks.ts';

export interface IndexBenchOptions {
  /** Ascending. Those that the directory has passed are skipped. */
  readonly keyCounts: readonly number[];
  readonly directory: string | undefined;
}

interface Sample {
  readonly count: number;
  readonly cpuSeconds: number;
}

export const MIN_KEYS = 200_000;
/** Seeks are counted on a copy of the directory. */
const MAX_SEEK_KEYS = 1_000_000;
const MIB = 2 ** 20;
const PROGRAM = path.resolve(import.meta.dirname, '../../../bin/dht.js');
const TARGETS = {
  rssMiB: 600,
  turnMs: 50,
  writtenBytesPerKey: 2560,
  startMiB: 100,
  startRatio: 1.5,
  prefetchMicros: 60,
  scanMicros: 150,
  fsckMicros: 1500,
};
/** A whole usage scan or fsck would take hours at the larger sizes. */
const TIME_BOX_MS = 45_000;
const QUIET_MS = 8000;
const POLL_MS = 3000;
/** The scrub never stops reading. */
const MAX_QUIET_READS = 20;
/** The throttle lets a scan read these in 20 seconds. */
const RESUMED_SCAN_KEYS = 45_000;
const REWRITTEN_KEYS = 30_000;
const TAIL_WRITES = 10_000;
const STARTS = 3;
/** The warm-up of the GETs fills the index cache. */
const WORKLOADS = [
  { label: 'GET', send: getRandomKeys, warmUp: 30_000, count: 10_000, target: { budget: 1.2 } },
  { label: 'PUT of a new key', send: putNewKeys, warmUp: 8000, count: 10_000, target: { budget: 0.05 } },
  { label: 'page of 1,000 keys', send: listRandomPages, warmUp: 10, count: 20, target: {} },
];

/** @throws If a target is missed, after all measurements. */
export async function runIndexBench(print: Report, { keyCounts, directory }: IndexBenchOptions): Promise<void> {
  const dataset = await Dataset.open(directory, { nodeCount: 1, objectBytes: 0, formatKey: formatShortKey });
  const server = new LimitedNode(dataset);
  const misses: string[] = [];
  const report: Report = (row) => {
    print(row);
    if (!(row.value <= (row.budget ?? Infinity))) misses.push(`${row.label} (${dataset.loaded.objects} keys)`);
  };
  const remaining = keyCounts.filter((count) => count >= dataset.loaded.objects);
  if (remaining.length === 0) throw new Error(`The directory already has ${dataset.loaded.objects} keys`);
  let firstStartSeconds: number | undefined;
  try {
    for (const count of remaining) {
      console.log(`-- ${count.toLocaleString('en-US')} keys`);
      await load(server, count, report);
      await measureCompaction(server, report);
      await measureRequests(server, report);
      await measureReadAhead(server, report);
      await measureScan(server, report);
      await measureFsck(server, report);
      const seconds = await measureStart(server, report);
      if (firstStartSeconds === undefined) firstStartSeconds = seconds;
      else report({ label: 'start: CPU ÷ first size', value: seconds / firstStartSeconds, budget: TARGETS.startRatio });
      if (count <= MAX_SEEK_KEYS) await measureSeeks(dataset, report);
    }
  } finally {
    await server.stop();
    await dataset.cluster.stop();
  }
  if (misses.length > 0) throw new Error(`Missed targets:\n${misses.join('\n')}`);
}

async function load(server: LimitedNode, count: number, report: Report): Promise<void> {
  const { dataset, node } = server;
  if (dataset.loaded.objects === 0) {
    await server.start();
    await dataset.waitUntilHealthy();
    for (const bucket of ['objects', 'scratch'] as const) await dataset.send(node, 'PUT', bucket, {});
    await dataset.load('objects', 1);
    await server.stop();
  }
  const missing = count - dataset.loaded.objects;
  if (missing === 0) return;
  const value = (await dataset.clone(count)) / missing;
  report({ label: 'load: index bytes written per added key', value, budget: TARGETS.writtenBytesPerKey });
}

/** A load makes a pass over the index due, which finds the sparse segments. Without one, nothing may be compacted. */
async function measureCompaction(server: LimitedNode, report: Report): Promise<void> {
  const { dataset, node, directory } = server;
  const { objects } = dataset.loaded;
  const stride = Math.floor(objects / REWRITTEN_KEYS);
  const names = Array.from({ length: REWRITTEN_KEYS }, (_, i) => `objects/${formatShortKey(i * stride)}`);
  await rewriteObjects({ name: node.name, directory }, names);
  // Cached pages would stay charged to the loader's cgroup.
  evictFromPageCache(directory);
  await server.start();
  await putNewKeys(dataset, 1);
  // The first request and the first scrape load code.
  await server.countIndexReads();
  server.takeLongestTurnMs();
  await waitUntilQuiet(server);
  const readMetric = (name: string): Promise<number> => node.readMetric(`dht_storage_${name}`);
  report({ label: 'index cache, MiB', value: (await readMetric('index_max_bytes')) / MIB });
  report({ label: 'index bytes stored per key', value: (await readMetric('checkpoint_bytes')) / objects });
  report({ label: 'compaction: segments', value: await readMetric('compacted_segments_total') });
  report({ label: 'compaction: CPU seconds', value: await dataset.readCpuSeconds() });
  await reportBounds(server, 'compaction', report);
}

async function waitUntilQuiet(server: LimitedNode): Promise<void> {
  for (let previous = -Infinity, progress = 0; Math.abs(progress - previous) > MAX_QUIET_READS;) {
    await sleep(QUIET_MS);
    previous = progress;
    progress = (await server.countIndexReads()) + (await server.node.readMetric('dht_storage_log_bytes'));
  }
}

async function measureRequests(server: LimitedNode, report: Report): Promise<void> {
  const { dataset } = server;
  for (const { label, send, warmUp, count, target } of WORKLOADS) {
    await send(dataset, warmUp);
    const [reads, cpuSeconds] = [await server.countIndexReads(), await dataset.readCpuSeconds()];
    const startMs = performance.now();
    // Compilation makes the first requests slow.
    server.takeLongestTurnMs();
    await send(dataset, count);
    report({ label: `${label}: per second`, value: (1000 * count) / (performance.now() - startMs) });
    report({ label: `${label}: CPU µs`, value: (1e6 * ((await dataset.readCpuSeconds()) - cpuSeconds)) / count });
    report({ label: `${label}: index reads`, value: ((await server.countIndexReads()) - reads) / count, ...target });
    await reportBounds(server, label, report);
  }
  await server.stop();
}

/** A whole scan lists all names and reads the log before it visits a record, which outlasts the time box. */
async function measureReadAhead(server: LimitedNode, report: Report): Promise<void> {
  await server.start('now');
  await sleep(QUIET_MS);
  const first = await sampleMetric(server, 'dht_jobs_scan_prefetches_total');
  // The first scrape loads code.
  server.takeLongestTurnMs();
  await sleep(TIME_BOX_MS);
  const last = await sampleMetric(server, 'dht_jobs_scan_prefetches_total');
  reportRate(report, 'usage scan, read-ahead', [first, last], TARGETS.prefetchMicros);
  await reportBounds(server, 'usage scan, read-ahead', report);
  await server.stop();
}

/** Resumes a scan shortly before the last key, so that its read-ahead is short at any size. */
async function measureScan(server: LimitedNode, report: Report): Promise<void> {
  const tenants = Array.from({ length: TENANTS }, (_, i) => formatShortKey(i)).sort();
  const tenantCount = Math.ceil((RESUMED_SCAN_KEYS * TENANTS) / server.dataset.loaded.objects);
  const after = `objects/${tenants.at(-tenantCount - 1) ?? ''}`;
  await server.start({ bucket: 'objects', phase: 'keys', after });
  const waitForRecords = async (count: number): Promise<Sample> => {
    for (const startMs = performance.now(); ; await sleep(POLL_MS)) {
      const sample = await sampleMetric(server, 'dht_jobs_scanned_records_total');
      if (sample.count >= count || performance.now() - startMs >= 2 * TIME_BOX_MS) return sample;
    }
  };
  const samples = [await waitForRecords(1), await waitForRecords(RESUMED_SCAN_KEYS)] as const;
  reportRate(report, 'usage scan', samples, TARGETS.scanMicros);
  await server.stop();
}

/** Measures between two progress lines, because compilation makes the first third slow. */
async function measureFsck(server: LimitedNode, report: Report): Promise<void> {
  const { dataset, node } = server;
  await server.start();
  const env = { DHT_URL: node.url, DHT_ADMIN_URL: node.adminUrl, DHT_TOKEN: `${ACCESS_KEY.id}:${ACCESS_KEY.secret}` };
  const fsck = spawn(process.execPath, [PROGRAM, 'fsck'], { env, timeout: 2 * TIME_BOX_MS, killSignal: 'SIGKILL' });
  const exit = once(fsck, 'exit');
  const findings = text(fsck.stdout);
  const samples: Sample[] = [];
  for await (const line of createInterface(fsck.stderr)) {
    const versions = /Checked (\d+) .*: 0 damaged, 0 unavailable, 0 unverifiable/.exec(line)?.[1];
    if (versions === undefined && line.includes('Checked')) throw new Error(`dht fsck failed: ${line}`);
    if (versions === undefined) continue;
    // The first request loads code.
    if (samples.length === 0) server.takeLongestTurnMs();
    samples.push({ count: Number(versions), cpuSeconds: await dataset.readCpuSeconds() });
  }
  await exit;
  const [first, last] = [samples[Math.floor(samples.length / 3)], samples.at(-1)];
  if (first === undefined || last === undefined || (fsck.exitCode ?? 0) !== 0)
    throw new Error(`dht fsck failed: ${await findings}`);
  reportRate(report, 'fsck', [first, last], TARGETS.fsckMicros);
  await reportBounds(server, 'fsck', report);
  await server.stop();
}

async function sampleMetric({ dataset, node }: LimitedNode, name: string): Promise<Sample> {
  return { count: await node.readMetric(name), cpuSeconds: await dataset.readCpuSeconds() };
}

/** No progress misses the budget. */
function reportRate(report: Report, label: string, [first, last]: readonly [Sample, Sample], budget: number): void {
  const perSecond = (last.count - first.count) / (last.cpuSeconds - first.cpuSeconds);
  report({ label: `${label}: per CPU second`, value: perSecond });
  report({ label: `${label}: CPU µs`, value: 1e6 / perSecond, budget });
}

/** Starts with the same log tail at every size, and an empty page cache. Returns the CPU seconds until ready. */
async function measureStart(server: LimitedNode, report: Report): Promise<number> {
  const { dataset, node, directory } = server;
  await rewriteObjects({ name: node.name, directory }, []);
  await server.start();
  await overwriteRandomKeys(dataset, TAIL_WRITES);
  const tailBytes = await node.readMetric('dht_storage_log_since_checkpoint_bytes');
  report({ label: 'start: log tail, MiB', value: tailBytes / MIB });
  const starts = [];
  for (let i = 0; i < STARTS; i++) {
    await server.stop('SIGKILL');
    evictFromPageCache(directory);
    const startMs = performance.now();
    await server.start();
    const [seconds, mib] = [(performance.now() - startMs) / 1000, server.countBytesReadFromDisk() / MIB];
    starts.push({ seconds, mib, cpu: await dataset.readCpuSeconds() });
  }
  await server.stop();
  const cpuSeconds = median(starts.map(({ cpu }) => cpu));
  report({ label: 'start: seconds', value: median(starts.map(({ seconds }) => seconds)) });
  report({ label: 'start: CPU seconds', value: cpuSeconds });
  report({ label: 'start: MiB read', value: Math.max(...starts.map(({ mib }) => mib)), budget: TARGETS.startMiB });
  return cpuSeconds;
}

async function reportBounds(server: LimitedNode, label: string, report: Report): Promise<void> {
  report({ label: `${label}: peak RSS, MiB`, value: await readPeakRssMiB(server.pid), budget: TARGETS.rssMiB });
  report({ label: `${label}: longest turn, CPU ms`, value: server.takeLongestTurnMs(), budget: TARGETS.turnMs });
}
