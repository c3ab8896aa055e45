/** Headers that an object is stored with, and those that it is answered with. */
import { META_BYTES_MAX, META_ENTRIES_MAX } from '../../common/domain/limits.ts';
import type { Meta } from '../../common/domain/object-operation.ts';
import type { LiveRecord } from '../../common/domain/stored-object.ts';
import type { Action } from '../../model/access/actions.ts';
import type { Permit } from '../../model/access/decision.ts';
import {
  attributeOf,
  attributesMeta,
  etagOf,
  isAttributeName,
  modifiedMs,
  sizeOf,
  tagsOf,
  tagsText,
  userMeta,
  type AttributeName,
  type Attributes,
  type Tags,
} from '../../model/objects/attributes.ts';
import type { Bucket, RetentionMode } from '../../model/objects/bucket.ts';
import { parseChecksum } from '../../model/objects/checksums.ts';
import { expiryOf, findUploadAbort, type LifecycleUpload } from '../../model/objects/lifecycle-rules.ts';
import { retentionOf } from '../../model/objects/object-lock.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import { versionIdOf } from '../../model/objects/versions.ts';
import { httpDate } from '../http/http-date.ts';
import { authorizeNewObject, mayAlso } from './authorization.ts';
import { parseIsoDate } from './dates.ts';
import { encryptionHeaders } from './encryption-headers.ts';
import { HEADER_VALUE } from '../http/header-values.ts';
import { invalidArgument, type S3Request } from './s3-request.ts';
import { checkTags, parseTagQuery, TAGS_HEADER } from './tag-document.ts';
import { headerOf } from './checksum-headers.ts';

const META_PREFIX = 'x-amz-meta-';
const DEFAULT_TYPE = 'binary/octet-stream';
/** An HTTP date has a four-digit year. */
const HTTP_DATE_END_MS = Date.UTC(10_000, 0);
const KEPT = ['cache-control', 'content-disposition', 'content-language', 'expires'] as const;
/** Classes are taken and shown; all objects are kept in the same way. */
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
 * @param tags - For CopyObject, the tags that the copy gets.
 * @throws S3Error
 */
export async function storedHeaders(
  request: S3Request,
  permit: Permit,
  bucket: Bucket,
  tags: Tags | null = null,
): Promise<ObjectHeaders> {
  const given = tags ?? parseTagQuery(request.header(TAGS_HEADER) ?? '');
  checkTags(given);
  const attributes: Attributes = {
    ...Object.fromEntries(KEPT.map((name) => [name, request.header(name)])),
    'content-encoding': contentEncoding(request),
    'website-redirect-location': request.header('x-amz-website-redirect-location'),
    'storage-class': storageClass(request),
    tags: tagsText(given),
    ...(await authorizeNewObject(request, permit, bucket, tags)),
    ...lockAttributes(request, bucket),
  };
  return {
    contentType: request.header('content-type') ?? DEFAULT_TYPE,
    meta: [...metaHeaders(request), ...attributesMeta(attributes)],
  };
}

/** The client's own metadata. MetadataTooLarge. */
function metaHeaders({ headers }: S3Request): Meta {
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
  if (meta.length > META_ENTRIES_MAX)
    throw new S3Error('MetadataTooLarge', `An object can have at most ${META_ENTRIES_MAX} metadata entries.`);
  if (byteCount > META_BYTES_MAX)
    throw new S3Error('MetadataTooLarge', 'Your metadata headers exceed the maximum allowed metadata size.', {
      details: { Size: String(byteCount), MaxSizeAllowed: String(META_BYTES_MAX) },
    });
  return meta;
}

/** "aws-chunked" is how the body travels, not how it is kept. */
function contentEncoding(request: S3Request): string | null {
  const codings = (request.header('content-encoding') ?? '')
    .split(',')
    .map((coding) => coding.trim())
    .filter((coding) => coding !== '' && coding.toLowerCase() !== 'aws-chunked');
  return codings.length === 0 ? null : codings.join(', ');
}

export function storageClass(request: S3Request): string | null {
  const wanted = request.header('x-amz-storage-class');
  if (wanted === null || wanted === 'STANDARD') return null;
  if (!STORAGE_CLASSES.includes(wanted))
    throw new S3Error('InvalidStorageClass', 'The storage class you specified is not valid.');
  return wanted;
}

/** Retention and legal hold, where the client gives them. InvalidRequest, InvalidArgument. */
function lockAttributes(request: S3Request, bucket: Bucket): Attributes {
  const mode = request.header('x-amz-object-lock-mode');
  const until = request.header('x-amz-object-lock-retain-until-date');
  const hold = request.header('x-amz-object-lock-legal-hold');
  if (mode === null && until === null && hold === null) return {};
  if (bucket.objectLock === null) throw new S3Error('InvalidRequest', 'Bucket is missing Object Lock Configuration');
  if ((mode === null) !== (until === null))
    throw new S3Error(
      'InvalidArgument',
      'x-amz-object-lock-retain-until-date and x-amz-object-lock-mode belong together.',
    );
  if (hold !== null && hold !== 'ON' && hold !== 'OFF')
    throw new S3Error('InvalidArgument', 'Legal Hold must be either of "ON" or "OFF"');
  return {
    ...(mode === null || until === null ? {} : retentionAttributes(mode, until, request.exchange.wallNow())),
    'legal-hold': hold,
  };
}

/** InvalidArgument. */
export function retentionAttributes(mode: string, until: string, nowMs: number): Attributes {
  if (mode !== 'GOVERNANCE' && mode !== 'COMPLIANCE')
    throw new S3Error('InvalidArgument', 'Unknown wormMode directive.');
  const untilMs = parseIsoDate(until);
  if (untilMs === null) throw new S3Error('InvalidArgument', 'The retain until date must be in ISO 8601 format.');
  if (untilMs <= nowMs) throw new S3Error('InvalidArgument', 'The retain until date must be in the future!');
  return { 'retention-mode': mode satisfies RetentionMode, 'retain-until': String(untilMs) };
}

/** Parameters that take the place of stored headers, and the attributes of those. */
const OVERRIDES: readonly (readonly [parameter: string, header: string, attribute: AttributeName | null])[] = [
  ['response-content-type', 'content-type', null],
  ['response-cache-control', 'cache-control', 'cache-control'],
  ['response-content-disposition', 'content-disposition', 'content-disposition'],
  ['response-content-encoding', 'content-encoding', 'content-encoding'],
  ['response-content-language', 'content-language', 'content-language'],
  ['response-expires', 'expires', 'expires'],
];

/** Of a GET or HEAD, without the length. */
export function answeredHeaders(request: S3Request, bucket: Bucket, record: LiveRecord): string[] {
  const headers = validators(record);
  for (const [parameter, header, attribute] of OVERRIDES) {
    const stored = attribute === null ? record.contentType : attributeOf(record, attribute);
    const wanted = request.query.get(parameter);
    if (wanted !== undefined && !HEADER_VALUE.test(wanted))
      throw new S3Error('InvalidArgument', 'Header value cannot be represented using ISO-8859-1.', {
        details: { ArgumentName: parameter, ArgumentValue: wanted },
      });
    const value = wanted ?? stored;
    if (value !== null && value !== '') headers.push(header, value);
  }
  headers.push('accept-ranges', 'bytes');
  for (const [name, value] of userMeta(record)) headers.push(META_PREFIX + name, value);
  const add = (name: string, value: string | null): void => {
    if (value !== null) headers.push(name, value);
  };
  add('x-amz-website-redirect-location', attributeOf(record, 'website-redirect-location'));
  add('x-amz-storage-class', attributeOf(record, 'storage-class'));
  const tagCount = tagsOf(record).length;
  const may = (action: Action): boolean => mayAlso(request, bucket, record, action);
  if (tagCount > 0 && may('s3:GetObjectTagging')) add('x-amz-tagging-count', String(tagCount));
  add('x-amz-version-id', bucket.versioning === 'off' ? null : versionIdOf(record));
  const retention = retentionOf(record);
  if (retention !== null && may('s3:GetObjectRetention')) {
    add('x-amz-object-lock-mode', retention.mode);
    add('x-amz-object-lock-retain-until-date', new Date(retention.untilMs).toISOString());
  }
  const legalHold = attributeOf(record, 'legal-hold');
  if (legalHold !== null && may('s3:GetObjectLegalHold')) add('x-amz-object-lock-legal-hold', legalHold);
  // Expiration rules apply to the current version only.
  if (!request.query.has('versionId'))
    headers.push(...expirationHeader(request, bucket, record, sizeOf(record), modifiedMs(record)));
  return [...headers, ...encryptionHeaders(record)];
}

/** The headers that a cache updates from a 304 response. Source: [RFC 9110] "304 Not Modified". */
export function notModifiedHeaders(request: S3Request, bucket: Bucket, record: LiveRecord): string[] {
  const headers = answeredHeaders(request, bucket, record);
  return headers.filter((_, i) =>
    /^(?:etag|last-modified|cache-control|expires|x-amz-version-id)$/.test(headers[i - (i % 2)] ?? ''),
  );
}

function validators(record: LiveRecord): string[] {
  return ['etag', `"${etagOf(record)}"`, 'last-modified', httpDate(modifiedMs(record))];
}

/** Where the client asked for it. */
export function checksumHeaders(request: S3Request, text: string | null): string[] {
  const checksum = parseChecksum(text);
  if (checksum === null || request.header('x-amz-checksum-mode')?.toUpperCase() !== 'ENABLED') return [];
  return [headerOf(checksum.algorithm), checksum.value, 'x-amz-checksum-type', checksum.type];
}

/**
 * Returns the x-amz-expiration header if a lifecycle rule will expire the object.
 *
 * @param size - Bytes.
 * @param writtenMs - Milliseconds since 1970. Defaults to now, for an object that this request wrote.
 */
export function expirationHeader(
  { store, key, exchange }: S3Request,
  { lifecycle }: Bucket,
  object: Pick<LiveRecord, 'meta'>,
  size: number,
  writtenMs: number = exchange.wallNow(),
): string[] {
  if (lifecycle.length === 0) return [];
  const expiry = expiryOf(lifecycle, { key, size, tags: tagsOf(object), modifiedMs: writtenMs }, store.lifecycle.dayMs);
  if (expiry === null || expiry.atMs >= HTTP_DATE_END_MS) return [];
  const rule = encodeURIComponent(expiry.rule.toWellFormed());
  return ['x-amz-expiration', `expiry-date="${httpDate(expiry.atMs)}", rule-id="${rule}"`];
}

/** Returns the x-amz-abort-* headers if a lifecycle rule will abort the multipart upload. */
export function abortHeaders({ store }: S3Request, { lifecycle }: Bucket, upload: LifecycleUpload): string[] {
  const abort = findUploadAbort(lifecycle, upload, store.lifecycle.dayMs);
  if (abort === null || abort.atMs >= HTTP_DATE_END_MS) return [];
  return [
    'x-amz-abort-date',
    httpDate(abort.atMs),
    'x-amz-abort-rule-id',
    encodeURIComponent(abort.rule.toWellFormed()),
  ];
}

/** Only where the bucket keeps versions. */
export function versionHeader(versionId: string | null | undefined): string[] {
  return versionId === null || versionId === undefined ? [] : ['x-amz-version-id', versionId];
}
