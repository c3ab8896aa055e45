/**
 * The protocol between the proxies on the event loop and the relays on a byte thread. A server, a connection and a
 * request with its response each have a link. Commands go to the thread, and reports come from it.
 */
import type { X509Certificate } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import type { Socket } from 'node:net';
import { CHUNK_BYTES } from '../../../../common/domain/limits.ts';
import type { HttpResponse, ResponseHeaders } from '../../../../common/ports/http-exchange.ts';
import type { HttpProtocolOptions } from '../../http/http-protocol.ts';
import type { TlsIdentity } from '../../http/tls-identity.ts';
import type { SealCommand, SealReport } from '../sealing/seal-relay.ts';

/** The thread stops reading a body that it does not seal when this much of it is unacknowledged. */
export const BODY_WINDOW_BYTES = CHUNK_BYTES;

export interface OpenServer {
  readonly kind: 'server';
  readonly linkId: number;
  readonly options: HttpProtocolOptions;
}

export type ServerCommand =
  | { readonly kind: 'connection'; readonly linkId: number; readonly socket: Socket }
  | { readonly kind: 'renew-tls'; readonly tls: TlsIdentity }
  /** Closes the idle connections. The others continue. */
  | { readonly kind: 'close' };

export type ConnectionCommand =
  | { readonly kind: 'destroy' | 'destroy-soon' }
  | { readonly kind: 'write'; readonly text: string };

export interface RequestHead {
  readonly kind: 'request';
  readonly linkId: number;
  readonly method: string | undefined;
  readonly url: string | undefined;
  readonly httpVersion: string;
  readonly headers: IncomingHttpHeaders;
  readonly rawHeaders: string[];
  /** "complete": it is attached, if there is one. "following": it is sent unasked. "held": it waits for a command. */
  readonly body: 'complete' | 'following' | 'held';
}

export type ConnectionReport =
  | RequestHead
  | { readonly kind: 'secure'; readonly certificate: X509Certificate | undefined }
  /** Increments, at intervals during a request. */
  | { readonly kind: 'progress'; readonly readBytes: number; readonly sentBytes: number }
  /** "waiting": the client has yet to read a complete response. "end": it has half-closed the connection. */
  | { readonly kind: 'adopted' | 'waiting' | 'end' | 'close' };

export interface ResponseHead {
  readonly status: number;
  /** Those of `setHeader`. */
  readonly presets: readonly Parameters<HttpResponse['setHeader']>[];
  /** Null if `writeHead` was not called. */
  readonly headers: ResponseHeaders | null;
  readonly shouldKeepAlive: boolean;
}

export interface ResponsePart {
  readonly kind: 'write' | 'end';
  /** Only the first part has it. */
  readonly head: ResponseHead | null;
  /** Latin-1. More bytes than this would hold are attached as chunks instead. */
  readonly text: string;
}

export type ExchangeCommand =
  | ResponsePart
  | { readonly kind: 'continue' }
  /** Asks for the body as it is, and acknowledges the total so far. It ends any sealing. */
  | { readonly kind: 'read'; readonly bytes: number }
  | SealCommand;

export type ExchangeReport =
  | SealReport
  | { readonly kind: 'body'; readonly isEnd: boolean }
  /** "written" acknowledges the oldest "write". "released" returns the memory of a chunk that has been sent. */
  | { readonly kind: 'written' | 'released' | 'timeout' }
  /** The last report: the response has been sent, or the connection has closed. It follows any "digests". */
  | { readonly kind: 'finished' | 'closed' };
