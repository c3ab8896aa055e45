/** The short form of main.ts: one node is killed during a receiver outage. A failure keeps the nodes' logs. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import path from 'node:path';
import {
  CreateBucketCommand,
  PutBucketNotificationConfigurationCommand,
  type QueueConfiguration,
  type S3Client,
} from '@aws-sdk/client-s3';
import { expect, test } from '@jest/globals';
import { ARN, BUCKET, NotificationSite, PREFIX, TIMEOUT_MS } from './notification-site.ts';

const RULE: QueueConfiguration = {
  QueueArn: ARN,
  Events: ['s3:ObjectCreated:*', 's3:ObjectRemoved:*'],
  Filter: { Key: { FilterRules: [{ Name: 'prefix', Value: PREFIX }] } },
};

async function createBucket(client: S3Client): Promise<void> {
  const Bucket = BUCKET;
  // Object Lock implies versioning.
  await client.send(new CreateBucketCommand({ Bucket, ObjectLockEnabledForBucket: true }));
  const NotificationConfiguration = { QueueConfigurations: [RULE] };
  await client.send(new PutBucketNotificationConfigurationCommand({ Bucket, NotificationConfiguration }));
}

test(
  'every change is delivered in order, and nothing else, across a node kill and a receiver outage',
  async () => {
    const directory = await mkdtemp(path.join(tmpdir(), 'dht-chaos-notifications-'));
    const run = await NotificationSite.create(directory);
    try {
      await run.start();
      await createBucket(run.getClient(0));
      await run.writeUnderFaults(run.site.cluster.nodes.slice(1, 2), () => null);
      expect(await run.verify()).toBeGreaterThanOrEqual(run.acknowledged.length);
    } finally {
      await run.stop();
    }
    await rm(directory, { recursive: true });
  },
  3 * TIMEOUT_MS,
);
