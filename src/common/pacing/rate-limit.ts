/** Rate limiter for background work. Call `spend` after each chunk; it resolves when the next one may start. */
import type { BytePacer } from './byte-pacer.ts';
import type { Sleeper } from './sleeper.ts';

export class RateLimit {
  readonly #pacer: BytePacer;
  readonly #sleeper: Sleeper;
  readonly #maxWaitMs: number;

  /** @param maxWaitMs - Caps a single wait. Any excess delay is carried over to the next chunk. */
  constructor(pacer: BytePacer, sleeper: Sleeper, maxWaitMs: number) {
    this.#pacer = pacer;
    this.#sleeper = sleeper;
    this.#maxWaitMs = maxWaitMs;
  }

  /** In bytes per second. */
  get rate(): number {
    return this.#pacer.rate;
  }

  /**
   * Adapts the rate to foreground load. Call once per second.
   *
   * @param slowdown - Client request latency relative to its baseline (see latency-monitor.ts).
   */
  adjust(slowdown: number): void {
    this.#pacer.adjust(slowdown, this.#sleeper.clock.monotonicNow());
  }

  async spend(bytes: number): Promise<void> {
    if (bytes === 0) return;
    const waitMs = Math.min(this.#pacer.consume(bytes, this.#sleeper.clock.monotonicNow()), this.#maxWaitMs);
    if (waitMs >= 1) await this.#sleeper.wait(waitMs);
  }
}
