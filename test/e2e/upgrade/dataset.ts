/** Writes every kind of data that release 0.2 could store, and describes what clients see of it. */
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { S3, S3ServiceException, type CompletedPart, type CreateMultipartUploadRequest } from '@aws-sdk/client-s3';
import pMap from 'p-map';
import { MAX_INLINE_BODY_BYTES } from '../../../src/common/domain/limits.ts';
import type { RealNode } from '../../support/real-cluster.ts';
import type { SigningKey } from '../../support/sign-request.ts';

export interface OpenUpload {
  readonly target: { readonly Bucket: string; readonly Key: string; readonly UploadId: string };
  readonly parts: readonly CompletedPart[];
  readonly data: Buffer;
}

export const ROOT_KEY: SigningKey = { id: 'upgrade-root', secret: 'upgrade-root-secret' };
export const USER_KEY: SigningKey = { id: 'anna-key', secret: 'anna-secret-key' };
export const PART_BYTES = 5 * 2 ** 20;
/** Just too large to be stored inline. */
const LARGE_BYTES = MAX_INLINE_BODY_BYTES + 1;
/** Enough keys that the migration can be interrupted, and that one phase has several checkpoints. */
const BULK_KEYS = 300;
const BUCKETS = ['plain', 'versioned', 'locked', 'annas', 'encrypted'];
const V1_NAMES = ['loose', 'no-bucket/large', 'plain/from-v1', 'versioned/from-v1'];
const ENCRYPTIONS = {
  none: {},
  'sse-s3': { ServerSideEncryption: 'AES256' },
  'sse-kms': { ServerSideEncryption: 'aws:kms', SSEKMSKeyId: 'old-key' },
  'sse-c': { SSECustomerAlgorithm: 'AES256', SSECustomerKey: 'k'.repeat(32) },
} as const;
const TAGS = { TagSet: [{ Key: 'color', Value: 'green' }] };

export function connect(node: RealNode, { id, secret }: SigningKey = ROOT_KEY): S3 {
  const credentials = { accessKeyId: id, secretAccessKey: secret };
  return new S3({ endpoint: node.url, region: 'us-east-1', forcePathStyle: true, credentials, maxAttempts: 8 });
}

/** The test's keys that contain "sse-c" are encrypted with the customer key. */
export function getCustomerKey(key: string): object {
  return key.includes('sse-c') ? ENCRYPTIONS['sse-c'] : {};
}

export async function requestV1(node: RealNode, route: string, init: RequestInit = {}): Promise<Response> {
  const headers = { authorization: `Bearer ${ROOT_KEY.id}:${ROOT_KEY.secret}`, ...(init.headers as object) };
  const response = await fetch(`${node.url}/v1/${route}`, { ...init, headers });
  if (!response.ok) assert.fail(`${route}: ${response.status} ${await response.text()}`);
  return response;
}

/**
 * Returns the uploads that it leaves open.
 *
 * @param isSmall - Omits most of the data that does not compress, so that the result can be committed.
 */
export async function writeDataset(node: RealNode, isSmall = false): Promise<readonly OpenUpload[]> {
  const s3 = connect(node);
  await writeUser(node);
  await writeBuckets(s3);
  await writeVersions(s3);
  await writeLockedObjects(s3);
  for (const name of V1_NAMES) {
    const body = createBody(name.endsWith('large') ? LARGE_BYTES : 100);
    await requestV1(node, `objects/${name}`, { method: 'PUT', body, headers: { 'x-dht-meta-origin': 'v1' } });
  }
  const uploads: OpenUpload[] = [];
  for (const [name, encryption] of Object.entries(ENCRYPTIONS)) {
    for (const Bucket of ['plain', 'versioned'])
      for (const size of isSmall && name !== 'none' ? [0, 100] : [0, 100, LARGE_BYTES])
        await s3.putObject({
          Bucket,
          Key: `${name}/${Bucket === 'plain' ? size : 'all'}`,
          Body: createBody(size),
          ...encryption,
        });
    await completeUpload(
      s3,
      await beginUpload(s3, { Bucket: 'plain', Key: `${name}/multipart`, ...encryption }, isSmall),
    );
    uploads.push(await beginUpload(s3, { Bucket: 'versioned', Key: `${name}/open`, ...encryption }, isSmall));
  }
  const keys = Array.from({ length: isSmall ? 1 : BULK_KEYS }, (_, i) => `bulk/${i}`);
  await pMap(keys, (Key) => s3.putObject({ Bucket: 'plain', Key, Body: Key }), { concurrency: 8 });
  return uploads;
}

export async function completeUpload(s3: S3, { target, parts }: Omit<OpenUpload, 'data'>): Promise<void> {
  await s3.completeMultipartUpload({
    ...target,
    ...getCustomerKey(target.Key),
    MultipartUpload: { Parts: [...parts] },
  });
}

/** Returns everything that must be the same after the upgrade, by a description of the request. */
export async function describeDataset(node: RealNode): Promise<Map<string, unknown>> {
  const s3 = connect(node);
  const seen = new Map<string, unknown>();
  const record: Recorder = async (name, request) => void seen.set(name, await normalize(request));
  await record(
    'buckets',
    s3.listBuckets({}).then(({ Buckets }) => Buckets?.map(({ Name, CreationDate }) => [Name, CreationDate])),
  );
  for (const Bucket of BUCKETS) {
    await describeBucket(s3, Bucket, record);
    const { Versions = [] } = await s3.listObjectVersions({ Bucket });
    await pMap(Versions, ({ Key = '', VersionId }) => describeVersion(s3, { Bucket, Key, VersionId }, record), {
      concurrency: 4,
    });
  }
  for (const name of V1_NAMES) {
    const response = await requestV1(node, `objects/${name}`);
    const headers = ['x-dht-version', 'x-dht-meta-origin', 'content-type'].map((header) =>
      response.headers.get(header),
    );
    seen.set(`/v1 ${name}`, [...headers, hash('sha256', await response.bytes())]);
  }
  for (const key of ['plain/public', 'plain/bulk/0', 'versioned/by-policy'])
    seen.set(`anonymous ${key}`, (await fetch(`${node.url}/${key}`, { method: 'HEAD' })).status);
  for (const [Bucket, Key] of [
    ['annas', 'own'],
    ['plain', 'bulk/0'],
    ['plain', 'granted'],
  ])
    await record(
      `anna ${Bucket}/${Key}`,
      connect(node, USER_KEY)
        .headObject({ Bucket, Key })
        .then(({ ETag }) => ETag),
    );
  return seen;
}

type Recorder = (name: string, request: Promise<unknown>) => Promise<void>;

async function describeBucket(s3: S3, Bucket: string, record: Recorder): Promise<void> {
  const operations = [
    'getBucketAcl',
    'getBucketPolicy',
    'getBucketVersioning',
    'getBucketTagging',
    'getBucketCors',
    'getObjectLockConfiguration',
  ] as const;
  for (const operation of operations) await record(`${operation} ${Bucket}`, s3[operation]({ Bucket }));
  await record(
    `lifecycle ${Bucket}`,
    s3.getBucketLifecycleConfiguration({ Bucket }).then(({ Rules }) => Rules),
  );
  const encryption = s3.getBucketEncryption({ Bucket }).then((reply) => reply.ServerSideEncryptionConfiguration?.Rules);
  await record(
    `encryption ${Bucket}`,
    encryption.then((rules) => rules?.[0]?.ApplyServerSideEncryptionByDefault),
  );
  await record(`folders ${Bucket}`, s3.listObjectsV2({ Bucket, Delimiter: '/' }));
  await record(`versions ${Bucket}`, s3.listObjectVersions({ Bucket }));
  const { Uploads = [] } = await s3.listMultipartUploads({ Bucket });
  await record(`uploads ${Bucket}`, Promise.resolve(Uploads));
  for (const { Key = '', UploadId } of Uploads)
    await record(
      `parts ${Key}`,
      s3.listParts({ Bucket, Key, UploadId, ...getCustomerKey(Key) }).then(({ Parts }) => Parts),
    );
}

async function describeVersion(
  s3: S3,
  target: { readonly Bucket: string; readonly Key: string; readonly VersionId: string | undefined },
  record: Recorder,
): Promise<void> {
  const name = `${target.Bucket}/${target.Key} ${target.VersionId ?? ''}`;
  const read = async (options: object): Promise<unknown> => {
    const { Body, ...headers } = await s3.getObject({ ...target, ...getCustomerKey(target.Key), ...options });
    // Release 0.2 also sent the expiration for requests with a version ID, unlike AWS.
    return { ...headers, Expiration: undefined, sha256: hash('sha256', (await Body?.transformToByteArray()) ?? '') };
  };
  // The listings cover the bulk keys.
  if (/^bulk\/\d\d/.test(target.Key)) return;
  await record(`get ${name}`, Promise.resolve(await read({ ChecksumMode: 'ENABLED' })));
  await record(`range ${name}`, read({ Range: 'bytes=-1021' }));
  await record(`acl ${name}`, s3.getObjectAcl(target));
  await record(
    `tags ${name}`,
    s3.getObjectTagging(target).then(({ TagSet }) => TagSet),
  );
  if (target.Key.endsWith('multipart')) await record(`part ${name}`, read({ PartNumber: 1 }));
}

/** Drops the request IDs, and replaces an error with its code. */
async function normalize(request: Promise<unknown>): Promise<unknown> {
  const reply = await request.catch((error: unknown) => {
    if (error instanceof S3ServiceException && (error.$metadata.httpStatusCode ?? 500) < 500) return error.name;
    throw error;
  });
  return JSON.parse(JSON.stringify(reply ?? null, (key, value: unknown) => (key === '$metadata' ? undefined : value)));
}

async function writeUser(node: RealNode): Promise<void> {
  const headers = { 'content-type': 'application/json' };
  await requestV1(node, 'users/anna', { method: 'PUT', headers, body: JSON.stringify({ mayCreateBuckets: true }) });
  const body = JSON.stringify({ accessKey: USER_KEY.id, secretKey: USER_KEY.secret });
  await requestV1(node, 'users/anna/keys', { method: 'POST', headers, body });
  const anna = connect(node, USER_KEY);
  await anna.createBucket({ Bucket: 'annas' });
  await anna.putObject({ Bucket: 'annas', Key: 'own', Body: 'own' });
}

async function writeBuckets(s3: S3): Promise<void> {
  const Bucket = 'plain';
  await s3.createBucket({ Bucket });
  await s3.putBucketTagging({ Bucket, Tagging: TAGS });
  await s3.putBucketCors({
    Bucket,
    CORSConfiguration: { CORSRules: [{ AllowedMethods: ['GET'], AllowedOrigins: ['*'] }] },
  });
  const rule = { ID: 'tmp', Status: 'Enabled', Filter: { Prefix: 'tmp/' }, Expiration: { Days: 36_500 } } as const;
  await s3.putBucketLifecycleConfiguration({ Bucket, LifecycleConfiguration: { Rules: [rule] } });
  await s3.putObject({ Bucket, Key: 'public', Body: 'public', ACL: 'public-read' });
  await s3.putObject({ Bucket, Key: 'granted', Body: 'granted', GrantRead: 'id="anna"' });
  const headers = {
    CacheControl: 'no-cache',
    ContentType: 'text/x-test',
    ContentDisposition: 'inline',
    Metadata: { a: 'b' },
  };
  await s3.putObject({
    Bucket,
    Key: 'tmp/headers',
    Body: 'x',
    Tagging: 'a=b',
    ChecksumAlgorithm: 'SHA256',
    ...headers,
  });
  await s3.copyObject({ Bucket, Key: 'copy', CopySource: 'plain/tmp/headers' });
  await s3.createBucket({ Bucket: 'encrypted' });
  const byDefault = {
    ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'aws:kms', KMSMasterKeyID: 'default-key' },
  } as const;
  await s3.putBucketEncryption({ Bucket: 'encrypted', ServerSideEncryptionConfiguration: { Rules: [byDefault] } });
}

async function writeVersions(s3: S3): Promise<void> {
  const Bucket = 'versioned';
  const setVersioning = async (Status: 'Enabled' | 'Suspended'): Promise<unknown> =>
    await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status } });
  const put = async (Key: string, size = 100): Promise<string | undefined> =>
    (await s3.putObject({ Bucket, Key, Body: createBody(size) })).VersionId;
  await s3.createBucket({ Bucket });
  const statement = {
    Effect: 'Allow',
    Principal: '*',
    Action: 's3:GetObject',
    Resource: 'arn:aws:s3:::versioned/by-*',
  };
  await s3.putBucketPolicy({ Bucket, Policy: JSON.stringify({ Version: '2012-10-17', Statement: [statement] }) });
  for (const key of ['by-policy', 'large-null', 'suspended']) await put(key, LARGE_BYTES);
  await setVersioning('Enabled');
  for (const key of ['large-null', 'suspended', 'null-marker', 'gone/deleted', 'promoted']) await put(key);
  await s3.deleteObject({ Bucket, Key: 'gone/deleted' });
  await s3.deleteObject({ Bucket, Key: 'promoted', VersionId: await put('promoted') });
  const VersionId = await put('history', LARGE_BYTES);
  await s3.deleteObject({ Bucket, Key: 'history' });
  await put('history');
  await s3.putObjectTagging({ Bucket, Key: 'history', VersionId, Tagging: TAGS });
  await s3.putObjectTagging({ Bucket, Key: 'history', Tagging: TAGS });
  await setVersioning('Suspended');
  await put('suspended');
  await s3.deleteObject({ Bucket, Key: 'null-marker' });
  await setVersioning('Enabled');
}

async function writeLockedObjects(s3: S3): Promise<void> {
  const target = { Bucket: 'locked', Key: 'evidence' };
  const ObjectLockRetainUntilDate = new Date('2100-01-01');
  await s3.createBucket({ Bucket: 'locked', ObjectLockEnabledForBucket: true });
  await s3.putObject({ ...target, Body: '1', ObjectLockMode: 'COMPLIANCE', ObjectLockRetainUntilDate });
  await s3.putObject({ ...target, Body: '2', ObjectLockLegalHoldStatus: 'ON' });
  await s3.putObject({ ...target, Body: '3', ObjectLockMode: 'GOVERNANCE', ObjectLockRetainUntilDate });
}

/** Returns unique data that compresses well. */
function createBody(size: number): Buffer {
  return Buffer.alloc(size, randomBytes(61));
}

/** Uploads parts 1 and 20, or only part 1 if `isSmall`. Part 1 is uploaded twice. */
async function beginUpload(
  s3: S3,
  request: CreateMultipartUploadRequest & { Bucket: string; Key: string },
  isSmall: boolean,
): Promise<OpenUpload> {
  const { UploadId = '' } = await s3.createMultipartUpload({
    ...request,
    ChecksumAlgorithm: 'CRC32',
    Metadata: { a: 'b' },
  });
  const target = { Bucket: request.Bucket, Key: request.Key, UploadId };
  const putPart = async (PartNumber: number, Body: Buffer): Promise<CompletedPart> => {
    const { ETag, ChecksumCRC32 } = await s3.uploadPart({ ...target, ...getCustomerKey(target.Key), PartNumber, Body });
    return { PartNumber, ETag, ChecksumCRC32 };
  };
  const data = createBody(isSmall ? 1000 : PART_BYTES + 1000);
  await putPart(1, Buffer.from('superseded'));
  const parts = [await putPart(1, data.subarray(0, PART_BYTES))];
  if (!isSmall) parts.push(await putPart(20, data.subarray(PART_BYTES)));
  return { target, parts, data };
}
