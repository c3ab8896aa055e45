/** Says once, in a command that may wait for long, that no answer has come yet. */
import type { Clock, Timer } from '../../common/ports/clock.ts';
import type { Terminal } from '../../common/ports/terminal.ts';
import { noteLine } from './progress-bar.ts';

/** Milliseconds that people wait without a doubt. */
const PATIENCE_MS = 5_000;

export class SlowAnswer {
  readonly #terminal: Terminal;
  readonly #clock: Clock;
  #isTold = false;

  constructor({ terminal, clock }: { readonly terminal: Terminal; readonly clock: Clock }) {
    this.#terminal = terminal;
    this.#clock = clock;
  }

  /** Waits for what `send` gives. It may call `moved` when something was sent: then the wait begins anew. */
  async waitFor<T>(server: string, send: (moved: () => void) => Promise<T>): Promise<T> {
    let timer: Timer | null = null;
    const begin = (): void => {
      timer?.cancel();
      timer = this.#isTold ? null : this.#clock.after(PATIENCE_MS, () => this.#tell(server));
    };
    begin();
    try {
      return await send(begin);
    } finally {
      (timer as Timer | null)?.cancel();
    }
  }

  #tell(server: string): void {
    if (this.#isTold) return;
    this.#isTold = true;
    noteLine(
      this.#terminal,
      `${server} has not answered for ${PATIENCE_MS / 1000} s. It may wait for nodes that are down: "dht status" ` +
        'shows them. Waiting on',
    );
  }
}
