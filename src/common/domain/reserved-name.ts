/**
 * Prefix of internal names. Clients cannot send NUL, so these never collide with objects. They are stored in ordinary
 * registers.
 */
export const RESERVED_PREFIX = '\0';

export function isReservedName(name: string): boolean {
  return name.startsWith(RESERVED_PREFIX);
}
