/**
 * An adaptive concurrency limit (AIMD) driven by event-loop lag. When the CPU is saturated, more concurrency adds no
 * throughput. Requests only occupy memory for longer, and eventually replica RPCs time out and are retried. Excess
 * requests are queued with their bodies unread, and dequeued round-robin across clients. The visitors of a group
 * share one turn.
 */
import { elapsedMs } from '../../../common/domain/instant.ts';
import { FairQueue } from '../../../common/pacing/fair-queue.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import { getGroupKey, type Client } from './client.ts';

/** Enough to keep the disk and the other nodes busy. */
const MIN_LIMIT = 128;
const SAMPLE_INTERVAL_MS = 50;
/** Lag above this indicates overload. */
const MAX_LAG_MS = 100;
const DECREASE_FACTOR = 0.75;
const INCREASE_STEP = 8;

export class ConcurrencyLimiter {
  readonly #clock: Clock;
  /** Has one entry for each queued request: the key of its group. */
  readonly #turns = new FairQueue<string>();
  /** No queue is empty. */
  readonly #queuesByGroup = new Map<string, FairQueue<() => void>>();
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
  begin(client: Client): Promise<void> | null {
    if (!this.#isMeasuring) this.#sampleLag();
    if (this.#inFlight < this.#limit) {
      this.#inFlight++;
      return null;
    }
    return new Promise((resolve) => {
      const group = getGroupKey(client);
      const queue = this.#queuesByGroup.get(group) ?? new FairQueue();
      queue.push(client.key, resolve);
      this.#queuesByGroup.set(group, queue);
      this.#turns.push(group, group);
    });
  }

  /** Counts a request again that has had its turn, and has called `end` in order to wait for its client. */
  resume(): void {
    this.#inFlight++;
  }

  end(): void {
    this.#inFlight--;
    this.#dispatch();
  }

  #dispatch(): void {
    while (this.#turns.length > 0 && this.#inFlight < this.#limit) {
      this.#inFlight++;
      const group = this.#turns.shift() as string;
      const queue = this.#queuesByGroup.get(group);
      queue?.shift()?.();
      if (queue?.length === 0) this.#queuesByGroup.delete(group);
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
