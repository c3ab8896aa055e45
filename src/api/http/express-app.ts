/**
 * Shared setup and response helpers for the Express apps. Errors are sent as RFC 9457 problem details, never as HTML.
 */
import express from 'express';
import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { DhtError, ERRORS, type ErrorCode } from '../../common/domain/error-catalog.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Authenticator, AuthRejection, RequiredRole } from './authenticator.ts';
import { hasRequestBody, discardBody } from './body-collector.ts';
import { BROWSER_HEADERS } from './browser-headers.ts';
import { shouldCloseConnection, encodeProblem, buildProblemHeaders } from './problem.ts';
import type { RequestIds } from './request-ids.ts';
import { getAudit, getContext } from './request-context.ts';

type Middleware = (req: IncomingMessage, res: ServerResponse, next: (error?: unknown) => void) => void;

export function createExpressApp(requestIds: RequestIds): express.Express {
  const app = express();
  app.disable('x-powered-by');
  app.disable('etag');
  app.set('query parser', false);
  app.enable('case sensitive routing');
  app.enable('strict routing');
  app.use(rejectDuplicateHost(requestIds));
  return app;
}

/** A proxy and this server could disagree on which Host header applies. Source: [RFC 9112] "Request Target". */
export function hasDuplicateHost({ rawHeaders }: IncomingMessage): boolean {
  let hosts = 0;
  for (let i = 0; i < rawHeaders.length; i += 2)
    if (rawHeaders[i]?.length === 4 && rawHeaders[i]?.toLowerCase() === 'host') hosts++;
  return hosts > 1;
}

function rejectDuplicateHost(requestIds: RequestIds): Middleware {
  return (req, res, next) => {
    if (!hasDuplicateHost(req)) return next();
    res.setHeader('connection', 'close');
    sendProblem(req, res, 'DHT_ERR_REQUEST_INVALID', 'The request has more than one Host header.', requestIds.next());
  };
}

export function methodNotAllowed(allow: string, requestIds: RequestIds): Middleware {
  return (req, res) => {
    const detail = `Method ${String(req.method)} is not allowed. Use ${allow}.`;
    sendProblem(req, res, 'DHT_ERR_METHOD_NOT_ALLOWED', detail, requestIds.next(), { allow });
  };
}

export function requireRole(
  role: RequiredRole,
  { access, requestIds }: { readonly access: Authenticator; readonly requestIds: RequestIds },
): Middleware {
  return (req, res, next) => {
    const requestId = requestIds.next();
    const audit = getContext(req).beginAudit();
    access.checkRole(req, role, requestId).then((decision) => {
      audit?.recordDecision(decision.kind === 'allowed');
      if (decision.kind === 'allowed') return next();
      sendAuthRejection(req, res, decision, requestId);
    }, next);
  };
}

export function sendAuthRejection(
  req: IncomingMessage,
  res: ServerResponse,
  { code, detail }: AuthRejection,
  requestId: string,
): void {
  // The Basic challenge makes a browser prompt for credentials.
  const challenge =
    code === 'DHT_ERR_UNAUTHORIZED'
      ? { 'www-authenticate': ['Bearer', 'Basic realm="dht: access key and secret key", charset="UTF-8"'] }
      : {};
  sendProblem(req, res, code, detail, requestId, challenge);
}

/** Sends a complete response and finishes the audit entry. `headers` extend or override the defaults. */
export function sendText(
  res: ServerResponse,
  status: number,
  contentType: string,
  text: string | Buffer,
  requestId: string,
  headers: OutgoingHttpHeaders = {},
): void {
  const body = typeof text === 'string' ? Buffer.from(text) : text;
  const context = getContext(res.req);
  // A Buffer is shared between responses, or has been charged by the caller.
  if (typeof text === 'string') context.holdResponse(status, body.length);
  context.audit?.finish({ requestId, status });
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

export function sendJson(res: ServerResponse, status: number, value: unknown, requestId: string): void {
  sendText(res, status, 'application/json', `${JSON.stringify(value, null, 2)}\n`, requestId);
}

/** Sends problem details and discards any unread request body. `headers` extend or override the defaults. */
export function sendProblem(
  req: IncomingMessage,
  res: ServerResponse,
  code: ErrorCode,
  detail: string,
  requestId: string,
  headers: OutgoingHttpHeaders = {},
): void {
  const problem = { code, detail, requestId };
  getAudit(req)?.finish({ requestId, status: ERRORS[code].status, error: code });
  const body = encodeProblem(problem);
  getContext(req).holdResponse(ERRORS[code].status, body.length);
  if (shouldCloseConnection(req, code)) res.setHeader('connection', 'close');
  res.writeHead(ERRORS[code].status, { ...buildProblemHeaders(problem, body.length), ...headers });
  res.end(body);
  if (hasRequestBody(req)) discardBody(req);
}

interface ErrorDeps {
  readonly log: Log;
  readonly requestIds: RequestIds;
}

/** Adds the final 404 and error handlers, replacing the HTML pages of express. */
export function addFallbackHandlers(app: express.Express, deps: ErrorDeps): void {
  app.use((req: express.Request, res: express.Response) => {
    sendProblem(
      req,
      res,
      'DHT_ERR_ROUTE_NOT_FOUND',
      `No ${String(req.method)} route matches this path on this port.`,
      deps.requestIds.next(),
    );
  });
  // Express recognizes an error handler by its four parameters.
  app.use((error: unknown, req: express.Request, res: express.Response, _next: express.NextFunction) => {
    sendError(req, res, error, deps);
  });
}

/** Sends a thrown error as problem details. Unexpected errors are logged and reported as 500. */
export function sendError(
  req: IncomingMessage,
  res: ServerResponse,
  error: unknown,
  { log, requestIds }: ErrorDeps,
): void {
  const requestId = requestIds.next();
  if (error instanceof DhtError && !res.headersSent) return sendProblem(req, res, error.code, error.message, requestId);
  if (error instanceof URIError || (error instanceof Error && 'status' in error && error.status === 400))
    return sendProblem(req, res, 'DHT_ERR_REQUEST_INVALID', 'Invalid encoding in the request target.', requestId);
  log.error('Request failed', {
    requestId,
    method: req.method,
    error: error instanceof Error ? error.stack : String(error),
  });
  if (res.headersSent) res.destroy();
  else sendProblem(req, res, 'DHT_ERR_INTERNAL', 'See the node log for details.', requestId);
}
