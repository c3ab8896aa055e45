import { expect, test } from '@jest/globals';
import type { Clock } from '../../../../../src/common/ports/clock.ts';
import { rereadDamagedKeys } from '../../../../../src/migration/conversion/dry-run/live-volume.ts';
import { MinioVolumeBuilder } from '../../../../support/minio-volume-builder.ts';

test('a key that MinIO is replacing or deleting is not damaged, but one that stays so is', async () => {
  const builder = new MinioVolumeBuilder();
  builder.putBucket('bucket');
  for (const key of ['damaged', 'deleted', 'replaced']) builder.putObject('bucket', key, 'old', { isInline: false });
  for (const file of builder.files.entries.keys()) if (file.endsWith('part.1')) builder.files.remove(file);
  const volume = await builder.open();
  const seen = await Array.fromAsync(volume.walk('bucket'));
  expect(seen.map(({ versions }) => versions[0]?.problem?.kind)).toEqual(['damaged', 'damaged', 'damaged']);
  builder.files.remove('/data/bucket/deleted');
  builder.putObject('bucket', 'replaced', 'new');

  const clock = { after: (_delayMs: number, callback: () => void) => callback() } as unknown as Clock;
  const walk = async function* (): ReturnType<typeof volume.walk> {
    yield* await Promise.resolve(seen);
  };
  const keys = await Array.fromAsync(rereadDamagedKeys({ ...volume, walk }, clock).walk('bucket'));
  expect(keys.map(({ key, versions }) => [key, versions[0]?.problem?.kind])).toEqual([
    ['damaged', 'damaged'],
    ['replaced', undefined],
  ]);
});
