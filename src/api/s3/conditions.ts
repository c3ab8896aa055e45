/**
 * Conditional requests. Write preconditions are evaluated by the transaction that commits the write, so exactly one of
 * two concurrent conditional creates succeeds. ETags are accepted with or without quotes.
 * Source: [RFC 9110] "Precedence of Preconditions"; [S3] "Conditional requests".
 */
import type { ObjectVersion } from '../../model/records/object-version.ts';
import type { Precondition } from '../../model/transaction/guards.ts';
import { normalizeHttpDate, parseHttpDate } from '../http/request/http-date.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import { parseIsoDate } from './dates.ts';
import { invalidArgument, type S3Request } from './s3-request.ts';

/** An If-Match or If-None-Match header of a write. */
export interface EtagCondition {
  readonly etags: string;
  readonly isIfMatch: boolean;
}

export function createPreconditionFailedError(): S3Error {
  return new S3Error('PreconditionFailed', 'At least one of the preconditions you specified did not hold.');
}

/** Parses an ETag list. "*" matches any ETag. */
function parseEtags(header: string): readonly string[] {
  return header.split(',').map((tag) =>
    tag
      .trim()
      .replace(/^W\//, '')
      .replace(/^"(.*)"$/, '$1'),
  );
}

function matchesEtag(etagList: readonly string[], { content }: ObjectVersion): boolean {
  return etagList.includes('*') || etagList.includes(content.etag);
}

/**
 * Returns the If-Match or If-None-Match header of a write, or null if it has neither.
 *
 * @throws S3Error NotImplemented if it has both.
 */
export function parseEtagCondition(request: S3Request): EtagCondition | null {
  const ifMatch = request.header('if-match');
  const ifNoneMatch = request.header('if-none-match');
  if (ifMatch !== null && ifNoneMatch !== null)
    throw new S3Error('NotImplemented', 'A write cannot have both If-Match and If-None-Match.');
  const etags = ifMatch ?? ifNoneMatch;
  return etags === null ? null : { etags, isIfMatch: ifMatch !== null };
}

/**
 * Returns the precondition of a write, or null if it has none.
 *
 * @param inherited - The condition with which the multipart upload was created.
 * @throws S3Error InvalidRequest if the request's condition differs from `inherited`; see also `parseEtagCondition`.
 */
export function parseWritePrecondition(
  request: S3Request,
  inherited: EtagCondition | null = null,
): Precondition | null {
  const condition = parseEtagCondition(request) ?? inherited;
  if (condition === null) return null;
  const { etags, isIfMatch } = condition;
  if (inherited !== null && (inherited.etags !== etags || inherited.isIfMatch !== isIfMatch))
    throw new S3Error('InvalidRequest', 'The precondition differs from that of CreateMultipartUpload.');
  const etagList = parseEtags(etags);
  return {
    id: `${isIfMatch ? 'if-match' : 'if-none-match'} ${etagList.join()}`,
    comparesEtag: !etagList.includes('*'),
    holds: (version) => (version?.kind === 'object' && matchesEtag(etagList, version)) === isIfMatch,
  };
}

/**
 * Builds the precondition of a delete from the expected ETag, modification time and size. Returns null if it has none.
 *
 * @param header - Returns the value of a DeleteObject header, or null if it is absent.
 * @throws S3Error InvalidArgument.
 */
export function parseDeletePrecondition(header: (name: string) => string | null): Precondition | null {
  const etag = header('if-match');
  const date = header('x-amz-if-match-last-modified-time');
  const size = header('x-amz-if-match-size');
  if (etag === null && date === null && size === null) return null;
  const etagList = etag === null ? null : parseEtags(etag);
  const modifiedTime = date === null ? null : Math.floor(parseConditionDate('LastModifiedTime', date) / 1000);
  if (size !== null && !/^\d{1,15}$/.test(size)) throw invalidArgument('Size', size, 'The size must be an integer.');
  return {
    id: `delete if ${[etag, date, size].join()}`,
    comparesEtag: etagList?.includes('*') === false,
    holds: (version) =>
      version !== null &&
      // A delete marker has no ETag, so it matches only "*".
      (version.kind === 'object' ? etagList === null || matchesEtag(etagList, version) : etag === '*') &&
      (modifiedTime === null || Math.floor(version.modifiedMs / 1000) === modifiedTime) &&
      (size === null || (version.kind === 'object' ? version.content.size : 0) === Number(size)),
  };
}

function parseConditionDate(name: string, text: string): number {
  const ms = parseHttpDate(normalizeHttpDate(text)) ?? parseIsoDate(text);
  if (ms === null) throw invalidArgument(name, text, 'The value must be an HTTP date.');
  return ms;
}

/**
 * Returns whether the Range header applies, which requires If-Range to be absent or to match the ETag. A date never
 * matches, because two versions can be written in the same second. Source: [RFC 9110] "If-Range".
 */
export function isRangeApplicable(request: S3Request, { content: { etag } }: ObjectVersion): boolean {
  const validator = request.header('if-range');
  return validator === null || validator === `"${etag}"` || validator === etag;
}

export type ReadConditionResult = 'proceed' | 'not-modified' | 'failed';

/**
 * Evaluates the preconditions of a read.
 *
 * @param prefix - The header name prefix: "x-amz-copy-source-" for the source of a copy.
 */
export function evaluateReadConditions(request: S3Request, version: ObjectVersion, prefix = ''): ReadConditionResult {
  const header = (name: string): string | null => request.header(prefix + name);
  const date = (name: string): number | null => {
    const text = header(name);
    if (text === null) return null;
    // HTTP requires a read to ignore an invalid date. A copy rejects it instead, to avoid an unconditional overwrite.
    return prefix === '' ? parseHttpDate(normalizeHttpDate(text)) : parseConditionDate(prefix + name, text);
  };
  const modifiedTime = Math.floor(version.modifiedMs / 1000) * 1000;
  const ifMatch = header('if-match');
  const unmodifiedSince = date('if-unmodified-since');
  if (ifMatch !== null) {
    if (!matchesEtag(parseEtags(ifMatch), version)) return 'failed';
  } else if (unmodifiedSince !== null && modifiedTime > unmodifiedSince) return 'failed';
  const ifNoneMatch = header('if-none-match');
  const modifiedSince = date('if-modified-since');
  if (ifNoneMatch !== null) return matchesEtag(parseEtags(ifNoneMatch), version) ? 'not-modified' : 'proceed';
  if (modifiedSince === null || modifiedTime > modifiedSince) return 'proceed';
  // An If-Modified-Since date in the future is ignored.
  return modifiedSince <= request.store.clusterTime.getTimestamp() ? 'not-modified' : 'proceed';
}
