/** What the copy of an object looks like at the target, and how to recognize it. Pure. */
import { isUtf8 } from 'node:buffer';
import { hash } from 'node:crypto';
import { getBallotWallMs, parseBallot } from '../../common/domain/registers/ballot.ts';
import { MAX_HLC_SKEW_MS } from '../../common/domain/limits.ts';
import { hasDotSegment } from '../../common/domain/http/url-path.ts';
import type { HttpResponse } from '../../common/ports/http-client.ts';
import { SSE_HEADER, type Fields } from '../../common/s3-client/s3-client.ts';
import { encodeComponent, isSignableHeader } from '../../common/s3-client/signing.ts';
import { wasRestored, type Bucket } from '../../model/buckets/bucket.ts';
import type { ManagedKey } from '../../model/encryption/object-cipher.ts';
import {
  getImportOrigin,
  type ObjectMetadata,
  type ObjectVersion,
  type Tags,
} from '../../model/records/object-version.ts';
import { parseSeq, toSeq } from '../../model/records/seq.ts';
import { isGapReportKey } from './gap-report.ts';

/** ETags cannot identify a copy, because they depend on part sizes and on encryption. */
const SOURCE_HEADER = 'x-amz-meta-dht-source';
/** Lets a restore use the same KMS key again. */
const KMS_KEY_HEADER = 'x-amz-meta-dht-kms-key';
/** MinIO drops these headers, or rewrites their values, so the copy repeats them as metadata. */
const REPEATED_HEADERS = [
  ['website-redirect-location', 'x-amz-meta-dht-redirect'],
  ['expires', 'x-amz-meta-dht-expires'],
] as const;
const RESERVED_HEADERS: readonly string[] = [
  SOURCE_HEADER,
  KMS_KEY_HEADER,
  ...REPEATED_HEADERS.map(([, name]) => name),
];
const META_PREFIX = 'x-amz-meta-';
const COPIED_HEADERS = [
  'cache-control',
  'content-disposition',
  'content-encoding',
  'content-language',
  'expires',
] as const;
const CONTENT_HEADERS: readonly string[] = ['content-type', ...COPIED_HEADERS];

type TargetHeaders = HttpResponse['headers'];

/** Changes whenever anything that is replicated changes. Of all that, only tags can change within a version. */
export function formatSourceId(bucket: Bucket, { seq, protection }: ObjectVersion): string {
  return `${bucket.id}-${seq}-${digestTags(protection.tags)}`;
}

function digestTags(tags: Tags): string {
  return hash('sha256', JSON.stringify(tags), 'hex').slice(0, 16);
}

/** The header x-amz-tagging-count would not do, because a target omits it if the key may not read tags. */
export function mayHaveTags(copy: TargetHeaders): boolean {
  return copy.get(SOURCE_HEADER)?.endsWith(`-${digestTags([])}`) !== true;
}

export function isCurrentCopy(copy: TargetHeaders, bucket: Bucket, version: ObjectVersion): boolean {
  const { size, encryption } = version.content;
  if (encryption !== null && !copy.has(SSE_HEADER)) return false;
  const hasSameSize = Number(copy.get('content-length') ?? size) === size;
  return hasSameSize && copy.get(SOURCE_HEADER) === formatSourceId(bucket, version);
}

/** Whether any bucket's replication wrote the object. */
export function isCopy(copy: TargetHeaders): boolean {
  return copy.has(SOURCE_HEADER);
}

/** Whether this very bucket wrote the object. An empty successor with the same name must not delete the backup. */
export function isOwnCopy(copy: TargetHeaders, bucket: Bucket): boolean {
  return copy.get(SOURCE_HEADER)?.startsWith(`${bucket.id}-`) === true;
}

/** Whether this bucket wrote the copy for a version that followed this one. */
export function isCopyOfLaterVersion(copy: TargetHeaders, bucket: Bucket, { seq }: ObjectVersion): boolean {
  return isOwnCopy(copy, bucket) && (copy.get(SOURCE_HEADER)?.split('-')[1] ?? '') > seq;
}

/**
 * Whether the copy is of a write that the source has lost, or that another cluster made after the key's last change
 * here. A recovery or a snapshot restore keeps the bucket ID, and an import does not. The copy may be all that is left.
 *
 * @param revision - That of the key's head, or "". The current version's own sequence number would not do, because
 *   deleting a version promotes an older one.
 * @param nowMs - Unix milliseconds.
 */
export function isAheadOfSource(copy: TargetHeaders, bucket: Bucket, revision: string, nowMs: number): boolean {
  const isOwn = isOwnCopy(copy, bucket);
  const ballot = parseBallot(revision);
  const [, seq] = /^[\da-f]+-([\da-f]+)-[\da-f]+$/.exec(copy.get(SOURCE_HEADER) ?? '') ?? [];
  if (ballot === null || seq === undefined) return isOwn;
  const written = { ...ballot, ...parseSeq(seq) };
  // A restore can continue in a lower epoch than the lost writes had. Its own writes are still later by the clock.
  if (isOwn && seq > toSeq(ballot)) return written.hlc >= ballot.hlc;
  // Unless the bucket has been restored, no other cluster has its ID, and ballots give the order despite any skew.
  if (isOwn && !wasRestored(bucket)) return false;
  // Only the clock orders the writes of two clusters. Within one, a new epoch can set a key's clock back by the skew.
  const marginMs = isOwn ? MAX_HLC_SKEW_MS : 0;
  const writtenMs = getBallotWallMs(written);
  // A time in the future comes from a wrong clock, and must not block the key until then.
  return writtenMs > getBallotWallMs(ballot) + marginMs && writtenMs <= nowMs + MAX_HLC_SKEW_MS;
}

/**
 * Whether the object at the target is outside this bucket's history, so that only its time tells its order. An imported
 * version has the revision of its import, which `isAheadOfSource` cannot compare with another cluster's writes.
 */
export function isForeign(object: TargetHeaders, bucket: Bucket, version: ObjectVersion): boolean {
  return getImportOrigin(version) === null ? !isCopy(object) : !isOwnCopy(object, bucket);
}

/** Returns by how many seconds the object was written after the version. Last-Modified is rounded down to seconds. */
export function getLeadSeconds(object: TargetHeaders, { modifiedMs }: ObjectVersion): number {
  return Date.parse(object.get('last-modified') ?? '') / 1000 - Math.floor(modifiedMs / 1000);
}

/** Whether the object has other user metadata or content headers than a copy of the version would. */
export function hasOtherMetadata(object: TargetHeaders, bucket: Bucket, version: ObjectVersion): boolean {
  const copy = buildCopyHeaders(bucket, version);
  const isMetadata = (name: string): boolean =>
    name.startsWith(META_PREFIX) ? !RESERVED_HEADERS.includes(name) : CONTENT_HEADERS.includes(name);
  return [...object.keys(), ...Object.keys(copy)].some((name) => isMetadata(name) && copy[name] !== object.get(name));
}

/**
 * A proxy or target that normalizes the path would apply the request to another key, or even another bucket. MinIO
 * strips leading slashes. It rejects other empty segments, which are therefore safe to send.
 */
export function isAmbiguousKey(key: string): boolean {
  return key.startsWith('/') || hasDotSegment(key);
}

/** Returns why an object cannot be replicated to any target, or null. */
export function findObstacle(key: string, { content }: ObjectVersion): string | null {
  if (content.encryption?.kind === 'sse-c') return 'it is encrypted with SSE-C';
  if (isGapReportKey(key)) return 'its key is reserved for the report of gaps';
  return isAmbiguousKey(key) ? 'its key starts with a slash or has a "." or ".." segment' : null;
}

/** Returns the headers of PutObject and CreateMultipartUpload. */
export function buildCopyHeaders(bucket: Bucket, version: ObjectVersion): Fields {
  const { metadata, protection, content } = version;
  const headers = new Map([['content-type', metadata.contentType]]);
  for (const name of COPIED_HEADERS) headers.set(name, metadata.headers[name] ?? '');
  headers.set('x-amz-website-redirect-location', metadata.headers['website-redirect-location'] ?? '');
  headers.set('x-amz-tagging', protection.tags.map((tag) => tag.map(encodeComponent).join('=')).join('&'));
  // The names of this cluster's KMS keys mean nothing to the target.
  headers.set(SSE_HEADER, content.encryption === null ? '' : 'AES256');
  for (const [name, value] of headers) if (value === '') headers.delete(name);
  for (const [name, value] of metadata.user) headers.set(META_PREFIX + name, value);
  for (const name of RESERVED_HEADERS) headers.delete(name);
  for (const [name, header] of REPEATED_HEADERS) {
    const value = metadata.headers[name];
    if (value !== undefined) headers.set(header, value);
  }
  if (content.encryption?.kind === 'sse-kms') headers.set(KMS_KEY_HEADER, content.encryption.keyId);
  headers.set(SOURCE_HEADER, formatSourceId(bucket, version));
  return Object.fromEntries([...headers].map(([name, value]) => [name, encodeHeader(value)]));
}

/** Reverses `buildCopyHeaders`, except for the tags. A copy that the target has encrypted itself stays encrypted. */
export function parseCopyHeaders(copy: TargetHeaders): { metadata: ObjectMetadata; encryption: ManagedKey | null } {
  const fields = new Map([...copy].map(([name, value]) => [name, decodeHeader(value)]));
  const user = [...fields]
    .filter(([name]) => name.startsWith(META_PREFIX) && !RESERVED_HEADERS.includes(name))
    .map(([name, value]) => [name.slice(META_PREFIX.length), value] as const);
  const stored = [
    ...COPIED_HEADERS.map((name) => [name, fields.get(name)] as const),
    ['website-redirect-location', fields.get('x-amz-website-redirect-location')] as const,
    ...REPEATED_HEADERS.map(([name, header]) => [name, fields.get(header)] as const),
  ];
  const headers = Object.fromEntries(stored.filter(([, value]) => value !== undefined));
  const metadata = { contentType: fields.get('content-type') ?? 'binary/octet-stream', user, headers };
  const keyId = fields.get(KMS_KEY_HEADER);
  if (keyId !== undefined) return { metadata, encryption: { kind: 'sse-kms', keyId } };
  return { metadata, encryption: fields.has(SSE_HEADER) ? { kind: 'sse-s3' } : null };
}

/** Decodes only what `encodeHeader` could have encoded. Any other encoded word is the client's own. */
function decodeHeader(value: string): string {
  const [, base64] = /^=\?[\w-]+\?B\?([\w+/=]+)\?=$/.exec(value) ?? [];
  const decoded = base64 === undefined ? value : Buffer.from(base64, 'base64').toString('latin1');
  return /^[\t\x20-\x7e\x80-\xff]*$/.test(decoded) && encodeHeader(decoded) === value ? decoded : value;
}

/** Falls back to an encoded word (RFC 2047), as AWS does for such values. */
function encodeHeader(value: string): string {
  if (isSignableHeader(value)) return value;
  const bytes = Buffer.from(value, 'latin1');
  return `=?${isUtf8(bytes) ? 'UTF-8' : 'ISO-8859-1'}?B?${bytes.toString('base64')}?=`;
}
