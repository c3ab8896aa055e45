/**
 * Disconnects stalled HTTP clients based on progress rather than total time. An uploading client must send a minimum
 * number of bytes per interval. A downloading client must receive at least one byte every few intervals. Clients that
 * are waiting for the server, or are between requests, are exempt.
 *
 * Downloads get more time because their progress is observed in bursts: the kernel wakes a writer only when a third of
 * the send buffer is free, and a TLS write counts only when it completes. Each check is O(connections). Source:
 * protocol#overload.
 */
import type { Socket } from 'node:net';
import { countTransferredBytes, type SocketCounters } from '../../common/pacing/socket-progress.ts';
import type { HttpExchange } from './http-connection.ts';

export interface ProgressOptions {
  /** Interval between checks. A lower value detects dead clients sooner but may disconnect clients on lossy links. */
  readonly intervalMs: number;
  /** Minimum bytes that an uploading client must send per interval. */
  readonly sentBytesMin: number;
  /** Consecutive checks without progress after which a downloading client is disconnected. */
  readonly stalledChecksMax: number;
}

export interface WatchedConnection {
  readonly socket: SocketCounters & Pick<Socket, 'destroy'>;
  readonly exchange: HttpExchange | null;
}

interface Progress {
  /** Total bytes transferred at the last check. */
  readonly bytes: number;
  /** The transfer phase at the last check. */
  readonly phase: TransferPhase;
  /** Consecutive checks without download progress. */
  readonly stalledChecks: number;
}

type TransferPhase = 'upload' | 'download' | 'idle';

export class ProgressWatchdog {
  readonly #options: ProgressOptions;
  readonly #progress = new WeakMap<WatchedConnection, Progress>();

  constructor(options: ProgressOptions) {
    this.#options = options;
  }

  /** Disconnects clients that have stayed in the same phase since the last check and made too little progress. */
  check(connections: Iterable<WatchedConnection>): void {
    for (const connection of connections) {
      const { socket, exchange } = connection;
      const previous = this.#progress.get(connection) ?? { bytes: 0, phase: 'idle', stalledChecks: 0 };
      const phase = exchange === null ? 'idle' : getTransferPhase(exchange);
      const bytes = countTransferredBytes(socket);
      const transferredBytes = bytes - previous.bytes;
      const isSamePhase = phase === previous.phase;
      const stalledChecks =
        phase === 'download' && isSamePhase && transferredBytes === 0 ? previous.stalledChecks + 1 : 0;
      const isTooSlow = phase === 'upload' && isSamePhase && transferredBytes < this.#options.sentBytesMin;
      if (isTooSlow || stalledChecks >= this.#options.stalledChecksMax) socket.destroy();
      this.#progress.set(connection, { bytes, phase, stalledChecks });
    }
  }
}

function getTransferPhase({ req, res }: HttpExchange): TransferPhase {
  if (res.closed) return 'idle';
  if (res.writableEnded || res.writableNeedDrain) return 'download';
  // If the body is not flowing, the server is applying backpressure.
  return req.complete || req.readableFlowing !== true ? 'idle' : 'upload';
}
