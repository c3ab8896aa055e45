/**
 * Loads objects into real nodes, and measures the cluster with signed S3 requests at 10% and at 100% of the load, so
 * that growth is visible. Every node stores every object.
 */
import { execFile } from 'node:child_process';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { promisify } from 'node:util';
import { quotaSchema } from '../../src/common/domain/http/bucket-types.ts';
import { readPeakRssMiB, readRssMiB } from '../support/process-memory.ts';
import type { RealNode } from '../support/real-cluster.ts';
import { measureBackupLatency } from './million-backup.ts';
import {
  ACCESS_KEY,
  BATCH_SIZE,
  Dataset,
  OBJECTS_PER_DAY,
  TENANTS,
  VERSION_COUNT,
  type DatasetShape,
} from './million-dataset.ts';
import { measureCheckpointLatency, measureLatency, measureScanLatency } from './million-latency.ts';
import { measureDeletedListing, measureFullListing, measureListings } from './million-listing.ts';
import { evictFromPageCache } from './page-cache.ts';
import type { Report } from './report.ts';

export interface MillionOptions extends DatasetShape {
  readonly objects: number;
  /** Loads by copying one object in the stopped nodes' directories (million-clone.ts), instead of through S3. */
  readonly shouldClone: boolean;
  /** Keeps the data for later runs, which load only what is missing. */
  readonly directory: string | undefined;
  /** Names from MILLION_MEASUREMENTS. */
  readonly measurements: readonly string[];
  readonly idleSeconds: number;
}

type Measurement = (dataset: Dataset, report: Report, options: MillionOptions) => Promise<void>;

/** Fewer objects would not fill the pages that are listed. */
export const MIN_OBJECTS = TENANTS * OBJECTS_PER_DAY;
const MIB = 2 ** 20;
const PROGRAM = path.resolve(import.meta.dirname, '../../bin/dht.js');
const ENABLE_VERSIONING = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';

const MEASUREMENTS: Readonly<Record<string, Measurement>> = {
  // The full listing comes first because it also warms up the nodes.
  'full-listing': measureFullListing,
  listing: measureListings,
  latency: (dataset, report) => measureLatency(dataset, report),
  checkpoint: measureCheckpointLatency,
  backup: measureBackupLatency,
  status: measureStatus,
  restart: measureRestarts,
  scan: async (dataset, report) => {
    await restartWithScan(dataset);
    await measureScanLatency(dataset, report);
  },
  idle: measureIdle,
  'deleted-listing': measureDeletedListing,
};
export const MILLION_MEASUREMENTS = Object.keys(MEASUREMENTS);

export async function runMillionBench(report: Report, options: MillionOptions): Promise<void> {
  const dataset = await Dataset.open(options.directory, options);
  try {
    const tenth = Math.floor(options.objects / 10);
    const counts =
      tenth >= Math.max(MIN_OBJECTS, dataset.loaded.objects) ? [tenth, options.objects] : [options.objects];
    await startCluster(dataset, report);
    for (const count of counts) {
      console.log(`-- ${Math.max(count, dataset.loaded.objects).toLocaleString('en-US')} objects`);
      if (options.shouldClone) await clone(dataset, count, report);
      await load(dataset, count, report);
      await measureFootprint(dataset, report);
      for (const [name, measure] of Object.entries(MEASUREMENTS))
        if (options.measurements.includes(name)) await measure(dataset, report, options);
    }
  } finally {
    await dataset.cluster.stop();
  }
}

async function startCluster(dataset: Dataset, report: Report): Promise<void> {
  const isNew = dataset.loaded.objects === 0;
  const startMs = performance.now();
  for (const node of dataset.cluster.nodes) {
    dataset.startNode(node);
    if (isNew) await dataset.waitUntilReady(node);
  }
  await dataset.waitUntilHealthy();
  if (!isNew) return report({ label: 'start of all nodes until healthy, seconds', value: secondsSince(startMs) });
  for (const bucket of ['objects', 'versions', 'scratch'] as const)
    await dataset.send(dataset.getNode(0), 'PUT', bucket, {});
  await dataset.send(dataset.getNode(0), 'PUT', 'versions', { versioning: '' }, ENABLE_VERSIONING);
}

async function stopCluster({ cluster }: Dataset): Promise<void> {
  for (const node of cluster.nodes) node.kill('SIGTERM');
  await Promise.all(cluster.nodes.map((node) => node.exited));
}

async function restartWithScan(dataset: Dataset): Promise<void> {
  await stopCluster(dataset);
  for (const node of dataset.cluster.nodes) dataset.startNode(node, 'now');
  await dataset.waitUntilHealthy();
}

async function clone(dataset: Dataset, count: number, report: Report): Promise<void> {
  if (dataset.loaded.objects >= count) return;
  await dataset.load('objects', dataset.loaded.objects + 1);
  await stopCluster(dataset);
  await dataset.clone(count);
  await startCluster(dataset, report);
}

async function load(dataset: Dataset, count: number, report: Report): Promise<void> {
  const targets = { objects: count, versions: VERSION_COUNT };
  for (const bucket of ['objects', 'versions'] as const) {
    const missing = targets[bucket] - dataset.loaded[bucket];
    if (missing <= 0) continue;
    await measurePuts(dataset, report, `new ${bucket}`, missing, () => dataset.load(bucket, targets[bucket]));
  }
}

async function measurePuts(
  dataset: Dataset,
  report: Report,
  label: string,
  count: number,
  put: () => Promise<unknown>,
): Promise<void> {
  const startCpu = await dataset.readCpuSeconds();
  const startMs = performance.now();
  await put();
  report({ label: `${label}: PUT/s`, value: count / secondsSince(startMs) });
  const cpuMs = 1000 * ((await dataset.readCpuSeconds()) - startCpu);
  report({ label: `${label}: CPU ms per PUT, all nodes`, value: cpuMs / count });
}

/** Reports the largest value of any node. */
async function measureFootprint({ cluster }: Dataset, report: Report): Promise<void> {
  const readMiB = (metric: string) => async (node: RealNode) => (await node.readMetric(metric)) / MIB;
  const readers: Readonly<Record<string, (node: RealNode) => Promise<number>>> = {
    'RSS, MiB': (node) => readRssMiB(getPid(node)),
    'peak RSS, MiB': (node) => readPeakRssMiB(getPid(node)),
    'index cache, MiB': readMiB('dht_storage_index_bytes'),
    'log, MiB': readMiB('dht_storage_log_bytes'),
    'index files, MiB': readMiB('dht_storage_checkpoint_bytes'),
    'disk use with the reserve file, MiB': readMiB('dht_storage_disk_used_bytes'),
    'open files': (node) => node.readMetric('process_open_fds'),
  };
  for (const [label, read] of Object.entries(readers))
    report({ label: `per node: ${label}`, value: Math.max(...(await Promise.all(cluster.nodes.map(read)))) });
}

/** Background scans are periodic, so only a window of several minutes gives their average cost. */
async function measureIdle(dataset: Dataset, report: Report, { idleSeconds }: MillionOptions): Promise<void> {
  await restartWithScan(dataset);
  const { nodes } = dataset.cluster;
  const countScanned = (): Promise<number> =>
    sum(nodes.map((node) => node.readMetric('dht_jobs_scanned_records_total')));
  console.error(`Idling for ${idleSeconds} s`);
  const startScanned = await countScanned();
  const startCpu = await dataset.readCpuSeconds();
  await sleep(idleSeconds * 1000);
  const cpuSeconds = (await dataset.readCpuSeconds()) - startCpu;
  report({ label: 'idle: CPU per node, % of a core', value: (100 * cpuSeconds) / idleSeconds / nodes.length });
  report({ label: 'idle: records scanned, all nodes', value: (await countScanned()) - startScanned });
  report({ label: 'idle: RSS of one node, MiB', value: await readRssMiB(getPid(dataset.getNode(0))) });
}

async function measureStatus(dataset: Dataset, report: Report): Promise<void> {
  const { url, adminUrl } = dataset.getNode(0);
  const env = {
    ...process.env,
    DHT_URL: url,
    DHT_ADMIN_URL: adminUrl,
    DHT_TOKEN: `${ACCESS_KEY.id}:${ACCESS_KEY.secret}`,
  };
  const runCommand = async (...args: string[]): Promise<string> => {
    const startMs = performance.now();
    const { stdout } = await promisify(execFile)(process.execPath, [PROGRAM, ...args, '--json'], { env });
    report({ label: `dht ${args.join(' ')}, seconds`, value: secondsSince(startMs) });
    return stdout;
  };
  await runCommand('status');
  const { used } = quotaSchema.parse(JSON.parse(await runCommand('bucket', 'quota', 'objects')));
  report({ label: 'bucket usage as of the last scan, objects', value: used?.objects ?? 0 });
}

/**
 * Restarts with a cold page cache. Overwrites objects first, so that the killed node has a log to replay even if this
 * run loaded nothing.
 */
async function measureRestarts(dataset: Dataset, report: Report): Promise<void> {
  await measurePuts(dataset, report, 'overwrites', BATCH_SIZE, () => dataset.putBatch('objects', 0, BATCH_SIZE));
  const node = dataset.getNode(1);
  const replayBytes = await node.readMetric('dht_storage_log_since_checkpoint_bytes');
  report({ label: 'SIGKILL: log to replay, MiB', value: replayBytes / MIB });
  for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
    const stopMs = performance.now();
    node.kill(signal);
    await node.exited;
    if (signal === 'SIGTERM') report({ label: 'SIGTERM: exit, seconds', value: secondsSince(stopMs) });
    evictFromPageCache(dataset.cluster.getDataDirectory(node));
    const startMs = performance.now();
    dataset.startNode(node);
    await dataset.waitUntilReady(node);
    report({ label: `${signal}: restart until ready, seconds`, value: secondsSince(startMs) });
    await dataset.waitUntilHealthy();
    report({ label: `${signal}: restart until healthy, seconds`, value: secondsSince(startMs) });
    report({ label: `${signal}: peak RSS since the restart, MiB`, value: await readPeakRssMiB(getPid(node)) });
  }
}

async function sum(values: readonly Promise<number>[]): Promise<number> {
  return (await Promise.all(values)).reduce((total, value) => total + value, 0);
}

function getPid(node: RealNode): number {
  return node.process?.pid ?? 0;
}

function secondsSince(startMs: number): number {
  return (performance.now() - startMs) / 1000;
}
