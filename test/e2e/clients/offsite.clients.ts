/** The short form of `npm run test:release -- offsite`. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import os from 'node:os';
import path from 'node:path';
import * as s3 from '@aws-sdk/client-s3';
import { expect, test } from '@jest/globals';
import { waitUntil } from '../../support/real-cluster.ts';
import { OffsiteScenario } from '../offsite/scenario.ts';
import { ClusterSite, createClient, MinioSite } from '../offsite/sites.ts';

/** The keys of each bucket, in the order of their writes. */
const BUCKETS = {
  whole: ['a/b', 'c'],
  'parent-first': ['a', 'a/b'],
  'child-first': ['a/b', 'a'],
  'folder-marker': ['a/', 'a', 'a/b'],
};

test('a bucket is replicated to MinIO over TLS, and restored into a new cluster', async () => {
  const scenario = new OffsiteScenario({ target: 'minio', hasFaults: false, report: () => undefined });
  await expect(scenario.run()).resolves.toBeUndefined();
});

test('a restore from MinIO is complete, or says that it may not be', async () => {
  const directory = await mkdtemp(path.join(os.tmpdir(), 'dht-offsite-'));
  const source = await ClusterSite.create(path.join(directory, 'source'), 1, 'http');
  const fresh = await ClusterSite.create(path.join(directory, 'fresh'), 1, 'http');
  const minio = await MinioSite.create(path.join(directory, 'minio'));
  const [ours, theirs] = [
    createClient(source.urls[0] ?? '', source.rootKey),
    createClient(minio.urls[0], minio.rootKey),
  ];
  const restored = createClient(fresh.urls[0] ?? '', fresh.rootKey);
  const restore = async (Bucket: string): Promise<string> => {
    await restored.send(new s3.CreateBucketCommand({ Bucket }));
    return await fresh.runCli('replication', 'restore', Bucket, '--from', `offsite/${Bucket}`, '--json');
  };
  const exists = (Bucket: string, Key: string): Promise<boolean> =>
    theirs.send(new s3.HeadObjectCommand({ Bucket, Key })).then(Boolean, () => false);
  const isVerified = async (Bucket: string): Promise<boolean> =>
    (await theirs.send(new s3.ListObjectsV2Command({ Bucket, Prefix: '.dht-gaps-' }))).KeyCount === 1;
  try {
    await Promise.all([source.start(), fresh.start(), minio.start()]);
    const keyFile = path.join(directory, 'offsite.key');
    await writeFile(keyFile, minio.rootKey, { mode: 0o600 });
    for (const site of [source, fresh])
      await site.runCli('target', 'add', 'offsite', minio.urls[0], '--key-file', keyFile);
    const replicate = async ([Bucket, keys]: [string, string[]]): Promise<void> => {
      for (const client of [ours, theirs]) await client.send(new s3.CreateBucketCommand({ Bucket }));
      const Rules = [{ Status: 'Enabled', Destination: { Bucket: `arn:aws:s3:::offsite/${Bucket}` } } as const];
      await ours.send(new s3.PutBucketReplicationCommand({ Bucket, ReplicationConfiguration: { Role: '', Rules } }));
      await waitUntil(() => isVerified(Bucket), 60_000, `${Bucket} is verified`);
      for (const Key of keys) {
        await ours.send(new s3.PutObjectCommand({ Bucket, Key, Body: Key }));
        await waitUntil(() => exists(Bucket, Key), 60_000, `${Key} is replicated`);
      }
    };
    await Promise.all(Object.entries(BUCKETS).map(replicate));
    await source.crash();

    expect(JSON.parse(await restore('whole'))).toEqual({
      bucket: 'whole',
      dryRun: false,
      restored: 2,
      bytes: 4,
      kept: 0,
    });
    for (const Bucket of ['parent-first', 'child-first', 'folder-marker'] as const) {
      await expect(restore(Bucket)).rejects.toThrow(/unlisted {2}a\/b.*may be incomplete/s);
      const { KeyCount } = await restored.send(new s3.ListObjectsV2Command({ Bucket }));
      expect(KeyCount).toBe(BUCKETS[Bucket].length);
    }
    await theirs.send(new s3.CreateBucketCommand({ Bucket: 'foreign' }));
    for (const Key of ['a', 'a/b']) await theirs.send(new s3.PutObjectCommand({ Bucket: 'foreign', Key, Body: Key }));
    await expect(restore('foreign')).rejects.toThrow(/may be incomplete.*never verified/);
  } finally {
    for (const client of [ours, theirs, restored]) client.destroy();
    await Promise.all([source.crash(), fresh.crash(), minio.crash()]);
    await rm(directory, { recursive: true });
  }
});
