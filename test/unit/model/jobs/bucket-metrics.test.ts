import { setImmediate } from 'node:timers/promises';
import { expect, test } from '@jest/globals';
import { BUCKET_USAGE_PREFIX, updateValue } from '../../../../src/model/buckets/usage.ts';
import { BucketMetrics } from '../../../../src/model/jobs/bucket-metrics.ts';
import { RecordingMeter } from '../../../support/recording-meter.ts';
import { StoreFixture } from '../../../support/store-fixture.ts';

const SIZES = { full: 1, busy: 2, large: 100, medium: 10, roomy: 20, deleted: 600, recreated: 400 };
const QUOTAS: Readonly<Record<string, number>> = { full: 1, roomy: 1000 };

/** Returns a meter whose first scrape has finished reading. */
async function startMetrics(namesBuckets: boolean, { rank = 0, limits = QUOTAS, isStandby = false } = {}) {
  const fixture = await StoreFixture.create();
  const { registers, clock } = fixture;
  const { buckets } = fixture.node;
  for (const [name, bytes] of Object.entries(SIZES)) {
    const quota = name in limits ? { bytes: limits[name] ?? 0, objects: null } : null;
    if (name !== 'deleted') await buckets.create(name, { owner: 'anna', quota }, false);
    const bucketId = name === 'recreated' || name === 'deleted' ? 'earlier' : (await buckets.get(name)).id;
    await updateValue(registers, BUCKET_USAGE_PREFIX + name, () => ({ bucketId, bytes, objects: 1, metadataBytes: 0 }));
  }
  const meter = new RecordingMeter();
  const listBusiest = (): Set<string> => new Set(['busy']);
  const [localReplica, standby] = [{ getRank: () => rank }, { isActive: () => isStandby }];
  new BucketMetrics({ registers, clock, meter, buckets, listBusiest, localReplica, standby }, 1);
  meter.scrapeBuckets('dht_bucket_size_bytes', namesBuckets);
  await fixture.advance(1000);
  await setImmediate();
  return meter;
}

test.each([
  ['names the largest, fullest and busiest', 0, true, { large: 100, full: 1, busy: 2, '(other)': 1030 }, { full: 1 }],
  ['names no bucket to an anonymous scrape', 0, false, { '(other)': 1133 }, {}],
  ['is empty on the nodes that do not publish the usage', 1, true, { '(other)': 0 }, {}],
])('the exported space %s', async (_title, rank, namesBuckets, sizes, quotas) => {
  const meter = await startMetrics(true, { rank });
  meter.scrapeBuckets('dht_bucket_size_bytes');
  expect(meter.scrapeBuckets('dht_bucket_size_bytes', namesBuckets)).toEqual(sizes);
  expect(meter.scrapeBuckets('dht_bucket_quota_bytes', namesBuckets)).toEqual(quotas);
});

test.each([
  ['is that of each named bucket, and of the fullest other one', true, {}, { full: 1, '(other)': 0.02 }],
  ['is that of the fullest bucket in an anonymous scrape', false, {}, { '(other)': 1 }],
  ['ignores a bucket that a limit of 0 has frozen', false, { limits: { large: 0, medium: 20 } }, { '(other)': 0.5 }],
  ['is not read for an anonymous scrape during standby', false, { isStandby: true }, { '(other)': 0 }],
])('the quota ratio %s', async (_title, namesBuckets, options, ratios) => {
  const meter = await startMetrics(namesBuckets, options);
  expect(meter.scrapeBuckets('dht_bucket_quota_used_ratio', namesBuckets)).toEqual(ratios);
});
