/**
 * Bounds the work between two turns of the event loop. `await` alone does not: a cached or local read resolves as a
 * microtask, so a loop of them blocks all I/O until it ends.
 *
 * All callers with the same clock share one slice per turn, so concurrent requests do not multiply the bound.
 */
import { elapsedMs, type MonotonicMs } from '../domain/instant.ts';
import type { Clock } from '../ports/clock.ts';

export const TIME_SLICE_MS = 10;

const slices = new WeakMap<Clock, TimeSlice>();

/**
 * Call it before each step of a loop whose length a client controls. Waiting callers take turns, one step each.
 *
 * @returns Null if the step may run now.
 */
export function yieldIfDue(clock: Clock): Promise<void> | null {
  let slice = slices.get(clock);
  if (slice === undefined) slices.set(clock, (slice = new TimeSlice(clock)));
  return slice.yieldIfDue();
}

/**
 * Like `yieldIfDue` followed by the step, but without an `await` between them. With one, requests that arrive together
 * would all pass before any of them has used the slice.
 */
export function runInSlice<T>(clock: Clock, step: () => T): T | Promise<Awaited<T>> {
  return (yieldIfDue(clock)?.then(step) as Promise<Awaited<T>> | undefined) ?? step();
}

class TimeSlice {
  readonly #clock: Clock;
  readonly #waiters: (() => void)[] = [];
  /** Null while no slice is running, in which case there are no waiters. */
  #startedAt: MonotonicMs | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  yieldIfDue(): Promise<void> | null {
    if (this.#startedAt === null) {
      this.#startedAt = this.#clock.monotonicNow();
      this.#clock.after(0, this.#end);
    }
    if (this.#waiters.length === 0 && this.#hasTimeLeft()) return null;
    return new Promise((resolve) => {
      this.#waiters.push(resolve);
    });
  }

  #hasTimeLeft(): boolean {
    return this.#startedAt !== null && elapsedMs(this.#startedAt, this.#clock.monotonicNow()) < TIME_SLICE_MS;
  }

  readonly #end = (): void => {
    if (this.#waiters.length === 0) {
      this.#startedAt = null;
      return;
    }
    // The next slice starts after the pending I/O, which therefore cannot starve the waiters. Each has a timer of its
    // own, so that its step has ended before the time is checked again.
    this.#clock.after(0, this.#resumeFirst);
    for (let i = 1; i < this.#waiters.length; i++) this.#clock.after(0, this.#resumeNext);
    this.#clock.after(0, this.#end);
  };

  readonly #resumeFirst = (): void => {
    this.#startedAt = this.#clock.monotonicNow();
    this.#waiters.shift()?.();
  };

  readonly #resumeNext = (): void => {
    if (this.#hasTimeLeft()) this.#waiters.shift()?.();
  };
}
