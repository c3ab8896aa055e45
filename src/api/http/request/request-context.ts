/**
 * The state of one HTTP request, on any port: who sent it, how it arrived and what it holds. It also sends the response
 * and records it exactly once in the metrics and the audit log.
 */
import type { HttpListener, HttpRequest, HttpResponse } from '../../../common/ports/http-exchange.ts';
import { DhtError, ERRORS, type ErrorCode } from '../../../common/domain/errors/error-catalog.ts';
import { elapsedMs, type MonotonicMs, type WallMs } from '../../../common/domain/instant.ts';
import { MAX_CLOCK_ERROR_MS } from '../../../common/domain/limits.ts';
import { assert, assertDefined } from '../../../common/domain/errors/assert.ts';
import { throwIfDisconnected } from '../../../common/domain/registers/object-operation.ts';
import { countTransferredBytes, discardBody, timeOutRequest } from '../../../common/pacing/socket-progress.ts';
import { waitForSlice, yieldIfDue } from '../../../common/pacing/time-slice.ts';
import type { Clock } from '../../../common/ports/clock.ts';
import type { Log } from '../../../common/ports/log.ts';
import { RequestAudit, type AuditLog } from '../telemetry/audit-log.ts';
import { getContentLength, hasRequestBody } from '../bodies/body-collector.ts';
import { BROWSER_HEADER_LIST } from '../browser/browser-headers.ts';
import { compactBuffer } from '../bodies/chunk-queue.ts';
import { identifyClient, type Client } from '../admission/client.ts';
import type { BucketTraffic } from '../telemetry/bucket-traffic.ts';
import type { GatewayMetrics, Route } from '../telemetry/gateway-metrics.ts';
import { formatHttpDate } from './http-date.ts';
import { KeepAlive, type KeepAliveOptions } from '../bodies/keep-alive.ts';
import { UNKNOWN_OPERATION, type OperationMetrics } from '../telemetry/operation-metrics.ts';
import { hideAddresses } from '../errors/internal-addresses.ts';
import { shouldCloseConnection, encodeProblem, buildProblemHeaders, type Problem } from '../errors/problem.ts';
import type { EvictableRequest } from '../admission/request-slots.ts';
import type { UploadQueue } from '../admission/upload-queue.ts';
import { AccessChecks } from '../auth/revocation.ts';
import { getDirectClient, type RemoteClient } from './remote-client.ts';
import type { RequestIds } from './request-ids.ts';
import { RequestTrace } from '../telemetry/request-trace.ts';
import type { Payload, SignatureAttributes } from '../auth/signature.ts';
import { SlotPool, Ticket } from '../admission/ticket.ts';
import { buildTraceEntry, type TraceRecorder } from '../telemetry/trace-entry.ts';
import { RequestMemory, UNCOUNTED_BYTES } from '../admission/request-memory.ts';
import type { MemoryBudget } from '../admission/memory-budget.ts';
import {
  ANONYMOUS,
  getPrincipalName,
  hasRole,
  isUnauthenticated,
  type Principal,
  type User,
} from '../../../iam/access/principal.ts';
import type { ResolvedAccessKey } from '../../../iam/identity/identities.ts';

export interface RequestContextDeps {
  readonly clock: Clock;
  /** The host's clock, if `clock` is corrected by other nodes. */
  readonly localClock?: Pick<Clock, 'wallNow'>;
  readonly log: Log;
  readonly requestIds: RequestIds;
  readonly memoryBudget: MemoryBudget;
  /** The port's request slots for JSON and `mc admin` operations. Defaults to MAX_OPERATIONS. */
  readonly operationsMax?: number;
  /** Null or omitted if auditing is off. */
  readonly audit?: AuditLog | null;
  readonly trace?: TraceRecorder;
  /** Called when a policy depends on a client address that is unknown. */
  readonly onUnknownAddress?: () => void;
  /** Omitted in a process that has no node. */
  readonly startup?: {
    readonly isStarted: () => boolean;
    /** Returns what the node is waiting for, such as the members of a restore. */
    readonly waitReason: () => string | null;
  };
}

export interface RequestIdentity {
  readonly kind: 'accepted';
  readonly principal: Principal;
  /** How the signature covers the body, or null if the request is unsigned. */
  readonly payload: Payload | null;
  readonly isPresigned: boolean;
  /** The verified signature, which tells one presigned URL or POST policy from another. Never log it. */
  readonly signatureValue?: string;
  /** Absent if neither the request nor its form is signed. */
  readonly signature?: SignatureAttributes;
  /** The access key or temporary credentials that the request presented or was signed with, if any. */
  readonly key?: ResolvedAccessKey;
  /** The request presented the metrics token. Its principal is anonymous, so the token opens nothing else. */
  readonly hasMetricsToken?: true;
}

/** Resolves to the current user of a credential, or to null or undefined if the credential is no longer valid. */
export type LoadUser = () => Promise<User | null | undefined>;

/** The metrics of an S3, STS or /v1 object request. */
export interface Metering {
  readonly metrics: GatewayMetrics;
  readonly operations: OperationMetrics;
  readonly route: Route;
}

/** One port's slots for JSON and `mc admin` operations. Other users cannot lock out an operator or administrator. */
interface OperationSlots {
  readonly operators: SlotPool;
  readonly others: SlotPool;
}

export const MAX_OPERATIONS = 256;

const UNAUTHENTICATED: RequestIdentity = { kind: 'accepted', principal: ANONYMOUS, payload: null, isPresigned: false };
const NO_HEADERS: readonly string[] = [];
/** The property of a request that holds its context. A WeakMap would slow down each minor garbage collection. */
const CONTEXT = Symbol('context');
/** How long a half-closed client is assumed to be waiting for its response. Far longer than a write takes. */
const HALF_CLOSED_MS = 5_000;
/** Parsing this much takes no longer than the rest of a request. */
const MAX_UNPACED_BYTES = 1024;

/** Optional fields and headers of an error response, which is an RFC 9457 problem details document. */
export type ProblemExtras = Omit<Problem, 'code' | 'detail' | 'requestId'> & {
  readonly headers?: readonly (readonly [string, string])[];
};

type RequestWithContext = HttpRequest & { [CONTEXT]?: RequestContext };

/** Returns a listener that gives each request a context before it calls `app`. Every port needs one. */
export function withRequestContext(deps: RequestContextDeps, app: HttpListener): HttpListener {
  const createPool = (): SlotPool => new SlotPool(deps.clock, deps.operationsMax ?? MAX_OPERATIONS);
  const operationSlots = { operators: createPool(), others: createPool() };
  return (req, res) => {
    (req as RequestWithContext)[CONTEXT] = new RequestContext(deps, operationSlots, req, res);
    app(req, res);
  };
}

export function getContext(req: HttpRequest): RequestContext {
  const context = (req as RequestWithContext)[CONTEXT];
  assert(context !== undefined, 'the listener is not wrapped by withRequestContext');
  return context;
}

/** Returns undefined if the request is not audited. */
export function getAudit(req: HttpRequest): RequestAudit | undefined {
  return getContext(req).audit;
}

export class RequestContext implements EvictableRequest {
  readonly #deps: RequestContextDeps;
  readonly #operationSlots: OperationSlots;
  readonly #receivedAt: MonotonicMs;
  readonly #bytes = { received: 0, sent: 0 };
  /** When the client's half-close was first observed. */
  #halfClosedAt: MonotonicMs | null = null;
  #halfClosedMs = HALF_CLOSED_MS;
  #memory: RequestMemory | null = null;
  #ticket: Ticket | null = null;
  #identity = UNAUTHENTICATED;
  /** Derived from the identity and the address, on demand. */
  #client: Client | null = null;
  #isHandling = false;
  /** Of a complete response, as opposed to a streamed one. */
  #responseLength = 0;
  #keepAlive: KeepAlive | null = null;
  #remote: RemoteClient | null = null;
  readonly req: HttpRequest;
  readonly res: HttpResponse;
  readonly requestId: string;
  readonly accessChecks: AccessChecks;
  /** Undefined before `beginAudit`, and if the request is neither audited nor traced. */
  audit: RequestAudit | undefined = undefined;
  /** Undefined before `beginAudit`, and if the request is not traced. */
  trace: RequestTrace | undefined = undefined;
  /** Set on admission. Null for requests that the gateway's metrics do not count. */
  metering: Metering | null = null;
  /** The user of the console session that authenticates the request, if any. */
  session: {
    readonly user: User;
    readonly keyId?: string | undefined;
    readonly keyExpiresMs?: number | undefined;
    /** The Origin header, which the console does not relay. It has the browser's host even if a proxy rewrites Host. */
    readonly origin?: string | undefined;
    readonly reload: LoadUser;
  } | null = null;
  /** Whether the request arrived on the console's port, which forwards it in-process to the gateway or admin API. */
  isConsole = false;
  /** Set if the request arrived on the website port. `bucket` is null if no site may be served under its host name. */
  website: { readonly bucket: string | null } | null = null;
  /** Whether the request arrived on a port that is not bound to loopback, so that its client may be remote. */
  isExposed = false;
  /** Whether it must work without a quorum. A root key is then valid unless known to be revoked. */
  isRecovery = false;
  /** Whether it is for an operation of the admin port, directly or through the console. */
  isAdminOperation = false;
  /** The name of the S3 operation, for the metrics. */
  operation: string = UNKNOWN_OPERATION;
  /** The bucket that the request names, for the metrics. It need not exist. */
  bucketName = '';
  /** Set if the request counts toward the traffic of `bucketName`. */
  bucketTraffic: BucketTraffic | undefined = undefined;
  /** Security headers for the response, as alternating names and values. */
  browserHeaders: readonly string[] = BROWSER_HEADER_LIST;
  /** The CORS headers of an S3 or STS response, as alternating names and values. */
  corsHeaders: readonly string[] = NO_HEADERS;
  /** When processing started, or null while the request is queued. The body of a queued request is not read. */
  startedAt: MonotonicMs | null;

  constructor(deps: RequestContextDeps, operationSlots: OperationSlots, req: HttpRequest, res: HttpResponse) {
    this.#deps = deps;
    this.#operationSlots = operationSlots;
    this.req = req;
    this.res = res;
    this.requestId = deps.requestIds.next();
    this.#receivedAt = deps.clock.monotonicNow();
    this.startedAt = this.#receivedAt;
    this.accessChecks = new AccessChecks(this, this.#receivedAt);
  }

  /** The address and scheme to use for throttling, URLs, cookies and logs. */
  get remote(): RemoteClient {
    return (this.#remote ??= getDirectClient(this.req));
  }

  /** Set before routing, from the forwarding headers. */
  set remote(client: RemoteClient) {
    this.#remote = client;
    this.#client = null;
  }

  /** Returns the address to use for policy conditions, or null if it is unknown. */
  getSourceIp(): string | null {
    if (this.remote.unknownReason === undefined) return this.remote.address;
    this.#deps.onUnknownAddress?.();
    return null;
  }

  /** Anonymous until authentication has succeeded. */
  get identity(): RequestIdentity {
    return this.#identity;
  }

  set identity(identity: RequestIdentity) {
    this.#identity = identity;
    this.#client = null;
  }

  /** The authenticated user name, or null for an anonymous request. */
  get user(): string | null {
    return getPrincipalName(this.identity.principal);
  }

  /** Whom the request is charged to. */
  get client(): Client {
    return (this.#client ??= identifyClient(this.#identity, this));
  }

  /** Creates the request's ticket, by default for a JSON or `mc admin` operation. `runHandler` releases it. */
  issueTicket(pool = this.#selectOperationSlots(), uploads?: UploadQueue): Ticket {
    assert(this.#isHandling && this.#ticket === null, 'a ticket needs a running handler of its own');
    return (this.#ticket = new Ticket(pool, this, uploads));
  }

  #selectOperationSlots(): SlotPool {
    return this.#operationSlots[hasRole(this.#identity.principal, 'operator') ? 'operators' : 'others'];
  }

  get ticket(): Ticket {
    return assertDefined(this.#ticket, 'ticket');
  }

  /**
   * The readiness gate. Every dispatcher calls it after authentication, so no handler runs before the node has started,
   * except those of operations that require only the process.
   *
   * @throws DhtError DHT_ERR_NOT_READY
   */
  requireStarted(): void {
    const { startup } = this.#deps;
    if (startup === undefined || startup.isStarted()) return;
    this.metrics?.recordRejection('not_ready');
    const reason = hasRole(this.identity.principal, 'viewer') ? startup.waitReason() : null;
    throw new DhtError('DHT_ERR_NOT_READY', `The node is starting${reason === null ? '' : `: ${reason}`}.`);
  }

  /**
   * Returns an error message or a health reason as the caller may see it: without network addresses, unless the caller
   * has credentials of its own. Every API passes its messages through here.
   *
   * @param status - With 400 and 403, the message is about the request and may quote it, so it is left as it is.
   */
  redact(message: string, status?: number): string {
    const { principal, isPresigned } = this.identity;
    // With authentication disabled, the admin port lists all members anyway.
    const isAnonymous = principal.kind === 'anonymous' || (isUnauthenticated(principal) && !this.isAdminOperation);
    if (!(isAnonymous || isPresigned) || status === 400 || status === 403) return message;
    const redacted = hideAddresses(message);
    if (redacted !== message)
      this.log.debug('Hid addresses from a client', { requestId: this.requestId, detail: message });
    return redacted;
  }

  /** Like `redact`, for the detail of an error from the catalog. */
  redactDetail(code: ErrorCode, detail: string): string {
    return this.#withholdsDetail(code) ? `${ERRORS[code].title}.` : this.redact(detail, ERRORS[code].status);
  }

  /** Call it before mapping an error to another API's, whose message must still pass through `redact`. */
  redactError(error: unknown): unknown {
    if (!(error instanceof DhtError && this.#withholdsDetail(error.code))) return error;
    return new DhtError(error.code, this.redactDetail(error.code, error.message));
  }

  /**
   * A server error may quote a peer or the operating system, and no pattern recognizes a bare host name. The exceptions
   * are a node's descriptions of its own state, and the admin port, whose errors guide a recovery.
   */
  #withholdsDetail(code: ErrorCode): boolean {
    if (ERRORS[code].status < 500 || code === 'DHT_ERR_NOT_READY' || code === 'DHT_ERR_OVERLOADED') return false;
    const { principal, isPresigned } = this.identity;
    return (principal.kind === 'anonymous' || isPresigned) && (this.isConsole || !this.isAdminOperation);
  }

  /** Starts the audit entry, unless one exists. Returns undefined if the request is neither audited nor traced. */
  beginAudit(): RequestAudit | undefined {
    const { audit: log = null, trace } = this.#deps;
    if (this.audit !== undefined) return this.audit;
    if (trace?.isRecording() === true) this.audit = this.#beginTrace(log, trace);
    else if (log !== null) this.audit = new RequestAudit(log, this);
    return this.audit;
  }

  #beginTrace(log: AuditLog | null, recorder: TraceRecorder): RequestAudit {
    const { req, requestId } = this;
    const measureMs = (): number => Math.round(1000 * elapsedMs(this.#receivedAt, this.clock.monotonicNow())) / 1000;
    const remote = this.remote.address ?? '';
    const trace = new RequestTrace(measureMs);
    this.trace = trace;
    const audit = new RequestAudit(log, this, trace);
    this.res.once('close', () => {
      const durationMs = measureMs();
      const entry = buildTraceEntry(req, audit.summarize(), trace, {
        ...{ requestId, remote, durationMs },
        time: new Date(this.wallNow() - durationMs).toISOString(),
        api: this.metering === null ? 'admin' : 's3',
        firstByteMs: trace.firstByteMs ?? durationMs,
        receivedBytes: this.#bytes.received || (req.complete ? (getContentLength(req) ?? 0) : 0),
        sentBytes: this.#bytes.sent || (req.method === 'HEAD' ? 0 : this.#responseLength),
      });
      recorder.record(entry);
    });
    return audit;
  }

  get metrics(): GatewayMetrics | undefined {
    return this.metering?.metrics;
  }

  get log(): Log {
    return this.#deps.log;
  }

  /** When the request arrived, in Unix milliseconds, rounded up. */
  get receivedMs(): number {
    return Math.ceil(this.clock.wallNow() - elapsedMs(this.#receivedAt, this.clock.monotonicNow()));
  }

  get clock(): Clock {
    return this.#deps.clock;
  }

  wallNow(): WallMs {
    return this.#deps.clock.wallNow();
  }

  /** Writes the response headers, given as alternating names and values. */
  writeHead(status: number, headers: string[]): void {
    if (this.trace !== undefined) this.trace.responseHeaders = headers;
    this.audit?.recordResponseHeaders(headers);
    this.audit?.finish({ requestId: this.requestId, status });
    headers.push(...this.browserHeaders, ...this.corsHeaders);
    // Clients correct their clocks by this header, which Node.js would take from the host's.
    const nowMs = this.wallNow();
    if (Math.abs((this.#deps.localClock?.wallNow() ?? nowMs) - nowMs) > MAX_CLOCK_ERROR_MS)
      headers.push('date', formatHttpDate(nowMs));
    if (!this.hasEarlyHeaders) this.res.writeHead(status, headers);
  }

  /**
   * Keeps the connection alive until `respond` is called (keep-alive.ts). The audit log and the metrics record the
   * status that is passed to `respond`, even if the client has been sent 200. A later call replaces the headers.
   */
  keepAlive({ headers, ...timing }: KeepAliveOptions): void {
    const options = { ...timing, headers: [...headers, ...this.browserHeaders, ...this.corsHeaders] };
    if (this.#keepAlive === null) this.#keepAlive = new KeepAlive(this.res, this.clock, options);
    else this.#keepAlive.options = options;
  }

  /** Whether `keepAlive` has sent the headers, so that the body is all that `respond` can still send. */
  get hasEarlyHeaders(): boolean {
    return this.#keepAlive !== null && this.res.headersSent && !this.res.writableEnded;
  }

  isHeapNearlyFull(): boolean {
    return this.#deps.memoryBudget.isHeapNearlyFull();
  }

  /** The request's share of the memory budget. It is released when the response closes. */
  get memory(): RequestMemory {
    if (this.#memory !== null) return this.#memory;
    this.res.once('close', () => this.#releaseMemoryIfDone());
    return (this.#memory = new RequestMemory(this.#deps.memoryBudget, this));
  }

  /**
   * Runs the request's handler. Its slots and memory stay reserved until it returns, which can be long after the client
   * has disconnected. The caller's policies are then dropped, because a slow reader would pin them in memory.
   */
  async runHandler(handle: () => Promise<void>): Promise<void> {
    this.#isHandling = true;
    try {
      await handle();
    } finally {
      this.#isHandling = false;
      this.#ticket?.release();
      this.#releaseMemoryIfDone();
      if (this.res.writableEnded) {
        this.accessChecks.clear();
        this.identity = UNAUTHENTICATED;
        this.session = null;
      }
    }
  }

  #releaseMemoryIfDone(): void {
    if (this.res.closed && !this.#isHandling) this.#memory?.release();
  }

  /**
   * Charges a complete response to the memory budget, in place of the memory that building it took.
   *
   * @throws DhtError DHT_ERR_OVERLOADED, only for a GET. A write has taken effect, so its response must be sent.
   */
  holdResponse(status: number, length: number): void {
    this.#responseLength = length;
    if ((this.#memory === null && length <= UNCOUNTED_BYTES) || this.res.closed) return;
    this.memory.holdResponse(length, this.req.method === 'GET' && status < 400);
  }

  /**
   * Sends a complete response.
   *
   * @param headers - Null if they are already set on the response.
   * @throws DhtError DHT_ERR_OVERLOADED for a GET if the client has too many unread responses. Nothing is sent then.
   */
  respond(status: number, headers: string[] | null, body: Buffer | null): void {
    this.holdResponse(status, body?.length ?? 0);
    this.#keepAlive?.stop();
    const prologue = this.hasEarlyHeaders ? this.#keepAlive?.options.prologue : undefined;
    if (headers === null) {
      this.audit?.finish({ requestId: this.requestId, status });
      this.res.writeHead(status);
    } else this.writeHead(status, headers);
    const rest = prologue === undefined ? body : body?.subarray(Buffer.byteLength(prologue));
    if (!rest) this.res.end();
    // An unread response must not retain a larger buffer. For few bytes, a string is the cheapest copy.
    else if (rest.length <= UNCOUNTED_BYTES) this.res.end(rest.toString('latin1'), 'latin1');
    else this.res.end(compactBuffer(rest));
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
    return elapsedMs(this.#halfClosedAt, now) < this.#halfClosedMs;
  };

  /** Makes a half-closed connection count as closed at once. */
  rejectHalfClose(): void {
    this.#halfClosedMs = 0;
  }

  /**
   * Call it before each step of a loop in a handler. Yields to the event loop if the time slice is used up.
   *
   * @throws DhtError DHT_ERR_OVERLOADED if the client has disconnected.
   */
  async pace(): Promise<void> {
    await yieldIfDue(this.clock, this.client.key);
    throwIfDisconnected(this.isClientWaiting);
  }

  /** Call it before parsing `length` bytes in one step. The bodies of hundreds of requests can end in the same turn. */
  async waitToParse(length: number): Promise<void> {
    if (length > MAX_UNPACED_BYTES) await waitForSlice(this.clock, this.client.key);
  }

  /** Waits until the request is dequeued. Resolves to false if the client disconnected meanwhile. */
  async waitUntilDequeued(ready: Promise<void>): Promise<boolean> {
    this.startedAt = null;
    await ready;
    this.startedAt = this.#deps.clock.monotonicNow();
    return this.isClientWaiting();
  }

  /** Returns the bytes transferred on this connection in both directions. */
  transferredBytes(): number {
    return countTransferredBytes(this.req.socket);
  }

  /** Whether progress depends on the client sending more of the body or reading more of the response. */
  isBlockedOnClient(): boolean {
    const { req, res } = this;
    if (res.closed) return false;
    return res.writableEnded || res.writableNeedDrain || (!req.complete && !req.isPaused() && hasRequestBody(req));
  }

  isResponding(): boolean {
    return this.res.headersSent;
  }

  /** Ends the request of a slow client. An incomplete upload is not stored. */
  evict(): void {
    this.metrics?.recordRejection('too_slow');
    timeOutRequest(this);
  }

  recordReceived(byteCount: number): void {
    this.#bytes.received += byteCount;
    this.metrics?.recordReceived(byteCount);
    this.bucketTraffic?.add(this.bucketName, 'receivedBytes', byteCount);
  }

  recordSent(byteCount: number): void {
    this.#bytes.sent += byteCount;
    this.metrics?.recordSent(byteCount);
    this.bucketTraffic?.add(this.bucketName, 'sentBytes', byteCount);
  }

  recordCompletion(status: number): void {
    this.bucketTraffic?.recordResponse(this.bucketName, status);
    if (this.metering === null) return;
    const { metrics, operations, route } = this.metering;
    const durationMs = elapsedMs(this.#receivedAt, this.clock.monotonicNow());
    metrics.recordResponse(route, this.req.method ?? '', status, durationMs, this.#bytes);
    operations.record(this.operation, status, durationMs / 1000);
  }

  sendProblem(code: ErrorCode, detail: string, extras: ProblemExtras = {}): void {
    const { req, res, requestId } = this;
    const { headers = [], ...fields } = extras;
    const problem = { code, detail: this.redactDetail(code, detail), requestId, ...fields };
    if (code === 'DHT_ERR_NO_QUORUM' || code === 'DHT_ERR_OUTCOME_UNKNOWN')
      this.metering?.metrics.recordQuorumFailure(this.metering.route, req.method ?? '');
    this.audit?.finish({ requestId, status: ERRORS[code].status, error: code, outcome: fields.outcome, detail });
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
