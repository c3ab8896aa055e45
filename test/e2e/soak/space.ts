/** Checks that deleting every object frees all disk space outside the logs. */
import { stat } from 'node:fs/promises';
import path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import * as s3 from '@aws-sdk/client-s3';
import pMap from 'p-map';
import type { LocalCluster } from '../chaos/local-cluster.ts';
import { listFiles } from '../chaos/local-volumes.ts';
import type { S3Target } from '../histories/target.ts';

const BODY_DIRECTORIES = ['bodies', 'staging', 'repair', 'quarantine'];
const POLL_INTERVAL_MS = 5_000;

/** Aborts every multipart upload, and deletes every version and delete marker. */
export async function emptyBucket(endpoint: string, { bucket: Bucket, accessKey }: S3Target): Promise<void> {
  const credentials = { accessKeyId: accessKey.id, secretAccessKey: accessKey.secret };
  const client = new s3.S3Client({ endpoint, region: 'us-east-1', forcePathStyle: true, credentials, maxAttempts: 10 });
  for (;;) {
    const { Uploads = [] } = await client.send(new s3.ListMultipartUploadsCommand({ Bucket }));
    const { Versions = [], DeleteMarkers = [] } = await client.send(new s3.ListObjectVersionsCommand({ Bucket }));
    if (Uploads.length + Versions.length + DeleteMarkers.length === 0) return client.destroy();
    for (const { Key, UploadId } of Uploads)
      await client.send(new s3.AbortMultipartUploadCommand({ Bucket, Key, UploadId }));
    await pMap(
      [...Versions, ...DeleteMarkers],
      ({ Key, VersionId }) => client.send(new s3.DeleteObjectCommand({ Bucket, Key, VersionId })),
      { concurrency: 8 },
    );
  }
}

/** Lists the body files on all disks. `bytes` counts hard links once. */
export async function measureBodies(cluster: LocalCluster): Promise<{ files: string[]; bytes: number }> {
  const directories = cluster.nodes.flatMap(({ ordinal }) =>
    BODY_DIRECTORIES.map((name) => path.join(cluster.getDataDirectory(ordinal), name)),
  );
  const files = (await Promise.all(directories.map((directory) => listFiles(directory)))).flat();
  const stats = await Promise.all(files.map((file) => stat(file).catch(() => ({ ino: 0, size: 0 }))));
  const sizes = new Map(stats.map(({ ino, size }) => [ino, size]));
  return { files, bytes: [...sizes.values()].reduce((sum, size) => sum + size, 0) };
}

/** Returns the body files that remain at the timeout. */
export async function waitUntilFreed(cluster: LocalCluster, timeoutMs: number): Promise<readonly string[]> {
  for (const deadline = performance.now() + timeoutMs; ; await sleep(POLL_INTERVAL_MS)) {
    const { files } = await measureBodies(cluster);
    if (files.length === 0 || performance.now() > deadline) return files;
  }
}
