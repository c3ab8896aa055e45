import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { RealCluster } from '../../support/real-cluster.ts';
import { completeUpload, connect, describeDataset, getCustomerKey } from './dataset.ts';
import { CONTENTS_NAME, FIXTURE_FILE, startFixtureNode, type FixtureContents } from './fixture.ts';

test('a data directory of release 0.2 reads back the same, and its open uploads complete', async () => {
  const cluster = await RealCluster.create();
  try {
    execFileSync('tar', ['-xzf', FIXTURE_FILE, '--no-same-owner'], { cwd: cluster.directory });
    const contents = JSON.parse(readFileSync(path.join(cluster.directory, CONTENTS_NAME), 'utf8')) as FixtureContents;
    const node = await startFixtureNode(cluster, null);
    expect(Object.fromEntries(await describeDataset(node))).toEqual(Object.fromEntries(contents.responses));
    const s3 = connect(node);
    for (const upload of contents.uploads) {
      const { Bucket, Key } = upload.target;
      await completeUpload(s3, upload);
      const { Body } = await s3.getObject({ Bucket, Key, ...getCustomerKey(Key) });
      expect(await Body?.transformToString('base64')).toBe(upload.data);
    }
  } finally {
    await cluster.stop();
  }
}, 120_000);
