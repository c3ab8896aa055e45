/**
 * Key prefix of the objects that hold internal metadata. Client keys cannot contain NUL, so they never collide with
 * these.
 */
export const RESERVED_PREFIX = '\0';

export function isReservedName(name: string): boolean {
  return name.startsWith(RESERVED_PREFIX);
}
