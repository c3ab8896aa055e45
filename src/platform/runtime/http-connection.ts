/**
 * One client connection of an HTTP server. A client may send requests without waiting for the answers ([RFC 9112]
 * "Pipelining"); they are served one after the other, in its order, and nothing more is read while some wait. So a
 * connection takes one place in the server, however much it asks for.
 *
 * The parser hands over all requests of one read of the socket at once. Those that wait cost memory before anybody has
 * looked at them, so the server bounds how many there are on all of its connections together.
 */
import type { IncomingMessage, RequestListener, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import type { Place } from './connection-places.ts';

export interface HttpExchange {
  readonly req: IncomingMessage;
  readonly res: ServerResponse;
}

/** Requests that were read and wait for the one before them, on all connections of a server. */
export class WaitingRequests {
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
 * Requests whose response was sent before their body had arrived. The parser keeps each in memory until its body ends,
 * and no other limit counts them. They need no credentials, since a denial is such a response.
 */
export class DiscardedBodies {
  readonly #max: number;
  /** Oldest first. */
  readonly #requests = new Map<Socket, IncomingMessage>();

  constructor(max: number) {
    this.#max = max;
  }

  /** Call it when the response has closed. Over the limit, it disconnects the oldest request unless that has ended. */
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

/** A waiting request counts once, and once more for every 4 KiB of heap that its target and headers take. */
function weigh({ req: { url = '', rawHeaders } }: HttpExchange): number {
  const stringOverheadBytes = 64;
  return 1 + Math.floor(rawHeaders.reduce((sum, text) => sum + text.length + stringOverheadBytes, url.length) / 4096);
}

/**
 * Node parses the rest of a read even after the socket is destroyed, and keeps those requests (thousands per read)
 * until its close event. No public API aborts the parser, so a test pins this behavior.
 */
function stopParsing(socket: Socket): void {
  const { parser } = socket as Socket & { parser?: { onIncoming: () => number } | null };
  if (parser) parser.onIncoming = () => -1;
}

export class HttpConnection {
  readonly socket: Socket;
  readonly place: Place;
  readonly #serve: RequestListener;
  readonly #allWaiting: WaitingRequests;
  readonly #waiting: HttpExchange[] = [];
  #exchange: HttpExchange | null = null;
  #lastWords: Buffer | null = null;

  constructor(socket: Socket, place: Place, serve: RequestListener, allWaiting: WaitingRequests) {
    this.socket = socket;
    this.place = place;
    this.#serve = serve;
    this.#allWaiting = allWaiting;
    // The parser lets the socket flow again after each request that it has read.
    socket.on('resume', () => {
      if (this.#waiting.length > 0 || this.#lastWords !== null) socket.pause();
    });
    // After a TLS error, Node leaves the socket open and buffers all further input without limit. The server's
    // "clientError" event is no substitute: it does not report socket errors that follow a parse error.
    socket.on('error', () => socket.destroy());
    socket.on('close', () => {
      for (const exchange of this.#waiting.splice(0)) allWaiting.add(-weigh(exchange));
    });
  }

  /** The request that is being served; null between two requests. */
  get exchange(): HttpExchange | null {
    return this.#exchange;
  }

  /** Serves the request, now or after those before it. */
  take(exchange: HttpExchange): void {
    if (this.socket.destroyed) return stopParsing(this.socket);
    if (this.#exchange === null) {
      this.#begin(exchange);
    } else if (this.#allWaiting.isFull) {
      this.socket.destroy();
    } else {
      this.#waiting.push(exchange);
      this.#allWaiting.add(weigh(exchange));
      this.socket.pause();
    }
  }

  /**
   * Ends the connection with these bytes, which answer what was no request; the requests before it are answered first.
   */
  endWith(answer: Buffer): void {
    const { res, req } = this.#exchange ?? {};
    if (req?.complete === true) {
      this.#lastWords = answer;
      this.socket.pause();
      return;
    }
    // What can't be read is the body of the present request. Nothing may stand in the middle of its answer.
    if (this.socket.writable && res?.headersSent !== true) this.socket.write(answer);
    this.socket.destroySoon();
  }

  #begin(exchange: HttpExchange): void {
    this.#exchange = exchange;
    this.place.setBusy(true);
    // What couldn't be read is its body.
    if (this.#lastWords !== null && !exchange.req.complete) return this.endWith(this.#lastWords);
    exchange.res.on('close', this.#ended);
    this.#serve(exchange.req, exchange.res);
  }

  readonly #ended = (): void => {
    this.#exchange = null;
    // After "Connection: close", the next response would get no socket and never emit the event that frees its memory.
    if (this.socket.destroyed || this.socket.writableEnded) return;
    const next = this.#waiting.shift();
    if (next !== undefined) {
      this.#allWaiting.add(-weigh(next));
      if (this.#waiting.length === 0) this.socket.resume();
      this.#begin(next);
      return;
    }
    this.place.setBusy(false);
    if (this.#lastWords !== null) this.endWith(this.#lastWords);
  };
}
