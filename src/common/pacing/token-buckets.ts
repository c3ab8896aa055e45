/** One token bucket per key, in bounded memory. The least recently charged bucket is forgotten first. */
import type { Clock } from '../ports/clock.ts';

export interface TokenRate {
  readonly burst: number;
  /** The time in which a bucket regains one token. */
  readonly intervalMs: number;
}

const MAX_BUCKETS = 10_000;

export class TokenBuckets {
  readonly #clock: Clock;
  /** The monotonic time at which each bucket will be full again, in LRU order. */
  readonly #fullAt = new Map<string, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns the milliseconds until the bucket has a token, or 0 if it has one. */
  getDelayMs(key: string, { burst, intervalMs }: TokenRate): number {
    const now = this.#clock.monotonicNow();
    return Math.max(0, (this.#fullAt.get(key) ?? now) - now - (burst - 1) * intervalMs);
  }

  /** Consumes a token. An empty bucket goes into debt. */
  charge(key: string, { intervalMs }: TokenRate): void {
    const now = this.#clock.monotonicNow();
    const fullAt = Math.max(this.#fullAt.get(key) ?? now, now) + intervalMs;
    this.#fullAt.delete(key);
    this.#fullAt.set(key, fullAt);
    if (this.#fullAt.size <= MAX_BUCKETS) return;
    const [oldest = ''] = this.#fullAt.keys();
    this.#fullAt.delete(oldest);
  }
}
