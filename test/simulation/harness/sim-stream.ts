/**
 * One end of a simulated TCP connection.
 *
 * As in TCP, the delivered bytes are always a prefix of the written bytes. Writes made at the same instant travel as
 * one batch, which may be split on arrival. A batch dropped by a blocked link is retransmitted until the link heals or
 * the connection times out.
 *
 * Backpressure: at most one window of bytes is in flight or unread. The rest is queued at the sender, where
 * `queuedBytes` reports it and `write` returns false.
 *
 *   open --end()--> ending --both sides' last byte out--> closed
 *     \________ destroy(), reset, timeout, crash ___________/
 */
import type { Clock, Timer } from '../../../src/common/ports/clock.ts';
import type { ByteStream, ByteStreamHandlers } from '../../../src/common/ports/byte-network.ts';
import { createSystemError } from './sim-error.ts';

/** Network behavior that a stream depends on. */
export interface Link {
  readonly clock: Clock;
  /** Draws the one-way latency in milliseconds, including retransmissions. */
  drawLatencyMs(): number;
  /** Whether the link currently drops all traffic. */
  isBlocked(from: string, to: string): boolean;
  /**
   * Randomly chooses how many bytes of a batch arrive now and whether a reset follows. Without a reset, the rest
   * arrives later.
   */
  drawDelivery(bytes: number): { readonly bytes: number; readonly isReset: boolean };
  /** Called on delivery. The receiver owns the buffer. */
  onDelivered(sender: SimStream, bytes: Buffer): void;
}

/** Maximum in-flight or unread bytes. May be exceeded by one chunk. */
const WINDOW_BYTES = 256 * 1024;
/** Queued bytes above which `write` returns false. */
const HIGH_WATER_BYTES = 64 * 1024;
/** Retransmission backoff bounds for a blocked link. */
const RETRANSMIT_MIN_MS = 200;
const RETRANSMIT_MAX_MS = 1600;
/** The connection times out if a batch stays unacknowledged this long. */
const TIMEOUT_MS = 15_000;

interface Batch {
  readonly sentAtMs: number;
  arriveAtMs: number;
  bytes: Buffer[];
  readonly isFin: boolean;
  retries: number;
}

export class SimStream implements ByteStream {
  readonly node: string;
  readonly remote: string;
  readonly #link: Link;
  #peer: SimStream | null = null;
  #handlers: ByteStreamHandlers | null = null;
  #isPaused = false;
  #isClosed = false;
  #closeError: Error | null = null;
  #isEnding = false;
  #isFinSent = false;
  #isFinReceived = false;
  /** Written but not yet sent. */
  #outbox: Buffer[] = [];
  #outboxBytes = 0;
  #isBlocked = false;
  /** In flight, oldest first. The timer tracks the first batch. */
  readonly #batches: Batch[] = [];
  #timer: Timer | null = null;
  #inFlightBytes = 0;
  /** Received but undelivered, because the receiver is paused or not started. */
  #inbox: Buffer[] = [];
  readonly #onClosed: (stream: SimStream) => void;

  constructor(link: Link, node: string, remote: string, onClosed: (stream: SimStream) => void) {
    this.#link = link;
    this.node = node;
    this.remote = remote;
    this.#onClosed = onClosed;
  }

  static connect(a: SimStream, b: SimStream): void {
    a.#peer = b;
    b.#peer = a;
  }

  start(handlers: ByteStreamHandlers): void {
    this.#handlers = handlers;
    if (this.#isClosed) this.#notifyClose();
    else this.#defer(() => this.#drainInbox());
  }

  write(chunks: readonly Uint8Array[]): boolean {
    if (this.#isClosed || this.#isEnding) return true;
    for (const chunk of chunks) {
      if (chunk.length === 0) continue;
      this.#outbox.push(Buffer.from(chunk));
      this.#outboxBytes += chunk.length;
    }
    this.#flushOutbox();
    if (this.#outboxBytes <= HIGH_WATER_BYTES) return true;
    this.#isBlocked = true;
    return false;
  }

  queuedBytes(): number {
    return this.#outboxBytes;
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    this.#defer(() => this.#drainInbox());
  }

  end(): void {
    if (this.#isClosed || this.#isEnding) return;
    this.#isEnding = true;
    this.#flushOutbox();
  }

  destroy(): void {
    this.reset(null, createSystemError('ECONNRESET', `${this.node} closed the connection`));
  }

  /** Resets this end immediately and the remote end after the network latency. */
  reset(ownError: Error | null, peerError: Error): void {
    if (this.#isClosed) return;
    this.#close(ownError);
    this.#sendReset(peerError);
  }

  /** Resets the connection after a crash, without invoking local handlers. */
  crash(): void {
    this.#handlers = null;
    this.reset(null, createSystemError('ECONNRESET', `${this.node} crashed`));
  }

  #sendReset(error: Error): void {
    const peer = this.#peer;
    if (peer === null || peer.#isClosed) return;
    this.#link.clock.after(this.#link.drawLatencyMs(), () => {
      // If this reset is dropped, the peer's next packet triggers another reset.
      if (!this.#link.isBlocked(this.node, peer.node)) peer.#close(error);
    });
  }

  #close(error: Error | null): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#closeError = error;
    this.#outbox = [];
    this.#outboxBytes = 0;
    this.#inbox = [];
    // After a graceful close, the last batches are still in flight.
    if (!this.#isFinSent || error !== null) {
      this.#timer?.cancel();
      this.#batches.length = 0;
    }
    this.#onClosed(this);
    this.#notifyClose();
  }

  #notifyClose(): void {
    const handlers = this.#handlers;
    if (handlers !== null) this.#defer(() => handlers.onClose(this.#closeError));
  }

  /** Closes this end once the peer's FIN and all its data have been consumed. */
  #closeIfDone(): void {
    if (this.#isClosed || !this.#isFinReceived || this.#inbox.length > 0) return;
    this.end();
    if (this.#isFinSent) this.#close(null);
  }

  // ----------------------------------------------------------------------------------------------------- sending

  #flushOutbox(): void {
    if (this.#isFinSent) return;
    const now = this.#link.clock.monotonicNow();
    let batch = this.#batches.at(-1);
    let sentChunkCount = 0;
    while (sentChunkCount < this.#outbox.length && this.#inFlightBytes < WINDOW_BYTES) {
      const chunk = this.#outbox[sentChunkCount++] as Buffer;
      if (batch === undefined || batch.sentAtMs !== now || batch.arriveAtMs <= now) batch = this.#send(now, false);
      batch.bytes.push(chunk);
      this.#outboxBytes -= chunk.length;
      this.#inFlightBytes += chunk.length;
    }
    if (sentChunkCount > 0) this.#outbox = this.#outbox.slice(sentChunkCount);
    if (this.#isEnding && this.#outbox.length === 0) {
      this.#send(now, true);
      this.#isFinSent = true;
      this.#closeIfDone();
    }
    if (this.#isBlocked && this.#outboxBytes <= HIGH_WATER_BYTES / 2) {
      this.#isBlocked = false;
      this.#defer(() => {
        if (!this.#isClosed) this.#handlers?.onDrain();
      });
    }
  }

  #send(now: number, isFin: boolean): Batch {
    const last = this.#batches.at(-1);
    const arriveAtMs = Math.max(last?.arriveAtMs ?? 0, now + this.#link.drawLatencyMs());
    const batch: Batch = { sentAtMs: now, arriveAtMs, bytes: [], isFin, retries: 0 };
    this.#batches.push(batch);
    if (this.#batches.length === 1) this.#scheduleArrival(now);
    return batch;
  }

  #scheduleArrival(now: number): void {
    this.#timer?.cancel();
    const first = this.#batches[0];
    if (first !== undefined) this.#timer = this.#link.clock.after(first.arriveAtMs - now, () => this.#onArrival());
  }

  #onArrival(): void {
    const peer = this.#peer;
    if (peer === null) return;
    const now = this.#link.clock.monotonicNow();
    for (;;) {
      const batch = this.#batches[0];
      if (batch === undefined || batch.arriveAtMs > now) break;
      if (this.#link.isBlocked(this.node, peer.node)) {
        if (!this.#retransmit(batch, now)) return;
        break;
      }
      if (peer.#isClosed) {
        // The remote host replies with a reset, unless the link is blocked.
        if (this.#link.isBlocked(peer.node, this.node)) {
          if (this.#retransmit(batch, now)) break;
        } else {
          this.#close(createSystemError('ECONNRESET', `${peer.node} has no such connection`));
        }
        return;
      }
      const payload = batch.bytes.length === 1 ? (batch.bytes[0] as Buffer) : Buffer.concat(batch.bytes);
      const { bytes, isReset } = this.#link.drawDelivery(payload.length);
      if (bytes < payload.length) {
        batch.bytes = [payload.subarray(bytes)];
        batch.arriveAtMs = now + this.#link.drawLatencyMs();
      } else {
        this.#batches.shift();
      }
      if (bytes > 0) {
        this.#link.onDelivered(this, payload.subarray(0, bytes));
        peer.#receive(payload.subarray(0, bytes));
      }
      if (isReset) {
        this.reset(
          createSystemError('ECONNRESET', 'connection reset by the network'),
          createSystemError('ECONNRESET', 'connection reset by the network'),
        );
        return;
      }
      if (batch.isFin) peer.#receiveFin();
    }
    this.#scheduleArrival(now);
  }

  /** Schedules a retransmission. Returns false if the connection timed out instead. */
  #retransmit(batch: Batch, now: number): boolean {
    if (now - batch.sentAtMs >= TIMEOUT_MS) {
      const error = createSystemError('ETIMEDOUT', `connection to ${this.remote} timed out`);
      if (this.#isClosed) this.#batches.length = 0;
      else this.reset(error, error);
      return false;
    }
    batch.arriveAtMs = now + Math.min(RETRANSMIT_MAX_MS, RETRANSMIT_MIN_MS * 2 ** batch.retries++);
    return true;
  }

  // --------------------------------------------------------------------------------------------------- receiving

  #receive(bytes: Buffer): void {
    if (this.#handlers === null || this.#isPaused || this.#inbox.length > 0) {
      this.#inbox.push(bytes);
      return;
    }
    this.#deliver(this.#handlers, bytes);
  }

  #drainInbox(): void {
    while (!this.#isPaused && !this.#isClosed && this.#handlers !== null) {
      const bytes = this.#inbox.shift();
      if (bytes === undefined) break;
      this.#deliver(this.#handlers, bytes);
    }
    this.#closeIfDone();
  }

  #deliver(handlers: ByteStreamHandlers, bytes: Buffer): void {
    const { length } = bytes;
    handlers.onBytes(bytes);
    // Poison the buffer, which a real socket would reuse, to catch receivers that retain it.
    bytes.fill(0xdb);
    const peer = this.#peer;
    if (peer === null || peer.#isClosed) return;
    peer.#inFlightBytes -= length;
    if (peer.#outbox.length > 0 || peer.#isBlocked) peer.#flushOutbox();
  }

  #receiveFin(): void {
    this.#isFinReceived = true;
    this.#closeIfDone();
  }

  #defer(run: () => void): void {
    this.#link.clock.after(0, run);
  }
}
