/**
 * Conditional requests. Write preconditions are evaluated inside the object's Paxos round, so exactly one of two
 * concurrent conditional creates succeeds. ETags are accepted with or without quotes.
 * Source: [RFC 9110] "Precedence of Preconditions"; [S3] "Conditional requests".
 */
import type { WriteCondition } from '../../common/domain/object-operation.ts';
import type { LiveRecord, ObjectRecord } from '../../common/domain/stored-object.ts';
import { getEtag, getLastModifiedMs, getObjectSize } from '../../model/objects/attributes.ts';
import { S3Error } from '../../model/objects/s3-error.ts';
import { createPrecondition, isIfMatchPrecondition, type Precondition } from '../../model/objects/multipart-uploads.ts';
import { isDeleteMarker } from '../../model/objects/versions.ts';
import { parseHttpDate } from '../http/http-date.ts';
import { parseIsoDate } from './dates.ts';
import { invalidArgument, type S3Request } from './s3-request.ts';

const NO_CONDITION: WriteCondition = { kind: 'none' };

/** Parses an ETag list. "*" matches any ETag. */
function parseEtags(header: string): readonly string[] {
  return header.split(',').map((tag) =>
    tag
      .trim()
      .replace(/^W\//, '')
      .replace(/^"(.*)"$/, '$1'),
  );
}

function matchesEtag(etagList: readonly string[], record: LiveRecord): boolean {
  return etagList.includes('*') || etagList.includes(getEtag(record));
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
  return etags === null ? null : createPrecondition(etags, ifMatch !== null);
}

/**
 * Builds the condition of a write. For If-Match, a missing object is reported as NoSuchKey, not PreconditionFailed.
 *
 * @param inherited - The precondition with which the multipart upload was created.
 * @throws S3Error InvalidRequest if the request's precondition differs from `inherited`; see also `parsePrecondition`.
 */
export function parseWriteCondition(
  request: S3Request,
  inherited: Precondition | null = null,
): { readonly condition: WriteCondition; readonly isIfMatch: boolean } {
  const precondition = parsePrecondition(request) ?? inherited;
  if (precondition === null) return { condition: NO_CONDITION, isIfMatch: false };
  const { etags } = precondition;
  const isIfMatch = isIfMatchPrecondition(precondition);
  if (inherited !== null && (inherited.etags !== etags || isIfMatchPrecondition(inherited) !== isIfMatch))
    throw new S3Error('InvalidRequest', 'The precondition differs from that of CreateMultipartUpload.');
  return { condition: createEtagCondition(etags, isIfMatch), isIfMatch };
}

export function createEtagCondition(header: string, isIfMatch: boolean): WriteCondition {
  const etagList = parseEtags(header);
  if (etagList.includes('*')) return { kind: isIfMatch ? 'present' : 'absent' };
  return {
    kind: 'predicate',
    id: `${isIfMatch ? 'if-match' : 'if-none-match'} ${etagList.join()}`,
    holds: (current: ObjectRecord | null) =>
      current?.kind === 'object' && !isDeleteMarker(current)
        ? matchesEtag(etagList, current) === isIfMatch
        : !isIfMatch,
  };
}

/**
 * Builds the condition of a delete from the expected ETag, modification time and size.
 *
 * @param header - Returns the value of a DeleteObject header, or null if it is absent.
 * @throws S3Error InvalidArgument.
 */
export function parseDeleteCondition(header: (name: string) => string | null): WriteCondition {
  const etag = header('if-match');
  const date = header('x-amz-if-match-last-modified-time');
  const size = header('x-amz-if-match-size');
  if (etag === null && date === null && size === null) return NO_CONDITION;
  const etagList = etag === null ? null : parseEtags(etag);
  const modifiedTime = date === null ? null : Math.floor(parseConditionDate('LastModifiedTime', date) / 1000);
  if (size !== null && !/^\d{1,15}$/.test(size)) throw invalidArgument('Size', size, 'The size must be an integer.');
  return {
    kind: 'predicate',
    id: `delete if ${[etag, date, size].join()}`,
    holds: (current) =>
      current?.kind === 'object' &&
      // A delete marker has no ETag, so it matches only "*".
      (!isDeleteMarker(current) || etag === '*') &&
      (etagList === null || matchesEtag(etagList, current)) &&
      (modifiedTime === null || Math.floor(getLastModifiedMs(current) / 1000) === modifiedTime) &&
      (size === null || getObjectSize(current) === Number(size)),
  };
}

function parseConditionDate(name: string, text: string): number {
  const ms = parseHttpDate(text.replace(/ (?:\+0000|UTC)$/, ' GMT')) ?? parseIsoDate(text);
  if (ms === null) throw invalidArgument(name, text, 'The value must be an HTTP date.');
  return ms;
}

/**
 * Returns whether the Range header applies, which requires If-Range to be absent or to match the ETag. A date never
 * matches, because two versions can be written in the same second. Source: [RFC 9110] "If-Range".
 */
export function isRangeApplicable(request: S3Request, record: LiveRecord): boolean {
  const validator = request.header('if-range');
  return validator === null || validator === `"${getEtag(record)}"` || validator === getEtag(record);
}

export type ReadConditionResult = 'proceed' | 'not-modified' | 'failed';

/**
 * Evaluates the preconditions of a read.
 *
 * @param prefix - The header name prefix: "x-amz-copy-source-" for the source of a copy.
 */
export function evaluateReadConditions(request: S3Request, record: LiveRecord, prefix = ''): ReadConditionResult {
  const header = (name: string): string | null => request.header(prefix + name);
  const date = (name: string): number | null => {
    const text = header(name);
    if (text === null) return null;
    // HTTP requires a read to ignore an invalid date. A copy rejects it instead, to avoid an unconditional overwrite.
    return prefix === '' ? parseHttpDate(text) : parseConditionDate(prefix + name, text);
  };
  // An If-Modified-Since date in the future is ignored.
  const now = request.exchange.wallNow();
  const modifiedTime = Math.floor(getLastModifiedMs(record) / 1000) * 1000;
  const ifMatch = header('if-match');
  const unmodifiedSince = date('if-unmodified-since');
  if (ifMatch !== null) {
    if (!matchesEtag(parseEtags(ifMatch), record)) return 'failed';
  } else if (unmodifiedSince !== null && modifiedTime > unmodifiedSince) return 'failed';
  const ifNoneMatch = header('if-none-match');
  const modifiedSince = date('if-modified-since');
  if (ifNoneMatch !== null) return matchesEtag(parseEtags(ifNoneMatch), record) ? 'not-modified' : 'proceed';
  return modifiedSince !== null && modifiedSince <= now && modifiedTime <= modifiedSince ? 'not-modified' : 'proceed';
}
