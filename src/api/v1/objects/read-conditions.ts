/**
 * Evaluates the preconditions of a GET or HEAD in RFC order: If-Match (or If-Unmodified-Since), If-None-Match (or
 * If-Modified-Since), and If-Range. HTTP dates cannot distinguish two versions written in the same second, so a date in
 * If-Range never matches. Source: [RFC 9110] "Precedence of Preconditions", "Weak versus Strong", "If-Range".
 */
import type { IncomingHttpHeaders } from 'node:http';
import { parseHttpDate } from '../../http/request/http-date.ts';
import { INVALID_IF_MATCH_MESSAGE, matchesTags, parseEntityTags, type Validators } from './entity-tag.ts';

export type PreconditionResult =
  | { readonly kind: 'proceed' }
  | { readonly kind: 'not-modified' }
  | { readonly kind: 'failed' }
  /** A malformed header that cannot safely be ignored. */
  | { readonly kind: 'invalid'; readonly detail: string };

const PROCEED: PreconditionResult = { kind: 'proceed' };

export function evaluatePreconditions(
  headers: IncomingHttpHeaders,
  object: Validators,
  nowMs: number,
): PreconditionResult {
  const ifMatch = headers['if-match'];
  if (ifMatch !== undefined) {
    const tags = parseEntityTags(ifMatch);
    if (tags === null) return { kind: 'invalid', detail: INVALID_IF_MATCH_MESSAGE };
    if (!matchesTags(tags, object, 'strong')) return { kind: 'failed' };
  } else if (isModifiedAfter(object, headers['if-unmodified-since'], nowMs) === true) {
    return { kind: 'failed' };
  }
  const ifNoneMatch = headers['if-none-match'];
  if (ifNoneMatch === undefined)
    return isModifiedAfter(object, headers['if-modified-since'], nowMs) === false ? { kind: 'not-modified' } : PROCEED;
  // A malformed If-None-Match matches nothing, which only costs a full response.
  const tags = parseEntityTags(ifNoneMatch);
  return tags !== null && matchesTags(tags, object, 'weak') ? { kind: 'not-modified' } : PROCEED;
}

/** Whether a range may be served: If-Range is absent or matches this version. */
export function matchesIfRange(headers: IncomingHttpHeaders, object: Validators): boolean {
  const ifRange = headers['if-range'];
  if (ifRange === undefined) return true;
  const tags = parseEntityTags(String(ifRange));
  return tags !== null && tags !== 'any' && matchesTags(tags, object, 'strong');
}

/**
 * Compares at the one-second resolution of Last-Modified. A future date is clamped to now. Returns null if the date is
 * missing or malformed.
 */
function isModifiedAfter({ version }: Validators, date: string | undefined, nowMs: number): boolean | null {
  const ms = date === undefined ? null : parseHttpDate(date);
  return ms === null ? null : Math.floor(version.modifiedMs / 1000) > Math.floor(Math.min(ms, nowMs) / 1000);
}
