/**
 * Clock of one simulated process. Monotonic time starts when the process starts, and wall time includes the machine's
 * skew. Timers are delivered through the ProcessGate, so they never fire after the process dies.
 */
import type { MonotonicMs, WallMs } from '../../../src/common/domain/instant.ts';
import type { Clock, Timer } from '../../../src/common/ports/clock.ts';
import type { ProcessGate } from './process-gate.ts';
import type { SimClock } from './sim-clock.ts';

/** A machine's wall clock error. It persists across restarts, and fault injection may change it at any time. */
export interface WallSkew {
  skewMs: number;
}

export class ProcessClock implements Clock {
  readonly #simClock: SimClock;
  readonly #processGate: ProcessGate;
  readonly #skew: WallSkew;
  readonly #bootMs: number;

  constructor(simClock: SimClock, processGate: ProcessGate, skew: WallSkew) {
    this.#simClock = simClock;
    this.#processGate = processGate;
    this.#skew = skew;
    this.#bootMs = simClock.nowMs();
  }

  monotonicNow(): MonotonicMs {
    return (this.#simClock.nowMs() - this.#bootMs) as MonotonicMs;
  }

  wallNow(): WallMs {
    return (this.#simClock.wallNow() + this.#skew.skewMs) as WallMs;
  }

  after(delayMs: number, fn: () => void): Timer {
    const processGate = this.#processGate;
    if (processGate.isDead()) return { cancel: () => {} };
    processGate.adjustOpenCount('timer', 1);
    let isPending = true;
    const deactivate = (): boolean => {
      if (!isPending) return false;
      isPending = false;
      processGate.adjustOpenCount('timer', -1);
      return true;
    };
    const timer = this.#simClock.after(delayMs, () => {
      processGate.deliver(() => {
        if (deactivate()) fn();
      });
    });
    return {
      cancel: () => {
        if (deactivate()) timer.cancel();
      },
    };
  }
}
