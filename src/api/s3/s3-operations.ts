/**
 * The table of S3 operations: route, required action, handler, and the headers and query parameters that the handler
 * honors. operation-inputs.ts decides what happens to all other inputs, and xml-schemas.ts declares the request bodies.
 * Source: [S3] "Actions".
 */
import type { Action } from '../../model/access/actions.ts';
import type { Bucket } from '../../model/objects/bucket.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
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
import { deleteBucketTagging, getBucketTagging, putBucketTagging } from './operations/bucket-tagging.ts';
import { getBucketVersioning, putBucketVersioning } from './operations/bucket-versioning.ts';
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
import { listBuckets } from './operations/list-buckets.ts';
import { listMultipartUploads } from './operations/list-multipart-uploads.ts';
import { listObjectVersions } from './operations/list-object-versions.ts';
import { listObjects, listObjectsV2 } from './operations/list-objects.ts';
import { listParts } from './operations/list-parts.ts';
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

export type Handler =
  /** Needs no existing bucket. */
  | { readonly scope: 'service'; readonly action: Action; readonly handle: (request: S3Request) => Promise<void> }
  /** Runs after the action is authorized on the bucket or object in the request's address. */
  | { readonly scope: 'resource'; readonly action: Action; readonly handle: ResourceHandler }
  /** Performs its own authorization, because the keys or the credentials are in the body. */
  | { readonly scope: 'body'; readonly handle: (request: S3Request, bucket: Bucket) => Promise<void> | void };

export interface Operation {
  /** As in the S3 API Reference. */
  readonly name: string;
  /** "METHOD /BUCKET/KEY?subresource", followed by "with INPUT" if that input distinguishes two operations. */
  readonly route: string;
  readonly isWrite: boolean;
  readonly handler: Handler;
  readonly inputs: InputSet;
}

const COMMON = ['host', 'origin', 'x-amz-expected-bucket-owner', 'x-amz-content-sha256'];
const VERSION = '?versionId';
const BYPASS = 'x-amz-bypass-governance-retention';
const SSE = 'x-amz-server-side-encryption';
const SSE_C = `${SSE}-customer-*`;
const ACL = ['x-amz-acl', 'x-amz-grant-*'];
const LISTING = ['?prefix', '?delimiter', '?encoding-type'];
const WRITE_CONDITIONS = ['if-match', 'if-none-match'];
const READ_CONDITIONS = [...WRITE_CONDITIONS, 'if-modified-since', 'if-unmodified-since'];
const READ = [
  VERSION,
  SSE,
  SSE_C,
  ...READ_CONDITIONS,
  'range',
  'if-range',
  '?partNumber',
  '?response-*',
  'x-amz-checksum-mode',
];
const BODY = [
  'content-length',
  'content-encoding',
  'content-md5',
  'x-amz-checksum-*',
  'x-amz-sdk-checksum-algorithm',
  'x-amz-decoded-content-length',
  'x-amz-trailer',
];
const NEW_OBJECT = [
  ...ACL,
  ...['cache-control', 'content-disposition', 'content-encoding', 'content-language', 'content-type', 'expires'],
  ...['x-amz-meta-*', 'x-amz-storage-class', 'x-amz-tagging', 'x-amz-website-redirect-location'],
  ...['x-amz-object-lock-mode', 'x-amz-object-lock-retain-until-date', 'x-amz-object-lock-legal-hold'],
  ...[SSE, SSE_C, `${SSE}-aws-kms-key-id`],
];
const COPY_SOURCE = [
  'x-amz-copy-source',
  'x-amz-copy-source-server-side-encryption-customer-*',
  'x-amz-source-expected-bucket-owner',
  ...READ_CONDITIONS.map((name) => `x-amz-copy-source-${name}`),
];

/** The form fields of POST Object that correspond to PutObject headers. */
const POST_FIELDS = new InputSet([
  ...NEW_OBJECT,
  'content-md5',
  'x-amz-checksum-*',
  'x-amz-sdk-checksum-algorithm',
  'x-amz-expected-bucket-owner',
]);

const requires = (action: Action, handle: ResourceHandler): Handler => ({ scope: 'resource', action, handle });
const onService = (action: Action, handle: (request: S3Request) => Promise<void>): Handler => ({
  scope: 'service',
  action,
  handle,
});
const selfAuthorized = (handle: Extract<Handler, { scope: 'body' }>['handle']): Handler => ({ scope: 'body', handle });

function define(name: string, route: string, handler: Handler, inputs: readonly string[] = []): Operation {
  const subresource = /\?\S+/.exec(route)?.[0];
  const allInputs = [...COMMON, ...inputs, ...(subresource === undefined ? [] : [subresource])];
  return { name, route, isWrite: /^(?:PUT|POST|DELETE)/.test(route), handler, inputs: new InputSet(allInputs) };
}

export const OPERATIONS: readonly Operation[] = [
  // Buckets.
  define('ListBuckets', 'GET /', onService('s3:ListAllMyBuckets', listBuckets), [
    '?max-buckets',
    '?continuation-token',
    '?prefix',
    '?bucket-region',
  ]),
  define('CreateBucket', 'PUT /BUCKET', onService('s3:CreateBucket', createBucket), [
    ...BODY,
    ...ACL,
    'x-amz-bucket-object-lock-enabled',
    'x-amz-object-ownership',
    'x-amz-bucket-namespace',
  ]),
  define('HeadBucket', 'HEAD /BUCKET', requires('s3:ListBucket', headBucket)),
  define('DeleteBucket', 'DELETE /BUCKET', requires('s3:DeleteBucket', deleteBucket)),
  define('GetBucketLocation', 'GET /BUCKET?location', requires('s3:GetBucketLocation', getBucketLocation)),

  // Listings.
  define('ListObjects', 'GET /BUCKET', requires('s3:ListBucket', listObjects), [...LISTING, '?max-keys', '?marker']),
  define('ListObjectsV2', 'GET /BUCKET with ?list-type', requires('s3:ListBucket', listObjectsV2), [
    ...LISTING,
    '?max-keys',
    '?continuation-token',
    '?fetch-owner',
    '?start-after',
    '?list-type',
  ]),
  define('ListObjectVersions', 'GET /BUCKET?versions', requires('s3:ListBucketVersions', listObjectVersions), [
    ...LISTING,
    '?max-keys',
    '?key-marker',
    '?version-id-marker',
  ]),

  // Bucket configuration.
  define('GetBucketVersioning', 'GET /BUCKET?versioning', requires('s3:GetBucketVersioning', getBucketVersioning)),
  define(
    'PutBucketVersioning',
    'PUT /BUCKET?versioning',
    requires('s3:PutBucketVersioning', putBucketVersioning),
    BODY,
  ),
  define(
    'GetObjectLockConfiguration',
    'GET /BUCKET?object-lock',
    requires('s3:GetBucketObjectLockConfiguration', getObjectLockConfiguration),
  ),
  define(
    'PutObjectLockConfiguration',
    'PUT /BUCKET?object-lock',
    requires('s3:PutBucketObjectLockConfiguration', putObjectLockConfiguration),
    BODY,
  ),
  define('GetBucketAcl', 'GET /BUCKET?acl', requires('s3:GetBucketAcl', getBucketAcl)),
  define('PutBucketAcl', 'PUT /BUCKET?acl', requires('s3:PutBucketAcl', putBucketAcl), [...BODY, ...ACL]),
  define('GetBucketPolicy', 'GET /BUCKET?policy', requires('s3:GetBucketPolicy', getBucketPolicy)),
  define('PutBucketPolicy', 'PUT /BUCKET?policy', requires('s3:PutBucketPolicy', putBucketPolicy), BODY),
  define('DeleteBucketPolicy', 'DELETE /BUCKET?policy', requires('s3:DeleteBucketPolicy', deleteBucketPolicy)),
  define(
    'GetBucketPolicyStatus',
    'GET /BUCKET?policyStatus',
    requires('s3:GetBucketPolicyStatus', getBucketPolicyStatus),
  ),
  define(
    'GetPublicAccessBlock',
    'GET /BUCKET?publicAccessBlock',
    requires('s3:GetBucketPublicAccessBlock', getPublicAccessBlock),
  ),
  define(
    'PutPublicAccessBlock',
    'PUT /BUCKET?publicAccessBlock',
    requires('s3:PutBucketPublicAccessBlock', putPublicAccessBlock),
    BODY,
  ),
  define(
    'DeletePublicAccessBlock',
    'DELETE /BUCKET?publicAccessBlock',
    requires('s3:PutBucketPublicAccessBlock', deletePublicAccessBlock),
  ),
  define(
    'GetBucketOwnershipControls',
    'GET /BUCKET?ownershipControls',
    requires('s3:GetBucketOwnershipControls', getBucketOwnershipControls),
  ),
  define(
    'PutBucketOwnershipControls',
    'PUT /BUCKET?ownershipControls',
    requires('s3:PutBucketOwnershipControls', putBucketOwnershipControls),
    BODY,
  ),
  define(
    'DeleteBucketOwnershipControls',
    'DELETE /BUCKET?ownershipControls',
    requires('s3:PutBucketOwnershipControls', deleteBucketOwnershipControls),
  ),
  define('GetBucketCors', 'GET /BUCKET?cors', requires('s3:GetBucketCORS', getBucketCors)),
  define('PutBucketCors', 'PUT /BUCKET?cors', requires('s3:PutBucketCORS', putBucketCors), BODY),
  define('DeleteBucketCors', 'DELETE /BUCKET?cors', requires('s3:PutBucketCORS', deleteBucketCors)),
  define(
    'GetBucketLifecycleConfiguration',
    'GET /BUCKET?lifecycle',
    requires('s3:GetLifecycleConfiguration', getBucketLifecycleConfiguration),
  ),
  define(
    'PutBucketLifecycleConfiguration',
    'PUT /BUCKET?lifecycle',
    requires('s3:PutLifecycleConfiguration', putBucketLifecycleConfiguration),
    [...BODY, 'x-amz-transition-default-minimum-object-size'],
  ),
  define(
    'DeleteBucketLifecycle',
    'DELETE /BUCKET?lifecycle',
    requires('s3:PutLifecycleConfiguration', deleteBucketLifecycle),
  ),
  define('GetBucketTagging', 'GET /BUCKET?tagging', requires('s3:GetBucketTagging', getBucketTagging)),
  define('PutBucketTagging', 'PUT /BUCKET?tagging', requires('s3:PutBucketTagging', putBucketTagging), BODY),
  define('DeleteBucketTagging', 'DELETE /BUCKET?tagging', requires('s3:PutBucketTagging', deleteBucketTagging)),
  define(
    'GetBucketEncryption',
    'GET /BUCKET?encryption',
    requires('s3:GetEncryptionConfiguration', getBucketEncryption),
  ),
  define(
    'PutBucketEncryption',
    'PUT /BUCKET?encryption',
    requires('s3:PutEncryptionConfiguration', putBucketEncryption),
    BODY,
  ),
  define(
    'DeleteBucketEncryption',
    'DELETE /BUCKET?encryption',
    requires('s3:PutEncryptionConfiguration', deleteBucketEncryption),
  ),

  // Configuration that cannot be set. Clients read it at startup, so these return the defaults of a new bucket.
  define(
    'GetBucketAccelerateConfiguration',
    'GET /BUCKET?accelerate',
    requires('s3:GetAccelerateConfiguration', UNIMPLEMENTED_CONFIGURATION.accelerate),
  ),
  define(
    'GetBucketLogging',
    'GET /BUCKET?logging',
    requires('s3:GetBucketLogging', UNIMPLEMENTED_CONFIGURATION.logging),
  ),
  define(
    'GetBucketNotificationConfiguration',
    'GET /BUCKET?notification',
    requires('s3:GetBucketNotification', UNIMPLEMENTED_CONFIGURATION.notification),
  ),
  define(
    'GetBucketReplication',
    'GET /BUCKET?replication',
    requires('s3:GetReplicationConfiguration', UNIMPLEMENTED_CONFIGURATION.replication),
  ),
  define(
    'GetBucketRequestPayment',
    'GET /BUCKET?requestPayment',
    requires('s3:GetBucketRequestPayment', UNIMPLEMENTED_CONFIGURATION.requestPayment),
  ),
  define(
    'GetBucketWebsite',
    'GET /BUCKET?website',
    requires('s3:GetBucketWebsite', UNIMPLEMENTED_CONFIGURATION.website),
  ),

  // Objects.
  define('GetObject', 'GET /BUCKET/KEY', requires('s3:GetObject', getObject), READ),
  define('HeadObject', 'HEAD /BUCKET/KEY', requires('s3:GetObject', getObject), READ),
  define('PutObject', 'PUT /BUCKET/KEY', requires('s3:PutObject', putObject), [
    ...BODY,
    ...NEW_OBJECT,
    ...WRITE_CONDITIONS,
  ]),
  define('CopyObject', 'PUT /BUCKET/KEY with x-amz-copy-source', requires('s3:PutObject', copyObject), [
    ...COPY_SOURCE,
    ...NEW_OBJECT,
    ...WRITE_CONDITIONS,
    'x-amz-checksum-algorithm',
    'x-amz-metadata-directive',
    'x-amz-tagging-directive',
  ]),
  define('DeleteObject', 'DELETE /BUCKET/KEY', requires('s3:DeleteObject', deleteObject), [
    VERSION,
    BYPASS,
    'if-match',
    'x-amz-if-match-last-modified-time',
    'x-amz-if-match-size',
  ]),
  define('DeleteObjects', 'POST /BUCKET?delete', selfAuthorized(deleteObjects), [...BODY, BYPASS]),
  define(
    'PostObject',
    'POST /BUCKET',
    selfAuthorized((request, bucket) => postObject(request, bucket, POST_FIELDS)),
    ['content-type'],
  ),
  define('PreflightRequest', 'OPTIONS /BUCKET/KEY', selfAuthorized(handlePreflight), ['access-control-request-*']),

  // Object subresources.
  define('GetObjectAttributes', 'GET /BUCKET/KEY?attributes', requires('s3:GetObjectAttributes', getObjectAttributes), [
    VERSION,
    SSE_C,
    ...READ_CONDITIONS,
    'x-amz-object-attributes',
    'x-amz-max-parts',
    'x-amz-part-number-marker',
  ]),
  define('GetObjectTagging', 'GET /BUCKET/KEY?tagging', requires('s3:GetObjectTagging', getObjectTagging), [VERSION]),
  define('PutObjectTagging', 'PUT /BUCKET/KEY?tagging', requires('s3:PutObjectTagging', putObjectTagging), [
    VERSION,
    ...BODY,
  ]),
  define('DeleteObjectTagging', 'DELETE /BUCKET/KEY?tagging', requires('s3:DeleteObjectTagging', deleteObjectTagging), [
    VERSION,
  ]),
  define('GetObjectAcl', 'GET /BUCKET/KEY?acl', requires('s3:GetObjectAcl', getObjectAcl), [VERSION]),
  define('PutObjectAcl', 'PUT /BUCKET/KEY?acl', requires('s3:PutObjectAcl', putObjectAcl), [VERSION, ...BODY, ...ACL]),
  define('GetObjectRetention', 'GET /BUCKET/KEY?retention', requires('s3:GetObjectRetention', getObjectRetention), [
    VERSION,
  ]),
  define('PutObjectRetention', 'PUT /BUCKET/KEY?retention', requires('s3:PutObjectRetention', putObjectRetention), [
    VERSION,
    ...BODY,
    BYPASS,
  ]),
  define('GetObjectLegalHold', 'GET /BUCKET/KEY?legal-hold', requires('s3:GetObjectLegalHold', getObjectLegalHold), [
    VERSION,
  ]),
  define('PutObjectLegalHold', 'PUT /BUCKET/KEY?legal-hold', requires('s3:PutObjectLegalHold', putObjectLegalHold), [
    VERSION,
    ...BODY,
  ]),

  // Multipart uploads.
  define('CreateMultipartUpload', 'POST /BUCKET/KEY?uploads', requires('s3:PutObject', createMultipartUpload), [
    ...NEW_OBJECT,
    ...WRITE_CONDITIONS,
    'x-amz-checksum-algorithm',
    'x-amz-checksum-type',
  ]),
  define('UploadPart', 'PUT /BUCKET/KEY?uploadId', requires('s3:PutObject', uploadPart), [
    '?partNumber',
    ...BODY,
    SSE_C,
  ]),
  define(
    'UploadPartCopy',
    'PUT /BUCKET/KEY?uploadId with x-amz-copy-source',
    requires('s3:PutObject', uploadPartCopy),
    ['?partNumber', ...COPY_SOURCE, 'x-amz-copy-source-range', SSE_C],
  ),
  define('CompleteMultipartUpload', 'POST /BUCKET/KEY?uploadId', requires('s3:PutObject', completeMultipartUpload), [
    ...BODY,
    ...WRITE_CONDITIONS,
    SSE_C,
    'x-amz-mp-object-size',
  ]),
  define(
    'AbortMultipartUpload',
    'DELETE /BUCKET/KEY?uploadId',
    requires('s3:AbortMultipartUpload', abortMultipartUpload),
    ['x-amz-if-match-initiated-time'],
  ),
  define('ListParts', 'GET /BUCKET/KEY?uploadId', requires('s3:ListMultipartUploadParts', listParts), [
    '?max-parts',
    '?part-number-marker',
    SSE_C,
  ]),
  define(
    'ListMultipartUploads',
    'GET /BUCKET?uploads',
    requires('s3:ListBucketMultipartUploads', listMultipartUploads),
    [...LISTING, '?key-marker', '?upload-id-marker', '?max-uploads'],
  ),
];

/** Subresources that have S3 operations which this server does not implement. */
const UNIMPLEMENTED_SUBRESOURCES = {
  '/BUCKET': [
    ...['abac', 'accelerate', 'analytics', 'default-storage-class', 'intelligent-tiering', 'inventory', 'logging'],
    ...['metadataAnnotationTable', 'metadataConfiguration', 'metadataInventoryTable', 'metadataJournalTable'],
    ...['metadataTable', 'metrics', 'notification', 'replication', 'requestPayment', 'session', 'website'],
  ],
  '/BUCKET/KEY': ['annotation', 'encryption', 'part', 'renameObject', 'restore', 'select', 'torrent'],
};

const BY_ROUTE = new Map(OPERATIONS.map((operation) => [operation.route, operation]));
const UNIMPLEMENTED = new Set(
  Object.entries(UNIMPLEMENTED_SUBRESOURCES).flatMap(([path, names]) => names.map((name) => `${path}?${name}`)),
);
/** "/BUCKET?acl", "/BUCKET/KEY?tagging" and so on. */
const SUBRESOURCE_PATHS = new Set([
  ...UNIMPLEMENTED,
  ...OPERATIONS.flatMap(({ route }) => /\/\S+\?\S+/.exec(route) ?? []),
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
export function findOperation(method: string, address: Address, { headers, query }: RequestInputs): Operation {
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
    (headers['x-amz-copy-source'] === undefined ? undefined : BY_ROUTE.get(`${route} with x-amz-copy-source`)) ??
    ((query.get('list-type') ?? '1') === '1' ? undefined : BY_ROUTE.get(`${route} with ?list-type`)) ??
    BY_ROUTE.get(route);
  if (operation !== undefined) return operation;
  if (UNIMPLEMENTED.has(target) || (subresources[0] !== undefined && !SUBRESOURCES.has(subresources[0])))
    throw new S3Error('NotImplemented', 'This S3 operation is not implemented.');
  throw new S3Error('MethodNotAllowed', 'The specified method is not allowed against this resource.');
}

function findSubresources(method: string, path: string, query: RequestInputs['query']): readonly string[] {
  // A preflight request repeats the query of the request that it precedes.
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
