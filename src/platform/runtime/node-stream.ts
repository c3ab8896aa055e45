/**
 * A socket as a ByteStream. What is written in one turn of the event loop leaves as one write: 16 small frames cost one
 * system call and one TLS record instead of 16, and a single frame waits a few microseconds for the end of the turn.
 *
 * The pieces are copied together into memory that is used again: for a gathered write TLS would copy them into new
 * memory. One write is under way at a time. Measured by test/bench/peer-bench.ts.
 */
import type { Socket } from 'node:net';
import type { ByteStream, ByteStreamHandlers } from '../../common/ports/byte-network.ts';
import { CHUNK_BYTES } from '../../common/domain/limits.ts';
import { readSocket } from './socket-reads.ts';

/** Queued bytes above which `write` answers false. */
const HIGH_WATER_BYTES = 512 * 1024;
/** Bytes of one write: a chunk and the head of its frame. */
const WRITE_BYTES = CHUNK_BYTES + 4096;
/** Writes up to this size take their memory from Node's pool. */
const SMALL_WRITE_BYTES = 4096;
const SPARE_BUFFERS_MAX = 16;
const KEEP_ALIVE_MS = 10_000;

/** Of WRITE_BYTES each, shared by all streams. */
const spareBuffers: Buffer[] = [];

export class NodeStream implements ByteStream {
  readonly remote: string;
  readonly #socket: Socket;
  #handlers: ByteStreamHandlers | null = null;
  #pending: Uint8Array[] = [];
  /** Bytes of the first pending chunk that were written already. */
  #movedBytes = 0;
  #isWriting = false;
  #flush: NodeJS.Immediate | null = null;
  /** Pending, or given to the socket and not yet taken by the operating system. */
  #queuedBytes = 0;
  #isBlocked = false;
  #isEnding = false;
  #isDestroyed = false;
  #isClosed = false;
  #error: Error | null = null;

  constructor(socket: Socket) {
    this.#socket = socket;
    this.remote = `${socket.remoteAddress ?? '?'}:${socket.remotePort ?? 0}`;
    socket.setNoDelay(true);
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    socket.on('error', (error) => {
      this.#error ??= error;
      // After a TLS error, Node leaves the socket open and buffers all further input without limit.
      socket.destroy();
    });
    socket.on('close', () => {
      this.#closed();
    });
  }

  start(handlers: ByteStreamHandlers): void {
    this.#handlers = handlers;
    readSocket(this.#socket, (bytes) => {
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
      this.#pending.push(chunk);
      this.#queuedBytes += chunk.length;
    }
    if (!this.#isWriting) this.#flush ??= setImmediate(this.#flushNow);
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
    if (!this.#isWriting) this.#flush ??= setImmediate(this.#flushNow);
  }

  destroy(): void {
    this.#isDestroyed = true;
    if (this.#flush !== null) clearImmediate(this.#flush);
    this.#pending = [];
    this.#socket.destroy();
  }

  readonly #flushNow = (): void => {
    this.#flush = null;
    if (!this.#socket.writable) return;
    if (this.#pending.length === 0) {
      if (this.#isEnding) this.#socket.end();
      return;
    }
    const length = Math.min(this.#queuedBytes, WRITE_BYTES);
    const reused = length > SMALL_WRITE_BYTES ? (spareBuffers.pop() ?? Buffer.allocUnsafeSlow(WRITE_BYTES)) : null;
    const bytes = reused?.subarray(0, length) ?? Buffer.allocUnsafe(length);
    this.#movePendingTo(bytes);
    this.#isWriting = true;
    this.#socket.write(bytes, (error) => {
      // After a failure the socket closes, and may still use the bytes.
      if (error || this.#socket.destroyed) return;
      if (reused !== null && spareBuffers.length < SPARE_BUFFERS_MAX) spareBuffers.push(reused);
      this.#taken(length);
      this.#isWriting = false;
      this.#flushNow();
    });
  };

  #movePendingTo(target: Buffer): void {
    let at = 0;
    let moved = 0;
    for (const chunk of this.#pending) {
      const from = this.#movedBytes;
      const length = Math.min(chunk.length - from, target.length - at);
      target.set(length === chunk.length ? chunk : chunk.subarray(from, from + length), at);
      at += length;
      this.#movedBytes += length;
      if (this.#movedBytes < chunk.length) break;
      this.#movedBytes = 0;
      moved++;
    }
    this.#pending = this.#pending.slice(moved);
  }

  #taken(bytes: number): void {
    this.#queuedBytes -= bytes;
    if (!this.#isBlocked || this.#queuedBytes > HIGH_WATER_BYTES / 2) return;
    this.#isBlocked = false;
    if (!this.#isClosed && !this.#isDestroyed) this.#handlers?.onDrain();
  }

  #closed(): void {
    this.#isClosed = true;
    if (this.#flush !== null) clearImmediate(this.#flush);
    this.#handlers?.onClose(this.#isDestroyed ? null : this.#error);
  }
}
