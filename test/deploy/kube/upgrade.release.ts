/**
 * Follows "Upgrading from 0.3.0" in docs/operations/kubernetes.md with that release's chart and image
 * (DHT_TEST_OLD_IMAGE). Needs kubectl on the PATH and the full git history. The tests share one release, in order.
 */
import * as s3 from '@aws-sdk/client-s3';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { randomBytes } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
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

const OLD_COMMIT = 'd810191f';
const OLD_IMAGE = process.env['DHT_TEST_OLD_IMAGE'] ?? '';
const RELEASE = 'dht';
const SECRET = 'dht-cluster';
const REPLICAS = 3;
const TIMEOUT_MS = 300_000;
const Bucket = 'photos';
const OBJECT = { Bucket, Key: 'encrypted' };

const missingPrerequisite = OLD_IMAGE === '' ? 'DHT_TEST_OLD_IMAGE is not set' : findMissingPrerequisite();
if (missingPrerequisite !== null) throw new Error(missingPrerequisite);

const client = new KubeClient(`dht-upgrade-${randomBytes(3).toString('hex')}`);
const { namespace } = client;
const directory = await mkdtemp(`${tmpdir()}/dht-old-chart-`);
/** The generated token, as "first:TOKEN". */
let first = '';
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

/** Runs the action and waits until every pod has been replaced. Returns the action's output. */
async function replacePods(action: () => Promise<string>): Promise<string> {
  const before = await listPodIds();
  const output = await action();
  await pollUntil(async () => !(await listPodIds()).some((id) => before.includes(id)), TIMEOUT_MS, 'all pods are new');
  await client.waitUntilReady(RELEASE, REPLICAS, TIMEOUT_MS);
  return output;
}

/** Like `replacePods`, but checks that a client of the token sees no failure and loses no write meanwhile. */
async function replacePodsUnderLoad(prefix: string, action: () => Promise<string>): Promise<string> {
  const load = new BackgroundLoad(url, `${Bucket}/${prefix}`, 1);
  const output = await replacePods(action).finally(async () => {
    expect((await load.stop()).failures).toEqual([]);
  });
  for (const [name, digest] of load.acknowledged)
    expect(sha256Hex((await requestWithRetry('GET', `${url}/v1/objects/${name}`, null)).body)).toBe(digest);
  return output;
}

async function expectFirstOwnsBucket(): Promise<void> {
  const storage = connect(first);
  const { Body } = await storage.send(new s3.GetObjectCommand({ ...OBJECT, ExpectedBucketOwner: 'first' }));
  expect(await Body?.transformToString()).toBe('plaintext');
  const { Buckets, Owner } = await storage.send(new s3.ListBucketsCommand());
  expect([Buckets?.map(({ Name }) => Name), Owner?.ID]).toEqual([[Bucket], 'first']);
  expect([await listStatuses(first), await listStatuses(null)]).toEqual([[200], [401]]);
}

/** Annotating a pod makes the kubelet update its mounted Secret at once. */
async function writeTokens(tokens: string): Promise<void> {
  await client.writeSecretEntry(SECRET, 'tokens', tokens);
  await kubectl('annotate', 'pods', '--all', '--overwrite', `refreshed=${Date.now()}`);
}

beforeAll(async () => {
  await runCommand('git', ['-C', ROOT, 'archive', '--output', `${directory}/chart.tar`, OLD_COMMIT, 'charts/dht']);
  await runCommand('tar', ['-xf', `${directory}/chart.tar`, '-C', directory]);
  await client.createNamespace();
  const values = ['--set', 'minReadySeconds=2,shutdown.drainDelaySeconds=3,probes.readiness.periodSeconds=1'];
  await helm('install', RELEASE, `${directory}/charts/dht`, ...buildImageArguments(OLD_IMAGE), ...values);
  await client.waitUntilReady(RELEASE, REPLICAS, TIMEOUT_MS);
  url = await client.getServiceUrl(RELEASE);
  first = (await client.readSecretEntry(SECRET, 'tokens')) ?? '';
  setBearerToken(first);
  await waitForStatus(first, 200);
  await connect(first).send(new s3.CreateBucketCommand({ Bucket }));
  const put = new s3.PutObjectCommand({ ...OBJECT, Body: 'plaintext', ServerSideEncryption: 'AES256' });
  await pollUntil(() => connect(first).send(put).then(Boolean), TIMEOUT_MS, 'the object is stored');
});
afterAll(async () => {
  await client.deleteNamespace();
  await rm(directory, { recursive: true });
});

test('another token stops the upgrade before anything changes', async () => {
  const other = `web:${randomBytes(24).toString('hex')}`;
  await writeTokens(`${first}\n${other}`);
  await waitForStatus(other, 200);
  const before = await listPodIds();

  const message = await upgrade().catch(String);
  expect(message).toContain('dht user add');
  for (const token of [first, other]) expect(message).not.toContain(token.split(':')[1]);
  expect(await helm('history', RELEASE, '--output', 'json')).not.toContain('"revision":2');
  expect([await listPodIds(), await listStatuses(other)]).toEqual([before, [200]]);

  expect(await kubectl('exec', 'dht-0', '--', 'dht', 'user', 'add', 'web-app')).toContain('access key');
  await writeTokens(first);
  await waitForStatus(other, 401);
});

test('the token "first" becomes the root key and keeps its bucket', async () => {
  const notes = await replacePodsUnderLoad('upgrade', upgrade);
  expect(notes).toContain('Bearer first:TOKEN');
  expect([await client.readRootKey(RELEASE), await client.readSecretEntry(SECRET, 'tokens')]).toEqual([first, first]);
  await expectFirstOwnsBucket();
  expect((await requestWithRetry('GET', `${url}/v1/users/web-app`, null)).status).toBe(200);
  expect(await helm('test', RELEASE)).toContain('Succeeded');
});

test('helm rollback restores release 0.3.0 with its token', async () => {
  await replacePodsUnderLoad('rollback', () => helm('rollback', RELEASE));
  await expectFirstOwnsBucket();
  expect(await listStatuses(first.slice('first:'.length))).toEqual([200]);
});

test('once the root key is rotated, not even a rollback brings the token back', async () => {
  await client.writeSecretEntry(SECRET, 'rootKey', null);
  await replacePods(upgrade);
  const rootKey = await client.readRootKey(RELEASE);
  expect([await listStatuses(first), await listStatuses(rootKey)]).toEqual([[401], [200]]);

  await replacePods(() => helm('rollback', RELEASE));
  expect([await listStatuses(first), await listStatuses(null), await listStatuses(rootKey)]).toEqual([
    [401],
    [401],
    [200],
  ]);
});
