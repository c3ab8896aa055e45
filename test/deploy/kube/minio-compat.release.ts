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
import { PROVISIONING_SCRIPT, SERVER_VARIABLES } from '../../support/minio-provisioning.ts';
import { KubeClient, pollUntil, runCommand } from './kube-client.ts';

interface Pattern {
  readonly name: string;
  /** Compose's `entrypoint` is `command`, and its `command` is `args`. */
  readonly start: Pick<V1Container, 'command' | 'args' | 'securityContext'>;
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
/** Has neither a home directory nor a writable /tmp. */
const RESTRICTED = { runAsUser: 12345, runAsGroup: 12345, readOnlyRootFilesystem: true };
const SELF_PROVISIONING: Pattern = {
  ...LANGFUSE,
  name: 'self-provisioning',
  start: {
    command: [
      'sh',
      '-c',
      '(until mc alias set own http://localhost:9000 minio miniosecret; do sleep 1; done; mc mb own/seeded) & ' +
        'exec minio server /data',
    ],
    securityContext: RESTRICTED,
  },
  probe: { exec: { command: ['sh', '-c', 'mc ready local && mc ls own/seeded'] }, timeoutSeconds: 10 },
  buckets: ['seeded'],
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
  const securityContext = start.securityContext === undefined ? {} : { fsGroup: RESTRICTED.runAsGroup };
  const spec = { restartPolicy: 'Never', securityContext, containers: [container], volumes };
  const body = { metadata: { name }, spec };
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

/** Runs the image in place of minio/mc until it exits, and returns its log. */
async function runClientPod(name: string, start: Omit<V1Container, 'name'>): Promise<string> {
  const containers = [{ name: 'mc', image: IMAGE, imagePullPolicy: 'IfNotPresent', ...start }];
  const body = { metadata: { name }, spec: { restartPolicy: 'Never', containers } };
  await kube.core.createNamespacedPod({ namespace, body });
  const readPhase = async (): Promise<string> => (await readPod(name)).status?.phase ?? '';
  await pollUntil(async () => /Succeeded|Failed/.test(await readPhase()), START_TIMEOUT_MS, `${name} exits`);
  const log = await kube.core.readNamespacedPodLog({ namespace, name });
  if ((await readPhase()) === 'Failed') throw new Error(`${name} failed: ${log}`);
  return log;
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

test.each([LANGFUSE, SELF_PROVISIONING, MILVUS, LOKI, TESTCONTAINERS])(
  '$name starts and serves objects',
  async (pattern) => {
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
  },
);

test('pyiceberg serves a public bucket on a virtual host, also from a new Pod with new credentials', async () => {
  const volume = await createVolume(PYICEBERG.name);
  const url = `http://${await startServer(PYICEBERG, volume)}:9000`;
  const script = `until (/usr/bin/mc config host add minio ${url} admin password) do sleep 1; done;
    /usr/bin/mc rm -r --force minio/warehouse; /usr/bin/mc mb minio/warehouse;
    /usr/bin/mc policy set public minio/warehouse`;
  await runClientPod('pyiceberg-init', { command: ['/bin/sh', '-c', script] });
  await runMc('cp', file, 'pyiceberg/warehouse/');
  await deletePod(PYICEBERG.name);

  const environment = { ...PYICEBERG.environment, MINIO_ROOT_PASSWORD: 'another password' };
  const address = await startServer({ ...PYICEBERG, name: 'renamed', environment }, volume);
  expect(await runMc('cat', 'renamed/warehouse/hello.txt')).toBe('hello');
  const curlArguments = ['-sf', '--noproxy', '*', '--resolve', `warehouse.minio:9000:${address}`];
  expect(await runCommand('curl', [...curlArguments, 'http://warehouse.minio:9000/hello.txt'])).toBe('hello');
  await deletePod('renamed');
});

test('the image provisions a server in place of minio/mc, and carries the license of mc', async () => {
  const server = { ...TESTCONTAINERS, name: 'provisioned', environment: SERVER_VARIABLES };
  const url = `http://${await startServer(server, await createVolume(server.name))}:9000`;
  const env = Object.entries({ ...SERVER_VARIABLES, URL: url }).map(([name, value]) => ({ name, value }));
  const script = `cd /dev/shm; ${PROVISIONING_SCRIPT}`;
  const log = await runClientPod('job', { command: ['/bin/sh', '-c', script], env, securityContext: RESTRICTED });
  expect(log).toContain('Provisioned');

  const { MINIO_ROOT_USER: user, MINIO_ROOT_PASSWORD: password } = SERVER_VARIABLES;
  const alias = [{ name: 'MC_HOST_store', value: url.replace('//', `//${user}:${password}@`) }];
  await runClientPod('arguments', { args: ['mb', 'store/second'], env: alias });
  expect(await runClientPod('command', { args: ['mc', 'ls', 'store'], env: alias })).toContain('second/');
  const notices = await runClientPod('license', { command: ['cat', '/licenses/mc/SOURCE', '/licenses/mc/LICENSE'] });
  expect(notices).toMatch(/package\/minio-client\/0.*madmin-go.*GNU AFFERO GENERAL PUBLIC LICENSE/s);
  await deletePod(server.name);
});

test.each([
  ['minio-data', 'mkdir /data/.minio.sys', LANGFUSE.environment, 'No drive of MinIO is readable'],
  ['no-credentials', 'true', {}, 'no default credentials'],
])('a Pod with %s fails and says why', async (name, setUp, environment, message) => {
  const start = { command: ['sh', '-c', `${setUp} && minio server /data`] };
  await createPod({ name, start, environment, probe: null, buckets: [] }, await createVolume(name));
  await pollUntil(async () => (await readPod(name)).status?.phase === 'Failed', START_TIMEOUT_MS, `${name} fails`);
  expect(await kube.core.readNamespacedPodLog({ namespace, name })).toContain(message);
});
