import { checkWholeVolume } from '../../../../../src/migration/conversion/preflight/preflight.ts';
import { openMinioVolume } from '../../../../../src/migration/sources/minio-volume/open-volume.ts';
import { MinioVolumeBuilder } from '../../../../support/minio-volume-builder.ts';

/** The first two drives hold the data shards, also of the list of pools. */
async function check(roots: readonly string[]): Promise<void> {
  const { files } = new MinioVolumeBuilder(['/a', '/b', '/c', '/d']);
  checkWholeVolume(await openMinioVolume(files, roots), roots.length);
}

test('half of the drives are refused if they cannot show that MinIO had one host', async () => {
  await expect(check(['/x', '/y', '/c', '/d'])).rejects.toThrow('share of a distributed');
});

test.each([
  ['half of the drives, with the list of pools', ['/a', '/b', '/x', '/y']],
  ['most of the drives, without it', ['/x', '/b', '/c', '/d']],
])('%s, can be converted', async (_name, roots) => {
  await expect(check(roots)).resolves.toBeUndefined();
});
