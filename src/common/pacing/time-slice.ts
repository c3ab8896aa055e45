/**
 * Bounds the work between two turns of the event loop. `await` alone does not: a cached or local read resolves as a
 * microtask, so a loop of them blocks all I/O until it ends.
 *
 * All callers with the same clock share one slice per turn, so concurrent requests do not multiply the bound.
 */
import { elapsedMs, type MonotonicMs } from '../domain/instant.ts';
import { runSlice, type Steps } from '../domain/steps.ts';
import type { Clock } from '../ports/clock.ts';
import { FairQueue } from './fair-queue.ts';

export const TIME_SLICE_MS = 10;

/** Each waiter needs a timer, so this bounds the cost of a turn in which only few of them get to run. */
const MAX_RESUMES_PER_TURN = 1024;
/** Stands for the callers that do not know whom they work for. */
const UNKNOWN_CLIENT = '';

const slices = new WeakMap<Clock, TimeSlice>();

/**
 * Call it before each step of a loop whose length a client controls. Waiting clients take turns, one step each, so
 * one with many requests delays another no more than one with a single request.
 *
 * @returns Null if the step may run now.
 */
export function yieldIfDue(clock: Clock, client = UNKNOWN_CLIENT): Promise<void> | null {
  const slice = startSlice(clock);
  return slice.isAvailable() ? null : slice.wait(client);
}

/** Like `yieldIfDue`, but always waits. For a long step that cannot be passed to `runInSlice`. */
export function waitForSlice(clock: Clock, client = UNKNOWN_CLIENT): Promise<void> {
  return startSlice(clock).wait(client);
}

/**
 * Like `yieldIfDue` followed by the step, but without an `await` between them. With one, requests that arrive together
 * would all pass before any of them has used the slice.
 */
export function runInSlice<T>(clock: Clock, step: () => T, client = UNKNOWN_CLIENT): T | Promise<Awaited<T>> {
  return (yieldIfDue(clock, client)?.then(step) as Promise<Awaited<T>> | undefined) ?? step();
}

/** Runs a long computation, one of its slices per turn of the event loop. */
export async function runInSlices<T>(clock: Clock, steps: Steps<T>): Promise<T> {
  for (;;) {
    const result = runSlice(steps);
    if (result !== null) return result.value;
    await new Promise<void>((resolve) => {
      clock.after(0, resolve);
    });
  }
}

function startSlice(clock: Clock): TimeSlice {
  let slice = slices.get(clock);
  if (slice === undefined) slices.set(clock, (slice = new TimeSlice(clock)));
  slice.start();
  return slice;
}

class TimeSlice {
  readonly #clock: Clock;
  readonly #waiters = new FairQueue<() => void>();
  /** Null while no slice is running, in which case there are no waiters. */
  #startedAt: MonotonicMs | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  start(): void {
    if (this.#startedAt !== null) return;
    this.#startedAt = this.#clock.monotonicNow();
    this.#clock.after(0, this.#end);
  }

  isAvailable(): boolean {
    return this.#waiters.length === 0 && this.#hasTimeLeft();
  }

  wait(client: string): Promise<void> {
    return new Promise((resolve) => {
      this.#waiters.push(client, resolve);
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
    for (let i = 1; i < Math.min(this.#waiters.length, MAX_RESUMES_PER_TURN); i++)
      this.#clock.after(0, this.#resumeNext);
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
