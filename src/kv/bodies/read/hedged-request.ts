/**
 * Hedged requests for immutable data. Candidates are tried in order, moving to the next when one fails or has not
 * replied within `hedgeDelayMs`. A partitioned peer therefore costs `hedgeDelayMs` instead of a full RPC timeout. At
 * most two requests are in flight, so a slow network at worst doubles the load. Source: [TailAtScale] "Hedged
 * requests".
 */
import type { Clock } from '../../../common/ports/clock.ts';

const MAX_IN_FLIGHT = 2;

/** Returns the first non-null result, or null if every candidate fails. `request` must not reject. */
export function requestHedged<C, T>(
  clock: Pick<Clock, 'after'>,
  candidates: readonly C[],
  hedgeDelayMs: number,
  request: (candidate: C) => Promise<T | null>,
): Promise<T | null> {
  return new Promise((resolve) => {
    let nextIndex = 0;
    let inFlight = 0;
    let isDone = false;
    const finish = (value: T | null): void => {
      isDone = true;
      resolve(value);
    };
    const tryNext = (): void => {
      const candidate = candidates[nextIndex++];
      if (candidate === undefined) {
        if (inFlight === 0) finish(null);
        return;
      }
      inFlight++;
      const hedgeTimer = clock.after(hedgeDelayMs, () => {
        if (!isDone && inFlight < MAX_IN_FLIGHT) tryNext();
      });
      void request(candidate).then((value) => {
        hedgeTimer.cancel();
        inFlight--;
        if (isDone) return;
        if (value !== null) finish(value);
        else tryNext();
      });
    };
    tryNext();
  });
}
