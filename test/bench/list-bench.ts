/**
 * Measures listing of a million keys on a local three-node cluster with peer TLS: first pages, common prefixes (1,000
 * groups of 1,000 keys) and pagination. Keys are written directly into the stopped nodes' stores, because a million
 * PUTs would take minutes.
 */
import path from 'node:path';
import { performance } from 'node:perf_hooks';
import type { Ballot } from '../../src/common/domain/ballot.ts';
import type { NodeId } from '../../src/common/domain/ids.ts';
import { MAX_LIST_PAGE_SIZE } from '../../src/common/domain/limits.ts';
import { getNodeDirectory } from '../../src/node/lifecycle/node-storage.ts';
import { objectKey } from '../../src/common/domain/hasher.ts';
import { readRssMiB } from '../support/process-memory.ts';
import { RealCluster, waitUntil, type RealNode } from '../support/real-cluster.ts';
import type { Report } from './report.ts';
import { makeRecord, openStore } from './disk-store.ts';

const KEY_COUNT = Number(process.env['BENCH_NAMES'] ?? 1_000_000);
const GROUPS = 1000;
const KEY_BITS = 48;
const PAGES = 50;
const PAGINATION_PAGES = 100;
/** The preload waits for an fsync after this many writes. */
const PRELOAD_BATCH_SIZE = 20_000;

interface Page {
  readonly objects: readonly { readonly name: string }[];
  readonly commonPrefixes: readonly string[];
  readonly cursor?: string;
}

export async function runListBench(report: Report): Promise<void> {
  const cluster = await RealCluster.create({ flags: ['--key-bits', String(KEY_BITS)] });
  try {
    await cluster.startStable(3);
    const bootstrapNode = cluster.nodes[0] as RealNode;
    const { epoch } = await bootstrapNode.ring();
    for (const node of cluster.nodes) await stopNode(node);
    for (const node of cluster.nodes) await preloadStore(path.join(cluster.directory, 'data'), node, epoch);
    const startMs = performance.now();
    for (const node of cluster.nodes) cluster.start(node, ['--join', bootstrapNode.name]);
    for (const node of cluster.nodes) await cluster.waitUntilReady(node, 120_000);
    report({
      label: `startup of 3 nodes with ${KEY_COUNT} objects each, seconds`,
      value: (performance.now() - startMs) / 1000,
    });
    // Wait for the anti-entropy pass that follows startup.
    await waitUntil(
      async () =>
        // `arcs` is the API's field name for token ranges, and `moves` for rebalance progress.
        (await Promise.all(cluster.nodes.map((node) => node.ring()))).every(
          (status) => status.phase === 'stable' && status.moves.arcs === 0,
        ),
      120_000,
      'all nodes are caught up',
    );

    await benchPages(report, cluster, 'first page of 1,000 keys', () => '');
    await benchPages(
      report,
      cluster,
      'page of 1,000 keys under a prefix',
      (i) => `&prefix=bench/${formatGroup(i * 17).slice(0, 2)}`,
    );
    await benchPages(report, cluster, '1,000 common prefixes of 1,000 keys each', () => '&prefix=bench/&delimiter=/');
    await fetch(`${bootstrapNode.url}/bench`, { method: 'PUT' });
    await benchPages(report, cluster, 'page of 1,000 objects over S3', () => '', fetchS3Page);
    await benchPagination(report, bootstrapNode);
    const rssMiB = await Promise.all(cluster.nodes.map((node) => readRssMiB(node.process?.pid ?? 0)));
    report({ label: 'largest node RSS, MiB', value: Math.max(...rssMiB) });
  } finally {
    await cluster.stop();
  }
}

function formatGroup(i: number): string {
  return String(i % GROUPS).padStart(4, '0');
}

async function stopNode(node: RealNode): Promise<void> {
  node.kill('SIGTERM');
  await node.exited;
}

/** Writes every key to the node's store. In a three-node cluster, every node stores every key. */
async function preloadStore(dataDirectory: string, node: RealNode, epoch: number): Promise<void> {
  const directory = getNodeDirectory(dataDirectory, { host: 'localhost', port: node.port });
  const store = await openStore(directory, { name: node.name, keyBits: KEY_BITS });
  for (let i = 0; i < KEY_COUNT; i++) {
    const name = `bench/${formatGroup(i)}/${String(Math.floor(i / GROUPS)).padStart(6, '0')}.jpg`;
    const version: Ballot = { epoch, hlc: 1_700_000_000_000 * 1024 + i, nodeId: 'a'.repeat(32) as NodeId };
    const record = { ...makeRecord(i, 0), version, historyWatermark: version };
    const durableWrite = store.accept(objectKey(name, KEY_BITS), name, version, record);
    if (i % PRELOAD_BATCH_SIZE === 0) await durableWrite;
  }
  await store.waitForFlush();
  await store.close();
}

/** S3 listings include ETags, which require reading the records. */
async function fetchS3Page(node: RealNode): Promise<Page> {
  const text = await (await fetch(`${node.url}/bench?list-type=2`)).text();
  return { objects: [...text.matchAll(/<Key>([^<]*)/g)].map(([, name = '']) => ({ name })), commonPrefixes: [] };
}

async function benchPages(
  report: Report,
  cluster: RealCluster,
  label: string,
  query: (i: number) => string,
  read: (node: RealNode, query: string) => Promise<Page> = fetchPage,
): Promise<void> {
  const latenciesMs: number[] = [];
  for (let i = 0; i < PAGES; i++) {
    const node = cluster.nodes[i % cluster.nodes.length] as RealNode;
    const startMs = performance.now();
    const { objects, commonPrefixes } = await read(node, query(i));
    latenciesMs.push(performance.now() - startMs);
    if (objects.length + commonPrefixes.length !== MAX_LIST_PAGE_SIZE)
      throw new Error(`${label}: unexpected page of ${objects.length} keys and ${commonPrefixes.length} prefixes`);
  }
  latenciesMs.sort((a, b) => a - b);
  const p50Ms = latenciesMs[PAGES >> 1] ?? NaN;
  report({
    label: `listing: ${label}, pages/s`,
    value: (1000 * PAGES) / latenciesMs.reduce((sum, ms) => sum + ms, 0),
    p50Ms,
    p99Ms: latenciesMs.at(-1) ?? NaN,
  });
}

async function benchPagination(report: Report, node: RealNode): Promise<void> {
  const startMs = performance.now();
  let keyCount = 0;
  let cursor = '';
  for (let i = 0; i < PAGINATION_PAGES; i++) {
    const next = await fetchPage(node, cursor === '' ? '' : `&cursor=${cursor}`);
    keyCount += next.objects.length;
    if (next.cursor === undefined) break;
    cursor = next.cursor;
  }
  report({ label: 'listing: pagination, keys/s', value: keyCount / ((performance.now() - startMs) / 1000) });
}

async function fetchPage(node: RealNode, query: string): Promise<Page> {
  const response = await fetch(`${node.url}/v1/objects?limit=${MAX_LIST_PAGE_SIZE}${query}`);
  if (!response.ok) throw new Error(`${response.status} ${await response.text()}`);
  return (await response.json()) as Page;
}
