/**
 * An adaptive concurrency limit (AIMD) driven by event-loop lag. When the CPU is saturated, more concurrency adds no
 * throughput. Requests only occupy memory for longer, and eventually replica RPCs time out and are retried. Excess
 * requests are queued with their bodies unread, and dequeued round-robin across clients.
 */
import { elapsedMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';

/** Enough to keep the disk and the other nodes busy. */
const MIN_LIMIT = 128;
const SAMPLE_INTERVAL_MS = 50;
/** Lag above this indicates overload. */
const MAX_LAG_MS = 100;
const DECREASE_FACTOR = 0.75;
const INCREASE_STEP = 8;

export class ConcurrencyLimiter {
  readonly #clock: Clock;
  /** Queued requests by client, in round-robin order. */
  readonly #queues = new Map<string, (() => void)[]>();
  #limit = Infinity;
  #inFlight = 0;
  #isMeasuring = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Returns null if the request may start immediately. Otherwise returns a promise that resolves when the request is
   * dequeued. The caller must call `end` in both cases.
   */
  begin(client: string): Promise<void> | null {
    if (!this.#isMeasuring) this.#sampleLag();
    if (this.#inFlight < this.#limit) {
      this.#inFlight++;
      return null;
    }
    return new Promise((resolve) => {
      const queue = this.#queues.get(client);
      if (queue === undefined) this.#queues.set(client, [resolve]);
      else queue.push(resolve);
    });
  }

  end(): void {
    this.#inFlight--;
    this.#dispatch();
  }

  #dispatch(): void {
    for (const [client, requests] of this.#queues) {
      if (this.#inFlight >= this.#limit) return;
      this.#inFlight++;
      requests.shift()?.();
      this.#queues.delete(client);
      if (requests.length > 0) this.#queues.set(client, requests);
    }
  }

  /** Samples the lag repeatedly for as long as requests are in flight. */
  #sampleLag(): void {
    this.#isMeasuring = true;
    const scheduledAt = this.#clock.monotonicNow();
    this.#clock.after(SAMPLE_INTERVAL_MS, () => {
      const lagMs = elapsedMs(scheduledAt, this.#clock.monotonicNow()) - SAMPLE_INTERVAL_MS;
      if (lagMs > MAX_LAG_MS)
        this.#limit = Math.max(MIN_LIMIT, Math.floor(Math.min(this.#limit, this.#inFlight) * DECREASE_FACTOR));
      else this.#limit += INCREASE_STEP;
      this.#dispatch();
      if (this.#inFlight > 0) return this.#sampleLag();
      this.#isMeasuring = false;
      this.#limit = Infinity;
    });
  }
}
