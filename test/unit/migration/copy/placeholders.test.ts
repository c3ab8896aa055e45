import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { CopyTracker } from '../../../../src/migration/conversion/copy-tracker.ts';
import { MinioVolumeBuilder, type VersionOptions } from '../../../support/minio-volume-builder.ts';
import { S3Gateway } from '../../../support/s3-gateway.ts';
import { importBuiltVolume } from '../../../support/volume-importer.ts';

const COMPRESSED = { systemMetadata: { 'X-Minio-Internal-compression': 'klauspost/compress/s2' } };
const WRONG_ETAG = { metadata: { etag: '0'.repeat(32) } };

let gateway: S3Gateway;
let builder: MinioVolumeBuilder;
beforeEach(async () => {
  gateway = await S3Gateway.start();
  builder = new MinioVolumeBuilder();
  createBucket('Enabled');
});
afterEach(() => gateway.stop());

function createBucket(status: string): void {
  const VersioningConfigXML = `<VersioningConfiguration><Status>${status}</Status></VersioningConfiguration>`;
  builder.putBucket('bucket', { VersioningConfigXML });
}

const put = (data: string, options: VersionOptions = {}): string =>
  builder.putObject('bucket', 'key', data, { versionId: 'new', ...options });

async function read(query = ''): Promise<string> {
  const { code, text } = await gateway.send('GET', `/bucket/key${query}`);
  return code ?? text;
}

async function countMarkers(): Promise<number> {
  return (await gateway.send('GET', '/bucket?versions')).text.split('<DeleteMarker>').length - 1;
}

test.each([
  ['is compressed', COMPRESSED, 'Enabled'],
  ['fails during its copy', WRONG_ETAG, 'Enabled'],
  ['is dated in the future', { modifiedMs: Date.UTC(2100, 0) }, 'Enabled'],
  ['is the null version', { ...COMPRESSED, versionId: 'null' }, 'Suspended'],
])('a key reads as deleted if its current version %s, also after a repeated import', async (_, options, status) => {
  createBucket(status);
  const older = put('outdated');
  put('current', options);
  for (const isRevised of [false, false, true]) {
    const { uncarried } = await importBuiltVolume(gateway, builder, { tracker: new CopyTracker([], isRevised) });
    expect(uncarried).toMatchObject([{ key: 'key', hidesOlderVersion: true }]);
    expect([await read(), await read(`?versionId=${older}`), await countMarkers()]).toEqual([
      'NoSuchKey',
      'outdated',
      1,
    ]);
  }
});

test('deleting the version above an unconverted one does not reveal the one below', async () => {
  put('outdated');
  put('unconverted', COMPRESSED);
  const newest = put('newest');
  for (let run = 0; run < 2; run++) await importBuiltVolume(gateway, builder);
  expect(await read()).toBe('newest');
  await gateway.send('DELETE', `/bucket/key?versionId=${newest}`);
  expect(await read()).toBe('NoSuchKey');
});

test('a key without other versions gets no delete marker', async () => {
  put('only', COMPRESSED);
  await importBuiltVolume(gateway, builder);
  expect(await countMarkers()).toBe(0);
});

test('a healed version takes the place of its placeholder, also below another one', async () => {
  put('outdated');
  const healed = put('healed', { isInline: false });
  put('current', COMPRESSED);
  const part = builder.files.entries.keys().find((file) => file.endsWith('part.1')) ?? '';
  const intact = builder.files.entries.get(part) as Buffer;
  builder.files.corrupt(part, -1);
  expect((await importBuiltVolume(gateway, builder)).uncarried).toHaveLength(2);
  builder.files.entries.set(part, intact);
  expect((await importBuiltVolume(gateway, builder, { tracker: new CopyTracker([], true) })).uncarried).toHaveLength(1);
  expect([await read(), await read(`?versionId=${healed}`), await countMarkers()]).toEqual(['NoSuchKey', 'healed', 1]);
});

test('an earlier copy of an object does not outlive its overwrite by an unconverted one', async () => {
  builder.putBucket('bucket');
  put('outdated', { versionId: 'null' });
  await importBuiltVolume(gateway, builder);
  expect(await read()).toBe('outdated');
  put('current', { ...COMPRESSED, versionId: 'null' });
  await importBuiltVolume(gateway, builder, { tracker: new CopyTracker([], true) });
  expect(await read()).toBe('NoSuchKey');
});
