import type { IncomingMessage } from 'node:http';
import { connect } from 'node:net';
import { text } from 'node:stream/consumers';
import { expect, test } from '@jest/globals';
import { HTTP_STALL_THRESHOLDS } from '../../../../../src/app/program/limits.ts';
import type { HttpListener } from '../../../../../src/common/ports/http-exchange.ts';
import { HttpServer } from '../../../../../src/platform/runtime/http/http-server.ts';
import { proxyToLoopback } from '../../../../../src/platform/runtime/http/loopback-proxy.ts';

function startServer(app: HttpListener): Promise<HttpServer> {
  return HttpServer.start(app, {
    host: '127.0.0.1',
    port: 0,
    connectionsMax: 8,
    tls: null,
    progress: HTTP_STALL_THRESHOLDS,
    formatErrorResponse: () => Buffer.alloc(0),
  });
}

test.each([
  ['no body', 'GET', '\r\n', ''],
  ['a body of known length', 'POST', 'Content-Length: 1\r\n\r\na', 'a'],
  ['a chunked body', 'POST', 'Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\nx: y\r\n\r\n', 'a'],
])('forwards a request with a Trailer header and %s', async (_name, method, rest, body) => {
  const node = await startServer(
    (req, res) => void text(req as IncomingMessage).then((received) => res.end(`<${received}>`)),
  );
  const proxy = await startServer((req, res) => proxyToLoopback(req, res, node.port, {}));
  try {
    const client = connect(proxy.port, '127.0.0.1');
    client.write(`${method} / HTTP/1.1\r\nHost: a\r\nConnection: close\r\nTrailer: x\r\n${rest}`);
    expect(await text(client)).toContain(`<${body}>`);
  } finally {
    await Promise.all([proxy.close(0), node.close(0)]);
  }
});

test.each([
  ['a status below 100', '099 X\r\nContent-Length: 0'],
  ['a Trailer header without chunks', '200 OK\r\nTrailer: x\r\nContent-Length: 0'],
])('survives a response with %s', async (_name, head) => {
  const node = await startServer(
    (req) => void (req as IncomingMessage).socket.end(`HTTP/1.1 ${head}\r\n\r\n`, 'latin1'),
  );
  const proxy = await startServer((req, res) => proxyToLoopback(req, res, node.port, {}));
  try {
    const client = connect(proxy.port, '127.0.0.1');
    client.write('GET / HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n');
    expect(await text(client)).toBe('');
  } finally {
    await Promise.all([proxy.close(0), node.close(0)]);
  }
});
