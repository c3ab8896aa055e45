/** Measures the latency of PUTs and listings that run together, with and without background work on the first node. */
import { setTimeout as sleep } from 'node:timers/promises';
import { waitUntil } from '../support/real-cluster.ts';
import { summarizeLatencies, type LoadResult } from './http-load.ts';
import { formatKey, TIMEOUT_MS, type Dataset } from './million-dataset.ts';
import type { Report } from './report.ts';

const PUT_CONCURRENCY = 16;
const PAGE_SIZE = 100;
const WARM_UP_SECONDS = 3;
const SECONDS = 5;
const POLL_MS = 500;

export async function measureLatency(dataset: Dataset, report: Report, label = 'no background work'): Promise<void> {
  await runMixedLoad(dataset, AbortSignal.timeout(WARM_UP_SECONDS * 1000));
  reportLatency(report, label, await runMixedLoad(dataset, AbortSignal.timeout(SECONDS * 1000)));
}

/** Measures until the PUTs have caused a checkpoint. */
export async function measureCheckpointLatency(dataset: Dataset, report: Report): Promise<void> {
  const node = dataset.getNode(0);
  const countCheckpoints = (): Promise<number> => node.readMetric('dht_storage_checkpoints_total');
  const startCount = await countCheckpoints();
  const isDone = async (): Promise<boolean> => (await sleep(POLL_MS).then(countCheckpoints)) > startCount;
  const controller = new AbortController();
  const [result] = await Promise.all([
    runMixedLoad(dataset, controller.signal),
    waitUntil(isDone, TIMEOUT_MS, 'a checkpoint is written').finally(() => controller.abort()),
  ]);
  report({ label: 'checkpoint: seconds', value: await node.readMetric('dht_storage_checkpoint_duration_seconds') });
  reportLatency(report, 'checkpoint', result);
}

/** The node must have been started with a scan due. */
export async function measureScanLatency(dataset: Dataset, report: Report): Promise<void> {
  const countScanned = (): Promise<number> => dataset.getNode(0).readMetric('dht_jobs_scanned_records_total');
  await waitUntil(async () => (await countScanned()) > 0, TIMEOUT_MS, 'the scan has started');
  const [startCount, startMs] = [await countScanned(), performance.now()];
  await measureLatency(dataset, report, 'scan');
  const perSecond = (1000 * ((await countScanned()) - startCount)) / (performance.now() - startMs);
  report({ label: 'scan: records per second', value: perSecond });
}

export function runMixedLoad(
  dataset: Dataset,
  signal: AbortSignal,
  putConcurrency = PUT_CONCURRENCY,
): Promise<[LoadResult, LoadResult]> {
  return Promise.all([dataset.putNewObjects(putConcurrency, signal), listPages(dataset, signal)]);
}

/** Starts each page at a random key, so that its records are not in the node's cache. */
async function listPages(dataset: Dataset, signal: AbortSignal): Promise<LoadResult> {
  const latencies: number[] = [];
  const startMs = performance.now();
  while (!signal.aborted) {
    const after = formatKey(Math.floor(Math.random() * dataset.loaded.objects));
    const query = { 'list-type': '2', 'max-keys': String(PAGE_SIZE), 'start-after': after };
    const sentMs = performance.now();
    await dataset.send(dataset.getNode(0), 'GET', 'objects', query);
    latencies.push(performance.now() - sentMs);
  }
  return summarizeLatencies(latencies, (performance.now() - startMs) / 1000, 0);
}

function reportLatency(report: Report, label: string, [puts, pages]: [LoadResult, LoadResult]): void {
  report({ ...puts, label: `${label}: PUT/s`, concurrency: PUT_CONCURRENCY, value: puts.perSecond });
  report({ ...pages, label: `${label}: pages of ${PAGE_SIZE} keys/s`, concurrency: 1, value: pages.perSecond });
  report({ label: `${label}: slowest PUT, ms`, value: puts.maxMs });
}
