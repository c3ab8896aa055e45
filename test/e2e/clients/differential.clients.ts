/**
 * Sends the same random request sequences to a real MinIO server and to a three-node cluster, and compares the
 * responses. Each seed determines one sequence. Set DIFFERENTIAL_SEEDS=FIRST-LAST to select the seeds.
 */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { reservePorts } from '../../support/real-cluster.ts';
import { startServer } from './background-server.ts';
import { compare } from './differential/compare.ts';
import { findUnexplainedFields } from './differential/differences.ts';
import { Endpoint } from './differential/endpoint.ts';
import { Workload } from './differential/workload.ts';
import { requireProgram } from './installed.ts';
import { S3Cluster } from './s3-cluster.ts';

const REQUESTS_PER_SEED = 150;
const MINIO_KEY = { id: 'minio-root', secret: 'minio-root-secret' };
const [, first, last = first] = /^(\d+)(?:-(\d+))?$/.exec(process.env['DIFFERENTIAL_SEEDS'] ?? '0-3') ?? [];
if (first === undefined) throw new Error('DIFFERENTIAL_SEEDS must be a seed or a range such as 0-199.');
const SEEDS = Array.from({ length: Number(last) - Number(first) + 1 }, (_, i) => Number(first) + i);

let runningCluster: S3Cluster | undefined;
let stopMinio: (() => Promise<void>) | undefined;
let createEndpoints: (bucket: string) => readonly [ours: Endpoint, minio: Endpoint];

beforeAll(async () => {
  const minio = requireProgram('minio');
  const cluster = await S3Cluster.start('http');
  runningCluster = cluster;
  const [port] = await reservePorts(1);
  const host = `127.0.0.1:${String(port)}`;
  const env = {
    HOME: cluster.directory('minio-home'),
    MINIO_ROOT_USER: MINIO_KEY.id,
    MINIO_ROOT_PASSWORD: MINIO_KEY.secret,
    MINIO_BROWSER: 'off',
    MINIO_UPDATE: 'off',
  };
  const args = ['server', '--address', host, cluster.directory('minio')];
  stopMinio = await startServer(minio, args, env, `http://${host}/minio/health/cluster`);
  const nodes = ([0, 1, 2] as const).map((index) => new URL(cluster.endpoint(index)).host);
  createEndpoints = (bucket) => [
    new Endpoint(nodes, cluster.credential, bucket),
    new Endpoint([host], MINIO_KEY, bucket),
  ];
});

afterAll(async () => {
  await stopMinio?.();
  await runningCluster?.stop();
});

test.concurrent.each(SEEDS)('seed %i: responses match MinIO, except for known differences', async (seed) => {
  const bucket = `seed-${seed}`;
  let successes = 0;
  for await (const comparison of compare(new Workload(seed, bucket), REQUESTS_PER_SEED, ...createEndpoints(bucket))) {
    const { request, ours, minio } = comparison;
    if (Number(ours['status']) < 300) successes++;
    const fields = findUnexplainedFields(comparison);
    const requestSummary = { ...request, body: typeof request.body === 'string' ? request.body : request.body?.length };
    if (fields.length > 0) throw new Error(JSON.stringify({ fields, request: requestSummary, ours, minio }, null, 2));
  }
  // Guard against a vacuous pass: two servers that reject every request would also agree.
  expect(successes).toBeGreaterThan(REQUESTS_PER_SEED / 3);
});
