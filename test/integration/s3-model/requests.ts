/** A fixture, a valid request for each operation, and a sample value for each input member of the S3 model. */
import { hash } from 'node:crypto';
import type { Shape } from './api-model.ts';

export type Invoke = (operation: string, input: Shape) => Promise<Shape>;

type ReadBack = readonly (readonly [operation: string, input: Shape])[];

/** A valid request, and the reads that show its effect. */
export interface Scenario {
  readonly input: Shape;
  readonly readBack?: ReadBack;
}

const Bucket = 'bucket';
const OBJECT = { Bucket, Key: 'key' };
const TARGET = { Bucket, Key: 'target' };
const CUSTOMER_KEY = { SSECustomerAlgorithm: 'AES256', SSECustomerKey: Buffer.alloc(32, 1).toString('base64') };
const KMS = { ServerSideEncryption: 'aws:kms' };
const CRC32 = { ChecksumAlgorithm: 'CRC32' };
const GOVERNANCE = { Mode: 'GOVERNANCE', RetainUntilDate: new Date('2090-01-01') };
const LOCK = { ObjectLockMode: GOVERNANCE.Mode, ObjectLockRetainUntilDate: GOVERNANCE.RetainUntilDate };
const TAG = { Key: 'a', Value: 'b' };
const ALL_USERS = 'http://acs.amazonaws.com/groups/global/AllUsers';
const POLICY = {
  Statement: [{ Effect: 'Deny', Principal: '*', Action: 's3:GetObject', Resource: 'arn:aws:s3:::bucket/x' }],
};
const CORS = { CORSRules: [{ AllowedMethods: ['GET'], AllowedOrigins: ['*'] }] };
const ENCRYPTION = { Rules: [{ ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'aws:kms' } }] };
const EXPIRE = { ID: 'rule', Status: 'Enabled', Expiration: { Days: 30 } };
const ABORT = { AbortIncompleteMultipartUpload: { DaysAfterInitiation: 30 } };

/** Starts a multipart upload with two parts. Returns the input that completes it with the first part. */
async function startUpload(s3: Invoke, target: Shape, options: Shape = {}, key: Shape = {}): Promise<Shape> {
  const { UploadId } = await s3('CreateMultipartUpload', { ...target, ...options, ...key });
  const upload = { ...target, UploadId, ...key };
  const { ETag } = await s3('UploadPart', { ...upload, PartNumber: 1, Body: 'part one' });
  await s3('UploadPart', { ...upload, PartNumber: 2, Body: 'part two' });
  return { ...upload, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } };
}

/** Returns the ID of the noncurrent version of "key", which is under GOVERNANCE retention. */
export async function createFixture(s3: Invoke): Promise<unknown> {
  await s3('CreateBucket', { Bucket, ObjectLockEnabledForBucket: true, ObjectOwnership: 'ObjectWriter' });
  await s3('CreateBucket', { Bucket: 'empty' });
  const Rules = [{ ...EXPIRE, ...ABORT, Filter: {} }];
  await s3('PutBucketLifecycleConfiguration', { Bucket, LifecycleConfiguration: { Rules } });
  await s3('PutBucketPolicy', { Bucket, Policy: JSON.stringify(POLICY) });
  await s3('PutBucketCors', { Bucket, CORSConfiguration: CORS });
  await s3('PutBucketTagging', { Bucket, Tagging: { TagSet: [TAG] } });
  await s3('PutPublicAccessBlock', { Bucket, PublicAccessBlockConfiguration: { BlockPublicPolicy: true } });
  const { VersionId } = await s3('PutObject', { ...OBJECT, Body: 'old', ...LOCK, ObjectLockLegalHoldStatus: 'OFF' });
  await s3('PutObject', {
    ...{ ...OBJECT, Body: 'current', Tagging: 'a=b', Metadata: { a: 'b' }, ...CRC32 },
    ...{ ...LOCK, ObjectLockLegalHoldStatus: 'ON' },
  });
  await s3('PutObject', { Bucket, Key: 'dir/a b', Body: 'a' });
  await s3('PutObject', { ...TARGET, Body: 'to be overwritten' });
  await s3('DeleteObject', { Bucket, Key: 'deleted' });
  await s3('PutObject', { Bucket, Key: 'encrypted', Body: 'a', ...CUSTOMER_KEY });
  await s3('CompleteMultipartUpload', await startUpload(s3, { Bucket, Key: 'multipart' }, CRC32));
  for (const Key of ['dir/upload', 'upload', 'upload']) await s3('CreateMultipartUpload', { Bucket, Key, ...CRC32 });
  return VersionId;
}

const READ_TARGET: ReadBack = [
  ['GetObject', { ...TARGET, ChecksumMode: 'ENABLED' }],
  ['HeadObject', { ...TARGET, ChecksumMode: 'ENABLED' }],
  ['GetObjectAcl', TARGET],
  ['GetObjectTagging', TARGET],
];
const LIST_VERSIONS: ReadBack = [['ListObjectVersions', { Bucket }]];

type Prepare = (s3: Invoke, VersionId: unknown) => Scenario | Promise<Scenario>;

const request =
  (input: Shape, readBack: ReadBack = []): Prepare =>
  () => ({ input, readBack });
const configure = (read: string, input: Shape, target: Shape = { Bucket }): Prepare =>
  request({ ...target, ...input }, [[read, target]]);
const lifecycle = (rule: Shape): Prepare =>
  configure('GetBucketLifecycleConfiguration', { LifecycleConfiguration: { Rules: [{ ...EXPIRE, ...rule }] } });
const acls = (read: string, target: Shape): Prepare[] => {
  const policy = (Grantee: Shape): Prepare =>
    configure(
      read,
      { AccessControlPolicy: { Owner: { ID: 'root' }, Grants: [{ Grantee, Permission: 'READ' }] } },
      target,
    );
  return [policy({ Type: 'CanonicalUser', ID: 'root' }), policy({ Type: 'Group', URI: ALL_USERS })];
};
const objectLock = (DefaultRetention: Shape): Prepare =>
  configure('GetObjectLockConfiguration', {
    ObjectLockConfiguration: { ObjectLockEnabled: 'Enabled', Rule: { DefaultRetention } },
  });
/** One scenario for each kind of encryption, since each adds output members. */
const onUploads = (extend: (complete: Shape) => Shape, readBack: (complete: Shape) => ReadBack): Prepare[] =>
  [[CRC32], [KMS], [{}, CUSTOMER_KEY]].map(([options, key]) => async (s3) => {
    const complete = await startUpload(s3, TARGET, options, key);
    return { input: extend(complete), readBack: readBack(complete) };
  });
const withParts = (input: Shape): Prepare[] =>
  onUploads(
    (upload) => ({ ...upload, ...input }),
    (upload) => [['ListParts', upload]],
  );
const create = (input: Shape): Prepare[] =>
  [{}, LOCK, KMS, CUSTOMER_KEY].map((options) => request({ ...TARGET, ...input, ...options }, READ_TARGET));
const READS = [
  request(OBJECT),
  request({ Bucket, Key: 'multipart', PartNumber: 1 }),
  request({ Bucket, Key: 'encrypted', ...CUSTOMER_KEY }),
];
const ATTRIBUTES = { ObjectAttributes: ['ETag', 'Checksum', 'ObjectParts', 'StorageClass', 'ObjectSize'] };

/** Operations that are not listed here use a request with only the bucket and key. */
const SCENARIOS: Readonly<Record<string, readonly Prepare[]>> = {
  CreateBucket: [
    request({ Bucket: 'new', CreateBucketConfiguration: { Tags: [TAG] } }, [
      ...['Acl', 'Location', 'Tagging', 'Versioning', 'OwnershipControls'].map(
        (name) => [`GetBucket${name}`, { Bucket: 'new' }] as const,
      ),
    ]),
  ],
  DeleteBucket: [request({ Bucket: 'empty' })],
  ListBuckets: [request({})],
  ListMultipartUploads: [request({ Bucket }), request({ Bucket, KeyMarker: 'upload' })],
  PutBucketAcl: acls('GetBucketAcl', { Bucket }),
  PutBucketCors: [configure('GetBucketCors', { CORSConfiguration: CORS })],
  PutBucketEncryption: [configure('GetBucketEncryption', { ServerSideEncryptionConfiguration: ENCRYPTION })],
  GetBucketEncryption: [
    async (s3) => {
      await s3('PutBucketEncryption', { Bucket, ServerSideEncryptionConfiguration: ENCRYPTION });
      return { input: { Bucket } };
    },
  ],
  PutBucketLifecycleConfiguration: [
    lifecycle({ Filter: {}, ...ABORT, NoncurrentVersionExpiration: { NoncurrentDays: 30 } }),
    lifecycle({ Filter: { Tag: TAG } }),
    lifecycle({ Filter: { ObjectSizeGreaterThan: 1, ObjectSizeLessThan: 9 } }),
    lifecycle({ Filter: { And: { Prefix: 'a', Tags: [TAG] } } }),
    lifecycle({ Prefix: 'a', Expiration: { Date: new Date('2090-01-01') } }),
    lifecycle({ Filter: {}, Expiration: { ExpiredObjectDeleteMarker: true } }),
  ],
  PutBucketOwnershipControls: [
    configure('GetBucketOwnershipControls', { OwnershipControls: { Rules: [{ ObjectOwnership: 'ObjectWriter' }] } }),
  ],
  PutBucketPolicy: [configure('GetBucketPolicy', { Policy: JSON.stringify(POLICY) })],
  PutBucketTagging: [configure('GetBucketTagging', { Tagging: { TagSet: [TAG] } })],
  PutBucketVersioning: [
    configure('GetBucketVersioning', { VersioningConfiguration: { Status: 'Enabled' } }, { Bucket: 'empty' }),
  ],
  PutObjectLockConfiguration: [
    objectLock({ Mode: 'GOVERNANCE', Days: 30 }),
    objectLock({ Mode: 'GOVERNANCE', Years: 2 }),
  ],
  PutPublicAccessBlock: [
    configure('GetPublicAccessBlock', { PublicAccessBlockConfiguration: { BlockPublicAcls: false } }),
  ],
  GetBucketReplication: [],
  GetBucketWebsite: [],

  GetObject: READS,
  HeadObject: READS,
  GetObjectAttributes: ['multipart', 'key'].map((Key) => request({ Bucket, Key, ...ATTRIBUTES })),
  PutObject: create({ Body: 'body' }),
  CopyObject: create({ CopySource: 'bucket/key', MetadataDirective: 'REPLACE', TaggingDirective: 'REPLACE' }),
  DeleteObject: [
    request(OBJECT, LIST_VERSIONS),
    (_s3, VersionId) => ({ input: { ...OBJECT, VersionId, BypassGovernanceRetention: true }, readBack: LIST_VERSIONS }),
  ],
  DeleteObjects: [
    (_s3, VersionId) => ({
      input: { Bucket, Delete: { Objects: [{ Key: 'dir/a b' }, { Key: 'key', VersionId }] } },
      readBack: LIST_VERSIONS,
    }),
  ],
  PutObjectAcl: acls('GetObjectAcl', OBJECT),
  PutObjectLegalHold: [configure('GetObjectLegalHold', { LegalHold: { Status: 'OFF' } }, OBJECT)],
  PutObjectRetention: [
    configure('GetObjectRetention', { Retention: { ...GOVERNANCE, RetainUntilDate: new Date('2091-01-01') } }, OBJECT),
    configure('GetObjectRetention', { Retention: {}, BypassGovernanceRetention: true }, OBJECT),
  ],
  PutObjectTagging: [configure('GetObjectTagging', { Tagging: { TagSet: [{ Key: 'c', Value: 'd' }] } }, OBJECT)],
  DeleteObjectTagging: [configure('GetObjectTagging', {}, OBJECT)],

  CreateMultipartUpload: create({}),
  UploadPart: withParts({ PartNumber: 3, Body: 'body' }),
  UploadPartCopy: withParts({ PartNumber: 3, CopySource: 'bucket/key' }),
  AbortMultipartUpload: withParts({}),
  ListParts: withParts({}),
  CompleteMultipartUpload: onUploads(
    (complete) => complete,
    () => READ_TARGET,
  ),
};

export function getScenarios(operation: string): readonly Prepare[] {
  return SCENARIOS[operation] ?? [request(OBJECT)];
}

/** Completes an upload that the operation started, so that its effect can be read back. */
export async function completeStartedUpload(s3: Invoke, operation: string, input: Shape, output: Shape): Promise<void> {
  if (operation !== 'CreateMultipartUpload') return;
  const { SSECustomerAlgorithm, SSECustomerKey } = input;
  const upload = {
    Bucket: input['Bucket'],
    Key: input['Key'],
    UploadId: output['UploadId'],
    SSECustomerAlgorithm,
    SSECustomerKey,
  };
  const { ETag } = await s3('UploadPart', { ...upload, PartNumber: 1, Body: 'body' });
  await s3('CompleteMultipartUpload', { ...upload, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } });
}

const DIGEST_BYTES: Readonly<Record<string, number>> = {
  ...{ CRC32: 4, CRC32C: 4, CRC64NVME: 8, SHA1: 20, SHA256: 32, SHA512: 64, MD5: 16 },
  ...{ XXHASH64: 8, XXHASH3: 8, XXHASH128: 16 },
};

/** Valid values where possible, so that a probe reaches the code that applies them. The first match wins. */
const SAMPLES: readonly (readonly [path: RegExp, values: readonly unknown[]])[] = [
  [/(?:^|\.)(?:Days|Years|NoncurrentDays|DaysAfterInitiation|NewerNoncurrentVersions|MaxAgeSeconds)$/, [7]],
  [/Duration(?:Days|Years)$|ObjectSize\w*$|(?:^|\.|IfMatch)Size$|^WriteOffsetBytes$|^ContentLength$/, [2]],
  [/^Max|^PartNumberMarker$/, [1, 0]],
  [/PartNumber$/, [2]],
  [/IfModifiedSince$/, ['now']],
  [/Since$|Time$/, [new Date('2001-01-01')]],
  [/Date$|^Expires$|^ResponseExpires$/, [new Date('2095-01-01')]],
  [/IfNoneMatch$/, ['*']],
  [/IfMatch$|ETag$/, ['"other"']],
  [/^Bypass|Enabled(?:ForBucket)?$|^FetchOwner$|\.Quiet$|^Confirm|DeleteMarker$|^PublicAccessBlock/, [true, false]],
  [/Range$/, ['bytes=1-2']],
  [/^ACL$/, ['public-read']],
  [/^Grant/, [`uri="${ALL_USERS}"`]],
  [/\.Permission$/, ['READ_ACP']],
  [/\.Grantee\.Type$/, ['Group']],
  [/^ContentMD5$|KeyMD5$/, [hash('md5', 'other', 'base64')]],
  [/SSECustomerAlgorithm$|^ServerSideEncryption$|\.SSEAlgorithm$/, ['AES256']],
  [/SSECustomerKey$/, [Buffer.alloc(32, 2).toString('base64')]],
  [/^ChecksumAlgorithm$/, ['SHA1']],
  [/^ChecksumMode$/, ['ENABLED']],
  [/^ChecksumType$/, ['FULL_OBJECT']],
  [/Mode$/, ['COMPLIANCE']],
  [/^(?:ObjectLock)?LegalHold\.?Status$|EventHold$/, ['ON']],
  [/^VersioningConfiguration\.Status$/, ['Suspended']],
  [/\.Status$/, ['Disabled']],
  [/\.MFADelete$/, ['Enabled']],
  [/ObjectOwnership$/, ['BucketOwnerPreferred']],
  [/StorageClass$/, ['STANDARD_IA']],
  [/Directive$/, ['COPY']],
  [/^Metadata$/, [{ c: 'd' }]],
  [/^Tagging$/, ['c=d']],
  [/^CopySource$/, ['bucket/multipart']],
  [/^WebsiteRedirectLocation$/, ['/other']],
  [/^Delimiter$/, ['/']],
  [/^EncodingType$/, ['url']],
  [/^ContinuationToken$/, [Buffer.from('kdir/z').toString('base64url'), 'c']],
  [/^UploadIdMarker$/, ['0']],
  [/^VersionIdMarker$/, ['null']],
  [/^(?:Prefix|Marker|KeyMarker|StartAfter)$/, ['e']],
  [/^TransitionDefault/, ['varies_by_storage_class']],
  [/^ObjectAttributes$/, [['ETag']]],
  [/^OptionalObjectAttributes$/, [['RestoreStatus']]],
  [/\.EncryptionType$/, [['SSE-C']]],
  [/\.AllowedMethods$/, [['PUT']]],
  [/\.(?:Allowed|Expose)\w+$/, [['other']]],
  [/^RequestPayer$/, ['requester']],
];

export function getSampleValues(path: string, VersionId: unknown): readonly unknown[] {
  if (/(?:^|\.)VersionId$/.test(path)) return [VersionId, 'null'];
  const digestBytes = DIGEST_BYTES[/Checksum(\w+)$/.exec(path)?.[1] ?? ''];
  if (digestBytes !== undefined) return [Buffer.alloc(digestBytes, 1).toString('base64')];
  const values = SAMPLES.find(([pattern]) => pattern.test(path))?.[1] ?? ['other'];
  return values.map((value) => (value === 'now' ? new Date() : value));
}
