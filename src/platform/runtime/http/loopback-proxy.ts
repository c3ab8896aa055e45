import type { IncomingHttpHeaders } from 'node:http';
import { pipeline } from 'node:stream';
import { assert } from '../../../common/domain/errors/assert.ts';
import type { HttpRequest, HttpResponse } from '../../../common/ports/http-exchange.ts';
import { nodeHttp } from './node-http.ts';

/**
 * Streams a request to a port on the loopback interface, and the response back. If that fails, the client is
 * disconnected, because the request may have taken effect.
 *
 * @param forwarded - Headers that replace the client's.
 */
export function proxyToLoopback(
  req: HttpRequest,
  res: HttpResponse,
  port: number,
  forwarded: Readonly<Record<string, string>>,
): void {
  assert(req instanceof nodeHttp.IncomingMessage && res instanceof nodeHttp.ServerResponse, 'a port without threads');
  const headers: IncomingHttpHeaders = { ...req.headers, ...forwarded, connection: 'close' };
  // Trailers are not forwarded. Unless the body is chunked, this header makes Node.js throw an uncaught exception.
  delete headers.trailer;
  const upstream = nodeHttp.request({
    host: '127.0.0.1',
    port,
    method: req.method,
    path: req.url,
    headers,
    agent: false,
  });
  upstream.on('continue', () => res.writeContinue());
  upstream.on('response', (response) => {
    delete response.headers.connection;
    if (response.statusCode === 408) res.shouldKeepAlive = false;
    try {
      res.writeHead(response.statusCode ?? 502, response.headers).flushHeaders();
      pipeline(response, res, () => undefined);
    } catch {
      // Node.js parses some responses that it refuses to send. An uncaught exception would stop every drive.
      res.destroy();
    }
  });
  upstream.on('error', () => res.headersSent || res.destroy());
  res.on('close', () => upstream.destroy());
  req.pipe(upstream);
}
