/** Measures a client's progress, and ends the requests of slow or rejected clients. */
import type { HttpRequest, HttpResponse, SocketCounters } from '../ports/http-exchange.ts';

/** The connection is closed after this many bytes of a rejected body. */
const MAX_DISCARD_BYTES = 4 * 1024 * 1024;

interface StreamHandle {
  readonly bytesWritten: number;
  readonly writeQueueSize?: number;
}

export function countTransferredBytes(socket: SocketCounters): number {
  return socket.bytesRead + countSentBytes(socket);
}

/**
 * Returns the bytes that a socket has passed to the kernel.
 *
 * The public counters advance only when a write completes, so a large write would look like a stall. For plaintext,
 * this reads the private counter that Node's own socket timeout uses. An integration test fails if Node changes it.
 * TLS has no such counter, so its writes must stay small.
 */
export function countSentBytes(socket: SocketCounters): number {
  const handle = socket.encrypted === true ? null : (socket as { _handle?: StreamHandle | null })._handle;
  return handle?.writeQueueSize === undefined
    ? socket.bytesWritten - socket.writableLength
    : handle.bytesWritten - handle.writeQueueSize;
}

/**
 * Closes the connection of a slow client. If the body is being read, its reader gets a "timeout" event instead and
 * fails, so that the handler first responds in the format of its API. A second call always disconnects.
 */
export function timeOutRequest({ req, res }: { readonly req: HttpRequest; readonly res: HttpResponse }): void {
  res.shouldKeepAlive = false;
  if (req.complete || res.headersSent || !req.emit('timeout')) req.socket.destroy();
}

/** Drains the rest of a rejected request's body, up to a limit, so that a client that writes before it reads can. */
export function discardBody(req: HttpRequest): void {
  if (req.complete) return;
  let byteCount = 0;
  req.on('error', () => undefined);
  req.on('data', (chunk: Buffer) => {
    byteCount += chunk.length;
    if (byteCount > MAX_DISCARD_BYTES) req.destroy();
  });
  req.resume();
}
