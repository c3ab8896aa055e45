/**
 * Compares two clusters that differ in their code or their build. Both stay running and take turns, so that the
 * processes are warm and a drift in the machine's speed affects both. Each ratio is the median of the rounds' ratios.
 *
 * Needs Linux, and about 4 GiB in TMPDIR per round.
 */
import { randomBytes } from 'node:crypto';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { findClusterProblem, pollUntilHealthy } from '../support/cluster-health.ts';
import { readCpuSeconds } from '../support/process-time.ts';
import { RealCluster, waitUntil } from '../support/real-cluster.ts';
import { runClosedLoop } from './compare/load.ts';
import { BUCKET, S3Client } from './compare/s3-client.ts';
import { Sandbox } from './compare/sandbox.ts';
import { median } from './median.ts';
import type { Report } from './report.ts';

interface Variant {
  readonly label: string;
  readonly nodeCount: number;
  readonly code?: string;
  /** The launcher of another build. */
  readonly program?: string;
}

interface Workload {
  /** A GET reads the objects that the PUT of the same size wrote in its warm-up. */
  readonly method: 'PUT' | 'GET';
  readonly size: keyof typeof SIZES;
  readonly concurrency: number;
  /** Requests per round. */
  readonly count: number;
}

interface Sample {
  readonly perSecond: number;
  /** Per request, in all nodes. */
  readonly cpuMs: number;
}

interface Side {
  readonly label: string;
  readonly client: S3Client;
  readonly sandbox: Sandbox;
}

const SIZES = { '4 KiB': 4096, '2 MiB': 2 * 2 ** 20, '64 MiB': 64 * 2 ** 20 } as const;
const SMALL_PUT: Workload = { method: 'PUT', size: '4 KiB', concurrency: 64, count: 3000 };
const SMALL_GET: Workload = { method: 'GET', size: '4 KiB', concurrency: 64, count: 9000 };
const FILE_WORKLOADS: readonly Workload[] = [
  { method: 'PUT', size: '2 MiB', concurrency: 16, count: 96 },
  { method: 'GET', size: '2 MiB', concurrency: 16, count: 384 },
  { method: 'PUT', size: '64 MiB', concurrency: 4, count: 8 },
  { method: 'GET', size: '64 MiB', concurrency: 4, count: 16 },
];
/** Small requests need longer to reach optimized code. */
const SMALL_WARM_UP_ROUNDS = 4;
const KEY = { id: 'bench', secret: 'secret-of-the-bench' };

/** Compares 2+1 with three copies on three nodes, and the small PUTs of 4+2 with three copies on six. */
export async function runCodingBench(report: Report, rounds: number): Promise<void> {
  const pair = (nodeCount: number, code: string): readonly Variant[] => [
    { label: `3 copies on ${nodeCount} nodes`, nodeCount },
    { label: code, nodeCount, code },
  ];
  await compare(report, rounds, pair(3, '2+1'), FILE_WORKLOADS);
  await compare(report, rounds, pair(6, '4+2'), [SMALL_PUT]);
}

/** Compares this build with the one in another checkout, on three nodes with three copies. */
export async function runRegressionBench(report: Report, rounds: number, checkout: string): Promise<void> {
  const variants = [
    { label: 'baseline', nodeCount: 3, program: path.resolve(checkout, 'bin/dht.js') },
    { label: 'this build', nodeCount: 3 },
  ];
  await compare(report, rounds, variants, [SMALL_PUT, SMALL_GET, ...FILE_WORKLOADS]);
}

async function compare(
  report: Report,
  rounds: number,
  variants: readonly Variant[],
  workloads: readonly Workload[],
): Promise<void> {
  const bytes = randomBytes(SIZES['64 MiB']);
  const sides: Side[] = [];
  try {
    for (const variant of variants) sides.push(await start(variant));
    for (const workload of workloads) {
      const body = bytes.subarray(0, SIZES[workload.size]);
      const warmUpRounds = workload.size === '4 KiB' ? SMALL_WARM_UP_ROUNDS : 1;
      const results = sides.map((side) => ({ side, samples: [] as Sample[] }));
      for (let round = 0; round < warmUpRounds + rounds; round++)
        for (const { side, samples } of round % 2 === 0 ? results : results.toReversed()) {
          const sample = await measure(side, workload, body, round);
          if (round >= warmUpRounds) samples.push(sample);
        }
      reportResults(report, workload, results);
    }
  } finally {
    for (const { client, sandbox } of sides) await client.close().then(() => sandbox.close());
  }
}

async function start({ label, nodeCount, code, program }: Variant): Promise<Side> {
  const sandbox = new Sandbox();
  const cluster = await RealCluster.create({ directory: sandbox.directory, usesCompiledBuild: true });
  const environment = { DHT_ROOT_ACCESS_KEY: KEY.id, DHT_ROOT_SECRET_KEY: KEY.secret, DHT_BUCKETS: BUCKET };
  await cluster.bootstrap(nodeCount, code === undefined ? [] : ['--code', code], program, environment).finally(() => {
    for (const { process: child } of cluster.nodes) if (child !== null) sandbox.adopt(child);
  });
  for (const node of cluster.nodes) node.authorization = `Bearer ${KEY.id}:${KEY.secret}`;
  await pollUntilHealthy(() => findClusterProblem(cluster.nodes, nodeCount), 60_000);
  const endpoints = cluster.nodes.map(({ httpPort }) => `127.0.0.1:${httpPort}`);
  const client = new S3Client(endpoints, KEY);
  // The nodes are ready before they have stored the root key and the bucket.
  const isWritable = (): Promise<boolean> => client.send({ method: 'PUT', key: 'ready' }).then(Boolean, () => false);
  for (const endpoint of endpoints) await waitUntil(isWritable, 60_000, `${endpoint} accepts writes`);
  return { label, client, sandbox };
}

async function measure({ client, sandbox }: Side, workload: Workload, body: Buffer, round: number): Promise<Sample> {
  const { method, size, concurrency, count } = workload;
  const headers = { 'x-amz-content-sha256': 'UNSIGNED-PAYLOAD' };
  let n = 0;
  const operate = (): Promise<unknown> =>
    method === 'PUT'
      ? client.send({ method, key: `${SIZES[size]}/${round}/${n++}`, headers, body })
      : client.send({ method, key: `${SIZES[size]}/0/${n++ % (2 * concurrency)}`, expected: body });
  const before = await readCpu(sandbox);
  const load = await runClosedLoop(operate, { concurrency, seconds: 0, minOperations: count, maxOperations: count });
  if (load.failures > 0) throw new Error(`${load.failures} of ${count} requests failed: ${load.firstError}`);
  return { perSecond: count / load.seconds, cpuMs: (1000 * ((await readCpuWhenIdle(sandbox)) - before)) / count };
}

async function readCpu({ pids }: Sandbox): Promise<number> {
  return (await Promise.all(pids.map(readCpuSeconds))).reduce((sum, seconds) => sum + seconds, 0);
}

/** Includes the work of the replicas that finish after the response. */
async function readCpuWhenIdle(sandbox: Sandbox): Promise<number> {
  let seconds = await readCpu(sandbox);
  for (let i = 0, previous = 0; i < 25 && seconds - previous > 0.035; i++) {
    await sleep(200);
    [previous, seconds] = [seconds, await readCpu(sandbox)];
  }
  return seconds;
}

function reportResults(
  report: Report,
  { method, size, concurrency }: Workload,
  results: readonly { readonly side: Side; readonly samples: readonly Sample[] }[],
): void {
  const baseline = results[0]?.samples ?? [];
  for (const [unit, field] of Object.entries({ 'ops/s': 'perSecond', 'server CPU ms': 'cpuMs' } as const))
    for (const { side, samples } of results) {
      const ratios = samples.map((sample, i) => sample[field] / (baseline[i]?.[field] ?? NaN));
      report({
        label: `${method} ${size}, ${unit}: ${side.label}`,
        concurrency,
        value: median(samples.map((sample) => sample[field])),
        ...(samples !== baseline && {
          ratioToBaseline: median(ratios),
          ratioRange: [Math.min(...ratios), Math.max(...ratios)],
        }),
      });
    }
}
