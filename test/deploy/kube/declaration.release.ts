/**
 * Follows the Helm sections of docs/guides/declarations.md, docs/guides/application-bucket.md and
 * docs/guides/notifications.md. Needs kubectl on the PATH.
 */
import {
  GetObjectCommand,
  PutBucketNotificationConfigurationCommand,
  PutObjectCommand,
  S3Client,
} from '@aws-sdk/client-s3';
import { afterAll, beforeAll, describe, expect, test } from '@jest/globals';
import type { V1Pod } from '@kubernetes/client-node';
import { randomBytes } from 'node:crypto';
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { parse } from 'yaml';
import { CHART, ROOT } from '../chart/chart-files.ts';
import {
  buildImageArguments,
  findMissingPrerequisite,
  IMAGE,
  KubeClient,
  pollUntil,
  runCommand,
  runHelm,
} from './kube-client.ts';

const RELEASE = 'dht';
/** The kubelet can take two minutes to update a mounted ConfigMap or Secret. */
const TIMEOUT_MS = 300_000;
const SECRETS = { gallery: 'first-secret-of-gallery', reports: 'secret-of-reports', token: 'webhook-token' };
const RECEIVER = `
  require('node:http').createServer(async (request, response) => {
    const { EventName, Key } = await require('node:stream/consumers').json(request);
    console.log(request.headers.authorization, EventName, Key);
    response.end();
  }).listen(8000);`;

const missingPrerequisite = findMissingPrerequisite();
if (missingPrerequisite !== null) throw new Error(missingPrerequisite);

const client = new KubeClient(`dht-declaration-${randomBytes(3).toString('hex')}`);
const { namespace } = client;
const directory = await mkdtemp(`${tmpdir()}/dht-manifests-`);
let endpoint = '';

const kubectl = (...args: string[]): Promise<string> => runCommand('kubectl', ['-n', namespace, ...args]);
const listPodIds = (): Promise<string> => kubectl('get', 'pods', '-o', 'jsonpath={.items[*].metadata.uid}');

/** Makes the kubelet update the volumes now. */
const refreshVolumes = (): Promise<string> =>
  kubectl('annotate', '--overwrite', 'pods', '--all', `refreshed=${Date.now()}`);

/** Installs or upgrades the release, with one user and access key of each name. */
async function declare(buckets: readonly string[], users: readonly string[]): Promise<void> {
  const declaration = {
    buckets: buckets.map((name) => ({ name })),
    users: users.map((name) => ({
      name,
      policies: ['readwrite'],
      keys: [{ accessKey: name, existingSecret: 'app', existingSecretKey: name }],
    })),
  };
  const authTokenSecret = { name: 'app', key: 'token' };
  const webhooks = [{ name: 'receiver', endpoint: `http://receiver.${namespace}.svc:8000/`, authTokenSecret }];
  const values = Object.entries({ declaration, webhooks }).map(([key, value]) => `${key}=${JSON.stringify(value)}`);
  const options = [...buildImageArguments(), ...values.flatMap((value) => ['--set-json', value])];
  await runHelm('upgrade', '--install', RELEASE, CHART, '--namespace', namespace, ...options, '--wait');
  await refreshVolumes();
}

function buildPod(name: string, script: string, fields: object = {}): V1Pod {
  const container = {
    ...{ name, image: IMAGE, imagePullPolicy: 'IfNotPresent', command: ['node', '-e', script], ...fields },
    securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } },
  };
  const securityContext = { runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } };
  return {
    metadata: { name, labels: { app: name } },
    spec: { containers: [container], securityContext, terminationGracePeriodSeconds: 0 },
  };
}

function connect(accessKeyId: string, secretAccessKey: string): S3Client {
  const credentials = { accessKeyId, secretAccessKey };
  return new S3Client({ endpoint, region: 'us-east-1', forcePathStyle: true, credentials });
}

/** Waits until a PutObject succeeds (`OK`) or fails with the given error code. */
async function waitForPut(s3: S3Client, Bucket: string, Key: string, outcome: string): Promise<void> {
  const put = (): Promise<string> =>
    s3.send(new PutObjectCommand({ Bucket, Key, Body: 'hello' })).then(
      () => 'OK',
      (error: unknown) => (error as Error).name,
    );
  await pollUntil(async () => (await put()) === outcome, TIMEOUT_MS, `PUT ${Bucket}/${Key} returns ${outcome}`);
}

beforeAll(async () => {
  await client.createNamespace();
  await client.core.createNamespacedSecret({ namespace, body: { metadata: { name: 'app' }, stringData: SECRETS } });
  await declare(['photos'], ['gallery', 'reports']);
  endpoint = await client.getServiceUrl(RELEASE);
}, 2 * TIMEOUT_MS);

afterAll(async () => {
  await client.deleteNamespace();
  await rm(directory, { recursive: true });
});

test('a declared user writes to a declared bucket', async () => {
  await waitForPut(connect('reports', SECRETS.reports), 'photos', 'first', 'OK');
});

test('an event outlives a pod and reaches a webhook that starts later', async () => {
  const s3 = connect('gallery', SECRETS.gallery);
  const QueueConfigurations = [
    { QueueArn: 'arn:minio:sqs::receiver:webhook', Events: ['s3:ObjectCreated:*' as const] },
  ];
  const request = { Bucket: 'photos', NotificationConfiguration: { QueueConfigurations } };
  await s3.send(new PutBucketNotificationConfigurationCommand(request));
  await waitForPut(s3, 'photos', 'queued', 'OK');
  await client.deletePod('dht-0', 0);
  await client.core.createNamespacedPod({ namespace, body: buildPod('receiver', RECEIVER) });
  await kubectl('expose', 'pod', 'receiver', '--port', '8000');
  await kubectl('wait', '--for=condition=Ready', '--timeout=5m', 'pod/receiver');
  const isDelivered = async (): Promise<boolean> =>
    (await kubectl('logs', 'receiver')).includes(`Bearer ${SECRETS.token} s3:ObjectCreated:Put photos/queued`);
  await pollUntil(isDelivered, TIMEOUT_MS, 'the event is delivered');
  await client.waitUntilReady(RELEASE, 3, TIMEOUT_MS);
});

test('an upgrade and a rotated Secret apply without a restart, and a removed bucket keeps its objects', async () => {
  const podIds = await listPodIds();
  const secretKey = 'second-secret-of-gallery';
  await kubectl('patch', 'secret', 'app', '--patch', JSON.stringify({ stringData: { gallery: secretKey } }));
  await declare(['videos'], ['gallery']);
  const s3 = connect('gallery', secretKey);
  await waitForPut(s3, 'videos', 'first', 'OK');
  await waitForPut(connect('gallery', SECRETS.gallery), 'videos', 'second', 'SignatureDoesNotMatch');
  await waitForPut(connect('reports', SECRETS.reports), 'videos', 'second', 'InvalidAccessKeyId');
  const { Body } = await s3.send(new GetObjectCommand({ Bucket: 'photos', Key: 'first' }));
  expect(await Body?.transformToString()).toBe('hello');
  expect(await listPodIds()).toBe(podIds);
});

test('a rollback restores a user, and the chart tests pass', async () => {
  await runHelm('rollback', RELEASE, '1', '--namespace', namespace);
  await refreshVolumes();
  await waitForPut(connect('reports', SECRETS.reports), 'photos', 'third', 'OK');
  expect(await runHelm('test', RELEASE, '--namespace', namespace)).toMatch(/dht-test-object.*Succeeded/s);
});

const guide = await readFile(`${ROOT}/docs/guides/application-bucket.md`, 'utf8');
const [GUIDE_VALUES = {}, GUIDE_CONTAINER = {}] = [
  ...guide.slice(guide.indexOf('## With the Helm chart')).matchAll(/```yaml\n([^`]+)/g),
].map(([, text = '']) => parse(text) as object);

describe('helm template and kubectl apply, with an immutable cluster Secret', () => {
  const manifests = `${directory}/manifests.yaml`;
  const APPLICATION = `
    const { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_ENDPOINT_URL } = process.env;
    const headers = { authorization: 'Bearer ' + AWS_ACCESS_KEY_ID + ':' + AWS_SECRET_ACCESS_KEY };
    const put = () => fetch(AWS_ENDPOINT_URL + '/v1/objects/photos/app', { method: 'PUT', headers, body: 'hello' });
    setInterval(() => put().then(({ ok }) => console.log(ok ? 'stored' : 'refused'), () => {}), 1000);`;

  async function sync(values: object): Promise<void> {
    const file = `${directory}/values.json`;
    await writeFile(file, JSON.stringify({ ...values, cluster: { existingSecret: 'supplied' } }));
    const options = ['--namespace', namespace, '--kube-version', '1.34.0', '--values', file, ...buildImageArguments()];
    await writeFile(manifests, await runHelm('template', RELEASE, CHART, ...options));
    await kubectl('apply', '--server-side', '-f', manifests);
    await refreshVolumes();
  }

  async function connectWith(secret: string, idEntry: string, keyEntry: string): Promise<S3Client> {
    const read = async (entry: string): Promise<string> => (await client.readSecretEntry(secret, entry)) ?? '';
    await pollUntil(async () => (await read(keyEntry)) !== '', TIMEOUT_MS, `${secret} has ${keyEntry}`);
    return connect(await read(idEntry), await read(keyEntry));
  }
  const connectGallery = (): Promise<S3Client> =>
    connectWith('dht-gallery', 'AWS_ACCESS_KEY_ID', 'AWS_SECRET_ACCESS_KEY');
  const connectRoot = (): Promise<S3Client> => connectWith('dht-cluster', 'rootAccessKey', 'rootSecretKey');

  beforeAll(async () => {
    await runHelm('uninstall', RELEASE, '--namespace', namespace);
    await kubectl('delete', 'pods,pvc,secrets', '--all', '--grace-period=1');
    const stringData = { secret: randomBytes(32).toString('hex') };
    await client.core.createNamespacedSecret({
      namespace,
      body: { metadata: { name: 'supplied' }, immutable: true, stringData },
    });
    await sync(GUIDE_VALUES);
    await client.core.createNamespacedPod({ namespace, body: buildPod('application', APPLICATION, GUIDE_CONTAINER) });
    await client.waitUntilReady(RELEASE, 3, TIMEOUT_MS);
    endpoint = await client.getServiceUrl(RELEASE);
  }, 2 * TIMEOUT_MS);

  test('an application that starts with the installation gets its credentials', async () => {
    await pollUntil(async () => (await kubectl('logs', 'application')).includes('stored'), TIMEOUT_MS, 'it writes');
    await client.deletePod('application', 0);
  });

  test('a repeated sync finds no drift, and changes no credentials', async () => {
    const listVersions = (): Promise<string> =>
      kubectl('get', 'secrets', 'supplied', 'dht-gallery', '-o', 'jsonpath={.items[*].metadata.resourceVersion}');
    const versions = await listVersions();
    const root = await connectRoot();
    for (let round = 0; round < 2; round++) {
      expect(await kubectl('diff', '--server-side', '-f', manifests)).toBe('');
      await sync(GUIDE_VALUES);
    }
    expect(await listVersions()).toBe(versions);
    const { secretAccessKey } = await root.config.credentials();
    expect((await client.readRootKey(RELEASE)).endsWith(secretAccessKey)).toBe(true);
  });

  test('removing the declaration revokes its last user, and a revert restores it, without a restart', async () => {
    const [podIds, s3] = [await listPodIds(), await connectGallery()];
    await sync({});
    await waitForPut(s3, 'photos', 'removed', 'InvalidAccessKeyId');
    await sync(GUIDE_VALUES);
    await waitForPut(s3, 'photos', 'reverted', 'OK');
    expect(await listPodIds()).toBe(podIds);
  });

  test('removing a generated secret key rotates it', async () => {
    const previous = await connectGallery();
    await client.writeSecretEntry('dht-gallery', 'AWS_SECRET_ACCESS_KEY', null);
    await waitForPut(await connectGallery(), 'photos', 'rotated', 'OK');
    await waitForPut(previous, 'photos', 'rotated', 'SignatureDoesNotMatch');
  });

  test('the two entries of the root key follow its rotation', async () => {
    const previous = await connectRoot();
    await waitForPut(previous, 'photos', 'root', 'OK');
    await client.writeSecretEntry('dht-cluster', 'rootKey', null);
    await client.deletePod('dht-2', 1);
    await waitForPut(previous, 'photos', 'root', 'SignatureDoesNotMatch');
    await waitForPut(await connectRoot(), 'photos', 'root', 'OK');
  });
});
