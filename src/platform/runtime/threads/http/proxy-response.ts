/** A response that a byte thread sends. Its data is copied or moved, so the thread never uses a caller's memory. */
import { EventEmitter } from 'node:events';
import { MIN_UNSHARED_BUFFER_BYTES } from '../../../../common/domain/bodies/body-memory.ts';
import type { HttpRequest, HttpResponse, ResponseHeaders } from '../../../../common/ports/http-exchange.ts';
import { nodeHttp } from '../../http/node-http.ts';
import type { Link } from '../links.ts';
import type { ExchangeCommand, ResponseHead, ResponsePart } from './messages.ts';

/** That of a socket. */
const HIGH_WATER_BYTES = 64 * 1024;

export class ProxyResponse extends EventEmitter implements HttpResponse {
  readonly req: HttpRequest;
  readonly socket = null;
  statusCode = 200;
  shouldKeepAlive = true;
  headersSent = false;
  closed = false;
  writableEnded = false;
  writableNeedDrain = false;
  writableLength = 0;
  readonly #link: Link<ExchangeCommand>;
  readonly #presets: Parameters<HttpResponse['setHeader']>[] = [];
  /** It travels with the first part of the body. */
  #head: ResponseHead | null = null;
  /** Those that the thread has not acknowledged, oldest first. */
  readonly #writes: { readonly length: number; readonly onWritten: (() => void) | undefined }[] = [];

  constructor(link: Link<ExchangeCommand>, req: HttpRequest) {
    super();
    this.#link = link;
    this.req = req;
  }

  setHeader(...header: Parameters<HttpResponse['setHeader']>): void {
    checkHeader(...header);
    this.#presets.push(header);
  }

  writeContinue(): void {
    this.#link.send({ kind: 'continue' });
  }

  writeHead(status: number, headers: ResponseHeaders = []): this {
    const list = Array.isArray(headers) ? headers : Object.entries(headers).flat();
    for (let i = 0; i < list.length; i += 2) checkHeader(list[i] as string, list[i + 1]);
    this.statusCode = status;
    this.#storeHead(headers);
    return this;
  }

  write(data: Buffer | string, onWritten?: () => void): boolean {
    const bytes = typeof data === 'string' ? Buffer.from(data) : data;
    return this.#send('write', bytes) && this.#track(bytes.length, onWritten);
  }

  move(chunk: Buffer): boolean {
    const { byteOffset, length } = chunk;
    // The batch may be posted later, and the caller must not be able to free the memory until then.
    const moved = Buffer.from((chunk.buffer as ArrayBuffer).transfer(), byteOffset, length);
    return this.#send('write', moved, true) && this.#track(length, undefined);
  }

  end(data: Buffer | string = '', encoding?: 'latin1'): void {
    this.#send('end', typeof data === 'string' && encoding === undefined ? Buffer.from(data) : data);
    this.writableEnded = true;
  }

  destroy(): void {
    if (!this.closed) this.req.socket.destroy();
  }

  onWritten(): void {
    const { length = 0, onWritten } = this.#writes.shift() ?? {};
    this.writableLength -= length;
    onWritten?.();
    if (!this.writableNeedDrain || this.writableLength > 0) return;
    this.writableNeedDrain = false;
    this.emit('drain');
  }

  onClose(isFinished: boolean): void {
    if (this.closed) return;
    if (isFinished) this.emit('finish');
    this.closed = true;
    this.writableNeedDrain = false;
    this.emit('close');
  }

  #storeHead(headers: ResponseHeaders | null): void {
    if (this.headersSent) throw new Error('the headers have already been sent');
    this.headersSent = true;
    this.#head = { status: this.statusCode, presets: this.#presets, headers, shouldKeepAlive: this.shouldKeepAlive };
  }

  /** Returns false if the caller should wait for "drain". */
  #track(length: number, onWritten: (() => void) | undefined): boolean {
    this.#writes.push({ length, onWritten });
    this.writableNeedDrain ||= (this.writableLength += length) >= HIGH_WATER_BYTES;
    return !this.writableNeedDrain;
  }

  /** Returns false if the response takes no more data. A string is Latin-1. */
  #send(kind: ResponsePart['kind'], bytes: Buffer | string, isMoved = false): boolean {
    if (!this.headersSent) this.#storeHead(null);
    if (this.writableEnded || this.closed || this.req.socket.destroyed) return false;
    const head = this.#head;
    this.#head = null;
    // For few bytes, a string is the cheapest copy.
    if (typeof bytes === 'string') this.#link.send({ kind, head, text: bytes });
    else if (bytes.length < MIN_UNSHARED_BUFFER_BYTES) this.#link.send({ kind, head, text: bytes.toString('latin1') });
    else this.#link.send({ kind, head, text: '' }, isMoved ? [bytes] : this.#link.links.copy([bytes]));
    return true;
  }
}

/** Throws where node:http would, so that the handler can still respond with an error. */
function checkHeader(name: string, value: unknown): void {
  nodeHttp.validateHeaderName(name);
  nodeHttp.validateHeaderValue(name, value as string);
}
