import { execFileSync } from 'node:child_process';
import { hash } from 'node:crypto';
import * as fs from 'node:fs';
import path from 'node:path';
import { BodyCipher } from '../../../../../../src/compat/minio/admin/body-cipher.ts';
import { readLastActivity } from '../../../../../../src/migration/conversion/deletion/deletion-guard.ts';
import { readIamExport } from '../../../../../../src/migration/iam/iam-export.ts';
import { readActivityTrace } from '../../../../../../src/migration/sources/minio-volume/activity-trace.ts';
import type { WalkOptions } from '../../../../../../src/migration/sources/minio-volume/minio-volume.ts';
import { openMinioVolume } from '../../../../../../src/migration/sources/minio-volume/open-volume.ts';
import { NodeReadOnlyFiles } from '../../../../../../src/platform/runtime/conversion/node-read-only-files.ts';
import { NodeClock } from '../../../../../../src/platform/runtime/node-clock.ts';
import { deriveArgon2Key } from '../../../../../../src/platform/runtime/secrets/node-argon2.ts';
import { NodeRandom } from '../../../../../../src/platform/runtime/secrets/node-random.ts';
import { FsVolumeBuilder } from '../../../../../support/fs-volume-builder.ts';
import { MemoryFiles } from '../../../../../support/minio-volume-builder.ts';
import {
  FIXTURE_KMS_KEY,
  FS_FIXTURE_DIRECTORY,
  readAll,
  readFixture,
  readVolumeState,
} from '../../../../../support/minio-volume-state.ts';
import { S3Gateway } from '../../../../../support/s3-gateway.ts';
import { importBuiltVolume } from '../../../../../support/volume-importer.ts';

const md5 = (data: string | Buffer): string => hash('md5', data);

describe.each(fs.readdirSync(FS_FIXTURE_DIRECTORY))('the real volume %s', (name) => {
  const fixture = readFixture(name, FS_FIXTURE_DIRECTORY);
  const files = new MemoryFiles();
  for (const [file, data] of Object.entries(fixture.files))
    files.entries.set(`/${file}`, data === null ? 'directory' : Buffer.from(data, 'base64'));
  const cipher = new BodyCipher({ clock: new NodeClock(), random: new NodeRandom(), deriveArgon2Key });

  test('holds what MinIO served, and one incomplete upload', async () => {
    const volume = await openMinioVolume(files, ['/data']);
    expect((await readVolumeState(volume, fixture.served)).buckets).toEqual(fixture.served.buckets);
    expect(await volume.countIncompleteUploads()).toBe(1);
  });

  test('has its users and only default settings, given the root key or the KMS key', async () => {
    const volume = await openMinioVolume(files, ['/data'], (bytes) =>
      cipher.decrypt('minio-root:minio-root-secret', bytes),
    );
    const { zip, problems } = await volume.readIdentities(FIXTURE_KMS_KEY);
    expect(problems).toEqual([]);
    expect(Object.fromEntries((await readIamExport(zip))['users.json'])).toEqual({
      alice: { secretKey: 'alice-secret', status: 'enabled' },
      bob: { secretKey: 'bob-secret', status: 'disabled' },
    });
    expect(await volume.readConfiguration({}, FIXTURE_KMS_KEY)).toEqual({ settings: [], problem: null });
  });

  test('names its identities as encrypted without those keys', async () => {
    const volume = await openMinioVolume(files, ['/data'], () => Promise.resolve(undefined));
    const { problems } = await volume.readIdentities();
    expect(problems).toContainEqual(expect.objectContaining({ name: 'user alice', kind: 'encrypted' }));
  });
});

describe('a volume', () => {
  let builder: FsVolumeBuilder;
  beforeEach(() => void (builder = new FsVolumeBuilder()));
  afterEach(() => builder.remove());

  /** Returns each key with its data, or with the kind of its problem. */
  async function walk(options?: WalkOptions, bucket = 'bkt'): Promise<string[]> {
    const lines = [];
    for await (const { key, problem, versions } of (await builder.open()).walk(bucket, options)) {
      const kind = (problem ?? versions[0]?.problem)?.kind;
      lines.push(
        `${key}=${kind ?? (versions[0] === undefined ? '?' : (await readAll(versions[0].read())).toString())}`,
      );
    }
    return lines;
  }

  test('yields files and empty directories in the order of their keys, from any position', async () => {
    const keys = ['a!', 'a.txt', 'a/b', 'a/c/', 'a0', 'b/', 'é', '\uFFFD', '😀'];
    for (const key of keys) builder.write(`bkt/${key}`, '');
    for (const [i, after] of ['', ...keys].entries())
      expect(await walk({ after })).toEqual(keys.slice(i).map((key) => `${key}=`));
    const volume = await builder.open();
    const read = async (key: string): Promise<unknown> => (await volume.readKey('bkt', key))?.key;
    expect(await Promise.all(['a/c/', 'a0', 'a', 'a/', 'a0/', 'a0/x', '../bkt/a0'].map(read))).toEqual([
      ...['a/c/', 'a0'],
      ...Array<undefined>(5),
    ]);
  });

  test('reports links and invalid names, skips special files, and reads each hard link', async () => {
    const file = builder.write('bkt/file', 'data');
    const longKey = `${'l'.repeat(200)}/`.repeat(6) + 'file';
    builder.write(`bkt/${longKey}`, '');
    fs.writeFileSync(Buffer.concat([Buffer.from(`${builder.root}/bkt/`), Buffer.of(0xff)]), '');
    fs.linkSync(file, `${file}-hard`);
    fs.symlinkSync(file, `${file}-link`);
    fs.symlinkSync(builder.root, `${file}-loop`);
    fs.symlinkSync(path.dirname(file), `${builder.root}/linked`);
    execFileSync('mkfifo', [`${file}-pipe`, `${builder.root}/pipe`]);
    expect(await walk()).toEqual([
      ...['file=data', 'file-hard=data'],
      ...['file-link', 'file-loop', longKey, '\uFFFD'].map((key) => `${key}=rejected`),
    ]);
    expect((await (await builder.open()).listBuckets()).buckets.map(({ name }) => name)).toEqual(['bkt', 'linked']);
    expect(await walk({}, 'linked')).toEqual(['=rejected']);
  });

  test('names what is encrypted or compressed, and what may be because its fs.json is unreadable', async () => {
    builder.putObject('compressed', 'x', { 'X-Minio-Internal-compression': 'klauspost/compress/s2' });
    builder.putObject('encrypted', 'x', { 'X-Minio-Internal-Server-Side-Encryption-Iv': 'AA==' }, [-1]);
    builder.write('bkt/unknown', 'x');
    fs.symlinkSync('/nowhere', `${builder.write('.minio.sys/buckets/bkt/unknown/', '')}fs.json`);
    expect(await walk()).toEqual(['compressed=compressed', 'encrypted=encrypted', 'unknown=damaged']);
  });

  test("a key's digest changes with its file and metadata, and a replaced file is not read", async () => {
    const read = async (): Promise<string | undefined> => (await (await builder.open()).readKey('bkt', 'key'))?.digest;
    const digests = [];
    for (const [data, seconds, owner] of [
      ['one', 1, 'a'],
      ['one', 1, 'a'],
      ['two', 2, 'a'],
      ['three', 2, 'a'],
      ['three', 2, 'b'],
    ] as const) {
      fs.utimesSync(builder.putObject('key', data, { etag: '', 'X-Amz-Meta-Owner': owner }), seconds, seconds);
      digests.push(await read());
    }
    expect(digests.map((digest, _, all) => all.indexOf(digest))).toEqual([0, 0, 2, 3, 4]);
    const version = (await (await builder.open()).readKey('bkt', 'key'))?.versions[0];
    builder.write('bkt/key', 'other');
    await expect(version && readAll(version.read())).rejects.toThrow('its file has changed');
  });

  test('has the bucket settings of old releases, and does not take a key for one', async () => {
    builder.write('.minio.sys/buckets/old/policy.json', '{"Statement":[]}');
    builder.write('.minio.sys/buckets/old/object-lock-enabled.json', '{"x-amz-bucket-object-lock-enabled":true}');
    builder.write('.minio.sys/buckets/bad/policy.json', '{');
    builder.putObject('policy.json', 'not a policy');
    for (const name of ['old/', 'bad/', 'minio/secret', 'ix-apps/', 'notes.txt']) builder.write(name, '');
    const { buckets } = await (await builder.open()).listBuckets();
    expect(buckets.map(({ name, settings, problem }) => [name, problem?.kind ?? Object.keys(settings).sort()])).toEqual(
      [
        ['bad', 'damaged'],
        ['bkt', []],
        ['old', ['object-lock', 'policy', 'versioning']],
      ],
    );
  });

  test('reports the settings of a release before 2019-11 that restrict access', async () => {
    const configuration = { version: '33', worm: 'on', policy: { opa: { url: null } }, notify: {} };
    builder.write('.minio.sys/config/config.json', JSON.stringify(configuration));
    const { settings, problem } = await (await builder.open()).readConfiguration({});
    expect([problem, settings.filter(({ isProtection }) => isProtection)]).toMatchObject([null, [{ name: 'worm' }]]);
  });

  test('is refused beside another drive of MinIO, but not beside an empty one', async () => {
    const other = builder.write('.other/', '');
    const open = (): ReturnType<typeof openMinioVolume> =>
      openMinioVolume(new NodeReadOnlyFiles(), [other, builder.root]);
    expect((await open()).drives).toEqual([builder.root]);
    builder.write('.other/.minio.sys/', '');
    await expect(open()).rejects.toThrow("is MinIO's only drive");
  });

  test('leaves a trace of an upload to a MinIO that was already running', async () => {
    const staging = builder.write('.minio.sys/tmp/process/', '');
    for (const directory of [staging, path.dirname(staging)]) fs.utimesSync(directory, 1, 1);
    const before = await readActivityTrace(new NodeReadOnlyFiles(), [builder.root]);
    fs.renameSync(builder.write('.minio.sys/tmp/process/upload', 'x'), `${builder.root}/bkt/key`);
    expect(await readActivityTrace(new NodeReadOnlyFiles(), [builder.root])).not.toBe(before);
    expect(await readLastActivity([builder.root])).toBeGreaterThan(1000);
  });

  test('is imported with ETags that fit the files, whatever fs.json says, and only once', async () => {
    const parts = [Buffer.alloc(5 * 2 ** 20), Buffer.from('end')];
    const joined = Buffer.concat(parts);
    const multipart = `${md5(Buffer.concat(parts.map((part) => hash('md5', part, 'buffer'))))}-2`;
    const opaque = `${'a'.repeat(32)}-2`;
    const sizes = parts.map(({ length }) => length);
    builder.putObject('intact', 'data', { 'content-type': 'a/b' });
    builder.putObject('stale', 'data', { etag: md5('before'), 'content-type': 'a/b' });
    builder.write('bkt/bare.html', 'data');
    builder.write('bkt/corrupt.txt', 'data');
    builder.write('.minio.sys/buckets/bkt/corrupt.txt/fs.json', '{"version":"1.0.2","me');
    builder.write('bkt/shadowed', 'data');
    builder.write('.minio.sys/buckets/bkt/shadowed/fs.json/fs.json', '{}');
    builder.putObject('parts', joined, { etag: multipart }, sizes);
    builder.putObject('parts-unknown', 'data', { etag: opaque });
    builder.putObject('parts-with-random-etags', joined, { etag: opaque }, sizes);
    builder.putObject('parts-stale', 'data', { etag: multipart }, sizes);
    builder.write('bkt/folder/', '');
    builder.write('.minio.sys/buckets/bkt/quota.json', '{"quota":1,"quotatype":"fifo"}');
    const binary = 'application/octet-stream';
    const expected = {
      intact: [md5('data'), 'a/b', null],
      stale: [md5('data'), 'a/b', null],
      'bare.html': [md5('data'), 'text/html', null],
      'corrupt.txt': [md5('data'), 'text/plain', null],
      shadowed: [md5('data'), binary, null],
      parts: [multipart, binary, '2'],
      'parts-unknown': [opaque, binary, '1'],
      'parts-with-random-etags': [opaque, binary, '1'],
      'parts-stale': [md5('data'), binary, null],
      'folder/': [md5(''), binary, null],
    };
    const gateway = await S3Gateway.start();
    try {
      for (let run = 0; run < 2; run++) {
        const { uncarried, differences } = await importBuiltVolume(gateway, builder);
        const stale = differences.filter((text) => text.includes('ETag')).map((text) => text.split(':')[0]);
        expect(stale.map(String).sort()).toEqual(['bkt/parts-stale', 'bkt/stale']);
        expect(uncarried).toMatchObject([{ setting: 'quota', reason: expect.stringContaining('FIFO') as unknown }]);
      }
      for (const [key, [etag, type, count]] of Object.entries(expected)) {
        const { headers } = await gateway.send('HEAD', `/bkt/${key}?partNumber=1`);
        const found = [headers['etag'], headers['content-type'], headers['x-amz-mp-parts-count'] ?? null];
        expect([key, ...found]).toEqual([key, `"${etag ?? ''}"`, type, count]);
      }
    } finally {
      await gateway.stop();
    }
  });
});
