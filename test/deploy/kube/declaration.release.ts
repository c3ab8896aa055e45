/**
 * Follows the Helm sections of docs/guides/declarations.md and docs/guides/notifications.md. Needs kubectl on the PATH.
 */
import {
  GetObjectCommand,
  PutBucketNotificationConfigurationCommand,
  PutObjectCommand,
  S3Client,
} from '@aws-sdk/client-s3';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { V1Pod } from '@kubernetes/client-node';
import { randomBytes } from 'node:crypto';
import { CHART } from '../chart/chart-files.ts';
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
let endpoint = '';

const kubectl = (...args: string[]): Promise<string> => runCommand('kubectl', ['-n', namespace, ...args]);
const listPodIds = (): Promise<string> => kubectl('get', 'pods', '-o', 'jsonpath={.items[*].metadata.uid}');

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
}

function buildReceiver(): V1Pod {
  const container = {
    ...{ name: 'receiver', image: IMAGE, imagePullPolicy: 'IfNotPresent', command: ['node', '-e', RECEIVER] },
    securityContext: { allowPrivilegeEscalation: false, capabilities: { drop: ['ALL'] } },
  };
  const securityContext = { runAsNonRoot: true, seccompProfile: { type: 'RuntimeDefault' } };
  return {
    metadata: { name: 'receiver', labels: { app: 'receiver' } },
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

afterAll(() => client.deleteNamespace());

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
  await client.core.createNamespacedPod({ namespace, body: buildReceiver() });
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
