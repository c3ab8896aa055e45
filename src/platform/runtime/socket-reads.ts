/**
 * Reads a socket into one buffer, again and again. By default Node takes new memory for each read, and a large body is
 * thousands of them.
 *
 * This is Node's option `onread`, which only a dialled socket can be given; but bodies arrive on accepted ones. So the
 * fields behind the option are set here. On a Node that doesn't have them, all bytes come as 'data' events.
 */
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';

/** TLS hands over one record at a time. */
const TLS_READ_BYTES = 16 * 1024;
const TCP_READ_BYTES = 64 * 1024;

interface SocketInternals {
  readonly _handle?: { readonly useUserBuffer?: (buffer: Buffer) => void } | null;
}

/** Like a listener for 'data', but the bytes are overwritten after the call. */
export function readSocket(socket: Socket, onBytes: (bytes: Buffer) => void): void {
  socket.on('data', onBytes);
  const fields = Object.getOwnPropertySymbols(socket);
  const bufferField = fields.find(({ description }) => description === 'kBuffer');
  const callbackField = fields.find(({ description }) => description === 'kBufferCb');
  const handle = (socket as SocketInternals)._handle;
  if (bufferField === undefined || callbackField === undefined || handle?.useUserBuffer === undefined) return;

  const buffer = Buffer.allocUnsafeSlow('encrypted' in socket ? TLS_READ_BYTES : TCP_READ_BYTES);
  /** False: stop reading. */
  const onRead = (length: number): boolean => {
    const bytes = length === buffer.length ? buffer : buffer.subarray(0, length);
    // During a pause bytes wait in the socket's own queue, and reading stops when that is full.
    if (socket.isPaused() || socket.readableLength > 0) return socket.push(Buffer.from(bytes));
    onBytes(bytes);
    return true;
  };
  // With the option, a socket's own methods would start reading again however full that queue is.
  for (const method of ['read', 'pause', 'resume']) Reflect.set(socket, method, Reflect.get(Duplex.prototype, method));
  Object.assign(socket, { [bufferField]: buffer, [callbackField]: onRead });
  handle.useUserBuffer(buffer);
}
