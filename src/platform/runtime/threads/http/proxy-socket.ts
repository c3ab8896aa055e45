/** The event loop's view of a client connection that a byte thread owns. */
import type { X509Certificate } from 'node:crypto';
import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { assertNever } from '../../../../common/domain/errors/assert.ts';
import type { HttpListener, HttpSocket } from '../../../../common/ports/http-exchange.ts';
import type { ConnectionSlot } from '../../network/connection-slots.ts';
import type { Link } from '../links.ts';
import type { ConnectionCommand, ConnectionReport, ServerCommand } from './messages.ts';
import { ProxyExchange } from './proxy-exchange.ts';

/** It emits "adopted" and "close" when the thread has done so. The counters lag, and omit short requests. */
export class ProxySocket extends EventEmitter implements HttpSocket {
  readonly remoteAddress: string | undefined;
  readonly encrypted: boolean;
  readonly writableLength = 0;
  bytesRead = 0;
  bytesWritten = 0;
  destroyed = false;
  readableEnded = false;
  #link: Link<ConnectionCommand> | null = null;
  #certificate: X509Certificate | undefined;
  #exchange: ProxyExchange | null = null;

  constructor(remoteAddress: string, isEncrypted: boolean) {
    super();
    this.remoteAddress = remoteAddress;
    this.encrypted = isEncrypted;
  }

  /** Gives the socket to the thread. Nothing may have been read from it. */
  open(server: Link<ServerCommand>, socket: Socket, slot: ConnectionSlot, serve: HttpListener): void {
    const { links } = server;
    this.#link = links.create((report: ConnectionReport, chunks) => {
      switch (report.kind) {
        case 'request':
          slot.setBusy(true);
          this.#exchange = new ProxyExchange(links, this, report, chunks, () => {
            this.#exchange = null;
            slot.setBusy(false);
          });
          return this.destroyed ? this.#exchange.abort() : serve(this.#exchange.req, this.#exchange.res);
        case 'adopted':
          return void this.emit('adopted');
        case 'secure':
          return void (this.#certificate = report.certificate);
        case 'progress':
          this.bytesRead += report.readBytes;
          return void (this.bytesWritten += report.sentBytes);
        case 'waiting':
          return slot.setBusy(false);
        case 'end':
          this.readableEnded = true;
          return void this.emit('end');
        case 'close':
          this.destroyed = true;
          this.#link?.close();
          return void this.emit('close');
        default:
          return assertNever(report);
      }
    });
    server.transfer({ kind: 'connection', linkId: this.#link.id, socket }, socket);
  }

  getX509Certificate(): X509Certificate | undefined {
    return this.#certificate;
  }

  write(text: string): void {
    this.#link?.send({ kind: 'write', text });
  }

  destroySoon(): void {
    this.#link?.send({ kind: 'destroy-soon' });
  }

  /** As with a real socket, no more of the body arrives, even if the thread has already sent it. */
  destroy(): void {
    if (this.destroyed) return;
    this.destroyed = true;
    this.#link?.send({ kind: 'destroy' });
    this.#exchange?.abort();
  }
}
