/**
 * One request and its answer: how answers and problems leave, and that each is counted once. Headers are written as one
 * flat list; a problem takes what is unread of the body off the socket.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { assertNever } from '../../common/domain/assert.ts';
import { DhtError, ERRORS, type ErrorCode } from '../../common/domain/error-catalogue.ts';
import { elapsedMs, type MonotonicMs, type WallMs } from '../../common/domain/instant.ts';
import type { WriteFailure } from '../../common/domain/object-operation.ts';
import type { FairSemaphore } from '../../common/pacing/fair-semaphore.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import { auditOf, type RequestAudit } from './audit-log.ts';
import { announcesBody, discardBody } from './body-collector.ts';
import { BROWSER_HEADER_LIST } from './browser-headers.ts';
import { compactBuffer } from './chunk-queue.ts';
import { entityTag, mismatchDetail } from './entity-tag.ts';
import type { GatewayMetrics, Route } from './gateway-metrics.ts';
import { endsConnection, problemBody, problemHeaders, type Problem } from './problem.ts';
import type { PlacedRequest } from './request-places.ts';
import { SMALL_RESPONSE_BYTES, type ResponseMemory } from './response-memory.ts';
import { RECHECK_INTERVAL_MS, recheckNow } from './revocation.ts';

export interface ExchangeDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly metrics: GatewayMetrics;
  readonly responseMemory: ResponseMemory;
  /** Counts the entries of listings that are being built. */
  readonly listedEntries: FairSemaphore;
  /** Counts the writes that process many keys, or all parts of a multipart upload. */
  readonly bulkWrites: Readonly<Record<'keys' | 'parts', FairSemaphore>>;
}

/**
 * Milliseconds for which a client that has ended its side is taken to wait for the answer: far above what a write
 * takes.
 */
const HALF_CLOSED_MS = 5_000;
/** Even a listing of one entry may read a page to check whether a common prefix has only delete markers. */
const LISTING_ENTRIES_MIN = 100;

/** What a problem says beside its code and detail. */
export type ProblemExtras = Omit<Problem, 'code' | 'detail' | 'requestId'> & {
  readonly headers?: readonly (readonly [string, string])[];
};

export class Exchange implements PlacedRequest {
  readonly #deps: ExchangeDeps;
  readonly #startedAt: MonotonicMs;
  readonly #route: Route;
  readonly #bytes = { received: 0, sent: 0 };
  /** When it was first noticed that the client has ended its side. */
  #halfClosedAt: MonotonicMs | null = null;
  #reservedBytes = 0;
  #accessCheckedAt: MonotonicMs;
  #hasAccess = Promise.resolve(true);
  readonly #releases: (() => void)[] = [];
  /** Whose share the response counts against. Set on admission. */
  client = '';
  /** The user, or the client if it is anonymous: users behind one proxy must not share a queue. Set on admission. */
  queueKey = '';
  readonly req: IncomingMessage;
  readonly res: ServerResponse;
  readonly requestId: string;
  /** Undefined if auditing is off. */
  readonly audit: RequestAudit | undefined;
  /** The name behind the bearer token that the request showed; null where none is asked for. */
  user: string | null = null;
  /** What the answer tells browsers, as names and values in turn. */
  browserHeaders: readonly string[] = BROWSER_HEADER_LIST;
  /** When the node began to work on it; null while it waits, and nothing is read of its body. */
  begunAt: MonotonicMs | null;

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
    this.audit = auditOf(request.req);
    this.#route = request.route;
    this.#startedAt = deps.clock.monotonicNow();
    this.begunAt = this.#startedAt;
    this.#accessCheckedAt = this.#startedAt;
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

  /** The head of an answer whose body is written piece by piece. `headers`: names and values in turn. */
  begin(status: number, headers: string[]): void {
    this.audit?.recordResponseHeaders(headers);
    this.audit?.finish({ requestId: this.requestId, status });
    headers.push(...this.browserHeaders);
    this.res.writeHead(status, headers);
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
   * @param entryCount - How many entries `list` holds at most.
   * @throws DhtError DHT_ERR_OVERLOADED if the client disconnected while it waited, DHT_ERR_FORBIDDEN if its access was
   * revoked meanwhile.
   */
  runListing<T>(entryCount: number, list: () => Promise<T>): Promise<T> {
    return this.#runQueued(this.#deps.listedEntries, Math.max(entryCount, LISTING_ENTRIES_MIN), list);
  }

  /**
   * Runs a write whose memory grows with its number of keys or stored parts, once few enough others are in flight.
   *
   * @param write - Must not wait for the client.
   * @throws DhtError DHT_ERR_OVERLOADED if the client disconnected while it waited, DHT_ERR_FORBIDDEN if its access was
   * revoked meanwhile.
   */
  runBulkWrite<T>(kind: keyof ExchangeDeps['bulkWrites'], write: () => Promise<T>): Promise<T> {
    return this.#runQueued(this.#deps.bulkWrites[kind], 1, write);
  }

  /**
   * Rechecks the request's access at most every two seconds. A client can keep one queued or running for minutes.
   *
   * @throws DhtError DHT_ERR_FORBIDDEN if it has been revoked, or the error of a failed lookup.
   */
  async recheckAccess(): Promise<void> {
    const now = this.#deps.clock.monotonicNow();
    if (elapsedMs(this.#accessCheckedAt, now) >= RECHECK_INTERVAL_MS) {
      this.#accessCheckedAt = now;
      this.#hasAccess = this.#hasAccess.then((hasAccess) => hasAccess && recheckNow(this.req));
    }
    if (!(await this.#hasAccess)) throw new DhtError('DHT_ERR_FORBIDDEN', 'Access was revoked during the request.');
  }

  #runQueued<T>(semaphore: FairSemaphore, weight: number, work: () => Promise<T>): Promise<T> {
    return semaphore.run(this.queueKey, weight, async () => {
      if (!this.isAwaited()) throw new DhtError('DHT_ERR_OVERLOADED', 'The client has disconnected.');
      await this.recheckAccess();
      return await work();
    });
  }

  /** Defers `release` until the handler has returned, which can be long after the client has disconnected. */
  holdUntilHandled(release: () => void): void {
    this.#releases.push(release);
  }

  /** Called when the handler has returned. */
  releaseHeld(): void {
    for (const release of this.#releases.splice(0)) release();
  }

  /**
   * Sends a complete response.
   *
   * @param headers - Null if they are already set on the response.
   * @throws DhtError DHT_ERR_OVERLOADED for a GET if the client has too many unread responses. Nothing is sent then.
   */
  answer(status: number, headers: string[] | null, body: Buffer | null): void {
    // A write has taken effect by now, so its response must not be rejected.
    if (this.req.method === 'GET' && status < 400 && !this.res.closed) this.reserveMemory(body?.length ?? 0);
    if (headers === null) {
      this.audit?.finish({ requestId: this.requestId, status });
      this.res.writeHead(status);
    } else this.begin(status, headers);
    if (body === null) this.res.end();
    else this.res.end(compactBuffer(body));
    this.ended(status);
  }

  answerJson(value: unknown, status = 200): void {
    const body = Buffer.from(`${JSON.stringify(value)}\n`);
    this.answer(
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
   * Whether the client still waits for the answer. One that has ended its side may do so (`nc -N`), or may have closed
   * the connection: that looks the same until something is sent. It is believed for HALF_CLOSED_MS.
   */
  readonly isAwaited = (): boolean => {
    const { socket } = this.req;
    if (this.res.closed || socket.destroyed) return false;
    if (!socket.readableEnded) return true;
    const now = this.#deps.clock.monotonicNow();
    this.#halfClosedAt ??= now;
    return elapsedMs(this.#halfClosedAt, now) < HALF_CLOSED_MS;
  };

  /** Waits until the node has time for the request; false: the client has gone meanwhile. */
  async waitFor(turn: Promise<void>): Promise<boolean> {
    this.begunAt = null;
    await turn;
    this.begunAt = this.#deps.clock.monotonicNow();
    return this.isAwaited();
  }

  /** Bytes that the client has sent and taken on this connection. */
  movedBytes(): number {
    const { bytesRead, bytesWritten, writableLength } = this.req.socket;
    return bytesRead + bytesWritten - writableLength;
  }

  /** Whether the next step is the client's: it has to send more of its body, or to take more of the answer. */
  isClientAwaited(): boolean {
    const { req, res } = this;
    if (res.closed) return false;
    return (
      res.writableEnded ||
      res.writableNeedDrain ||
      (!req.complete && req.readableFlowing !== false && announcesBody(req))
    );
  }

  /** Ends the connection. Of a body that hasn't come to its end nothing is stored. */
  cut(): void {
    this.metrics.rejected('too_slow');
    this.req.socket.destroy();
  }

  /** Bytes of a body were taken from the client. */
  received(byteCount: number): void {
    this.#bytes.received += byteCount;
    this.metrics.received(byteCount);
  }

  /** Bytes of an object were given to the client. */
  sent(byteCount: number): void {
    this.#bytes.sent += byteCount;
    this.metrics.sent(byteCount);
  }

  /** An answer that was written piece by piece is over. */
  ended(status: number): void {
    this.#deps.metrics.answered(
      this.#route,
      this.req.method ?? '',
      status,
      elapsedMs(this.#startedAt, this.#deps.clock.monotonicNow()),
      this.#bytes,
    );
  }

  problem(code: ErrorCode, detail: string, extras: ProblemExtras = {}): void {
    const { req, res, requestId } = this;
    const { headers = [], ...members } = extras;
    const problem = { code, detail, requestId, ...members };
    if (code === 'DHT_ERR_NO_QUORUM' || code === 'DHT_ERR_OUTCOME_UNKNOWN')
      this.metrics.quorumFailed(this.#route, req.method ?? '');
    this.audit?.finish({ requestId, status: ERRORS[code].status, error: code, outcome: members.outcome });
    const body = problemBody(problem);
    const isUnread = !req.complete && announcesBody(req);
    if (endsConnection(req, code)) res.setHeader('connection', 'close');
    for (const [name, value] of headers) res.setHeader(name, value);
    for (const [name, value] of Object.entries(problemHeaders(problem, body.length)))
      if (value !== undefined) res.setHeader(name, value);
    this.answer(ERRORS[code].status, null, body);
    if (isUnread) discardBody(req);
  }

  /** A problem before the operation began: certainly nothing was applied. */
  refuse(code: ErrorCode, detail: string, headers: readonly (readonly [string, string])[] = []): void {
    const { method } = this.req;
    this.problem(code, detail, {
      headers,
      ...((method === 'PUT' || method === 'DELETE') && { outcome: 'not-applied' as const }),
    });
  }

  writeFailed(failure: WriteFailure): void {
    const { code, detail, ...members } = writeProblem(failure, this.req.headers['if-match']);
    this.problem(code, detail, members);
  }

  /** The node threw: a bug, or it is stopping. What a write did is unknown. */
  failed(error: unknown): void {
    const { method } = this.req;
    this.log.error('An object request failed', {
      requestId: this.requestId,
      method,
      error: error instanceof Error ? error.stack : String(error),
    });
    if (this.res.headersSent) this.res.destroy();
    else
      this.problem(
        'DHT_ERR_INTERNAL',
        'The log of the node has the details.',
        method === 'PUT' || method === 'DELETE' ? { outcome: 'unknown' } : {},
      );
  }
}

/** What a write that ended badly says. `ifMatch`: its header, if there was one. */
export function writeProblem(
  failure: WriteFailure,
  ifMatch?: string,
): Pick<Problem, 'code' | 'detail' | 'outcome' | 'currentEtag'> {
  switch (failure.kind) {
    case 'precondition-failed': {
      const { current } = failure;
      const detail = current === null ? 'There is no such object now.' : mismatchDetail(current, ifMatch);
      return {
        code: 'DHT_ERR_PRECONDITION_FAILED',
        detail,
        outcome: 'not-applied',
        currentEtag: current === null ? null : entityTag(current),
      };
    }
    case 'not-applied':
      return { code: failure.code, detail: failure.detail, outcome: 'not-applied' };
    case 'unknown':
      return { code: failure.code, detail: failure.detail, outcome: 'unknown' };
    default:
      return assertNever(failure);
  }
}
