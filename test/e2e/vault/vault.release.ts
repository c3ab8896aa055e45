/** Real nodes whose SSE key a real Vault holds: move, outage, rotation, export and move back. */
import { execFile } from 'node:child_process';
import * as fs from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import {
  CreateBucketCommand,
  DeleteObjectCommand,
  GetObjectCommand,
  ListObjectsV2Command,
  PutObjectCommand,
  S3Client,
  type S3ServiceException,
} from '@aws-sdk/client-s3';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import { SETTINGS_CACHE } from '../../../src/documents/document-cache.ts';
import { MAIN } from '../../support/main-module.ts';
import { RealCluster, waitUntil } from '../../support/real-cluster.ts';
import { RealVault } from './real-vault.ts';

const CACHE_SECONDS = 10;
const [ID, SECRET] = ['root', '5d41402abc4b2a76b9719d911017c592e3b0c442'];
const ROOT_KEY = { DHT_ROOT_ACCESS_KEY: ID, DHT_ROOT_SECRET_KEY: SECRET };
const Bucket = 'files';
const SSE_S3 = { ServerSideEncryption: 'AES256' } as const;
const PAYROLL = { ServerSideEncryption: 'aws:kms', SSEKMSKeyId: 'payroll' } as const;
const UNAVAILABLE = expect.stringMatching(/^503 .*The encryption key is unavailable/);

let vault: RealVault;
let cluster: RealCluster;

beforeEach(async () => {
  [vault, cluster] = [await RealVault.create(), await RealCluster.create({ hasSecretFile: true })];
});
afterEach(() => Promise.all([cluster.stop(), vault.destroy()]));

const withVault = (): Record<string, string> => ({
  ...ROOT_KEY,
  ...vault.environment,
  DHT_VAULT_CACHE_DURATION: String(CACHE_SECONDS),
});
const describeError = ({ $metadata, message }: S3ServiceException): string => `${$metadata.httpStatusCode} ${message}`;

function connect(index = 0): S3Client {
  const credentials = { accessKeyId: ID, secretAccessKey: SECRET };
  const endpoint = assertDefined(cluster.nodes[index], 'a node').url;
  return new S3Client({ endpoint, region: 'us-east-1', forcePathStyle: true, credentials, maxAttempts: 1 });
}

/** Each object contains its own name. Returns "stored", or the error. */
function put(Key: string, encryption: object = {}): Promise<string> {
  const command = new PutObjectCommand({ Bucket, Key, Body: Key, ...encryption });
  return connect()
    .send(command)
    .then(() => 'stored', describeError);
}

/** Returns each body, or the error. */
function read(...keys: readonly string[]): Promise<unknown[]> {
  const send = (Key: string) => connect(1).send(new GetObjectCommand({ Bucket, Key }));
  return Promise.all(keys.map((key) => send(key).then(({ Body }) => Body?.transformToString(), describeError)));
}

/** Returns the exit code and the output. */
function dht(command: string, environment: Record<string, string> = {}): Promise<string> {
  const { url, adminUrl } = assertDefined(cluster.nodes[0], 'a node');
  const env = { ...process.env, DHT_URL: url, DHT_ADMIN_URL: adminUrl, DHT_TOKEN: `${ID}:${SECRET}`, ...environment };
  return new Promise((resolve) => {
    execFile(process.execPath, [MAIN, ...command.split(' ')], { env }, (error, stdout, stderr) =>
      resolve(`exit ${error?.code ?? 0}\n${stdout}${stderr}`),
    );
  });
}

async function stopNodes(): Promise<void> {
  for (const node of cluster.nodes) node.kill('SIGKILL');
  await Promise.all(cluster.nodes.map((node) => node.exited));
}

async function restartNodes(environment: Record<string, string>): Promise<void> {
  await stopNodes();
  for (const node of cluster.nodes) cluster.start(node, [], null, environment);
  for (const node of cluster.nodes) await cluster.waitUntilReady(node);
}

test('a new cluster uses Vault, and starts without it', async () => {
  await vault.stop();
  await cluster.bootstrap(3, [], null, withVault());
  await connect().send(new CreateBucketCommand({ Bucket }));
  expect([await put('plain'), await put('s3', SSE_S3)]).toEqual(['stored', UNAVAILABLE]);
  await vault.start();
  await waitUntil(async () => (await put('s3', SSE_S3)) === 'stored', 30_000, 'encrypted writes succeed');
  expect(await dht('sse-key')).toMatch(/^exit 0\nHolder: Vault\n.*\n.*Vault transit\/dht +current\n$/);
}, 120_000);

test('an existing cluster moves to Vault, survives an outage and a rotation, is exported, and moves back', async () => {
  const all = ['plain', 'old-s3', 'old-kms', 'new-s3'];
  await cluster.bootstrap(3, [], null, ROOT_KEY);
  await connect().send(new CreateBucketCommand({ Bucket }));
  await dht('kms add payroll');
  await Promise.all([put('plain'), put('old-s3', SSE_S3), put('old-kms', PAYROLL)]);
  await restartNodes(withVault());
  await waitUntil(async () => (await dht('status')).includes('dht sse-key move vault'), 30_000, 'the status warns');
  expect(await dht('sse-key move vault')).toMatch(/^exit 0\nHolder: Vault[^]*SSE-S3 objects from before/);
  await Promise.all([put('new-s3', SSE_S3), put('doomed', SSE_S3)]);
  const list = async () => (await connect(2).send(new ListObjectsV2Command({ Bucket, Prefix: 'new' }))).Contents;
  const listing = await list();

  await vault.seal();
  await sleep(CACHE_SECONDS * 1000);
  expect(await read(...all)).toEqual(['plain', 'old-s3', UNAVAILABLE, UNAVAILABLE]);
  expect([await put('x', SSE_S3), await put('x', PAYROLL)]).toEqual([UNAVAILABLE, UNAVAILABLE]);
  expect(await list()).toEqual(listing);
  await connect().send(new DeleteObjectCommand({ Bucket, Key: 'doomed' }));
  const report = await dht('fsck --deep');
  expect(report).toContain('key-unavailable');
  expect(report).not.toMatch(/^damaged|[1-9]\d* damaged/im);
  await vault.unseal();

  await vault.rotate();
  expect(await dht('sse-key rotate')).toMatch(/^exit 0[^]*previous[^]*current/);
  await vault.rotate();
  expect(await dht('sse-key rewrap')).toMatch(/^exit 0/);
  await vault.setMinDecryptionVersion(3);

  await stopNodes();
  const { directory } = cluster;
  const command = `export --data-dir ${directory}/data --cluster-secret-file ${directory}/cluster-secret --output`;
  expect(await dht(`${command} ${directory}/without`)).toMatch(/^exit [1-9][^]*no Vault settings/);
  expect(await dht(`${command} ${directory}/with`, vault.environment)).toMatch(/^exit 0/);
  expect(all.map((key) => fs.readFileSync(`${directory}/with/${Bucket}/${key}`, 'utf8'))).toEqual(all);

  await restartNodes(withVault());
  expect(await read(...all)).toEqual(all);
  expect(await dht('sse-key move cluster')).toMatch(/^exit 0\nHolder: the cluster secret/);
  await vault.stop();
  await sleep(SETTINGS_CACHE.maxAgeMs);
  expect(await put('back', SSE_S3)).toBe('stored');
  await restartNodes(ROOT_KEY);
  expect(await read(...all, 'back')).toEqual([...all, 'back']);
}, 360_000);
