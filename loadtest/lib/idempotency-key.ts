/**
 * Returns a UUIDv7 `Idempotency-Key`. Reusing it for every attempt of a write prevents a retry from overwriting a later
 * write. The clocks of the load generator and the nodes must be synchronized.
 */
import type { SeededRandom } from './keys.ts';

export function createIdempotencyKey(startMs: number, random: SeededRandom): string {
  const digits = (count: number): string =>
    Array.from({ length: count }, () => random.nextInt(16).toString(16)).join('');
  const time = startMs.toString(16).padStart(12, '0');
  return `${time.slice(0, 8)}-${time.slice(8)}-7${digits(3)}-8${digits(3)}-${digits(12)}`;
}
