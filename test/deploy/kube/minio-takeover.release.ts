/** Runs the commands of docs/guides/minio-helm.md against a release of a real MinIO. The tests build on each other. */
import { hash, randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { S3 } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { ROOT as REPOSITORY } from '../chart/chart-files.ts';
import {
  client,
  expectEventually,
  expectNewVolume,
  guide,
  kubectl,
  listPods,
  namespace,
  readField,
  RELEASE,
} from './guide-fixture.ts';
import { listCodeBlocks, type RunOptions } from './guide.ts';
import { IMAGE, runCommand, runHelm } from './kube-client.ts';

const BLOCKS = listCodeBlocks(path.join(REPOSITORY, 'docs/guides/minio-helm.md'))
  .filter(({ language }) => language === 'sh')
  .map(({ text }) => text);
const [CHECK = '', STOP = '', INSTALL = '', ACCEPT = '', REMOVE = '', FREE = ''] = BLOCKS;
const SUB_PATH = ['--set', 'minio.subPath=minio'];
const TIMEOUT_MS = 600_000;
/** `dht node` accepts neither value. */
const ROOT = { accessKeyId: 'ad+min', secretAccessKey: `pass word:${randomBytes(8).toString('hex')}` };
const READER = { accessKeyId: 'reader', secretAccessKey: randomBytes(16).toString('hex') };
const APPLICATION = { accessKeyId: 'application', secretAccessKey: randomBytes(16).toString('hex') };
const Bucket = 'photos';

const directory = mkdtempSync(path.join(tmpdir(), 'dht-takeover-'));
const versions: { readonly Key: string; readonly VersionId: string | undefined; readonly digest: string }[] = [];
let volume = '';

const run = (commands: string, options: RunOptions = {}): Promise<string> =>
  guide.runBlocks([commands], { timeoutMs: TIMEOUT_MS, ...options });
const upgrade = (values: string): Promise<string> =>
  run(`helm upgrade dht ./charts/dht --reset-then-reuse-values --set ${values}`);
const mc = (...args: string[]): Promise<string> => runCommand('mc', ['--config-dir', directory, ...args]);
const findMinioService = async (): Promise<string> =>
  `http://${await readField('service/minio', '.spec.clusterIP')}:9000`;
const connect = (endpoint: string, credentials = ROOT): S3 =>
  new S3({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true, maxAttempts: 10 });

async function connectMc(): Promise<void> {
  const url = await findMinioService();
  await expectEventually(async () => void (await mc('alias', 'set', 's', url, ROOT.accessKeyId, ROOT.secretAccessKey)));
}

async function put(endpoint: string, Key: string, size: number): Promise<void> {
  const Body = randomBytes(size);
  const { VersionId } = await connect(endpoint).putObject({ Bucket, Key, Body });
  versions.push({ Key, VersionId, digest: hash('sha256', Body) });
}

async function expectData(endpoint: string): Promise<void> {
  const root = connect(endpoint);
  for (const { Key, VersionId, digest } of versions) {
    const bytes = await (await root.getObject({ Bucket, Key, VersionId })).Body?.transformToByteArray();
    expect([Key, hash('sha256', bytes ?? '')]).toEqual([Key, digest]);
  }
  for (const key of [READER, APPLICATION]) await connect(endpoint, key).headObject({ Bucket, Key: 'small/0' });
  const forbidden = connect(endpoint, READER).putObject({ Bucket, Key: 'forbidden', Body: 'x' });
  await expect(forbidden).rejects.toMatchObject({ name: 'AccessDenied' });
}

async function waitForLog(pod: string, pattern: RegExp): Promise<string> {
  let log = '';
  await expectEventually(async () => expect((log = await kubectl('logs', pod, '--all-containers'))).toMatch(pattern));
  return log;
}

async function stopMinio(): Promise<void> {
  await run(STOP);
  await expectEventually(async () => expect(await kubectl('get', 'pods', '-l', 'app=minio', '-o', 'name')).toBe(''));
}

async function uninstall(): Promise<void> {
  await run('helm uninstall dht');
  await expectEventually(async () => expect(await listPods()).toEqual([]));
}

async function deleteRelease(): Promise<void> {
  await uninstall();
  await kubectl('delete', 'pvc,secret', '-l', `app.kubernetes.io/instance=${RELEASE}`);
}

async function expectThreeCopies(): Promise<void> {
  const pods = await client.waitUntilReady(RELEASE, 3, TIMEOUT_MS);
  await expectEventually(async () => {
    const ring: unknown = JSON.parse(await kubectl('exec', 'dht-0', '--', 'dht', 'status', '--json'));
    expect(ring).toMatchObject({ health: 'healthy', phase: 'stable', members: [{}, {}, {}], warnings: [] });
    expect(ring).not.toHaveProperty('minioFiles');
  });
  for (const { ip } of pods) await expectData(`http://${ip}:8080`);
}

async function installMinio(): Promise<void> {
  versions.length = 0;
  const image = process.env['DHT_TEST_MINIO_IMAGE'] ?? '';
  const values = `image=${image},user=${ROOT.accessKeyId},password=${ROOT.secretAccessKey}`;
  const chart = path.join(import.meta.dirname, 'minio-chart');
  await runHelm('install', 'minio', chart, '--namespace', namespace, '--set', values, '--wait');
  volume = await readField('pvc/minio', '.spec.volumeName');
  await connectMc();
  await mc('mb', '--with-versioning', `s/${Bucket}`);
  await mc('admin', 'user', 'add', 's', READER.accessKeyId, READER.secretAccessKey);
  await mc('admin', 'policy', 'attach', 's', 'readonly', '--user', READER.accessKeyId);
  const key = ['--access-key', APPLICATION.accessKeyId, '--secret-key', APPLICATION.secretAccessKey];
  await mc('admin', 'user', 'svcacct', 'add', 's', ROOT.accessKeyId, ...key);
  const url = await findMinioService();
  for (let i = 0; i < 40; i++) await put(url, `small/${i % 30}`, 1_000 * i);
  await put(url, 'large', 5_000_000);
}

async function addCompressedObject(): Promise<void> {
  await mc('admin', 'config', 'set', 's', 'compression', 'enable=on');
  writeFileSync(path.join(directory, 'compressed.txt'), 'text'.repeat(100_000));
  await mc('cp', path.join(directory, 'compressed.txt'), `s/${Bucket}`);
}

async function waitForDigest(): Promise<string> {
  const offer = /DHT_MINIO_ACCEPT=(\w+)/;
  return offer.exec(await waitForLog('dht-0', offer))?.[1] ?? '';
}

beforeAll(async () => {
  expect(BLOCKS).toHaveLength(6);
  await client.createNamespace();
  await installMinio();
}, TIMEOUT_MS);

afterAll(async () => {
  rmSync(directory, { recursive: true });
  await client.deleteNamespace();
  await kubectl('patch', 'pv', volume, '-p', 'spec: {persistentVolumeReclaimPolicy: Delete}').catch(() => undefined);
});

test('the dry run works beside MinIO', async () => {
  const POD = await kubectl('get', 'pods', '-l', 'app=minio', '-o', 'jsonpath={.items[0].metadata.name}');
  const variables = { POD, CONTAINER: 'minio', DIRECTORY: '/export', ...(IMAGE !== '' && { IMAGE }) };
  expect(await run(CHECK, { variables })).toContain(`${versions.length} versions`);
});

test('the chart refuses a running MinIO, an unprotected volume and a wrong key of the Secret', async () => {
  const failure = await run(INSTALL, { helmArguments: ['--set', 'minio.userKey=root-user'] }).catch(String);
  expect(failure).toContain('still uses the claim minio');
  expect(failure).toContain(`kubectl patch pv ${volume}`);
  expect(failure).toContain('which has: rootPassword, rootUser');
});

test('a wrong directory does not become an empty cluster, and MinIO runs again after a conversion', async () => {
  await stopMinio();
  await run(INSTALL, { helmArguments: ['--set', 'minio.subPath=other'] });
  await waitForLog('dht-0', /the claim has no \.minio\.sys/);
  await upgrade('minio.subPath=minio');
  await client.waitUntilReady(RELEASE, 1, TIMEOUT_MS);
  await expectData(await client.getServiceUrl(RELEASE));

  await deleteRelease();
  await kubectl('scale', 'deployment', 'minio', '--replicas=1');
  await kubectl('rollout', 'status', 'deployment/minio');
  await connectMc();
  await put(await findMinioService(), 'after-return', 1_000);
  await expectData(await findMinioService());
});

test('a blocked conversion keeps the claim attached, and serves once its list is accepted', async () => {
  await addCompressedObject();
  await stopMinio();
  await run(INSTALL, { helmArguments: SUB_PATH });
  const DIGEST = await waitForDigest();
  expect(await client.readRootKey(RELEASE)).toBe(`${ROOT.accessKeyId}:${ROOT.secretAccessKey}`);
  await expect(upgrade('minio.claim=,replicaCount=3')).rejects.toThrow('has not finished');

  await run(ACCEPT, { variables: { DIGEST } });
  await client.waitUntilReady(RELEASE, 1, TIMEOUT_MS);
  await put(await client.getServiceUrl(RELEASE), 'from-dht', 1_000);
  await expectData(await client.getServiceUrl(RELEASE));
});

test("three pods serve everything under MinIO's name after its release is removed", async () => {
  await run(REMOVE);
  await expectThreeCopies();
  await expectData(await findMinioService());
  expect(await kubectl('get', 'pvc/minio', 'secret/minio', '--ignore-not-found')).toBe('');
  expect(await readField(`pv/${volume}`, '.status.phase')).toBe('Released');
  await connectMc();
  expect(await mc('admin', 'user', 'info', 's', READER.accessKeyId)).toContain('readonly');
  await connect(await findMinioService()).createBucket({ Bucket: 'new' });
  await connect(await findMinioService()).putObject({ Bucket: 'new', Key: 'a', Body: 'a', ACL: 'public-read' });
  expect((await fetch(`${await findMinioService()}/new/a`)).status).toBe(403);
});

test("the data outlasts MinIO's volume, a reinstall, and the converted volume", async () => {
  await run(FREE, { variables: { VOLUME: volume } });
  await expectEventually(async () => expect(await kubectl('get', 'pv', volume, '--ignore-not-found')).toBe(''));
  await uninstall();
  await run('helm install dht ./charts/dht --set minio.enabled=true');
  await expectThreeCopies();
  await expectNewVolume('dht-0', () => guide.run('Replace a volume', { variables: { POD: 'dht-0' } }));
  await expectThreeCopies();
});

test('GitOps that removes MinIO and scales without waiting loses neither the volume nor the credentials', async () => {
  const values = 'minio.enabled=true,minio.secret=minio,minio.subPath=minio';
  const apply = (more: string): Promise<string> =>
    run(`helm template dht ./charts/dht --set ${values} ${more} | kubectl apply --server-side -f -`);
  await deleteRelease();
  await installMinio();
  await addCompressedObject();
  await stopMinio();
  await apply('--set minio.claim=minio');
  const digest = await waitForDigest();
  await run('helm uninstall minio');
  await apply('--set replicaCount=3');
  await kubectl('delete', 'pod', 'dht-0');
  await waitForLog('dht-0', /the conversion from MinIO is unfinished/);
  await waitForLog('dht-2', /the first pod has not converted/);
  expect(await client.readSecretEntry('dht-cluster', 'clusterId')).toBeNull();

  await expectEventually(async () => expect(await readField(`pv/${volume}`, '.status.phase')).toBe('Released'));
  await kubectl('patch', 'pv', volume, '-p', 'spec: {claimRef: null}');
  const spec = { volumeName: volume, accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Gi' } } };
  const metadata = { name: 'minio' };
  await client.core.createNamespacedPersistentVolumeClaim({ namespace, body: { metadata, spec } });
  const read = async (entry: string): Promise<string> => (await client.readSecretEntry('dht-cluster', entry)) ?? '';
  const stringData = { rootUser: await read('rootAccessKey'), rootPassword: await read('rootSecretKey') };
  await client.core.createNamespacedSecret({ namespace, body: { metadata, stringData } });
  await apply(`--set minio.claim=minio --set-string config.DHT_MINIO_ACCEPT=${digest}`);
  await client.waitUntilReady(RELEASE, 1, TIMEOUT_MS);
  await expectData(await client.getServiceUrl(RELEASE));
});
