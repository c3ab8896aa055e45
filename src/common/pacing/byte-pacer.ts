/**
 * An adaptive token bucket for background transfers. "Slowdown" is the relative increase in client latency (see
 * latency-monitor.ts). If the slowdown exceeds TARGET_SLOWDOWN, the rate is reduced in proportion to the excess.
 * Otherwise the rate grows, by up to a factor of two per second. The rate never falls below `rateMin`, because a
 * stalled repair risks data loss on the next failure.
 *
 * Bytes are charged after the transfer and the caller then waits until the balance recovers, so a chunk may exceed the
 * burst size. Use a separate instance for each direction and kind of work. Source: protocol#repair.
 */
import { elapsedMs, type MonotonicMs } from '../domain/instant.ts';

export interface BytePacerOptions {
  /** Minimum, initial and maximum rates, in bytes per second. */
  readonly rateMin: number;
  readonly rateStart: number;
  readonly rateMax: number;
  /** Bucket capacity. A larger burst avoids delaying short jobs; a smaller one smooths the traffic. */
  readonly burstBytes: number;
}

/** Client latency may rise to 1.6 times the baseline. This leaves a margin below the goal of at most 2 times. */
const TARGET_SLOWDOWN = 0.6;
/** Maximum relative rate increase per adjustment. FAST_GROWTH applies if there has been no recent slowdown. */
const GROWTH = 0.4;
const FAST_GROWTH = 1;
/** Number of consecutive adjustments without a slowdown before fast growth resumes. */
const FAST_GROWTH_AFTER_STEPS = 5;
/** A single adjustment at most halves the rate. */
const MIN_DECREASE_FACTOR = 0.5;

export class BytePacer {
  readonly #options: BytePacerOptions;
  #rate: number;
  /** Available tokens in bytes. Negative values are debt. */
  #tokens: number;
  #refilledAt: MonotonicMs;
  /** Bytes transferred since the last rate change. */
  #transferredBytes = 0;
  #rateSetAt: MonotonicMs;
  #stepsWithoutSlowdown = FAST_GROWTH_AFTER_STEPS;

  constructor(options: BytePacerOptions, now: MonotonicMs) {
    this.#options = options;
    this.#rate = options.rateStart;
    this.#tokens = options.burstBytes;
    this.#refilledAt = now;
    this.#rateSetAt = now;
  }

  /** In bytes per second. */
  get rate(): number {
    return this.#rate;
  }

  /** Charges the bytes and returns the milliseconds to wait before the next chunk. */
  consume(bytes: number, now: MonotonicMs): number {
    this.#refill(now);
    this.#tokens -= bytes;
    this.#transferredBytes += bytes;
    return this.#tokens >= 0 ? 0 : (-this.#tokens / this.#rate) * 1000;
  }

  /** Adjusts the rate. Call once per second. */
  adjust(slowdown: number, now: MonotonicMs): void {
    this.#refill(now);
    this.#stepsWithoutSlowdown = slowdown === 0 ? this.#stepsWithoutSlowdown + 1 : 0;
    if (slowdown > TARGET_SLOWDOWN) {
      const throughput = this.#measureThroughput(now);
      const factor = Math.max(MIN_DECREASE_FACTOR, (1 + TARGET_SLOWDOWN) / (1 + slowdown));
      // Work that transfers almost nothing cannot be causing the slowdown.
      this.#setRate(throughput < this.#options.rateMin ? this.#rate : Math.min(this.#rate, throughput) * factor, now);
    } else {
      const growth = this.#stepsWithoutSlowdown >= FAST_GROWTH_AFTER_STEPS ? FAST_GROWTH : GROWTH;
      this.#setRate(this.#rate * (1 + growth * (1 - slowdown / TARGET_SLOWDOWN)), now);
    }
  }

  #measureThroughput(now: MonotonicMs): number {
    return this.#transferredBytes / Math.max(0.001, elapsedMs(this.#rateSetAt, now) / 1000);
  }

  #setRate(rate: number, now: MonotonicMs): void {
    this.#rate = Math.min(this.#options.rateMax, Math.max(this.#options.rateMin, rate));
    this.#transferredBytes = 0;
    this.#rateSetAt = now;
  }

  #refill(now: MonotonicMs): void {
    this.#tokens = Math.min(
      this.#options.burstBytes,
      this.#tokens + (elapsedMs(this.#refilledAt, now) / 1000) * this.#rate,
    );
    this.#refilledAt = now;
  }
}
