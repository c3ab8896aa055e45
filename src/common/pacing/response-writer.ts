/** Writes the chunks of a streamed response with backpressure. Each chunk is one write, except over TLS. */
import { isMovable } from '../domain/bodies/body-memory.ts';
import { elapsedMs } from '../domain/instant.ts';
import type { Clock } from '../ports/clock.ts';
import type { HttpResponse } from '../ports/http-exchange.ts';

/**
 * Large writes cost fewer system calls and wakeups on both sides. But TLS holds an encrypted copy of each pending
 * write, and the stall timeout sees no progress until the write completes.
 */
const TLS_WRITE_BYTES = { slow: 64 * 1024, fast: 256 * 1024 };
const PLAINTEXT_WRITE_BYTES = { slow: Infinity, fast: Infinity };
const FAST_DRAIN_MS = 50;
/** No client counts as fast until this much has been sent, because kernel buffering makes even a slow one seem fast. */
const FAST_THRESHOLD_BYTES = 4 * 1024 * 1024;

export class ResponseWriter {
  readonly #res: HttpResponse;
  readonly #clock: Clock;
  readonly #writeBytes: typeof TLS_WRITE_BYTES;
  #sentBytes = 0;
  #isFast = false;
  #isDisconnected: boolean;
  #onDisconnect: (() => void) | null = null;

  constructor(res: HttpResponse, clock: Clock) {
    this.#res = res;
    this.#clock = clock;
    this.#writeBytes = res.socket?.encrypted === true ? TLS_WRITE_BYTES : PLAINTEXT_WRITE_BYTES;
    this.#isDisconnected = res.closed;
    res.once('close', () => {
      this.#isDisconnected = true;
      this.#onDisconnect?.();
    });
  }

  get isDisconnected(): boolean {
    return this.#isDisconnected;
  }

  /**
   * Resolves when the response has room for more, or has closed. Calls must not overlap.
   *
   * @param free - Called at most once, when the socket no longer uses the chunk. Omitted if the caller does not own it.
   */
  async write(chunk: Buffer, free?: (chunk: Buffer) => void, onBytes?: (count: number) => void): Promise<void> {
    if (this.#res.move !== undefined && free !== undefined && isMovable(chunk) && !this.#isDisconnected) {
      onBytes?.(chunk.length);
      if (!this.#res.move(chunk)) await this.#waitForDrain();
      return free(chunk);
    }
    let isFreed = false;
    const onWritten = (error?: Error | null): void => {
      if (isFreed || (error !== undefined && error !== null)) return;
      isFreed = true;
      free?.(chunk);
    };
    const { length } = chunk;
    for (let offset = 0; offset < length && !this.#isDisconnected;) {
      const part = chunk.subarray(offset, offset + this.#writeBytes[this.#isFast ? 'fast' : 'slow']);
      offset += part.length;
      this.#sentBytes += part.length;
      onBytes?.(part.length);
      const startedAt = this.#clock.monotonicNow();
      if (!this.#res.write(part, offset === length ? onWritten : undefined)) await this.#waitForDrain();
      this.#isFast =
        this.#sentBytes >= FAST_THRESHOLD_BYTES && elapsedMs(startedAt, this.#clock.monotonicNow()) < FAST_DRAIN_MS;
    }
    // Otherwise the chunks of closed sockets would accumulate until the next garbage collection.
    if (this.#isDisconnected) onWritten();
  }

  #waitForDrain(): Promise<null> {
    return this.raceDisconnect<null>((resolve) => this.#res.once('drain', () => resolve(null)));
  }

  /** Like `new Promise`, but resolves to null once the response has closed. Must not overlap with another call. */
  raceDisconnect<T>(
    start: (resolve: (value: T | null) => void, reject: (error: Error) => void) => unknown,
  ): Promise<T | null> {
    return new Promise((resolve, reject) => {
      this.#onDisconnect = () => resolve(null);
      if (this.#isDisconnected) resolve(null);
      else start(resolve, reject);
    });
  }
}
