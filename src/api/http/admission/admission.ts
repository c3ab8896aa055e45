/**
 * Admission control for S3, STS and /v1 object requests, which share the same limits. A request is authenticated and
 * gets a ticket (ticket.ts). Its handler calls `admit` or `admitBody` once it has authorized the request.
 *
 * Invariant: a request over the limit is rejected before more of its body is read than authorization needs.
 */
import type { HttpRequest } from '../../../common/ports/http-exchange.ts';
import { MAX_INLINE_BODY_BYTES } from '../../../common/domain/limits.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { Meter } from '../../../common/ports/meter.ts';
import type { Authenticator, AuthRejection } from '../auth/authenticator.ts';
import { createDisconnectResult, type AuditFields } from '../telemetry/audit-log.ts';
import { getContentLength, hasRequestBody } from '../bodies/body-collector.ts';
import { getContext, type RequestContext } from '../request/request-context.ts';
import { GatewayMetrics, type Route } from '../telemetry/gateway-metrics.ts';
import type { OperationMetrics } from '../telemetry/operation-metrics.ts';
import { SlotPool } from './ticket.ts';
import { UploadQueue } from './upload-queue.ts';

/** With fewer requests in flight, they are not what fills the heap, and rejecting more would not help. */
const MIN_REQUESTS_TO_SHED = 8;

export interface AdmissionDeps {
  readonly clock: Clock;
  readonly meter: Meter;
  readonly access: Authenticator;
  /** Returns how many times each upload counts toward `uploadsMax`. The default is 1. */
  readonly getUploadWeight?: () => number;
  /** Called when an authorized request begins or ends. Denied ones must not keep the drives awake. */
  readonly onActivity?: () => void;
}

export interface AdmissionOptions {
  /**
   * Maximum concurrent requests. Each buffers up to a few hundred KiB. See request-slots.ts for the allocation policy.
   */
  readonly requestsMax: number;
  /** Maximum concurrent requests whose body is large or of unknown length. Further ones wait. */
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
  reject(context: RequestContext, rejection: AuthRejection): Promise<void> | void;
  serve(context: RequestContext): Promise<void>;
  onError(context: RequestContext, error: unknown): Promise<void> | void;
}

export class Admission {
  readonly #deps: AdmissionDeps;
  readonly #metrics: GatewayMetrics;
  readonly #operations: OperationMetrics;
  readonly #pool: SlotPool;
  readonly #uploads: UploadQueue;

  constructor(deps: AdmissionDeps, operations: OperationMetrics, options: AdmissionOptions) {
    this.#deps = deps;
    const { clock } = deps;
    this.#pool = new SlotPool(clock, options.requestsMax, deps.onActivity);
    // If the coordinator's limit were reached first, it would reject uploads instead of queueing them.
    this.#uploads = new UploadQueue(clock, () => Math.floor(options.uploadsMax / (deps.getUploadWeight?.() ?? 1)));
    this.#metrics = new GatewayMetrics(deps.meter, () => this.#pool.usedCount);
    this.#operations = operations;
  }

  begin(req: HttpRequest, handler: AdmissionHandler): void {
    const context = getContext(req);
    const audit = context.beginAudit();
    audit?.set(handler.describe?.() ?? {});
    context.metering = { metrics: this.#metrics, operations: this.#operations, route: handler.route };
    context.bucketTraffic = this.#operations.buckets;
    if (handler.operation !== undefined) context.operation = handler.operation;
    const completion = context.runHandler(() =>
      this.#admit(context, handler).catch((error: unknown) => handler.onError(context, error)),
    );
    // Audit the request as a client disconnect, unless sending a response has already finished the audit entry.
    if (audit !== undefined) void completion.then(() => audit.finish(createDisconnectResult(context.requestId)));
  }

  async #admit(context: RequestContext, handler: AdmissionHandler): Promise<void> {
    const { access } = this.#deps;
    const { req } = context;
    const identity = handler.defersAuthentication === true ? context.identity : await access.authenticate(req);
    if (identity.kind !== 'accepted') {
      context.metrics?.recordRejection(identity.code === 'DHT_ERR_CROSS_SITE' ? 'cross_site' : 'unauthorized');
      return handler.reject(context, identity);
    }
    context.requireStarted();
    const ticket = context.issueTicket(this.#pool, this.#uploads);
    if (this.#pool.usedCount >= MIN_REQUESTS_TO_SHED && context.isHeapNearlyFull()) {
      if (context.client.isAnonymous) throw ticket.reject();
      // A stalled request may hold memory that it never reserved, so the shares of its groups do not matter.
      this.#pool.requests.evictSlowest({ ...context.client, groups: [] });
    }
    const whenDequeued = ticket.enter();
    if (whenDequeued === null || (await whenDequeued)) await handler.serve(context);
  }
}

/**
 * Admits an authorized request whose body is object data.
 *
 * @throws DhtError DHT_ERR_OVERLOADED or DHT_ERR_FORBIDDEN
 */
export async function admitBody({ req, ticket }: RequestContext): Promise<void> {
  if (hasRequestBody(req) && (getContentLength(req) ?? Infinity) > MAX_INLINE_BODY_BYTES) await ticket.admitUpload();
  else ticket.admit();
}
