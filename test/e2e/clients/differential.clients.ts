/**
 * Sends the same random request sequences to a real MinIO server and to dht, and compares the responses. Object
 * requests go to a three-node cluster, and policies, lifecycle documents and presigned URLs to `dht server`.
 * Each seed determines one sequence.
 */
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { scaled } from '../../support/long-run.ts';
import { reservePorts } from '../../support/real-cluster.ts';
import { startDhtServer, startServer, type DhtServer } from './background-server.ts';
import { compare } from './differential/compare.ts';
import { findUnexplainedFields, type Comparison } from './differential/differences.ts';
import { LifecycleWorkload, PolicyWorkload, PresignedWorkload } from './differential/document-workloads.ts';
import { Endpoint } from './differential/endpoint.ts';
import { Workload } from './differential/workload.ts';
import { requireProgram } from './installed.ts';
import { S3Cluster } from './s3-cluster.ts';

const REQUESTS_PER_SEED = 150;
const MINIO_KEY = { id: 'minio-root', secret: 'minio-root-secret' };
const SEEDS = Array.from({ length: scaled(1, 200) }, (_, seed) => seed);

let runningCluster: S3Cluster | undefined;
let server: DhtServer | undefined;
let stopMinio: (() => Promise<void>) | undefined;
let createEndpoints: (bucket: string, target?: 'server') => readonly [ours: Endpoint, minio: Endpoint];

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
  const { host: serverHost } = (server = await startDhtServer(MINIO_KEY));
  createEndpoints = (bucket, target) => [
    target === 'server'
      ? new Endpoint([serverHost], MINIO_KEY, bucket)
      : new Endpoint(nodes, cluster.credential, bucket),
    new Endpoint([host], MINIO_KEY, bucket),
  ];
});

afterAll(async () => {
  await stopMinio?.();
  await server?.stop();
  await runningCluster?.stop();
});

test.concurrent.each(SEEDS)('seed %i: responses match MinIO, except for known differences', async (seed) => {
  const bucket = `seed-${seed}`;
  let successes = 0;
  for await (const comparison of compare(new Workload(seed, bucket), REQUESTS_PER_SEED, ...createEndpoints(bucket))) {
    if (Number(comparison.ours['status']) < 300) successes++;
    expect(describeUnexplained(comparison)).toEqual([]);
  }
  // Guard against a vacuous pass: two servers that reject every request would also agree.
  expect(successes).toBeGreaterThan(REQUESTS_PER_SEED / 3);
});

const DOCUMENT_WORKLOADS = [
  ['policies', PolicyWorkload, 8],
  ['lifecycle', LifecycleWorkload, 15],
  ['presigned', PresignedWorkload, 40],
] as const;

test.concurrent.each(SEEDS.flatMap((seed) => DOCUMENT_WORKLOADS.map((workload) => [seed, ...workload] as const)))(
  'seed %i: %s match MinIO, except for known differences',
  async (seed, name, DocumentWorkload, stepCount) => {
    const bucket = `${name}-${seed}`;
    const endpoints = createEndpoints(bucket, 'server');
    const comparisons = await Array.fromAsync(compare(new DocumentWorkload(seed, bucket), stepCount, ...endpoints));
    expect(comparisons.flatMap(describeUnexplained)).toEqual([]);
    const governed = comparisons.filter(({ request }) => (request.policy ?? request.presigning) !== undefined);
    expect(governed.length).toBeGreaterThan(0);
  },
);

/** Returns nothing if the table of differences explains the responses. */
function describeUnexplained(comparison: Comparison): readonly object[] {
  const { request, ours, minio } = comparison;
  const fields = findUnexplainedFields(comparison);
  const body = typeof request.body === 'string' ? request.body : request.body?.length;
  return fields.length === 0 ? [] : [{ fields, request: { ...request, body }, ours, minio }];
}
