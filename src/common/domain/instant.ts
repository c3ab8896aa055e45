/**
 * Branded timestamps. Monotonic time is used for durations and timeouts. Wall time is used only for version timestamps
 * (Last-Modified and ballots). Mixing them is a compile error. Arithmetic drops the brand, so use these helpers.
 */
import type { Brand } from './ids.ts';

/** Milliseconds since an arbitrary origin. Never decreases. */
export type MonotonicMs = Brand<number, 'MonotonicMs'>;
/** Unix time in milliseconds according to the local clock. May jump. */
export type WallMs = Brand<number, 'WallMs'>;

/** Unix time in milliseconds that has passed according to a majority of the clocks (ports/cluster-time.ts). */
export type ConfirmedMs = Brand<number, 'ConfirmedMs'>;

export function elapsedMs(from: MonotonicMs, to: MonotonicMs): number {
  return to - from;
}

export function plusMs(instant: MonotonicMs, deltaMs: number): MonotonicMs {
  return (instant + deltaMs) as MonotonicMs;
}

export function isAtOrAfter(instant: MonotonicMs, deadline: MonotonicMs): boolean {
  return instant >= deadline;
}
