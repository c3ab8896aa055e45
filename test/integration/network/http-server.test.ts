import { subscribe, unsubscribe } from 'node:diagnostics_channel';
import * as net from 'node:net';
import { duplexPair } from 'node:stream';
import * as tls from 'node:tls';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { collectBody } from '../../../src/api/http/bodies/body-collector.ts';
import type { HttpListener, HttpRequest, HttpResponse } from '../../../src/common/ports/http-exchange.ts';
import { HttpServer, type HttpServerOptions } from '../../../src/platform/runtime/http/http-server.ts';
import { useByteThreads } from '../../support/byte-threads.ts';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../support/gateway-certificate.ts';
import { HTTP_SERVER_OPTIONS } from '../../support/builders.ts';

const OPTIONS: HttpServerOptions = {
  ...HTTP_SERVER_OPTIONS,
  formatErrorResponse: (code) => Buffer.from(`HTTP/1.1 400 ${code}\r\n\r\n`),
};
const TLS = { cert: Buffer.from(CERTIFICATE), key: Buffer.from(CERTIFICATE_KEY) };

const threads = useByteThreads();
let server: HttpServer;
/** Whether the current test's server uses `threads`. */
let hasThreads = false;

function start(app: HttpListener, options: Partial<HttpServerOptions> = {}): Promise<HttpServer> {
  return HttpServer.start(app, { ...OPTIONS, ...(hasThreads && { threads }), ...options });
}

afterEach(() => server.close(0));

interface PendingRequest {
  readonly url: string;
  readonly respond: () => void;
}

/** Starts a server whose requests stay in flight until the test responds to them. */
async function startManualServer(options: Partial<HttpServerOptions> = {}): Promise<PendingRequest[]> {
  const pending: PendingRequest[] = [];
  server = await start((req: HttpRequest, res: HttpResponse) => {
    req.resume();
    pending.push({
      url: req.url ?? '',
      respond: () => {
        res.end(`${String(req.url)};`);
      },
    });
  }, options);
  return pending;
}

interface Client {
  readonly socket: net.Socket;
  readonly received: () => string;
  readonly ended: Promise<void>;
}

function connect(isTls = false): Client {
  const address = { port: server.port, host: '127.0.0.1', allowHalfOpen: true };
  const socket = isTls ? tls.connect({ ...address, ca: [CERTIFICATE] }) : net.connect(address);
  let text = '';
  socket.on('data', (bytes: Buffer) => {
    text += bytes.toString('latin1');
  });
  socket.on('error', () => undefined);
  return {
    socket,
    received: () => text,
    ended: new Promise((resolve) => {
      socket
        .on('close', () => {
          resolve();
        })
        .on('end', () => {
          socket.end();
        });
    }),
  };
}

async function waitUntil(condition: () => boolean): Promise<void> {
  while (!condition()) await new Promise((resolve) => setTimeout(resolve, 1));
}

const formatGet = (path: string, headers = ''): string => `GET ${path} HTTP/1.1\r\nHost: x\r\n${headers}\r\n`;

describe.each([
  ['on the event loop', false],
  ['on a byte thread', true],
])('%s', (_place, isOnThread) => {
  beforeEach(() => void (hasThreads = isOnThread));

  describe.each([
    ['HTTP', false],
    ['HTTPS', true],
  ])('pipelining over %s', (_name, isTls) => {
    test('serves requests sequentially without blocking other connections', async () => {
      const pending = await startManualServer({ tls: isTls ? TLS : null });
      const client = connect(isTls);
      client.socket.write(formatGet('/a') + formatGet('/b') + formatGet('/c'));
      await waitUntil(() => pending.length === 1);
      const other = connect(isTls);
      other.socket.write(formatGet('/other'));
      await waitUntil(() => pending.length === 2);
      expect(pending.map(({ url }) => url)).toEqual(['/a', '/other']);
      pending[1]?.respond();
      await waitUntil(() => other.received().includes('/other;'));
      for (const next of ['/b', '/c']) {
        pending.at(next === '/b' ? 0 : -1)?.respond();
        await waitUntil(() => pending.at(-1)?.url === next);
      }
      pending.at(-1)?.respond();
      await waitUntil(() => client.received().includes('/c;'));
      expect(client.received().match(/\/.;/g)).toEqual(['/a;', '/b;', '/c;']);
    });

    test('sends all responses after the client half-closes', async () => {
      const pending = await startManualServer({ tls: isTls ? TLS : null });
      const client = connect(isTls);
      client.socket.end(formatGet('/a') + formatGet('/b'));
      await waitUntil(() => pending.length === 1);
      await new Promise((resolve) => setTimeout(resolve, 20));
      pending[0]?.respond();
      await waitUntil(() => pending.length === 2);
      pending[1]?.respond();
      await client.ended;
      expect(client.received().match(/\/.;/g)).toEqual(['/a;', '/b;']);
    });

    test('stops reading while requests are queued', async () => {
      const pending = await startManualServer({ tls: isTls ? TLS : null });
      const client = connect(isTls);
      const requests = 1_000_000;
      const bytes = Buffer.from(formatGet('/x').repeat(requests));
      client.socket.write(bytes);
      await waitUntil(() => pending.length === 1);
      await new Promise((resolve) => setTimeout(resolve, 200));
      // The unread requests are in the kernel buffers or still queued in the client.
      expect(client.socket.writableLength).toBeGreaterThan(0);
      expect(pending).toHaveLength(1);
    });
  });

  test('the error for malformed input follows the response to the preceding request', async () => {
    const pending = await startManualServer();
    const client = connect();
    client.socket.write('PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\nhi, more than was announced');
    await waitUntil(() => pending.length === 1);
    await new Promise((resolve) => setTimeout(resolve, 20));
    expect(client.received()).toBe('');
    pending[0]?.respond();
    await client.ended;
    expect(client.received()).toMatch(/^HTTP\/1\.1 200 OK[^]*\/a;HTTP\/1\.1 400 HPE_\w+\r\n\r\n$/);
  });

  test('a pipelined request with a malformed body is rejected in order', async () => {
    const pending = await startManualServer();
    const client = connect();
    client.socket.write(
      `${formatGet('/a')}PUT /b HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nno size\r\n`,
    );
    await waitUntil(() => pending.length === 1);
    pending[0]?.respond();
    await client.ended;
    expect(client.received()).toMatch(/^HTTP\/1\.1 200 OK[^]*\/a;[^]*HTTP\/1\.1 400 HPE_\w+\r\n\r\n$/);
    expect(pending).toHaveLength(1);
  });

  test('disconnects a client that exceeds the limit of pipelined requests', async () => {
    const pending = await startManualServer({ pipelinedRequestsMax: 2 });
    const [floodingClient, normalClient] = [connect(), connect()];
    normalClient.socket.write(formatGet('/normal'));
    await waitUntil(() => pending.length === 1);
    floodingClient.socket.write(formatGet('/a') + formatGet('/b') + formatGet('/c') + formatGet('/d'));
    await floodingClient.ended;
    expect(floodingClient.received()).toBe('');
    normalClient.socket.write(formatGet('/next'));
    pending[0]?.respond();
    await waitUntil(() => pending.at(-1)?.url === '/next');
  });

  test('the keep-alive timeout exceeds the longest proxy idle timeout (4000 s)', async () => {
    const pending = await startManualServer();
    const client = connect();
    client.socket.write(formatGet('/a'));
    await waitUntil(() => pending.length === 1);
    pending[0]?.respond();
    await waitUntil(() => client.received().includes('/a;'));
    expect(Number(/^keep-alive: timeout=(\d+)/im.exec(client.received())?.[1])).toBeGreaterThan(4000);
  });

  test('a draining server serves one more request and then closes the connection', async () => {
    const pending = await startManualServer();
    const client = connect();
    client.socket.write(formatGet('/a'));
    await waitUntil(() => pending.length === 1);
    pending[0]?.respond();
    await waitUntil(() => client.received().includes('/a;'));
    server.drain();
    client.socket.write(formatGet('/b'));
    await waitUntil(() => pending.length === 2);
    pending[1]?.respond();
    await client.ended;
    expect(client.received()).toContain('/b;');
  });

  describe.each([
    ['HTTP', false],
    ['HTTPS', true],
  ])('idle connections over %s', (_name, isTls) => {
    test('are evicted to admit active clients', async () => {
      const pending = await startManualServer({ tls: isTls ? TLS : null, connectionsMax: 20 });
      const idleSockets = Array.from({ length: 60 }, () =>
        net.connect({ port: server.port, host: '127.0.0.1' }).on('error', () => undefined),
      );
      await waitUntil(() => idleSockets.filter(({ closed }) => closed).length >= 40);
      for (let i = 0; i < 5; i++) {
        const client = connect(isTls);
        client.socket.write(formatGet('/active'));
        await waitUntil(() => pending.length === i + 1);
        pending[i]?.respond();
        await waitUntil(() => client.received().includes('/active;'));
      }
      for (const socket of idleSockets) socket.destroy();
    });
  });

  test("rejects a new connection when all of the client's allowed connections are busy", async () => {
    const pending = await startManualServer({ connectionsMax: 4 });
    const busy = Array.from({ length: 3 }, () => connect());
    for (const { socket } of busy) socket.write(formatGet('/busy'));
    await waitUntil(() => pending.length === 3);
    const rejectedClient = connect();
    rejectedClient.socket.write(formatGet('/more'));
    await rejectedClient.ended;
    expect(rejectedClient.received()).toBe('HTTP/1.1 400 ERR_TOO_MANY_CONNECTIONS\r\n\r\n');
    expect(pending).toHaveLength(3);
    pending[0]?.respond();
    await waitUntil(() => busy[0]?.received().includes('/busy;') === true);
    const next = connect();
    next.socket.write(formatGet('/next'));
    await waitUntil(() => pending.at(-1)?.url === '/next');
  });

  test('a bodyless request with "Expect: 100-continue" gets an empty body and keeps its connection', async () => {
    server = await start((req, res) => {
      void collectBody(req, res, 10).then(({ kind }) => res.end(`${kind}!`));
    });
    const { socket, received } = connect();
    socket.write('PUT / HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\n\r\n');
    await waitUntil(() => received().endsWith('!'));
    socket.destroy();
    expect(received()).toMatch(/100 Continue.*Connection: keep-alive.*body!$/s);
  });

  const formatHeaders = (count: number): string => Array.from({ length: count }, (_, i) => `h${i}: v\r\n`).join('');

  test.each([
    [256, /^HTTP\/1.1 200/],
    [257, /^HTTP\/1.1 431/],
    [900, /^HTTP\/1.1 (?:431|400 HPE_HEADER_OVERFLOW)/],
  ])('at most 256 headers are accepted: %d', async (count, response) => {
    server = await start((_req, res) => res.end());
    const client = connect();
    client.socket.write(formatGet('/a', formatHeaders(count - 1)));
    await waitUntil(() => client.received() !== '');
    expect(client.received()).toMatch(response);
  });

  test.each([false, true])('no pipelined request is served after "Connection: close" (TLS: %s)', async (isTls) => {
    const served: (string | undefined)[] = [];
    const app = (req: HttpRequest, res: HttpResponse): void => {
      served.push(req.url);
      setTimeout(() => res.writeHead(401, { connection: 'close' }).end(), 1);
    };
    server = await start(app, { tls: isTls ? TLS : null });
    const client = connect(isTls);
    client.socket.write(formatGet('/a') + formatGet('/b'));
    await client.ended;
    expect(served).toEqual(['/a']);
  });

  test('a pipelined request with large headers counts as several requests toward the pipelining limit', async () => {
    await startManualServer({ pipelinedRequestsMax: 4 });
    const client = connect();
    client.socket.write(formatGet('/a') + formatGet('/b', formatHeaders(200)) + formatGet('/c'));
    await client.ended;
    expect(client.received()).toBe('');
  });

  test('closes the oldest connection when too many rejected requests are still uploading their bodies', async () => {
    server = await start((_req, res) => res.end('denied;'), { discardedBodiesMax: 1 });
    const startUpload = async (): Promise<Client> => {
      const client = connect();
      client.socket.write('PUT /a HTTP/1.1\r\nHost: x\r\nContent-Length: 1\r\n\r\n');
      await waitUntil(() => client.received().includes('denied;'));
      return client;
    };
    const sendNextRequest = async (client: Client, responses: number): Promise<void> => {
      client.socket.write((responses === 2 ? 'x' : '') + formatGet('/b'));
      await waitUntil(() => client.received().match(/denied;/g)?.length === responses);
    };
    const completedClient = await startUpload();
    await sendNextRequest(completedClient, 2);
    const oldest = await startUpload();
    const newest = await startUpload();
    await oldest.ended;
    await sendNextRequest(newest, 2);
    await sendNextRequest(completedClient, 3);
  });

  test.each([
    [1024, /^HTTP\/1.1 200/],
    [1025, /^HTTP\/1.1 414/],
  ])('a query with %i parameters', async (count, expected) => {
    server = await start((_req, res) => void res.end());
    const client = connect();
    client.socket.end(`GET /?a${'&a'.repeat(count - 1)} HTTP/1.1\r\nHost: a\r\n\r\n`);
    await client.ended;
    expect(client.received()).toMatch(expected);
  });
});

// These look into the sockets, which only the event loop's own allow.
describe('the socket', () => {
  beforeEach(() => void (hasThreads = false));

  describe.each([
    ['HTTP', false],
    ['HTTPS', true],
  ])('over %s', (_name, isTls) => {
    test('accepts an upload that arrives while a large response is still being written', async () => {
      const size = 100_000;
      let connection: net.Socket | undefined;
      server = await start(
        (req, res) => {
          connection = req.socket as net.Socket;
          if (req.method === 'GET') return void res.end(Buffer.alloc(16 * 1024 * 1024));
          void collectBody(req, res, size).then((body) => res.end(`stored ${'bytes' in body ? body.bytes.length : 0}`));
        },
        { tls: isTls ? TLS : null },
      );
      const client = connect(isTls);
      client.socket.pause().write(formatGet('/large'));
      await waitUntil(() => connection?.writableNeedDrain === true);
      client.socket.write(
        `PUT / HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: ${size}\r\n\r\n${'a'.repeat(size)}`,
      );
      await waitUntil(() => connection?.isPaused() === true);
      client.socket.resume();
      await client.ended;
      expect(client.received().slice(-30)).toContain(`stored ${size}`);
    });

    test.each([
      ['in the read of two other requests', 2, 0],
      ['while a large response is being written', 1, 16 * 1024 * 1024],
    ])('does not read the body of an upload that was queued %s', async (_when, getCount, responseBytes) => {
      let connection: net.Socket | undefined;
      server = await start(
        (req, res) => {
          connection = req.socket as net.Socket;
          res.write(Buffer.alloc(responseBytes));
        },
        { tls: isTls ? TLS : null },
      );
      const { socket } = connect(isTls);
      const put = 'PUT / HTTP/1.1\r\nHost: x\r\nContent-Length: 999999999\r\n\r\n';
      socket.pause().write(formatGet('/').repeat(getCount) + (responseBytes === 0 ? put : ''));
      await waitUntil(() => connection !== undefined);
      if (responseBytes > 0) socket.write(put);
      await waitUntil(() => connection?.isPaused() === true);
      socket.write(Buffer.alloc(4 * 1024 * 1024));
      await new Promise((resolve) => setTimeout(resolve, 200));
      expect(connection?.bytesRead).toBeLessThan(1024 * 1024);
      socket.destroy();
    });
  });

  test.each([
    ['ordinary', 'Host: a\r\n', false],
    ['ordinary', 'Host: a\r\n', true],
    ['without Host', '', false],
    ['with an unknown Expect', 'Host: a\r\nExpect: x\r\n', false],
  ])(
    'parsing stops at the limit of pipelined requests: %s (%#)',
    async (_name, headers, isTls) => {
      await startManualServer({ pipelinedRequestsMax: 8, tls: isTls ? TLS : null });
      let parsed = 0;
      const count = (): void => void parsed++;
      subscribe('http.server.request.start', count);
      const { socket, ended } = connect(isTls);
      socket.write(`GET / HTTP/1.1\r\n${headers}\r\n`.repeat(300));
      await ended;
      unsubscribe('http.server.request.start', count);
      expect(parsed).toBeGreaterThan(8);
      expect(parsed).toBeLessThan(16);
    },
    5_000,
  );

  test.each([
    ['an unfinished body', 'Content-Length: 1000000\r\n\r\n', ''],
    ['a malformed body', 'Transfer-Encoding: chunked\r\n\r\n', 'not a chunk size\r\n'],
  ])('an invalid TLS record after %s closes the connection despite an unread response', async (_name, head, body) => {
    const served = Promise.withResolvers<net.Socket>();
    const app = (req: HttpRequest, res: HttpResponse): void => {
      res.write(Buffer.alloc(32 * 1024 * 1024));
      served.resolve(req.socket as net.Socket);
    };
    server = await start(app, { tls: TLS });
    const tcp = net.connect(server.port, '127.0.0.1').on('error', () => undefined);
    // Relay through a duplex pair, so that the test can write raw bytes to the TCP socket beneath TLS.
    const [tlsSide, tcpSide] = duplexPair();
    tcp.pipe(tcpSide).pipe(tcp);
    const client = tls.connect({ socket: tlsSide, rejectUnauthorized: false }).on('error', () => undefined);
    try {
      client.write(`GET / HTTP/1.1\r\nHost: a\r\n${head}`);
      const serverSocket = await served.promise;
      tcp.unpipe(tcpSide);
      if (body !== '') {
        client.write(body);
        await waitUntil(() => serverSocket.writableEnded);
      }
      tcp.write(Buffer.concat([Buffer.from([0x17, 0x03, 0x03, 0x00, 0x20]), Buffer.alloc(0x20)]));
      await new Promise((resolve) => serverSocket.on('close', resolve));
      expect(serverSocket.destroyed).toBe(true);
    } finally {
      client.destroy();
      tcp.destroy();
    }
  });
});
