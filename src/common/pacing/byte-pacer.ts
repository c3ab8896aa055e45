/**
 * Byte pacer: how fast background work may move bytes. A token bucket whose rate follows the slowdown of clients
 * (latency-watch.ts) to SLOWDOWN_WANTED. Above it the rate falls by as much as they wait too long, from what really
 * moved; below it the rate grows, the more slowly the nearer it is. While nobody waits it doubles each second, so that
 * it soon is no limit. Never below `rateMin`: repair that stands still is a second failure away from a loss.
 *
 * Work is done first and paid for afterwards: who spends gets to know how long to wait before the next piece, so that
 * no piece is too large to be paid.
 *
 * Pure: time comes in. One pacer for each direction of each kind of work that shouldn't starve another.
 * Cost: two additions for each piece.
 * Source: protocol#repair.
 */
import { elapsedMs, type MonotonicMs } from '../domain/instant.ts';

export interface BytePacerOptions {
  /** Bytes a second: at least, at the start, and at most. */
  readonly rateMin: number;
  readonly rateStart: number;
  readonly rateMax: number;
  /** Bytes that may pass at once after a rest. Higher: short work isn't delayed at all; lower: smoother. */
  readonly burstBytes: number;
}

/** Latency of 1.6 times the usual: what it varies by leaves it below twice. */
const SLOWDOWN_WANTED = 0.6;
/** Of the rate: most that it grows by in a step once clients have waited, and before. */
const GROWTH = 0.4;
const FIRST_GROWTH = 1;
/** Steps without any slowdown after which it grows as at first. */
const CALM_STEPS = 5;
/** Least part of the rate that a step leaves. */
const KEPT_MIN = 0.5;

export class BytePacer {
  readonly #options: BytePacerOptions;
  #rate: number;
  /** Bytes that may pass now; below 0: a debt. */
  #credit: number;
  #at: MonotonicMs;
  /** Since the rate was last set. */
  #moved = 0;
  #setAt: MonotonicMs;
  /** Steps since clients were slowed down. */
  #calmSteps = CALM_STEPS;

  constructor(options: BytePacerOptions, now: MonotonicMs) {
    this.#options = options;
    this.#rate = options.rateStart;
    this.#credit = options.burstBytes;
    this.#at = now;
    this.#setAt = now;
  }

  /** Bytes a second. */
  get rate(): number {
    return this.#rate;
  }

  /** Books the bytes; milliseconds to wait before the next piece. */
  spend(bytes: number, now: MonotonicMs): number {
    this.#settle(now);
    this.#credit -= bytes;
    this.#moved += bytes;
    return this.#credit >= 0 ? 0 : (-this.#credit / this.#rate) * 1000;
  }

  /** One step, once a second. */
  follow(slowdown: number, now: MonotonicMs): void {
    this.#settle(now);
    this.#calmSteps = slowdown === 0 ? this.#calmSteps + 1 : 0;
    if (slowdown > SLOWDOWN_WANTED) {
      const moving = this.#movingRate(now);
      const kept = Math.max(KEPT_MIN, (1 + SLOWDOWN_WANTED) / (1 + slowdown));
      // Clients don't wait for work that hardly moves anything.
      this.#set(moving < this.#options.rateMin ? this.#rate : Math.min(this.#rate, moving) * kept, now);
    } else {
      const growth = this.#calmSteps >= CALM_STEPS ? FIRST_GROWTH : GROWTH;
      this.#set(this.#rate * (1 + growth * (1 - slowdown / SLOWDOWN_WANTED)), now);
    }
  }

  #movingRate(now: MonotonicMs): number {
    return this.#moved / Math.max(0.001, elapsedMs(this.#setAt, now) / 1000);
  }

  #set(rate: number, now: MonotonicMs): void {
    this.#rate = Math.min(this.#options.rateMax, Math.max(this.#options.rateMin, rate));
    this.#moved = 0;
    this.#setAt = now;
  }

  #settle(now: MonotonicMs): void {
    this.#credit = Math.min(this.#options.burstBytes, this.#credit + (elapsedMs(this.#at, now) / 1000) * this.#rate);
    this.#at = now;
  }
}
