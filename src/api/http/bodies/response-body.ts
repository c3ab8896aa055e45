/**
 * Streams object data to the response with backpressure. Each chunk is one write, except over TLS. A disconnect
 * cancels the reader.
 *
 * Invariant: the response ends normally only if exactly the declared number of bytes was sent. Otherwise the connection
 * is closed, so that the client detects the failure.
 */
import type { ServerResponse } from 'node:http';
import { elapsedMs } from '../../../common/domain/instant.ts';
import type { BodyReader } from '../../../common/domain/registers/object-operation.ts';
import type { Clock } from '../../../common/ports/clock.ts';

/**
 * Large writes cost fewer system calls and wakeups on both sides. But TLS holds an encrypted copy of each pending
 * write, and the stall timeout sees no progress until the write completes.
 */
const TLS_WRITE_BYTES = { slow: 64 * 1024, fast: 256 * 1024 };
const PLAINTEXT_WRITE_BYTES = { slow: Infinity, fast: Infinity };
const FAST_DRAIN_MS = 50;
/** No client counts as fast until this much has been sent, because kernel buffering makes even a slow one seem fast. */
const FAST_THRESHOLD_BYTES = 4 * 1024 * 1024;

export class ResponseBody {
  readonly #res: ServerResponse;
  readonly #reader: BodyReader;
  readonly #clock: Clock;
  #isFinished = false;
  #isDisconnected: boolean;
  #onDisconnect: (() => void) | null = null;

  constructor(res: ServerResponse, reader: BodyReader, clock: Clock) {
    this.#res = res;
    this.#clock = clock;
    this.#reader = reader;
    this.#isDisconnected = res.closed;
    // The reader may hold a prefetch, and no event would release it.
    if (res.closed) this.cancel();
    res.once('close', () => {
      this.#isDisconnected = true;
      if (!this.#isFinished) this.cancel();
      this.#onDisconnect?.();
    });
  }

  get isDisconnected(): boolean {
    return this.#isDisconnected;
  }

  cancel(): void {
    this.#isFinished = true;
    this.#reader.cancel();
  }

  /** Resolves to the next chunk, or to null at the end or after a disconnect. Propagates reader errors. */
  next(): Promise<Buffer | null> {
    return this.#raceDisconnect((resolve, reject) => this.#reader.next().then(resolve, reject));
  }

  /**
   * Sends `firstChunk` and all following chunks, and ends the response after `byteCount` bytes. Propagates reader
   * errors.
   *
   * @returns False if the client disconnected or the body was not `byteCount` long. The connection is then closed.
   */
  async send(firstChunk: Buffer | null, byteCount: number, onBytes: (count: number) => void): Promise<boolean> {
    let bytesLeft = byteCount;
    let sentBytes = 0;
    const { slow, fast } = 'encrypted' in (this.#res.socket ?? {}) ? TLS_WRITE_BYTES : PLAINTEXT_WRITE_BYTES;
    let writeBytes = slow;
    for (let chunk = firstChunk; chunk !== null && !this.#isDisconnected; chunk = await this.next()) {
      bytesLeft -= chunk.length;
      if (bytesLeft < 0) break;
      const { length } = chunk;
      const free = this.#createFreeCallback(chunk);
      for (let offset = 0; offset < length && !this.#isDisconnected;) {
        const part = chunk.subarray(offset, offset + writeBytes);
        offset += part.length;
        onBytes(part.length);
        const startedAt = this.#clock.monotonicNow();
        if (!this.#res.write(part, offset === length ? free : undefined)) await this.#waitForDrain();
        sentBytes += part.length;
        const isFast =
          sentBytes >= FAST_THRESHOLD_BYTES && elapsedMs(startedAt, this.#clock.monotonicNow()) < FAST_DRAIN_MS;
        writeBytes = isFast ? fast : slow;
      }
      // The closed socket no longer uses the chunk. Free it now, or chunks accumulate until the next GC.
      if (this.#isDisconnected) free();
    }
    if (bytesLeft === 0 && !this.#isDisconnected) {
      this.#isFinished = true;
      this.#res.end();
      return true;
    }
    this.cancel();
    this.#res.destroy();
    return false;
  }

  /** Returns a write callback that frees the chunk on its first call without an error. */
  #createFreeCallback(chunk: Buffer) {
    let isFreed = false;
    return (error?: Error | null): void => {
      if (isFreed || (error !== undefined && error !== null)) return;
      isFreed = true;
      this.#reader.free?.(chunk);
    };
  }

  #waitForDrain(): Promise<null> {
    return this.#raceDisconnect((resolve) => {
      const onDrain = (): void => resolve(null);
      this.#res.once('drain', onDrain);
    });
  }

  #raceDisconnect<T>(
    start: (resolve: (value: T | null) => void, reject: (error: Error) => void) => unknown,
  ): Promise<T | null> {
    return new Promise((resolve, reject) => {
      this.#onDisconnect = () => resolve(null);
      if (this.#isDisconnected) resolve(null);
      else start(resolve, reject);
    });
  }
}
