/**
 * Conditions on ETags and dates. Those of writes are decided inside the round of the register, so of two writers that
 * create the same key one wins. ETags come with quotes and without.
 * Source: [RFC 9110] "Precedence of Preconditions"; [S3] "Conditional requests".
 */
import type { WriteCondition } from '../../common/domain/object-operation.ts';
import type { LiveRecord, ObjectRecord } from '../../common/domain/stored-object.ts';
import { etagOf, modifiedMs, sizeOf } from '../../model/objects/attributes.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import type { Precondition } from '../../model/objects/uploads.ts';
import { isMarker } from '../../model/objects/versions.ts';
import { parseHttpDate } from '../http/http-date.ts';
import { parseIsoDate } from './dates.ts';
import { invalidArgument, type S3Request } from './s3-request.ts';

const NONE: WriteCondition = { kind: 'none' };

/** The tags of a header; "*" stands for any. */
function parseEtags(header: string): readonly string[] {
  return header.split(',').map((tag) =>
    tag
      .trim()
      .replace(/^W\//, '')
      .replace(/^"(.*)"$/, '$1'),
  );
}

function matches(tags: readonly string[], record: LiveRecord): boolean {
  return tags.includes('*') || tags.includes(etagOf(record));
}

/**
 * Returns the If-Match or If-None-Match header of a write, or null if it has neither.
 *
 * @throws S3Error NotImplemented if it has both.
 */
export function parsePrecondition(request: S3Request): Precondition | null {
  const ifMatch = request.header('if-match');
  const ifNoneMatch = request.header('if-none-match');
  if (ifMatch !== null && ifNoneMatch !== null)
    throw new S3Error('NotImplemented', 'A write cannot have both If-Match and If-None-Match.');
  const etags = ifMatch ?? ifNoneMatch;
  return etags === null ? null : { etags, isMatchWanted: ifMatch !== null };
}

/**
 * Returns the condition of a write. With `isMatchWanted`, a missing object is NoSuchKey, not PreconditionFailed.
 *
 * @param inherited - The precondition with which the multipart upload was created.
 * @throws S3Error InvalidRequest if the request has a different one, or as `parsePrecondition` does.
 */
export function writeCondition(
  request: S3Request,
  inherited: Precondition | null = null,
): { readonly condition: WriteCondition; readonly isMatchWanted: boolean } {
  const precondition = parsePrecondition(request) ?? inherited;
  if (precondition === null) return { condition: NONE, isMatchWanted: false };
  const { etags, isMatchWanted } = precondition;
  if (inherited !== null && (inherited.etags !== etags || inherited.isMatchWanted !== isMatchWanted))
    throw new S3Error('InvalidRequest', 'The precondition differs from that of CreateMultipartUpload.');
  return { condition: etagCondition(etags, isMatchWanted), isMatchWanted };
}

export function etagCondition(header: string, isWanted: boolean): WriteCondition {
  const tags = parseEtags(header);
  if (tags.includes('*')) return { kind: isWanted ? 'present' : 'absent' };
  return {
    kind: 'judged',
    id: `${isWanted ? 'if-match' : 'if-none-match'} ${tags.join()}`,
    holds: (current: ObjectRecord | null) =>
      current?.kind === 'object' && !isMarker(current) ? matches(tags, current) === isWanted : !isWanted,
  };
}

/**
 * Returns the condition of a delete: on ETag, modification time and size.
 *
 * @param header - Returns the value of a DeleteObject header, or null if it is absent.
 * @throws S3Error InvalidArgument.
 */
export function deleteCondition(header: (name: string) => string | null): WriteCondition {
  const etag = header('if-match');
  const date = header('x-amz-if-match-last-modified-time');
  const size = header('x-amz-if-match-size');
  if (etag === null && date === null && size === null) return NONE;
  const tags = etag === null ? null : parseEtags(etag);
  const seconds = date === null ? null : Math.floor(parseConditionDate('LastModifiedTime', date) / 1000);
  if (size !== null && !/^\d{1,15}$/.test(size)) throw invalidArgument('Size', size, 'The size must be an integer.');
  return {
    kind: 'judged',
    id: `delete if ${[etag, date, size].join()}`,
    holds: (current) =>
      current?.kind === 'object' &&
      // What is deleted already may be deleted again, but it is no object with an ETag.
      (!isMarker(current) || etag === '*') &&
      (tags === null || matches(tags, current)) &&
      (seconds === null || Math.floor(modifiedMs(current) / 1000) === seconds) &&
      (size === null || sizeOf(current) === Number(size)),
  };
}

function parseConditionDate(name: string, text: string): number {
  const ms = parseHttpDate(text.replace(/ (?:\+0000|UTC)$/, ' GMT')) ?? parseIsoDate(text);
  if (ms === null) throw invalidArgument(name, text, 'The value must be an HTTP date.');
  return ms;
}

/**
 * Returns whether the Range header applies: If-Range is absent or identifies this version. A date identifies no
 * version, because two can be written in the same second. Source: [RFC 9110] "If-Range".
 */
export function isRangeApplicable(request: S3Request, record: LiveRecord): boolean {
  const validator = request.header('if-range');
  return validator === null || validator === `"${etagOf(record)}"` || validator === etagOf(record);
}

export type ReadVerdict = 'go-on' | 'not-modified' | 'failed';

/** `prefix`: "x-amz-copy-source-" for the source of a copy. */
export function readVerdict(request: S3Request, record: LiveRecord, prefix = ''): ReadVerdict {
  const header = (name: string): string | null => request.header(prefix + name);
  const date = (name: string): number | null => {
    const text = header(name);
    if (text === null) return null;
    // HTTP requires a read to ignore an invalid date. A copy would then overwrite its target unconditionally.
    return prefix === '' ? parseHttpDate(text) : parseConditionDate(prefix + name, text);
  };
  // A date that is still to come says nothing.
  const now = request.exchange.wallNow();
  const seconds = Math.floor(modifiedMs(record) / 1000) * 1000;
  const ifMatch = header('if-match');
  const unmodifiedSince = date('if-unmodified-since');
  if (ifMatch !== null) {
    if (!matches(parseEtags(ifMatch), record)) return 'failed';
  } else if (unmodifiedSince !== null && seconds > unmodifiedSince) return 'failed';
  const ifNoneMatch = header('if-none-match');
  const modifiedSince = date('if-modified-since');
  if (ifNoneMatch !== null) return matches(parseEtags(ifNoneMatch), record) ? 'not-modified' : 'go-on';
  return modifiedSince !== null && modifiedSince <= now && seconds <= modifiedSince ? 'not-modified' : 'go-on';
}
