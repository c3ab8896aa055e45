/**
 * Upgrades from the chart and the image (DHT_TEST_OLD_IMAGE) of release 0.4.0, and rolls back. Needs kubectl on the
 * PATH and the full git history. The tests share one release, in order.
 */
import * as s3 from '@aws-sdk/client-s3';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { OLD_COMMIT } from '../../e2e/upgrade/old-build.ts';
import { BackgroundLoad, requestWithRetry, setBearerToken, sha256Hex } from '../../support/retrying-load.ts';
import { CHART, ROOT } from '../chart/chart-files.ts';
import {
  buildImageArguments,
  findMissingPrerequisite,
  KubeClient,
  pollUntil,
  runCommand,
  runHelm,
} from './kube-client.ts';

const OLD_IMAGE = process.env['DHT_TEST_OLD_IMAGE'] ?? '';
const RELEASE = 'dht';
const REPLICAS = 3;
const TIMEOUT_MS = 300_000;
const Bucket = 'photos';
const OBJECT = { Bucket, Key: 'encrypted' };

const missingPrerequisite = OLD_IMAGE === '' ? 'DHT_TEST_OLD_IMAGE is not set' : findMissingPrerequisite();
if (missingPrerequisite !== null) throw new Error(missingPrerequisite);

const client = new KubeClient(`dht-upgrade-${randomBytes(3).toString('hex')}`);
const { namespace } = client;
const directory = await mkdtemp(`${tmpdir()}/dht-old-chart-`);
let rootKey = '';
let url = '';

const helm = (...args: readonly string[]): Promise<string> => runHelm(...args, '--namespace', namespace);
const kubectl = (...args: readonly string[]): Promise<string> => runCommand('kubectl', ['-n', namespace, ...args]);
/** Resets the image first, because --reuse-values would keep the old one if DHT_TEST_IMAGE is not set. */
const upgrade = (): Promise<string> =>
  helm(
    'upgrade',
    RELEASE,
    CHART,
    '--reuse-values',
    '--set',
    'image.repository=dht,image.tag=',
    ...buildImageArguments(),
  );
const listPodIds = async (): Promise<string[]> => (await client.listPods(RELEASE)).map(({ uid }) => uid);

function connect(key: string): s3.S3Client {
  const [accessKeyId = '', secretAccessKey = ''] = key.split(':');
  const credentials = { accessKeyId, secretAccessKey };
  return new s3.S3Client({ endpoint: url, region: 'us-east-1', forcePathStyle: true, maxAttempts: 8, credentials });
}

/** Returns the distinct statuses that the pods return for a listing. */
async function listStatuses(key: string | null): Promise<number[]> {
  const headers = key === null ? {} : { authorization: `Bearer ${key}` };
  const pods = await client.listPods(RELEASE);
  const responses = await Promise.all(pods.map(({ ip }) => fetch(`http://${ip}:8080/v1/objects`, { headers })));
  return [...new Set(responses.map(({ status }) => status))];
}

async function waitForStatus(key: string, status: number): Promise<void> {
  await pollUntil(async () => (await listStatuses(key)).join() === `${status}`, TIMEOUT_MS, `all pods send ${status}`);
}

/** Runs the action and waits until every pod has been replaced. */
async function replacePods(action: () => Promise<string>): Promise<void> {
  const before = await listPodIds();
  await action();
  await pollUntil(async () => !(await listPodIds()).some((id) => before.includes(id)), TIMEOUT_MS, 'all pods are new');
  await client.waitUntilReady(RELEASE, REPLICAS, TIMEOUT_MS);
}

/** Like `replacePods`, but checks that a client sees no failure and loses no write meanwhile. */
async function replacePodsUnderLoad(prefix: string, action: () => Promise<string>): Promise<void> {
  const load = new BackgroundLoad(url, `${Bucket}/${prefix}`, 1);
  await replacePods(action).finally(async () => {
    expect((await load.stop()).failures).toEqual([]);
  });
  for (const [name, digest] of load.acknowledged)
    expect(sha256Hex((await requestWithRetry('GET', `${url}/v1/objects/${name}`, null)).body)).toBe(digest);
}

async function expectDataAndKey(): Promise<void> {
  const { Body } = await connect(rootKey).send(new s3.GetObjectCommand(OBJECT));
  expect(await Body?.transformToString()).toBe('plaintext');
  expect(await listStatuses(rootKey)).toEqual([200]);
  expect(await listStatuses(null)).toEqual([401]);
}

beforeAll(async () => {
  await runCommand('git', ['-C', ROOT, 'archive', '--output', `${directory}/chart.tar`, OLD_COMMIT, 'charts/dht']);
  await runCommand('tar', ['-xf', `${directory}/chart.tar`, '-C', directory]);
  await client.createNamespace();
  const values = ['--set', 'minReadySeconds=2,shutdown.drainDelaySeconds=3,probes.readiness.periodSeconds=1'];
  await helm('install', RELEASE, `${directory}/charts/dht`, ...buildImageArguments(OLD_IMAGE), ...values);
  await client.waitUntilReady(RELEASE, REPLICAS, TIMEOUT_MS);
  url = await client.getServiceUrl(RELEASE);
  rootKey = await client.readRootKey(RELEASE);
  setBearerToken(rootKey);
  await waitForStatus(rootKey, 200);
  await connect(rootKey).send(new s3.CreateBucketCommand({ Bucket }));
  const put = new s3.PutObjectCommand({ ...OBJECT, Body: 'plaintext', ServerSideEncryption: 'AES256' });
  await pollUntil(() => connect(rootKey).send(put).then(Boolean), TIMEOUT_MS, 'the object is stored');
});
afterAll(async () => {
  await client.deleteNamespace();
  await rm(directory, { recursive: true });
});

test('the chart refuses an upgrade from 0.3.0 before anything changes', async () => {
  const setChartLabel = (version: string): Promise<string> =>
    kubectl('label', 'statefulset', RELEASE, '--overwrite', `helm.sh/chart=dht-${version}`);
  await setChartLabel('0.3.0');
  const message = await upgrade().catch(String);
  await setChartLabel('0.4.0');
  expect(message).toContain('Upgrade to release 0.4.0 first');
  expect(await helm('history', RELEASE, '--output', 'json')).not.toContain('"revision":2');
});

test('helm upgrade keeps the data and the root key', async () => {
  await replacePodsUnderLoad('upgrade', upgrade);
  await expectDataAndKey();
  expect(await helm('test', RELEASE)).toContain('Succeeded');
});

test('helm rollback restores release 0.4.0', async () => {
  await replacePodsUnderLoad('rollback', () => helm('rollback', RELEASE));
  await expectDataAndKey();
});
