/** What both express apps share: nothing of express that guesses, sniffs or decorates, and JSON for every answer. */
import express from 'express';
import type { IncomingMessage, OutgoingHttpHeaders, ServerResponse } from 'node:http';
import { DhtError, ERRORS, type ErrorCode } from '../../common/domain/error-catalogue.ts';
import type { Log } from '../../common/ports/log.ts';
import type { Access, Refusal, Right } from './access.ts';
import { auditOf } from './audit-log.ts';
import { announcesBody, discardBody } from './body-collector.ts';
import { BROWSER_HEADERS } from './browser-headers.ts';
import { endsConnection, problemBody, problemHeaders } from './problem.ts';
import type { RequestIds } from './request-ids.ts';

type Middleware = (req: IncomingMessage, res: ServerResponse, next: (error?: unknown) => void) => void;

export function plainApp(requestIds: RequestIds): express.Express {
  const app = express();
  app.disable('x-powered-by');
  app.disable('etag');
  app.set('query parser', false);
  app.enable('case sensitive routing');
  app.enable('strict routing');
  app.use(refuseTwoHosts(requestIds));
  return app;
}

/** Two parsers may take different ones of two Host headers. Source: [RFC 9112] "Request Target". */
export function hasTwoHosts({ rawHeaders }: IncomingMessage): boolean {
  let hosts = 0;
  for (let i = 0; i < rawHeaders.length; i += 2)
    if (rawHeaders[i]?.length === 4 && rawHeaders[i]?.toLowerCase() === 'host') hosts++;
  return hosts > 1;
}

function refuseTwoHosts(requestIds: RequestIds): Middleware {
  return (req, res, next) => {
    if (!hasTwoHosts(req)) return next();
    res.setHeader('connection', 'close');
    answerProblem(req, res, 'DHT_ERR_REQUEST_INVALID', 'The request has more than one Host header.', requestIds.next());
  };
}

/** Answers what may not go on; everything behind it needs the right. */
export function requireRight(
  right: Right,
  { access, requestIds }: { readonly access: Access; readonly requestIds: RequestIds },
): Middleware {
  return (req, res, next) => {
    const requestId = requestIds.next();
    const audit = access.beginAudit(req);
    access.decide(req, right, requestId).then((decision) => {
      audit?.recordDecision(decision.kind === 'admitted');
      if (decision.kind === 'admitted') return next();
      answerRefusal(req, res, decision, requestId);
    }, next);
  };
}

export function answerRefusal(
  req: IncomingMessage,
  res: ServerResponse,
  { code, detail }: Refusal,
  requestId: string,
): void {
  // The Basic challenge makes a browser prompt for credentials; the token is the password.
  const challenge =
    code === 'DHT_ERR_UNAUTHORIZED'
      ? { 'www-authenticate': ['Bearer', 'Basic realm="dht: any name, the token as password", charset="UTF-8"'] }
      : {};
  answerProblem(req, res, code, detail, requestId, challenge);
}

/** `headers`: more of them, or others in place of the usual ones. */
export function answerText(
  res: ServerResponse,
  status: number,
  contentType: string,
  text: string | Buffer,
  requestId: string,
  headers: OutgoingHttpHeaders = {},
): void {
  const body = typeof text === 'string' ? Buffer.from(text) : text;
  auditOf(res.req)?.finish({ requestId, status });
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

export function answerJson(res: ServerResponse, status: number, value: unknown, requestId: string): void {
  answerText(res, status, 'application/json', `${JSON.stringify(value, null, 2)}\n`, requestId);
}

/**
 * Answers with a problem and takes an unread body off the socket. `headers`: more of them, or others in place of the
 * usual ones.
 */
export function answerProblem(
  req: IncomingMessage,
  res: ServerResponse,
  code: ErrorCode,
  detail: string,
  requestId: string,
  headers: OutgoingHttpHeaders = {},
): void {
  const problem = { code, detail, requestId };
  auditOf(req)?.finish({ requestId, status: ERRORS[code].status, error: code });
  const body = problemBody(problem);
  if (endsConnection(req, code)) res.setHeader('connection', 'close');
  res.writeHead(ERRORS[code].status, { ...problemHeaders(problem, body.length), ...headers });
  res.end(body);
  if (announcesBody(req)) discardBody(req);
}

interface ErrorDeps {
  readonly log: Log;
  readonly requestIds: RequestIds;
}

/** The end of an app: no route, and errors, without express's HTML pages. */
export function fallThrough(app: express.Express, deps: ErrorDeps): void {
  app.use((req: express.Request, res: express.Response) => {
    answerProblem(
      req,
      res,
      'DHT_ERR_ROUTE_NOT_FOUND',
      `This port has no route for ${String(req.method)} of this path.`,
      deps.requestIds.next(),
    );
  });
  // Express knows an error handler by its four parameters.
  app.use((error: unknown, req: express.Request, res: express.Response, _next: express.NextFunction) => {
    answerError(req, res, error, deps);
  });
}

/** Answers what was thrown before a route had the request. */
export function answerError(
  req: IncomingMessage,
  res: ServerResponse,
  error: unknown,
  { log, requestIds }: ErrorDeps,
): void {
  const requestId = requestIds.next();
  if (error instanceof URIError || (error instanceof Error && 'status' in error && error.status === 400))
    return answerProblem(req, res, 'DHT_ERR_REQUEST_INVALID', 'The request target can not be decoded.', requestId);
  if (error instanceof DhtError && !res.headersSent)
    return answerProblem(req, res, error.code, error.message, requestId);
  log.error('A request failed', {
    requestId,
    method: req.method,
    error: error instanceof Error ? error.stack : String(error),
  });
  if (res.headersSent) res.destroy();
  else answerProblem(req, res, 'DHT_ERR_INTERNAL', 'The log of the node has the details.', requestId);
}
