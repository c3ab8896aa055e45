/**
 * Minimal HTTP/1.1 load generator. It writes directly to keep-alive sockets, one request at a time each, to minimize
 * its own CPU use. Supports only responses with a Content-Length.
 */
import { connect, type Socket } from 'node:net';

export interface LoadTarget {
  readonly port: number;
}

export interface LoadOptions {
  readonly concurrency: number;
  readonly seconds: number;
  /** Ends the load early, after this many requests. */
  readonly maxRequests?: number;
  /** Ends the load early, after the requests in flight. */
  readonly signal?: AbortSignal;
  /** Returns the raw bytes of the i-th request across all connections. */
  readonly buildRequest: (i: number) => Buffer;
  readonly expectStatus: readonly number[];
}

export interface LoadResult {
  readonly requests: number;
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly maxMs: number;
  readonly failures: number;
}

/** Assigns connections to the targets round-robin, runs the load, and returns throughput and latency. */
export async function runLoad(targets: readonly LoadTarget[], options: LoadOptions): Promise<LoadResult> {
  const { maxRequests = Infinity, signal } = options;
  const latencies: number[] = [];
  let failures = 0;
  let nextRequestIndex = 0;
  const startMs = performance.now();
  const end = startMs + options.seconds * 1000;
  await Promise.all(
    Array.from({ length: options.concurrency }, async (_, connectionIndex) => {
      const target = targets[connectionIndex % targets.length] as LoadTarget;
      const connection = await LoadConnection.open(target.port);
      while (performance.now() < end && nextRequestIndex < maxRequests && signal?.aborted !== true) {
        const sentAt = performance.now();
        const status = await connection.exchange(options.buildRequest(nextRequestIndex++));
        latencies.push(performance.now() - sentAt);
        if (!options.expectStatus.includes(status)) failures += 1;
      }
      connection.close();
    }),
  );
  return summarizeLatencies(latencies, (performance.now() - startMs) / 1000, failures);
}

/** Sorts `latencies`, which are in milliseconds. */
export function summarizeLatencies(latencies: number[], seconds: number, failures: number): LoadResult {
  latencies.sort((a, b) => a - b);
  const quantile = (q: number): number =>
    latencies[Math.min(latencies.length - 1, Math.floor(latencies.length * q))] ?? 0;
  return {
    requests: latencies.length,
    perSecond: latencies.length / seconds,
    p50Ms: quantile(0.5),
    p99Ms: quantile(0.99),
    maxMs: quantile(1),
    failures,
  };
}

class LoadConnection {
  readonly #socket: Socket;
  #received: Buffer[] = [];
  #receivedBytes = 0;
  /** Total response length. -1 until the headers are parsed. */
  #expectedBytes = -1;
  #status = 0;
  #resolve: ((status: number) => void) | null = null;
  #reject: ((error: Error) => void) | null = null;

  private constructor(socket: Socket) {
    this.#socket = socket;
    socket.setNoDelay(true);
    socket.on('data', (bytes: Buffer) => {
      this.#onData(bytes);
    });
    socket.on('error', (error) => {
      this.#reject?.(error);
    });
    socket.on('close', () => {
      this.#reject?.(new Error('Connection closed'));
    });
  }

  static open(port: number): Promise<LoadConnection> {
    return new Promise((resolve, reject) => {
      const socket = connect(port, '127.0.0.1');
      socket.once('connect', () => {
        resolve(new LoadConnection(socket));
      });
      socket.once('error', reject);
    });
  }

  exchange(request: Buffer): Promise<number> {
    return new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
      this.#socket.write(request);
    });
  }

  close(): void {
    this.#reject = null;
    this.#socket.destroy();
  }

  #onData(bytes: Buffer): void {
    this.#received.push(bytes);
    this.#receivedBytes += bytes.length;
    if (this.#expectedBytes < 0) {
      const response = this.#received.length === 1 ? bytes : Buffer.concat(this.#received);
      const headersEnd = response.indexOf('\r\n\r\n');
      if (headersEnd < 0) return;
      const headers = response.toString('latin1', 0, headersEnd);
      this.#status = Number(headers.slice(9, 12));
      this.#expectedBytes = headersEnd + 4 + Number(/\r\ncontent-length: *(\d+)/i.exec(headers)?.[1] ?? 0);
    }
    if (this.#receivedBytes < this.#expectedBytes) return;
    this.#received = [];
    this.#receivedBytes = 0;
    this.#expectedBytes = -1;
    const resolve = this.#resolve;
    this.#resolve = null;
    this.#reject = null;
    resolve?.(this.#status);
  }
}
