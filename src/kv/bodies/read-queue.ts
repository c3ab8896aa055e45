/**
 * Limits the concurrent reads of object data on a replica.
 *
 * File operations share one thread pool. Without a limit, the reads of a saturated disk and their retries would queue
 * ahead of every fsync, until the disk monitor took the disk for failed. Source: protocol#overload.
 */
import { elapsedMs, type MonotonicMs } from '../../common/domain/instant.ts';
import type { Clock } from '../../common/ports/clock.ts';

/** Half of the thread pool (bin/dht.js). */
const MAX_READS = 8;

interface Waiter {
  readonly queuedAt: MonotonicMs;
  readonly maxWaitMs: number;
  readonly resolve: (isAdmitted: boolean) => void;
}

export class ReadQueue {
  readonly #clock: Clock;
  /** Oldest first. Bounded, because each new request removes the expired ones. */
  readonly #waiters: Waiter[] = [];
  #readCount = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Runs `read` in order of arrival. Resolves to null without running it if half of the caller's time has passed by
   * then, because the caller would probably time out and the disk would have worked for nothing.
   */
  async run<T>(remainingMs: number, read: () => Promise<T>): Promise<T | null> {
    if (this.#readCount < MAX_READS) this.#readCount++;
    else if (!(await this.#wait(remainingMs / 2))) return null;
    try {
      return await read();
    } finally {
      this.#dropExpired();
      const next = this.#waiters.shift();
      if (next === undefined) this.#readCount--;
      else next.resolve(true);
    }
  }

  #wait(maxWaitMs: number): Promise<boolean> {
    this.#dropExpired();
    return new Promise((resolve) => this.#waiters.push({ queuedAt: this.#clock.monotonicNow(), maxWaitMs, resolve }));
  }

  #dropExpired(): void {
    for (let oldest = this.#waiters[0]; oldest !== undefined; oldest = this.#waiters[0]) {
      if (elapsedMs(oldest.queuedAt, this.#clock.monotonicNow()) <= oldest.maxWaitMs) return;
      this.#waiters.shift()?.resolve(false);
    }
  }
}
