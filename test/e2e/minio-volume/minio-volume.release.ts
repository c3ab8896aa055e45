/**
 * Compares the reader of MinIO's drives with each real release in MINIO_RELEASES_DIR. With UPDATE_FIXTURES=1, it also
 * rewrites the volumes that the unit tests read.
 *
 * @see docs/internals/minio-format.md#tests
 */
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { brotliCompressSync, constants } from 'node:zlib';
import { readActivityTrace } from '../../../src/migration/sources/minio-volume/activity-trace.ts';
import type { MinioVolume } from '../../../src/migration/sources/minio-volume/minio-volume.ts';
import { openMinioVolume } from '../../../src/migration/sources/minio-volume/open-volume.ts';
import { NodeReadOnlyFiles } from '../../../src/platform/runtime/conversion/node-read-only-files.ts';
import {
  FIXTURE_DIRECTORY,
  FIXTURE_KMS_KEY,
  readVolumeState,
  type VolumeState,
} from '../../support/minio-volume-state.ts';
import { KEY_LIKE_PART, populate } from './populate.ts';
import { RealMinio } from './real-minio.ts';
import { readServedState } from './served-state.ts';

const RELEASES_DIRECTORY = process.env['MINIO_RELEASES_DIR'] ?? '';
const KMS = { MINIO_KMS_SECRET_KEY: `key:${FIXTURE_KMS_KEY.toString('base64')}` };
const LAYOUTS = [
  { layout: 'one drive', count: 1, pools: ['d1'], variables: KMS },
  { layout: 'four drives', count: 4, pools: ['d{1...4}'], variables: {} },
  {
    layout: 'three sets in two pools',
    count: 12,
    pools: ['d{1...8}', 'd{9...12}'],
    variables: { MINIO_ERASURE_SET_DRIVE_COUNT: '4' },
  },
];
const CASES = fs
  .readdirSync(RELEASES_DIRECTORY)
  .flatMap((release) => LAYOUTS.map((layout) => ({ release, ...layout })));
const files = new NodeReadOnlyFiles();

describe.each(CASES)('MinIO $release on $layout', ({ release, count, pools, variables }) => {
  let directory: string;
  let drives: string[];
  let served: VolumeState;
  let volume: MinioVolume;
  const start = (extra = {}): Promise<RealMinio> => {
    const program = path.join(RELEASES_DIRECTORY, release, 'bin/minio');
    const args = pools.map((pool) => path.join(directory, pool));
    return RealMinio.start(program, args, directory, { ...variables, ...extra });
  };

  beforeAll(async () => {
    directory = fs.mkdtempSync(path.join(tmpdir(), 'dht-minio-volume-'));
    drives = Array.from({ length: count }, (_, i) => path.join(directory, `d${count - i}`));
    {
      await using minio = await start();
      await populate(minio);
      served = await readServedState(minio);
      await minio.mc('admin config set m compression enable=on');
      await minio.mc('admin config set m api cors_allow_origin=https://example.com');
      await minio.send('PUT', 'transformed');
      const headers = { 'content-type': 'text/plain' };
      await minio.send('PUT', 'transformed/compressed.txt', { headers, body: 'text '.repeat(10_000) });
      const encryption = { 'x-amz-server-side-encryption': 'AES256' };
      if (count === 1) await minio.send('PUT', 'transformed/encrypted', { headers: encryption, body: 'secret' });
    }
    if (process.env['UPDATE_FIXTURES'] === '1' && count <= 4)
      writeFixture(`${release.slice(0, 7)}-${count}`, drives, served);
    volume = await openMinioVolume(files, drives);
  });
  afterAll(() => fs.rmSync(directory, { recursive: true }));

  test('the reader finds what MinIO serves', async () => {
    expect(await readVolumeState(volume, served, FIXTURE_KMS_KEY)).toEqual(served);
  });

  test('only changed settings are reported', async () => {
    expect((await volume.readConfiguration({}, FIXTURE_KMS_KEY)).settings).toEqual([
      { name: 'api cors_allow_origin', isProtection: true },
      { name: 'compression', isProtection: false },
    ]);
  });

  if (count > 4)
    test('a whole pool without the other is refused', async () => {
      await expect(openMinioVolume(files, drives.slice(0, 4))).rejects.toThrow('2 pools');
    });

  test('a restart, a scan and a heal change neither the digests nor .dht', async () => {
    for (const drive of drives) {
      for (const name of ['empty', 'node/bodies']) fs.mkdirSync(path.join(drive, '.dht', name), { recursive: true });
      fs.writeFileSync(path.join(drive, '.dht/node/bodies', path.basename(drive)), 'data');
    }
    const readState = async (): Promise<unknown> => [
      await readDigests(volume),
      drives.map((drive) => fs.readdirSync(path.join(drive, '.dht'), { recursive: true })),
    ];
    // MinIO's heal takes this key for the remains of a write, and deletes it.
    for (const drive of drives)
      fs.rmSync(path.join(drive, 'plain', path.dirname(KEY_LIKE_PART)), { recursive: true, force: true });
    const before = await readState();
    // A heal has to rebuild this.
    if (count === 4) fs.rmSync(path.join(directory, 'd2/versioned/history'), { recursive: true });
    {
      await using minio = await start({ MINIO_SCANNER_SPEED: 'fastest' });
      expect((await minio.send('GET', '')).body.toString()).not.toContain('.dht');
      const readUsage = async (): Promise<Buffer> => (await minio.send('GET', 'minio/admin/v3/datausageinfo')).body;
      while (!(await readUsage()).includes('transformed')) await sleep(500);
      if (count > 1) await minio.mc('admin heal --json --recursive --remove m');
    }
    expect(await readState()).toEqual(before);
    expect((await volume.readKey('versioned', 'history'))?.versions.filter(({ problem }) => problem)).toEqual([]);
  });

  test('the activity trace changes with a start, an upload and the deletion of a key, bucket or user', async () => {
    const traces = [await readActivityTrace(files, drives)];
    await using minio = await start();
    for (const act of [
      () => Promise.resolve(),
      () => minio.send('PUT', 'plain/new', { body: 'new' }),
      () => minio.send('DELETE', 'plain/new'),
      () => minio.send('DELETE', 'empty'),
      () => minio.send('DELETE', 'minio/admin/v3/remove-user', { query: { accessKey: 'bob' } }),
    ]) {
      // File times advance with the kernel's tick.
      await sleep(20);
      await act();
      traces.push(await readActivityTrace(files, drives));
    }
    expect(traces.map((trace) => traces.indexOf(trace))).toEqual([...traces.keys()]);
  });
});

async function readDigests(volume: MinioVolume): Promise<readonly string[]> {
  const { buckets, digest } = await volume.listBuckets();
  const digests = [digest, (await volume.readIdentities(FIXTURE_KMS_KEY)).digest];
  for (const { name } of buckets) for await (const key of volume.walk(name)) digests.push(`${key.key} ${key.digest}`);
  return digests;
}

/** Keeps one layout of each release. */
function writeFixture(name: string, drives: readonly string[], served: VolumeState): void {
  if (!['2023.08-4', '2024.02-1', '2024.12-4', '2025.01-1'].includes(name)) return;
  const entries = drives.flatMap((drive) =>
    fs.readdirSync(drive, { recursive: true, encoding: 'utf8' }).flatMap((relative) => {
      const file = path.join(drive, relative);
      const isDirectory = fs.statSync(file).isDirectory();
      if (/^\.minio\.sys\/(?:tmp|config\/history)/.test(relative) || (isDirectory && relative.includes('/'))) return [];
      return [[`${path.basename(drive)}/${relative}`, isDirectory ? null : fs.readFileSync(file, 'base64')] as const];
    }),
  );
  const json = JSON.stringify({ files: Object.fromEntries(entries), served });
  const params = { [constants.BROTLI_PARAM_QUALITY]: 9, [constants.BROTLI_PARAM_LGWIN]: 24 };
  fs.writeFileSync(path.join(FIXTURE_DIRECTORY, `${name}.json.br`), brotliCompressSync(json, { params }));
}
