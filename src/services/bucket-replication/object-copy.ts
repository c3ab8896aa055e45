/** What the copy of an object looks like at the target, and how to recognize it. Pure. */
import { getBallotWallMs, parseBallot } from '../../common/domain/registers/ballot.ts';
import { MAX_HLC_SKEW_MS } from '../../common/domain/limits.ts';
import { hasReplicationMarker } from '../../common/domain/http/replication-marker.ts';
import { hasDotSegment } from '../../common/domain/http/url-path.ts';
import type { HttpClientResponse } from '../../common/ports/http-client.ts';
import { SSE_HEADER, type Fields } from '../../common/s3-client/s3-client.ts';
import { wasRestored, type Bucket } from '../../model/buckets/bucket.ts';
import type { ManagedKey } from '../../model/encryption/object-cipher.ts';
import { getImportOrigin, type ObjectVersion } from '../../model/records/object-version.ts';
import type { CopyFailure } from '../../model/records/records.ts';
import { parseSeq, toSeq } from '../../model/records/seq.ts';
import {
  decodeFields,
  decodeHeader,
  diffFields,
  digestTags,
  encodeHeader,
  getFields,
  KMS_KEY_HEADER,
  REDIRECT,
  RESERVED_HEADERS,
  SOURCE_HEADER,
  SOURCE_ID,
  TAGS,
} from './copy-fields.ts';
import { isGapReportKey } from './gap-report.ts';

export const PROBE_NAME = '.dht-probe-';
const PROBE_KEY = /\.dht-probe-[\da-f]{8,}\//;

type TargetHeaders = HttpClientResponse['headers'];

/** Changes whenever anything that is replicated changes. Of all that, only tags can change within a version. */
export function formatSourceId(bucket: Bucket, { seq, protection }: ObjectVersion): string {
  return `${bucket.id}-${seq}-${digestTags(protection.tags)}`;
}

/** Whether replication keeps an object of its own under the key, which restores and comparisons ignore. */
export function isReservedKey(key: string): boolean {
  return isGapReportKey(key) || PROBE_KEY.test(key);
}

export function isCurrentCopy(copy: TargetHeaders, bucket: Bucket, version: ObjectVersion): boolean {
  const { size, encryption } = version.content;
  if (encryption !== null && !copy.has(SSE_HEADER)) return false;
  return hasSize(copy, size) && copy.get(SOURCE_HEADER) === formatSourceId(bucket, version);
}

export function hasSize(copy: TargetHeaders, size: number): boolean {
  return Number(copy.get('content-length') ?? size) === size;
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
  const [, seq] = SOURCE_ID.exec(copy.get(SOURCE_HEADER) ?? '') ?? [];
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
export function hasOtherMetadata(object: TargetHeaders, version: ObjectVersion): boolean {
  const ignored = [TAGS, REDIRECT, ...RESERVED_HEADERS];
  return diffFields(getFields(version), decodeFields(object).fields).some((name) => !ignored.includes(name));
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
  if (isReservedKey(key)) return 'its key is reserved for gap reports and probes';
  return isAmbiguousKey(key) ? 'its key starts with a slash or has a "." or ".." segment' : null;
}

/** Classifies the obstacle of a version that has one. */
export function classifyObstacle({ content }: ObjectVersion): CopyFailure {
  return content.encryption?.kind === 'sse-c' ? 'sse-c' : 'object-key';
}

/** Returns the headers of PutObject and CreateMultipartUpload, apart from those of `encodeFields`. */
export function buildCopyHeaders(bucket: Bucket, version: ObjectVersion): Fields {
  const { encryption } = version.content;
  return {
    [SOURCE_HEADER]: formatSourceId(bucket, version),
    // The names of this cluster's KMS keys mean nothing to the target.
    ...(encryption !== null && { [SSE_HEADER]: 'AES256' }),
    ...(encryption?.kind === 'sse-kms' && { [KMS_KEY_HEADER]: encodeHeader(encryption.keyId) }),
  };
}

/** A copy that the target has encrypted itself stays encrypted. */
export function parseEncryption(copy: TargetHeaders): ManagedKey | null {
  const keyId = hasReplicationMarker(copy) ? copy.get(KMS_KEY_HEADER) : undefined;
  if (keyId !== undefined) return { kind: 'sse-kms', keyId: decodeHeader(keyId) };
  return copy.has(SSE_HEADER) ? { kind: 'sse-s3' } : null;
}
