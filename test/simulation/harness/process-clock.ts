/**
 * Per-process clock. Monotonic time starts at boot, wall time includes the machine's skew, and timers never fire after
 * the process dies.
 */
import type { MonotonicMs, WallMs } from '../../../src/common/domain/instant.ts';
import type { Clock, Timer } from '../../../src/common/ports/clock.ts';
import type { ProcessGate } from './process-gate.ts';
import type { SimClock } from './sim-clock.ts';

/** A machine's wall clock error. Persists across restarts and may be changed by the fault plan at any time. */
export interface WallSkew {
  skewMs: number;
}

export class ProcessClock implements Clock {
  readonly #simClock: SimClock;
  readonly #gate: ProcessGate;
  readonly #skew: WallSkew;
  readonly #bootMs: number;

  constructor(simClock: SimClock, gate: ProcessGate, skew: WallSkew) {
    this.#simClock = simClock;
    this.#gate = gate;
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
    const gate = this.#gate;
    if (gate.isDead()) return { cancel: () => {} };
    gate.count('timer', 1);
    let isLive = true;
    const settle = (): boolean => {
      if (!isLive) return false;
      isLive = false;
      gate.count('timer', -1);
      return true;
    };
    const timer = this.#simClock.after(delayMs, () => {
      gate.deliver(() => {
        if (settle()) fn();
      });
    });
    return {
      cancel: () => {
        if (settle()) timer.cancel();
      },
    };
  }
}
