/**
 * Evaluates the preconditions of a GET or HEAD in RFC order: If-Match (or If-Unmodified-Since), If-None-Match (or
 * If-Modified-Since), and If-Range. An object's version is the Paxos ballot of its write, which includes a timestamp.
 *
 * HTTP dates cannot distinguish two versions written in the same second, so a date in If-Range never matches. For the
 * same reason, the Last-Modified of a recent version is backdated by one second, which prevents If-Modified-Since from
 * validating a stale cached copy. Last-Modified is never in the future, even with clock skew.
 *
 * Source: [RFC 9110] "Precedence of Preconditions", "Last-Modified", "Weak versus Strong", "If-Range".
 */
import type { IncomingHttpHeaders } from 'node:http';
import { getBallotWallMs, equalBallots, type Ballot } from '../../../common/domain/ballot.ts';
import { INVALID_IF_MATCH_MESSAGE, parseEntityTags } from '../../http/entity-tag.ts';
import { formatHttpDate, parseHttpDate } from '../../http/http-date.ts';

export type PreconditionResult =
  | { readonly kind: 'proceed' }
  | { readonly kind: 'not-modified' }
  | { readonly kind: 'failed' }
  /** A malformed header that cannot safely be ignored. */
  | { readonly kind: 'invalid'; readonly detail: string };

/**
 * Last-Modified is backdated until a version is this old. By then no other write can get a timestamp in the same
 * second.
 */
const BACKDATE_WINDOW_MS = 60_000;
const PROCEED: PreconditionResult = { kind: 'proceed' };

export function evaluatePreconditions(
  headers: IncomingHttpHeaders,
  version: Ballot,
  nowMs: number,
): PreconditionResult {
  const ifMatch = headers['if-match'];
  if (ifMatch !== undefined) {
    const tags = parseEntityTags(ifMatch);
    if (tags === null) return { kind: 'invalid', detail: INVALID_IF_MATCH_MESSAGE };
    if (tags.kind === 'versions' && !includesVersion(tags.versions, version)) return { kind: 'failed' };
  } else if (isModifiedAfter(version, headers['if-unmodified-since'], nowMs) === true) {
    return { kind: 'failed' };
  }
  const ifNoneMatch = headers['if-none-match'];
  if (ifNoneMatch === undefined)
    return isModifiedAfter(version, headers['if-modified-since'], nowMs) === false ? { kind: 'not-modified' } : PROCEED;
  // A malformed If-None-Match matches nothing, which only costs a full response.
  const tags = parseEntityTags(ifNoneMatch);
  const isMatch =
    tags !== null &&
    (tags.kind === 'any' || includesVersion(tags.versions, version) || includesVersion(tags.weakVersions, version));
  return isMatch ? { kind: 'not-modified' } : PROCEED;
}

/** Whether a range may be served: If-Range is absent or matches this version. */
export function matchesIfRange(headers: IncomingHttpHeaders, version: Ballot): boolean {
  const ifRange = headers['if-range'];
  if (ifRange === undefined) return true;
  const tags = parseEntityTags(String(ifRange));
  return tags?.kind === 'versions' && includesVersion(tags.versions, version);
}

export function formatLastModified(version: Ballot, nowMs: number): string {
  const ms = getBallotWallMs(version);
  return formatHttpDate(nowMs - ms >= BACKDATE_WINDOW_MS ? ms : Math.min(ms, nowMs) - 1000);
}

function includesVersion(versions: readonly Ballot[], version: Ballot): boolean {
  return versions.some((candidate) => equalBallots(candidate, version));
}

/**
 * Compares at the one-second resolution of Last-Modified. A future date is clamped to now. Returns null if the date is
 * missing or malformed.
 */
function isModifiedAfter(version: Ballot, date: string | undefined, nowMs: number): boolean | null {
  const ms = date === undefined ? null : parseHttpDate(date);
  return ms === null ? null : Math.floor(getBallotWallMs(version) / 1000) > Math.floor(Math.min(ms, nowMs) / 1000);
}
