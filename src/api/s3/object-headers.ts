/** Converts request headers to stored object metadata, and stored metadata to response headers. */
import { MAX_META_BYTES } from '../../common/domain/limits.ts';
import type { Meta } from '../../common/domain/registers/object-operation.ts';
import type { Action } from '../../iam/access/actions.ts';
import type { Authorization } from '../../iam/access/decision.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import { getCopyState } from '../../model/buckets/copy-state.ts';
import type { FoundMetadata } from '../../model/objects/object-reader.ts';
import { findExpiration, findUploadAbort, type LifecycleUpload } from '../../model/buckets/lifecycle-rules.ts';
import type {
  ObjectDraft,
  ObjectMetadata,
  ObjectProtection,
  ObjectVersion,
  Retention,
  StoredHeaderName,
  Tags,
} from '../../model/records/object-version.ts';
import { findMetadataProblem, measureUserMetadata } from '../../model/records/object-limits.ts';
import { NULL_VERSION_ID } from '../../model/records/seq.ts';
import { HEADER_VALUE } from '../http/request/header-values.ts';
import { formatHttpDate } from '../http/request/http-date.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import { authorizeNewObject, isAllowedOnVersion } from './authorization.ts';
import { parseIsoDate } from './dates.ts';
import { buildEncryptionHeaders } from './encryption-headers.ts';
import type { S3Request } from './s3-request.ts';
import { checkTags, parseTagQuery, TAGS_HEADER } from './tag-document.ts';

const META_PREFIX = 'x-amz-meta-';
const DEFAULT_TYPE = 'binary/octet-stream';
/** An HTTP date has a four-digit year. */
const HTTP_DATE_END_MS = Date.UTC(10_000, 0);
const VERBATIM_HEADERS = ['cache-control', 'content-disposition', 'content-language', 'expires'] as const;
/** The storage class is recorded and reported but does not affect how an object is stored. */
const STORAGE_CLASSES: readonly string[] = [
  'STANDARD',
  'REDUCED_REDUNDANCY',
  'STANDARD_IA',
  'ONEZONE_IA',
  'INTELLIGENT_TIERING',
  'GLACIER',
  'GLACIER_IR',
  'DEEP_ARCHIVE',
  'EXPRESS_ONEZONE',
];

export type ObjectHeaderSource = Pick<S3Request, 'header' | 'headers'>;
export type ObjectHeaders = Pick<ObjectDraft, 'metadata' | 'protection'>;

/**
 * Validates and authorizes the metadata of a new object.
 *
 * @param tags - For CopyObject, the tags of the destination object.
 * @throws S3Error
 */
export async function parseObjectHeaders(
  request: S3Request,
  authz: Authorization,
  bucket: Bucket,
  tags: Tags | null = null,
): Promise<ObjectHeaders> {
  const objectTags = tags ?? parseTagQuery(request.header(TAGS_HEADER) ?? '');
  checkTags(objectTags);
  const headers = parseStoredHeaders(request);
  const access = await authorizeNewObject(request, authz, bucket, tags);
  const isImport = authz.action === 's3:ImportObject';
  const lock = parseLockHeaders(request, bucket, isImport);
  const protection = { ...access, tags: objectTags, ...lock, ...(isImport && { origin: 'imported' as const }) };
  const contentType = request.header('content-type') ?? DEFAULT_TYPE;
  return { metadata: { contentType, user: parseUserMetadata(request), headers }, protection };
}

/** Validates what a new object's headers say apart from its ACL and lock. Does no I/O. @throws S3Error */
export function parseMetadataAndTags(request: ObjectHeaderSource): { metadata: ObjectMetadata; tags: Tags } {
  const tags = parseTagQuery(request.header(TAGS_HEADER) ?? '');
  checkTags(tags);
  const contentType = request.header('content-type') ?? DEFAULT_TYPE;
  return { metadata: { contentType, user: parseUserMetadata(request), headers: parseStoredHeaders(request) }, tags };
}

function parseStoredHeaders(request: ObjectHeaderSource): ObjectMetadata['headers'] {
  const headers: { [Name in StoredHeaderName]?: string } = {};
  const add = (name: StoredHeaderName, value: string | null): void => {
    if (value !== null) headers[name] = value;
  };
  for (const name of VERBATIM_HEADERS) add(name, request.header(name));
  add('content-encoding', parseContentEncoding(request));
  add('website-redirect-location', request.header('x-amz-website-redirect-location'));
  add('storage-class', parseStorageClass(request));
  return headers;
}

/** @throws S3Error MetadataTooLarge. */
function parseUserMetadata({ headers }: ObjectHeaderSource): Meta {
  const meta: [string, string][] = [];
  for (const name in headers)
    if (name.startsWith(META_PREFIX)) meta.push([name.slice(META_PREFIX.length), String(headers[name])]);
  const problem = findMetadataProblem(meta);
  if (problem !== null)
    throw new S3Error('MetadataTooLarge', problem, {
      details: { Size: String(measureUserMetadata(meta)), MaxSizeAllowed: String(MAX_META_BYTES) },
    });
  return meta;
}

/** Strips "aws-chunked", which describes the request framing and not the stored object. */
function parseContentEncoding(request: ObjectHeaderSource): string | null {
  const text = request.header('content-encoding');
  if (text === null) return null;
  const codings = text
    .split(',')
    .map((coding) => coding.trim())
    .filter((coding) => coding !== '' && coding.toLowerCase() !== 'aws-chunked');
  return codings.length === 0 ? null : codings.join(', ');
}

function parseStorageClass(request: ObjectHeaderSource): string | null {
  const requested = request.header('x-amz-storage-class');
  if (requested === null || requested === 'STANDARD') return null;
  if (!STORAGE_CLASSES.includes(requested))
    throw new S3Error('InvalidStorageClass', 'The storage class you specified is not valid.');
  return requested;
}

/**
 * @param isImport - The retention may have expired already.
 * @throws S3Error InvalidRequest or InvalidArgument.
 */
export function parseLockHeaders(
  request: S3Request,
  bucket: Bucket,
  isImport: boolean,
): Pick<ObjectProtection, 'retention' | 'legalHold'> {
  const mode = request.header('x-amz-object-lock-mode');
  const retainUntil = request.header('x-amz-object-lock-retain-until-date');
  const legalHold = request.header('x-amz-object-lock-legal-hold');
  if (mode === null && retainUntil === null && legalHold === null) return { retention: null, legalHold: null };
  if (bucket.objectLock === null) throw new S3Error('InvalidRequest', 'Bucket is missing Object Lock Configuration');
  if ((mode === null) !== (retainUntil === null))
    throw new S3Error(
      'InvalidArgument',
      'x-amz-object-lock-retain-until-date and x-amz-object-lock-mode must both be supplied.',
    );
  if (legalHold !== null && legalHold !== 'ON' && legalHold !== 'OFF')
    throw new S3Error('InvalidArgument', 'Legal Hold must be either of "ON" or "OFF"');
  const earliestMs = isImport ? 0 : request.store.clusterTime.getEstimate();
  const retention = mode === null ? null : parseRetention(mode, retainUntil ?? '', earliestMs);
  return { retention, legalHold };
}

/** @throws S3Error InvalidArgument if the mode or date is invalid. */
export function parseRetention(mode: string, retainUntil: string, nowMs: number): Retention {
  if (mode !== 'GOVERNANCE' && mode !== 'COMPLIANCE')
    throw new S3Error('InvalidArgument', 'Unknown wormMode directive.');
  const untilMs = parseIsoDate(retainUntil);
  if (untilMs === null) throw new S3Error('InvalidArgument', 'The retain until date must be in ISO 8601 format.');
  if (untilMs <= nowMs) throw new S3Error('InvalidArgument', 'The retain until date must be in the future!');
  return { mode, untilMs };
}

const PENDING_STATES = new Set(['queued', 'unverified', 'unavailable']);

/** The stored headers that the query parameter "response-NAME" overrides. */
const OVERRIDABLE_HEADERS = (
  ['content-type', 'cache-control', 'content-disposition', 'content-encoding', 'content-language', 'expires'] as const
).map((name) => [name, `response-${name}`] as const);

/** Returns the response headers of GetObject and HeadObject, except Content-Length and the checksum. */
export function buildObjectResponseHeaders(request: S3Request, bucket: Bucket, version: ObjectVersion): string[] {
  const { content, metadata, modifiedMs } = version;
  const headers = ['etag', `"${content.etag}"`, 'last-modified', formatHttpDate(modifiedMs), 'accept-ranges', 'bytes'];
  addMetadataHeaders(headers, request, metadata);
  addProtectionHeaders(headers, request, bucket, version);
  headers.push(...buildVersionHeader(bucket, version.id));
  // Expiration rules apply to the current version only.
  if (!request.query.has('versionId')) headers.push(...buildExpirationHeader(request, bucket, version));
  headers.push(...buildEncryptionHeaders(request, content.encryption));
  return headers;
}

function addMetadataHeaders(
  headers: string[],
  { query, service }: S3Request,
  { contentType, user, headers: stored }: ObjectMetadata,
): void {
  for (const [name, parameter] of OVERRIDABLE_HEADERS) {
    const text = query.size === 0 ? undefined : query.get(parameter);
    const requested =
      text && service.store.getS3Defaults().sendsUtf8Overrides ? Buffer.from(text).toString('latin1') : text;
    if (requested !== undefined && !HEADER_VALUE.test(requested))
      throw new S3Error('InvalidArgument', 'Header value cannot be represented using ISO-8859-1.', {
        details: { ArgumentName: parameter, ArgumentValue: text ?? '' },
      });
    const value = requested ?? (name === 'content-type' ? contentType : stored[name]) ?? '';
    if (value !== '') headers.push(name, value);
  }
  for (const [name, value] of user) headers.push(META_PREFIX + name, value);
  for (const name of ['website-redirect-location', 'storage-class'] as const)
    if (stored[name] !== undefined) headers.push(`x-amz-${name}`, stored[name]);
}

/** Reports the tag count and the Object Lock settings to a client that may read them. */
function addProtectionHeaders(headers: string[], request: S3Request, bucket: Bucket, version: ObjectVersion): void {
  const { tags, retention, legalHold } = version.protection;
  const isAllowed = (action: Action): boolean => isAllowedOnVersion(request, bucket, version, action);
  if (tags.length > 0 && isAllowed('s3:GetObjectTagging')) headers.push('x-amz-tagging-count', String(tags.length));
  if (retention !== null && isAllowed('s3:GetObjectRetention')) {
    headers.push('x-amz-object-lock-mode', retention.mode);
    headers.push('x-amz-object-lock-retain-until-date', new Date(retention.untilMs).toISOString());
  }
  if (legalHold !== null && isAllowed('s3:GetObjectLegalHold')) headers.push('x-amz-object-lock-legal-hold', legalHold);
}

/** The headers that a cache updates from a 304 response. Source: [RFC 9110] "304 Not Modified". */
export function buildNotModifiedHeaders(request: S3Request, bucket: Bucket, version: ObjectVersion): string[] {
  const headers = buildObjectResponseHeaders(request, bucket, version);
  return headers.filter((_, i) =>
    /^(?:etag|last-modified|cache-control|expires|x-amz-version-id)$/.test(headers[i - (i % 2)] ?? ''),
  );
}

/** Returns the version ID, expiration and encryption headers for a version that the request created. */
export function buildNewVersionHeaders(request: S3Request, bucket: Bucket, version: ObjectVersion): string[] {
  return [
    ...(version.id === NULL_VERSION_ID ? [] : ['x-amz-version-id', version.id]),
    ...buildExpirationHeader(request, bucket, version),
    ...buildEncryptionHeaders(request, version.content.encryption),
  ];
}

/** Returns the x-amz-expiration header if a lifecycle rule will expire the object. */
function buildExpirationHeader({ store, key }: S3Request, { lifecycle }: Bucket, version: ObjectVersion): string[] {
  if (lifecycle.length === 0) return [];
  const { content, protection, modifiedMs } = version;
  const expiry = findExpiration(
    lifecycle,
    { key, size: content.size, tags: protection.tags, modifiedMs },
    store.jobs.dayMs,
  );
  if (expiry === null || expiry.atMs >= HTTP_DATE_END_MS) return [];
  const rule = encodeURIComponent(expiry.rule.toWellFormed());
  return ['x-amz-expiration', `expiry-date="${formatHttpDate(expiry.atMs)}", rule-id="${rule}"`];
}

/**
 * Returns the x-amz-replication-status header if a rule replicates the version. No rule replicates a noncurrent one.
 * Source: [S3] "Getting replication status information".
 */
export function buildReplicationHeader({ store, key }: S3Request, bucket: Bucket, found: FoundMetadata): string[] {
  const state = found.copyFacts ? getCopyState(bucket, key, found.version, found.copyFacts) : null;
  if (state === null) return [];
  // The records of a restored bucket describe the destination as it was before the restore.
  const isPending = PENDING_STATES.has(state) || store.buckets.isReplicationHeld(bucket);
  return ['x-amz-replication-status', isPending ? 'PENDING' : state === 'copied' ? 'COMPLETED' : 'FAILED'];
}

/** Returns the x-amz-abort-* headers if a lifecycle rule will abort the multipart upload. */
export function buildAbortHeaders({ store }: S3Request, { lifecycle }: Bucket, upload: LifecycleUpload): string[] {
  const abort = findUploadAbort(lifecycle, upload, store.jobs.dayMs);
  if (abort === null || abort.atMs >= HTTP_DATE_END_MS) return [];
  return [
    'x-amz-abort-date',
    formatHttpDate(abort.atMs),
    'x-amz-abort-rule-id',
    encodeURIComponent(abort.rule.toWellFormed()),
  ];
}

/** Reports the ID of an existing version, unless the bucket has never been versioned. */
export function buildVersionHeader({ versioning }: Bucket, id: string, name = 'x-amz-version-id'): string[] {
  return versioning === 'off' && id === NULL_VERSION_ID ? [] : [name, id];
}
