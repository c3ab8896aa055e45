import { checkWholeVolume } from '../../../../../src/migration/conversion/preflight/preflight.ts';
import { openMinioVolume } from '../../../../../src/migration/sources/minio-volume/open-volume.ts';
import { MinioVolumeBuilder } from '../../../../support/minio-volume-builder.ts';

/** The list of pools is readable only with the first drive. */
async function check(roots: readonly string[]): Promise<void> {
  const { files } = new MinioVolumeBuilder(['/a', '/b', '/c', '/d']);
  for (const drive of ['/c', '/d']) files.corrupt(`${drive}/.minio.sys/pool.bin/xl.meta`, -1);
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
