/**
 * Serves Kubernetes probes. Responses reveal only pass or fail, so no authentication is needed. Each connection is
 * closed after its response, so that idle connections cannot lock out the next probe.
 */
import type { HttpListener, HttpResponse } from '../../common/ports/http-exchange.ts';
import type { HealthChecks } from './health.ts';
import { parseRequestTarget } from '../http/request/request-target.ts';

export function createProbesApp(checks: HealthChecks): HttpListener {
  return (req, res) => {
    const { path } = parseRequestTarget(req.url ?? '');
    const check = checks.find(([operation]) => operation.path === path)?.[1];
    if (check === undefined) return respond(res, 404, 'not found\n');
    Promise.resolve(check()).then(
      ({ isOk }) => (isOk ? respond(res, 200, 'ok\n') : respond(res, 503, 'unavailable\n')),
      () => respond(res, 500, 'error\n'),
    );
  };
}

function respond(res: HttpResponse, status: number, text: string): void {
  res.writeHead(status, {
    'content-type': 'text/plain',
    'content-length': text.length,
    'cache-control': 'no-store',
    connection: 'close',
  });
  res.end(text);
}
