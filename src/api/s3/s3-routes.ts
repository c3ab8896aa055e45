/**
 * Dispatches S3 requests, which share the gateway port with /v1: finds the operation, validates its inputs, authorizes
 * it and calls its handler.
 */
import type { HttpRequest } from '../../common/ports/http-exchange.ts';
import { createNoSuchBucketError } from '../../common/domain/errors/model-error.ts';
import type { Clock } from '../../common/ports/clock.ts';
import { runInSlice } from '../../common/pacing/time-slice.ts';
import type { Action } from '../../iam/access/actions.ts';
import type { Bucket } from '../../model/buckets/bucket.ts';
import { createLeadingSlashError } from '../../model/buckets/key-names.ts';
import { S3Error } from '../http/errors/s3-error.ts';
import { admitBody, type Admission } from '../http/admission/admission.ts';
import type { AuditFields } from '../http/telemetry/audit-log.ts';
import { discardBody } from '../../common/pacing/socket-progress.ts';
import { hasRequestBody } from '../http/bodies/body-collector.ts';
import { getContext, type RequestContext } from '../http/request/request-context.ts';
import { S3_BUCKET_ROUTE, S3_OBJECT_ROUTE } from '../http/telemetry/gateway-metrics.ts';
import { isApiPath, parseRequestTarget } from '../http/request/request-target.ts';
import { describeS3Request } from './audit-fields.ts';
import { authorizeOperation } from './authorization.ts';
import { CorsLookup } from './cors-lookup.ts';
import { buildCorsHeaders, evaluatePreflight, handlePreflight, selectCorsRules, VARY_WITHOUT_ORIGIN } from './cors.ts';
import { toS3Error } from './error-mapping.ts';
import { encodeMinioCopySource } from './minio-copy-source.ts';
import { findOperation } from './s3-operations.ts';
import { accessDenied, decodeText, parseBucketAndKey, parseQuery, S3Request, type S3Service } from './s3-request.ts';
import { XML_TYPE, serializeXml } from './xml.ts';

/** Error texts may quote client input, so they are truncated to this length, which exceeds that of any object key. */
const MAX_ERROR_TEXT_LENGTH = 1100;
const WRITE_METHODS: readonly string[] = ['PUT', 'POST', 'DELETE'];

export interface ErrorFormat {
  readonly contentType: string;
  readonly serialize: (status: number, fields: readonly (readonly [name: string, text: string])[]) => Buffer;
}

const XML_ERROR: ErrorFormat = {
  contentType: XML_TYPE,
  serialize: (_status, fields) => serializeXml(['Error', fields]),
};

export interface S3RoutesDeps {
  readonly admission: Admission;
  readonly clock: Clock;
  readonly service: S3Service;
  /** Returns the bucket of a virtual-hosted-style request, or "" for path style. */
  readonly hostBucket: (req: HttpRequest) => string;
}

export class S3Routes {
  readonly #deps: S3RoutesDeps;
  readonly #corsLookup: CorsLookup;

  constructor(deps: S3RoutesDeps) {
    this.#deps = deps;
    this.#corsLookup = new CorsLookup(deps.service.store.buckets, deps.clock);
  }

  /** Handles every request whose path is outside /v1. Returns false for the others. */
  tryHandle(req: HttpRequest): boolean {
    const { path, query } = parseRequestTarget(req.url ?? '');
    const hostBucket = this.#deps.hostBucket(req);
    if (!path.startsWith('/') || (hostBucket === '' && isApiPath(path))) return false;
    const isObjectRequest = hostBucket === '' ? path.indexOf('/', 1) > 0 && !/^\/[^/]*\/$/.test(path) : path !== '/';
    const describe = (): AuditFields =>
      describeS3Request(
        req.method ?? '',
        () => parseBucketAndKey(path, hostBucket),
        () => ({ headers: this.#readHeaders(req), query: parseQuery(query) }),
      );
    const fail = (context: RequestContext, error: unknown): Promise<void> => {
      context.bucketName = hostBucket || parsePathBucket(path);
      return this.#fail(context, error, context.bucketName);
    };
    // The console's responses vary by cookie instead, and no other origin may read them.
    if (!getContext(req).isConsole) getContext(req).corsHeaders = VARY_WITHOUT_ORIGIN;
    const reject = (context: RequestContext, error: unknown): Promise<void> => {
      context.operation = describe().operation ?? context.operation;
      return fail(context, error);
    };
    this.#deps.admission.begin(req, {
      route: isObjectRequest ? S3_OBJECT_ROUTE : S3_BUCKET_ROUTE,
      describe,
      reject: (context, { s3Error }) => reject(context, s3Error),
      onError: reject,
      serve: (context) =>
        this.#serve(context, path, query, hostBucket).catch((error: unknown) => {
          if (toS3Error(error, false)?.code === 'AccessDenied') context.metrics?.recordRejection('unauthorized');
          return fail(context, error);
        }),
    });
    return true;
  }

  async #serve(context: RequestContext, path: string, encodedQuery: string, hostBucket: string): Promise<void> {
    const { service } = this.#deps;
    const address = parseBucketAndKey(path, hostBucket);
    context.bucketName = address.bucket ?? '';
    const rawRequest = new S3Request(
      context,
      address,
      parseQuery(encodedQuery),
      service,
      this.#readHeaders(context.req),
    );
    // A presigned URL can carry headers in its query, so the audit fields are recomputed.
    context.audit?.set(
      describeS3Request(
        context.req.method ?? '',
        () => address,
        () => rawRequest,
      ),
    );
    const isDefaultPreflight = context.req.method === 'OPTIONS' && selectCorsRules(service, null).length > 0;
    if (isDefaultPreflight && address.bucket === null) return handlePreflight(rawRequest, null);
    const operation = findOperation(context.req.method ?? '', address, rawRequest);
    context.operation = operation.name;
    const { handler } = operation;
    if (handler.scope === 'service') {
      // CreateBucket may name a bucket that exists, whose rules then apply.
      if (needsCorsRules(context)) this.#applyCors(context, await service.store.buckets.find(rawRequest.bucket));
      const request = rawRequest.restrictTo(operation, encodedQuery);
      await runInSlice(context.clock, () => authorizeServiceAction(request, handler.action), context.client.key);
      context.ticket.admit();
      return await handler.handle(request);
    }
    const { buckets } = service.store;
    // Bucket-level operations bypass the cache, so that they observe a change made through any node.
    const bucket = await (address.key === null
      ? buckets.findUncached(rawRequest.bucket)
      : buckets.find(rawRequest.bucket));
    this.#applyCors(context, bucket);
    if (bucket === null && isDefaultPreflight) return handlePreflight(rawRequest, null);
    if (bucket === null) throw createNoSuchBucketError(rawRequest.bucket);
    const request = rawRequest.restrictTo(operation, encodedQuery);
    request.checkExpectedOwner('x-amz-expected-bucket-owner', bucket);
    // These handlers authorize and admit the request themselves, because the keys or credentials are in the body.
    if (handler.scope === 'body') return await handler.handle(request, bucket);
    const normalized = await request.withNormalizedKeys(bucket);
    const authz = await authorizeOperation(normalized, operation.name, handler, bucket);
    if (context.req.method === 'PUT') await admitBody(context);
    else context.ticket.admit();
    // The source of an import may have both "/a" and "a", which must not be merged.
    const isSlashImport = handler.action === 's3:ImportObject' && request.key.startsWith('/');
    if (isSlashImport && (normalized.key !== request.key || (await service.store.keyNames.dropsLeadingSlash(bucket))))
      throw createLeadingSlashError();
    await handler.handle(normalized, authz, bucket);
  }

  #readHeaders({ headers }: HttpRequest): HttpRequest['headers'] {
    const source = headers['x-amz-copy-source'];
    if (source === undefined || !this.#deps.service.store.getS3Defaults().acceptsRawCopySource) return headers;
    return { ...headers, 'x-amz-copy-source': encodeMinioCopySource(String(source)) };
  }

  #applyCors(context: RequestContext, bucket: Bucket | null): void {
    if (needsCorsRules(context))
      context.corsHeaders = buildCorsHeaders(context.req, selectCorsRules(this.#deps.service, bucket));
  }

  /** Sends an error with the CORS headers of the bucket. Without them, a script would see only a network error. */
  async #fail(context: RequestContext, error: unknown, bucketName: string): Promise<void> {
    if (!needsCorsRules(context)) return sendS3Error(context, error);
    const { req, requestId } = context;
    const bucket = await this.#corsLookup.findBucket(bucketName);
    // The default rules stand in for unknown ones. They expose only the error, which a script needs in order to retry.
    this.#applyCors(context, bucket ?? null);
    // A failed preflight is a network error too, so it is approved, and the actual request gets the error.
    const isKnownPreflight = req.method === 'OPTIONS' && bucket !== undefined;
    const approval = isKnownPreflight ? evaluatePreflight(req, selectCorsRules(this.#deps.service, bucket)) : null;
    if (!Array.isArray(approval) || hasRequestBody(req)) return sendS3Error(context, error);
    context.respond(200, ['x-amz-request-id', requestId, 'content-length', '0', ...approval], null);
  }
}

/** Whether the request has an origin to which no rules have been applied yet. */
function needsCorsRules({ req, corsHeaders }: RequestContext): boolean {
  return corsHeaders === VARY_WITHOUT_ORIGIN && req.headers.origin !== undefined;
}

/** Returns the first segment of a path, or "" if it is malformed. The rest of the path may be invalid. */
function parsePathBucket(path: string): string {
  try {
    return decodeText(path.split('/', 2)[1] ?? '');
  } catch {
    return '';
  }
}

function authorizeServiceAction(
  { context, store, principal, conditionValues, bucket }: S3Request,
  action: Action,
): void {
  const query = { principal, action, conditionValues, onDenial: context.trace?.recordCause };
  const authz = store.authorizer.authorizeService(query, bucket || null);
  context.audit?.recordDecision(authz !== null, action);
  if (authz === null) throw accessDenied();
}

/** Responds with an S3 error document and the CORS headers of the context. */
export function sendS3Error(context: RequestContext, error: unknown, format = XML_ERROR): void {
  const { req, res, requestId, log } = context;
  const mappedError = toS3Error(context.redactError(error), WRITE_METHODS.includes(req.method ?? ''));
  if (res.headersSent && !context.hasEarlyHeaders) {
    log.warn('S3 response aborted after the headers were sent', { requestId, error: String(error) });
    res.destroy();
    return;
  }
  if (mappedError === null)
    log.error('S3 request failed', {
      requestId,
      method: req.method,
      error: error instanceof Error ? error.stack : String(error),
    });
  const failure = mappedError ?? new S3Error('InternalError', "Internal error. See the node's log for details.");
  const { code, details, status } = failure;
  const message = context.redact(failure.message, status);
  context.audit?.finish({ requestId, status, error: code, detail: failure.message });
  const { path } = parseRequestTarget(req.url ?? '');
  const elements = Object.entries({ Code: code, Message: message, ...details, Resource: path, RequestId: requestId });
  const body = format.serialize(
    status,
    elements.map(([name, text]) => [name, truncate(text)] as const),
  );
  const headers = ['x-amz-request-id', requestId, ...failure.headers];
  if (status === 503) headers.push('retry-after', '1');
  const hasUnreadBody = !req.complete && hasRequestBody(req);
  const isHead = req.method === 'HEAD';
  if (!isHead) headers.push('content-type', format.contentType, 'content-length', String(body.length));
  context.respond(status, headers, isHead ? null : body);
  if (hasUnreadBody) discardBody(req);
}

function truncate(text: string): string {
  return text.length > MAX_ERROR_TEXT_LENGTH ? `${text.slice(0, MAX_ERROR_TEXT_LENGTH).toWellFormed()}…` : text;
}
