/** Measures the latency of PUTs and listings that run together, with and without background work on the first node. */
import { readdirSync } from 'node:fs';
import path from 'node:path';
import { isUnfinishedCheckpoint } from '../../src/storage/checkpoint/checkpoint-format.ts';
import { waitUntil } from '../support/real-cluster.ts';
import { summarizeLatencies, type LoadResult } from './http-load.ts';
import { formatKey, TIMEOUT_MS, type Dataset } from './million-dataset.ts';
import type { Report } from './report.ts';

const PUT_CONCURRENCY = 16;
const PAGE_SIZE = 100;
const WARM_UP_SECONDS = 3;
const SECONDS = 5;
const POLL_MS = 50;

export async function measureLatency(dataset: Dataset, report: Report, label = 'no background work'): Promise<void> {
  await runMixedLoad(dataset, AbortSignal.timeout(WARM_UP_SECONDS * 1000));
  reportLatency(report, label, await runMixedLoad(dataset, AbortSignal.timeout(SECONDS * 1000)));
}

/** Grows the log until a checkpoint starts, and measures until it has ended. */
export async function measureCheckpointLatency(dataset: Dataset, report: Report): Promise<void> {
  const directory = path.join(dataset.cluster.getDataDirectory(dataset.getNode(0)), 'log');
  const isWriting = (): boolean => readdirSync(directory).some(isUnfinishedCheckpoint);
  await runUntil(isWriting, (signal) => dataset.growLog(signal));
  const startMs = performance.now();
  const result = await runUntil(
    () => !isWriting(),
    (signal) => runMixedLoad(dataset, signal),
  );
  report({ label: 'checkpoint: seconds', value: (performance.now() - startMs) / 1000 });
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

async function runUntil<T>(isDone: () => boolean, run: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const controller = new AbortController();
  const timer = setInterval(() => {
    if (isDone()) controller.abort();
  }, POLL_MS);
  return run(controller.signal).finally(() => clearInterval(timer));
}

function runMixedLoad(dataset: Dataset, signal: AbortSignal): Promise<[LoadResult, LoadResult]> {
  return Promise.all([dataset.putNewObjects(PUT_CONCURRENCY, signal), listPages(dataset, signal)]);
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
