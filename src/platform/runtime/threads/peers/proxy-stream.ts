/** A connection to a peer that a byte thread owns (stream-relay.ts). It emits "close" when the thread has closed it. */
import { EventEmitter } from 'node:events';
import type { Socket } from 'node:net';
import { freeBody } from '../../../../common/domain/bodies/body-memory.ts';
import { DhtError } from '../../../../common/domain/errors/error-catalog.ts';
import { sumLengths } from '../../../../common/encoding/bytes.ts';
import type { ByteStream, ByteStreamHandlers, RejectedConnection } from '../../../../common/ports/byte-network.ts';
import { HIGH_WATER_BYTES } from '../../network/node-stream.ts';
import type { DialOptions } from '../../network/peer-sockets.ts';
import type { Link, Receiver } from '../links.ts';
import type { OpenStream, StreamCommand, StreamFailure, StreamReport } from './stream-relay.ts';

/** How far the thread may be ahead of the event loop in reading, and behind it in writing. */
const WINDOW_BYTES = 2 * HIGH_WATER_BYTES;

export class ProxyStream extends EventEmitter implements ByteStream {
  remote = '';
  readonly #root: Pick<Link<OpenStream>, 'links' | 'send' | 'transfer'>;
  readonly #link: Link<StreamCommand>;
  readonly #opening = Promise.withResolvers<ByteStream>();
  #onRejected: ((rejection: RejectedConnection) => void) | undefined;
  #handlers: ByteStreamHandlers | null = null;
  #state: 'open' | 'ending' | 'destroyed' = 'open';
  /** Set once the thread has closed the connection. */
  #closure: { readonly error: Error | null } | null = null;
  /** Not yet copied for the thread. */
  readonly #outgoing: Uint8Array[] = [];
  #writtenBytes = 0;
  #passedBytes = 0;
  #flushedBytes = 0;
  #isBlocked = false;
  readonly #incoming: Buffer[] = [];
  #deliveredBytes = 0;
  #windowEndBytes = 0;
  #isPaused = false;

  constructor(root: Pick<Link<OpenStream>, 'links' | 'send' | 'transfer'>) {
    super();
    this.#root = root;
    this.#link = root.links.create(this.#receive);
  }

  /** What has been received may still wait for delivery. */
  get isClosed(): boolean {
    return this.#closure !== null;
  }

  /** See `ByteNetwork.dial`. */
  dial(options: DialOptions): Promise<ByteStream> {
    if (this.#state === 'open') this.#root.send({ kind: 'stream', linkId: this.#link.id, dial: options });
    else this.#receive({ kind: 'close', failure: null }, []);
    return this.#opening.promise;
  }

  /** Rejects if the peer is not authenticated. Nothing may have been read from the socket. */
  accept(
    socket: Socket,
    keys: ReadonlyMap<string, Buffer> | null,
    onRejected: ((rejection: RejectedConnection) => void) | undefined,
  ): Promise<ByteStream> {
    this.#onRejected = onRejected;
    this.#root.transfer({ kind: 'stream', linkId: this.#link.id, socket, keys }, socket);
    return this.#opening.promise;
  }

  start(handlers: ByteStreamHandlers): void {
    this.#handlers = handlers;
    setImmediate(this.#deliver);
  }

  write(chunks: readonly Uint8Array[]): boolean {
    if (this.#state !== 'open') return true;
    this.#outgoing.push(...chunks);
    this.#writtenBytes += sumLengths(chunks);
    this.#link.links.collectLater(this.#passOutgoing);
    this.#isBlocked ||= this.queuedBytes() > WINDOW_BYTES;
    return this.queuedBytes() <= WINDOW_BYTES;
  }

  queuedBytes(): number {
    return this.#writtenBytes - this.#flushedBytes;
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    this.#isPaused = false;
    setImmediate(this.#deliver);
  }

  end(): void {
    if (this.#state !== 'open') return;
    this.#state = 'ending';
    this.#link.links.collectLater(this.#passOutgoing);
  }

  destroy(): void {
    if (this.#state === 'destroyed') return;
    this.#state = 'destroyed';
    this.#outgoing.length = 0;
    this.#link.send({ kind: 'destroy' });
    setImmediate(this.#deliver);
  }

  /** Copies no more than the window, so that a stalled peer does not double the memory of what is queued for it. */
  readonly #passOutgoing = (): void => {
    if (this.#state === 'destroyed') return;
    const parts: Uint8Array[] = [];
    for (let part; this.#passedBytes - this.#flushedBytes < WINDOW_BYTES && (part = this.#outgoing.shift());) {
      parts.push(part);
      this.#passedBytes += part.length;
    }
    if (parts.length > 0) this.#link.send({ kind: 'write' }, this.#link.links.copy(parts));
    if (this.#state === 'ending' && this.#outgoing.length === 0) this.#link.send({ kind: 'end' });
  };

  readonly #receive: Receiver<StreamReport> = (report, chunks) => {
    if (report.kind === 'open') {
      this.remote = report.remote;
      this.#opening.resolve(this);
    } else if (report.kind === 'rejected') {
      this.#onRejected?.({ remote: report.remote, error: toError(report.failure) as DhtError });
    } else if (report.kind === 'progress') {
      this.#incoming.push(...chunks);
      this.#onFlushed(report.flushedBytes);
    } else {
      const error = report.failure && toError(report.failure);
      this.#opening.reject(error ?? new Error('the connection was closed'));
      this.#closure = { error: this.#state === 'destroyed' ? null : error };
      this.#link.close();
      this.emit('close');
    }
    this.#deliver();
  };

  #onFlushed(flushedBytes: number): void {
    this.#flushedBytes = flushedBytes;
    if (this.#outgoing.length > 0) this.#link.links.collectLater(this.#passOutgoing);
    if (!this.#isBlocked || this.queuedBytes() > WINDOW_BYTES / 2) return;
    this.#isBlocked = false;
    if (this.#state !== 'destroyed') this.#handlers?.onDrain();
  }

  readonly #deliver = (): void => {
    const handlers = this.#handlers;
    for (let chunk; handlers !== null && !this.#isPaused && (chunk = this.#incoming.shift());) {
      this.#deliveredBytes += chunk.length;
      if (this.#state !== 'destroyed') handlers.onBytes(chunk);
      freeBody(chunk);
    }
    if (this.#state === 'destroyed' || this.#closure?.error) this.#incoming.splice(0).forEach(freeBody);
    if (this.#closure !== null && handlers !== null && this.#incoming.length === 0) {
      this.#handlers = null;
      this.#state = 'destroyed';
      handlers.onClose(this.#closure.error);
    } else if (this.#state !== 'destroyed' && this.#windowEndBytes - this.#deliveredBytes <= WINDOW_BYTES / 2) {
      this.#windowEndBytes = this.#deliveredBytes + WINDOW_BYTES;
      this.#link.send({ kind: 'window', endBytes: this.#windowEndBytes });
    }
  };
}

function toError({ code, message }: StreamFailure): Error {
  return code === 'DHT_ERR_PEER_UNAUTHENTICATED'
    ? new DhtError(code, message)
    : Object.assign(new Error(message), { code });
}
