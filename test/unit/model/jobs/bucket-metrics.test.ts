import { setImmediate } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { BUCKET_USAGE_PREFIX, updateValue } from '../../../../src/model/buckets/usage.ts';
import { BucketMetrics } from '../../../../src/model/jobs/bucket-metrics.ts';
import { RecordingMeter } from '../../../support/recording-meter.ts';
import { StoreFixture } from '../../../support/store-fixture.ts';

const SIZES = { small: 1, large: 100, medium: 10 };

test.each([
  ['the publisher names only the largest buckets', 0, 1, [0, 100, 0, 11]],
  ['no bucket is named by default', 0, 0, [0, 0, 0, 111]],
  ['the other nodes export no usage', 1, 3, [0, 0, 0, 0]],
])('%s', async (_title, rank, maxNames, expected) => {
  const fixture = await StoreFixture.create();
  const { registers, clock } = fixture;
  for (const [name, bytes] of Object.entries(SIZES))
    await updateValue(registers, BUCKET_USAGE_PREFIX + name, () => ({ bytes, objects: 1, metadataBytes: 0 }));
  const meter = new RecordingMeter();
  new BucketMetrics({ registers, clock, meter, localReplica: { getRank: () => rank } }, maxNames);
  const scrape = (): number[] =>
    [...Object.keys(SIZES), '(other)'].map((bucket) => meter.value('dht_bucket_size_bytes', { bucket }));
  scrape();
  await setImmediate();
  expect(scrape()).toEqual(expected);
});
