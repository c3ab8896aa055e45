/** The S3 features that handle object data, on real processes with an erasure code and the real chunk size. */
import { execFile } from 'node:child_process';
import { hash, randomBytes } from 'node:crypto';
import { promisify } from 'node:util';
import { S3, type GetObjectCommandInput, type PutObjectCommandInput } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import type { QuotaJson } from '../../../src/common/domain/http/bucket-types.ts';
import { CHUNK_BYTES, MAX_INLINE_BODY_BYTES } from '../../../src/common/domain/limits.ts';
import { RealCluster, waitUntil, type RealNode } from '../../support/real-cluster.ts';
import { ROOT_KEY, S3Gateway } from '../../support/s3-gateway.ts';
import { MAIN } from '../../support/main-module.ts';

const [DATA_SHARDS, PARITY_SHARDS] = [2, 1];
const WIDTH = DATA_SHARDS + PARITY_SHARDS;
const STRIPE_BYTES = DATA_SHARDS * CHUNK_BYTES;
const PART_BYTES = 5 * 2 ** 20;
const TIMEOUT_MS = 120_000;
const NODE_KEY = { id: 'root', secret: '5d41402abc4b2a76b9719d911017c592e3b0c442' };
const TOKEN = `${NODE_KEY.id}:${NODE_KEY.secret}`;
const Bucket = 'data';
const KMS = { ServerSideEncryption: 'aws:kms', SSEKMSKeyId: 'payroll' } as const;
const CUSTOMER_KEY = { SSECustomerAlgorithm: 'AES256', SSECustomerKey: 'k'.repeat(32) };

let cluster: RealCluster;
let node: RealNode;
let s3: S3;
/** An uncoded store, to import from and replicate to. */
let remote: S3Gateway;
/** Every version that the tests have written and kept. */
const versions: { readonly input: GetObjectCommandInput; readonly body: Buffer }[] = [];

beforeAll(async () => {
  const code = `${DATA_SHARDS}+${PARITY_SHARDS}`;
  cluster = await RealCluster.create({ flags: ['--code', code, '--tokens', '4', '--leave-policy', 'always'] });
  while (cluster.nodes.length < WIDTH) await cluster.add();
  const flags = ['--join', cluster.nodes.map(({ name }) => name).join(), '--bootstrap-expect', String(WIDTH)];
  for (const each of cluster.nodes) {
    each.authorization = `Bearer ${TOKEN}`;
    cluster.start(each, flags, null, { DHT_ROOT_ACCESS_KEY: NODE_KEY.id, DHT_ROOT_SECRET_KEY: NODE_KEY.secret });
  }
  remote = await S3Gateway.start();
  for (const each of cluster.nodes) await cluster.waitUntilReady(each);
  [node] = cluster.nodes as [RealNode];
  await waitUntil(async () => (await node.ring()).isSafe, 30_000, 'the cluster is healthy');
  s3 = createClient(node.url, NODE_KEY);
  await s3.createBucket({ Bucket, ObjectLockEnabledForBucket: true });
  await callApi('PUT', 'kms/keys/payroll');
}, TIMEOUT_MS);

afterAll(async () => {
  for (const each of cluster.nodes) each.kill('SIGKILL');
  await Promise.all([cluster.stop(), remote.stop()]);
});

function createClient(endpoint: string, { id, secret }: typeof NODE_KEY): S3 {
  const credentials = { accessKeyId: id, secretAccessKey: secret };
  return new S3({ endpoint, region: 'us-east-1', forcePathStyle: true, credentials, maxAttempts: 1 });
}

async function callApi(method: string, route: string, body?: object): Promise<unknown> {
  const init = { method, headers: { authorization: `Bearer ${TOKEN}` }, ...(body && { body: JSON.stringify(body) }) };
  const response = await fetch(`${node.url}/v1/${route}`, init);
  if (!response.ok) throw new Error(await response.text());
  return await response.json();
}

async function expectBody(input: GetObjectCommandInput, body: Buffer, client = s3): Promise<void> {
  const bytes = (await (await client.getObject(input)).Body?.transformToByteArray()) ?? '';
  expect([input, hash('md5', bytes)]).toEqual([input, hash('md5', body)]);
}

/** Reads the whole version, its end, and a range across the boundaries of cells and stripes. */
async function expectVersion({ input, body }: (typeof versions)[number]): Promise<void> {
  const [first, last] = [MAX_INLINE_BODY_BYTES / 2 - 1, Math.min(body.length - 2, STRIPE_BYTES + 1)];
  await expectBody(input, body);
  await expectBody({ ...input, Range: 'bytes=-3' }, body.subarray(-3));
  await expectBody({ ...input, Range: `bytes=${first}-${last}` }, body.subarray(first, last + 1));
}

async function addVersion(input: GetObjectCommandInput, body: Buffer): Promise<(typeof versions)[number]> {
  versions.push({ input, body });
  await expectVersion({ input, body });
  return { input, body };
}

async function put(Key: string, size: number, extra: Partial<PutObjectCommandInput> = {}) {
  const body = randomBytes(size);
  const { VersionId } = await s3.putObject({ Bucket, Key, Body: body, ...extra });
  return await addVersion({ Bucket, Key, VersionId, ...(extra.SSECustomerKey !== undefined && CUSTOMER_KEY) }, body);
}

test('each kind of encryption, in versions of one key around the size of a stripe', async () => {
  await put('versions', MAX_INLINE_BODY_BYTES + 1);
  await put('versions', STRIPE_BYTES);
  await put('versions', STRIPE_BYTES - 1, { ServerSideEncryption: 'AES256' });
  await put('versions', STRIPE_BYTES + 1, CUSTOMER_KEY);
  await put('versions', 3 * STRIPE_BYTES + 7, KMS);
});

test('copies within a key and between keys, after a key rotation', async () => {
  const { body } = await put('source', STRIPE_BYTES + 9, KMS);
  await callApi('POST', 'kms/keys/payroll/rotate');
  for (const [Key, extra] of Object.entries({ source: KMS, copy: {} })) {
    const { VersionId } = await s3.copyObject({ Bucket, Key, CopySource: 'data/source', ...extra });
    await addVersion({ Bucket, Key, VersionId }, body);
  }
  const replacement = { CopySource: 'data/copy', MetadataDirective: 'REPLACE', Metadata: { a: 'b' } } as const;
  const { VersionId } = await s3.copyObject({ Bucket, Key: 'copy', ...replacement });
  await addVersion({ Bucket, Key: 'copy', VersionId }, body);
});

test('an encrypted multipart upload with a part that is copied from a range', async () => {
  const source = await put('part source', STRIPE_BYTES + CHUNK_BYTES + 3);
  const key = { Bucket, Key: 'multipart' };
  const upload = { ...key, UploadId: (await s3.createMultipartUpload({ ...key, ...KMS })).UploadId };
  const first = randomBytes(PART_BYTES);
  const { ETag } = await s3.uploadPart({ ...upload, PartNumber: 1, Body: first });
  const range = { CopySource: 'data/part%20source', CopySourceRange: `bytes=5-${source.body.length - 1}` };
  const { CopyPartResult } = await s3.uploadPartCopy({ ...upload, PartNumber: 2, ...range });
  const Parts = [ETag, CopyPartResult?.ETag].map((tag, i) => ({ PartNumber: i + 1, ETag: tag }));
  const { VersionId } = await s3.completeMultipartUpload({ ...upload, MultipartUpload: { Parts } });
  await addVersion({ ...key, VersionId }, Buffer.concat([first, source.body.subarray(5)]));
  await expectBody({ ...key, PartNumber: 2 }, source.body.subarray(5));
});

test('a locked version keeps its data through a delete marker and changes of its metadata', async () => {
  const { input } = await put('locked', CHUNK_BYTES + 1, { ObjectLockLegalHoldStatus: 'ON' });
  await s3.deleteObject({ Bucket, Key: 'locked' });
  await s3.putObjectTagging({ ...input, Tagging: { TagSet: [{ Key: 'a', Value: 'b' }] } });
  await expect(s3.deleteObject(input)).rejects.toMatchObject({ name: 'AccessDenied' });
});

test(
  'usage counts logical bytes, although the nodes store shards',
  async () => {
    await callApi('PUT', 'buckets/data/quota', { bytes: 2 ** 30, objects: null });
    const bytes = versions.reduce((sum, { body }) => sum + body.length, 0);
    const getUsage = async () => ((await callApi('GET', 'buckets/data/quota')) as QuotaJson).used;
    await waitUntil(async () => (await getUsage())?.bytes === bytes, 60_000, 'the usage is counted');
    const { members } = await node.ring();
    for (const { storage } of members) expect(storage?.storedBytes).toBeLessThan((1.05 * bytes) / DATA_SHARDS);
  },
  TIMEOUT_MS,
);

test('each object is in the files of one node, and in the backUpFiles of the others', async () => {
  const pages = await Promise.all(cluster.nodes.map((each) => each.files()));
  const count = (list: 'files' | 'backUpFiles'): number => pages.filter((p) => p[list].includes('data/copy')).length;
  expect([count('files'), count('backUpFiles')]).toEqual([1, WIDTH - 1]);
});

test(
  'import and bucket replication',
  async () => {
    const client = createClient(`http://${remote.host}`, ROOT_KEY);
    const body = randomBytes(STRIPE_BYTES + 11);
    for (const name of ['imported', 'offsite']) await remote.send('PUT', `/${name}`);
    await remote.send('PUT', '/imported/a', { body });
    const env = { DHT_URL: node.url, DHT_TOKEN: TOKEN, DHT_IMPORT_KEY: `${ROOT_KEY.id}:${ROOT_KEY.secret}` };
    const args = [MAIN, 'import', '--from', `http://${remote.host}`, '--bucket', 'imported'];
    await promisify(execFile)(process.execPath, args, { env });
    await addVersion({ Bucket: 'imported', Key: 'a' }, body);

    const target = { endpoint: `http://${remote.host}`, accessKey: ROOT_KEY.id, secretKey: ROOT_KEY.secret };
    await callApi('PUT', 'targets/remote', target);
    const Rules = [{ Status: 'Enabled', Destination: { Bucket: 'arn:aws:s3:::remote/offsite' } } as const];
    await s3.putBucketReplication({ Bucket: 'imported', ReplicationConfiguration: { Role: '', Rules } });
    const isReplicated = async (): Promise<boolean> => (await remote.send('HEAD', '/offsite/a')).status === 200;
    await waitUntil(isReplicated, 60_000, 'the object is replicated');
    await expectBody({ Bucket: 'offsite', Key: 'a' }, body, client);
  },
  TIMEOUT_MS,
);

test(
  'a node that would leave too few members stops as for a restart, and every version stays usable',
  async () => {
    const stopped = cluster.nodes.at(-1) as RealNode;
    stopped.kill('SIGTERM');
    expect(await stopped.exited).toBe(0);
    expect((await node.ring()).members).toHaveLength(WIDTH);

    // Both steps link a version, and must restage it because a link is missing.
    const current = await s3.getObject({ Bucket, Key: 'versions' });
    const { VersionId } = await s3.putObject({ Bucket, Key: 'versions', Body: randomBytes(STRIPE_BYTES) });
    await s3.deleteObject({ Bucket, Key: 'versions', VersionId });
    await expectBody({ Bucket, Key: 'versions' }, Buffer.from((await current.Body?.transformToByteArray()) ?? []));
    for (const version of versions) await expectVersion(version);
    expect(await node.readMetric('dht_degraded_reads_total')).toBeGreaterThan(0);
  },
  TIMEOUT_MS,
);
