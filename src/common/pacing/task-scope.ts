/** The owner of background tasks and their timers. Stopping a scope ends them all. */
import { DhtError, ERRORS } from '../domain/errors/error-catalog.ts';
import { alignDelay, type Clock, type Timer } from '../ports/clock.ts';
import type { Log } from '../ports/log.ts';
import { Sleeper } from './sleeper.ts';

/**
 * A stopped scope has no timers and starts no tasks. A running task is not interrupted, but its waits end at once, so
 * it must check `isStopped` between steps. A task's failure is logged under its name and affects no other task.
 */
export class TaskScope extends Sleeper {
  readonly #log: Log;
  readonly #stopHandlers: (() => void)[] = [];
  /** The error of each task whose latest run failed, by name. */
  readonly #failures = new Map<string, string>();

  constructor(clock: Clock, log: Log) {
    super(clock);
    this.#log = log;
  }

  /** Returns a scope that stops with this one, and can also be stopped earlier. */
  createChild(): TaskScope {
    const child = new TaskScope(this.clock, this.#log);
    this.onStop(() => child.stop());
    return child;
  }

  /** Starts the task now, without waiting for it. */
  run(name: string, task: () => unknown): void {
    void this.#attempt(name, task);
  }

  /** Runs the task once, after `delayMs`. */
  after(delayMs: number, name: string, task: () => unknown): Timer {
    const { promise: canceled, resolve } = Promise.withResolvers<true>();
    this.run(name, async () => {
      if ((await this.withTimeout(canceled, delayMs)) === null) this.run(name, task);
    });
    return { cancel: () => resolve(true) };
  }

  /**
   * Runs the task repeatedly, also after a failure. Runs never overlap. `alignDelay` may shorten the pauses.
   *
   * @param intervalMs - The pause before each run. A task can return a number to set the next pause instead.
   * @param startsNow - Skips the pause before the first run.
   */
  every(intervalMs: number, name: string, task: () => unknown, { startsNow = false } = {}): void {
    const repeat = async (): Promise<void> => {
      if (!startsNow) await this.wait(intervalMs);
      while (!this.isStopped) {
        const pauseMs = await this.#attempt(name, task);
        await this.wait(alignDelay(this.clock, typeof pauseMs === 'number' ? pauseMs : intervalMs));
      }
    };
    void repeat();
  }

  /** Polls until the condition holds. Returns false if the scope stops first. */
  async waitUntil(condition: () => boolean, pollMs: number): Promise<boolean> {
    while (!this.isStopped && !condition()) await this.wait(pollMs);
    return !this.isStopped;
  }

  /** Calls `handler` when the scope stops, or now if it already has. */
  onStop(handler: () => void): void {
    if (this.isStopped) handler();
    else this.#stopHandlers.push(handler);
  }

  override stop(): void {
    super.stop();
    for (const handler of this.#stopHandlers.splice(0)) handler();
  }

  /** Returns the task's result, or undefined if it failed or was not started. */
  async #attempt(name: string, task: () => unknown): Promise<unknown> {
    if (this.isStopped) return undefined;
    try {
      const result = await task();
      this.#failures.delete(name);
      return result;
    } catch (error) {
      const detail = (error instanceof Error && !(error instanceof DhtError) && error.stack) || String(error);
      // An outage or a shutdown fails every task at once, and is reported elsewhere.
      const isExpected = this.isStopped || (error instanceof DhtError && ERRORS[error.code].retryable);
      const level = isExpected || this.#failures.get(name) === detail ? 'debug' : 'error';
      this.#failures.set(name, detail);
      this.#log[level]('Background task failed', { task: name, detail });
      return undefined;
    }
  }
}
