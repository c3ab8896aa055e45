/** Headers that an object is stored with, and those that it is answered with. */
import { META_BYTES_MAX } from '../../domain/limits.ts';
import type { Meta } from '../../domain/object-operation.ts';
import type { LiveRecord } from '../../domain/stored-object.ts';
import type { Action } from '../../access/actions.ts';
import type { Permit } from '../../access/decision.ts';
import { isPublicAcl, type Acl } from '../../access/acl.ts';
import {
  attributeOf,
  attributesMeta,
  etagOf,
  modifiedMs,
  sizeOf,
  tagsOf,
  tagsText,
  userMeta,
  type AttributeName,
  type Attributes,
  type Tags,
} from '../../s3/attributes.ts';
import type { Bucket, RetentionMode } from '../../s3/bucket.ts';
import { parseChecksum } from '../../s3/checksums.ts';
import { expiryOf } from '../../s3/lifecycle-rules.ts';
import { hasLegalHold, retentionOf } from '../../s3/object-lock.ts';
import { S3Error } from '../../s3/s3-error.ts';
import { versionIdOf } from '../../s3/versions.ts';
import { httpDate } from '../http/http-date.ts';
import { parseAclHeader } from './acl-document.ts';
import { encryptionHeaders } from './encryption-headers.ts';
import { HEADER_VALUE, type S3Request } from './s3-request.ts';
import { checkTags, parseTagQuery, TAGS_HEADER } from './tag-document.ts';
import { headerOf } from './checksum-headers.ts';

const META_PREFIX = 'x-amz-meta-';
const DEFAULT_TYPE = 'binary/octet-stream';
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

/** Access lists that open an object to nobody else: clients send them without being asked to. */
const HARMLESS_ACLS: readonly (string | null)[] = [null, 'private', 'bucket-owner-full-control'];

/**
 * Whoever was only given the right to write can't open objects to others. And nobody can lock them without that right:
 * an object under COMPLIANCE stays whatever its bucket's owner does. AccessDenied.
 */
export async function checkHeaderRights(request: S3Request, permit: Permit, bucket: Bucket): Promise<void> {
  if (permit.action !== 's3:PutObject') return;
  const has = (prefix: string): boolean => Object.keys(request.headers).some((name) => name.startsWith(prefix));
  const wanted: Action[] = [];
  const isOpened = !HARMLESS_ACLS.includes(request.header('x-amz-acl')) || has('x-amz-grant-');
  if (isOpened && permit.isByGrant) wanted.push('s3:PutObjectAcl');
  if (request.header('x-amz-object-lock-mode') !== null) wanted.push('s3:PutObjectRetention');
  if (request.header('x-amz-object-lock-legal-hold') !== null) wanted.push('s3:PutObjectLegalHold');
  for (const action of wanted) await request.need(action, bucket, permit.key);
}

/** What a PUT, a copy or an upload in parts stores beside the body. Throws an S3Error. */
export function storedHeaders(request: S3Request, bucket: Bucket, tags: Tags | null = null): ObjectHeaders {
  const given = tags ?? parseTagQuery(request.header(TAGS_HEADER) ?? '');
  checkTags(given);
  const attributes: Attributes = {
    ...Object.fromEntries(KEPT.map((name) => [name, request.header(name)])),
    'content-encoding': contentEncoding(request),
    'website-redirect-location': request.header('x-amz-website-redirect-location'),
    'storage-class': storageClass(request),
    tags: tagsText(given),
    owner: objectOwner(request, bucket),
    acl: aclText(objectAcl(request, bucket)),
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
    // What only this service may set.
    if (!field.startsWith('!')) meta.push([field, value]);
  }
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

/** Of a new object. AccessDenied where the bucket allows no public lists, AccessControlListNotSupported. */
export function objectAcl(request: S3Request, { access }: Bucket): Acl | null {
  const { owner, hasAcls, publicAccessBlock } = access;
  const acl = parseAclHeader(request, owner);
  if (acl === null) return null;
  if (!hasAcls) {
    if (request.header('x-amz-acl') === 'bucket-owner-full-control') return null;
    throw new S3Error('AccessControlListNotSupported', 'The bucket does not allow ACLs.');
  }
  if (publicAccessBlock?.blockPublicAcls === true && isPublicAcl(acl))
    throw new S3Error('AccessDenied', 'The bucket allows no public access lists.');
  return acl;
}

/** Whoever writes an object owns it, unless the bucket says that its own owner does. */
function objectOwner(request: S3Request, { owner, ownership }: Bucket): string {
  const isGiven = ownership === 'BucketOwnerPreferred' && request.header('x-amz-acl') === 'bucket-owner-full-control';
  return ownership === 'BucketOwnerEnforced' || isGiven ? owner : request.user;
}

export function aclText(acl: Acl | null): string | null {
  return acl === null ? null : JSON.stringify(acl);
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
    'legal-hold': hold === 'ON' ? 'ON' : null,
  };
}

/** InvalidArgument. */
export function retentionAttributes(mode: string, until: string, nowMs: number): Attributes {
  if (mode !== 'GOVERNANCE' && mode !== 'COMPLIANCE')
    throw new S3Error('InvalidArgument', 'Unknown wormMode directive.');
  const untilMs = Date.parse(until);
  if (!(untilMs > nowMs)) throw new S3Error('InvalidArgument', 'The retain until date must be in the future!');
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
  add('x-amz-tagging-count', tagCount === 0 ? null : String(tagCount));
  add('x-amz-version-id', bucket.versioning === 'off' ? null : versionIdOf(record));
  const retention = retentionOf(record);
  add('x-amz-object-lock-mode', retention?.mode ?? null);
  add('x-amz-object-lock-retain-until-date', retention === null ? null : new Date(retention.untilMs).toISOString());
  add('x-amz-object-lock-legal-hold', hasLegalHold(record) ? 'ON' : null);
  add('x-amz-expiration', expirationText(request, bucket, record));
  return [...headers, ...encryptionHeaders(record)];
}

export function validators(record: LiveRecord): string[] {
  return ['etag', `"${etagOf(record)}"`, 'last-modified', httpDate(modifiedMs(record))];
}

/** Where the client asked for it. */
export function checksumHeaders(request: S3Request, text: string | null): string[] {
  const checksum = parseChecksum(text);
  if (checksum === null || request.header('x-amz-checksum-mode')?.toUpperCase() !== 'ENABLED') return [];
  return [headerOf(checksum.algorithm), checksum.value, 'x-amz-checksum-type', checksum.type];
}

export function expirationText(request: S3Request, bucket: Bucket, record: LiveRecord): string | null {
  const { store, key } = request;
  const object = { key, size: sizeOf(record), tags: tagsOf(record), modifiedMs: modifiedMs(record) };
  const expiry = expiryOf(bucket.lifecycle, object, store.lifecycle.dayMs);
  return expiry === null
    ? null
    : `expiry-date="${httpDate(expiry.atMs)}", rule-id="${encodeURIComponent(expiry.rule)}"`;
}

/** Only where the bucket keeps versions. */
export function versionHeader(versionId: string | null | undefined): string[] {
  return versionId === null || versionId === undefined ? [] : ['x-amz-version-id', versionId];
}
