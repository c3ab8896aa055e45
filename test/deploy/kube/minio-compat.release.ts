/**
 * Runs the MinIO services of public compose files as Pods, with the minio-compat image and their original command,
 * environment and health check. `npm run test:release -- minio-compat` runs it; the real mc acts as the client.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { V1Container, V1Pod, V1Probe } from '@kubernetes/client-node';
import { requireProgram } from '../../e2e/clients/installed.ts';
import { KubeClient, pollUntil, runCommand } from './kube-client.ts';

interface Pattern {
  readonly name: string;
  /** Compose's `entrypoint` is `command`, and its `command` is `args`. */
  readonly start: Pick<V1Container, 'command' | 'args'>;
  readonly environment: Readonly<Record<string, string>>;
  readonly probe: V1Probe | null;
  /** The buckets that the start command creates. */
  readonly buckets: readonly string[];
}

const IMAGE = process.env['DHT_TEST_COMPAT_IMAGE'] ?? '';
const START_TIMEOUT_MS = 120_000;
const LIVE_PATH = '/minio/health/live';
const CURL_LIVE = { exec: { command: ['curl', '-f', `http://localhost:9000${LIVE_PATH}`] }, timeoutSeconds: 20 };

const LANGFUSE: Pattern = {
  name: 'langfuse',
  start: {
    command: ['sh'],
    args: ['-c', 'mkdir -p /data/langfuse && minio server --address ":9000" --console-address ":9001" /data'],
  },
  environment: { MINIO_ROOT_USER: 'minio', MINIO_ROOT_PASSWORD: 'miniosecret' },
  probe: {
    exec: { command: ['mc', 'ready', 'local'] },
    initialDelaySeconds: 1,
    timeoutSeconds: 5,
    failureThreshold: 5,
  },
  buckets: ['langfuse'],
};
const MILVUS: Pattern = {
  name: 'milvus',
  start: { args: ['minio', 'server', '/minio_data'] },
  environment: { MINIO_ACCESS_KEY: 'minioadmin', MINIO_SECRET_KEY: 'minioadmin' },
  probe: CURL_LIVE,
  buckets: [],
};
const LOKI: Pattern = {
  name: 'loki',
  start: {
    command: ['sh', '-euc', 'mkdir -p /data/loki-data && \\\nmkdir -p /data/loki-ruler && \\\nminio server /data\n'],
  },
  environment: {
    MINIO_ACCESS_KEY: 'loki',
    MINIO_SECRET_KEY: 'supersecret',
    MINIO_PROMETHEUS_AUTH_TYPE: 'public',
    MINIO_UPDATE: 'off',
  },
  probe: CURL_LIVE,
  buckets: ['loki-data', 'loki-ruler'],
};
const PYICEBERG: Pattern = {
  name: 'pyiceberg',
  start: { args: ['server', '/data', '--console-address', ':9001'] },
  environment: { MINIO_ROOT_USER: 'admin', MINIO_ROOT_PASSWORD: 'password', MINIO_DOMAIN: 'minio' },
  probe: null,
  buckets: [],
};
const TESTCONTAINERS: Pattern = {
  name: 'testcontainers',
  start: { args: ['server', '--console-address', ':9001', '/data'] },
  environment: { MINIO_ROOT_USER: 'minioadmin', MINIO_ROOT_PASSWORD: 'minioadmin' },
  probe: { httpGet: { path: LIVE_PATH, port: 9000 } },
  buckets: [],
};

const kube = new KubeClient(`dht-minio-compat-${process.pid}`);
const { namespace } = kube;
const directory = mkdtempSync(path.join(tmpdir(), 'dht-minio-compat-'));
const file = path.join(directory, 'hello.txt');

const runMc = (...args: string[]): Promise<string> => runCommand(requireProgram('mc'), ['-C', directory, ...args]);
const readPod = (name: string): Promise<V1Pod> => kube.core.readNamespacedPod({ namespace, name });

/** Creates a Pod on the root-owned volume `claimName`. */
async function createPod({ name, start, environment, probe }: Pattern, claimName: string): Promise<void> {
  const container: V1Container = {
    name: 'minio',
    image: IMAGE,
    imagePullPolicy: 'IfNotPresent',
    ...start,
    env: Object.entries(environment).map(([variable, value]) => ({ name: variable, value })),
    // A startup probe gives up after its retries, as a compose health check does.
    ...(probe !== null && { startupProbe: { periodSeconds: 1, failureThreshold: 90, ...probe } }),
    volumeMounts: [{ name: 'data', mountPath: name === MILVUS.name ? '/minio_data' : '/data' }],
  };
  const volumes = [{ name: 'data', persistentVolumeClaim: { claimName } }];
  const body = { metadata: { name }, spec: { restartPolicy: 'Never', containers: [container], volumes } };
  await kube.core.createNamespacedPod({ namespace, body });
}

async function createVolume(name: string): Promise<string> {
  const spec = { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };
  await kube.core.createNamespacedPersistentVolumeClaim({ namespace, body: { metadata: { name }, spec } });
  return name;
}

/** Starts the Pod, waits as its compose file does, and sets an alias of the same name. Returns the Pod's address. */
async function startServer(pattern: Pattern, claimName: string): Promise<string> {
  const { name, environment, probe } = pattern;
  await createPod(pattern, claimName);
  const isReady = async (): Promise<boolean> => {
    const { status } = await readPod(name);
    return status?.containerStatuses?.[0]?.ready === true && status.podIP !== undefined;
  };
  await pollUntil(isReady, START_TIMEOUT_MS, `${name} passes its health check`);
  const address = (await readPod(name)).status?.podIP ?? '';
  const [user = '', password = ''] = Object.values(environment);
  const setAlias = async (): Promise<boolean> =>
    (await runMc('alias', 'set', name, `http://${address}:9000`, user, password)).includes('successfully');
  await pollUntil(setAlias, probe === null ? START_TIMEOUT_MS : 0, `mc alias set ${name} succeeds`);
  return address;
}

async function deletePod(name: string): Promise<void> {
  await kube.deletePod(name, 600);
  const isGone = async (): Promise<boolean> =>
    (await kube.core.listNamespacedPod({ namespace })).items.every(({ metadata }) => metadata?.name !== name);
  await pollUntil(isGone, START_TIMEOUT_MS, `${name} exits on SIGTERM`);
}

beforeAll(async () => {
  if (IMAGE === '') throw new Error('Set DHT_TEST_COMPAT_IMAGE to an image built with --target minio-compat.');
  writeFileSync(file, 'hello');
  await kube.core.createNamespace({ body: { metadata: { name: namespace } } });
  // The Service gives every Pod variables such as MINIO_PORT=tcp://...
  const body = { metadata: { name: 'minio' }, spec: { ports: [{ name: 'api', port: 9000 }] } };
  await kube.core.createNamespacedService({ namespace, body });
  const hasAccount = async (): Promise<boolean> =>
    (await kube.core.listNamespacedServiceAccount({ namespace })).items.length > 0;
  await pollUntil(hasAccount, START_TIMEOUT_MS, 'the namespace has a service account');
});

afterAll(async () => {
  await kube.deleteNamespace();
  rmSync(directory, { recursive: true, force: true });
});

test.each([LANGFUSE, MILVUS, LOKI, TESTCONTAINERS])('$name starts and serves objects', async (pattern) => {
  const { name, buckets } = pattern;
  const address = await startServer(pattern, await createVolume(name));
  expect((await runMc('ls', name)).match(/\S+(?=\/$)/gm) ?? []).toEqual(buckets);
  await runMc('mb', '--region', 'auto', `${name}/created`);
  await runMc('cp', file, `${name}/${buckets[0] ?? 'created'}/`);
  expect(await runMc('cat', `${name}/${buckets[0] ?? 'created'}/hello.txt`)).toBe('hello');
  expect(await runMc('ready', name)).toContain('is ready');
  expect((await fetch(`http://${address}:9001/`)).status).toBe(200);
  expect(await kube.core.readNamespacedPodLog({ namespace, name })).not.toContain('has no effect');
  await deletePod(name);
});

test('pyiceberg serves a public bucket on a virtual host, also from a new Pod with new credentials', async () => {
  const volume = await createVolume(PYICEBERG.name);
  await startServer(PYICEBERG, volume);
  await runMc('mb', 'pyiceberg/warehouse');
  // Current releases of mc have renamed "policy set" to "anonymous set".
  await runMc('anonymous', 'set', 'public', 'pyiceberg/warehouse');
  await runMc('cp', file, 'pyiceberg/warehouse/');
  await deletePod(PYICEBERG.name);

  const environment = { ...PYICEBERG.environment, MINIO_ROOT_PASSWORD: 'another password' };
  const address = await startServer({ ...PYICEBERG, name: 'renamed', environment }, volume);
  expect(await runMc('cat', 'renamed/warehouse/hello.txt')).toBe('hello');
  const curlArguments = ['-sf', '--noproxy', '*', '--resolve', `warehouse.minio:9000:${address}`];
  expect(await runCommand('curl', [...curlArguments, 'http://warehouse.minio:9000/hello.txt'])).toBe('hello');
  await deletePod('renamed');
});

test.each([
  ['minio-data', 'mkdir /data/.minio.sys', LANGFUSE.environment, 'dht import --from http://minio:9000'],
  ['no-credentials', 'true', {}, 'no default credentials'],
])('a Pod with %s fails and says why', async (name, setUp, environment, message) => {
  const start = { command: ['sh', '-c', `${setUp} && minio server /data`] };
  await createPod({ name, start, environment, probe: null, buckets: [] }, await createVolume(name));
  await pollUntil(async () => (await readPod(name)).status?.phase === 'Failed', START_TIMEOUT_MS, `${name} fails`);
  expect(await kube.core.readNamespacedPodLog({ namespace, name })).toContain(message);
});
