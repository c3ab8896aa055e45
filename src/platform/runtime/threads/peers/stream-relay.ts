/** A byte thread's end of a connection to a peer. It does the I/O and the TLS; framing stays on the event loop. */
import type { Socket } from 'node:net';
import { freeBody } from '../../../../common/domain/bodies/body-memory.ts';
import { getErrnoCode, getErrorMessage } from '../../../../common/domain/errors/caught-errors.ts';
import { CHUNK_BYTES } from '../../../../common/domain/limits.ts';
import type { RejectedConnection } from '../../../../common/ports/byte-network.ts';
import { CellFiller } from '../../../../common/seal/cell-filler.ts';
import { NodeStream } from '../../network/node-stream.ts';
import { createAuthenticator, dialPeer, type DialOptions } from '../../network/peer-sockets.ts';
import type { Link, Links, Receiver } from '../links.ts';

export type OpenStream = { readonly kind: 'stream'; readonly linkId: number } & (
  | { readonly dial: DialOptions }
  /** `keys` is null for plain TCP. */
  | { readonly socket: Socket; readonly keys: ReadonlyMap<string, Uint8Array> | null }
);

export type StreamCommand =
  | { readonly kind: 'write' | 'end' | 'destroy' }
  /** The thread reads until it has received this many bytes in total. */
  | { readonly kind: 'window'; readonly endBytes: number };

export interface StreamFailure {
  readonly code: unknown;
  readonly message: string;
}

export type StreamReport =
  | { readonly kind: 'open'; readonly remote: string }
  /** The received bytes are attached. `flushedBytes` is the total that the operating system has taken. */
  | { readonly kind: 'progress'; readonly flushedBytes: number }
  | { readonly kind: 'rejected'; readonly remote: string; readonly failure: StreamFailure }
  /** The last report, also if the stream never opened. */
  | { readonly kind: 'close'; readonly failure: StreamFailure | null };

export class StreamRelay {
  readonly #link: Link<StreamReport>;
  /** Null until the peer is authenticated. */
  #stream: NodeStream | null = null;
  #abortHandshake: () => void;
  #isDestroyed = false;
  /** The chunks that the stream is writing, oldest first, each with the total of the bytes up to its end. */
  readonly #outgoing: { readonly chunk: Buffer; readonly endBytes: number }[] = [];
  #writtenBytes = 0;
  #flushedBytes = 0;
  readonly #incoming = new CellFiller(CHUNK_BYTES);
  #receivedBytes = 0;
  #windowEndBytes = 0;

  constructor(links: Links, command: OpenStream) {
    this.#link = links.accept(command.linkId, this.#receive);
    const createStream = (socket: Socket): NodeStream => new NodeStream(socket, this.#onFlushed);
    if ('dial' in command) {
      // The dial has a timeout, and `open` closes a stream that is no longer wanted.
      this.#abortHandshake = () => undefined;
      dialPeer(command.dial, createStream).then(this.#open, this.#close);
      return;
    }
    const { socket, keys } = command;
    this.#abortHandshake = () => socket.destroy();
    socket.on('error', () => undefined).once('close', () => this.#stream ?? this.#close(null));
    const open = (opened: Socket): void => this.#open(createStream(opened));
    const onRejected = ({ remote, error }: RejectedConnection): void =>
      this.#link.send({ kind: 'rejected', remote, failure: describeFailure(error) });
    if (keys === null) open(socket.resume());
    else createAuthenticator((identity) => (keys.get(identity) ?? null) as Buffer | null, open, onRejected)(socket);
  }

  readonly #open = (stream: NodeStream): void => {
    this.#stream = stream;
    stream.start({ onBytes: this.#onBytes, onDrain: () => undefined, onClose: this.#close });
    if (this.#isDestroyed) stream.destroy();
    else this.#link.send({ kind: 'open', remote: stream.remote });
  };

  readonly #close = (error: unknown): void => {
    this.#report();
    for (const { chunk } of this.#outgoing.splice(0)) freeBody(chunk);
    this.#link.send({ kind: 'close', failure: error === null ? null : describeFailure(error) });
    this.#link.close();
  };

  readonly #receive: Receiver<StreamCommand> = (command, chunks) => {
    const stream = this.#stream;
    if (command.kind === 'window') {
      this.#windowEndBytes = command.endBytes;
      if (this.#receivedBytes < command.endBytes) stream?.resume();
    } else if (command.kind === 'write') {
      for (const chunk of chunks) this.#outgoing.push({ chunk, endBytes: (this.#writtenBytes += chunk.length) });
      stream?.write(chunks);
    } else if (command.kind === 'end') stream?.end();
    else {
      this.#isDestroyed = true;
      if (stream === null) this.#abortHandshake();
      else stream.destroy();
    }
  };

  readonly #onFlushed = (bytes: number): void => {
    this.#flushedBytes += bytes;
    const pending = this.#outgoing.findIndex(({ endBytes }) => endBytes > this.#flushedBytes);
    for (const { chunk } of this.#outgoing.splice(0, pending < 0 ? Infinity : pending)) freeBody(chunk);
    this.#link.links.collectLater(this.#report);
  };

  readonly #onBytes = (bytes: Buffer): void => {
    for (let offset = 0; offset < bytes.length;) {
      offset += this.#incoming.fill(bytes, offset);
      if (this.#incoming.isFull) this.#report();
    }
    if ((this.#receivedBytes += bytes.length) >= this.#windowEndBytes) this.#stream?.pause();
    if (!this.#incoming.isEmpty) this.#link.links.collectLater(this.#report);
  };

  readonly #report = (): void => {
    const chunks = this.#incoming.isEmpty ? [] : [this.#incoming.take()];
    this.#link.send({ kind: 'progress', flushedBytes: this.#flushedBytes }, chunks);
  };
}

function describeFailure(error: unknown): StreamFailure {
  return { code: getErrnoCode(error), message: getErrorMessage(error) };
}
