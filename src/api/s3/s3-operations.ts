/**
 * The table of S3 operations: route, required action, handler, and the headers and query parameters that the handler
 * honors. operation-inputs.ts decides what happens to all other inputs, and xml-schemas.ts declares the request bodies.
 * Source: [S3] "Actions".
 */
import { ENFORCED_POLICY_HEADER, IMPORTED_POLICY_HEADER } from '../../common/domain/identity/written-policy.ts';
import type { Action } from '../../iam/access/actions.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import type { RequiredActions } from './authorization.ts';
import { handlePreflight } from './cors.ts';
import { InputSet, type RequestInputs } from './operation-inputs.ts';
import type { Address, ResourceHandler, S3Request } from './s3-request.ts';
import { abortMultipartUpload } from './operations/abort-multipart-upload.ts';
import { getBucketAcl, putBucketAcl } from './operations/bucket-acl.ts';
import { deleteBucketCors, getBucketCors, putBucketCors } from './operations/bucket-cors.ts';
import { deleteBucketEncryption, getBucketEncryption, putBucketEncryption } from './operations/bucket-encryption.ts';
import {
  deleteBucketLifecycle,
  getBucketLifecycleConfiguration,
  putBucketLifecycleConfiguration,
} from './operations/bucket-lifecycle.ts';
import {
  getBucketNotificationConfiguration,
  putBucketNotificationConfiguration,
} from './operations/bucket-notification.ts';
import {
  deleteBucketOwnershipControls,
  getBucketOwnershipControls,
  putBucketOwnershipControls,
} from './operations/bucket-ownership-controls.ts';
import {
  deleteBucketPolicy,
  getBucketPolicy,
  getBucketPolicyStatus,
  putBucketPolicy,
} from './operations/bucket-policy.ts';
import {
  deleteBucketReplication,
  getBucketReplication,
  putBucketReplication,
} from './operations/bucket-replication.ts';
import { deleteBucketTagging, getBucketTagging, putBucketTagging } from './operations/bucket-tagging.ts';
import { getBucketVersioning, putBucketVersioning } from './operations/bucket-versioning.ts';
import { deleteBucketWebsite, getBucketWebsite, putBucketWebsite } from './operations/bucket-website.ts';
import { completeMultipartUpload } from './operations/complete-multipart-upload.ts';
import { copyObject } from './operations/copy-object.ts';
import { createBucket } from './operations/create-bucket.ts';
import { createMultipartUpload } from './operations/create-multipart-upload.ts';
import { deleteBucket } from './operations/delete-bucket.ts';
import { deleteObject } from './operations/delete-object.ts';
import { deleteObjects } from './operations/delete-objects.ts';
import { getBucketLocation } from './operations/get-bucket-location.ts';
import { getObjectAttributes } from './operations/get-object-attributes.ts';
import { getObject } from './operations/get-object.ts';
import { headBucket } from './operations/head-bucket.ts';
import {
  abortImportUpload,
  completeImportUpload,
  deleteImportedVersion,
  getImportState,
  importDeleteMarker,
  importObject,
  importProtection,
  READ_VERSION_STATE,
} from './operations/import.ts';
import { importBatch } from './operations/import-batch.ts';
import { listBuckets } from './operations/list-buckets.ts';
import { listMultipartUploads } from './operations/list-multipart-uploads.ts';
import { listObjectVersions } from './operations/list-object-versions.ts';
import { listObjects, listObjectsV2 } from './operations/list-objects.ts';
import { listParts } from './operations/list-parts.ts';
import { listenBucketNotification } from './operations/listen-bucket-notification.ts';
import { getObjectAcl, putObjectAcl } from './operations/object-acl.ts';
import { getObjectLegalHold, putObjectLegalHold } from './operations/object-legal-hold.ts';
import { getObjectLockConfiguration, putObjectLockConfiguration } from './operations/object-lock-configuration.ts';
import { getObjectRetention, putObjectRetention } from './operations/object-retention.ts';
import { deleteObjectTagging, getObjectTagging, putObjectTagging } from './operations/object-tagging.ts';
import { postObject } from './operations/post-object.ts';
import {
  deletePublicAccessBlock,
  getPublicAccessBlock,
  putPublicAccessBlock,
} from './operations/public-access-block.ts';
import { putObject } from './operations/put-object.ts';
import { UNIMPLEMENTED_CONFIGURATION } from './operations/unimplemented-configuration.ts';
import { uploadPartCopy } from './operations/upload-part-copy.ts';
import { uploadPart } from './operations/upload-part.ts';

export type S3Handler =
  /** Needs no existing bucket. */
  | { readonly scope: 'service'; readonly action: Action; readonly handle: (request: S3Request) => Promise<void> }
  /** Runs after the action is authorized on the bucket or object that the URL identifies. */
  | ({ readonly scope: 'resource'; readonly handle: ResourceHandler } & RequiredActions)
  /** Performs its own authorization, because the keys or the credentials are in the body. */
  | { readonly scope: 'body'; readonly handle: (request: S3Request, bucket: Bucket) => Promise<void> | void };

export interface S3Operation {
  /** As in the S3 API Reference. */
  readonly name: string;
  /**
   * For example "GET /BUCKET/KEY?acl". If two operations share a route, a suffix such as " with x-amz-copy-source"
   * names the header or parameter that selects this one.
   */
  readonly route: string;
  readonly isWrite: boolean;
  readonly handler: S3Handler;
  readonly inputs: InputSet;
}

const COMMON_INPUTS = ['host', 'origin', 'x-amz-expected-bucket-owner', 'x-amz-content-sha256'];
const VERSION_ID = '?versionId';
const BYPASS_GOVERNANCE = 'x-amz-bypass-governance-retention';
const SSE = 'x-amz-server-side-encryption';
const SSE_C = `${SSE}-customer-*`;
const ACL = ['x-amz-acl', 'x-amz-grant-*'];
const LISTING_PARAMS = ['?prefix', '?delimiter', '?encoding-type'];
const WRITE_CONDITIONS = ['if-match', 'if-none-match'];
const READ_CONDITIONS = [...WRITE_CONDITIONS, 'if-modified-since', 'if-unmodified-since'];
const READ_INPUTS = [
  VERSION_ID,
  SSE,
  SSE_C,
  ...READ_CONDITIONS,
  'range',
  'if-range',
  '?partNumber',
  '?response-*',
  'x-amz-checksum-mode',
];
const BODY_HEADERS = [
  'content-length',
  'content-encoding',
  'content-md5',
  'x-amz-checksum-*',
  'x-amz-sdk-checksum-algorithm',
  'x-amz-decoded-content-length',
  'x-amz-trailer',
];
const NEW_OBJECT_HEADERS = [
  ...ACL,
  ...['cache-control', 'content-disposition', 'content-encoding', 'content-language', 'content-type', 'expires'],
  ...['x-amz-meta-*', 'x-amz-storage-class', 'x-amz-tagging', 'x-amz-website-redirect-location'],
  ...['x-amz-object-lock-mode', 'x-amz-object-lock-retain-until-date', 'x-amz-object-lock-legal-hold'],
  ...[SSE, SSE_C, `${SSE}-aws-kms-key-id`],
];
const IMPORTED_IDENTITY = [VERSION_ID, 'x-amz-dht-last-modified', 'x-amz-dht-previous-version-id'];
const COPY_SOURCE = [
  'x-amz-copy-source',
  'x-amz-copy-source-server-side-encryption-customer-*',
  'x-amz-source-expected-bucket-owner',
  ...READ_CONDITIONS.map((name) => `x-amz-copy-source-${name}`),
];

const REPLACE_PROTECTION = [
  's3:PutObjectTagging',
  's3:PutObjectVersionTagging',
  's3:DeleteObjectTagging',
  's3:DeleteObjectVersionTagging',
  's3:PutObjectRetention',
  's3:BypassGovernanceRetention',
  's3:PutObjectLegalHold',
] as const;

/** The form fields of POST Object that correspond to PutObject headers. */
const POST_FIELDS = new InputSet([
  ...NEW_OBJECT_HEADERS,
  'content-md5',
  'x-amz-checksum-*',
  'x-amz-sdk-checksum-algorithm',
  'x-amz-expected-bucket-owner',
]);

const onResource = (action: Action, handle: ResourceHandler): S3Handler => ({ scope: 'resource', action, handle });
const onService = (action: Action, handle: (request: S3Request) => Promise<void>): S3Handler => ({
  scope: 'service',
  action,
  handle,
});
/** @param effects - The actions of the ordinary operations that have the same effect, so that their Deny applies. */
const onImport = (effects: readonly [Action, ...Action[]], handle: ResourceHandler): S3Handler => ({
  scope: 'resource',
  action: 's3:ImportObject',
  effects,
  handle,
});
const selfAuthorized = (handle: Extract<S3Handler, { scope: 'body' }>['handle']): S3Handler => ({
  scope: 'body',
  handle,
});

function define(name: string, route: string, handler: S3Handler, inputs: readonly string[] = []): S3Operation {
  const subresource = /\?\S+/.exec(route)?.[0];
  const allInputs = [...COMMON_INPUTS, ...inputs, ...(subresource === undefined ? [] : [subresource])];
  return { name, route, isWrite: /^(?:PUT|POST|DELETE)/.test(route), handler, inputs: new InputSet(allInputs) };
}

export const S3_OPERATIONS: readonly S3Operation[] = [
  // Buckets.
  define('ListBuckets', 'GET /', onService('s3:ListAllMyBuckets', listBuckets), [
    '?max-buckets',
    '?continuation-token',
    '?prefix',
    '?bucket-region',
  ]),
  define('CreateBucket', 'PUT /BUCKET', onService('s3:CreateBucket', createBucket), [
    ...BODY_HEADERS,
    ...ACL,
    'x-amz-bucket-object-lock-enabled',
    'x-amz-object-ownership',
    'x-amz-bucket-namespace',
    // MinIO's force flags apply only to a bucket that exists or is not empty. Such a request gets the usual response.
    'x-minio-force-create',
  ]),
  define('HeadBucket', 'HEAD /BUCKET', onResource('s3:ListBucket', headBucket)),
  define('DeleteBucket', 'DELETE /BUCKET', onResource('s3:DeleteBucket', deleteBucket), ['x-minio-force-delete']),
  define('GetBucketLocation', 'GET /BUCKET?location', onResource('s3:GetBucketLocation', getBucketLocation)),

  // Listings.
  define('ListObjects', 'GET /BUCKET', onResource('s3:ListBucket', listObjects), [
    ...LISTING_PARAMS,
    '?max-keys',
    '?marker',
  ]),
  define('ListObjectsV2', 'GET /BUCKET with ?list-type', onResource('s3:ListBucket', listObjectsV2), [
    ...LISTING_PARAMS,
    '?max-keys',
    '?continuation-token',
    '?fetch-owner',
    '?start-after',
    '?list-type',
    '?metadata',
  ]),
  define('ListObjectVersions', 'GET /BUCKET?versions', onResource('s3:ListBucketVersions', listObjectVersions), [
    ...LISTING_PARAMS,
    '?max-keys',
    '?key-marker',
    '?version-id-marker',
    '?metadata',
    'x-amz-dht-import-state',
  ]),

  // Bucket configuration.
  define('GetBucketVersioning', 'GET /BUCKET?versioning', onResource('s3:GetBucketVersioning', getBucketVersioning)),
  define(
    'PutBucketVersioning',
    'PUT /BUCKET?versioning',
    onResource('s3:PutBucketVersioning', putBucketVersioning),
    BODY_HEADERS,
  ),
  define(
    'GetObjectLockConfiguration',
    'GET /BUCKET?object-lock',
    onResource('s3:GetBucketObjectLockConfiguration', getObjectLockConfiguration),
  ),
  define(
    'PutObjectLockConfiguration',
    'PUT /BUCKET?object-lock',
    onResource('s3:PutBucketObjectLockConfiguration', putObjectLockConfiguration),
    BODY_HEADERS,
  ),
  define('GetBucketAcl', 'GET /BUCKET?acl', onResource('s3:GetBucketAcl', getBucketAcl)),
  define('PutBucketAcl', 'PUT /BUCKET?acl', onResource('s3:PutBucketAcl', putBucketAcl), [...BODY_HEADERS, ...ACL]),
  define('GetBucketPolicy', 'GET /BUCKET?policy', onResource('s3:GetBucketPolicy', getBucketPolicy), [
    ENFORCED_POLICY_HEADER,
  ]),
  define('PutBucketPolicy', 'PUT /BUCKET?policy', onResource('s3:PutBucketPolicy', putBucketPolicy), [
    ...BODY_HEADERS,
    IMPORTED_POLICY_HEADER,
  ]),
  define('DeleteBucketPolicy', 'DELETE /BUCKET?policy', onResource('s3:DeleteBucketPolicy', deleteBucketPolicy)),
  define(
    'GetBucketPolicyStatus',
    'GET /BUCKET?policyStatus',
    onResource('s3:GetBucketPolicyStatus', getBucketPolicyStatus),
  ),
  define(
    'GetPublicAccessBlock',
    'GET /BUCKET?publicAccessBlock',
    onResource('s3:GetBucketPublicAccessBlock', getPublicAccessBlock),
  ),
  define(
    'PutPublicAccessBlock',
    'PUT /BUCKET?publicAccessBlock',
    onResource('s3:PutBucketPublicAccessBlock', putPublicAccessBlock),
    BODY_HEADERS,
  ),
  define(
    'DeletePublicAccessBlock',
    'DELETE /BUCKET?publicAccessBlock',
    onResource('s3:PutBucketPublicAccessBlock', deletePublicAccessBlock),
  ),
  define(
    'GetBucketOwnershipControls',
    'GET /BUCKET?ownershipControls',
    onResource('s3:GetBucketOwnershipControls', getBucketOwnershipControls),
  ),
  define(
    'PutBucketOwnershipControls',
    'PUT /BUCKET?ownershipControls',
    onResource('s3:PutBucketOwnershipControls', putBucketOwnershipControls),
    BODY_HEADERS,
  ),
  define(
    'DeleteBucketOwnershipControls',
    'DELETE /BUCKET?ownershipControls',
    onResource('s3:PutBucketOwnershipControls', deleteBucketOwnershipControls),
  ),
  define('GetBucketCors', 'GET /BUCKET?cors', onResource('s3:GetBucketCORS', getBucketCors)),
  define('PutBucketCors', 'PUT /BUCKET?cors', onResource('s3:PutBucketCORS', putBucketCors), BODY_HEADERS),
  define('DeleteBucketCors', 'DELETE /BUCKET?cors', onResource('s3:PutBucketCORS', deleteBucketCors)),
  define('GetBucketWebsite', 'GET /BUCKET?website', onResource('s3:GetBucketWebsite', getBucketWebsite)),
  define('PutBucketWebsite', 'PUT /BUCKET?website', onResource('s3:PutBucketWebsite', putBucketWebsite), BODY_HEADERS),
  define('DeleteBucketWebsite', 'DELETE /BUCKET?website', onResource('s3:DeleteBucketWebsite', deleteBucketWebsite)),
  define(
    'GetBucketLifecycleConfiguration',
    'GET /BUCKET?lifecycle',
    onResource('s3:GetLifecycleConfiguration', getBucketLifecycleConfiguration),
  ),
  define(
    'PutBucketLifecycleConfiguration',
    'PUT /BUCKET?lifecycle',
    onResource('s3:PutLifecycleConfiguration', putBucketLifecycleConfiguration),
    [...BODY_HEADERS, 'x-amz-transition-default-minimum-object-size'],
  ),
  define(
    'DeleteBucketLifecycle',
    'DELETE /BUCKET?lifecycle',
    onResource('s3:PutLifecycleConfiguration', deleteBucketLifecycle),
  ),
  define('GetBucketTagging', 'GET /BUCKET?tagging', onResource('s3:GetBucketTagging', getBucketTagging)),
  define('PutBucketTagging', 'PUT /BUCKET?tagging', onResource('s3:PutBucketTagging', putBucketTagging), BODY_HEADERS),
  define('DeleteBucketTagging', 'DELETE /BUCKET?tagging', onResource('s3:PutBucketTagging', deleteBucketTagging)),
  define(
    'GetBucketEncryption',
    'GET /BUCKET?encryption',
    onResource('s3:GetEncryptionConfiguration', getBucketEncryption),
  ),
  define(
    'PutBucketEncryption',
    'PUT /BUCKET?encryption',
    onResource('s3:PutEncryptionConfiguration', putBucketEncryption),
    BODY_HEADERS,
  ),
  define(
    'DeleteBucketEncryption',
    'DELETE /BUCKET?encryption',
    onResource('s3:PutEncryptionConfiguration', deleteBucketEncryption),
  ),
  define(
    'GetBucketReplication',
    'GET /BUCKET?replication',
    onResource('s3:GetReplicationConfiguration', getBucketReplication),
  ),
  define(
    'PutBucketReplication',
    'PUT /BUCKET?replication',
    onResource('s3:PutReplicationConfiguration', putBucketReplication),
    BODY_HEADERS,
  ),
  define(
    'DeleteBucketReplication',
    'DELETE /BUCKET?replication',
    onResource('s3:PutReplicationConfiguration', deleteBucketReplication),
  ),
  define(
    'GetBucketNotificationConfiguration',
    'GET /BUCKET?notification',
    onResource('s3:GetBucketNotification', getBucketNotificationConfiguration),
  ),
  define(
    'PutBucketNotificationConfiguration',
    'PUT /BUCKET?notification',
    onResource('s3:PutBucketNotification', putBucketNotificationConfiguration),
    BODY_HEADERS,
  ),
  define(
    'ListenBucketNotification',
    'GET /BUCKET?events',
    onResource('s3:ListenBucketNotification', listenBucketNotification),
    ['?prefix', '?suffix', '?ping'],
  ),

  // Configuration that cannot be set. Clients read it at startup, so these return the defaults of a new bucket.
  define(
    'GetBucketAccelerateConfiguration',
    'GET /BUCKET?accelerate',
    onResource('s3:GetAccelerateConfiguration', UNIMPLEMENTED_CONFIGURATION.accelerate),
  ),
  define(
    'GetBucketLogging',
    'GET /BUCKET?logging',
    onResource('s3:GetBucketLogging', UNIMPLEMENTED_CONFIGURATION.logging),
  ),
  define(
    'GetBucketRequestPayment',
    'GET /BUCKET?requestPayment',
    onResource('s3:GetBucketRequestPayment', UNIMPLEMENTED_CONFIGURATION.requestPayment),
  ),

  // Objects.
  define('GetObject', 'GET /BUCKET/KEY', onResource('s3:GetObject', getObject), READ_INPUTS),
  define('HeadObject', 'HEAD /BUCKET/KEY', onResource('s3:GetObject', getObject), READ_INPUTS),
  define('PutObject', 'PUT /BUCKET/KEY', onResource('s3:PutObject', putObject), [
    ...BODY_HEADERS,
    ...NEW_OBJECT_HEADERS,
    ...WRITE_CONDITIONS,
  ]),
  define('CopyObject', 'PUT /BUCKET/KEY with x-amz-copy-source', onResource('s3:PutObject', copyObject), [
    ...COPY_SOURCE,
    ...NEW_OBJECT_HEADERS,
    ...WRITE_CONDITIONS,
    'x-amz-checksum-algorithm',
    'x-amz-metadata-directive',
    'x-amz-tagging-directive',
  ]),
  define('DeleteObject', 'DELETE /BUCKET/KEY', onResource('s3:DeleteObject', deleteObject), [
    VERSION_ID,
    BYPASS_GOVERNANCE,
    'if-match',
    'x-amz-if-match-last-modified-time',
    'x-amz-if-match-size',
  ]),
  define('DeleteObjects', 'POST /BUCKET?delete', selfAuthorized(deleteObjects), [...BODY_HEADERS, BYPASS_GOVERNANCE]),
  define(
    'PostObject',
    'POST /BUCKET',
    selfAuthorized((request, bucket) => postObject(request, bucket, POST_FIELDS)),
    ['content-type'],
  ),
  define('PreflightRequest', 'OPTIONS /BUCKET/KEY', selfAuthorized(handlePreflight), ['access-control-request-*']),

  // Object subresources.
  define(
    'GetObjectAttributes',
    'GET /BUCKET/KEY?attributes',
    onResource('s3:GetObjectAttributes', getObjectAttributes),
    [VERSION_ID, SSE_C, ...READ_CONDITIONS, 'x-amz-object-attributes', 'x-amz-max-parts', 'x-amz-part-number-marker'],
  ),
  define('GetObjectTagging', 'GET /BUCKET/KEY?tagging', onResource('s3:GetObjectTagging', getObjectTagging), [
    VERSION_ID,
  ]),
  define('PutObjectTagging', 'PUT /BUCKET/KEY?tagging', onResource('s3:PutObjectTagging', putObjectTagging), [
    VERSION_ID,
    ...BODY_HEADERS,
  ]),
  define(
    'DeleteObjectTagging',
    'DELETE /BUCKET/KEY?tagging',
    onResource('s3:DeleteObjectTagging', deleteObjectTagging),
    [VERSION_ID],
  ),
  define('GetObjectAcl', 'GET /BUCKET/KEY?acl', onResource('s3:GetObjectAcl', getObjectAcl), [VERSION_ID]),
  define('PutObjectAcl', 'PUT /BUCKET/KEY?acl', onResource('s3:PutObjectAcl', putObjectAcl), [
    VERSION_ID,
    ...BODY_HEADERS,
    ...ACL,
  ]),
  define('GetObjectRetention', 'GET /BUCKET/KEY?retention', onResource('s3:GetObjectRetention', getObjectRetention), [
    VERSION_ID,
  ]),
  define('PutObjectRetention', 'PUT /BUCKET/KEY?retention', onResource('s3:PutObjectRetention', putObjectRetention), [
    VERSION_ID,
    ...BODY_HEADERS,
    BYPASS_GOVERNANCE,
  ]),
  define('GetObjectLegalHold', 'GET /BUCKET/KEY?legal-hold', onResource('s3:GetObjectLegalHold', getObjectLegalHold), [
    VERSION_ID,
  ]),
  define('PutObjectLegalHold', 'PUT /BUCKET/KEY?legal-hold', onResource('s3:PutObjectLegalHold', putObjectLegalHold), [
    VERSION_ID,
    ...BODY_HEADERS,
  ]),

  // Multipart uploads.
  define('CreateMultipartUpload', 'POST /BUCKET/KEY?uploads', onResource('s3:PutObject', createMultipartUpload), [
    ...NEW_OBJECT_HEADERS,
    ...WRITE_CONDITIONS,
    'x-amz-checksum-algorithm',
    'x-amz-checksum-type',
  ]),
  define('UploadPart', 'PUT /BUCKET/KEY?uploadId', onResource('s3:PutObject', uploadPart), [
    '?partNumber',
    ...BODY_HEADERS,
    SSE_C,
  ]),
  define(
    'UploadPartCopy',
    'PUT /BUCKET/KEY?uploadId with x-amz-copy-source',
    onResource('s3:PutObject', uploadPartCopy),
    ['?partNumber', ...COPY_SOURCE, 'x-amz-copy-source-range', SSE_C],
  ),
  define('CompleteMultipartUpload', 'POST /BUCKET/KEY?uploadId', onResource('s3:PutObject', completeMultipartUpload), [
    ...BODY_HEADERS,
    ...WRITE_CONDITIONS,
    SSE_C,
    'x-amz-mp-object-size',
  ]),
  define(
    'AbortMultipartUpload',
    'DELETE /BUCKET/KEY?uploadId',
    onResource('s3:AbortMultipartUpload', abortMultipartUpload),
    ['x-amz-if-match-initiated-time'],
  ),
  define('ListParts', 'GET /BUCKET/KEY?uploadId', onResource('s3:ListMultipartUploadParts', listParts), [
    '?max-parts',
    '?part-number-marker',
    SSE_C,
  ]),
  define(
    'ListMultipartUploads',
    'GET /BUCKET?uploads',
    onResource('s3:ListBucketMultipartUploads', listMultipartUploads),
    [...LISTING_PARAMS, '?key-marker', '?upload-id-marker', '?max-uploads'],
  ),

  // Extensions for `dht import`. See docs/internals/import.md.
  define('GetImportState', 'GET /BUCKET/KEY?dht-import', onImport(READ_VERSION_STATE, getImportState), [VERSION_ID]),
  define('ImportObject', 'PUT /BUCKET/KEY?dht-import', onImport(['s3:PutObject'], importObject), [
    ...BODY_HEADERS,
    ...NEW_OBJECT_HEADERS,
    ...IMPORTED_IDENTITY,
    'x-amz-dht-etag',
  ]),
  define(
    'ImportDeleteMarker',
    'POST /BUCKET/KEY?dht-import',
    onImport(['s3:DeleteObject'], importDeleteMarker),
    IMPORTED_IDENTITY,
  ),
  define('ImportBatch', 'PUT /BUCKET?dht-import-batch', onResource('s3:ImportObject', importBatch), BODY_HEADERS),
  define(
    'DeleteImportedVersion',
    'DELETE /BUCKET/KEY?dht-import',
    onImport(['s3:DeleteObject', 's3:DeleteObjectVersion'], deleteImportedVersion),
    [VERSION_ID],
  ),
  define('ImportProtection', 'PUT /BUCKET/KEY?dht-import-protection', onImport(REPLACE_PROTECTION, importProtection), [
    VERSION_ID,
    'x-amz-tagging',
    ...['x-amz-object-lock-mode', 'x-amz-object-lock-retain-until-date', 'x-amz-object-lock-legal-hold'],
  ]),
  define(
    'CreateImportUpload',
    'POST /BUCKET/KEY?dht-import-uploads',
    onImport(['s3:PutObject'], createMultipartUpload),
    [...NEW_OBJECT_HEADERS, 'x-amz-checksum-algorithm', 'x-amz-checksum-type'],
  ),
  define(
    'CompleteImportUpload',
    'POST /BUCKET/KEY?dht-import-upload',
    onImport(['s3:PutObject'], completeImportUpload),
    [...BODY_HEADERS, ...IMPORTED_IDENTITY, SSE_C, 'x-amz-dht-etag', 'x-amz-mp-object-size'],
  ),
  define(
    'AbortImportUpload',
    'DELETE /BUCKET/KEY?dht-import-upload',
    onImport(['s3:AbortMultipartUpload'], abortImportUpload),
  ),
];

/** Subresources that have S3 operations which this server does not implement. */
const UNIMPLEMENTED_SUBRESOURCES = {
  '/': ['events'],
  '/BUCKET': [
    ...['abac', 'accelerate', 'analytics', 'default-storage-class', 'intelligent-tiering', 'inventory', 'logging'],
    ...['metadataAnnotationTable', 'metadataConfiguration', 'metadataInventoryTable', 'metadataJournalTable'],
    ...['metadataTable', 'metrics', 'requestPayment', 'session'],
  ],
  '/BUCKET/KEY': ['annotation', 'encryption', 'part', 'renameObject', 'restore', 'select', 'torrent'],
};

export const OPERATION_NAMES: readonly string[] = [...new Set(S3_OPERATIONS.map(({ name }) => name))];

const OPERATIONS_BY_ROUTE = new Map(S3_OPERATIONS.map((operation) => [operation.route, operation]));
const UNIMPLEMENTED_PATHS = new Set(
  Object.entries(UNIMPLEMENTED_SUBRESOURCES).flatMap(([path, names]) => names.map((name) => `${path}?${name}`)),
);
/** "/BUCKET?acl", "/BUCKET/KEY?tagging" and so on. */
const SUBRESOURCE_PATHS = new Set([
  ...UNIMPLEMENTED_PATHS,
  ...S3_OPERATIONS.flatMap(({ route }) => /\/\S+\?\S+/.exec(route) ?? []),
]);
const SUBRESOURCES = new Set([...SUBRESOURCE_PATHS].map((path) => path.slice(path.indexOf('?') + 1)));
/** Matches names that could be a subresource. Excludes the headers that presigned URLs carry as query parameters. */
const SUBRESOURCE_NAME = /^(?!x-|content-|cache-control$|versionId$)[a-z][a-z-]*$/i;

/**
 * Returns the operation that a request invokes. A request that names a subresource never falls back to the operation
 * on the bucket or object itself: "DELETE /photos?acl" must not delete the bucket.
 *
 * @throws S3Error InvalidArgument for conflicting subresources, NotImplemented, or MethodNotAllowed.
 */
export function findOperation(method: string, address: Address, { headers, query }: RequestInputs): S3Operation {
  const path = address.bucket === null ? '/' : address.key === null && method !== 'OPTIONS' ? '/BUCKET' : '/BUCKET/KEY';
  const subresources = findSubresources(method, path, query);
  if (subresources.length > 1)
    throw new S3Error(
      'InvalidArgument',
      `Conflicting query string parameters: ${subresources.slice(0, 2).join(', ')}.`,
    );
  const target = subresources[0] === undefined ? path : `${path}?${subresources[0]}`;
  const route = `${method} ${target}`;
  const operation =
    (headers['x-amz-copy-source'] === undefined
      ? undefined
      : OPERATIONS_BY_ROUTE.get(`${route} with x-amz-copy-source`)) ??
    ((query.get('list-type') ?? '1') === '1' ? undefined : OPERATIONS_BY_ROUTE.get(`${route} with ?list-type`)) ??
    OPERATIONS_BY_ROUTE.get(route);
  if (operation !== undefined) return operation;
  if (UNIMPLEMENTED_PATHS.has(target) || (subresources[0] !== undefined && !SUBRESOURCES.has(subresources[0])))
    throw new S3Error('NotImplemented', 'This S3 operation is not implemented.');
  throw new S3Error('MethodNotAllowed', 'The specified method is not allowed against this resource.');
}

function findSubresources(method: string, path: string, query: RequestInputs['query']): readonly string[] {
  // A CORS preflight request repeats the query of the actual request.
  if (query.size === 0 || method === 'OPTIONS' || method === 'HEAD') return [];
  const parameters = [...query];
  const recognized = parameters.filter(
    ([name, value]) =>
      SUBRESOURCE_PATHS.has(`${path}?${name}`) || (SUBRESOURCES.has(name) && (method !== 'GET' || value === '')),
  );
  if (recognized.length > 0 || method === 'GET') return recognized.map(([name]) => name);
  // Treat an unknown parameter without a value as a subresource, so that an operation that S3 adds later is rejected
  // instead of overwriting or deleting the bucket or object.
  const unknown = parameters.find(([name, value]) => value === '' && SUBRESOURCE_NAME.test(name));
  return unknown === undefined ? [] : [unknown[0]];
}
