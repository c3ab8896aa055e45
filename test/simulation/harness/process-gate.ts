/**
 * Delivers all external events (timers, network data, disk completions) to a simulated process. Events are queued while
 * the process is paused and dropped once it is dead, so a dead process cannot touch the disk after a restart.
 *
 * Also counts open resources. Every count must be zero after a graceful shutdown.
 */
import type { SimClock } from './sim-clock.ts';

export type Resource = 'timer' | 'disk operation' | 'dial' | 'open file' | 'directory lock' | 'listener' | 'stream';

export class ProcessGate {
  readonly #clock: SimClock;
  readonly #openCounts = new Map<Resource, number>();
  #queuedEvents: (() => void)[] | null = null;
  #isDead = false;

  constructor(clock: SimClock) {
    this.#clock = clock;
  }

  isDead(): boolean {
    return this.#isDead;
  }

  /** Runs an external event. Deferred while the process is paused, dropped if it is dead. */
  deliver(run: () => void): void {
    if (this.#isDead) return;
    if (this.#queuedEvents === null) run();
    else this.#queuedEvents.push(run);
  }

  /** Delivers the operation's result through the gate. The promise never settles if the process dies. */
  guard<T>(resource: Resource, operation: () => Promise<T>): Promise<T> {
    if (this.#isDead) return new Promise<T>(() => {});
    this.adjustOpenCount(resource, 1);
    return new Promise<T>((resolve, reject) => {
      operation().then(
        (value) => {
          this.deliver(() => {
            this.adjustOpenCount(resource, -1);
            resolve(value);
          });
        },
        (error: unknown) => {
          this.deliver(() => {
            this.adjustOpenCount(resource, -1);
            reject(error instanceof Error ? error : new Error(String(error)));
          });
        },
      );
    });
  }

  adjustOpenCount(resource: Resource, change: 1 | -1): void {
    this.#openCounts.set(resource, (this.#openCounts.get(resource) ?? 0) + change);
  }

  /** Describes the resources that are still open. */
  listOpenResources(): readonly string[] {
    return [...this.#openCounts]
      .filter(([, count]) => count !== 0)
      .map(([resource, count]) => `${count} x ${resource}`);
  }

  pause(): void {
    this.#queuedEvents ??= [];
  }

  /** Delivers the queued events in arrival order, each as a separate simulation event. */
  resume(): void {
    const queued = this.#queuedEvents ?? [];
    this.#queuedEvents = null;
    for (const run of queued) this.#clock.after(0, () => this.deliver(run));
  }

  kill(): void {
    this.#isDead = true;
    this.#queuedEvents = null;
  }
}
