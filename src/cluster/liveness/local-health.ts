/**
 * The local health score of Lifeguard, an extension of the SWIM failure detector.
 *
 * A node with a stalled event loop (garbage collection, CPU throttling, a paused container) processes acks late and
 * would suspect healthy peers. A late timer therefore raises the score and suppresses new suspicions for one ping
 * period. The score ranges from 0 (healthy) to 8 and scales the probe timeouts. Being falsely suspected also raises the
 * score. Each period without a stall lowers the score by one.
 *
 * Missed acks do not raise the score, because a dead peer would then degrade a healthy node's score. Source:
 * [Lifeguard] "Local Health Multiplier"; [memberlist] `awareness.go`.
 */
import { elapsedMs, plusMs, type MonotonicMs } from '../../common/domain/instant.ts';

export const MAX_HEALTH_SCORE = 8;

export interface LocalHealthOptions {
  /** Ping period. A local stall of more than half a period invalidates the pings in flight. */
  readonly periodMs: number;
}

export class LocalHealth {
  readonly #options: LocalHealthOptions;
  #localHealthScore = 0;
  #healthySince: MonotonicMs | null = null;
  #suppressedUntil: MonotonicMs | null = null;

  constructor(options: LocalHealthOptions) {
    this.#options = options;
  }

  /**
   * Records timer lag. Call on every tick.
   *
   * @returns True if the lag invalidates the pings in flight.
   */
  recordLag(lagMs: number, now: MonotonicMs): boolean {
    if (lagMs > this.#options.periodMs / 2) {
      this.#localHealthScore = Math.min(
        MAX_HEALTH_SCORE,
        this.#localHealthScore + Math.ceil(lagMs / this.#options.periodMs),
      );
      this.#healthySince = now;
      this.#suppressedUntil = plusMs(now, this.#options.periodMs);
      return true;
    }
    this.#healthySince ??= now;
    if (elapsedMs(this.#healthySince, now) >= this.#options.periodMs) {
      this.#localHealthScore = Math.max(0, this.#localHealthScore - 1);
      this.#healthySince = now;
    }
    return false;
  }

  /** Records that a peer falsely suspected this node. That suggests that this node is responding slowly. */
  recordFalseSuspicion(): void {
    this.#localHealthScore = Math.min(MAX_HEALTH_SCORE, this.#localHealthScore + 1);
  }

  get localHealthScore(): number {
    return this.#localHealthScore;
  }

  /** Timeout multiplier, from 1 to 8. */
  get timeoutFactor(): number {
    return Math.min(MAX_HEALTH_SCORE, 1 + this.#localHealthScore);
  }

  /** False for one period after a local stall. */
  canSuspect(now: MonotonicMs): boolean {
    return this.#suppressedUntil === null || now >= this.#suppressedUntil;
  }
}
