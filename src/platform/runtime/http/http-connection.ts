/**
 * One client connection of an HTTP server. Pipelined requests ([RFC 9112] "Pipelining") are served sequentially, and
 * reading is paused while any are queued. A connection therefore has at most one active request.
 *
 * The parser emits all requests from one socket read at once. Queued requests consume memory before authentication, so
 * the server limits their total across all connections.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { ConnectionSlot } from '../network/connection-slots.ts';
import { getQueueWeight } from './request-batches.ts';
import { limitSmallChunks, limitSmallRecords, type ChunkedConnection } from './small-chunks.ts';

export interface HttpExchange {
  readonly req: IncomingMessage;
  readonly res: ServerResponse;
}

/** Counts the queued pipelined requests across all connections of a server. */
export class PipelinedRequests {
  readonly #max: number;
  #count = 0;

  constructor(max: number) {
    this.#max = max;
  }

  get isFull(): boolean {
    return this.#count >= this.#max;
  }

  add(count: number): void {
    this.#count += count;
  }
}

/**
 * Limits the number of requests whose response was sent before the request body finished arriving. The parser keeps
 * such a request in memory until its body ends, and no other limit applies to it. An anonymous client can create one
 * simply by sending an upload that is denied.
 */
export class DiscardedBodies {
  readonly #max: number;
  /** Oldest first. */
  readonly #requests = new Map<Socket, IncomingMessage>();

  constructor(max: number) {
    this.#max = max;
  }

  /** Registers a request whose response has closed. Over the limit, disconnects the oldest incomplete request. */
  add(req: IncomingMessage): void {
    if (req.complete || req.socket.destroyed) return;
    this.#requests.delete(req.socket);
    this.#requests.set(req.socket, req);
    for (const [socket, oldest] of this.#requests) {
      if (this.#requests.size <= this.#max) return;
      this.#requests.delete(socket);
      if (!oldest.complete) socket.destroy();
    }
  }

  delete(socket: Socket): void {
    this.#requests.delete(socket);
  }
}

/**
 * Aborts the HTTP parser through a private Node.js field, because there is no public API for this. Otherwise Node.js
 * parses the remaining buffered input after the socket is destroyed, and retains those requests (possibly thousands)
 * until the close event. An integration test fails if Node.js changes this field.
 */
function stopParsing(socket: Socket): void {
  const { parser } = socket as Socket & { parser?: { onIncoming: () => number } | null };
  if (parser) parser.onIncoming = () => -1;
}

/**
 * Node.js pauses the socket and its parser if a request arrives before the previous response has drained. TLS still
 * delivers the records that it has already read, and the paused parser fails on them (HPE_PAUSED). The queue applies
 * the same backpressure, so this undoes the pause through a private field. An integration test fails if that changes.
 */
function undoParserPause(socket: Socket & { _paused?: boolean }): void {
  if (socket._paused !== true) return;
  socket._paused = false;
  socket.resume();
}

export class HttpConnection implements ChunkedConnection {
  readonly socket: Socket;
  readonly slot: Pick<ConnectionSlot, 'setBusy'>;
  readonly #serve: (exchange: HttpExchange) => void;
  readonly #pipelined: PipelinedRequests;
  readonly #queue: HttpExchange[] = [];
  #exchange: HttpExchange | null = null;
  #errorResponse: Buffer | null = null;
  #isThrottled = false;

  constructor(
    socket: Socket,
    slot: HttpConnection['slot'],
    serve: (exchange: HttpExchange) => void,
    pipelined: PipelinedRequests,
  ) {
    this.socket = socket;
    this.slot = slot;
    this.#serve = serve;
    this.#pipelined = pipelined;
    if ('encrypted' in socket) limitSmallRecords(socket, this);
    // The parser resumes the socket after each request.
    socket.on('resume', () => {
      if (this.#queue.length === 0 && this.#errorResponse === null && !this.#isThrottled) return;
      // "resume" is emitted a tick late, and Node.js starts reading on it even if the socket was paused meanwhile.
      // `pause` then emits nothing, but only that event stops the reading.
      socket.pause().emit('pause');
    });
    // After a TLS error, Node leaves the socket open and buffers all further input without limit. The server's
    // "clientError" event is no substitute: it does not report socket errors that follow a parse error.
    socket.on('error', () => socket.destroy());
    socket.on('close', () => {
      for (const exchange of this.#queue.splice(0)) pipelined.add(-getQueueWeight(exchange));
    });
  }

  /** The request being served, or null between requests. */
  get exchange(): HttpExchange | null {
    return this.#exchange;
  }

  /** Serves the request, or queues it behind the current one. */
  enqueue(exchange: HttpExchange): void {
    if (this.socket.destroyed) return stopParsing(this.socket);
    undoParserPause(this.socket);
    if (exchange.req.headers['transfer-encoding'] !== undefined) limitSmallChunks(exchange.req, this);
    if (this.#exchange === null) {
      this.#begin(exchange);
    } else if (this.#pipelined.isFull) {
      this.socket.destroy();
    } else {
      this.#queue.push(exchange);
      this.#pipelined.add(getQueueWeight(exchange));
      this.socket.pause();
    }
  }

  throttle(): void {
    this.#isThrottled = true;
    this.socket.pause();
  }

  unthrottle(req: IncomingMessage | null): void {
    this.#isThrottled = false;
    // A request whose buffer is full resumes the socket when it is read.
    if (req === null || req.complete || req.readableLength < req.readableHighWaterMark) this.socket.resume();
  }

  abort(): void {
    stopParsing(this.socket);
    this.socket.destroy();
  }

  /** Sends a raw error response for unparsable input and closes the connection, after serving earlier requests. */
  endWith(response: Buffer): void {
    const { res, req } = this.#exchange ?? {};
    if (req?.complete === true) {
      this.#errorResponse = response;
      this.socket.pause();
      return;
    }
    // The parse error is in the current request's body. Do not write into a response that has already started.
    if (this.socket.writable && res?.headersSent !== true) this.socket.write(response);
    this.socket.destroySoon();
  }

  #begin(exchange: HttpExchange): void {
    this.#exchange = exchange;
    this.slot.setBusy(true);
    // The parse error was in this request's body.
    if (this.#errorResponse !== null && !exchange.req.complete) return this.endWith(this.#errorResponse);
    exchange.res.on('prefinish', this.#onResponseEnd).on('close', this.#onResponseClose);
    this.#serve(exchange);
  }

  readonly #onResponseEnd = (): void => {
    if (this.socket.writableLength > 0) this.slot.setBusy(false);
  };

  readonly #onResponseClose = (): void => {
    this.#exchange = null;
    // After "Connection: close", do not start another response. It would never emit "close", and so would leak memory.
    if (this.socket.destroyed || this.socket.writableEnded) return;
    const next = this.#queue.shift();
    if (next !== undefined) {
      this.#pipelined.add(-getQueueWeight(next));
      if (this.#queue.length === 0) this.socket.resume();
      this.#begin(next);
      return;
    }
    this.slot.setBusy(false);
    if (this.#errorResponse !== null) this.endWith(this.#errorResponse);
  };
}
