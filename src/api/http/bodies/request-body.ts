/**
 * A request body as a pull-based source with bounded read-ahead. "100 Continue" is sent on the first read, so a client
 * whose write is rejected before that read never uploads the body.
 *
 * At most READ_AHEAD_BYTES plus one socket chunk are buffered. `next` returns null only after the complete body has
 * arrived. If the body is truncated, that call and all later calls reject.
 */
import type { HttpRequest, HttpResponse } from '../../../common/ports/http-exchange.ts';
import { assert } from '../../../common/domain/errors/assert.ts';
import { DhtError } from '../../../common/domain/errors/error-catalog.ts';
import { CHUNK_BYTES } from '../../../common/domain/limits.ts';
import type { BodySource } from '../../../common/domain/registers/object-operation.ts';
import { freeBody, freeBuffer } from '../../../common/domain/bodies/body-memory.ts';
import type { Sealing, SealPacing, SealProgress } from '../../../common/domain/bodies/seal-plan.ts';
import { sleep, type Clock } from '../../../common/ports/clock.ts';
import {
  checkBodyGuard,
  createRevocationError,
  createTimeoutError,
  expectsContinue,
  hasRequestBody,
  sendContinue,
} from './body-collector.ts';
import { ChunkQueue } from './chunk-queue.ts';
import { repeatContinue } from './keep-alive.ts';

const READ_AHEAD_BYTES = CHUNK_BYTES;

export interface RequestBodyOptions {
  readonly maxBytes: number;
  readonly onBytes: (count: number) => void;
  /** Called once per chunk, in order, on arrival. It rules out `toSource`. */
  readonly onChunk?: (bytes: Buffer) => void;
  /** If set, a client that expects "100 Continue" is kept waiting after the end of the body (`repeatContinue`). */
  readonly clock?: Clock;
}

interface PendingRead {
  readonly resolve: (bytes: Buffer | null) => void;
  readonly reject: (error: Error) => void;
}

/** "aborted" includes a client disconnect. */
export type BodyFailure = 'aborted' | 'too-large' | 'timed-out' | 'revoked';

export class RequestBody implements BodySource {
  readonly #req: HttpRequest;
  readonly #res: HttpResponse;
  readonly #options: RequestBodyOptions;
  #state: 'idle' | 'flowing' | 'ended' | 'failed' = 'idle';
  #failure: BodyFailure | null = null;
  #pendingRead: PendingRead | null = null;
  readonly #chunks = new ChunkQueue();
  #bufferedBytes = 0;
  #byteCount = 0;
  /** Set if the connection's thread seals the body. */
  #sealing: Sealing | null = null;

  constructor(req: HttpRequest, res: HttpResponse, options: RequestBodyOptions) {
    this.#req = req;
    this.#res = res;
    this.#options = options;
  }

  get failure(): BodyFailure | null {
    return this.#failure;
  }

  next(): Promise<Buffer | null> {
    assert(this.#pendingRead === null, 'concurrent reads of a request body');
    if (this.#state === 'idle') this.#start();
    if (this.#state === 'failed') return Promise.reject(this.#createError());
    const chunk = this.#dequeue();
    if (chunk !== null) return Promise.resolve(chunk);
    if (this.#state === 'ended') return Promise.resolve(null);
    return new Promise((resolve, reject) => {
      this.#pendingRead = { resolve, reject };
    });
  }

  free(chunk: Buffer): void {
    freeBuffer(chunk);
  }

  /** For an upload, whose consumer seals it. If a byte thread owns the connection, the bytes then stay there. */
  toSource(size: number | null, context: Pick<SealPacing, 'waitToParse'> & { readonly clock: Clock }): BodySource {
    assert(this.#options.onChunk === undefined, 'onChunk would miss a body that a thread seals');
    return {
      size,
      next: () => this.next(),
      free: freeBuffer,
      pacing: { waitToParse: (bytes) => context.waitToParse(bytes), waitForNextTurn: () => sleep(context.clock, 0) },
      seal: (plan) => {
        const sealing = (this.#sealing = this.#req.seal?.(plan) ?? null);
        return sealing && { advance: () => this.#advance(sealing), abort: () => sealing.abort() };
      },
    };
  }

  /** Applies the checks of `next` to the progress of a thread. */
  async #advance(sealing: Sealing): Promise<SealProgress> {
    if (this.#state === 'idle') this.#start();
    const progress = await sealing.advance().catch((error: unknown) => {
      throw this.#failure === null ? error : this.#createError();
    });
    if (this.#admit(progress.inputBytes - this.#byteCount) && progress.end !== null) this.#onEnd();
    if (this.#failure === null) return progress;
    progress.stripes.flat().forEach(freeBody);
    throw this.#createError();
  }

  /** Detaches from the request. The caller must discard any unread data. */
  detach(): void {
    this.#req
      .off('data', this.#onData)
      .off('end', this.#onEnd)
      .off('close', this.#onAbort)
      .off('timeout', this.#onTimeout)
      .off('revoked', this.#onRevoked);
    this.#chunks.drain();
  }

  #dequeue(): Buffer | null {
    const chunk = this.#chunks.shift();
    if (chunk === undefined) return null;
    this.#bufferedBytes -= chunk.length;
    if (this.#chunks.isEmpty && this.#state === 'flowing') this.#req.resume();
    return chunk;
  }

  #start(): void {
    this.#state = 'flowing';
    sendContinue(this.#req, this.#res);
    // A request without a body is marked as destroyed from the start.
    if (this.#req.destroyed) return hasRequestBody(this.#req) ? this.#fail('aborted') : this.#onEnd();
    if (this.#sealing === null) this.#req.on('data', this.#onData).on('end', this.#onEnd);
    this.#req.on('close', this.#onAbort).on('error', this.#onAbort);
    this.#req.once('timeout', this.#onTimeout).once('revoked', this.#onRevoked);
  }

  /** Counts received bytes. Returns false if the body has failed. */
  #admit(byteCount: number): boolean {
    if (this.#state !== 'flowing') return false;
    if (!checkBodyGuard(this.#req)) this.#fail('aborted');
    else if ((this.#byteCount += byteCount) > this.#options.maxBytes) this.#fail('too-large');
    else this.#options.onBytes(byteCount);
    return this.#failure === null;
  }

  readonly #onData = (bytes: Buffer): void => {
    if (!this.#admit(bytes.length)) return;
    this.#options.onChunk?.(bytes);
    this.#chunks.push(bytes);
    this.#bufferedBytes += bytes.length;
    if (!this.#chunks.isEmpty) this.#completePendingRead((pendingRead) => pendingRead.resolve(this.#dequeue()));
    if (this.#bufferedBytes >= READ_AHEAD_BYTES) this.#req.pause();
  };

  readonly #onEnd = (): void => {
    if (!this.#req.complete || !checkBodyGuard(this.#req)) return this.#fail('aborted');
    if (this.#state !== 'flowing') return;
    this.#state = 'ended';
    const { clock } = this.#options;
    if (clock !== undefined && expectsContinue(this.#req)) repeatContinue(this.#res, clock);
    this.#chunks.flush();
    this.#completePendingRead((pendingRead) => pendingRead.resolve(this.#dequeue()));
  };

  readonly #onAbort = (): void => this.#fail('aborted');

  readonly #onTimeout = (): void => this.#fail('timed-out');

  readonly #onRevoked = (): void => this.#fail('revoked');

  #fail(failure: BodyFailure): void {
    if (this.#state !== 'flowing') return;
    this.#state = 'failed';
    this.#failure = failure;
    this.#sealing?.abort();
    this.#chunks.drain();
    this.#completePendingRead((pendingRead) => pendingRead.reject(this.#createError()));
  }

  #completePendingRead(complete: (pendingRead: PendingRead) => void): void {
    const pendingRead = this.#pendingRead;
    this.#pendingRead = null;
    if (pendingRead !== null) complete(pendingRead);
  }

  #createError(): DhtError {
    if (this.#failure === 'timed-out') return createTimeoutError();
    if (this.#failure === 'revoked') return createRevocationError();
    return this.#failure === 'too-large'
      ? new DhtError('DHT_ERR_TOO_LARGE', `Request body too large (limit ${this.#options.maxBytes} bytes).`)
      : new DhtError('DHT_ERR_REQUEST_INVALID', 'The client aborted the request.');
  }
}
