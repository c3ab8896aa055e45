/** Rate limiter for background work. Call `spend` after each chunk; it resolves when the next one may start. */
import type { BytePacer } from './byte-pacer.ts';
import type { Sleeper } from './sleeper.ts';

export class RateLimit {
  readonly #pacer: BytePacer;
  readonly #sleeper: Sleeper;
  readonly #maxWaitMs: number;

  /** @param maxWaitMs - Caps a single wait. The remaining debt carries over to the next chunk. */
  constructor(pacer: BytePacer, sleeper: Sleeper, maxWaitMs: number) {
    this.#pacer = pacer;
    this.#sleeper = sleeper;
    this.#maxWaitMs = maxWaitMs;
  }

  /** In bytes per second. */
  get rate(): number {
    return this.#pacer.rate;
  }

  /** Adjusts the rate to the client slowdown (latency-monitor.ts). Call once per second. */
  adjust(slowdown: number): void {
    this.#pacer.adjust(slowdown, this.#sleeper.clock.monotonicNow());
  }

  async spend(bytes: number): Promise<void> {
    if (bytes === 0) return;
    const waitMs = Math.min(this.#pacer.spend(bytes, this.#sleeper.clock.monotonicNow()), this.#maxWaitMs);
    if (waitMs >= 1) await this.#sleeper.wait(waitMs);
  }
}
