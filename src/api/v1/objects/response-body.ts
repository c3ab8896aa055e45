/**
 * Sends what a reader gives, at the pace of the client: the next piece is read once the socket took the last one.
 * Pieces are cut small for a slow client, so that it is seen to move; who leaves stops the reading.
 *
 * Invariant: the answer is ended only when just the announced bytes were sent; otherwise the connection is cut, and the
 * client sees that it broke.
 */
import type { ServerResponse } from 'node:http';
import { elapsedMs } from '../../../common/domain/instant.ts';
import type { BodyReader } from '../../../common/domain/object-operation.ts';
import type { Clock } from '../../../common/ports/clock.ts';

/** Bytes of one write: what a client at 2 KiB/s takes between three looks of the watchdog. */
const WRITE_BYTES = 64 * 1024;
/** The same for a client that took the last one at once: fewer writes wake both sides less often. */
const FAST_WRITE_BYTES = 256 * 1024;
const AT_ONCE_MS = 50;
/** Only then: the system takes the first bytes itself, however slow the client is. */
const FAST_FROM_BYTES = 4 * 1024 * 1024;

export class ResponseBody {
  readonly #res: ServerResponse;
  readonly #reader: BodyReader;
  readonly #clock: Clock;
  #isOver = false;
  #isGone: boolean;
  #onGone: (() => void) | null = null;

  constructor(res: ServerResponse, reader: BodyReader, clock: Clock) {
    this.#res = res;
    this.#clock = clock;
    this.#reader = reader;
    this.#isGone = res.closed;
    res.once('close', () => {
      this.#isGone = true;
      if (!this.#isOver) this.cancel();
      this.#onGone?.();
    });
  }

  /** Whether the client left. */
  get isGone(): boolean {
    return this.#isGone;
  }

  cancel(): void {
    this.#isOver = true;
    this.#reader.cancel();
  }

  /** The next piece; null at the end or when the client left. Rejects as the reader does. */
  next(): Promise<Buffer | null> {
    return this.#unlessGone((resolve, reject) => this.#reader.next().then(resolve, reject));
  }

  /**
   * Sends `first` and all that follows, and ends the answer after `byteCount` bytes. Returns false, having cut the
   * connection, when the client left or the reader gave another number of bytes; rejects as the reader does.
   */
  async send(first: Buffer | null, byteCount: number, onBytes: (count: number) => void): Promise<boolean> {
    let bytesLeft = byteCount;
    let sentBytes = 0;
    let writeBytes = WRITE_BYTES;
    for (let piece = first; piece !== null && !this.#isGone; piece = await this.next()) {
      bytesLeft -= piece.length;
      if (bytesLeft < 0) break;
      const { length } = piece;
      const free = this.#freeOnce(piece);
      for (let at = 0; at < length && !this.#isGone;) {
        const part = piece.subarray(at, at + writeBytes);
        at += part.length;
        onBytes(part.length);
        const beginAt = this.#clock.monotonicNow();
        if (!this.#res.write(part, at === length ? free : undefined)) await this.#drained();
        sentBytes += part.length;
        const isFast = sentBytes >= FAST_FROM_BYTES && elapsedMs(beginAt, this.#clock.monotonicNow()) < AT_ONCE_MS;
        writeBytes = isFast ? FAST_WRITE_BYTES : WRITE_BYTES;
      }
      // The closed socket no longer uses the chunk. Left to the garbage collector, aborted downloads pile up.
      if (this.#isGone) free();
    }
    if (bytesLeft === 0 && !this.#isGone) {
      this.#isOver = true;
      this.#res.end();
      return true;
    }
    this.cancel();
    this.#res.destroy();
    return false;
  }

  /** Returns a write callback that frees the chunk on its first call without an error. */
  #freeOnce(piece: Buffer) {
    let isFreed = false;
    return (error?: Error | null): void => {
      if (isFreed || (error !== undefined && error !== null)) return;
      isFreed = true;
      this.#reader.free?.(piece);
    };
  }

  #drained(): Promise<null> {
    return this.#unlessGone((resolve) => {
      const onDrain = (): void => resolve(null);
      this.#res.once('drain', onDrain);
    });
  }

  #unlessGone<T>(
    start: (resolve: (value: T | null) => void, reject: (error: Error) => void) => unknown,
  ): Promise<T | null> {
    return new Promise((resolve, reject) => {
      this.#onGone = () => resolve(null);
      if (this.#isGone) resolve(null);
      else start(resolve, reject);
    });
  }
}
