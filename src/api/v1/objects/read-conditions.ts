/**
 * The conditions of a GET or HEAD, judged on the version that was read, in the one order that is allowed: If-Match, or
 * else If-Unmodified-Since; then If-None-Match, or else If-Modified-Since; If-Range last, for a range alone.
 *
 * A date in If-Range never holds: two versions may share a second, so our Last-Modified is no strong validator, and a
 * range of another version would be glued to the first part. The answer is the whole then; the ETag does better.
 *
 * Last-Modified is never later than Date, and never a date that a replaced version could be taken for the present one
 * by: as long as a write may still get a version of the same second, it is a second early. A version may also be ahead
 * of the clock, by as much as a clock of the ring once was; then every date is before it.
 * Source: [RFC 9110] "Precedence of Preconditions", "Last-Modified", "Weak versus Strong", "If-Range".
 */
import type { IncomingHttpHeaders } from 'node:http';
import { ballotWallMs, equalBallots, type Ballot } from '../../../common/domain/ballot.ts';
import { IF_MATCH_INVALID, parseEntityTags } from '../../http/entity-tag.ts';
import { httpDate, parseHttpDate } from '../../http/http-date.ts';

export type ReadVerdict =
  | { readonly kind: 'go-on' }
  | { readonly kind: 'not-modified' }
  | { readonly kind: 'failed' }
  /** A header that can't be read and whose sender relies on it. */
  | { readonly kind: 'invalid'; readonly detail: string };

/** Milliseconds after which no write gets a version of this second any more, though the nodes' clocks differ. */
const SETTLED_MS = 60_000;
const GO_ON: ReadVerdict = { kind: 'go-on' };

export function readVerdict(headers: IncomingHttpHeaders, version: Ballot, nowMs: number): ReadVerdict {
  const ifMatch = headers['if-match'];
  if (ifMatch !== undefined) {
    const tags = parseEntityTags(ifMatch);
    if (tags === null) return { kind: 'invalid', detail: IF_MATCH_INVALID };
    if (tags.kind === 'versions' && !includes(tags.versions, version)) return { kind: 'failed' };
  } else if (isModifiedAfter(version, headers['if-unmodified-since'], nowMs) === true) {
    return { kind: 'failed' };
  }
  const ifNoneMatch = headers['if-none-match'];
  if (ifNoneMatch === undefined)
    return isModifiedAfter(version, headers['if-modified-since'], nowMs) === false ? { kind: 'not-modified' } : GO_ON;
  // One that can't be read matches nothing, which only costs the bytes.
  const tags = parseEntityTags(ifNoneMatch);
  const isMatch =
    tags !== null && (tags.kind === 'any' || includes(tags.versions, version) || includes(tags.weakVersions, version));
  return isMatch ? { kind: 'not-modified' } : GO_ON;
}

/** Whether a range may be served: there is no If-Range, or it names just this version. */
export function isRangeWanted(headers: IncomingHttpHeaders, version: Ballot): boolean {
  const ifRange = headers['if-range'];
  if (ifRange === undefined) return true;
  const tags = parseEntityTags(String(ifRange));
  return tags?.kind === 'versions' && includes(tags.versions, version);
}

export function lastModified(version: Ballot, nowMs: number): string {
  const ms = ballotWallMs(version);
  return httpDate(nowMs - ms >= SETTLED_MS ? ms : Math.min(ms, nowMs) - 1000);
}

function includes(versions: readonly Ballot[], version: Ballot): boolean {
  return versions.some((one) => equalBallots(one, version));
}

/**
 * In whole seconds, as Last-Modified says it; null when there is no date to compare with. One that is still to come
 * counts as now: nobody has seen what is there then.
 */
function isModifiedAfter(version: Ballot, date: string | undefined, nowMs: number): boolean | null {
  const ms = date === undefined ? null : parseHttpDate(date);
  return ms === null ? null : Math.floor(ballotWallMs(version) / 1000) > Math.floor(Math.min(ms, nowMs) / 1000);
}
