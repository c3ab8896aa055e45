/** Runs the commands in docs/guides/migrate.md verbatim, migrating from a real MinIO server to a real node. */
import { spawn, type ChildProcess } from 'node:child_process';
import { mkdir, mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import { gzipSync } from 'node:zlib';
import { S3, type PutObjectRequest } from '@aws-sdk/client-s3';
import { afterAll, beforeAll, expect, test } from '@jest/globals';
import { reservePorts, RealCluster } from '../../support/real-cluster.ts';
import { requireProgram, run } from './installed.ts';

const ROOT = path.resolve(import.meta.dirname, '../../..');
const [KEY, SECRET] = ['root-key', 'root-secret'];
const HEADERS = {
  ContentType: 'text/css',
  ContentEncoding: 'gzip',
  ContentDisposition: 'attachment',
  ContentLanguage: 'de',
  CacheControl: 'max-age=60',
  Metadata: { owner: 'anna' },
};
const COMPRESSED = gzipSync('body {}');
const SPECIAL_CHARACTER_KEY = 'a b+%é?#';

let directory: string;
let cluster: RealCluster;
let minio: ChildProcess;
let endpoints: { readonly source: string; readonly target: string };
let source: S3;
let target: S3;
/** The guide's code blocks that have not run yet. */
let blocks: string[];

beforeAll(async () => {
  requireProgram('rclone');
  blocks = [...(await readFile(`${ROOT}/docs/guides/migrate.md`, 'utf8')).matchAll(/```\n(.*?)```/gs)].map(
    ([, block = '']) => block,
  );
  directory = await mkdtemp(path.join(os.tmpdir(), 'dht-migration-'));
  const [port] = await reservePorts(1);
  minio = spawn(requireProgram('minio'), ['server', '--address', `127.0.0.1:${port}`, `${directory}/minio`], {
    env: { HOME: directory, MINIO_ROOT_USER: KEY, MINIO_ROOT_PASSWORD: SECRET, MINIO_BROWSER: 'off' },
    stdio: 'ignore',
  });
  await writeFile(`${directory}/root-key`, `${KEY}:${SECRET}`, { mode: 0o600 });
  cluster = await RealCluster.create({ flags: ['--root-key-file', `${directory}/root-key`] });
  const node = await cluster.startNew([]);
  endpoints = { source: `http://127.0.0.1:${port}`, target: node.url };
  [source, target] = [connect(endpoints.source), connect(endpoints.target)];
  await source.listBuckets();
});

afterAll(async () => {
  minio.kill('SIGKILL');
  await cluster.stop();
  await rm(directory, { recursive: true, force: true, maxRetries: 3 });
});

function connect(endpoint: string, accessKeyId = KEY, secretAccessKey = SECRET): S3 {
  const credentials = { accessKeyId, secretAccessKey };
  // The retries cover MinIO's startup time.
  return new S3({ endpoint, credentials, region: 'us-east-1', forcePathStyle: true, maxAttempts: 10 });
}

function runShell(commands: string): Promise<string> {
  const script = commands
    .replaceAll('http://minio:9000', endpoints.source)
    .replaceAll('http://localhost:8080', endpoints.target)
    .replaceAll(/\b(?:ROOT_ACCESS_)?KEY\b/g, KEY)
    .replaceAll(/\b(?:ROOT_SECRET_KEY|SECRET)\b/g, SECRET)
    .replaceAll('npx dht', `"${process.execPath}" "${ROOT}/src/app/main.ts"`)
    .replaceAll(/^mc /gm, `"${requireProgram('mc')}" `);
  const env = { PATH: process.env['PATH'], HOME: directory, DHT_URL: endpoints.target };
  return run('sh', ['-ec', `export DHT_TOKEN=${KEY}:${SECRET}\n${script}`], { cwd: directory, env });
}

/** Removes and returns the next code block, which must contain `text`. */
function takeNextBlock(text: string): string {
  expect(blocks[0]).toContain(text);
  return blocks.shift() ?? '';
}

async function listKeys(Bucket: string): Promise<unknown[]> {
  return (await target.listObjectsV2({ Bucket })).Contents?.map(({ Key }) => Key) ?? [];
}

async function readText(client: S3, Bucket: string, Key: string): Promise<string | undefined> {
  return await (await client.getObject({ Bucket, Key })).Body?.transformToString();
}

async function fillSource(Bucket: string, extra: Partial<Omit<PutObjectRequest, 'Body'>> = {}): Promise<void> {
  await source.putObject({ Bucket, Key: 'style', Body: COMPRESSED, Tagging: 'team=web', ...HEADERS, ...extra });
  for (const Key of [SPECIAL_CHARACTER_KEY, 'changed', 'deleted']) await source.putObject({ Bucket, Key, Body: 'old' });
  await source.putObject({ Bucket, Key: 'empty/', Body: Buffer.alloc(0), ContentLength: 0 });
}

async function changeSource(Bucket: string): Promise<void> {
  await source.putObject({ Bucket, Key: 'changed', Body: 'new' });
  await source.deleteObject({ Bucket, Key: 'deleted' });
}

test('migrates from a local directory', async () => {
  await mkdir(`${directory}/holiday`);
  await writeFile(`${directory}/holiday/a.jpg`, 'picture');
  await runShell(takeNextBlock('provider=Other') + takeNextBlock('rclone copy') + takeNextBlock('dht put'));
  expect([await listKeys('albums'), await listKeys('holiday')]).toEqual([['holiday/a.jpg'], ['a.jpg']]);
});

test('migrates from MinIO with rclone', async () => {
  const Bucket = 'photos';
  await source.createBucket({ Bucket });
  await fillSource(Bucket);
  await runShell(takeNextBlock('provider=Minio'));
  const copy = takeNextBlock('rclone copy');
  await runShell(copy);
  expect(await target.headObject({ Bucket, Key: 'style' })).toMatchObject(HEADERS);

  // Upload the same content with a new modification time. By default, rclone would then rewrite the target object and
  // drop its headers.
  await fillSource(Bucket);
  await runShell(copy);
  expect(await target.headObject({ Bucket, Key: 'style' })).toMatchObject(HEADERS);

  await writeFile(`${directory}/anna.key`, 'anna-key:anna-secret', { mode: 0o600 });
  await runShell(takeNextBlock('dht user add'));
  expect(await readText(connect(endpoints.target, 'anna-key', 'anna-secret'), Bucket, SPECIAL_CHARACTER_KEY)).toBe(
    'old',
  );

  await runShell(`mc alias set old http://minio:9000 KEY SECRET
mc anonymous set download old/photos
mc ilm rule add --expire-days 30 --prefix tmp/ old/photos`);
  await runShell(takeNextBlock('mc anonymous'));
  expect((await fetch(`${endpoints.target}/photos/changed`)).status).toBe(200);
  expect((await target.getBucketLifecycleConfiguration({ Bucket })).Rules).toMatchObject([
    { Filter: { Prefix: 'tmp/' }, Expiration: { Days: 30 } },
  ]);

  await changeSource(Bucket);
  await source.putObject({ Bucket, Key: 'late', Body: COMPRESSED, ...HEADERS });
  await target.putObject({ Bucket, Key: 'only-in-dht', Body: 'x' });
  await runShell(takeNextBlock('rclone sync'));
  expect(await listKeys(Bucket)).toEqual([SPECIAL_CHARACTER_KEY, 'changed', 'late', 'style']);
  expect(await readText(target, Bucket, 'changed')).toBe('new');
  for (const Key of ['style', 'late']) expect(await target.headObject({ Bucket, Key })).toMatchObject(HEADERS);
});

test('migrates from MinIO with mc mirror', async () => {
  const Bucket = 'records';
  const lock = {
    ObjectLockMode: 'GOVERNANCE',
    ObjectLockRetainUntilDate: new Date('2099-01-01'),
    ObjectLockLegalHoldStatus: 'ON',
  } as const;
  await source.createBucket({ Bucket, ObjectLockEnabledForBucket: true });
  await fillSource(Bucket, lock);
  const commands = takeNextBlock('mc mirror').split('\n');
  await runShell(commands.slice(0, 2).join('\n'));
  await changeSource(Bucket);
  await runShell(commands.slice(2).join('\n'));

  expect(await listKeys(Bucket)).toEqual([SPECIAL_CHARACTER_KEY, 'changed', 'empty/', 'style']);
  expect(await readText(target, Bucket, 'changed')).toBe('new');
  expect(await target.headObject({ Bucket, Key: 'style' })).toMatchObject({ ...HEADERS, ...lock });
  expect((await target.getObjectTagging({ Bucket, Key: 'style' })).TagSet).toEqual([{ Key: 'team', Value: 'web' }]);
});

test('every code block of the guide has run', () => {
  expect(blocks).toEqual([]);
});
