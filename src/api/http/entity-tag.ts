/**
 * Entity tags. A /v1 ETag is a strong tag that encodes the object's version (the Paxos ballot of its write), so a tag
 * in any other format matches nothing. Weak tags match only in If-None-Match. Source: [RFC 9110] "ETag", "If-Match",
 * "If-None-Match".
 */
import { formatBallot, parseBallot, type Ballot } from '../../common/domain/ballot.ts';

export type EntityTags =
  | { readonly kind: 'any' }
  /**
   * `versions` comes from strong tags and `weakVersions` from W/ tags. `hasWeak` is true if any tag has the W/ prefix.
   */
  | {
      readonly kind: 'versions';
      readonly versions: readonly Ballot[];
      readonly weakVersions: readonly Ballot[];
      readonly hasWeak: boolean;
    };

export const INVALID_IF_MATCH_MESSAGE =
  'If-Match must be "*" or a list of quoted entity tags, as returned in the ETag header.';

export function formatEntityTag(version: Ballot): string {
  return `"${formatBallot(version)}"`;
}

/** Returns the error detail for a failed ETag precondition, given the request's If-Match header. */
export function describeEtagMismatch(current: Ballot, ifMatch: string | undefined): string {
  const detail = `The current ETag is ${formatEntityTag(current)}.`;
  const tags = ifMatch === undefined ? null : parseEntityTags(ifMatch);
  if (tags?.kind !== 'versions' || !tags.hasWeak) return detail;
  return (
    `${detail} If-Match contains a weak tag, which never matches. Remove the W/ prefix, which a compressing proxy ` +
    'may have added.'
  );
}

/** Parses `*` or a list of entity tags. Returns null if the header is malformed. */
export function parseEntityTags(header: string): EntityTags | null {
  const text = header.trim();
  if (text === '*') return { kind: 'any' };
  const versions: Ballot[] = [];
  const weakVersions: Ballot[] = [];
  let hasWeak = false;
  const item = /[ \t,]*(W\/)?"([\x21\x23-\x7e\x80-\xff]*)"[ \t]*(?:,|$)/y;
  while (item.lastIndex < text.length) {
    const match = item.exec(text);
    if (match === null) return null;
    const isWeak = match[1] !== undefined;
    hasWeak ||= isWeak;
    const version = parseBallot(match[2] ?? '');
    if (version !== null) (isWeak ? weakVersions : versions).push(version);
  }
  return text === '' ? null : { kind: 'versions', versions, weakVersions, hasWeak };
}
