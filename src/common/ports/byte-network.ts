/**
 * Interface for authenticated byte streams. The implementation handles TLS. The simulator replaces only this layer, so
 * simulations exercise the real framing, pooling, timeouts and backpressure.
 */
import type { DhtError } from '../domain/errors/error-catalog.ts';
import type { NodeAddress } from '../domain/cluster/node-address.ts';

export interface ByteStreamHandlers {
  /** Delivers bytes in order, with arbitrary chunk boundaries. The buffer is valid only during the call. */
  onBytes(bytes: Buffer): void;
  /** Delivers what the other end has passed, in order with its bytes. */
  onPassed?(message: unknown): void;
  /** The write buffer has drained after `write` returned false. */
  onDrain(): void;
  /** Called exactly once, after all other handlers. `error` is null for a graceful close by either side. */
  onClose(error: Error | null): void;
}

export interface ByteStream {
  /** The remote `host:port`, or `local` if there is none. It does not identify the peer. */
  readonly remote: string;
  /** Registers the handlers. Call this once, synchronously after receiving the stream. */
  start(handlers: ByteStreamHandlers): void;
  /**
   * Queues the chunks in order, as one vectored write where possible. The stream owns the buffers until they are
   * written. Ignored after close.
   *
   * @returns False above the high-water mark. The caller should then wait for onDrain.
   */
  write(chunks: readonly Uint8Array[]): boolean;
  /**
   * Like `write`, but hands over the message itself. Only a stream within one process has it.
   *
   * @param size - The bytes that the message counts for in the queue.
   */
  pass?(message: unknown, size: number): boolean;
  /**
   * Offers memory for the next bytes. Call it only from `onBytes`. If the stream can, it fills all of `target` and then
   * passes that same Buffer to `onBytes`. Otherwise it delivers the bytes as usual, and does not write to `target`.
   */
  readInto?(target: Buffer): void;
  /** Returns the bytes not yet handed to the operating system. */
  queuedBytes(): number;
  /** Suspends onBytes until `resume` is called. Pausing applies backpressure to the sender. */
  pause(): void;
  resume(): void;
  /** Flushes what is queued, then closes. */
  end(): void;
  /** Closes immediately and discards queued bytes. */
  destroy(): void;
}

export interface Listener {
  /** The port actually bound, which differs from the requested port if that was 0. */
  readonly port: number;
  close(): Promise<void>;
}

/** An inbound connection that failed authentication. */
export interface RejectedConnection {
  /** The remote address, used only for logging. */
  readonly remote: string;
  readonly error: DhtError;
}

/** Returns an error like those of getaddrinfo. `code` is ENOTFOUND or EAI_AGAIN, for example. */
export function createLookupError(code: string, host: string): Error {
  return Object.assign(new Error(`getaddrinfo ${code} ${host}`), { code });
}

export interface ByteNetwork {
  /** Returns an IP address for a host name. Has no cache or timeout. Rejects with the resolver's error in `code`. */
  lookup(host: string): Promise<string>;
  /**
   * Opens a connection. Rejects with DHT_ERR_PEER_UNAUTHENTICATED if the peer has a different cluster secret, and with
   * the underlying socket error for any other failure.
   *
   * @param isBulk - The connection is for object data, so another thread should do its I/O if possible.
   */
  dial(address: NodeAddress, timeoutMs: number, isBulk?: boolean): Promise<ByteStream>;
  /** Whether another thread would take a bulk connection with this host. */
  offloadsBulk?(host: string): boolean;
  /**
   * Treats accepted connections as bulk until the result is called. Their thread is chosen before the first byte, so
   * nothing else can tell. A wrong guess costs only CPU time.
   */
  expectBulk?(): () => void;
  /** Accepts streams on `host` and `port`, where 0 picks a free port. `onRejected` reports failed handshakes. */
  listen(
    host: string,
    port: number,
    onStream: (stream: ByteStream) => void,
    onRejected?: (connection: RejectedConnection) => void,
  ): Promise<Listener>;
}
