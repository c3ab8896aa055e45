/**
 * The state of one S3 or /v1 object request. Sends the response, and records it exactly once in the metrics and the
 * audit log.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { DhtError, ERRORS, type ErrorCode } from '../../common/domain/error-catalog.ts';
import { elapsedMs, type MonotonicMs, type WallMs } from '../../common/domain/instant.ts';
import type { FairSemaphore } from '../../common/pacing/fair-semaphore.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { getAudit, type RequestAudit } from './audit-log.ts';
import { hasRequestBody, discardBody } from './body-collector.ts';
import { BROWSER_HEADER_LIST } from './browser-headers.ts';
import { compactBuffer } from './chunk-queue.ts';
import type { GatewayMetrics, Route } from './gateway-metrics.ts';
import { KeepAlive, type KeepAliveOptions } from './keep-alive.ts';
import { UNKNOWN_OPERATION, type OperationMetrics } from './operation-metrics.ts';
import { shouldCloseConnection, encodeProblem, buildProblemHeaders, type Problem } from './problem.ts';
import type { EvictableRequest } from './request-slots.ts';
import { SMALL_RESPONSE_BYTES, type ResponseMemory } from './response-memory.ts';
import { RECHECK_INTERVAL_MS, recheckRequestAccess } from './revocation.ts';

export interface ExchangeDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly metrics: GatewayMetrics;
  readonly operations: OperationMetrics;
  readonly responseMemory: ResponseMemory;
  /** Limits the total number of entries in listings that are being built. */
  readonly listingSemaphore: FairSemaphore;
  /** Limits concurrent batch deletes (`keys`) and multipart completions and aborts (`parts`). */
  readonly bulkWrites: Readonly<Record<'keys' | 'parts', FairSemaphore>>;
}

/** How long a half-closed client is assumed to be waiting for its response. Far longer than a write takes. */
const HALF_CLOSED_MS = 5_000;
/** A listing is charged for at least this many entries, because skipping delete markers can read a whole page. */
const MIN_LISTING_ENTRIES = 100;

/** Optional fields and headers of an error response, which is an RFC 9457 problem details document. */
export type ProblemExtras = Omit<Problem, 'code' | 'detail' | 'requestId'> & {
  readonly headers?: readonly (readonly [string, string])[];
};

export class Exchange implements EvictableRequest {
  readonly #deps: ExchangeDeps;
  readonly #receivedAt: MonotonicMs;
  readonly #route: Route;
  readonly #bytes = { received: 0, sent: 0 };
  /** When the client's half-close was first observed. */
  #halfClosedAt: MonotonicMs | null = null;
  #reservedBytes = 0;
  #keepAlive: KeepAlive | null = null;
  #accessCheckedAt: MonotonicMs;
  #hasAccess = Promise.resolve(true);
  readonly #deferredReleases: (() => void)[] = [];
  /** The client ID against which response memory is charged. Set on admission. */
  client = '';
  /** The fair-queuing key, set on admission. It identifies the user, or the client if the request is anonymous. */
  queueKey = '';
  readonly req: IncomingMessage;
  readonly res: ServerResponse;
  readonly requestId: string;
  /** Undefined if auditing is off. */
  readonly audit: RequestAudit | undefined;
  /** The name of the S3 operation, for the metrics. */
  operation: string = UNKNOWN_OPERATION;
  /** The authenticated user name, or null for an anonymous request. */
  user: string | null = null;
  /** Security headers for the response, as alternating names and values. */
  browserHeaders: readonly string[] = BROWSER_HEADER_LIST;
  /** When processing started, or null while the request is queued. The body of a queued request is not read. */
  startedAt: MonotonicMs | null;

  constructor(
    deps: ExchangeDeps,
    request: {
      readonly req: IncomingMessage;
      readonly res: ServerResponse;
      readonly requestId: string;
      readonly route: Route;
    },
  ) {
    this.#deps = deps;
    this.req = request.req;
    this.res = request.res;
    this.requestId = request.requestId;
    this.audit = getAudit(request.req);
    this.#route = request.route;
    this.#receivedAt = deps.clock.monotonicNow();
    this.startedAt = this.#receivedAt;
    this.#accessCheckedAt = this.#receivedAt;
  }

  get metrics(): GatewayMetrics {
    return this.#deps.metrics;
  }

  get log(): Log {
    return this.#deps.log;
  }

  get clock(): Clock {
    return this.#deps.clock;
  }

  wallNow(): WallMs {
    return this.#deps.clock.wallNow();
  }

  /** Writes the response headers, given as alternating names and values. */
  writeHead(status: number, headers: string[]): void {
    this.audit?.recordResponseHeaders(headers);
    this.audit?.finish({ requestId: this.requestId, status });
    headers.push(...this.browserHeaders);
    if (!this.hasEarlyHeaders) this.res.writeHead(status, headers);
  }

  /**
   * Keeps the connection alive until `respond` is called (keep-alive.ts). The audit log and the metrics record the
   * status that is passed to `respond`, even if the client has been sent 200. A later call replaces the headers.
   */
  keepAlive({ headers, ...timing }: KeepAliveOptions): void {
    const options = { ...timing, headers: [...headers, ...this.browserHeaders] };
    if (this.#keepAlive === null) this.#keepAlive = new KeepAlive(this.res, this.clock, options);
    else this.#keepAlive.options = options;
  }

  /** Whether `keepAlive` has sent the headers, so that the body is all that `respond` can still send. */
  get hasEarlyHeaders(): boolean {
    return this.#keepAlive !== null && this.res.headersSent && !this.res.writableEnded;
  }

  /**
   * Raises the memory reserved for the response to `byteCount`. It is released once the response is sent or abandoned.
   *
   * @throws DhtError DHT_ERR_OVERLOADED if the client would exceed its share, or has disconnected.
   */
  reserveMemory(byteCount: number): void {
    if (byteCount <= Math.max(this.#reservedBytes, SMALL_RESPONSE_BYTES)) return;
    if (this.res.closed) throw new DhtError('DHT_ERR_OVERLOADED', 'The client has disconnected.');
    const { responseMemory } = this.#deps;
    responseMemory.reserve(this.client, byteCount - this.#reservedBytes);
    if (this.#reservedBytes === 0)
      this.res.once('close', () => responseMemory.release(this.client, this.#reservedBytes));
    this.#reservedBytes = byteCount;
  }

  /**
   * Runs `list` once the node has memory for its entries.
   *
   * @param entryCount - The maximum number of entries that `list` keeps in memory.
   * @throws DhtError DHT_ERR_OVERLOADED if the client disconnected while queued, DHT_ERR_FORBIDDEN if its access was
   *   revoked meanwhile.
   */
  runListing<T>(entryCount: number, list: () => Promise<T>): Promise<T> {
    return this.#runQueued(this.#deps.listingSemaphore, Math.max(entryCount, MIN_LISTING_ENTRIES), list);
  }

  /**
   * Runs a write whose memory grows with its number of keys or stored parts, subject to a concurrency limit.
   *
   * @param write - Must not wait for the client.
   * @throws DhtError DHT_ERR_OVERLOADED if the client disconnected while queued, DHT_ERR_FORBIDDEN if its access was
   *   revoked meanwhile.
   */
  runBulkWrite<T>(kind: keyof ExchangeDeps['bulkWrites'], write: () => Promise<T>): Promise<T> {
    return this.#runQueued(this.#deps.bulkWrites[kind], 1, write);
  }

  /**
   * Rechecks access, at most every two seconds, because a request can stay queued or running for minutes.
   *
   * @throws DhtError DHT_ERR_FORBIDDEN if access has been revoked, or the error of a failed lookup.
   */
  async recheckAccess(): Promise<void> {
    const now = this.#deps.clock.monotonicNow();
    if (elapsedMs(this.#accessCheckedAt, now) >= RECHECK_INTERVAL_MS) {
      this.#accessCheckedAt = now;
      this.#hasAccess = this.#hasAccess.then((hasAccess) => hasAccess && recheckRequestAccess(this.req));
    }
    if (!(await this.#hasAccess)) throw new DhtError('DHT_ERR_FORBIDDEN', 'Access was revoked during the request.');
  }

  #runQueued<T>(semaphore: FairSemaphore, weight: number, work: () => Promise<T>): Promise<T> {
    return semaphore.run(this.queueKey, weight, async () => {
      if (!this.isClientWaiting()) throw new DhtError('DHT_ERR_OVERLOADED', 'The client has disconnected.');
      await this.recheckAccess();
      return await work();
    });
  }

  /** Defers a resource cleanup until the handler has returned, which can be long after the client disconnects. */
  deferRelease(release: () => void): void {
    this.#deferredReleases.push(release);
  }

  runDeferredReleases(): void {
    for (const release of this.#deferredReleases.splice(0)) release();
  }

  /**
   * Sends a complete response.
   *
   * @param headers - Null if they are already set on the response.
   * @throws DhtError DHT_ERR_OVERLOADED for a GET if the client has too many unread responses. Nothing is sent then.
   */
  respond(status: number, headers: string[] | null, body: Buffer | null): void {
    // Only a GET may be rejected for lack of memory. A write has already taken effect, so its response must be sent.
    if (this.req.method === 'GET' && status < 400 && !this.res.closed) this.reserveMemory(body?.length ?? 0);
    this.#keepAlive?.stop();
    const prologue = this.hasEarlyHeaders ? this.#keepAlive?.options.prologue : undefined;
    if (headers === null) {
      this.audit?.finish({ requestId: this.requestId, status });
      this.res.writeHead(status);
    } else this.writeHead(status, headers);
    if (body === null) this.res.end();
    else this.res.end(compactBuffer(prologue === undefined ? body : body.subarray(Buffer.byteLength(prologue))));
    this.recordCompletion(status);
  }

  respondJson(value: unknown, status = 200): void {
    const body = Buffer.from(`${JSON.stringify(value)}\n`);
    this.respond(
      status,
      [
        'content-type',
        'application/json',
        'content-length',
        String(body.length),
        'cache-control',
        'no-store',
        'x-request-id',
        this.requestId,
      ],
      body,
    );
  }

  /**
   * Whether the client is still waiting for the response. A half-closed connection (`nc -N`) is indistinguishable from
   * a closed one until data is sent, so it counts as waiting for HALF_CLOSED_MS.
   */
  readonly isClientWaiting = (): boolean => {
    const { socket } = this.req;
    if (this.res.closed || socket.destroyed) return false;
    if (!socket.readableEnded) return true;
    const now = this.#deps.clock.monotonicNow();
    this.#halfClosedAt ??= now;
    return elapsedMs(this.#halfClosedAt, now) < HALF_CLOSED_MS;
  };

  /** Waits until the request is dequeued. Resolves to false if the client disconnected meanwhile. */
  async waitUntilDequeued(ready: Promise<void>): Promise<boolean> {
    this.startedAt = null;
    await ready;
    this.startedAt = this.#deps.clock.monotonicNow();
    return this.isClientWaiting();
  }

  /** Returns the bytes transferred on this connection in both directions. */
  transferredBytes(): number {
    const { bytesRead, bytesWritten, writableLength } = this.req.socket;
    return bytesRead + bytesWritten - writableLength;
  }

  /** Whether progress depends on the client sending more of the body or reading more of the response. */
  isBlockedOnClient(): boolean {
    const { req, res } = this;
    if (res.closed) return false;
    return (
      res.writableEnded ||
      res.writableNeedDrain ||
      (!req.complete && req.readableFlowing !== false && hasRequestBody(req))
    );
  }

  /** Closes the connection of a slow client. An incomplete upload is not stored. */
  evict(): void {
    this.metrics.recordRejection('too_slow');
    this.req.socket.destroy();
  }

  recordReceived(byteCount: number): void {
    this.#bytes.received += byteCount;
    this.metrics.recordReceived(byteCount);
  }

  recordSent(byteCount: number): void {
    this.#bytes.sent += byteCount;
    this.metrics.recordSent(byteCount);
  }

  recordCompletion(status: number): void {
    const { metrics, operations, clock } = this.#deps;
    const durationMs = elapsedMs(this.#receivedAt, clock.monotonicNow());
    metrics.recordResponse(this.#route, this.req.method ?? '', status, durationMs, this.#bytes);
    operations.record(this.operation, status, durationMs / 1000);
  }

  sendProblem(code: ErrorCode, detail: string, extras: ProblemExtras = {}): void {
    const { req, res, requestId } = this;
    const { headers = [], ...fields } = extras;
    const problem = { code, detail, requestId, ...fields };
    if (code === 'DHT_ERR_NO_QUORUM' || code === 'DHT_ERR_OUTCOME_UNKNOWN')
      this.metrics.recordQuorumFailure(this.#route, req.method ?? '');
    this.audit?.finish({ requestId, status: ERRORS[code].status, error: code, outcome: fields.outcome });
    const body = encodeProblem(problem);
    const hasUnreadBody = !req.complete && hasRequestBody(req);
    if (shouldCloseConnection(req, code)) res.setHeader('connection', 'close');
    for (const [name, value] of headers) res.setHeader(name, value);
    for (const [name, value] of Object.entries(buildProblemHeaders(problem, body.length)))
      if (value !== undefined) res.setHeader(name, value);
    this.respond(ERRORS[code].status, null, body);
    if (hasUnreadBody) discardBody(req);
  }

  /** Rejects the request before the operation starts. Writes report the outcome "not-applied". */
  reject(code: ErrorCode, detail: string, headers: readonly (readonly [string, string])[] = []): void {
    const { method } = this.req;
    this.sendProblem(code, detail, {
      headers,
      ...((method === 'PUT' || method === 'DELETE') && { outcome: 'not-applied' as const }),
    });
  }

  /** Handles an unexpected error, caused by a bug or by shutdown. Writes report the outcome "unknown". */
  sendInternalError(error: unknown): void {
    const { method } = this.req;
    this.log.error('Object request failed', {
      requestId: this.requestId,
      method,
      error: error instanceof Error ? error.stack : String(error),
    });
    if (this.res.headersSent) this.res.destroy();
    else
      this.sendProblem(
        'DHT_ERR_INTERNAL',
        'See the node log for details.',
        method === 'PUT' || method === 'DELETE' ? { outcome: 'unknown' } : {},
      );
  }
}
