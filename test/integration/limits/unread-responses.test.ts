/** A complete response holds no request slot, so clients that never read theirs must not keep a port full. */
import { once } from 'node:events';
import * as net from 'node:net';
import * as tls from 'node:tls';
import { expect, test } from '@jest/globals';
import { HttpServer } from '../../../src/platform/runtime/http/http-server.ts';
import { HTTP_SERVER_OPTIONS } from '../../support/builders.ts';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../support/gateway-certificate.ts';

const TLS = { cert: Buffer.from(CERTIFICATE), key: Buffer.from(CERTIFICATE_KEY) };
/** More than the socket buffers hold. */
const LARGE_BODY = Buffer.alloc(32 * 2 ** 20);

test.each([false, true])('a port that is full of unread responses admits a new client (TLS: %s)', async (isTls) => {
  const server: HttpServer = await HttpServer.start(
    (req, res) => {
      server.assignTo(req.socket, 'user');
      res.end(req.url === '/large' ? LARGE_BODY : undefined);
    },
    {
      ...HTTP_SERVER_OPTIONS,
      connectionsMax: 2,
      formatErrorResponse: () => Buffer.from('HTTP/1.1 503'),
      tls: isTls ? TLS : null,
    },
  );
  const sockets: net.Socket[] = [];
  const readStatusLine = async (path: string): Promise<string> => {
    const address = { port: server.port, host: '127.0.0.1' };
    const socket = isTls ? tls.connect({ ...address, ca: [CERTIFICATE] }) : net.connect(address);
    sockets.push(socket.on('error', () => undefined));
    socket.write(`GET ${path} HTTP/1.1\r\nHost: a\r\n\r\n`);
    await once(socket, 'readable');
    return String(socket.read('HTTP/1.1 200'.length));
  };
  try {
    await readStatusLine('/large');
    await readStatusLine('/large');
    expect(await readStatusLine('/')).toBe('HTTP/1.1 200');
  } finally {
    for (const socket of sockets) socket.destroy();
    await server.close(0);
  }
});
