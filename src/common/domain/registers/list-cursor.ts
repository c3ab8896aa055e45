/**
 * Opaque listing cursor: the base64url encoding of a format version, an entry kind, and the last object name or common
 * prefix returned. The next page starts after that entry regardless of concurrent writes. A listing therefore never
 * repeats an object, and never skips an object that exists throughout the listing.
 */
import { getPrefixUpperBound } from './name-order.ts';
import { MAX_NAME_BYTES } from '../limits.ts';

/** The last entry that a listing returned. */
export type ListPosition =
  | { readonly kind: 'name'; readonly text: string }
  /** A common prefix. The next page skips all names that start with it. */
  | { readonly kind: 'prefix'; readonly text: string };

/** The lower bound of the next page, or null if no name can follow. */
export type ListLowerBound = { readonly name: string; readonly isInclusive: boolean } | null;

const VERSION = 1;
const KINDS = ['name', 'prefix'] as const;
/** Rejects cursors that contain invalid UTF-8. */
const UTF8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

export function encodeCursor(position: ListPosition): string {
  return Buffer.concat([Buffer.from([VERSION, KINDS.indexOf(position.kind)]), Buffer.from(position.text)]).toString(
    'base64url',
  );
}

/** Returns null for an invalid cursor. */
export function parseCursor(cursor: string): ListPosition | null {
  const bytes = Buffer.from(cursor, 'base64url');
  const kind = KINDS[bytes[1] ?? KINDS.length];
  if (
    bytes[0] !== VERSION ||
    kind === undefined ||
    bytes.length > 2 + MAX_NAME_BYTES ||
    bytes.toString('base64url') !== cursor
  )
    return null;
  try {
    return { kind, text: UTF8.decode(bytes.subarray(2)) };
  } catch {
    return null;
  }
}

/** Returns the lower bound for resuming a listing after `position`. */
export function getResumeBound(position: ListPosition): ListLowerBound {
  if (position.kind === 'name') return { name: position.text, isInclusive: false };
  const next = getPrefixUpperBound(position.text);
  if (next === null) return null;
  // A prefix of the maximum name length matches only itself.
  return Buffer.byteLength(next) > MAX_NAME_BYTES
    ? { name: position.text, isInclusive: false }
    : { name: next, isInclusive: true };
}

/** Returns the common prefix that the name rolls up into, or null if it is listed individually. */
export function findCommonPrefix(name: string, prefix: string, delimiter: string | null): string | null {
  const index = delimiter === null ? -1 : name.indexOf(delimiter, prefix.length);
  return index < 0 || delimiter === null ? null : name.slice(0, index + delimiter.length);
}
