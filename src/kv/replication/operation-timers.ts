/**
 * Timers of in-flight operations. On shutdown all of them fire immediately and their operations time out, so no timer
 * outlives the node and no caller is left waiting.
 */
import { SlotMap } from '../../common/domain/slot-map.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';

export class OperationTimers {
  readonly #clock: Clock;
  #pending = new SlotMap<{ readonly timer: Timer; readonly fn: () => void }>();
  #isStopped = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  after(delayMs: number, fn: () => void): Timer {
    const timer = this.#clock.after(this.#isStopped ? 0 : delayMs, () => {
      this.#pending.delete(slot);
      fn();
    });
    const slot = this.#pending.add({ timer, fn });
    return {
      cancel: () => {
        this.#pending.delete(slot);
        timer.cancel();
      },
    };
  }

  stop(): void {
    this.#isStopped = true;
    const pending = this.#pending.values();
    this.#pending = new SlotMap();
    for (const { timer, fn } of pending) {
      timer.cancel();
      fn();
    }
  }
}
