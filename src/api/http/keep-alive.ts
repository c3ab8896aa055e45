/**
 * Keeps the connection of a slow request from timing out, as S3 does for copies and multipart completions. After a
 * delay, it sends status 200 and the start of the body, and then a space at intervals. The result follows in the body,
 * even if it is an error.
 */
import type { ServerResponse } from 'node:http';
import type { Clock } from '../../common/ports/clock.ts';

/** Well below the read timeouts of S3 clients and reverse proxies, which start at 30 seconds. */
export const KEEP_ALIVE_INTERVAL_MS = 5_000;

export interface KeepAliveOptions {
  readonly delayMs: number;
  /** Alternating names and values. If they are sent, the headers of the final response are not. */
  readonly headers: readonly string[];
  /** What every possible response body starts with. Whitespace must be valid after it. */
  readonly prologue: string;
}

export class KeepAlive {
  readonly #res: ServerResponse;
  readonly #clock: Clock;
  #timer: ReturnType<Clock['after']>;
  /** May be replaced until the headers are sent. That does not restart the delay. */
  options: KeepAliveOptions;

  constructor(res: ServerResponse, clock: Clock, options: KeepAliveOptions) {
    this.#res = res;
    this.#clock = clock;
    this.options = options;
    this.#timer = clock.after(options.delayMs, () => this.#send());
    res.once('close', () => this.stop());
  }

  stop(): void {
    this.#timer.cancel();
  }

  #send(): void {
    const res = this.#res;
    if (res.closed) return;
    if (!res.headersSent) res.writeHead(200, [...this.options.headers]).write(this.options.prologue);
    else if (!res.writableNeedDrain) res.write(' ');
    this.#timer = this.#clock.after(KEEP_ALIVE_INTERVAL_MS, () => this.#send());
  }
}
