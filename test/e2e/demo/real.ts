/**
 * Large-data check on five real processes. Stores thousands of local files and one 4 GiB object, and reads them back
 * while one node joins and another leaves. Verifies bounded memory, the amount of data moved, the listing, and the
 * SHA-256 on every replica. Crashes and network faults are covered by test/e2e/chaos.
 */
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import pMap from 'p-map';
import { compareNames } from '../../../src/common/domain/registers/name-order.ts';
import { computeMinMovedBytes } from '../../support/rebalance-bytes.ts';
import { readPeakRssMiB } from '../../support/process-memory.ts';
import { RealCluster, type RealNode } from '../../support/real-cluster.ts';
import { findClusterProblem, pollUntilHealthy } from '../../support/cluster-health.ts';
import { parseToolArguments } from '../../support/tool-arguments.ts';
import { BUCKET, generateHugeBody, selectLocalFiles, hashStream, type Source } from './sources.ts';
import { getDigest, putSource } from './transfer.ts';

const CONCURRENCY = 16;
/** Kept low, because each check makes three replicas read the entire body. */
const REPLICA_CHECK_CONCURRENCY = 4;
const MAX_UNAVAILABLE_MS = 5_000;
const MAX_MOVED_RATIO = 1.25;
const MAX_RESIDENT_MIB = 300;
const REBALANCE_TIMEOUT_MS = 600_000;
const REPAIR_TIMEOUT_MS = 300_000;
/**
 * Above this size, a replica may omit the body's digest, because it cannot hash the body within the request timeout.
 */
const MAX_INSPECTED_BYTES = 2 ** 30;
const ROOT = path.resolve(import.meta.dirname, '../../..');

const USAGE = `Usage: node test/e2e/demo/real.ts [OPTION...]

Stores local files and one very large object in a five-node cluster, adds and removes a node, and verifies every byte
and each node's peak memory. Needs about 30 GB of disk for a few minutes. Exits with 1 on failure.

  --files 2000      number of files
  --mib 1500        maximum total size of the files, in MiB
  --huge 4096       size of the large object, in MiB; 0 omits it
  --seed 1          seed for the content of the large object`;

const { values: args } = parseToolArguments(USAGE, {
  options: {
    files: { type: 'string', default: '2000' },
    mib: { type: 'string', default: '1500' },
    huge: { type: 'string', default: '4096' },
    seed: { type: 'string', default: '1' },
  },
});

const cluster = await RealCluster.create();
const stored = new Map<string, { readonly sha256: string; readonly version: string }>();
let failureCount = 0;

function check(condition: boolean, expectation: string): void {
  if (condition) return;
  failureCount += 1;
  console.error(`FAILED: ${expectation}`);
}

const formatMiB = (bytes: number): string => `${(bytes / 2 ** 20).toFixed(1)} MiB`;
const listLiveNodes = (): RealNode[] => cluster.nodes.filter(({ isRunning }) => isRunning);

function pickNode(index: number): RealNode {
  const nodes = listLiveNodes();
  return nodes[index % nodes.length] as RealNode;
}

/** Retries connection errors and 5xx responses on the next node, for up to MAX_UNAVAILABLE_MS. */
async function sendWithRetry<T extends { readonly status: number }>(
  source: Source,
  firstNode: number,
  send: (url: string) => Promise<T>,
): Promise<T> {
  let deadline: number | null = null;
  for (let i = firstNode; deadline === null || performance.now() < deadline; i++) {
    const response = await send(pickNode(i).objectUrl(source.name)).catch(() => null);
    if (response !== null && response.status < 500) return response;
    deadline ??= performance.now() + MAX_UNAVAILABLE_MS;
    await sleep(50);
  }
  throw new Error(`${source.name} was unavailable for more than ${MAX_UNAVAILABLE_MS} ms`);
}

async function put(source: Source, index: number): Promise<void> {
  const sha256 = await hashStream(source.open());
  const { status, text } = await sendWithRetry(source, index, (url) => putSource(url, source, index % 3 !== 0));
  if (status > 201) throw new Error(`PUT ${source.name}: ${status} ${text}`);
  stored.set(source.name, { sha256, version: (JSON.parse(text) as { version: string }).version });
}

async function checkContent(source: Source, index: number): Promise<void> {
  const { status, sha256, bytes } = await sendWithRetry(source, index, getDigest);
  check(
    status === 200 && sha256 === stored.get(source.name)?.sha256,
    `GET ${source.name} returns the stored content (status ${status}, ${bytes} of ${source.size} bytes)`,
  );
}

/** Waits for repair, because a slow replica is dropped from an upload and receives the body later. */
async function checkReplicas(source: Source, index: number): Promise<void> {
  const expected = stored.get(source.name);
  const deadline = performance.now() + REPAIR_TIMEOUT_MS;
  for (;;) {
    const { preferenceList } = await pickNode(index).explain(source.name);
    const isComplete =
      preferenceList.length === 3 &&
      preferenceList.every(
        ({ holds: record }) =>
          record?.durable === true &&
          record.version === expected?.version &&
          (record.sha256 === expected.sha256 || (record.sha256 === null && source.size > MAX_INSPECTED_BYTES)),
      );
    if (isComplete || performance.now() > deadline) {
      check(isComplete, `three replicas store ${source.name}: ${JSON.stringify(preferenceList)}`);
      return;
    }
    await sleep(1_000);
  }
}

async function checkMemory(): Promise<void> {
  for (const node of listLiveNodes()) {
    const peak = await readPeakRssMiB(node.process?.pid ?? 0);
    console.log(`  ${node.name}: peak RSS ${peak.toFixed(0)} MiB`);
    check(peak < MAX_RESIDENT_MIB, `${node.name} stays below ${MAX_RESIDENT_MIB} MiB`);
  }
}

async function checkListing(): Promise<void> {
  const names: string[] = [];
  let cursor: string | undefined;
  for (let i = 0; i === 0 || cursor !== undefined; i++) {
    const query = new URLSearchParams({ limit: '300', ...(cursor !== undefined && { cursor }) });
    const response = await fetch(`${pickNode(i).url}/v1/objects?${query}`);
    const page = (await response.json()) as { objects: { name: string }[]; cursor?: string };
    if (!response.ok) throw new Error(`Listing failed: ${JSON.stringify(page)}`);
    names.push(...page.objects.map(({ name }) => name));
    cursor = page.cursor;
  }
  check(
    JSON.stringify(names) === JSON.stringify([...stored.keys()].sort(compareNames)),
    `the listing matches the stored keys (${names.length} of ${stored.size})`,
  );
}

async function sumReceivedBytes(nodes: readonly RealNode[]): Promise<number> {
  const counts = await pMap(nodes, (node) =>
    node.readMetric('dht_rebalance_transferred_bytes_total', 'direction="in"'),
  );
  return counts.reduce((sum, count) => sum + count, 0);
}

async function waitForRebalance(nodeCount: number): Promise<void> {
  await pollUntilHealthy(() => findClusterProblem(listLiveNodes(), nodeCount), REBALANCE_TIMEOUT_MS);
}

async function leave(node: RealNode): Promise<void> {
  await node.requestAdmin('/v1/node/leave?force=true', { method: 'POST' });
  const exitCode = await Promise.race([node.exited, sleep(REBALANCE_TIMEOUT_MS, -1)]);
  check(exitCode === 0, 'the leaving node exits with code 0');
}

try {
  const directories = ['/usr/share', '/usr/lib', path.join(ROOT, 'node_modules'), path.join(ROOT, '.git/objects/pack')];
  const files = await selectLocalFiles(directories, Number(args.files), Number(args.mib) * 2 ** 20);
  check(files.length >= Number(args.files), `${args.files} local files are available (found ${files.length})`);
  // The large object comes first, so that its transfer overlaps all the others.
  const sources = Number(args.huge) > 0 ? [generateHugeBody(Number(args.huge), Number(args.seed)), ...files] : files;
  await cluster.startStable(5);
  check((await fetch(`${pickNode(0).url}/${BUCKET}`, { method: 'PUT' })).ok, 'the bucket is created');
  const [seed, leaving] = cluster.nodes as [RealNode, RealNode];

  console.log(`Storing ${sources.length} objects, ${formatMiB(sources.reduce((sum, { size }) => sum + size, 0))}`);
  await pMap(sources, put, { concurrency: CONCURRENCY });
  await checkMemory();
  // Finish repairs first, so that they do not count as rebalancing traffic.
  await pMap(sources, checkReplicas, { concurrency: REPLICA_CHECK_CONCURRENCY });

  console.log('Reading while a sixth node joins');
  const initialLayout = await seed.ring();
  const receivedBefore = await sumReceivedBytes(cluster.nodes);
  await Promise.all([pMap(sources, checkContent, { concurrency: CONCURRENCY }), cluster.startNew([seed])]);
  await waitForRebalance(6);
  const expandedLayout = await seed.ring();

  console.log(`Reading while ${leaving.name} leaves`);
  const receivedByLeavingNode = await sumReceivedBytes([leaving]);
  await Promise.all([pMap(sources, checkContent, { concurrency: CONCURRENCY }), leave(leaving)]);
  await waitForRebalance(5);
  await checkMemory();

  const minimum =
    computeMinMovedBytes(initialLayout, expandedLayout, sources) +
    computeMinMovedBytes(expandedLayout, await seed.ring(), sources);
  const moved = (await sumReceivedBytes(listLiveNodes())) + receivedByLeavingNode - receivedBefore;
  console.log(`Rebalancing moved ${formatMiB(moved)}; the minimum is ${formatMiB(minimum)}`);
  check(moved <= MAX_MOVED_RATIO * minimum, `rebalancing moves at most ${MAX_MOVED_RATIO} times the minimum`);

  await checkListing();
  await pMap(sources, checkReplicas, { concurrency: REPLICA_CHECK_CONCURRENCY });
} finally {
  await cluster.stop();
}
console.log(failureCount === 0 ? 'All checks passed.' : `${failureCount} checks failed.`);
process.exit(failureCount === 0 ? 0 : 1);
