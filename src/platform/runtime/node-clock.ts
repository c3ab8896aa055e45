/** Implements the Clock port. Delays above the setTimeout maximum (about 24 days) are rejected. */
// The global of the same name is a getter, which would run on each reading.
import { performance } from 'node:perf_hooks';
import { assert } from '../../common/domain/errors/assert.ts';
import type { MonotonicMs, WallMs } from '../../common/domain/instant.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';

const MAX_DELAY_MS = 2 ** 31 - 1;
const PROCESS_START_MS = Number(process.hrtime.bigint()) / 1e6 - performance.now();

export class NodeClock implements Clock {
  readonly hostNow = (): number => PROCESS_START_MS + performance.now();

  monotonicNow(): MonotonicMs {
    return performance.now() as MonotonicMs;
  }

  wallNow(): WallMs {
    return Date.now() as WallMs;
  }

  after(delayMs: number, fn: () => void): Timer {
    assert(delayMs <= MAX_DELAY_MS, 'delay must not exceed the setTimeout maximum');
    if (delayMs === 0) {
      // setTimeout would wait at least one millisecond.
      const immediate = setImmediate(fn);
      return { cancel: () => clearImmediate(immediate) };
    }
    const timer = setTimeout(fn, delayMs);
    return { cancel: () => clearTimeout(timer) };
  }
}
