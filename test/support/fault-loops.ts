/**
 * Base class of a random fault injector (a Jepsen-style nemesis). It runs several concurrent loops, each
 * of which repeatedly injects a fault and then waits. The seed determines the kinds, targets and durations of the
 * faults, but not the cluster's timing.
 *
 * The cluster tolerates the loss of a disk only while all data is fully replicated, so such a fault first suspends the
 * other loops.
 */
import { between, type SimRandom } from '../simulation/harness/sim-random.ts';

const POLL_INTERVAL_MS = 50;

export type Fault = (random: SimRandom) => Promise<void>;

export abstract class FaultLoops {
  readonly counts = new Map<string, number>();
  readonly #random: SimRandom;
  readonly #logEvent: (event: string) => void;
  readonly #stopped = Promise.withResolvers<void>();
  #isStopped = false;
  #isSuspended = false;
  #activeFaults = 0;

  constructor(random: SimRandom, logEvent: (event: string) => void) {
    this.#random = random;
    this.#logEvent = logEvent;
  }

  /** Runs until the injector is stopped, then clears all faults. */
  abstract run(): Promise<void>;

  stop(): void {
    this.#isStopped = true;
    this.#stopped.resolve();
  }

  protected get isStopped(): boolean {
    return this.#isStopped;
  }

  /**
   * Runs one loop.
   *
   * @param isTracked - Whether `runWhenHealthy` waits for this loop's active fault to end. Must be false for a loop
   *   that calls `runWhenHealthy`, which would otherwise deadlock.
   */
  protected async runFaultLoop(name: string, maxIntervalMs: number, fault: Fault, isTracked: boolean): Promise<void> {
    const random = this.#random.fork(name);
    for (;;) {
      await this.sleep(between(random, maxIntervalMs / 5, maxIntervalMs));
      while (this.#isSuspended && !this.#isStopped) await this.sleep(POLL_INTERVAL_MS);
      if (this.#isStopped) return;
      if (isTracked) this.#activeFaults += 1;
      try {
        await fault(random);
      } finally {
        if (isTracked) this.#activeFaults -= 1;
      }
    }
  }

  /**
   * Suspends the other loops and runs `action` once no fault is active and the cluster is healthy. Logs `skipMessage`
   * instead if the cluster does not recover in time.
   */
  protected async runWhenHealthy(
    skipMessage: string,
    waitUntilHealthy: () => Promise<unknown>,
    action: () => Promise<void>,
  ): Promise<void> {
    this.#isSuspended = true;
    try {
      while (this.#activeFaults > 0 && !this.#isStopped) await this.sleep(POLL_INTERVAL_MS);
      if (this.#isStopped) return;
      const isHealthy = await waitUntilHealthy().then(
        () => true,
        (error: Error) => {
          this.logEvent(`${skipMessage}: ${error.message}`);
          return false;
        },
      );
      if (isHealthy && !this.#isStopped) await action();
    } finally {
      this.#isSuspended = false;
    }
  }

  protected recordFault(kind: string, event: string): void {
    this.counts.set(kind, (this.counts.get(kind) ?? 0) + 1);
    this.logEvent(`${kind} ${event}`);
  }

  protected logEvent(event: string): void {
    this.#logEvent(event);
  }

  /** Sleeps for `ms`, or until the injector is stopped. */
  protected async sleep(ms: number): Promise<void> {
    const elapsed = Promise.withResolvers<void>();
    // Unlike node:timers/promises, the global setTimeout follows Jest's fake timers.
    const timer = setTimeout(elapsed.resolve, ms);
    await Promise.race([elapsed.promise, this.#stopped.promise]);
    clearTimeout(timer);
  }
}
