/**
 * Entity tags. Ours are strong and name a version; a tag that isn't ours can't name a version that exists. A weak tag
 * counts only where the comparison is weak (If-None-Match). Source: [RFC 9110] "ETag", "If-Match", "If-None-Match".
 */
import { ballotText, parseBallot, type Ballot } from '../../common/domain/ballot.ts';

export type EntityTags =
  | { readonly kind: 'any' }
  /**
   * `versions`: of the strong tags. `weakVersions`: of those with W/ before them. `hasWeak`: also of tags that aren't
   * ours.
   */
  | {
      readonly kind: 'versions';
      readonly versions: readonly Ballot[];
      readonly weakVersions: readonly Ballot[];
      readonly hasWeak: boolean;
    };

/** What is wrong with an If-Match that can't be read. */
export const IF_MATCH_INVALID = 'If-Match takes "*" or entity tags in quotes, just as the ETag header shows them.';

export function entityTag(version: Ballot): string {
  return `"${ballotText(version)}"`;
}

/** Why a condition on the tags failed. `ifMatch`: the header, if there was one. */
export function mismatchDetail(current: Ballot, ifMatch: string | undefined): string {
  const now = `The object's ETag is ${entityTag(current)} now.`;
  const tags = ifMatch === undefined ? null : parseEntityTags(ifMatch);
  if (tags?.kind !== 'versions' || !tags.hasWeak) return now;
  return (
    `${now} If-Match has a weak tag, which never matches there: send the tag without the W/, which a proxy that ` +
    'compresses may have added.'
  );
}

/** Reads `*` or a list of entity tags; null when it is neither. */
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
