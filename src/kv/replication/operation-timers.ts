/**
 * The timers of running operations. When the node stops, every waiting operation is woken at once and finds that its
 * time is up, so that no timer outlives the node and nobody waits for an answer that never comes.
 */
import { SlotMap } from '../../common/domain/slot-map.ts';
import type { Clock, Timer } from '../../common/ports/clock.ts';

export class OperationTimers {
  readonly #clock: Clock;
  #waiting = new SlotMap<{ readonly timer: Timer; readonly fn: () => void }>();
  #isStopped = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  after(delayMs: number, fn: () => void): Timer {
    const timer = this.#clock.after(this.#isStopped ? 0 : delayMs, () => {
      this.#waiting.delete(number);
      fn();
    });
    const number = this.#waiting.add({ timer, fn });
    return {
      cancel: () => {
        this.#waiting.delete(number);
        timer.cancel();
      },
    };
  }

  stop(): void {
    this.#isStopped = true;
    const waiting = this.#waiting.values();
    this.#waiting = new SlotMap();
    for (const { timer, fn } of waiting) {
      timer.cancel();
      fn();
    }
  }
}
