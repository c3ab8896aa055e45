/**
 * Judges clients by progress instead of total time: who is sending a body has to move a minimum of bytes between two
 * looks, who is taking an answer has to move any within a few looks, or is cut. A client that waits for the node is
 * never judged (the node isn't reading its body, or has nothing to give it just now), nor one between two requests (the
 * server's keep-alive time-out ends those).
 *
 * The taking side is judged less often because its progress is seen in lumps: the kernel wakes a writer when a third of
 * the send buffer is free, and a write counts when it has left as a whole.
 * Cost: one map entry a connection; a look costs O(connections) every few seconds.
 * Source: protocol#overload.
 */
import type { Socket } from 'node:net';
import type { HttpExchange } from './http-connection.ts';

export interface ProgressOptions {
  /** Milliseconds between two looks. Lower cuts dead clients earlier, and honest ones on lossy links too. */
  readonly intervalMs: number;
  /** Bytes that a sending client has to move between two looks: 1 KiB/s over 10 s is below any link of use. */
  readonly sentBytesMin: number;
  /** Looks within which a taking client has to move a byte: three of 10 s. */
  readonly takingLooksMax: number;
}

export interface WatchedConnection {
  readonly socket: Pick<Socket, 'bytesRead' | 'bytesWritten' | 'writableLength' | 'destroy'>;
  readonly exchange: HttpExchange | null;
}

interface Progress {
  /** Bytes moved at the last look. */
  readonly bytes: number;
  /** For what the client was awaited at the last look. */
  readonly awaited: Awaited;
  /** Looks since it took a byte. */
  readonly takingLooks: number;
}

type Awaited = 'sending' | 'taking' | 'nothing';

export class ProgressWatchdog {
  readonly #options: ProgressOptions;
  readonly #progress = new WeakMap<WatchedConnection, Progress>();

  constructor(options: ProgressOptions) {
    this.#options = options;
  }

  /** Cuts every connection whose client was awaited at the last look already and moved too little since. */
  look(connections: Iterable<WatchedConnection>): void {
    for (const connection of connections) {
      const { socket, exchange } = connection;
      const before = this.#progress.get(connection) ?? { bytes: 0, awaited: 'nothing', takingLooks: 0 };
      const awaited = exchange === null ? 'nothing' : awaitedFor(exchange);
      const bytes = socket.bytesRead + socket.bytesWritten - socket.writableLength;
      const movedBytes = bytes - before.bytes;
      const isStill = awaited === before.awaited;
      const takingLooks = awaited === 'taking' && isStill && movedBytes === 0 ? before.takingLooks + 1 : 0;
      const isTooSlow = awaited === 'sending' && isStill && movedBytes < this.#options.sentBytesMin;
      if (isTooSlow || takingLooks >= this.#options.takingLooksMax) socket.destroy();
      this.#progress.set(connection, { bytes, awaited, takingLooks });
    }
  }
}

function awaitedFor({ req, res }: HttpExchange): Awaited {
  if (res.closed) return 'nothing';
  if (res.writableEnded || res.writableNeedDrain) return 'taking';
  // Not flowing: the node doesn't read its body just now.
  return req.complete || req.readableFlowing !== true ? 'nothing' : 'sending';
}
