/**
 * What the APIs may use of an HTTP request and its response. The classes of node:http implement it for a connection on
 * the event loop, and proxies for one that a byte thread owns. Each member means what it means in node:http.
 */
import type { IncomingHttpHeaders, OutgoingHttpHeader, OutgoingHttpHeaders } from 'node:http';
import type { Sealing, SealPlan } from '../domain/bodies/seal-plan.ts';

export interface SocketCounters {
  readonly encrypted?: boolean;
  readonly bytesRead: number;
  readonly bytesWritten: number;
  readonly writableLength: number;
}

export interface HttpSocket extends SocketCounters {
  readonly remoteAddress: string | undefined;
  readonly destroyed: boolean;
  readonly readableEnded: boolean;
  /** Returns the server's certificate. */
  getX509Certificate?(): { checkHost(name: string): string | undefined } | undefined;
  once(event: 'end' | 'close', listener: () => void): unknown;
  /** Bypasses the framing of the response. */
  write(text: string): unknown;
  destroySoon(): void;
  destroy(): void;
}

/** The server emits "timeout" and the access checks "revoked", to make the reader of the body fail. */
type RequestEvent = 'end' | 'close' | 'error' | 'timeout' | 'revoked';

export interface HttpRequest {
  readonly method?: string | undefined;
  url?: string | undefined;
  readonly httpVersion: string;
  headers: IncomingHttpHeaders;
  readonly rawHeaders: string[];
  readonly socket: HttpSocket;
  readonly complete: boolean;
  readonly destroyed: boolean;
  readonly readableLength: number;
  read(size: number): unknown;
  /**
   * Has the thread that owns the connection seal the body, which then yields no "data" or "end". Returns null if some
   * of the body has already left that thread. `abort` makes a pending or later `advance` reject.
   */
  seal?(plan: SealPlan): Sealing | null;
  isPaused(): boolean;
  pause(): unknown;
  resume(): unknown;
  destroy(): unknown;
  on(event: 'data', listener: (bytes: Buffer) => void): this;
  on(event: RequestEvent, listener: () => void): this;
  once(event: RequestEvent, listener: () => void): this;
  off(event: 'data', listener: (bytes: Buffer) => void): this;
  off(event: RequestEvent, listener: () => void): this;
  emit(event: 'timeout' | 'revoked'): boolean;
}

/** A list has alternating names and values. */
export type ResponseHeaders = OutgoingHttpHeaders | OutgoingHttpHeader[];

export interface HttpResponse {
  readonly req: HttpRequest;
  /** Null if another thread writes to it. */
  readonly socket: HttpSocket | null;
  statusCode: number;
  shouldKeepAlive: boolean;
  readonly headersSent: boolean;
  readonly closed: boolean;
  readonly writableEnded: boolean;
  readonly writableNeedDrain: boolean;
  readonly writableLength: number;
  setHeader(name: string, value: number | string | readonly string[]): unknown;
  writeContinue(): void;
  writeHead(status: number, headers?: ResponseHeaders): this;
  write(data: Buffer | string, onWritten?: (error?: Error | null) => void): boolean;
  /** Like `write`, but moves the chunk's memory to the thread that sends it. The chunk is then empty. */
  move?(chunk: Buffer): boolean;
  end(data?: Buffer | string): unknown;
  end(text: string, encoding: 'latin1'): unknown;
  destroy(): unknown;
  once(event: 'close' | 'drain' | 'finish', listener: () => void): unknown;
}

export type HttpListener = (req: HttpRequest, res: HttpResponse) => void;
