/** The event loop's end of a request on a byte thread. It passes the reports of exchange-relay.ts to the proxies. */
import { freeBody } from '../../../../common/domain/bodies/body-memory.ts';
import { assertNever } from '../../../../common/domain/errors/assert.ts';
import { timeOutRequest } from '../../../../common/pacing/socket-progress.ts';
import type { HttpSocket } from '../../../../common/ports/http-exchange.ts';
import type { Link, Links, Receiver } from '../links.ts';
import type { ExchangeCommand, ExchangeReport, RequestHead } from './messages.ts';
import { ProxyRequest } from './proxy-request.ts';
import { ProxyResponse } from './proxy-response.ts';

export class ProxyExchange {
  readonly req: ProxyRequest;
  readonly res: ProxyResponse;
  readonly #link: Link<ExchangeCommand>;
  readonly #onClose: () => void;
  #isAborted = false;

  constructor(links: Links, socket: HttpSocket, head: RequestHead, body: readonly Buffer[], onClose: () => void) {
    this.#link = links.accept(head.linkId, this.#receive);
    this.#onClose = onClose;
    this.req = new ProxyRequest(this.#link, socket, head, body);
    this.res = new ProxyResponse(this.#link, this.req);
  }

  /** Ends the request without waiting for the thread. */
  abort(): void {
    this.#isAborted = true;
    this.req.destroy();
    setImmediate(() => this.res.onClose(false));
  }

  readonly #receive: Receiver<ExchangeReport> = (report, chunks) => {
    // An upload whose end has arrived continues without its connection.
    if (report.kind === 'digests') return this.req.onSealReport(report, chunks);
    if (report.kind === 'finished' || report.kind === 'closed') return this.#close(report.kind === 'finished');
    if (this.#isAborted || report.kind === 'released') return chunks.forEach(freeBody);
    switch (report.kind) {
      case 'sealed':
      case 'rejected':
        return this.req.onSealReport(report, chunks);
      case 'body':
        return this.req.onBody(chunks, report.isEnd);
      case 'written':
        return this.res.onWritten();
      case 'timeout':
        return timeOutRequest(this);
      default:
        return assertNever(report.kind);
    }
  };

  #close(isFinished: boolean): void {
    this.#link.close();
    this.#onClose();
    if (!isFinished || !this.req.complete) this.req.onClose();
    this.res.onClose(isFinished);
  }
}
