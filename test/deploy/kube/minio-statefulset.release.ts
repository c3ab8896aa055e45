/**
 * Runs four Pods with two volumes each, in the shape of the distributed StatefulSet of MinIO's Helm chart, with only
 * the image changed. Part of the `minio-compat` release suite. The tests build on each other.
 */
import { hash, randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { S3 } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { V1Pod, V1StatefulSet } from '@kubernetes/client-node';
import { KubeClient, pollUntil } from './kube-client.ts';

const IMAGE = process.env['DHT_TEST_COMPAT_IMAGE'] ?? '';
const TIMEOUT_MS = 240_000;
const PODS = ['minio-0', 'minio-1', 'minio-2', 'minio-3'];
const VOLUMES = ['export-0', 'export-1'];
const LABELS = { app: 'minio' };
const PORTS = [{ name: 'http', port: 9000 }];
const Bucket = 'load';
const ROOT = { accessKeyId: 'admin', secretAccessKey: randomBytes(16).toString('hex') };

const kube = new KubeClient(`dht-minio-statefulset-${process.pid}`);
const { namespace } = kube;
/** The SHA-256 of every acknowledged object, by key. */
const acknowledged = new Map<string, string>();
let serviceAddress = '';

function buildStatefulSet(): V1StatefulSet {
  const drives = `http://minio-{0...3}.minio-svc.${namespace}.svc.cluster.local/export-{0...1}`;
  const flags = '-S /etc/minio/certs/ --address :9000 --console-address :9001';
  const container = {
    name: 'minio',
    image: IMAGE,
    imagePullPolicy: 'IfNotPresent',
    command: ['/bin/sh', '-ce', `/usr/bin/docker-entrypoint.sh minio server ${drives} ${flags}`],
    env: [
      { name: 'MINIO_ROOT_USER', value: ROOT.accessKeyId },
      { name: 'MINIO_ROOT_PASSWORD', value: ROOT.secretAccessKey },
      { name: 'MINIO_PROMETHEUS_AUTH_TYPE', value: 'public' },
    ],
    securityContext: { readOnlyRootFilesystem: true },
    volumeMounts: VOLUMES.map((name) => ({ name, mountPath: `/${name}` })),
  };
  const securityContext = { runAsUser: 1000, runAsGroup: 1000, fsGroup: 1000 };
  const claim = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '2Gi' } } };
  return {
    metadata: { name: 'minio' },
    spec: {
      serviceName: 'minio-svc',
      replicas: PODS.length,
      podManagementPolicy: 'Parallel',
      selector: { matchLabels: LABELS },
      template: { metadata: { labels: LABELS }, spec: { securityContext, containers: [container] } },
      volumeClaimTemplates: VOLUMES.map((name) => ({ metadata: { name }, spec: claim })),
    },
  };
}

const readPod = (name: string): Promise<V1Pod> => kube.core.readNamespacedPod({ namespace, name });
const readAddress = async (name: string): Promise<string> => (await readPod(name)).status?.podIP ?? '';
const readLog = (name: string): Promise<string> => kube.core.readNamespacedPodLog({ namespace, name });

/** The chart has no readiness probe, so the Service also sends requests to a starting Pod, and clients retry. */
function connect(address: string): S3 {
  return new S3({
    endpoint: `http://${address}:9000`,
    credentials: ROOT,
    region: 'us-east-1',
    forcePathStyle: true,
    maxAttempts: 10,
    requestHandler: { connectionTimeout: 2_000, requestTimeout: 20_000, throwOnRequestTimeout: true },
  });
}

/** The maintenance check passes only if no node is down and no shard is missing. */
async function waitUntilHealthy(): Promise<void> {
  for (const name of PODS) {
    const isHealthy = async (): Promise<boolean> => {
      const url = `http://${await readAddress(name)}:9000/minio/health/cluster?maintenance=true`;
      return (await fetch(url, { signal: AbortSignal.timeout(5_000) })).ok;
    };
    await pollUntil(isHealthy, TIMEOUT_MS, `${name} is healthy`).catch(async (error: unknown) => {
      throw new Error(`${String(error)}\n${(await readLog(name)).slice(-8_000)}`);
    });
  }
}

async function killPod(name: string): Promise<void> {
  const uid = (await readPod(name)).metadata?.uid;
  await kube.deletePod(name, 0);
  await pollUntil(async () => (await readPod(name)).metadata?.uid !== uid, TIMEOUT_MS, `${name} is replaced`);
}

/** Writes coded and replicated objects through the Service. Returns the errors that outlasted the client's retries. */
async function runUnderLoad(fault: () => Promise<void>): Promise<readonly string[]> {
  const client = connect(serviceAddress);
  const errors: string[] = [];
  const stop = new AbortController();
  const write = async (size: number): Promise<void> => {
    for (; !stop.signal.aborted; await sleep(200)) {
      const [Key, Body] = [randomBytes(8).toString('hex'), randomBytes(size)];
      await client.putObject({ Bucket, Key, Body }).then(
        () => acknowledged.set(Key, hash('sha256', Body)),
        (error: unknown) => errors.push(String(error)),
      );
    }
  };
  const waitForWrites = (): Promise<number> => {
    const target = acknowledged.size + 20;
    return pollUntil(() => Promise.resolve(acknowledged.size >= target), TIMEOUT_MS, 'writes succeed');
  };
  const writers = [1_000, 400_000].map(write);
  try {
    await waitForWrites();
    await fault();
    await waitForWrites();
  } finally {
    stop.abort();
    await Promise.all(writers);
  }
  return errors;
}

async function expectAllObjects(pod: string): Promise<void> {
  const client = connect(await readAddress(pod));
  for (const [Key, digest] of acknowledged) {
    const bytes = await (await client.getObject({ Bucket, Key })).Body?.transformToByteArray();
    expect([Key, hash('sha256', bytes ?? '')]).toEqual([Key, digest]);
  }
}

beforeAll(async () => {
  if (IMAGE === '') throw new Error('Set DHT_TEST_COMPAT_IMAGE to an image built with --target minio-compat.');
  await kube.core.createNamespace({ body: { metadata: { name: namespace } } });
  const spec = { selector: LABELS, ports: PORTS };
  const headless = { ...spec, clusterIP: 'None', publishNotReadyAddresses: true };
  await kube.core.createNamespacedService({ namespace, body: { metadata: { name: 'minio-svc' }, spec: headless } });
  const service = await kube.core.createNamespacedService({ namespace, body: { metadata: { name: 'minio' }, spec } });
  serviceAddress = service.spec?.clusterIP ?? '';
  await kube.apps.createNamespacedStatefulSet({ namespace, body: buildStatefulSet() });
});

afterAll(() => kube.deleteNamespace());

test('the Pods form one cluster', async () => {
  await waitUntilHealthy();
  const logs = await Promise.all(PODS.map(readLog));
  expect(logs.map((log) => log.includes('Generated the cluster secret'))).toEqual([true, false, false, false]);
  await connect(serviceAddress).createBucket({ Bucket });
});

test('killing a Pod under load fails no request and loses no object', async () => {
  expect(await runUnderLoad(() => killPod('minio-2'))).toEqual([]);
  await waitUntilHealthy();
  await expectAllObjects('minio-2');
});

test('the first Pod rejoins after losing its volumes', async () => {
  const wipe = async (): Promise<void> => {
    for (const volume of VOLUMES)
      await kube.core.deleteNamespacedPersistentVolumeClaim({ namespace, name: `${volume}-minio-0` });
    // A Pod that is recreated before its claims are gone would keep them, or wait for them.
    const hasEnrolled = async (): Promise<boolean> => (await readLog('minio-0')).includes('Received the cluster');
    const tryKill = async (): Promise<boolean> => {
      await killPod('minio-0');
      return (await pollUntil(hasEnrolled, 60_000, 'minio-0 enrolls')) >= 0;
    };
    await pollUntil(tryKill, TIMEOUT_MS, 'minio-0 starts on new volumes');
  };
  expect(await runUnderLoad(wipe)).toEqual([]);
  await waitUntilHealthy();
  await expectAllObjects('minio-0');
});
