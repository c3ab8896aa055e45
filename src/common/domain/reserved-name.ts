/**
 * Prefix of the names under which internal metadata is stored in the object namespace. Clients cannot send NUL, so
 * these names never collide with theirs.
 */
export const RESERVED_PREFIX = '\0';

export function isReservedName(name: string): boolean {
  return name.startsWith(RESERVED_PREFIX);
}
