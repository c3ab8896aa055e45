import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { RealCluster } from '../../support/real-cluster.ts';
import { completeUpload, connect, describeDataset, getCustomerKey, sendJson } from './dataset.ts';
import { extractFixture, startFixtureNode } from './fixture.ts';

let cluster: RealCluster;

beforeEach(async () => {
  cluster = await RealCluster.create({ s3Profile: null });
});

afterEach(() => cluster.stop());

test('what release 0.6.0 converted reads back the same, and its open uploads complete', async () => {
  const contents = extractFixture(cluster);
  const node = await startFixtureNode(cluster);
  expect(Object.fromEntries(await describeDataset(node))).toEqual(Object.fromEntries(contents.responses));
  // The export decrypts the secret of every access key, webhook and target.
  await sendJson(node, 'POST', 'config/export', {});
  const s3 = connect(node);
  for (const upload of contents.uploads) {
    const { Bucket, Key } = upload.target;
    await completeUpload(s3, upload);
    const { Body } = await s3.getObject({ Bucket, Key, ...getCustomerKey(Key) });
    expect(await Body?.transformToString('base64')).toBe(upload.data);
  }
}, 120_000);
