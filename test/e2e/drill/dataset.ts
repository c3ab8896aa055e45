/** The data of the drill, and the checks that need more than a comparison. */
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import * as s3 from '@aws-sdk/client-s3';
import { BUCKET, uploadParts, Workload } from '../offsite/workload.ts';
import { CUSTOMER_KEY, SSE_C_PREFIX, type Entry } from './inventory.ts';

/** Neither versioned nor replicated. It has the SSE-C objects, which would make `dht replication verify` fail. */
export const LOCAL_BUCKET = 'scratch';
export const SSE_C_COUNT = 2;

const SMALL_OBJECT_COUNT = 60;
const OPEN_UPLOAD = { Bucket: LOCAL_BUCKET, Key: 'open-upload' };
const OPEN_PART = 'uploaded before the backup';

export async function createBuckets(client: s3.S3Client): Promise<void> {
  const Bucket = BUCKET;
  await client.send(new s3.CreateBucketCommand({ Bucket: LOCAL_BUCKET }));
  await client.send(new s3.CreateBucketCommand({ Bucket, ObjectLockEnabledForBucket: true }));
  const deny = { Effect: 'Deny', Principal: '*', Action: 's3:PutObject', Resource: `arn:aws:s3:::${Bucket}/denied/*` };
  const Policy = JSON.stringify({ Version: '2012-10-17', Statement: [deny] });
  await client.send(new s3.PutBucketPolicyCommand({ Bucket, Policy }));
  const Rules: s3.LifecycleRule[] = [
    { ID: 'logs', Status: 'Enabled', Filter: { Prefix: 'logs/' }, Expiration: { Days: 30 } },
  ];
  await client.send(new s3.PutBucketLifecycleConfigurationCommand({ Bucket, LifecycleConfiguration: { Rules } }));
}

export async function fillBuckets(client: s3.S3Client): Promise<void> {
  const workload = new Workload([client]);
  await workload.fill('old/');
  await workload.fill('old/');
  await workload.delete('old/plain');
  await workload.delete('old/a b+c');
  await workload.check(client, BUCKET, 'restored');
  const put = (Bucket: string, Key: string, attributes: Partial<s3.PutObjectCommandInput> = {}): Promise<unknown> =>
    client.send(new s3.PutObjectCommand({ Bucket, Key, Body: randomBytes(3_000), ...attributes }));
  const ObjectLockRetainUntilDate = new Date(Date.now() + 86_400_000);
  await put(BUCKET, 'locked/retention', { ObjectLockMode: 'COMPLIANCE', ObjectLockRetainUntilDate });
  await put(BUCKET, 'locked/legal-hold', { ObjectLockLegalHoldStatus: 'ON' });
  await put(LOCAL_BUCKET, `${SSE_C_PREFIX}small`, CUSTOMER_KEY);
  const multipart = { Bucket: LOCAL_BUCKET, Key: `${SSE_C_PREFIX}multipart`, ...CUSTOMER_KEY };
  await uploadParts(client, multipart, randomBytes(6 * 2 ** 20));
  await Promise.all(Array.from({ length: SMALL_OBJECT_COUNT }, (_, i) => put(LOCAL_BUCKET, `small/${i}`)));
  const { UploadId } = await client.send(new s3.CreateMultipartUploadCommand(OPEN_UPLOAD));
  await client.send(new s3.UploadPartCommand({ ...OPEN_UPLOAD, UploadId, PartNumber: 1, Body: OPEN_PART }));
}

export async function completeOpenUpload(client: s3.S3Client): Promise<void> {
  const { Uploads = [] } = await client.send(
    new s3.ListMultipartUploadsCommand({ Bucket: LOCAL_BUCKET, Prefix: OPEN_UPLOAD.Key }),
  );
  assert.equal(Uploads.length, 1, 'The open upload is missing.');
  const upload = { ...OPEN_UPLOAD, UploadId: Uploads[0]?.UploadId };
  const Parts = [{ PartNumber: 1, ETag: `"${hash('md5', OPEN_PART)}"` }];
  await client.send(new s3.CompleteMultipartUploadCommand({ ...upload, MultipartUpload: { Parts } }));
  const { Body } = await client.send(new s3.GetObjectCommand(OPEN_UPLOAD));
  assert.equal(await Body?.transformToString(), OPEN_PART);
}

export async function checkLocks(client: s3.S3Client, entries: readonly Entry[]): Promise<void> {
  for (const { key: Key, versionId: VersionId } of entries.filter(({ key }) => key.startsWith('locked/'))) {
    const deletion = client.send(new s3.DeleteObjectCommand({ Bucket: BUCKET, Key, VersionId }));
    await assert.rejects(deletion, { name: 'AccessDenied' });
  }
}

/** Writes objects of every kind through one node and reads them through another. Also tests the bucket policy. */
export async function checkWrites(writer: s3.S3Client, reader: s3.S3Client, prefix: string): Promise<void> {
  const workload = new Workload([writer]);
  await workload.fill(prefix);
  await workload.check(reader, BUCKET, 'restored', prefix);
  const write = writer.send(new s3.PutObjectCommand({ Bucket: BUCKET, Key: 'denied/a', Body: 'a' }));
  await assert.rejects(write, { name: 'AccessDenied' });
}
