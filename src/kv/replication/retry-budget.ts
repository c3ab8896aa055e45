/**
 * Token bucket that limits this node's retries, which would otherwise add load when the replicas are already
 * overloaded. Tokens accrue over time and with each successful operation. Each retry takes one token.
 *
 * If the bucket is empty, the retry is delayed by at most `waitMsMax`. The retry is not rejected, because a retry by
 * the client would cost more. Source: protocol#overload.
 */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';

export interface RetryBudgetOptions {
  /** Tokens earned per successful operation. */
  readonly tokensPerSuccess: number;
  /**
   * Tokens earned per second regardless of successes. Higher values speed up contended keys but add load during faults.
   */
  readonly perSecond: number;
  /** Bucket capacity: the number of retries that a sudden fault can trigger at once. */
  readonly burst: number;
  readonly waitMsMax: number;
}

export class RetryBudget {
  readonly #options: RetryBudgetOptions;
  #tokens: number;
  #refilledAt: MonotonicMs;

  constructor(now: MonotonicMs, options: RetryBudgetOptions) {
    this.#options = options;
    this.#tokens = options.burst;
    this.#refilledAt = now;
  }

  recordSuccess(): void {
    this.#tokens = Math.min(this.#options.burst, this.#tokens + this.#options.tokensPerSuccess);
  }

  /** Takes a token and returns the milliseconds that the retry must wait in addition to its backoff. */
  take(now: MonotonicMs): number {
    const { perSecond, burst, waitMsMax } = this.#options;
    const earnedTokens = (Math.max(0, elapsedMs(this.#refilledAt, now)) * perSecond) / 1_000;
    this.#refilledAt = now;
    const maxDebt = (waitMsMax * perSecond) / 1_000;
    this.#tokens = Math.max(Math.min(burst, this.#tokens + earnedTokens) - 1, -maxDebt);
    return this.#tokens >= 0 ? 0 : (-this.#tokens * 1_000) / perSecond;
  }
}
