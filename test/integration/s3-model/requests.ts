/**
 * Test data for checking the server against the AWS S3 API model: a bucket fixture, a valid request for each operation,
 * and a sample value for each input member.
 */
import { hash } from 'node:crypto';
import type { Shape } from './api-model.ts';

export type InvokeS3Operation = (operation: string, input: Shape) => Promise<Shape>;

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
const WEBSITES = [
  ...[{ ReplaceKeyWith: 'a' }, { ReplaceKeyPrefixWith: 'a' }].map((replacement) => ({
    IndexDocument: { Suffix: 'index.html' },
    ErrorDocument: { Key: 'error.html' },
    RoutingRules: [
      {
        Condition: { KeyPrefixEquals: 'b', HttpErrorCodeReturnedEquals: '404' },
        Redirect: { HostName: 'example.org', Protocol: 'https', HttpRedirectCode: '302', ...replacement },
      },
    ],
  })),
  { RedirectAllRequestsTo: { HostName: 'example.org', Protocol: 'https' } },
];
const ENCRYPTION = { Rules: [{ ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'aws:kms' } }] };
const EXPIRATION_RULE = { ID: 'rule', Status: 'Enabled', Expiration: { Days: 30 } };
const QUEUE = { Id: 'rule', QueueArn: 'arn:minio:sqs::hook:webhook', Events: ['s3:ObjectCreated:*'] };
const NOTIFICATION = {
  NotificationConfiguration: {
    QueueConfigurations: [{ ...QUEUE, Filter: { Key: { FilterRules: [{ Name: 'prefix', Value: 'a' }] } } }],
  },
};
const ABORT_UPLOAD_RULE = { AbortIncompleteMultipartUpload: { DaysAfterInitiation: 30 } };

/** Starts a multipart upload with two parts. Returns a CompleteMultipartUpload input that lists only the first part. */
async function startUpload(s3: InvokeS3Operation, target: Shape, options: Shape = {}, key: Shape = {}): Promise<Shape> {
  const { UploadId } = await s3('CreateMultipartUpload', { ...target, ...options, ...key });
  const upload = { ...target, UploadId, ...key };
  const { ETag } = await s3('UploadPart', { ...upload, PartNumber: 1, Body: 'part one' });
  await s3('UploadPart', { ...upload, PartNumber: 2, Body: 'part two' });
  return { ...upload, MultipartUpload: { Parts: [{ PartNumber: 1, ETag }] } };
}

/**
 * Creates the test buckets and objects. Returns the ID of the noncurrent version of "key", which is under GOVERNANCE
 * retention.
 */
export async function createFixture(s3: InvokeS3Operation): Promise<unknown> {
  await s3('CreateBucket', { Bucket, ObjectLockEnabledForBucket: true, ObjectOwnership: 'ObjectWriter' });
  await s3('CreateBucket', { Bucket: 'empty' });
  const Rules = [{ ...EXPIRATION_RULE, ...ABORT_UPLOAD_RULE, Filter: {} }];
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

type ScenarioFactory = (s3: InvokeS3Operation, VersionId: unknown) => Scenario | Promise<Scenario>;

const staticScenario =
  (input: Shape, readBack: ReadBack = []): ScenarioFactory =>
  () => ({ input, readBack });
const configScenario = (readOperation: string, input: Shape, target: Shape = { Bucket }): ScenarioFactory =>
  staticScenario({ ...target, ...input }, [[readOperation, target]]);
const lifecycleScenario = (rule: Shape): ScenarioFactory =>
  configScenario('GetBucketLifecycleConfiguration', {
    LifecycleConfiguration: { Rules: [{ ...EXPIRATION_RULE, ...rule }] },
  });
const toReplication = (rule: Shape): Shape => ({
  ReplicationConfiguration: {
    Role: 'role',
    Rules: [
      {
        ...rule,
        ID: 'rule',
        Status: 'Enabled',
        Destination: { Bucket: 'arn:aws:s3:::self/empty' },
        DeleteMarkerReplication: { Status: 'Enabled' },
        ExistingObjectReplication: { Status: 'Enabled' },
      },
    ],
  },
});
const aclScenarios = (readOperation: string, target: Shape): ScenarioFactory[] => {
  const grantScenario = (Grantee: Shape): ScenarioFactory =>
    configScenario(
      readOperation,
      { AccessControlPolicy: { Owner: { ID: 'root' }, Grants: [{ Grantee, Permission: 'READ' }] } },
      target,
    );
  return [grantScenario({ Type: 'CanonicalUser', ID: 'root' }), grantScenario({ Type: 'Group', URI: ALL_USERS })];
};
const objectLockScenario = (DefaultRetention: Shape): ScenarioFactory =>
  configScenario('GetObjectLockConfiguration', {
    ObjectLockConfiguration: { ObjectLockEnabled: 'Enabled', Rule: { DefaultRetention } },
  });
/** Builds one multipart upload scenario per kind of encryption, because each kind adds different output members. */
const multipartScenarios = (
  extend: (completeInput: Shape) => Shape,
  readBack: (completeInput: Shape) => ReadBack,
): ScenarioFactory[] =>
  [[CRC32], [KMS], [{}, CUSTOMER_KEY]].map(([options, key]) => async (s3) => {
    const completeInput = await startUpload(s3, TARGET, options, key);
    return { input: extend(completeInput), readBack: readBack(completeInput) };
  });
const partScenarios = (input: Shape): ScenarioFactory[] =>
  multipartScenarios(
    (upload) => ({ ...upload, ...input }),
    (upload) => [['ListParts', upload]],
  );
const objectWriteScenarios = (input: Shape): ScenarioFactory[] =>
  [{}, LOCK, KMS, CUSTOMER_KEY].map((options) => staticScenario({ ...TARGET, ...input, ...options }, READ_TARGET));
const READ_SCENARIOS: readonly ScenarioFactory[] = [
  staticScenario(OBJECT),
  staticScenario({ Bucket, Key: 'multipart', PartNumber: 1 }),
  staticScenario({ Bucket, Key: 'encrypted', ...CUSTOMER_KEY }),
  async (s3) => {
    await s3('PutBucketReplication', { Bucket, ...toReplication({ Prefix: 'new' }) });
    await s3('PutObject', { Bucket, Key: 'new', Body: 'body' });
    return { input: { Bucket, Key: 'new' } };
  },
];
const ATTRIBUTES = { ObjectAttributes: ['ETag', 'Checksum', 'ObjectParts', 'StorageClass', 'ObjectSize'] };

/** Operations that are not listed here use a request with only the bucket and key. */
const SCENARIOS: Readonly<Record<string, readonly ScenarioFactory[]>> = {
  CreateBucket: [
    staticScenario({ Bucket: 'new', CreateBucketConfiguration: { Tags: [TAG] } }, [
      ...['Acl', 'Location', 'Tagging', 'Versioning', 'OwnershipControls'].map(
        (name) => [`GetBucket${name}`, { Bucket: 'new' }] as const,
      ),
    ]),
  ],
  DeleteBucket: [staticScenario({ Bucket: 'empty' })],
  ListBuckets: [staticScenario({})],
  ListMultipartUploads: [staticScenario({ Bucket }), staticScenario({ Bucket, KeyMarker: 'upload' })],
  PutBucketAcl: aclScenarios('GetBucketAcl', { Bucket }),
  PutBucketCors: [configScenario('GetBucketCors', { CORSConfiguration: CORS })],
  PutBucketEncryption: [configScenario('GetBucketEncryption', { ServerSideEncryptionConfiguration: ENCRYPTION })],
  GetBucketEncryption: [
    async (s3) => {
      await s3('PutBucketEncryption', { Bucket, ServerSideEncryptionConfiguration: ENCRYPTION });
      return { input: { Bucket } };
    },
  ],
  PutBucketLifecycleConfiguration: [
    lifecycleScenario({ Filter: {}, ...ABORT_UPLOAD_RULE, NoncurrentVersionExpiration: { NoncurrentDays: 30 } }),
    lifecycleScenario({ Filter: { Tag: TAG } }),
    lifecycleScenario({ Filter: { ObjectSizeGreaterThan: 1, ObjectSizeLessThan: 9 } }),
    lifecycleScenario({ Filter: { And: { Prefix: 'a', Tags: [TAG] } } }),
    lifecycleScenario({ Prefix: 'a', Expiration: { Date: new Date('2090-01-01') } }),
    lifecycleScenario({ Filter: {}, Expiration: { ExpiredObjectDeleteMarker: true } }),
  ],
  PutBucketOwnershipControls: [
    configScenario('GetBucketOwnershipControls', {
      OwnershipControls: { Rules: [{ ObjectOwnership: 'ObjectWriter' }] },
    }),
  ],
  PutBucketPolicy: [configScenario('GetBucketPolicy', { Policy: JSON.stringify(POLICY) })],
  PutBucketTagging: [configScenario('GetBucketTagging', { Tagging: { TagSet: [TAG] } })],
  PutBucketVersioning: [
    configScenario('GetBucketVersioning', { VersioningConfiguration: { Status: 'Enabled' } }, { Bucket: 'empty' }),
  ],
  PutObjectLockConfiguration: [
    objectLockScenario({ Mode: 'GOVERNANCE', Days: 30 }),
    objectLockScenario({ Mode: 'GOVERNANCE', Years: 2 }),
  ],
  PutPublicAccessBlock: [
    configScenario('GetPublicAccessBlock', { PublicAccessBlockConfiguration: { BlockPublicAcls: false } }),
  ],
  PutBucketReplication: [configScenario('GetBucketReplication', toReplication({ Filter: { Prefix: 'a' } }))],
  GetBucketReplication: [
    async (s3) => {
      await s3('PutBucketReplication', { Bucket, ...toReplication({ Prefix: 'a' }) });
      return { input: { Bucket } };
    },
  ],
  PutBucketNotificationConfiguration: [configScenario('GetBucketNotificationConfiguration', NOTIFICATION)],
  GetBucketNotificationConfiguration: [
    async (s3) => {
      await s3('PutBucketNotificationConfiguration', { Bucket, ...NOTIFICATION });
      return { input: { Bucket } };
    },
  ],
  PutBucketWebsite: WEBSITES.map((WebsiteConfiguration) =>
    configScenario('GetBucketWebsite', { WebsiteConfiguration }),
  ),
  GetBucketWebsite: WEBSITES.map((WebsiteConfiguration) => async (s3) => {
    await s3('PutBucketWebsite', { Bucket, WebsiteConfiguration });
    return { input: { Bucket } };
  }),

  GetObject: READ_SCENARIOS,
  HeadObject: READ_SCENARIOS,
  GetObjectAttributes: ['multipart', 'key'].map((Key) => staticScenario({ Bucket, Key, ...ATTRIBUTES })),
  PutObject: objectWriteScenarios({ Body: 'body' }),
  CopyObject: objectWriteScenarios({
    CopySource: 'bucket/key',
    MetadataDirective: 'REPLACE',
    TaggingDirective: 'REPLACE',
  }),
  DeleteObject: [
    staticScenario(OBJECT, LIST_VERSIONS),
    (_s3, VersionId) => ({ input: { ...OBJECT, VersionId, BypassGovernanceRetention: true }, readBack: LIST_VERSIONS }),
  ],
  DeleteObjects: [
    (_s3, VersionId) => ({
      input: { Bucket, Delete: { Objects: [{ Key: 'dir/a b' }, { Key: 'key', VersionId }] } },
      readBack: LIST_VERSIONS,
    }),
  ],
  PutObjectAcl: aclScenarios('GetObjectAcl', OBJECT),
  PutObjectLegalHold: [configScenario('GetObjectLegalHold', { LegalHold: { Status: 'OFF' } }, OBJECT)],
  PutObjectRetention: [
    configScenario(
      'GetObjectRetention',
      { Retention: { ...GOVERNANCE, RetainUntilDate: new Date('2091-01-01') } },
      OBJECT,
    ),
    configScenario('GetObjectRetention', { Retention: {}, BypassGovernanceRetention: true }, OBJECT),
  ],
  PutObjectTagging: [configScenario('GetObjectTagging', { Tagging: { TagSet: [{ Key: 'c', Value: 'd' }] } }, OBJECT)],
  DeleteObjectTagging: [configScenario('GetObjectTagging', {}, OBJECT)],

  CreateMultipartUpload: objectWriteScenarios({}),
  UploadPart: partScenarios({ PartNumber: 3, Body: 'body' }),
  UploadPartCopy: partScenarios({ PartNumber: 3, CopySource: 'bucket/key' }),
  AbortMultipartUpload: partScenarios({}),
  ListParts: partScenarios({}),
  CompleteMultipartUpload: multipartScenarios(
    (completeInput) => completeInput,
    () => READ_TARGET,
  ),
};

export function getScenarios(operation: string): readonly ScenarioFactory[] {
  return SCENARIOS[operation] ?? [staticScenario(OBJECT)];
}

/** After CreateMultipartUpload, completes the new upload so that the resulting object can be read back. */
export async function completeStartedUpload(
  s3: InvokeS3Operation,
  operation: string,
  input: Shape,
  output: Shape,
): Promise<void> {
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

/**
 * Sample values by input member path; the first match wins. The values are valid where possible, so that requests get
 * past validation.
 */
const SAMPLES: readonly (readonly [path: RegExp, values: readonly unknown[]])[] = [
  [/(?:^|\.)(?:Days|Years|NoncurrentDays|DaysAfterInitiation|NewerNoncurrentVersions|MaxAgeSeconds)$/, [7]],
  [/Duration(?:Days|Years)$|ObjectSize\w*$|(?:^|\.|IfMatch)Size$|^WriteOffsetBytes$|^ContentLength$/, [2]],
  [/^Max|^PartNumberMarker$/, [1, 0]],
  [/PartNumber$|\.Priority$|\.Minutes$/, [2]],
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
  [/\.Protocol$/, ['http']],
  [/\.HttpRedirectCode$/, ['307']],
  [/\.HttpErrorCodeReturnedEquals$/, ['403']],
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
  [/\.Events$/, [['s3:ObjectRemoved:*']]],
  [/\.EventBridgeConfiguration$/, [{}]],
  [/^RequestPayer$/, ['requester']],
];

export function getSampleValues(path: string, VersionId: unknown): readonly unknown[] {
  if (/(?:^|\.)VersionId$/.test(path)) return [VersionId, 'null'];
  const digestBytes = DIGEST_BYTES[/Checksum(\w+)$/.exec(path)?.[1] ?? ''];
  if (digestBytes !== undefined) return [Buffer.alloc(digestBytes, 1).toString('base64')];
  const values = SAMPLES.find(([pattern]) => pattern.test(path))?.[1] ?? ['other'];
  return values.map((value) => (value === 'now' ? new Date() : value));
}
