/**
 * Long computations that can be suspended, so that they do not block the event loop.
 *
 * Slices are measured by estimated work instead of by the clock. The membership state machine can therefore run them,
 * and a simulation is the same on every machine.
 */

/** Yields the estimated CPU time since its previous yield, in microseconds, and returns its result. */
export type Steps<T> = Generator<number, T, void>;

export const SLICE_MICROSECONDS = 25_000;

/** Runs one slice. Returns null if the computation has not ended. */
export function runSlice<T>(steps: Steps<T>): { readonly value: T } | null {
  for (let microseconds = 0; microseconds < SLICE_MICROSECONDS;) {
    const step = steps.next();
    if (step.done === true) return step;
    microseconds += step.value;
  }
  return null;
}

/** Blocks until the computation ends. */
export function runToEnd<T>(steps: Steps<T>): T {
  for (;;) {
    const result = runSlice(steps);
    if (result !== null) return result.value;
  }
}
