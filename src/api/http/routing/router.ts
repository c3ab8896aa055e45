/**
 * Routing and response helpers for the JSON APIs. Errors are sent as RFC 9457 problem details.
 *
 * The APIs use an express router without an express app, which would replace the prototype of each request. Handlers
 * therefore get the request and response of http-exchange.ts, without methods such as `res.send`.
 */
import type { OutgoingHttpHeaders } from 'node:http';
import type { HttpListener, HttpRequest } from '../../../common/ports/http-exchange.ts';
import express from 'express';
import { DhtError, ERRORS, type ErrorCode } from '../../../common/domain/errors/error-catalog.ts';
import { discardBody } from '../../../common/pacing/socket-progress.ts';
import { hasRequestBody } from '../bodies/body-collector.ts';
import { BROWSER_HEADERS } from '../browser/browser-headers.ts';
import { mayBeFromPage } from '../browser/cross-site.ts';
import { shouldCloseConnection, encodeProblem, buildProblemHeaders } from '../errors/problem.ts';
import { getContext, type RequestContext } from '../request/request-context.ts';

/** The Basic challenge makes a browser prompt for credentials. */
const CHALLENGES = ['Bearer', 'Basic realm="dht: access key and secret key", charset="UTF-8"'];

export function createRouter(): express.Router {
  const router = express.Router({ caseSensitive: true, strict: true });
  router.use((req, res, next) => {
    if (!hasDuplicateHost(req)) return next();
    res.setHeader('connection', 'close');
    sendProblem(getContext(req), 'DHT_ERR_REQUEST_INVALID', 'The request has more than one Host header.');
  });
  return router;
}

/** A proxy and this server could disagree on which Host header applies. Source: [RFC 9112] "Request Target". */
export function hasDuplicateHost({ rawHeaders }: HttpRequest): boolean {
  let hosts = 0;
  for (let i = 0; i < rawHeaders.length; i += 2)
    if (rawHeaders[i]?.length === 4 && rawHeaders[i]?.toLowerCase() === 'host') hosts++;
  return hosts > 1;
}

/** Sends a complete response and finishes the audit entry. `headers` extend or override the defaults. */
export function sendText(
  context: RequestContext,
  status: number,
  contentType: string,
  text: string | Buffer,
  headers: OutgoingHttpHeaders = {},
): void {
  const { res, requestId } = context;
  const body = typeof text === 'string' ? Buffer.from(text) : text;
  // A Buffer is shared between responses, or has been charged by the caller.
  if (typeof text === 'string') context.holdResponse(status, body.length);
  context.audit?.finish({ requestId, status });
  if (context.hasEarlyHeaders) return void res.end(body);
  res.writeHead(status, {
    'content-type': contentType,
    'content-length': body.length,
    'cache-control': 'no-store',
    'x-request-id': requestId,
    ...BROWSER_HEADERS,
    ...headers,
  });
  res.end(body);
}

export function sendJson(context: RequestContext, status: number, value: unknown): void {
  sendText(context, status, 'application/json', `${JSON.stringify(value, null, 2)}\n`);
}

export function sendNoContent({ res, requestId, audit, bucketTraffic, bucketName }: RequestContext): void {
  bucketTraffic?.recordResponse(bucketName, 204);
  audit?.finish({ requestId, status: 204 });
  res.writeHead(204, { 'x-request-id': requestId }).end();
}

/** Sends problem details and discards any unread request body. `headers` extend or override the defaults. */
export function sendProblem(
  { req, res, requestId, audit, isConsole, isAdminOperation, bucketTraffic, bucketName }: RequestContext,
  code: ErrorCode,
  detail: string,
  headers: OutgoingHttpHeaders = {},
): void {
  const problem = { code, detail: getContext(req).redactDetail(code, detail), requestId };
  audit?.finish({ requestId, status: ERRORS[code].status, error: code, detail });
  bucketTraffic?.recordResponse(bucketName, ERRORS[code].status);
  const body = encodeProblem(problem);
  if (getContext(req).hasEarlyHeaders) return void res.end(body);
  getContext(req).holdResponse(ERRORS[code].status, body.length);
  if (shouldCloseConnection(req, code)) res.setHeader('connection', 'close');
  // The console has its own sign-in form, and a browser must not remember credentials that pages could then use.
  const offersBasic = !isConsole && (isAdminOperation || !mayBeFromPage(req));
  res.writeHead(ERRORS[code].status, {
    ...buildProblemHeaders(problem, body.length),
    ...(code === 'DHT_ERR_UNAUTHORIZED' && offersBasic && { 'www-authenticate': CHALLENGES }),
    ...headers,
  });
  res.end(body);
  if (hasRequestBody(req)) discardBody(req);
}

/** Adds the final 404 and error handlers to the router, and returns its request listener. */
export function createListener(router: express.Router): HttpListener {
  router.use((req) => {
    sendProblem(getContext(req), 'DHT_ERR_ROUTE_NOT_FOUND', `No ${req.method} route matches this path on this port.`);
  });
  // The router recognizes an error handler by its four parameters.
  router.use((error: unknown, req: express.Request, _res: express.Response, _next: express.NextFunction) => {
    sendError(getContext(req), error);
  });
  // The router gives up without an error if it cannot parse the target, and with one if the error handler has failed.
  return (req, res) =>
    router(req as express.Request, res as express.Response, (error: unknown) =>
      error ? res.destroy() : sendError(getContext(req), new URIError('invalid target')),
    );
}

/** Sends a thrown error as problem details. Unexpected errors are logged and reported as 500. */
export function sendError(context: RequestContext, error: unknown): void {
  const { req, res, requestId, log } = context;
  if (error instanceof DhtError && (!res.headersSent || context.hasEarlyHeaders))
    return sendProblem(context, error.code, error.message);
  if (error instanceof URIError || (error instanceof Error && 'status' in error && error.status === 400))
    return sendProblem(context, 'DHT_ERR_REQUEST_INVALID', 'Invalid encoding in the request target.');
  log.error('Request failed', {
    requestId,
    method: req.method,
    error: error instanceof Error ? error.stack : String(error),
  });
  if (res.headersSent) res.destroy();
  else sendProblem(context, 'DHT_ERR_INTERNAL', 'See the node log for details.');
}
