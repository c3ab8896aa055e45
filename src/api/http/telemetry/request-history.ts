/** Counts this node's recent requests by operation, so that the console can chart them without Prometheus. */
import {
  ACTIVITY_INTERVAL_COUNT,
  ACTIVITY_INTERVAL_MS,
  LATENCY_BOUNDS_SECONDS,
  type RequestSample,
} from '../../../common/domain/status/activity.ts';
import type { Clock } from '../../../common/ports/clock.ts';

interface Counts {
  clientErrors: number;
  serverErrors: number;
  readonly latencies: number[];
}

interface Slot {
  readonly interval: number;
  readonly operations: Map<string, Counts>;
}

export class RequestHistory {
  readonly #clock: Pick<Clock, 'wallNow'>;
  /** A ring buffer, indexed by interval. */
  readonly #slots = new Map<number, Slot>();

  constructor(clock: Pick<Clock, 'wallNow'>) {
    this.#clock = clock;
  }

  /** @param operation - From a fixed set, never from client input. */
  record(operation: string, status: number, seconds: number): void {
    const counts = this.#getCounts(operation);
    if (status >= 500) counts.serverErrors++;
    else if (status >= 400) counts.clientErrors++;
    let index = 0;
    while (seconds > (LATENCY_BOUNDS_SECONDS[index] ?? Infinity)) index++;
    counts.latencies[index] = (counts.latencies[index] ?? 0) + 1;
  }

  listSamples(): RequestSample[] {
    const oldest = this.#getInterval() - ACTIVITY_INTERVAL_COUNT + 1;
    return [...this.#slots.values()]
      .filter(({ interval }) => interval >= oldest)
      .flatMap(({ interval, operations }) =>
        Array.from(operations, ([operation, counts]) => ({ operation, interval, ...counts })),
      );
  }

  #getCounts(operation: string): Counts {
    const interval = this.#getInterval();
    const index = interval % ACTIVITY_INTERVAL_COUNT;
    let slot = this.#slots.get(index);
    if (slot?.interval !== interval) this.#slots.set(index, (slot = { interval, operations: new Map() }));
    let counts = slot.operations.get(operation);
    if (counts === undefined) {
      const latencies = Array<number>(LATENCY_BOUNDS_SECONDS.length + 1).fill(0);
      slot.operations.set(operation, (counts = { clientErrors: 0, serverErrors: 0, latencies }));
    }
    return counts;
  }

  #getInterval(): number {
    return Math.floor(this.#clock.wallNow() / ACTIVITY_INTERVAL_MS);
  }
}
