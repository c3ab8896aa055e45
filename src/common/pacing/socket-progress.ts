/** Measures a client's progress, and ends the requests of slow clients. */

/** The counters of a `net.Socket`. */
export interface SocketCounters {
  readonly bytesRead: number;
  readonly bytesWritten: number;
  readonly writableLength: number;
}

interface StreamHandle {
  readonly bytesWritten: number;
  readonly writeQueueSize?: number;
}

/**
 * Returns the bytes that a socket has read, plus those that it has passed to the kernel.
 *
 * The public counters advance only when a write completes, so a large write would look like a stall. For plaintext,
 * this reads the private counter that Node's own socket timeout uses. An integration test fails if Node changes it.
 * TLS has no such counter, so its writes must stay small.
 */
export function countTransferredBytes(socket: SocketCounters): number {
  const handle = 'encrypted' in socket ? null : (socket as { _handle?: StreamHandle | null })._handle;
  const sentBytes =
    handle?.writeQueueSize === undefined
      ? socket.bytesWritten - socket.writableLength
      : handle.bytesWritten - handle.writeQueueSize;
  return socket.bytesRead + sentBytes;
}

/** The parts of a node:http request and its response. */
interface Exchange {
  readonly req: { readonly complete: boolean; readonly socket: { destroy(): void }; emit(event: 'timeout'): boolean };
  readonly res: { readonly headersSent: boolean; shouldKeepAlive: boolean };
}

/**
 * Closes the connection of a slow client. If the body is being read, its reader gets a "timeout" event instead and
 * fails, so that the handler first responds in the format of its API. A second call always disconnects.
 */
export function timeOutRequest({ req, res }: Exchange): void {
  res.shouldKeepAlive = false;
  if (req.complete || res.headersSent || !req.emit('timeout')) req.socket.destroy();
}
