/**
 * Sheds the reads of object data that a replica's disk cannot serve in time. Otherwise, reads that have timed out and
 * their retries would queue up without bound, and every read would finish too late. Source: protocol#overload.
 */
import type { BodyId } from '../../../common/domain/ids.ts';
import { elapsedMs, plusMs, type MonotonicMs } from '../../../common/domain/instant.ts';
import type { Clock } from '../../../common/ports/clock.ts';

interface Read {
  readonly bodyId: BodyId;
  readonly timeoutMs: number;
  /** While the read waits, when it is dropped. While it runs, when it becomes overdue. */
  deadline: MonotonicMs;
}

interface Waiter {
  readonly read: Read;
  readonly resolve: (isStarted: boolean) => void;
}

export class ReadQueue {
  readonly #clock: Clock;
  readonly #maxReads: number;
  /** Oldest first. Bounded, because each new read removes the expired ones. */
  readonly #waiters: Waiter[] = [];
  #running: Read[] = [];
  /** Reads that have run for longer than their timeout. They hold no slot, so that a hung file blocks no other. */
  readonly #overdue = new Set<Read>();

  constructor(clock: Clock, maxReads: number) {
    this.#clock = clock;
    this.#maxReads = maxReads;
  }

  get isFull(): boolean {
    return this.#running.length >= this.#maxReads;
  }

  /**
   * Runs `work` in order of arrival. Resolves to null without running it if half of `timeoutMs` has passed by then, or
   * if a read of the same body is overdue.
   */
  async run<T>(bodyId: BodyId, timeoutMs: number, work: () => Promise<T>): Promise<T | null> {
    const now = this.#clock.monotonicNow();
    const read = { bodyId, timeoutMs, deadline: plusMs(now, timeoutMs / 2) };
    this.#advance(now);
    const isStarted = this.isFull
      ? await new Promise<boolean>((resolve) => {
          this.#waiters.push({ read, resolve });
        })
      : this.#tryStart(read, now);
    if (!isStarted) return null;
    try {
      return await work();
    } finally {
      if (!this.#overdue.delete(read)) this.#running.splice(this.#running.indexOf(read), 1);
      if (this.#waiters.length > 0) this.#advance(this.#clock.monotonicNow());
    }
  }

  #advance(now: MonotonicMs): void {
    const isLate = ({ deadline }: Read): boolean => elapsedMs(deadline, now) > 0;
    if (this.#running.some(isLate)) {
      for (const read of this.#running.filter(isLate)) this.#overdue.add(read);
      this.#running = this.#running.filter((read) => !isLate(read));
    }
    for (let oldest = this.#waiters[0]; oldest !== undefined; oldest = this.#waiters[0]) {
      if (this.isFull && !isLate(oldest.read)) return;
      this.#waiters.shift()?.resolve(!isLate(oldest.read) && this.#tryStart(oldest.read, now));
    }
  }

  #tryStart(read: Read, now: MonotonicMs): boolean {
    for (const { bodyId } of this.#overdue) if (bodyId === read.bodyId) return false;
    read.deadline = plusMs(now, read.timeoutMs);
    this.#running.push(read);
    return true;
  }
}
