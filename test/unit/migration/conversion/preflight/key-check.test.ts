import { expect, test } from '@jest/globals';
import { UnreadableFileError } from '../../../../../src/common/ports/read-only-files.ts';
import { checkKey } from '../../../../../src/migration/conversion/preflight/key-check.ts';
import type { UncarriedEntry } from '../../../../../src/migration/conversion/uncarried-list.ts';
import { NodeClock } from '../../../../../src/platform/runtime/node-clock.ts';
import { MinioVolumeBuilder, type VersionOptions } from '../../../../support/minio-volume-builder.ts';
import { S3Gateway } from '../../../../support/s3-gateway.ts';
import { importBuiltVolume } from '../../../../support/volume-importer.ts';

const VersioningConfigXML = '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>';
const withHeader = (name: string, value: string): VersionOptions => ({ metadata: { [name]: value } });
const ODD_VERSIONS: Readonly<Record<string, VersionOptions>> = {
  compressed: { systemMetadata: { 'X-Minio-Internal-compression': 'klauspost/compress/s2' } },
  encrypted: { systemMetadata: { 'X-Minio-Internal-Server-Side-Encryption-Iv': 'x' } },
  tiered: { systemMetadata: { 'x-minio-internal-transition-status': 'complete' } },
  future: { modifiedMs: Date.UTC(2100, 0) },
  past: { modifiedMs: -1000 },
  'large-metadata': withHeader('X-Amz-Meta-A', 'x'.repeat(3000)),
  'control-character': withHeader('X-Amz-Meta-A', 'a\x01b'),
  'long-type': withHeader('content-type', `text/${'x'.repeat(300)}`),
  'long-disposition': withHeader('content-disposition', 'x'.repeat(9000)),
  'chunked-encoding': withHeader('content-encoding', 'aws-chunked,gzip'),
  'only-chunked': withHeader('content-encoding', 'aws-chunked'),
  'two-encodings': withHeader('content-encoding', 'gzip,br'),
  redirect: withHeader('x-amz-website-redirect-location', 'elsewhere'),
  'odd-class': withHeader('x-amz-storage-class', 'WARM'),
  'odd-etag': withHeader('etag', 'not an etag'),
  'odd-tag': withHeader('X-Amz-Tagging', 'aws:a=%01'),
  'many-tags': withHeader('X-Amz-Tagging', Array.from({ length: 60 }, (_, i) => `k${i}=v`).join('&')),
  'missing-part': { isInline: false },
  'control\x01key\n': {},
  'folder/': {},
};

test('the check lists exactly the versions that the copy fails on, without reading their data', async () => {
  const builder = new MinioVolumeBuilder();
  builder.putBucket('bucket', { VersioningConfigXML });
  for (const [name, options] of Object.entries(ODD_VERSIONS))
    for (const prefix of ['only', 'current', 'noncurrent']) {
      const put = (extra = {}): string =>
        builder.putObject('bucket', `${prefix}-${name}`, 'x', { versionId: 'new', ...extra });
      if (prefix === 'current') put();
      put(options);
      if (prefix === 'noncurrent') put();
    }
  for (const file of builder.files.entries.keys()) if (file.endsWith('part.1')) builder.files.remove(file);
  builder.putObject('bucket', 'corrupt', 'x');
  builder.files.corrupt('/data/bucket/corrupt/xl.meta', 20);
  const checked: UncarriedEntry[] = [];
  for await (const key of (await builder.open()).walk('bucket'))
    checked.push(...(await checkKey('bucket', key, new NodeClock())));

  const gateway = await S3Gateway.start();
  const { uncarried } = await importBuiltVolume(gateway, builder).finally(() => gateway.stop());
  const describe = (entries: readonly UncarriedEntry[]): string[] =>
    entries
      .map(({ kind, key, versionId, hidesOlderVersion }) => [kind, key, versionId, hidesOlderVersion].join())
      .sort();
  expect(describe(checked)).toEqual(describe(uncarried));
  expect(new Set(checked.map(({ kind }) => kind)).size).toBe(5);
}, 30_000);

// The permissions are simulated, because real ones do not bind root.
test('a part file without read permission fails only if it is needed', async () => {
  const builder = new MinioVolumeBuilder(['/d0', '/d1', '/d2', '/d3']);
  builder.putBucket('bucket');
  for (const key of ['denied', 'repairable']) builder.putObject('bucket', key, 'x', { isInline: false });
  const isDenied = (file: string): Promise<boolean> =>
    Promise.resolve(/^\/(?:d\d\/bucket\/denied|d0\/bucket\/repairable)\/.*part\.1$/.test(file));
  const open = builder.files.open.bind(builder.files);
  builder.files.open = async (root, relative) => {
    if (await isDenied(`${root}/${relative}`)) throw new UnreadableFileError('EACCES');
    return await open(root, relative);
  };
  const failures: UncarriedEntry[] = [];
  for await (const key of (await builder.open()).walk('bucket'))
    failures.push(...(await checkKey('bucket', key, new NodeClock(), isDenied)));
  expect(failures).toMatchObject([{ kind: 'damaged', key: 'denied' }]);
});
