/**
 * Adds a node to a loaded three-node cluster under steady client traffic. Reports streaming throughput relative to the
 * disk, and the effect on client latency. Then adds another node without client traffic.
 *
 * Usage: `npm run bench -- join --gib 2`. All nodes and clients share one machine's disk and CPUs.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { RealRing, until, type RealNode } from '../support/real-ring.ts';
import { sumStreamedBytes, uploadObjects, findPendingWork, planObjects, pollUntil } from './dataset.ts';
import { runLoad, type LoadResult } from './http-load.ts';
import { measureDiskBaseline } from './large-files.ts';
import type { Report } from './report.ts';
import { getRequest, putRequest } from './small-objects.ts';

const INITIAL_NODE_COUNT = 3;
const GIB = 2 ** 30;
const JOIN_TIMEOUT_MS = 3600 * 1000;
const CLIENTS = 8;
const THINK_TIME_MS = 40;
const BASELINE_SECONDS = 8;
const DISK_BASELINE_SECONDS = 3;
const DISK_BASELINE_FILES = 3;
/** Nodes throttle rebalancing for 20 s after the last client request. */
const THROTTLE_EXPIRY_MS = 30_000;
const CLIENT_KEY_COUNT = 300;

export async function runJoinBench(report: Report, { gib }: { readonly gib: number }): Promise<void> {
  const cluster = await RealRing.create({ isBuilt: true });
  try {
    const bootstrapNode = await cluster.startNew([]);
    for (let i = 1; i < INITIAL_NODE_COUNT; i++) await cluster.startNew([bootstrapNode]);
    const members = [...cluster.nodes];
    await until(
      async () => (await findPendingWork(members, INITIAL_NODE_COUNT)) === null,
      60_000,
      'the cluster is fully replicated',
    );
    await uploadObjects(members, planObjects(gib * GIB));
    const diskBaseline = await measureDiskBaseline(DISK_BASELINE_SECONDS);
    const diskRate = diskBaseline.megabytesPerSecond * DISK_BASELINE_FILES;
    report({ label: 'join: raw disk write + fsync, MB/s', perSecond: diskRate });

    const targets = members.map(({ httpPort }) => ({ port: httpPort }));
    const buildGetRequest = getRequest(CLIENT_KEY_COUNT);
    const runClients = (seconds: number): Promise<LoadResult> =>
      runLoad(targets, {
        concurrency: CLIENTS,
        seconds,
        pauseMs: THINK_TIME_MS,
        request: (i) =>
          i % 2 === 0 ? putRequest((i / 2) % CLIENT_KEY_COUNT) : buildGetRequest(((i - 1) / 2) % CLIENT_KEY_COUNT),
        expectStatus: [200, 201],
      });
    // Create the objects and warm up the nodes.
    await runLoad(targets, {
      concurrency: 1,
      seconds: 3,
      request: (i) => putRequest(i % CLIENT_KEY_COUNT),
      expectStatus: [201],
    });
    await runClients(BASELINE_SECONDS / 2);
    const baseline = await runClients(BASELINE_SECONDS);
    report({ label: 'join: client ops/s before the join', ...baseline });

    const rounds: LoadResult[] = [];
    let isJoined = false;
    const clientLoop = (async () => {
      while (!isJoined) rounds.push(await runClients(1));
    })();
    const rate = await measureJoinRate(cluster, bootstrapNode);
    isJoined = true;
    await clientLoop;
    report({ label: 'join: MB/s to the new node', perSecond: rate, ratioToBaseline: rate / diskRate });
    const slowestRound = findSlowest(rounds);
    report({ label: 'join: client ops/s in the slowest second', ...slowestRound });
    const medians = rounds.map(({ p50Ms }) => p50Ms).sort((a, b) => a - b);
    report({
      label: 'join: median client latency, during / before',
      perSecond: (medians[Math.floor(medians.length / 2)] ?? NaN) / baseline.p50Ms,
    });
    await sleep(THROTTLE_EXPIRY_MS);
    const idleRate = await measureJoinRate(cluster, bootstrapNode);
    report({
      label: 'join: MB/s to a new node, without clients',
      perSecond: idleRate,
      ratioToBaseline: idleRate / diskRate,
    });
  } finally {
    await cluster.stop();
  }
}

/** Starts a node and returns its streaming throughput in MB/s, measured from startup to full replication. */
async function measureJoinRate(cluster: RealRing, seed: RealNode): Promise<number> {
  const startMs = performance.now();
  const newNode = await cluster.startNew([seed]);
  // Poll only the new node while it streams. Polling all nodes would generate more load than the clients.
  await pollUntil(async () => (await newNode.view()).progress === null, JOIN_TIMEOUT_MS);
  await pollUntil(async () => (await findPendingWork(cluster.nodes, cluster.nodes.length)) === null, JOIN_TIMEOUT_MS);
  const seconds = (performance.now() - startMs) / 1000;
  return (await sumStreamedBytes([newNode])) / 1e6 / seconds;
}

function findSlowest(rounds: readonly LoadResult[]): LoadResult {
  return rounds.reduce((a, b) => (b.p50Ms > a.p50Ms ? b : a));
}
