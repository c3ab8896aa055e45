/**
 * Cancelable sleeps and timeouts for transfers. `stop` resolves all of them immediately, so no timer outlives the node
 * and no transfer hangs during shutdown.
 */
import type { Clock, Timer } from '../ports/clock.ts';

export class Sleeper {
  readonly clock: Clock;
  readonly #pendingTimers = new Map<Timer, () => void>();
  #isStopped = false;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** Resolves after `delayMs`, or earlier on stop. Check `isStopped` afterward. */
  wait(delayMs: number): Promise<void> {
    if (this.#isStopped) return Promise.resolve();
    return new Promise((resolve) => {
      const timer = this.clock.after(delayMs, () => {
        this.#pendingTimers.delete(timer);
        resolve();
      });
      this.#pendingTimers.set(timer, resolve);
    });
  }

  /** Resolves with the promise's value, or with null on timeout or stop. Rejections propagate. */
  withTimeout<T>(promise: Promise<T>, delayMs: number): Promise<T | null> {
    return new Promise((resolve, reject) => {
      const timer = this.clock.after(this.#isStopped ? 0 : delayMs, () => {
        this.#pendingTimers.delete(timer);
        resolve(null);
      });
      const clearTimer = (): void => {
        timer.cancel();
        this.#pendingTimers.delete(timer);
      };
      this.#pendingTimers.set(timer, () => {
        resolve(null);
      });
      promise.then(
        (value) => {
          clearTimer();
          resolve(value);
        },
        (error: unknown) => {
          clearTimer();
          reject(error instanceof Error ? error : new Error(String(error)));
        },
      );
    });
  }

  stop(): void {
    this.#isStopped = true;
    const pendingTimers = [...this.#pendingTimers];
    this.#pendingTimers.clear();
    for (const [timer, resolve] of pendingTimers) {
      timer.cancel();
      resolve();
    }
  }
}
