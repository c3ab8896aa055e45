/** Rate limit of background work. Call `spend` after each piece; it resolves when the next one may start. */
import type { BytePacer } from './byte-pacer.ts';
import type { Pauses } from './pauses.ts';

export class RateLimit {
  readonly #pacer: BytePacer;
  readonly #pauses: Pauses;
  readonly #waitMsMax: number;

  /** `waitMsMax`: nobody waits longer at once; what is left of the debt is paid with the next piece. */
  constructor(pacer: BytePacer, pauses: Pauses, waitMsMax: number) {
    this.#pacer = pacer;
    this.#pauses = pauses;
    this.#waitMsMax = waitMsMax;
  }

  /** Bytes a second. */
  get rate(): number {
    return this.#pacer.rate;
  }

  /** Once a second, with the slowdown of clients (latency-watch.ts). */
  follow(slowdown: number): void {
    this.#pacer.follow(slowdown, this.#pauses.clock.monotonicNow());
  }

  async spend(bytes: number): Promise<void> {
    if (bytes === 0) return;
    const waitMs = Math.min(this.#pacer.spend(bytes, this.#pauses.clock.monotonicNow()), this.#waitMsMax);
    if (waitMs >= 1) await this.#pauses.wait(waitMs);
  }
}
