/**
 * Writes every kind of data, and describes what clients see of it. The description also covers the fixtures of releases
 * 0.2 and 0.3.0, which is why the names end in "-030".
 */
import assert from 'node:assert/strict';
import { hash, randomBytes } from 'node:crypto';
import { S3, S3ServiceException, type CompletedPart, type CreateMultipartUploadRequest } from '@aws-sdk/client-s3';
import pMap from 'p-map';
import { MAX_INLINE_BODY_BYTES } from '../../../src/common/domain/limits.ts';
import type { RealNode } from '../../support/real-cluster.ts';
import type { SigningKey } from '../../support/sign-request.ts';

export type Gateway = Pick<RealNode, 'url'>;

export interface OpenUpload {
  readonly target: { readonly Bucket: string; readonly Key: string; readonly UploadId: string };
  readonly parts: readonly CompletedPart[];
  readonly data: Buffer;
}

export const ROOT_KEY: SigningKey = { id: 'upgrade-root', secret: 'upgrade-root-secret' };
export const PART_BYTES = 5 * 2 ** 20;
/** Just too large to be stored inline. */
const LARGE_BYTES = MAX_INLINE_BODY_BYTES + 1;
const BULK_KEYS = 100;
const SUFFIXES = ['', '-030'];
const BUCKETS = ['plain', 'versioned', 'locked', 'annas', 'encrypted', 'adopted'].flatMap((name) =>
  SUFFIXES.map((suffix) => name + suffix),
);
const V1_NAMES_020 = ['loose', 'no-bucket/large', 'plain/from-v1', 'versioned/from-v1'];
/** These have no bucket, so they can no longer be written. */
const V1_NAMES_030 = ['no-bucket-030/large', 'Not_A_Bucket/a', '/a'];
const V1_NAMES = ['loose-030', 'adopted-030/a', 'plain-030/from-v1'];
const POLICY = JSON.stringify({
  Version: '2012-10-17',
  Statement: [{ Effect: 'Allow', Action: 's3:GetObject', Resource: 'arn:aws:s3:::plain-030/bulk/*' }],
});
/** Each user has one access key. */
const USERS = {
  'anna-030': { mayCreateBuckets: true },
  'admin-030': { roles: ['admin'] },
  'viewer-030': { roles: ['viewer'], grants: [{ resource: 'no-bucket-030/', permissions: ['read'] }] },
  'operator-030': { roles: ['operator'], policies: ['readonly'] },
  'member-030': { groups: ['group-030'] },
};
const ENCRYPTIONS = {
  none: {},
  'sse-s3': { ServerSideEncryption: 'AES256' },
  'sse-kms': { ServerSideEncryption: 'aws:kms', SSEKMSKeyId: 'key-030' },
  'sse-c': { SSECustomerAlgorithm: 'AES256', SSECustomerKey: 'k'.repeat(32) },
} as const;
const TAGS = { TagSet: [{ Key: 'color', Value: 'green' }] };

export function connect(node: Gateway, { id, secret }: SigningKey = ROOT_KEY): S3 {
  const credentials = { accessKeyId: id, secretAccessKey: secret };
  return new S3({ endpoint: node.url, region: 'us-east-1', forcePathStyle: true, credentials, maxAttempts: 8 });
}

/** The test's keys that contain "sse-c" are encrypted with the customer key. */
export function getCustomerKey(key: string): object {
  return key.includes('sse-c') ? ENCRYPTIONS['sse-c'] : {};
}

export function getUserKey(name: string): SigningKey {
  return { id: `${name}-key`, secret: `${name}-secret-key` };
}

export function fetchV1(node: Gateway, route: string, init: RequestInit = {}, key = ROOT_KEY): Promise<Response> {
  const headers = { authorization: `Bearer ${key.id}:${key.secret}`, ...(init.headers as object) };
  return fetch(`${node.url}/v1/${route}`, { ...init, headers });
}

export async function requestV1(node: Gateway, route: string, init: RequestInit = {}): Promise<Response> {
  const response = await fetchV1(node, route, init);
  if (!response.ok) assert.fail(`${route}: ${response.status} ${await response.text()}`);
  return response;
}

export async function sendJson(node: Gateway, method: string, route: string, body: object): Promise<void> {
  await requestV1(node, route, { method, headers: { 'content-type': 'application/json' }, body: JSON.stringify(body) });
}

export async function createUser(node: Gateway, name: string, access: object): Promise<void> {
  const { id: accessKey, secret: secretKey } = getUserKey(name);
  await sendJson(node, 'PUT', `users/${name}`, access);
  await sendJson(node, 'POST', `users/${name}/keys`, { accessKey, secretKey });
}

/** Returns the uploads that it leaves open. */
export async function writeDataset(node: Gateway): Promise<readonly OpenUpload[]> {
  const s3 = connect(node);
  await writeConfiguration(node);
  await writeBuckets(s3);
  await writeVersions(s3);
  await writeLockedObjects(s3);
  await s3.createBucket({ Bucket: 'adopted-030' });
  for (const name of V1_NAMES) {
    const body = createBody(name.startsWith('loose') ? LARGE_BYTES : 100);
    await requestV1(node, `objects/${name}`, { method: 'PUT', body, headers: { 'x-dht-meta-origin': 'v1' } });
  }
  const uploads: OpenUpload[] = [];
  for (const [name, encryption] of Object.entries(ENCRYPTIONS)) {
    for (const Bucket of ['plain-030', 'versioned-030'])
      for (const size of [0, 100, LARGE_BYTES])
        await s3.putObject({
          Bucket,
          Key: `${name}/${Bucket === 'plain-030' ? size : 'all'}`,
          Body: createBody(size),
          ...encryption,
        });
    await completeUpload(s3, await beginUpload(s3, { Bucket: 'plain-030', Key: `${name}/multipart`, ...encryption }));
    uploads.push(await beginUpload(s3, { Bucket: 'versioned-030', Key: `${name}/open`, ...encryption }));
  }
  const keys = Array.from({ length: BULK_KEYS }, (_, i) => `bulk/${i}`);
  await pMap(keys, (Key) => s3.putObject({ Bucket: 'plain-030', Key, Body: Key }), { concurrency: 8 });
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
export async function describeDataset(node: Gateway): Promise<Map<string, unknown>> {
  const s3 = connect(node);
  const seen = new Map<string, unknown>();
  const record: Recorder = async (name, request) => void seen.set(name, await normalize(request));
  const { Buckets = [] } = await s3.listBuckets({});
  await record('buckets', Promise.resolve(Buckets.map(({ Name, CreationDate }) => [Name, CreationDate])));
  for (const Bucket of BUCKETS.filter((name) => Buckets.some(({ Name }) => Name === name))) {
    await describeBucket(s3, Bucket, record);
    const { Versions = [] } = await s3.listObjectVersions({ Bucket });
    await pMap(Versions, ({ Key = '', VersionId }) => describeVersion(s3, { Bucket, Key, VersionId }, record), {
      concurrency: 4,
    });
  }
  for (const name of [...V1_NAMES_020, ...V1_NAMES_030, ...V1_NAMES]) {
    const response = await fetchV1(node, `objects/${name}`);
    const headers = ['x-dht-version', 'x-dht-meta-origin', 'content-type'].map((header) =>
      response.headers.get(header),
    );
    seen.set(`/v1 ${name}`, response.ok ? [...headers, hash('sha256', await response.bytes())] : response.status);
  }
  await describeAccess(node, record);
  await describeConfiguration(node, record);
  return seen;
}

async function describeAccess(node: Gateway, record: Recorder): Promise<void> {
  const getStatus = async (request: Promise<Response>): Promise<number> => (await request).status;
  for (const suffix of SUFFIXES)
    for (const name of [`plain${suffix}/public`, `plain${suffix}/bulk/0`, `versioned${suffix}/by-policy`])
      await record(`anonymous ${name}`, getStatus(fetch(`${node.url}/${name}`, { method: 'HEAD' })));
  const names = SUFFIXES.flatMap((suffix) =>
    ['annas*/own', 'plain*/bulk/0', 'plain*/granted', 'no-bucket*/large', 'loose*'].map((name) =>
      name.replace('*', suffix),
    ),
  );
  for (const user of ['anna', ...Object.keys(USERS)])
    for (const route of ['users', ...names.map((name) => `objects/${name}`)])
      await record(`${user} ${route}`, getStatus(fetchV1(node, route, {}, getUserKey(user))));
}

async function describeConfiguration(node: Gateway, record: Recorder): Promise<void> {
  const users = Object.keys(USERS).map((name) => `users/${name}`);
  const routes = ['policies/policy-030', 'groups/group-030', 'webhooks', 'targets', 'kms/keys'];
  for (const route of [...users, ...routes]) {
    // The version token of a user has changed since release 0.3.0.
    const text = (await (await requestV1(node, route)).text()).replace(/"version":\s*"\w+"/, '"version":""');
    await record(route, Promise.resolve(JSON.parse(text)));
  }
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
    return { ...headers, sha256: hash('sha256', (await Body?.transformToByteArray()) ?? '') };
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

async function writeConfiguration(node: Gateway): Promise<void> {
  await sendJson(node, 'PUT', 'kms/keys/key-030', {});
  await sendJson(node, 'PUT', 'policies/policy-030', { document: POLICY });
  await sendJson(node, 'PUT', 'groups/group-030', { policies: ['policy-030'] });
  await sendJson(node, 'PUT', 'webhooks/webhook-030', { endpoint: 'http://127.0.0.1:9/', authToken: 'webhook-token' });
  const target = { endpoint: node.url, accessKey: ROOT_KEY.id, secretKey: ROOT_KEY.secret };
  await sendJson(node, 'PUT', 'targets/target-030', target);
  for (const [name, access] of Object.entries(USERS)) await createUser(node, name, access);
  const anna = connect(node, getUserKey('anna-030'));
  await anna.createBucket({ Bucket: 'annas-030' });
  await anna.putObject({ Bucket: 'annas-030', Key: 'own', Body: 'own' });
}

async function writeBuckets(s3: S3): Promise<void> {
  const Bucket = 'plain-030';
  await s3.createBucket({ Bucket });
  await s3.putBucketTagging({ Bucket, Tagging: TAGS });
  await s3.putBucketCors({
    Bucket,
    CORSConfiguration: { CORSRules: [{ AllowedMethods: ['GET'], AllowedOrigins: ['*'] }] },
  });
  const rule = { ID: 'tmp', Status: 'Enabled', Filter: { Prefix: 'tmp/' }, Expiration: { Days: 36_500 } } as const;
  await s3.putBucketLifecycleConfiguration({ Bucket, LifecycleConfiguration: { Rules: [rule] } });
  await s3.putObject({ Bucket, Key: 'public', Body: 'public', ACL: 'public-read' });
  await s3.putObject({ Bucket, Key: 'granted', Body: 'granted', GrantRead: 'id="anna-030"' });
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
  await s3.copyObject({ Bucket, Key: 'copy', CopySource: 'plain-030/tmp/headers' });
  await s3.createBucket({ Bucket: 'encrypted-030' });
  const byDefault = {
    ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'aws:kms', KMSMasterKeyID: 'key-030' },
  } as const;
  await s3.putBucketEncryption({ Bucket: 'encrypted-030', ServerSideEncryptionConfiguration: { Rules: [byDefault] } });
}

async function writeVersions(s3: S3): Promise<void> {
  const Bucket = 'versioned-030';
  const setVersioning = async (Status: 'Enabled' | 'Suspended'): Promise<unknown> =>
    await s3.putBucketVersioning({ Bucket, VersioningConfiguration: { Status } });
  const put = async (Key: string, size = 100): Promise<string | undefined> =>
    (await s3.putObject({ Bucket, Key, Body: createBody(size) })).VersionId;
  await s3.createBucket({ Bucket });
  const statement = {
    Effect: 'Allow',
    Principal: '*',
    Action: 's3:GetObject',
    Resource: 'arn:aws:s3:::versioned-030/by-*',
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
  const target = { Bucket: 'locked-030', Key: 'evidence' };
  const ObjectLockRetainUntilDate = new Date('2100-01-01');
  await s3.createBucket({ Bucket: 'locked-030', ObjectLockEnabledForBucket: true });
  await s3.putObject({ ...target, Body: '1', ObjectLockMode: 'COMPLIANCE', ObjectLockRetainUntilDate });
  await s3.putObject({ ...target, Body: '2', ObjectLockLegalHoldStatus: 'ON' });
  await s3.putObject({ ...target, Body: '3', ObjectLockMode: 'GOVERNANCE', ObjectLockRetainUntilDate });
}

/** Returns unique data that compresses well. */
function createBody(size: number): Buffer {
  return Buffer.alloc(size, randomBytes(61));
}

/** Uploads parts 1 and 20. Part 1 is uploaded twice. */
async function beginUpload(
  s3: S3,
  request: CreateMultipartUploadRequest & { Bucket: string; Key: string },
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
  const data = createBody(PART_BYTES + 1000);
  await putPart(1, Buffer.from('superseded'));
  const parts = [await putPart(1, data.subarray(0, PART_BYTES))];
  parts.push(await putPart(20, data.subarray(PART_BYTES)));
  return { target, parts, data };
}
