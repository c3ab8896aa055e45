/**
 * Entity tags. A tag matches an object if it is its ETag, which is the same as in S3 and depends on the content, or its
 * `x-dht-version` token, which is unique to each write and makes If-Match an exact compare-and-swap. Weak tags match
 * only in If-None-Match. Source: [RFC 9110] "ETag", "If-Match", "If-None-Match".
 */
import { parseBallot } from '../../../common/domain/registers/ballot.ts';
import type { ObjectVersion } from '../../../model/records/object-version.ts';

/** Without quotes. */
export type EntityTags = 'any' | { readonly strong: readonly string[]; readonly weak: readonly string[] };

/** A current version and its `x-dht-version` token. */
export interface Validators {
  readonly version: ObjectVersion;
  readonly revision: string;
}

export const INVALID_IF_MATCH_MESSAGE =
  'If-Match must be "*" or a list of quoted entity tags: the ETag, or the x-dht-version token in quotes.';

export function formatEtag({ content }: ObjectVersion): string {
  return `"${content.etag}"`;
}

export function matchesTags(
  tags: EntityTags,
  { version, revision }: Validators,
  comparison: 'strong' | 'weak',
): boolean {
  if (tags === 'any') return true;
  const candidates = comparison === 'weak' ? [...tags.strong, ...tags.weak] : tags.strong;
  return candidates.includes(revision) || candidates.includes(version.content.etag);
}

/** Whether an If-Match header can match by ETag, rather than only by version token or by existence. */
export function comparesEtag(ifMatch: string | undefined): boolean {
  const tags = ifMatch === undefined ? null : parseEntityTags(ifMatch);
  return tags !== null && tags !== 'any' && tags.strong.some((tag) => parseBallot(tag) === null);
}

/** Returns the error detail for a failed precondition, given the request's If-Match header. */
export function describeMismatch({ version, revision }: Validators, ifMatch: string | undefined): string {
  const detail = `The current ETag is ${formatEtag(version)}, and the current version is "${revision}".`;
  const tags = ifMatch === undefined ? null : parseEntityTags(ifMatch);
  if (tags === null || tags === 'any' || tags.weak.length === 0) return detail;
  return (
    `${detail} If-Match contains a weak tag, which never matches. Remove the W/ prefix, which a compressing proxy ` +
    'may have added.'
  );
}

/** Parses `*` or a list of entity tags. Returns null if the header is malformed. */
export function parseEntityTags(header: string): EntityTags | null {
  const text = header.trim();
  if (text === '*') return 'any';
  const tags = { strong: [] as string[], weak: [] as string[] };
  const item = /[ \t,]*(W\/)?"([\x21\x23-\x7e\x80-\xff]*)"[ \t]*(?:,|$)/y;
  while (item.lastIndex < text.length) {
    const match = item.exec(text);
    if (match === null) return null;
    (match[1] === undefined ? tags.strong : tags.weak).push(match[2] ?? '');
  }
  return text === '' ? null : tags;
}
