import type { Clock, Timer } from '../../../../src/common/ports/clock.ts';

/** The accept queue of a server that serves one connection until it closes, like Python's HTTPServer. */
export class SerialServer {
  readonly #clock: Clock;
  readonly #waiting: (() => void)[] = [];
  #isServing = false;
  #idle: { readonly client: string; readonly timer: Timer } | null = null;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Reuses the client's idle connection, or waits until a new one is accepted. */
  async connect(client: string): Promise<void> {
    if (this.#idle?.client === client) {
      this.#idle.timer.cancel();
      this.#idle = null;
    } else if (this.#isServing) await new Promise<void>((resolve) => this.#waiting.push(resolve));
    this.#isServing = true;
  }

  /** Ends a request. The client closes the connection unless it reuses it within `keepAliveMs`. */
  release(client: string, keepAliveMs: number): void {
    if (keepAliveMs === 0) this.#acceptNext();
    else this.#idle = { client, timer: this.#clock.after(keepAliveMs, () => this.#acceptNext()) };
  }

  #acceptNext(): void {
    this.#idle = null;
    this.#isServing = this.#waiting.length > 0;
    this.#waiting.shift()?.();
  }
}
