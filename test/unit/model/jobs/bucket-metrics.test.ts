import { setImmediate } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { BUCKET_USAGE_PREFIX, updateValue } from '../../../../src/model/buckets/usage.ts';
import { BucketMetrics } from '../../../../src/model/jobs/bucket-metrics.ts';
import { RecordingMeter } from '../../../support/recording-meter.ts';
import { StoreFixture } from '../../../support/store-fixture.ts';

const SIZES = { full: 1, busy: 2, large: 100, medium: 10, roomy: 20, deleted: 600, recreated: 400 };
const QUOTAS: Readonly<Record<string, number>> = { full: 1, roomy: 1000 };

test.each([
  ['names the largest, fullest and busiest', 0, true, { large: 100, full: 1, busy: 2, '(other)': 1030 }, { full: 1 }],
  ['names no bucket to an anonymous scrape', 0, false, { '(other)': 1133 }, {}],
  ['is empty on the nodes that do not publish the usage', 1, true, { '(other)': 0 }, {}],
])('the exported space %s', async (_title, rank, namesBuckets, sizes, quotas) => {
  const fixture = await StoreFixture.create();
  const { registers, clock } = fixture;
  const { buckets } = fixture.node;
  for (const [name, bytes] of Object.entries(SIZES)) {
    const quota = name in QUOTAS ? { bytes: QUOTAS[name] ?? 0, objects: null } : null;
    if (name !== 'deleted') await buckets.create(name, { owner: 'anna', quota }, false);
    const bucketId = name === 'recreated' || name === 'deleted' ? 'earlier' : (await buckets.get(name)).id;
    await updateValue(registers, BUCKET_USAGE_PREFIX + name, () => ({ bucketId, bytes, objects: 1, metadataBytes: 0 }));
  }
  const meter = new RecordingMeter();
  const listBusiest = (): Set<string> => new Set(['busy']);
  new BucketMetrics({ registers, clock, meter, buckets, listBusiest, localReplica: { getRank: () => rank } }, 1);
  meter.scrapeBuckets('dht_bucket_size_bytes');
  await fixture.advance(1000);
  await setImmediate();
  meter.scrapeBuckets('dht_bucket_size_bytes');
  expect(meter.scrapeBuckets('dht_bucket_size_bytes', namesBuckets)).toEqual(sizes);
  expect(meter.scrapeBuckets('dht_bucket_quota_bytes', namesBuckets)).toEqual(quotas);
});
