/**
 * Keeps the connection of a slow request from timing out, as S3 does for copies and multipart completions. After a
 * delay, it sends status 200 and the start of the body, and then a space at intervals. The result follows in the body,
 * even if it is an error.
 */
import type { HttpResponse } from '../../../common/ports/http-exchange.ts';
import type { Clock } from '../../../common/ports/clock.ts';

/** Well below the read timeouts of S3 clients and reverse proxies, which start at 30 seconds. */
export const KEEP_ALIVE_INTERVAL_MS = 5_000;

/** Below the 30-second read timeout of the AWS SDK for Java, and far above the duration of an ordinary commit. */
export const CONTINUE_INTERVAL_MS = 25_000;
/** Go's HTTP client, in older releases, fails a request at its sixth interim response. */
const MAX_CONTINUE_REPEATS = 4;

/**
 * Keeps the connection of a received upload from timing out while it is restaged, by repeating "100 Continue". The
 * final headers cannot be sent early, because they are the result. Call it only if the client has asked for that
 * status: some clients and proxies take any other interim response, or an unexpected one, for the final response.
 */
export function repeatContinue(res: HttpResponse, clock: Clock): void {
  let count = 0;
  const send = (): void => {
    if (res.closed || res.headersSent) return;
    res.writeContinue();
    if (++count < MAX_CONTINUE_REPEATS) timer = clock.after(CONTINUE_INTERVAL_MS, send);
  };
  let timer = clock.after(CONTINUE_INTERVAL_MS, send);
  res.once('close', () => timer.cancel());
}

export interface KeepAliveOptions {
  readonly delayMs: number;
  /** Alternating names and values. If they are sent, the headers of the final response are not. */
  readonly headers: readonly string[];
  /** What every possible response body starts with. Whitespace must be valid after it. */
  readonly prologue: string;
}

export class KeepAlive {
  readonly #res: HttpResponse;
  readonly #clock: Clock;
  #timer: ReturnType<Clock['after']>;
  /** May be replaced until the headers are sent. That does not restart the delay. */
  options: KeepAliveOptions;

  constructor(res: HttpResponse, clock: Clock, options: KeepAliveOptions) {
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
    if (res.closed || res.writableEnded) return;
    if (!res.headersSent) res.writeHead(200, [...this.options.headers]).write(this.options.prologue);
    else if (!res.writableNeedDrain) res.write(' ');
    this.#timer = this.#clock.after(KEEP_ALIVE_INTERVAL_MS, () => this.#send());
  }
}
