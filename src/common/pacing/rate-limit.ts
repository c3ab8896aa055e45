/** Rate limiter for background work. Call `spend` after each chunk; it resolves when the next one may start. */
import type { BytePacer } from './byte-pacer.ts';
import type { Pauses } from './pauses.ts';

export class RateLimit {
  readonly #pacer: BytePacer;
  readonly #sleeper: Pauses;
  readonly #maxWaitMs: number;

  /** @param maxWaitMs - Caps a single wait. The remaining debt carries over to the next chunk. */
  constructor(pacer: BytePacer, sleeper: Pauses, maxWaitMs: number) {
    this.#pacer = pacer;
    this.#sleeper = sleeper;
    this.#maxWaitMs = maxWaitMs;
  }

  /** In bytes per second. */
  get rate(): number {
    return this.#pacer.rate;
  }

  /** Adjusts the rate to the client slowdown (latency-watch.ts). Call once per second. */
  follow(slowdown: number): void {
    this.#pacer.follow(slowdown, this.#sleeper.clock.monotonicNow());
  }

  async spend(bytes: number): Promise<void> {
    if (bytes === 0) return;
    const waitMs = Math.min(this.#pacer.spend(bytes, this.#sleeper.clock.monotonicNow()), this.#maxWaitMs);
    if (waitMs >= 1) await this.#sleeper.wait(waitMs);
  }
}
