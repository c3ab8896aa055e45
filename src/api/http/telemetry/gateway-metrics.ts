import { ListObjects } from '../../../common/operations/objects.ts';
import { LATENCY_BOUNDS_SECONDS } from '../../../common/domain/status/activity.ts';
import { declareLabels, type Counter, type Gauge, type Histogram, type Meter } from '../../../common/ports/meter.ts';

/** 1 KiB to 16 GiB. */
const SIZE_BUCKETS = Array.from({ length: 13 }, (_, i) => 1024 * 4 ** i);
export const COLLECTION_ROUTE = ListObjects.path;
export const OBJECT_ROUTE = `${COLLECTION_ROUTE}/{name}` as const;
export const S3_OBJECT_ROUTE = '/{bucket}/{key}';
export const S3_BUCKET_ROUTE = '/{bucket}';
export type Route = typeof OBJECT_ROUTE | typeof COLLECTION_ROUTE | typeof S3_OBJECT_ROUTE | typeof S3_BUCKET_ROUTE;
/** The status codes whose series are initialized to zero, by route and method. Unlisted methods are labeled `other`. */
const STATUSES: Readonly<Record<Route, Readonly<Record<string, readonly number[]>>>> = {
  [OBJECT_ROUTE]: {
    GET: [200, 206, 304, 400, 401, 403, 404, 412, 416, 500, 503],
    HEAD: [200, 304, 400, 401, 403, 404, 412, 500, 503],
    PUT: [200, 201, 400, 401, 403, 411, 412, 413, 422, 500, 503, 507],
    DELETE: [204, 400, 401, 403, 412, 500, 503],
    other: [401, 403, 405],
  },
  [COLLECTION_ROUTE]: {
    GET: [200, 400, 401, 403, 500, 503],
    HEAD: [200, 400, 401, 403, 500, 503],
    POST: [200, 207, 400, 401, 403, 413, 500, 503, 507],
    other: [401, 403, 405],
  },
  [S3_OBJECT_ROUTE]: {
    GET: [200, 206, 304, 400, 403, 404, 412, 416, 500, 503],
    HEAD: [200, 206, 304, 400, 403, 404, 412, 500, 503],
    PUT: [200, 400, 403, 404, 409, 411, 412, 500, 503, 507],
    DELETE: [204, 400, 403, 404, 500, 503],
    POST: [200, 400, 403, 404, 500, 503],
    other: [403, 405],
  },
  [S3_BUCKET_ROUTE]: {
    GET: [200, 400, 403, 404, 500, 503],
    HEAD: [200, 403, 404, 500, 503],
    PUT: [200, 400, 403, 404, 409, 500, 503],
    DELETE: [204, 403, 404, 409, 500, 503],
    POST: [200, 204, 400, 403, 404, 500, 503],
    other: [403, 405],
  },
};
const ROUTES = [OBJECT_ROUTE, COLLECTION_ROUTE, S3_OBJECT_ROUTE, S3_BUCKET_ROUTE] as const;
const REJECT_REASONS = ['overload', 'too_slow', 'not_ready', 'too_large', 'unauthorized', 'cross_site'] as const;
export type RejectReason = (typeof REJECT_REASONS)[number];
const QUORUM_OPS = ['put', 'get', 'delete', 'list'] as const;
const UPLOAD_METHODS: readonly string[] = ['PUT', 'POST'];
const DOWNLOAD_METHOD = 'GET';
export type TransferDirection = 'upload' | 'download';
const TRANSFERS: readonly TransferDirection[] = ['upload', 'download'];

export class GatewayMetrics {
  readonly #requests: Counter;
  readonly #durations: Histogram;
  readonly #requestSizes: Histogram;
  readonly #responseSizes: Histogram;
  readonly #rejectedRequests: Counter;
  readonly #quorumFailures: Counter;
  readonly #receivedBytes: Counter;
  readonly #sentBytes: Counter;
  readonly #abortedTransfers: Counter;
  readonly #inFlight: Gauge;

  constructor(meter: Meter, inFlight: () => number) {
    this.#requests = meter.counter({
      name: 'dht_gateway_requests_total',
      help: 'Completed requests. The route label is the route pattern, not the path.',
      labelNames: ['method', 'route', 'code'],
      initial: ROUTES.flatMap((route) =>
        Object.entries(STATUSES[route]).flatMap(([method, statuses]) =>
          statuses.map((status) => ({ method, route, code: String(status) })),
        ),
      ),
    });
    this.#durations = meter.histogram({
      name: 'dht_gateway_request_duration_seconds',
      help: 'Time from receiving the request headers to the end of the response.',
      labelNames: ['method', 'route'],
      initial: ROUTES.flatMap((route) => Object.keys(STATUSES[route]).map((method) => ({ method, route }))),
      buckets: LATENCY_BOUNDS_SECONDS,
    });
    this.#requestSizes = meter.histogram({
      name: 'dht_gateway_request_size_bytes',
      help: 'Body size of successful uploads: one object for PUT, the whole form for POST.',
      ...declareLabels({ method: UPLOAD_METHODS }),
      buckets: SIZE_BUCKETS,
    });
    this.#responseSizes = meter.histogram({
      name: 'dht_gateway_response_size_bytes',
      help: 'Size of completely downloaded objects or byte ranges.',
      labelNames: ['method'],
      initial: [{ method: DOWNLOAD_METHOD }],
      buckets: SIZE_BUCKETS,
    });
    this.#rejectedRequests = meter.counter({
      name: 'dht_gateway_rejected_requests_total',
      help: 'Requests rejected before processing, and slow requests aborted to make room for others (too_slow).',
      ...declareLabels({ reason: REJECT_REASONS }),
    });
    this.#quorumFailures = meter.counter({
      name: 'dht_gateway_quorum_failures_total',
      help: 'Requests that failed with 503 because no quorum was reached or the outcome of a write was unknown.',
      ...declareLabels({ op: QUORUM_OPS }),
    });
    this.#receivedBytes = meter.counter({
      name: 'dht_gateway_received_bytes_total',
      help: 'Request body bytes received from clients.',
    });
    this.#sentBytes = meter.counter({ name: 'dht_gateway_sent_bytes_total', help: 'Object bytes sent to clients.' });
    this.#abortedTransfers = meter.counter({
      name: 'dht_gateway_aborted_transfers_total',
      help: 'Transfers aborted by a client disconnect, a read error, or the node because they were too slow.',
      ...declareLabels({ transfer: TRANSFERS }),
    });
    this.#inFlight = meter.gauge({ name: 'dht_gateway_inflight_requests', help: 'Requests in flight.' });
    meter.onScrape(() => this.#inFlight.set(inFlight()));
  }

  /** Records a completed request. `bytes` counts the request body and the object data sent. */
  recordResponse(
    route: Route,
    method: string,
    status: number,
    elapsedMs: number,
    bytes: { readonly received: number; readonly sent: number },
  ): void {
    const methodLabel = Object.hasOwn(STATUSES[route], method) ? method : 'other';
    this.#requests.add(1, { method: methodLabel, route, code: String(status) });
    this.#durations.observe(elapsedMs / 1000, { method: methodLabel, route });
    if (status === 200 || status === 201 || status === 206 || status === 207)
      this.#recordTransferSize(route, methodLabel, bytes);
  }

  recordRejection(reason: RejectReason): void {
    this.#rejectedRequests.add(1, { reason });
  }

  recordQuorumFailure(route: Route, method: string): void {
    const op =
      method === 'PUT' || method === 'POST'
        ? 'put'
        : method === 'DELETE'
          ? 'delete'
          : route === COLLECTION_ROUTE || route === S3_BUCKET_ROUTE
            ? 'list'
            : 'get';
    this.#quorumFailures.add(1, { op });
  }

  recordReceived(byteCount: number): void {
    this.#receivedBytes.add(byteCount);
  }

  recordSent(byteCount: number): void {
    this.#sentBytes.add(byteCount);
  }

  recordAbort(transfer: TransferDirection): void {
    this.#abortedTransfers.add(1, { transfer });
  }

  #recordTransferSize(
    route: Route,
    method: string,
    { received, sent }: { readonly received: number; readonly sent: number },
  ): void {
    if (UPLOAD_METHODS.includes(method)) this.#requestSizes.observe(received, { method });
    else if (method === DOWNLOAD_METHOD && (route === OBJECT_ROUTE || route === S3_OBJECT_ROUTE))
      this.#responseSizes.observe(sent, { method });
  }
}
