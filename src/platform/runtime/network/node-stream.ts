/**
 * Adapts a socket to ByteStream. Writes within one event-loop tick are coalesced, so 16 small frames cost one system
 * call and one TLS record. A single frame is delayed by a few microseconds.
 *
 * Small buffers are copied into pooled buffers, because TLS would allocate a new buffer for each vectored write. A full
 * body chunk is written as is, since the extra system call costs less than the copy. Without TLS, a body is not
 * copied, and shares a vectored write with its frame header. At most one write is in flight. Benchmarked in
 * test/bench/peer-bench.ts.
 *
 * A dialed socket reads into one shared buffer, or a large body into its final place. Node offers that (`onread`) for
 * no accepted socket, which therefore allocates memory for all that it reads.
 */
import type { OnReadOpts, Socket } from 'node:net';
import type { ByteStream, ByteStreamHandlers } from '../../../common/ports/byte-network.ts';
import { MIN_UNSHARED_BUFFER_BYTES } from '../../../common/domain/bodies/body-memory.ts';
import { CHUNK_BYTES } from '../../../common/domain/limits.ts';
import { recordSocketRead } from './read-buffer-collector.ts';

/** `write` returns false above this many queued bytes. */
export const HIGH_WATER_BYTES = 512 * 1024;
/** Maximum size of one write. Stall detection sees progress only when a write completes. */
const MAX_WRITE_BYTES = CHUNK_BYTES;
/** Writes up to this size use Node's own buffer pool. */
const SMALL_WRITE_BYTES = 4096;
const MAX_POOLED_BUFFERS = 16;
/** A chunk with its frame header, and the small frames around it. Also the limit of a vectored write. */
const READ_BYTES = MAX_WRITE_BYTES + SMALL_WRITE_BYTES;
const KEEP_ALIVE_MS = 10_000;

/** Buffers of MAX_WRITE_BYTES each, shared by all streams. */
const bufferPool: Buffer[] = [];
/** Shared by all dialed sockets, since each read is consumed before the next one starts. */
const readBuffer = Buffer.allocUnsafeSlow(READ_BYTES);

export class NodeStream implements ByteStream {
  readonly remote: string;
  readonly #socket: Socket;
  readonly #onFlushed: ((bytes: number) => void) | undefined;
  #handlers: ByteStreamHandlers | null = null;
  /** Each has at most MAX_WRITE_BYTES. */
  #pendingChunks: Uint8Array[] = [];
  /** The memory of `readInto`, and how much of it has been filled. */
  #target: Buffer | null = null;
  #targetFilled = 0;
  #isInOnRead = false;
  #isWriting = false;
  #scheduledFlush: NodeJS.Immediate | null = null;
  /** Bytes that are pending, or passed to the socket but not yet accepted by the kernel. */
  #queuedBytes = 0;
  #isBlocked = false;
  #isEnding = false;
  #isDestroyed = false;
  #isClosed = false;
  #error: Error | null = null;

  /** @param onFlushed - Called with the bytes of each completed write. */
  constructor(socket: Socket, onFlushed?: (bytes: number) => void) {
    this.#socket = socket;
    this.#onFlushed = onFlushed;
    this.remote = socket.remoteAddress === undefined ? 'local' : `${socket.remoteAddress}:${socket.remotePort ?? 0}`;
    socket.setNoDelay(true);
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    socket.on('error', (error) => {
      this.#error ??= error;
      // After a TLS error, Node leaves the socket open and buffers all further input without limit.
      socket.destroy();
    });
    socket.on('close', () => {
      this.#onClose();
    });
  }

  /**
   * Returns the `onread` option for a socket that is about to be dialed.
   *
   * @param getStream - Returns null until the connection is authenticated. Bytes that arrive earlier are dropped.
   */
  static createReader(getStream: () => NodeStream | null): OnReadOpts {
    return {
      buffer: () => {
        const stream = getStream();
        return (stream && stream.#target?.subarray(stream.#targetFilled)) ?? readBuffer;
      },
      callback: (length) => {
        const stream = getStream();
        return stream !== null && stream.#onRead(length);
      },
    };
  }

  /** Returns whether to continue reading. */
  #onRead(length: number): boolean {
    const target = this.#target;
    if (target !== null && (this.#targetFilled += length) < target.length) return true;
    this.#target = null;
    const bytes = target ?? readBuffer.subarray(0, length);
    const socket = this.#socket;
    // TLS delivers the records that it has already read even after a pause. They wait in the socket's own queue.
    if (socket.readableFlowing !== true || socket.readableLength > 0) return socket.push(Buffer.from(bytes));
    this.#isInOnRead = true;
    if (!this.#isDestroyed) this.#handlers?.onBytes(bytes);
    this.#isInOnRead = false;
    return true;
  }

  readInto(target: Buffer): void {
    // Node asks for the next buffer only after a read.
    if (!this.#isInOnRead) return;
    this.#target = target;
    this.#targetFilled = 0;
  }

  start(handlers: ByteStreamHandlers): void {
    this.#handlers = handlers;
    this.#socket.on('data', (bytes: Buffer) => {
      recordSocketRead(bytes.length);
      if (!this.#isDestroyed) handlers.onBytes(bytes);
    });
    if (this.#isClosed)
      setImmediate(() => {
        handlers.onClose(this.#error);
      });
  }

  write(chunks: readonly Uint8Array[]): boolean {
    if (this.#isEnding || this.#isDestroyed || this.#isClosed) return true;
    for (const chunk of chunks) {
      if (chunk.length <= MAX_WRITE_BYTES) this.#pendingChunks.push(chunk);
      else this.#pendingChunks.push(...splitChunk(chunk));
      this.#queuedBytes += chunk.length;
    }
    if (!this.#isWriting) this.#scheduledFlush ??= setImmediate(this.#flushNow);
    if (this.#queuedBytes <= HIGH_WATER_BYTES) return true;
    this.#isBlocked = true;
    return false;
  }

  queuedBytes(): number {
    return this.#queuedBytes;
  }

  pause(): void {
    this.#socket.pause();
  }

  resume(): void {
    this.#socket.resume();
  }

  end(): void {
    if (this.#isEnding || this.#isDestroyed) return;
    this.#isEnding = true;
    if (!this.#isWriting) this.#scheduledFlush ??= setImmediate(this.#flushNow);
  }

  destroy(): void {
    this.#isDestroyed = true;
    if (this.#scheduledFlush !== null) clearImmediate(this.#scheduledFlush);
    this.#pendingChunks = [];
    this.#socket.destroy();
  }

  readonly #flushNow = (): void => {
    this.#scheduledFlush = null;
    if (!this.#socket.writable) return;
    if (this.#pendingChunks.length === 0) {
      if (this.#isEnding) this.#socket.end();
      return;
    }
    const isPlain = !('encrypted' in this.#socket);
    const { chunks, length } = this.#takeBatch(isPlain ? READ_BYTES : MAX_WRITE_BYTES);
    const isVectored =
      chunks.length === 1 ||
      length > MAX_WRITE_BYTES ||
      (isPlain && chunks.some((chunk) => chunk.length >= MIN_UNSHARED_BUFFER_BYTES));
    const isPooled = !isVectored && length > SMALL_WRITE_BYTES;
    const pooledBuffer = isPooled ? (bufferPool.pop() ?? Buffer.allocUnsafeSlow(MAX_WRITE_BYTES)) : null;
    const buffers = isVectored
      ? chunks
      : [copyChunks(chunks, pooledBuffer?.subarray(0, length) ?? Buffer.allocUnsafe(length))];
    this.#isWriting = true;
    writeTogether(this.#socket, buffers, (error) => {
      // After a failure the closing socket may still reference the buffer, so do not reuse it.
      if (error || this.#socket.destroyed) return;
      if (pooledBuffer !== null && bufferPool.length < MAX_POOLED_BUFFERS) bufferPool.push(pooledBuffer);
      this.#onWritten(length);
      this.#isWriting = false;
      this.#flushNow();
    });
  };

  /** Dequeues as many whole chunks as fit in one write. */
  #takeBatch(maxBytes: number): { readonly chunks: readonly Uint8Array[]; readonly length: number } {
    let length = 0;
    let count = 0;
    for (const chunk of this.#pendingChunks) {
      if (length + chunk.length > maxBytes) break;
      length += chunk.length;
      count++;
    }
    return { chunks: this.#pendingChunks.splice(0, count), length };
  }

  #onWritten(bytes: number): void {
    this.#queuedBytes -= bytes;
    this.#onFlushed?.(bytes);
    if (!this.#isBlocked || this.#queuedBytes > HIGH_WATER_BYTES / 2) return;
    this.#isBlocked = false;
    if (!this.#isClosed && !this.#isDestroyed) this.#handlers?.onDrain();
  }

  #onClose(): void {
    this.#isClosed = true;
    if (this.#scheduledFlush !== null) clearImmediate(this.#scheduledFlush);
    this.#handlers?.onClose(this.#isDestroyed ? null : this.#error);
  }
}

function writeTogether(socket: Socket, buffers: readonly Uint8Array[], done: (error?: Error | null) => void): void {
  if (buffers.length > 1) socket.cork();
  for (const [i, buffer] of buffers.entries()) socket.write(buffer, i === buffers.length - 1 ? done : undefined);
  if (buffers.length > 1) socket.uncork();
}

function* splitChunk(chunk: Uint8Array): Generator<Uint8Array> {
  for (let offset = 0; offset < chunk.length; offset += MAX_WRITE_BYTES)
    yield chunk.subarray(offset, offset + MAX_WRITE_BYTES);
}

function copyChunks(chunks: readonly Uint8Array[], target: Buffer): Buffer {
  let offset = 0;
  for (const chunk of chunks) {
    target.set(chunk, offset);
    offset += chunk.length;
  }
  return target;
}
