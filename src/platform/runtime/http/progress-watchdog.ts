/**
 * Times out stalled HTTP clients based on progress rather than total time. Every few intervals, an uploading client
 * must send a minimum number of bytes, and a downloading client must receive at least one. Clients that are waiting for
 * the server, or are between requests, are exempt.
 *
 * Downloads get more time because their progress is observed in bursts: the kernel wakes a writer only when a third of
 * the send buffer is free, and a TLS write counts only when it completes. Each check is O(connections). Source:
 * protocol#overload.
 */
import { countSentBytes, countTransferredBytes, timeOutRequest } from '../../../common/pacing/socket-progress.ts';
import type { SocketCounters } from '../../../common/ports/http-exchange.ts';
import type { HttpExchange } from './http-connection.ts';

export interface ProgressOptions {
  /** Interval between checks. A lower value detects dead clients sooner but may disconnect clients on lossy links. */
  readonly intervalMs: number;
  /** The bytes that count as progress of an upload. */
  readonly sentBytesMin: number;
  /** Consecutive checks without progress after which an upload times out. */
  readonly stalledChecksMax: number;
}

/** How many times longer than an upload a download may stall. */
const DOWNLOAD_FACTOR = 2;

export interface WatchedConnection {
  readonly socket: SocketCounters;
  readonly exchange: HttpExchange | null;
}

interface Progress {
  /** Total bytes transferred at the last check that found progress. */
  readonly bytes: number;
  /** The transfer phase at the last check. */
  readonly phase: TransferPhase;
  /** Consecutive checks without progress. */
  readonly stalledChecks: number;
}

type TransferPhase = 'upload' | 'download' | 'idle';

export class ProgressWatchdog {
  readonly #options: ProgressOptions;
  readonly #progress = new WeakMap<WatchedConnection, Progress>();

  constructor(options: ProgressOptions) {
    this.#options = options;
  }

  /** Times out clients that have stayed in the same phase for too long without progress. */
  check(connections: Iterable<WatchedConnection>): void {
    const { sentBytesMin, stalledChecksMax } = this.#options;
    for (const connection of connections) {
      const { socket, exchange } = connection;
      const previous = this.#progress.get(connection) ?? { bytes: 0, phase: 'idle', stalledChecks: 0 };
      const phase = exchange === null ? 'idle' : getTransferPhase(exchange);
      // A client that reads nothing could otherwise keep its response alive by sending a byte now and then.
      const bytes = phase === 'download' ? countSentBytes(socket) : countTransferredBytes(socket);
      const [minBytes, maxChecks] =
        phase === 'upload' ? [sentBytesMin, stalledChecksMax] : [1, DOWNLOAD_FACTOR * stalledChecksMax];
      const isStalled = phase !== 'idle' && phase === previous.phase && bytes - previous.bytes < minBytes;
      const stalledChecks = isStalled ? previous.stalledChecks + 1 : 0;
      this.#progress.set(connection, { bytes: isStalled ? previous.bytes : bytes, phase, stalledChecks });
      if (exchange !== null && stalledChecks >= maxChecks) timeOutRequest(exchange);
    }
  }
}

function getTransferPhase({ req, res }: HttpExchange): TransferPhase {
  if (res.closed) return 'idle';
  if (res.writableEnded || res.writableNeedDrain) return 'download';
  // If the body is not flowing, the server is applying backpressure.
  return req.complete || req.readableFlowing !== true ? 'idle' : 'upload';
}
