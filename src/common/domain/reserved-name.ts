/**
 * Names that no client can send begin with NUL. They are registers like all others, for what the service keeps beside
 * the objects.
 */
export const RESERVED_MARK = '\0';

export function isReservedName(name: string): boolean {
  return name.startsWith(RESERVED_MARK);
}
