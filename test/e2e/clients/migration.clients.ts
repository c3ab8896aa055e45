/**
 * Runs the commands in docs/guides/migrate.md, migrating from a real MinIO server to a real cluster, and kills the
 * importer and nodes midway.
 */
import { spawn } from 'node:child_process';
import { hash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { Agent } from 'node:https';
import os from 'node:os';
import path from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { gzipSync } from 'node:zlib';
import { S3, type ObjectVersion, type PutObjectCommandInput } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import pMap from 'p-map';
import { IS_LONG_RUN } from '../../support/long-run.ts';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../support/gateway-certificate.ts';
import { RealCluster, reservePorts, type RealNode } from '../../support/real-cluster.ts';
import { startServer } from './background-server.ts';
import { requireProgram, run } from './installed.ts';
import { MAIN } from '../../support/main-module.ts';

const ROOT = path.resolve(import.meta.dirname, '../../..');
const GUIDE = 'docs/guides/migrate.md';
const [KEY, SECRET] = ['root-key', 'root-secret'];
const SIZE = IS_LONG_RUN ? { parts: 10, timeoutMs: 1_800_000 } : { parts: 2, timeoutMs: 600_000 };
const DRILL = { keys: 400, history: 1100, kills: 3 };
const HEADERS = {
  ContentType: 'text/css',
  ContentEncoding: 'gzip',
  ContentDisposition: 'attachment',
  ContentLanguage: 'de',
  CacheControl: 'max-age=60',
  Expires: new Date('2099-01-01'),
  Metadata: { owner: 'anna' },
  Tagging: 'team=web%20design',
};
const ODD_KEYS = ['a b+%é?#', '<&>\'"', '😀', '\ufb01', 'tab\there', 'folder/', 'folder/a', 'folder.a'];
const CUSTOMER_KEY = randomBytes(32).toString('base64');
const SSE_C = {
  SSECustomerAlgorithm: 'AES256',
  SSECustomerKey: CUSTOMER_KEY,
  SSECustomerKeyMD5: hash('md5', Buffer.from(CUSTOMER_KEY, 'base64'), 'base64'),
};

type ObjectOptions = Partial<Omit<PutObjectCommandInput, 'Bucket' | 'Key'>>;

let cluster: RealCluster;
let targetUrl: string;
let directory: string;
let stopMinio: () => Promise<void>;
let sourceUrl: string;
let source: S3;
let target: S3;
/** The guide's code blocks that have not run yet. */
let blocks: string[];

beforeAll(async () => {
  requireProgram('rclone');
  const guide = await readFile(`${ROOT}/${GUIDE}`, 'utf8');
  // Blocks with a language are output, or need a cluster of `dht server`.
  const fenced = [...guide.matchAll(/^```(\w*)\n(.*?)^```/gms)];
  blocks = fenced.flatMap(([, language, block = '']) => (language === '' ? [block] : []));
  directory = await mkdtemp(path.join(os.tmpdir(), 'dht-migration-'));
  await writeFile(`${directory}/root-key`, `${KEY}:${SECRET}`, { mode: 0o600 });
  // A single node confirms bucket settings at once. The last test adds two more.
  cluster = await RealCluster.create({ flags: ['--root-key-file', `${directory}/root-key`] });
  targetUrl = (await addNode()).url;
  // MinIO accepts SSE-C only over TLS.
  await writeFile(`${directory}/public.crt`, CERTIFICATE);
  await writeFile(`${directory}/private.key`, CERTIFICATE_KEY);
  await writeFile(`${directory}/sse-c.keys`, `${randomBytes(32).toString('base64')}\n${CUSTOMER_KEY}\n`);
  const [port = 0] = await reservePorts(1);
  sourceUrl = `https://localhost:${port}`;
  stopMinio = await startServer(
    requireProgram('minio'),
    ['server', '--address', `127.0.0.1:${port}`, '--certs-dir', directory, `${directory}/minio`],
    {
      HOME: directory,
      MINIO_ROOT_USER: KEY,
      MINIO_ROOT_PASSWORD: SECRET,
      MINIO_BROWSER: 'off',
      MINIO_KMS_SECRET_KEY: `old-key:${randomBytes(32).toString('base64')}`,
    },
    // The TLS port rejects plain HTTP with status 400.
    `http://127.0.0.1:${port}`,
  );
  [source, target] = [connect(sourceUrl), connect(targetUrl)];
}, SIZE.timeoutMs);

afterAll(async () => {
  await Promise.all([stopMinio(), cluster.stop()]);
  await rm(directory, { recursive: true, force: true, maxRetries: 3 });
});

async function addNode(): Promise<RealNode> {
  const node = await cluster.startNew(cluster.nodes.slice(0, 1));
  node.authorization = `Bearer ${KEY}:${SECRET}`;
  return node;
}

function connect(endpoint: string, accessKeyId = KEY, secretAccessKey = SECRET): S3 {
  return new S3({
    endpoint,
    credentials: { accessKeyId, secretAccessKey },
    region: 'us-east-1',
    forcePathStyle: true,
    // The retries cover MinIO's startup time.
    maxAttempts: 10,
    requestHandler: { httpsAgent: new Agent({ ca: CERTIFICATE, keepAlive: true }) },
    requestChecksumCalculation: 'WHEN_REQUIRED',
    responseChecksumValidation: 'WHEN_REQUIRED',
  });
}

function getEnvironment(): Record<string, string> {
  return {
    PATH: process.env['PATH'] ?? '',
    HOME: directory,
    NODE_EXTRA_CA_CERTS: `${directory}/public.crt`,
    DHT_URL: targetUrl,
    DHT_TOKEN: `${KEY}:${SECRET}`,
    DHT_IMPORT_KEY: `${KEY}:${SECRET}`,
    MC_HOST_old: sourceUrl.replace('//', `//${KEY}:${SECRET}@`),
  };
}

/** Runs the guide's next code block, which must contain `text`. */
function runNextBlock(text: string): Promise<string> {
  expect(blocks[0]).toContain(text);
  const script = (blocks.shift() ?? '')
    .replaceAll('http://minio:9000', sourceUrl)
    .replaceAll('http://localhost:9000', targetUrl)
    .replaceAll(/\b(?:\w+_ACCESS_)?KEY\b/g, KEY)
    .replaceAll(/\b(?:\w+_SECRET_KEY|SECRET)\b/g, SECRET);
  return run('sh', ['-ec', `dht() { "${process.execPath}" "${MAIN}" "$@"; }\n${script}`], {
    cwd: directory,
    env: getEnvironment(),
  });
}

function startImport(...flags: readonly string[]): { kill: () => void; result: Promise<object> } {
  const urls = cluster.nodes.flatMap(({ url }) => ['--url', url]);
  const args = [MAIN, 'import', '--json', '--from', sourceUrl, ...urls, ...flags];
  const child = spawn(process.execPath, args, { env: getEnvironment(), stdio: ['ignore', 'pipe', 'ignore'] });
  const result = Promise.all([once(child, 'close'), child.stdout.toArray()]).then(([[exitCode], chunks]) => ({
    exitCode: exitCode as unknown,
    ...(JSON.parse(chunks.join('') || '{}') as object),
  }));
  return { kill: () => void child.kill('SIGKILL'), result };
}

async function put(Bucket: string, Key: string, options: ObjectOptions = {}): Promise<string | undefined> {
  const Body = Key.endsWith('/') ? Buffer.alloc(0) : randomBytes(100);
  return (await source.putObject({ Bucket, Key, Body, ...options })).VersionId;
}

async function putMultipart(
  Bucket: string,
  Key: string,
  options: ObjectOptions = {},
  lastPartSize = 10,
): Promise<void> {
  const { UploadId } = await source.createMultipartUpload({ Bucket, Key, ...options });
  const Parts = [];
  for (let PartNumber = 1; PartNumber <= SIZE.parts; PartNumber++) {
    const Body = randomBytes(PartNumber === SIZE.parts ? lastPartSize : 5 * 2 ** 20 + PartNumber);
    const { ETag, ChecksumCRC32 } = await source.uploadPart({ ...options, Bucket, Key, UploadId, PartNumber, Body });
    Parts.push({ PartNumber, ETag, ChecksumCRC32 });
  }
  await source.completeMultipartUpload({
    Bucket,
    Key,
    UploadId,
    MultipartUpload: { Parts },
    ...(Key.startsWith('sse-c') && SSE_C),
  });
}

async function setVersioning(Bucket: string, Status: 'Enabled' | 'Suspended'): Promise<void> {
  await source.putBucketVersioning({ Bucket, VersioningConfiguration: { Status } });
}

/** Returns everything that a client can observe about the versions of a bucket. */
async function describeBucket(client: S3, Bucket: string): Promise<Record<string, unknown[]>> {
  const versions: (Omit<ObjectVersion, 'Size'> & { readonly Size?: number | null | undefined })[] = [];
  for (let markers = {}, isTruncated = true; isTruncated;) {
    const page = await client.listObjectVersions({ Bucket, ...markers });
    versions.push(...(page.Versions ?? []), ...(page.DeleteMarkers ?? []).map((entry) => ({ ...entry, Size: null })));
    markers = { KeyMarker: page.NextKeyMarker, VersionIdMarker: page.NextVersionIdMarker };
    isTruncated = page.IsTruncated === true;
  }
  const describe = async ({ Key = '', VersionId, LastModified, IsLatest, Size }: (typeof versions)[number]) => {
    const listed = { Key, VersionId, LastModified, IsLatest, isMarker: Size === null };
    return Size === null ? listed : { ...listed, ...(await describeVersion(client, { Bucket, Key, VersionId })) };
  };
  const described = await pMap(versions, describe, { concurrency: 8 });
  const byKind = Object.groupBy(described, ({ Key, isMarker }) => `${isMarker ? 'markers' : 'versions'} of ${Key}`);
  return byKind as Record<string, unknown[]>;
}

async function describeVersion(
  client: S3,
  address: { Bucket: string; Key: string; VersionId: string | undefined },
): Promise<object> {
  const request = { ...address, ...(address.Key.startsWith('sse-c') && SSE_C) };
  const {
    $metadata: _,
    Body,
    VersionId: _id,
    Expiration: _expiration,
    SSEKMSKeyId,
    ...headers
  } = await client.getObject({ ...request, ChecksumMode: 'ENABLED' });
  const sha256 = hash('sha256', (await Body?.transformToByteArray()) ?? '');
  const part = headers.ETag?.includes('-') === true ? await client.headObject({ ...request, PartNumber: 1 }) : null;
  const { LastModified: _time, ChecksumType: _type, ...comparable } = headers;
  const tags = headers.TagCount === undefined ? [] : (await client.getObjectTagging(address)).TagSet;
  return {
    ...comparable,
    sha256,
    tags,
    kmsKey: SSEKMSKeyId?.split(':').at(-1),
    part: [part?.ContentLength, part?.PartsCount],
  };
}

async function expectSameVersions(...buckets: readonly string[]): Promise<void> {
  for (const bucket of buckets)
    expect(await describeBucket(target, bucket)).toEqual(await describeBucket(source, bucket));
}

async function fillPhotos(Bucket = 'photos'): Promise<void> {
  await source.createBucket({ Bucket });
  await put(Bucket, 'style', { Body: gzipSync('body {}'), ...HEADERS, ChecksumAlgorithm: 'SHA256' });
  for (const key of [...ODD_KEYS, 'changed', 'deleted']) await put(Bucket, key);
  await put(Bucket, 'sse-s3', { ServerSideEncryption: 'AES256' });
  await put(Bucket, 'sse-kms', { ServerSideEncryption: 'aws:kms', SSEKMSKeyId: 'old-key' });
  await putMultipart(Bucket, 'parts', { ChecksumAlgorithm: 'CRC32' }, 0);
  await source.putBucketTagging({ Bucket, Tagging: { TagSet: [{ Key: 'team', Value: 'web' }] } });
  const commands = [
    'anonymous set download',
    'ilm rule add --expire-days 30 --prefix tmp/',
    'quota set --size 1GiB',
    'encrypt set sse-kms old-key',
  ];
  for (const command of commands)
    await run(requireProgram('mc'), ['--insecure', ...command.split(' '), 'old/photos'], { env: getEnvironment() });
}

async function fillHistory(Bucket = 'history'): Promise<void> {
  await source.createBucket({ Bucket });
  for (const key of ['a', 'b']) await put(Bucket, key);
  await setVersioning(Bucket, 'Enabled');
  for (const key of ['a', 'b', 'c', 'folder/']) await put(Bucket, key);
  await source.deleteObject({ Bucket, Key: 'a' });
  await putMultipart(Bucket, 'a', { ServerSideEncryption: 'AES256' });
  await setVersioning(Bucket, 'Suspended');
  await source.deleteObject({ Bucket, Key: 'c' });
}

/** Returns the ID of a locked version. */
async function fillRecords(Bucket = 'records'): Promise<string | undefined> {
  await source.createBucket({ Bucket, ObjectLockEnabledForBucket: true });
  await put(Bucket, 'unlocked');
  const expiring = new Date(Math.ceil(Date.now() / 1000) * 1000 + 2000);
  const options = { ObjectLockMode: 'COMPLIANCE', ChecksumAlgorithm: 'CRC32' } as const;
  await put(Bucket, 'expired', { ...options, ObjectLockRetainUntilDate: expiring });
  const Rule = { DefaultRetention: { Mode: 'GOVERNANCE', Days: 30 } } as const;
  await source.putObjectLockConfiguration({ Bucket, ObjectLockConfiguration: { ObjectLockEnabled: 'Enabled', Rule } });
  await put(Bucket, 'default', { ChecksumAlgorithm: 'CRC32' });
  return await put(Bucket, 'locked', {
    ...options,
    ObjectLockRetainUntilDate: new Date('2099-01-01'),
    ObjectLockLegalHoldStatus: 'ON',
  });
}

test(
  'migrates from MinIO',
  async () => {
    const VersionId = await fillRecords();
    await Promise.all([fillPhotos(), fillHistory(), source.createBucket({ Bucket: 'empty' })]);
    expect(await runNextBlock('--dry-run')).toContain('would copy  photos/style');
    expect((await target.listBuckets()).Buckets ?? []).toEqual([]);
    await runNextBlock('--no-lifecycle');
    await expect(target.getBucketLifecycleConfiguration({ Bucket: 'photos' })).rejects.toThrow('does not exist');

    await put('photos', 'changed');
    await put('history', 'b');
    await source.deleteObject({ Bucket: 'photos', Key: 'deleted' });
    await source.deleteObject({ Bucket: 'history', Key: 'c', VersionId: 'null' });
    const locked = { Bucket: 'records', Key: 'locked', VersionId };
    await source.putObjectTagging({ ...locked, Tagging: { TagSet: [{ Key: 'case', Value: 'closed' }] } });
    await source.putObjectRetention({
      ...locked,
      Retention: { Mode: 'COMPLIANCE', RetainUntilDate: new Date('2100-01-01') },
    });
    expect(await runNextBlock('--delete')).toMatch(/settings 1, versions copied 2 .* updated 1, .* deleted 2,/);

    await expectSameVersions('photos', 'history', 'records', 'empty');
    const Bucket = 'photos';
    expect((await fetch(`${targetUrl}/photos/changed`)).status).toBe(200);
    expect((await target.getBucketLifecycleConfiguration({ Bucket })).Rules).toMatchObject([
      { Expiration: { Days: 30 } },
    ]);
    expect((await target.getBucketTagging({ Bucket })).TagSet).toEqual([{ Key: 'team', Value: 'web' }]);
    expect(JSON.stringify(await target.getBucketEncryption({ Bucket }))).toContain('old-key');
    expect((await target.getBucketVersioning({ Bucket: 'history' })).Status).toBe('Suspended');
    expect(JSON.stringify(await target.getObjectLockConfiguration({ Bucket: 'records' }))).toContain('"Days":30');
    const headers = { authorization: `Bearer ${KEY}:${SECRET}` };
    const quota = await fetch(`${targetUrl}/v1/buckets/photos/quota`, { headers });
    expect(await quota.json()).toMatchObject({ bytes: 2 ** 30 });

    await writeFile(`${directory}/anna.key`, 'anna-key:anna-secret', { mode: 0o600 });
    await runNextBlock('dht user add');
    await connect(targetUrl, 'anna-key', 'anna-secret').putObject({ Bucket, Key: 'anna', Body: 'x' });
  },
  SIZE.timeoutMs,
);

test(
  'reports SSE-C objects until it is given their key',
  async () => {
    await source.createBucket({ Bucket: 'secrets' });
    await put('secrets', 'sse-c', SSE_C);
    await putMultipart('secrets', 'sse-c-parts', SSE_C);
    const problem = { reason: expect.stringContaining('--sse-c-key-file') };
    expect(await startImport('--bucket', 'secrets').result).toMatchObject({
      exitCode: 1,
      problems: [problem, problem],
    });
    const { result } = startImport('--bucket', 'secrets', '--sse-c-key-file', `${directory}/sse-c.keys`);
    expect(await result).toMatchObject({ exitCode: 0, copied: 2, problems: [] });
    await expectSameVersions('secrets');
  },
  SIZE.timeoutMs,
);

test('names the keys that MinIO does not list', async () => {
  await source.createBucket({ Bucket: 'nested' });
  const hidden = ['[a*/b', '[a*/c/d/e', '[a*/f/', 'g\\h/i\\j'];
  for (const key of ['[a*', 'g\\h', ...hidden]) await put('nested', key);
  await put('nested', 'large\\file', { Body: randomBytes(2 ** 18) });
  for (const copied of [3, 0])
    expect(await startImport('--bucket', 'nested', '--concurrency', '1').result).toMatchObject({
      exitCode: 1,
      copied,
      failed: hidden.length,
      problems: expect.arrayContaining(hidden.map((key) => expect.objectContaining({ key }))),
    });
});

test('finds changed tags and locks in the listing of MinIO', async () => {
  const Bucket = 'cases';
  await source.createBucket({ Bucket, ObjectLockEnabledForBucket: true });
  const options = {
    Tagging: 'k=a%20b%2B&empty=',
    ObjectLockLegalHoldStatus: 'ON',
    ObjectLockMode: 'GOVERNANCE',
    ObjectLockRetainUntilDate: new Date('2099-01-01'),
    ChecksumAlgorithm: 'CRC32',
    ServerSideEncryption: 'AES256',
  } as const;
  for (const key of ['hold', 'retention', 'same', 'tags']) await put(Bucket, key, options);
  await startImport('--bucket', Bucket).result;
  await source.putObjectLegalHold({ Bucket, Key: 'hold', LegalHold: { Status: 'OFF' } });
  await source.putObjectRetention({ Bucket, Key: 'retention', Retention: {}, BypassGovernanceRetention: true });
  await source.deleteObjectTagging({ Bucket, Key: 'tags' });
  expect(await startImport('--bucket', Bucket).result).toMatchObject({ exitCode: 0, updated: 3, warnings: [] });
});

test('migrates from a local directory', async () => {
  await mkdir(`${directory}/holiday`);
  await writeFile(`${directory}/holiday/a.jpg`, 'picture');
  await runNextBlock('rclone copy');
  await runNextBlock('dht put');
  await target.headObject({ Bucket: 'albums', Key: 'holiday/a.jpg' });
  await target.headObject({ Bucket: 'holiday', Key: 'a.jpg' });
});

test('every code block of the guide has run', () => {
  expect(blocks).toEqual([]);
});

if (IS_LONG_RUN)
  test(
    'resumes after the importer and a node are killed',
    async () => {
      const Bucket = 'large';
      await source.createBucket({ Bucket });
      await setVersioning(Bucket, 'Enabled');
      expect(await startImport('--bucket', Bucket).result).toMatchObject({ exitCode: 0 });
      const nodes = [await addNode(), await addNode()];
      await cluster.waitUntilStable();
      await putMultipart(Bucket, 'a-parts');
      for (let i = 0; i < DRILL.history; i++) await put(Bucket, 'b-history');
      const keys = Array.from({ length: DRILL.keys }, (_, i) => `key-${String(i).padStart(5, '0')}`);
      const fillKey = async (Key: string): Promise<void> => {
        await put(Bucket, Key);
        await source.deleteObject({ Bucket, Key });
        await put(Bucket, Key);
      };
      await pMap(keys, fillKey, { concurrency: 8 });
      const waitForProgress = async (share: number): Promise<void> => {
        const address = { Bucket, Key: keys[Math.floor(share * keys.length)] };
        while ((await target.headObject(address).catch(() => null)) === null) await setTimeout(10);
      };
      const flags = ['--bucket', Bucket, '--concurrency', '4'];
      for (let round = 0; round < DRILL.kills; round++) {
        const node = nodes[round % 2] as RealNode;
        const interrupted = startImport(...flags);
        await waitForProgress((round + 0.1) / DRILL.kills);
        node.kill('SIGKILL');
        await waitForProgress((round + 0.4) / DRILL.kills);
        interrupted.kill();
        expect(await interrupted.result).toEqual({ exitCode: null });
        if (round === DRILL.kills - 1) break;
        cluster.start(node, ['--join', cluster.nodes[0]?.name ?? '']);
        await cluster.waitUntilReady(node);
        await cluster.waitUntilStable();
      }
      expect(await startImport(...flags, '--verify-data').result).toMatchObject({ exitCode: 0, problems: [] });
      await expectSameVersions(Bucket);
      expect((await target.listMultipartUploads({ Bucket })).Uploads ?? []).toEqual([]);
    },
    SIZE.timeoutMs,
  );
