import type { Clock } from '../ports/clock.ts';

interface Waiter {
  readonly weight: number;
  readonly start: () => void;
}

/** A weighted semaphore that serves waiting clients round-robin. The caller must bound the number of waiters. */
export class FairSemaphore {
  readonly #clock: Clock;
  readonly #capacity: number;
  readonly #clientCapacity: number;
  readonly #usedByClient = new Map<string, number>();
  /** One queue per client. The map's order is the round-robin order. */
  readonly #waiters = new Map<string, Waiter[]>();
  #usedWeight = 0;

  /** @param clientCapacity - Maximum weight per client, so that one slow client cannot block the others. */
  constructor(clock: Clock, capacity: number, clientCapacity = Infinity) {
    this.#clientCapacity = clientCapacity;
    this.#clock = clock;
    this.#capacity = capacity;
  }

  /**
   * Runs `work` once `weight` units of capacity are free. If `weight` exceeds the total capacity, `work` runs alone.
   */
  async run<T>(client: string, weight: number, work: () => Promise<T>): Promise<T> {
    if (this.#waiters.size === 0 && this.#hasCapacity(weight) && this.#hasClientCapacity(client, weight))
      this.#adjustUsage(client, weight);
    else
      await new Promise<void>((start) => {
        const queue = this.#waiters.get(client) ?? [];
        queue.push({ weight, start });
        this.#waiters.set(client, queue);
        this.#startWaiters();
      });
    try {
      return await work();
    } finally {
      this.#adjustUsage(client, -weight);
      this.#startWaiters();
    }
  }

  #hasCapacity(weight: number): boolean {
    return this.#usedWeight === 0 || this.#usedWeight + weight <= this.#capacity;
  }

  #hasClientCapacity(client: string, weight: number): boolean {
    const used = this.#usedByClient.get(client);
    return used === undefined || used + weight <= this.#clientCapacity;
  }

  #adjustUsage(client: string, weight: number): void {
    this.#usedWeight += weight;
    const used = (this.#usedByClient.get(client) ?? 0) + weight;
    if (used === 0) this.#usedByClient.delete(client);
    else this.#usedByClient.set(client, used);
  }

  #startWaiters(): void {
    for (const [client, queue] of this.#waiters) {
      const [next] = queue;
      if (next === undefined || !this.#hasClientCapacity(client, next.weight)) continue;
      if (!this.#hasCapacity(next.weight)) return;
      queue.shift();
      this.#adjustUsage(client, next.weight);
      // Start on a timer, so that a queue of CPU-bound tasks still yields to the event loop.
      this.#clock.after(0, next.start);
      this.#waiters.delete(client);
      if (queue.length > 0) this.#waiters.set(client, queue);
    }
  }
}
