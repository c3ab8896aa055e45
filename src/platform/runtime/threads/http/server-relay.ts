/** Serves the connections of one HTTP server on a byte thread, and relays their requests to the event loop. */
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { countSentBytes } from '../../../../common/pacing/socket-progress.ts';
import type { HttpExchange } from '../../http/http-connection.ts';
import { HttpProtocol, type ConnectionOwner, type ErrorResponseFormatter } from '../../http/http-protocol.ts';
import type { Link, Links } from '../links.ts';
import { ExchangeRelay } from './exchange-relay.ts';
import type { ConnectionCommand, ConnectionReport, OpenServer, ServerCommand } from './messages.ts';

/** Well below the two seconds over which admission control measures a client's speed. */
const PROGRESS_INTERVAL_MS = 250;

export function relayServer(links: Links, { linkId, options }: OpenServer, format: ErrorResponseFormatter): void {
  const protocol = new HttpProtocol(options, format);
  const link = links.accept(linkId, (command: ServerCommand) => {
    if (command.kind === 'connection')
      return protocol.adopt(command.socket, new ConnectionRelay(links, command.linkId, command.socket));
    if (command.kind === 'renew-tls') return protocol.renewTls(command.tls);
    protocol.close();
    link.close();
  });
}

class ConnectionRelay implements ConnectionOwner {
  readonly #link: Link<ConnectionReport>;
  /** After a TLS handshake, the socket that wraps the accepted one. */
  #socket: Socket;
  #exchange: ExchangeRelay | null = null;

  constructor(links: Links, linkId: number, socket: Socket) {
    this.#socket = socket;
    this.#link = links.accept(linkId, (command: ConnectionCommand) => {
      if (command.kind === 'write') this.#socket.write(command.text);
      else if (command.kind === 'destroy-soon') this.#socket.destroySoon();
      else this.#socket.destroy();
    });
    this.#link.send({ kind: 'adopted' });
    socket.once('close', () => {
      this.#exchange?.close();
      this.#link.send({ kind: 'close' });
      this.#link.close();
    });
  }

  onOpen(socket: Socket): void {
    this.#socket = socket;
    socket.once('end', () => this.#link.send({ kind: 'end' }));
    if (socket instanceof TLSSocket) this.#link.send({ kind: 'secure', certificate: socket.getX509Certificate() });
  }

  /** The event loop infers the other changes from the start and the end of a request. */
  setBusy(isBusy: boolean): void {
    if (!isBusy && this.#exchange?.isOpen === true) this.#link.send({ kind: 'waiting' });
  }

  serve(exchange: HttpExchange): void {
    const socket = this.#socket;
    let [read, sent] = [socket.bytesRead, countSentBytes(socket)];
    const timer = setInterval(() => {
      const [readBytes, sentBytes] = [socket.bytesRead - read, countSentBytes(socket) - sent];
      [read, sent] = [read + readBytes, sent + sentBytes];
      if (readBytes + sentBytes > 0) this.#link.send({ kind: 'progress', readBytes, sentBytes });
    }, PROGRESS_INTERVAL_MS);
    this.#exchange = new ExchangeRelay(this.#link, exchange, () => {
      clearInterval(timer);
      this.#exchange = null;
    });
  }
}
