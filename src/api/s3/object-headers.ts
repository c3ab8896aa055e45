/** Converts request headers to stored object metadata, and stored metadata to response headers. */
import { MAX_META_BYTES, MAX_META_ENTRIES } from '../../common/domain/limits.ts';
import type { Meta } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import type { Action } from '../../model/access/actions.ts';
import type { Authorization } from '../../model/access/decision.ts';
import {
  getAttribute,
  encodeAttributes,
  getEtag,
  isAttributeName,
  getLastModifiedMs,
  getObjectSize,
  getTags,
  encodeTags,
  getUserMetadata,
  type AttributeName,
  type Attributes,
  type Tags,
} from '../../model/objects/attributes.ts';
import type { Bucket, RetentionMode } from '../../model/objects/bucket.ts';
import { parseChecksum } from '../../model/objects/checksums.ts';
import { findExpiration, findUploadAbort, type LifecycleUpload } from '../../model/objects/lifecycle-rules.ts';
import { getRetention } from '../../model/objects/object-lock.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import { getVersionId } from '../../model/objects/versions.ts';
import { HEADER_VALUE } from '../http/header-values.ts';
import { formatHttpDate } from '../http/http-date.ts';
import { authorizeNewObject, isAllowedOnRecord } from './authorization.ts';
import { toChecksumHeaderName } from './checksum-headers.ts';
import { parseIsoDate } from './dates.ts';
import { buildEncryptionHeaders } from './encryption-headers.ts';
import { invalidArgument, type S3Request } from './s3-request.ts';
import { checkTags, parseTagQuery, TAGS_HEADER } from './tag-document.ts';

const META_PREFIX = 'x-amz-meta-';
const DEFAULT_TYPE = 'binary/octet-stream';
/** An HTTP date has a four-digit year. */
const HTTP_DATE_END_MS = Date.UTC(10_000, 0);
const STORED_HEADERS = ['cache-control', 'content-disposition', 'content-language', 'expires'] as const;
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

export interface ObjectHeaders {
  readonly contentType: string;
  readonly meta: Meta;
}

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
  const attributes: Attributes = {
    ...Object.fromEntries(STORED_HEADERS.map((name) => [name, request.header(name)])),
    'content-encoding': parseContentEncoding(request),
    'website-redirect-location': request.header('x-amz-website-redirect-location'),
    'storage-class': parseStorageClass(request),
    tags: encodeTags(objectTags),
    ...(await authorizeNewObject(request, authz, bucket, tags)),
    ...parseLockHeaders(request, bucket),
  };
  return {
    contentType: request.header('content-type') ?? DEFAULT_TYPE,
    meta: [...parseUserMetadata(request), ...encodeAttributes(attributes)],
  };
}

/** @throws S3Error MetadataTooLarge or InvalidArgument. */
function parseUserMetadata({ headers }: S3Request): Meta {
  const meta: [string, string][] = [];
  let byteCount = 0;
  for (const name in headers) {
    if (!name.startsWith(META_PREFIX)) continue;
    const field = name.slice(META_PREFIX.length);
    const value = String(headers[name]);
    byteCount += field.length + value.length;
    if (isAttributeName(field)) throw invalidArgument(name, value, 'A metadata name cannot start with "!".');
    meta.push([field, value]);
  }
  if (meta.length > MAX_META_ENTRIES)
    throw new S3Error('MetadataTooLarge', `An object can have at most ${MAX_META_ENTRIES} metadata entries.`);
  if (byteCount > MAX_META_BYTES)
    throw new S3Error('MetadataTooLarge', 'Your metadata headers exceed the maximum allowed metadata size.', {
      details: { Size: String(byteCount), MaxSizeAllowed: String(MAX_META_BYTES) },
    });
  return meta;
}

/** Strips "aws-chunked", which describes the request framing and not the stored object. */
function parseContentEncoding(request: S3Request): string | null {
  const codings = (request.header('content-encoding') ?? '')
    .split(',')
    .map((coding) => coding.trim())
    .filter((coding) => coding !== '' && coding.toLowerCase() !== 'aws-chunked');
  return codings.length === 0 ? null : codings.join(', ');
}

export function parseStorageClass(request: S3Request): string | null {
  const requested = request.header('x-amz-storage-class');
  if (requested === null || requested === 'STANDARD') return null;
  if (!STORAGE_CLASSES.includes(requested))
    throw new S3Error('InvalidStorageClass', 'The storage class you specified is not valid.');
  return requested;
}

/** @throws S3Error InvalidRequest or InvalidArgument. */
function parseLockHeaders(request: S3Request, bucket: Bucket): Attributes {
  const mode = request.header('x-amz-object-lock-mode');
  const retainUntil = request.header('x-amz-object-lock-retain-until-date');
  const legalHold = request.header('x-amz-object-lock-legal-hold');
  if (mode === null && retainUntil === null && legalHold === null) return {};
  if (bucket.objectLock === null) throw new S3Error('InvalidRequest', 'Bucket is missing Object Lock Configuration');
  if ((mode === null) !== (retainUntil === null))
    throw new S3Error(
      'InvalidArgument',
      'x-amz-object-lock-retain-until-date and x-amz-object-lock-mode must both be supplied.',
    );
  if (legalHold !== null && legalHold !== 'ON' && legalHold !== 'OFF')
    throw new S3Error('InvalidArgument', 'Legal Hold must be either of "ON" or "OFF"');
  return {
    ...(mode === null || retainUntil === null
      ? {}
      : toRetentionAttributes(mode, retainUntil, request.exchange.wallNow())),
    'legal-hold': legalHold,
  };
}

/** @throws S3Error InvalidArgument if the mode or date is invalid. */
export function toRetentionAttributes(mode: string, retainUntil: string, nowMs: number): Attributes {
  if (mode !== 'GOVERNANCE' && mode !== 'COMPLIANCE')
    throw new S3Error('InvalidArgument', 'Unknown wormMode directive.');
  const untilMs = parseIsoDate(retainUntil);
  if (untilMs === null) throw new S3Error('InvalidArgument', 'The retain until date must be in ISO 8601 format.');
  if (untilMs <= nowMs) throw new S3Error('InvalidArgument', 'The retain until date must be in the future!');
  return { 'retention-mode': mode satisfies RetentionMode, 'retain-until': String(untilMs) };
}

/** Query parameters that override a stored header in the response. */
const RESPONSE_HEADER_OVERRIDES: readonly (readonly [
  parameter: string,
  header: string,
  attribute: AttributeName | null,
])[] = [
  ['response-content-type', 'content-type', null],
  ['response-cache-control', 'cache-control', 'cache-control'],
  ['response-content-disposition', 'content-disposition', 'content-disposition'],
  ['response-content-encoding', 'content-encoding', 'content-encoding'],
  ['response-content-language', 'content-language', 'content-language'],
  ['response-expires', 'expires', 'expires'],
];

/** Returns the response headers of GetObject and HeadObject, except Content-Length. */
export function buildObjectResponseHeaders(request: S3Request, bucket: Bucket, record: LiveRecord): string[] {
  const headers = buildValidatorHeaders(record);
  for (const [parameter, header, attribute] of RESPONSE_HEADER_OVERRIDES) {
    const stored = attribute === null ? record.contentType : getAttribute(record, attribute);
    const requested = request.query.get(parameter);
    if (requested !== undefined && !HEADER_VALUE.test(requested))
      throw new S3Error('InvalidArgument', 'Header value cannot be represented using ISO-8859-1.', {
        details: { ArgumentName: parameter, ArgumentValue: requested },
      });
    const value = requested ?? stored;
    if (value !== null && value !== '') headers.push(header, value);
  }
  headers.push('accept-ranges', 'bytes');
  for (const [name, value] of getUserMetadata(record)) headers.push(META_PREFIX + name, value);
  const addHeader = (name: string, value: string | null): void => {
    if (value !== null) headers.push(name, value);
  };
  addHeader('x-amz-website-redirect-location', getAttribute(record, 'website-redirect-location'));
  addHeader('x-amz-storage-class', getAttribute(record, 'storage-class'));
  const tagCount = getTags(record).length;
  const isAllowed = (action: Action): boolean => isAllowedOnRecord(request, bucket, record, action);
  if (tagCount > 0 && isAllowed('s3:GetObjectTagging')) addHeader('x-amz-tagging-count', String(tagCount));
  addHeader('x-amz-version-id', bucket.versioning === 'off' ? null : getVersionId(record));
  const retention = getRetention(record);
  if (retention !== null && isAllowed('s3:GetObjectRetention')) {
    addHeader('x-amz-object-lock-mode', retention.mode);
    addHeader('x-amz-object-lock-retain-until-date', new Date(retention.untilMs).toISOString());
  }
  const legalHold = getAttribute(record, 'legal-hold');
  if (legalHold !== null && isAllowed('s3:GetObjectLegalHold')) addHeader('x-amz-object-lock-legal-hold', legalHold);
  // Expiration rules apply to the current version only.
  if (!request.query.has('versionId'))
    headers.push(...buildExpirationHeader(request, bucket, record, getObjectSize(record), getLastModifiedMs(record)));
  return [...headers, ...buildEncryptionHeaders(record)];
}

/** The headers that a cache updates from a 304 response. Source: [RFC 9110] "304 Not Modified". */
export function buildNotModifiedHeaders(request: S3Request, bucket: Bucket, record: LiveRecord): string[] {
  const headers = buildObjectResponseHeaders(request, bucket, record);
  return headers.filter((_, i) =>
    /^(?:etag|last-modified|cache-control|expires|x-amz-version-id)$/.test(headers[i - (i % 2)] ?? ''),
  );
}

function buildValidatorHeaders(record: LiveRecord): string[] {
  return ['etag', `"${getEtag(record)}"`, 'last-modified', formatHttpDate(getLastModifiedMs(record))];
}

/** Returns the checksum headers if the request has x-amz-checksum-mode: ENABLED. */
export function buildChecksumHeaders(request: S3Request, text: string | null): string[] {
  const checksum = parseChecksum(text);
  if (checksum === null || request.header('x-amz-checksum-mode')?.toUpperCase() !== 'ENABLED') return [];
  return [toChecksumHeaderName(checksum.algorithm), checksum.value, 'x-amz-checksum-type', checksum.type];
}

/**
 * Returns the x-amz-expiration header if a lifecycle rule will expire the object.
 *
 * @param size - Bytes.
 * @param writtenMs - Milliseconds since 1970. Defaults to now, for an object that this request wrote.
 */
export function buildExpirationHeader(
  { store, key, exchange }: S3Request,
  { lifecycle }: Bucket,
  object: Pick<LiveRecord, 'meta'>,
  size: number,
  writtenMs: number = exchange.wallNow(),
): string[] {
  if (lifecycle.length === 0) return [];
  const expiry = findExpiration(
    lifecycle,
    { key, size, tags: getTags(object), modifiedMs: writtenMs },
    store.lifecycle.dayMs,
  );
  if (expiry === null || expiry.atMs >= HTTP_DATE_END_MS) return [];
  const rule = encodeURIComponent(expiry.rule.toWellFormed());
  return ['x-amz-expiration', `expiry-date="${formatHttpDate(expiry.atMs)}", rule-id="${rule}"`];
}

/** Returns the x-amz-abort-* headers if a lifecycle rule will abort the multipart upload. */
export function buildAbortHeaders({ store }: S3Request, { lifecycle }: Bucket, upload: LifecycleUpload): string[] {
  const abort = findUploadAbort(lifecycle, upload, store.lifecycle.dayMs);
  if (abort === null || abort.atMs >= HTTP_DATE_END_MS) return [];
  return [
    'x-amz-abort-date',
    formatHttpDate(abort.atMs),
    'x-amz-abort-rule-id',
    encodeURIComponent(abort.rule.toWellFormed()),
  ];
}

export function buildVersionHeader(versionId: string | null | undefined): string[] {
  return versionId === null || versionId === undefined ? [] : ['x-amz-version-id', versionId];
}
