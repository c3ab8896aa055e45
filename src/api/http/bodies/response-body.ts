/**
 * Streams object data to the response with backpressure. A disconnect cancels the reader.
 *
 * Invariant: the response ends normally only if exactly the declared number of bytes was sent. Otherwise the connection
 * is closed, so that the client detects the failure.
 */
import type { HttpResponse } from '../../../common/ports/http-exchange.ts';
import { ResponseWriter } from '../../../common/pacing/response-writer.ts';
import type { BodyReader } from '../../../common/domain/registers/object-operation.ts';
import type { Clock } from '../../../common/ports/clock.ts';

export class ResponseBody {
  readonly #res: HttpResponse;
  readonly #reader: BodyReader;
  readonly #writer: ResponseWriter;
  #isFinished = false;

  constructor(res: HttpResponse, reader: BodyReader, clock: Clock) {
    this.#res = res;
    this.#reader = reader;
    this.#writer = new ResponseWriter(res, clock);
    // The reader may hold a prefetch, and no event would release it.
    if (res.closed) this.cancel();
    res.once('close', () => this.#isFinished || this.cancel());
  }

  get isDisconnected(): boolean {
    return this.#writer.isDisconnected;
  }

  cancel(): void {
    this.#isFinished = true;
    this.#reader.cancel();
  }

  /** Resolves to the next chunk, or to null at the end or after a disconnect. Propagates reader errors. */
  next(): Promise<Buffer | null> {
    return this.#writer.raceDisconnect((resolve, reject) => this.#reader.next().then(resolve, reject));
  }

  /**
   * Sends `firstChunk` and all following chunks, and ends the response after `byteCount` bytes. Propagates reader
   * errors.
   *
   * @returns False if the client disconnected or the body was not `byteCount` long. The connection is then closed.
   */
  async send(firstChunk: Buffer | null, byteCount: number, onBytes: (count: number) => void): Promise<boolean> {
    let bytesLeft = byteCount;
    const free = this.#reader.free?.bind(this.#reader);
    for (let chunk = firstChunk; chunk !== null && !this.isDisconnected; chunk = await this.next()) {
      bytesLeft -= chunk.length;
      if (bytesLeft < 0) break;
      await this.#writer.write(chunk, free, onBytes);
    }
    if (bytesLeft === 0 && !this.isDisconnected) {
      this.#isFinished = true;
      this.#res.end();
      return true;
    }
    this.cancel();
    this.#res.destroy();
    return false;
  }
}
