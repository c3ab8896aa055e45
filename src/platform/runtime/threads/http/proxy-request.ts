/** A request whose connection a byte thread owns. Its body arrives either as it is, or sealed. */
import type { IncomingHttpHeaders } from 'node:http';
import { Readable } from 'node:stream';
import type { Sealing, SealPlan } from '../../../../common/domain/bodies/seal-plan.ts';
import type { HttpRequest, HttpSocket } from '../../../../common/ports/http-exchange.ts';
import type { Link } from '../links.ts';
import { ProxySealing } from '../sealing/proxy-sealing.ts';
import type { SealReport } from '../sealing/seal-relay.ts';
import { BODY_WINDOW_BYTES, type ExchangeCommand, type RequestHead } from './messages.ts';

export class ProxyRequest extends Readable implements HttpRequest {
  readonly method: string | undefined;
  url: string | undefined;
  readonly httpVersion: string;
  headers: IncomingHttpHeaders;
  readonly rawHeaders: string[];
  readonly socket: HttpSocket;
  complete: boolean;
  readonly #link: Link<ExchangeCommand>;
  /** Whether the thread still waits to be told what to do with the body. */
  #isHeld: boolean;
  #sealing: ProxySealing | null = null;
  #receivedBytes = 0;
  #acknowledgedBytes = 0;
  #isExchangeOver = false;

  constructor(link: Link<ExchangeCommand>, socket: HttpSocket, head: RequestHead, body: readonly Buffer[]) {
    super();
    this.#link = link;
    this.socket = socket;
    this.method = head.method;
    this.url = head.url;
    this.httpVersion = head.httpVersion;
    this.headers = head.headers;
    this.rawHeaders = head.rawHeaders;
    this.complete = head.body === 'complete';
    this.#isHeld = head.body === 'held';
    for (const chunk of body) this.push(chunk);
  }

  /** True while the event loop holds the body back, so that the client does not count as slow. */
  override isPaused(): boolean {
    return this.#sealing === null ? super.isPaused() : !this.#sealing.isWaiting;
  }

  seal(plan: SealPlan): Sealing | null {
    if (!this.#isHeld || this.destroyed || this.#sealing !== null) return null;
    return (this.#sealing = new ProxySealing(this.#link, plan));
  }

  override _read(): void {
    if (this.complete) return void this.push(null);
    if (!this.#isHeld && this.#receivedBytes - this.#acknowledgedBytes < BODY_WINDOW_BYTES / 2) return;
    this.#isHeld = false;
    this.#acknowledgedBytes = this.#receivedBytes;
    this.#link.send({ kind: 'read', bytes: this.#receivedBytes });
  }

  /** As in node:http, this closes the connection if the body has not ended. */
  override _destroy(_error: Error | null, done: () => void): void {
    if (!this.complete && !this.#isExchangeOver) this.socket.destroy();
    done();
  }

  onBody(chunks: readonly Buffer[], isEnd: boolean): void {
    this.complete = isEnd;
    for (const chunk of chunks) {
      this.#receivedBytes += chunk.length;
      this.push(chunk);
    }
    if (isEnd) this.push(null);
  }

  onSealReport(report: SealReport, cells: readonly Buffer[]): void {
    if (report.kind === 'sealed' && report.stored !== null) this.complete = true;
    this.#sealing?.onReport(report, cells);
  }

  /** The thread discards the rest of the body. */
  onClose(): void {
    this.#isExchangeOver = true;
    this.destroy();
  }
}
