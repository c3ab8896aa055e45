/**
 * Reads and converts a volume of each real release in MINIO_FS_RELEASES_DIR. With UPDATE_FIXTURES=1, it also rewrites
 * the volumes that the unit tests read.
 *
 * @see docs/internals/minio-format.md#tests
 */
import { hash } from 'node:crypto';
import * as fs from 'node:fs';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { brotliCompressSync, constants } from 'node:zlib';
import { readActivityTrace } from '../../../src/migration/sources/minio-volume/activity-trace.ts';
import { openMinioVolume } from '../../../src/migration/sources/minio-volume/open-volume.ts';
import { NodeReadOnlyFiles } from '../../../src/platform/runtime/conversion/node-read-only-files.ts';
import { ConvertingServer, snapshotMinioFiles } from '../../support/converting-server.ts';
import {
  FIXTURE_KMS_KEY,
  FS_FIXTURE_DIRECTORY,
  readVolumeState,
  type BucketState,
} from '../../support/minio-volume-state.ts';
import { directory, Program, useTestDirectory } from '../../support/program.ts';
import { reservePortRange } from '../../support/real-cluster.ts';
import { createData, formatPolicy, formatTagging, upload, USER_KEY } from './populate.ts';
import { RealMinio, ROOT_KEY, RootClient, type MinioRequest } from './real-minio.ts';
import { readServedFsBuckets } from './served-state.ts';

useTestDirectory();

const RELEASES_DIRECTORY = process.env['MINIO_FS_RELEASES_DIR'] ?? '';
const ROOT = { MINIO_ROOT_USER: ROOT_KEY.accessKeyId, MINIO_ROOT_PASSWORD: ROOT_KEY.secretAccessKey };
const KMS = { MINIO_KMS_SECRET_KEY: `key:${FIXTURE_KMS_KEY.toString('base64')}` };
/** Releases before 2021-05 know only these, and encrypt their users and settings with them. */
const OLD_ROOT = { MINIO_ACCESS_KEY: ROOT_KEY.accessKeyId, MINIO_SECRET_KEY: ROOT_KEY.secretAccessKey };
/** By key, the files that are written without MinIO. MinIO has stored an object under the first key. */
const BY_HAND = { edited: 'edited by hand', 'by-hand/page.html': '<p>', 'by-hand/no-type': '' };
const files = new NodeReadOnlyFiles();

describe.each(fs.readdirSync(RELEASES_DIRECTORY))('MinIO %s in file system mode', (release) => {
  const variables = release < '2021.05' ? OLD_ROOT : { ...ROOT, ...KMS };
  const getDrive = (): string => path.join(directory, 'data');
  const startMinio = (): Promise<RealMinio> =>
    RealMinio.start(path.join(RELEASES_DIRECTORY, release, 'bin/minio'), [getDrive()], directory, variables);

  test('the reader finds what MinIO serves, and dht serves it until MinIO changes it', async () => {
    const drive = getDrive();
    let served: readonly BucketState[];
    {
      await using minio = await startMinio();
      await populate(minio, drive);
      served = await readServedFsBuckets(minio);
    }
    const volume = await openMinioVolume(files, [drive]);
    expect((await readVolumeState(volume, { buckets: served, identities: null })).buckets).toEqual(served);
    if (process.env['UPDATE_FIXTURES'] === '1') writeFixture(release.slice(0, 7), drive, served);
    const minioFiles = snapshotMinioFiles([drive]);

    const port = await reservePortRange(3);
    const server = new ConvertingServer(port, [drive], { ...ROOT, ...variables });
    await server.waitUntilReady(120_000);
    expect(server.program.stderr).not.toContain('mc admin config');
    expect(normalize(await readServedFsBuckets(new RootClient(port)))).toEqual(normalize(served.map(correctEtags)));
    const getStatus = async (id: string, secret: string, key: string): Promise<number> =>
      (await server.send(`GET /plain/${key}`, { id, secret })).status;
    expect({
      user: await getStatus(USER_KEY.accessKeyId, USER_KEY.secretAccessKey, 'a.txt'),
      deniedByGroup: await getStatus(USER_KEY.accessKeyId, USER_KEY.secretAccessKey, 'described'),
      disabled: await getStatus('bob', 'bob-secret', 'a.txt'),
      public: (await fetch(`http://127.0.0.1:${port}/plain/a/b`)).status,
      private: (await fetch(`http://127.0.0.1:${port}/plain/a.txt`)).status,
    }).toEqual({ user: 200, deniedByGroup: 403, disabled: 403, public: 200, private: 403 });
    expect(snapshotMinioFiles([drive])).toEqual(minioFiles);

    await using minio = await startMinio();
    expect(await readServedFsBuckets(minio)).toEqual(served);
    await minio.send('PUT', 'plain/new', { body: 'new' });
    expect(await server.program.exit).toBe(1);
    expect(server.program.stderr).toContain('objects of plain');
  });

  test('dht import copies from it, as advised for what only MinIO can read', async () => {
    await using minio = await startMinio();
    await minio.send('PUT', 'plain');
    await minio.send('PUT', 'plain/key', { body: 'data' });
    const port = await reservePortRange(3);
    const server = new ConvertingServer(port, [path.join(directory, 'new')], ROOT);
    await server.waitUntilReady(120_000);
    const key = `${ROOT_KEY.accessKeyId}:${ROOT_KEY.secretAccessKey}`;
    const urls = { DHT_URL: `http://127.0.0.1:${port}`, DHT_ADMIN_URL: server.adminUrl };
    const args = ['import', '--from', `http://127.0.0.1:${minio.port}`];
    expect(await new Program(args, { ...urls, DHT_TOKEN: key, DHT_IMPORT_KEY: key }).exit).toBe(0);
    expect((await new RootClient(port).send('GET', 'plain/key')).body.toString()).toBe('data');
  });

  test('the activity trace changes with a start, an upload and a stop', async () => {
    const traces: string[] = [];
    const record = async (): Promise<void> => {
      traces.push(await readActivityTrace(files, [getDrive()]));
      // File times advance with the kernel's tick.
      await sleep(20);
    };
    for (const bucket of ['first', 'second']) {
      {
        await using minio = await startMinio();
        await minio.send('PUT', bucket);
        await record();
        await minio.send('PUT', `${bucket}/new`, { body: 'new' });
        await record();
      }
      await record();
    }
    expect(new Set(traces).size).toBe(traces.length);
  });
});

async function populate(minio: RealMinio, drive: string): Promise<void> {
  const put = (key: string, message: MinioRequest): Promise<unknown> => minio.send('PUT', `plain/${key}`, message);
  for (const bucket of ['empty', 'plain']) await minio.send('PUT', bucket);
  for (const key of ['a/b', 'a.txt', 'a0', 'x/fs.json', 'é +%&?#/😀', '\uFFFD', '😀', 'edited', 'gone/deleted'])
    await put(key, { body: key });
  await minio.send('DELETE', 'plain/gone/deleted');
  for (const key of ['zero', 'a/', 'lone/']) await put(key, {});
  await put('blocks', { body: createData(2 ** 21 + 1) });
  const headers = {
    'content-type': 'text/plain; charset=utf-8',
    'content-encoding': 'gzip',
    'content-language': 'de',
    'content-disposition': 'attachment; filename="a b.txt"',
    'cache-control': 'no-cache',
    expires: 'Fri, 02 Jan 2099 03:04:05 GMT',
    'x-amz-meta-mixed_case': 'Some Value',
    'x-amz-meta-raw': Buffer.from('bär').toString('latin1'),
    'x-amz-tagging': 'b=1%2B1&a=x%20y',
  };
  await put('described', { body: 'described', headers });
  await put('a.txt', { query: { tagging: '' }, body: formatTagging('k', 'v') });
  const replace = { 'x-amz-metadata-directive': 'REPLACE', 'x-amz-meta-copied': 'yes' };
  await put('a0', { headers: { 'x-amz-copy-source': 'plain/a0', ...replace } });
  await upload(minio, 'plain/parts', { 1: createData(5 * 2 ** 20 + 3), 2: createData(10) }, false);
  await minio.send('POST', 'plain/incomplete', { query: { uploads: '' } });
  fs.mkdirSync(path.join(drive, 'plain/by-hand'));
  for (const [key, text] of Object.entries(BY_HAND)) fs.writeFileSync(path.join(drive, 'plain', key), text);
  fs.mkdirSync(path.join(drive, 'made-by-hand'));
  await populateSettings(minio);
}

async function populateSettings(minio: RealMinio): Promise<void> {
  const admin = (call: string, query: Readonly<Record<string, string>>, body = ''): Promise<unknown> =>
    minio.send('PUT', `minio/admin/v3/${call}`, { query, body });
  const read = (Effect: string, keys: string, more = {}): string =>
    formatPolicy({ Effect, Action: ['s3:GetObject'], Resource: [`arn:aws:s3:::plain/${keys}`], ...more });
  await minio.send('PUT', 'plain', {
    query: { policy: '' },
    body: read('Allow', 'a/*', { Principal: { AWS: ['*'] } }),
  });
  const rule = '<ID>old</ID><Status>Enabled</Status><Filter><Prefix>tmp/</Prefix></Filter>';
  const action = '<Expiration><Days>30</Days></Expiration>';
  const body = `<LifecycleConfiguration><Rule>${rule}${action}</Rule></LifecycleConfiguration>`;
  await minio.send('PUT', 'plain', { query: { lifecycle: '' }, body });
  await admin('add-canned-policy', { name: 'no-described' }, read('Deny', 'described'));
  await minio.mc(`admin user add m ${USER_KEY.accessKeyId} ${USER_KEY.secretAccessKey}`);
  await minio.mc('admin user add m bob bob-secret');
  for (const userOrGroup of ['alice', 'bob'])
    await admin('set-user-or-group-policy', { policyName: 'readwrite', userOrGroup, isGroup: 'false' });
  await admin('update-group-members', {}, JSON.stringify({ group: 'staff', members: ['alice'] }));
  await admin('set-user-or-group-policy', { policyName: 'no-described', userOrGroup: 'staff', isGroup: 'true' });
  await admin('set-user-status', { accessKey: 'bob', status: 'disabled' });
}

/** MinIO serves a stale ETag for these files, or zeros. */
function correctEtags(bucket: BucketState): BucketState {
  const versions = bucket.versions.map((version) => {
    const text = (BY_HAND as Record<string, string>)[version.key];
    return text === undefined
      ? version
      : { ...version, object: version.object && { ...version.object, etag: hash('md5', text) } };
  });
  return { ...bucket, versions };
}

/** dht returns equivalent documents, but not the same ones. */
function normalize(buckets: readonly BucketState[]): unknown {
  return buckets.map(({ settings, ...bucket }) => ({
    ...bucket,
    has: ['policy' in settings, 'lifecycle' in settings],
  }));
}

/** A fixture has no modification times. */
function writeFixture(name: string, drive: string, served: readonly BucketState[]): void {
  const entries = fs
    .readdirSync(drive, { recursive: true, encoding: 'utf8' })
    .filter((relative) => !/^\.minio\.sys\/(?:tmp|config\/history)/.test(relative))
    .map((relative) => {
      const file = path.join(drive, relative);
      return [`data/${relative}`, fs.statSync(file).isDirectory() ? null : fs.readFileSync(file, 'base64')] as const;
    });
  const json = JSON.stringify({ files: Object.fromEntries(entries), served: { buckets: served } }, (key, value) =>
    key === 'modifiedMs' ? undefined : (value as unknown),
  );
  const params = { [constants.BROTLI_PARAM_QUALITY]: 9, [constants.BROTLI_PARAM_LGWIN]: 24 };
  fs.writeFileSync(path.join(FS_FIXTURE_DIRECTORY, `${name}.json.br`), brotliCompressSync(json, { params }));
}
