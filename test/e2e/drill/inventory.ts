/** Reads everything that S3 shows about a bucket, so that it can be compared before and after a restore. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import * as s3 from '@aws-sdk/client-s3';

/** A version or a delete marker. `attributes` has the fields of the S3 responses, and the SHA-256 of the bytes. */
export interface Entry {
  readonly key: string;
  readonly versionId: string;
  readonly isLatest: boolean;
  readonly isDeleteMarker: boolean;
  readonly attributes: Readonly<Record<string, unknown>>;
}

/** Keys with this prefix use SSE-C with `CUSTOMER_KEY`. */
export const SSE_C_PREFIX = 'sse-c/';
export const CUSTOMER_KEY = { SSECustomerAlgorithm: 'AES256', SSECustomerKey: 'the customer key, 32 bytes long.' };

/** Source: docs/operations/offsite-restore.md#what-a-restore-keeps. */
export const OFFSITE_ATTRIBUTES = [
  ...['sha256', 'ContentLength', 'ContentType', 'CacheControl', 'ContentDisposition', 'ContentEncoding'],
  ...['ContentLanguage', 'ExpiresString', 'WebsiteRedirectLocation', 'Metadata', 'TagSet', 'ServerSideEncryption'],
  'SSEKMSKeyId',
];

const omitTransport = (response: object): Record<string, unknown> =>
  Object.fromEntries(Object.entries(response).filter(([name]) => name !== '$metadata' && name !== 'Body'));

export async function readEntries(client: s3.S3Client, Bucket: string): Promise<Entry[]> {
  const entries: Entry[] = [];
  let markers = {};
  for (;;) {
    const page = await client.send(new s3.ListObjectVersionsCommand({ Bucket, ...markers }));
    for (const listed of [...(page.Versions ?? []), ...(page.DeleteMarkers ?? [])]) {
      const { Key: key = '', VersionId: versionId = '', IsLatest: isLatest = false } = listed;
      const isDeleteMarker = !('Size' in listed);
      const attributes = { listed, ...(!isDeleteMarker && (await readAttributes(client, Bucket, key, versionId))) };
      entries.push({ key, versionId, isLatest, isDeleteMarker, attributes });
    }
    if (page.IsTruncated !== true) return entries;
    markers = { KeyMarker: page.NextKeyMarker, VersionIdMarker: page.NextVersionIdMarker };
  }
}

async function readAttributes(client: s3.S3Client, Bucket: string, Key: string, VersionId: string): Promise<object> {
  const version = { Bucket, Key, VersionId };
  const object = await client.send(
    new s3.GetObjectCommand({ ...version, ...(Key.startsWith(SSE_C_PREFIX) && CUSTOMER_KEY) }),
  );
  const sha256 = hash('sha256', (await object.Body?.transformToByteArray()) ?? '');
  const { TagSet = [] } = await client.send(new s3.GetObjectTaggingCommand(version));
  const { Grants } = await client.send(new s3.GetObjectAclCommand(version));
  // A restore holds replication, which changes the status.
  delete object.ReplicationStatus;
  return { ...omitTransport(object), sha256, Grants, TagSet: TagSet.map((tag) => `${tag.Key}=${tag.Value}`).sort() };
}

export async function readSettings(client: s3.S3Client, Bucket: string): Promise<Record<string, unknown>> {
  const responses = {
    versioning: await client.send(new s3.GetBucketVersioningCommand({ Bucket })),
    'Object Lock': await client.send(new s3.GetObjectLockConfigurationCommand({ Bucket })),
    policy: await client.send(new s3.GetBucketPolicyCommand({ Bucket })),
    lifecycle: await client.send(new s3.GetBucketLifecycleConfigurationCommand({ Bucket })),
    replication: await client.send(new s3.GetBucketReplicationCommand({ Bucket })),
    ACL: await client.send(new s3.GetBucketAclCommand({ Bucket })),
  };
  return Object.fromEntries(Object.entries(responses).map(([name, response]) => [name, omitTransport(response)]));
}

/** Reduces entries to what the off-site copy promises to keep. */
export function selectOffsiteState(entries: readonly Entry[]): Entry[] {
  return entries
    .filter(({ isLatest, isDeleteMarker }) => isLatest && !isDeleteMarker)
    .map((entry) => ({
      ...entry,
      versionId: '',
      attributes: Object.fromEntries(OFFSITE_ATTRIBUTES.map((name) => [name, entry.attributes[name]])),
    }));
}

/** Returns a summary of what was compared. @throws AssertionError with the first difference. */
export function compareEntries(actual: readonly Entry[], expected: readonly Entry[]): string {
  const toName = ({ key, versionId }: Entry): string => `${key} ${versionId}`;
  assert.deepEqual(actual.map(toName), expected.map(toName));
  for (const [index, entry] of expected.entries()) assert.deepEqual(actual[index], entry);
  const count = (name: string, pattern: RegExp): number =>
    expected.filter(({ attributes }) => name in attributes && pattern.test(JSON.stringify(attributes[name] ?? '')))
      .length;
  const counts = {
    bytes: expected.reduce((sum, { attributes }) => sum + Number(attributes['ContentLength'] ?? 0), 0),
    'current versions': expected.filter((entry) => entry.isLatest && !entry.isDeleteMarker).length,
    noncurrent: expected.filter((entry) => !entry.isLatest && !entry.isDeleteMarker).length,
    'delete markers': expected.filter((entry) => entry.isDeleteMarker).length,
    multipart: count('ETag', /-/),
    'SSE-S3': count('ServerSideEncryption', /AES256/),
    'SSE-KMS': count('ServerSideEncryption', /kms/),
    'SSE-C': count('SSECustomerAlgorithm', /AES256/),
    tagged: count('TagSet', /=/),
    'with metadata': count('Metadata', /:/),
    locked: count('ObjectLockMode', /\w/) + count('ObjectLockLegalHoldStatus', /ON/),
  };
  return Object.entries(counts)
    .flatMap(([name, value]) => (value > 0 ? [`${value} ${name}`] : []))
    .join(', ');
}
