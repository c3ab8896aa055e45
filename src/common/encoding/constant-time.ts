import { timingSafeEqual } from 'node:crypto';

/** Compares two signatures in a time that reveals only whether their lengths are equal. */
export function constantTimeEqual(actual: string, expected: string): boolean {
  const a = Buffer.from(actual);
  const b = Buffer.from(expected);
  return a.length === b.length && timingSafeEqual(a, b);
}
