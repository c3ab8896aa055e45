/**
 * An adaptive concurrency limit (AIMD) driven by event-loop lag. When the CPU is saturated, more concurrency adds no
 * throughput. Requests only occupy memory for longer, and eventually replica RPCs time out and are retried. Excess
 * requests are queued with their bodies unread, and dequeued round-robin across clients. The anonymous clients
 * share one turn.
 */
import { assertDefined } from '../../common/domain/assert.ts';
import { elapsedMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { ANONYMOUS_GROUP, type Client } from './client.ts';

/** Enough to keep the disk and the other nodes busy. */
const MIN_LIMIT = 128;
const SAMPLE_INTERVAL_MS = 50;
/** Lag above this indicates overload. */
const MAX_LAG_MS = 100;
const DECREASE_FACTOR = 0.75;
const INCREASE_STEP = 8;

/** Starts queued requests, by client. The map's order is the round-robin order. */
type Queues = Map<string, (() => void)[]>;

export class ConcurrencyLimiter {
  readonly #clock: Clock;
  readonly #queues: Queues = new Map();
  readonly #anonymousQueues: Queues = new Map();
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
      enqueue(client.isAnonymous ? this.#anonymousQueues : this.#queues, client.key, resolve);
      if (client.isAnonymous) enqueue(this.#queues, ANONYMOUS_GROUP, () => startNext(this.#anonymousQueues));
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
    while (this.#queues.size > 0 && this.#inFlight < this.#limit) {
      this.#inFlight++;
      startNext(this.#queues);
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

function enqueue(queues: Queues, client: string, start: () => void): void {
  const queue = queues.get(client);
  if (queue === undefined) queues.set(client, [start]);
  else queue.push(start);
}

function startNext(queues: Queues): void {
  const [client, queue] = assertDefined(queues.entries().next().value, 'a queued request');
  queues.delete(client);
  queue.shift()?.();
  if (queue.length > 0) queues.set(client, queue);
}
