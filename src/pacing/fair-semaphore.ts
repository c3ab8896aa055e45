import type { Clock } from '../ports/clock.ts';

interface Waiter {
  readonly weight: number;
  readonly start: () => void;
}

/** A weighted semaphore that serves waiting clients round-robin. The caller must bound the number of waiters. */
export class FairSemaphore {
  readonly #clock: Clock;
  readonly #capacity: number;
  /** By client, in the order in which they are served. */
  readonly #waiters = new Map<string, Waiter[]>();
  #used = 0;

  constructor(clock: Clock, capacity: number) {
    this.#clock = clock;
    this.#capacity = capacity;
  }

  /** Runs `work` once `weight` is available. Work that is heavier than the capacity runs alone. */
  async run<T>(client: string, weight: number, work: () => Promise<T>): Promise<T> {
    if (this.#waiters.size === 0 && this.#fits(weight)) this.#used += weight;
    else
      await new Promise<void>((start) => {
        const queue = this.#waiters.get(client) ?? [];
        queue.push({ weight, start });
        this.#waiters.set(client, queue);
      });
    try {
      return await work();
    } finally {
      this.#used -= weight;
      this.#startWaiters();
    }
  }

  #fits(weight: number): boolean {
    return this.#used === 0 || this.#used + weight <= this.#capacity;
  }

  #startWaiters(): void {
    for (const [client, queue] of this.#waiters) {
      const [next] = queue;
      if (next === undefined || !this.#fits(next.weight)) return;
      queue.shift();
      this.#used += next.weight;
      // Work that needs no I/O would otherwise run the whole queue without yielding to the event loop.
      this.#clock.after(0, next.start);
      this.#waiters.delete(client);
      if (queue.length > 0) this.#waiters.set(client, queue);
    }
  }
}
