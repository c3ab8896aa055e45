/**
 * Admission control for S3 and /v1 object requests, which share the same limits. A request is authenticated, acquires a
 * concurrency slot, and is queued if the event loop is overloaded. An `Exchange` is one HTTP request and its response.
 *
 * Invariant: a request over the limit is rejected before its body is read.
 */
import type { IncomingMessage, ServerResponse } from 'node:http';
import { MAX_INLINE_BODY_BYTES } from '../../common/domain/limits.ts';
import { ANONYMOUS, getCanonicalId } from '../../model/access/principal.ts';
import { FairSemaphore } from '../../common/pacing/fair-semaphore.ts';
import type { Clock } from '../../common/ports/clock.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Meter } from '../../common/ports/meter.ts';
import type { Authenticator, RequestIdentity, AuthRejection } from './authenticator.ts';
import { createDisconnectResult, type AuditFields } from './audit-log.ts';
import { getContentLength, hasRequestBody } from './body-collector.ts';
import { Exchange, type ExchangeDeps } from './exchange.ts';
import { GatewayMetrics, type Route } from './gateway-metrics.ts';
import type { OperationMetrics } from './operation-metrics.ts';
import type { RequestIds } from './request-ids.ts';
import { RequestSlots } from './request-slots.ts';
import { ResponseMemory } from './response-memory.ts';
import { runWithRevocationChecks } from './revocation.ts';
import { ConcurrencyLimiter } from './concurrency-limiter.ts';

/** Limits the total entries of all listings in progress. An entry typically takes 2 KiB, and at most 25 KiB. */
const MAX_LISTED_ENTRIES = 8000;
/**
 * Concurrency limit for batch deletes. Multipart completions and aborts share a second limit of the same size. Each of
 * these requests uses a few MiB.
 */
const MAX_BULK_WRITES = 32;
/**
 * One user may occupy at most this fraction of each limit above, because listings and bulk writes can run for minutes.
 */
const MAX_USER_SHARE = 3 / 4;
const UNAUTHENTICATED: RequestIdentity = { kind: 'accepted', principal: ANONYMOUS, payload: null, isPresigned: false };

export interface AdmissionDeps {
  readonly clock: Clock;
  readonly log: Log;
  readonly meter: Meter;
  readonly requestIds: RequestIds;
  readonly access: Authenticator;
  /** Returns the client ID used for fair sharing. */
  readonly getClientId: (req: IncomingMessage) => string;
}

export interface AdmissionOptions {
  /**
   * Maximum concurrent requests. Each buffers up to a few hundred KiB. See request-slots.ts for the allocation policy.
   */
  readonly requestsMax: number;
  /** Maximum concurrent requests whose body is large or of unknown length. */
  readonly uploadsMax: number;
}

/** The API-specific handling of one request. `reject`, `serve` and `onError` must each send the response. */
export interface AdmissionHandler {
  readonly route: Route;
  /** The operation for the metrics, if it is known in advance. */
  readonly operation?: string;
  /** If true, the request is admitted as an anonymous one, and `serve` must authenticate it. */
  readonly defersAuthentication?: boolean;
  /** Returns the audit log fields. Called before authentication, so that rejected requests are logged too. */
  describe?(): AuditFields;
  reject(exchange: Exchange, rejection: AuthRejection | 'overload'): void;
  serve(exchange: Exchange, identity: RequestIdentity): Promise<void>;
  onError(exchange: Exchange, error: unknown): void;
}

export class Admission {
  readonly #deps: AdmissionDeps;
  readonly #exchangeDeps: ExchangeDeps;
  readonly #requestSlots: RequestSlots;
  readonly #uploadSlots: RequestSlots;
  readonly #limiter: ConcurrencyLimiter;

  constructor(deps: AdmissionDeps, operations: OperationMetrics, options: AdmissionOptions) {
    this.#deps = deps;
    const { clock, log } = deps;
    this.#requestSlots = new RequestSlots(clock, options.requestsMax);
    this.#uploadSlots = new RequestSlots(clock, options.uploadsMax);
    this.#limiter = new ConcurrencyLimiter(clock);
    const metrics = new GatewayMetrics(deps.meter, () => this.#requestSlots.usedCount);
    const createSemaphore = (capacity: number): FairSemaphore =>
      new FairSemaphore(clock, capacity, capacity * MAX_USER_SHARE);
    const listingSemaphore = createSemaphore(MAX_LISTED_ENTRIES);
    const bulkWrites = {
      keys: createSemaphore(MAX_BULK_WRITES),
      parts: createSemaphore(MAX_BULK_WRITES),
    };
    this.#exchangeDeps = {
      clock,
      log,
      metrics,
      operations,
      responseMemory: new ResponseMemory(),
      listingSemaphore,
      bulkWrites,
    };
  }

  begin(req: IncomingMessage, res: ServerResponse, handler: AdmissionHandler): void {
    const requestId = this.#deps.requestIds.next();
    const audit = this.#deps.access.beginAudit(req);
    audit?.set(handler.describe?.() ?? {});
    const exchange = new Exchange(this.#exchangeDeps, { req, res, requestId, route: handler.route });
    if (handler.operation !== undefined) exchange.operation = handler.operation;
    const completion = runWithRevocationChecks(req, () => this.#admit(exchange, handler)).catch((error: unknown) =>
      handler.onError(exchange, error),
    );
    // Audit the request as a client disconnect, unless sending a response has already finished the audit entry.
    if (audit !== undefined) void completion.then(() => audit.finish(createDisconnectResult(requestId)));
  }

  async #admit(exchange: Exchange, handler: AdmissionHandler): Promise<void> {
    const { access, getClientId } = this.#deps;
    const { req, requestId } = exchange;
    const identity =
      handler.defersAuthentication === true ? UNAUTHENTICATED : await access.authenticate(req, requestId);
    if (identity.kind !== 'accepted') {
      exchange.metrics.recordRejection(identity.code === 'DHT_ERR_CROSS_SITE' ? 'cross_site' : 'unauthorized');
      return handler.reject(exchange, identity);
    }
    const client = getClientId(req);
    exchange.client = client;
    const user = getCanonicalId(identity.principal);
    exchange.queueKey = user === null ? `client ${client}` : `user ${user}`;
    const releaseSlots = this.#acquireSlots(exchange, client);
    if (releaseSlots === null) {
      exchange.metrics.recordRejection('overload');
      return handler.reject(exchange, 'overload');
    }
    try {
      const whenDequeued = this.#limiter.begin(client);
      if (whenDequeued === null || (await exchange.waitUntilDequeued(whenDequeued)))
        await handler.serve(exchange, identity);
    } finally {
      exchange.runDeferredReleases();
      this.#limiter.end();
      releaseSlots();
    }
  }

  /** Returns a function that releases the slots, or null if none is available to the client. */
  #acquireSlots(exchange: Exchange, client: string): (() => void) | null {
    const releaseSlots = this.#requestSlots.acquire(exchange, client);
    if (releaseSlots === null || !isLargeUpload(exchange.req)) return releaseSlots;
    const releaseUpload = this.#uploadSlots.acquire(exchange, client);
    if (releaseUpload === null) releaseSlots();
    return releaseUpload === null
      ? null
      : () => {
          releaseSlots();
          releaseUpload();
        };
  }
}

function isLargeUpload(req: IncomingMessage): boolean {
  return hasRequestBody(req) && (getContentLength(req) ?? Infinity) > MAX_INLINE_BODY_BYTES;
}
