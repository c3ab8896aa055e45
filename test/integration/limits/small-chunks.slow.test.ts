/** Node.js makes a callback for each chunk of a request body, so small chunks must not monopolize the event loop. */
import { once } from 'node:events';
import * as net from 'node:net';
import { Duplex } from 'node:stream';
import * as tls from 'node:tls';
import { afterEach, expect, test } from '@jest/globals';
import { HttpServer } from '../../../src/platform/runtime/http/http-server.ts';
import { MAX_CHUNKS_PER_TURN } from '../../../src/platform/runtime/http/small-chunks.ts';
import { HTTP_SERVER_OPTIONS } from '../../support/builders.ts';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../support/gateway-certificate.ts';

const TLS = { cert: Buffer.from(CERTIFICATE), key: Buffer.from(CERTIFICATE_KEY) };
const HEAD = 'PUT / HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n';

let server: HttpServer;
let requestCount = 0;
let mostChunksPerTurn = 0;
let completedLengths: number[] = [];

afterEach(() => server.close(0));

async function start(isTls = false): Promise<void> {
  [requestCount, mostChunksPerTurn, completedLengths] = [0, 0, []];
  let chunksInTurn = 0;
  server = await HttpServer.start(
    (req, res) => {
      requestCount++;
      let length = 0;
      req.on('data', (chunk: Buffer) => {
        if (chunksInTurn === 0) setImmediate(() => (chunksInTurn = 0));
        mostChunksPerTurn = Math.max(mostChunksPerTurn, ++chunksInTurn);
        length += chunk.length;
      });
      req.on('end', () => {
        completedLengths.push(length);
        res.end();
      });
    },
    {
      ...HTTP_SERVER_OPTIONS,
      connectionsMax: 100,
      formatErrorResponse: () => Buffer.alloc(0),
      tls: isTls ? TLS : null,
    },
  );
}

/** Starts the requests, and then sends all their bodies at once. */
async function upload(connectionCount: number, chunkCount: number, isTls = false): Promise<void> {
  const address = { port: server.port, host: '127.0.0.1' };
  const expectedCount = requestCount + connectionCount;
  const sockets = Array.from({ length: connectionCount }, () =>
    isTls ? tls.connect({ ...address, ca: [CERTIFICATE] }) : net.connect(address),
  );
  const closed = sockets.map((socket) => once(socket.resume(), 'close').catch(() => undefined));
  for (const socket of sockets) socket.write(HEAD);
  while (requestCount < expectedCount) await new Promise(setImmediate);
  for (const socket of sockets) socket.write(`${'1\r\na\r\n'.repeat(chunkCount)}0\r\n\r\n`);
  await Promise.all(closed);
}

test.each([false, true])('a body of one-byte chunks is throttled, and arrives completely (TLS: %s)', async (isTls) => {
  await start(isTls);
  await upload(1, 150_000, isTls);
  expect(completedLengths).toEqual([150_000]);
  expect(mostChunksPerTurn).toBeLessThan(MAX_CHUNKS_PER_TURN / 2);
});

// Depending on its version, the runtime merges the chunks, or some of the bodies are cut off.
test('many such bodies at once take a bounded turn, and none appears complete without all its data', async () => {
  await start();
  await upload(30, 5000);
  expect(mostChunksPerTurn).toBeLessThan(MAX_CHUNKS_PER_TURN * 1.1);
  expect(new Set(completedLengths)).toEqual(new Set([5000]));
});

test('later connections, which reuse the parsers of those that were cut off, get their bodies', async () => {
  await start();
  await upload(30, 5000);
  completedLengths = [];
  const put = async (): Promise<string> =>
    await (await fetch(`http://127.0.0.1:${server.port}`, { method: 'PUT', body: 'abc' })).text();
  await Promise.all(Array.from({ length: 30 }, put));
  expect(completedLengths).toEqual(Array(30).fill(3));
});

/** Starts the requests, and then sends all their bodies at once, in TLS records of one byte. */
async function uploadSmallRecords(connectionCount: number, length: number): Promise<void> {
  const clients = Array.from({ length: connectionCount }, () => {
    const tcp = net.connect(server.port, '127.0.0.1');
    const held: Buffer[] = [];
    let isHolding = false;
    const transport = new Duplex({
      read: () => undefined,
      write: (record: Buffer, _encoding, done) => {
        if (isHolding) held.push(record);
        else tcp.write(record);
        done();
      },
    });
    tcp.on('data', (data) => transport.push(data));
    const socket = tls.connect({ socket: transport, host: '127.0.0.1', ca: [CERTIFICATE] }).resume();
    socket.write(`PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: ${length}\r\nConnection: close\r\n\r\n`);
    const encrypt = async (): Promise<void> => {
      isHolding = true;
      for (let i = 0; i < length; i++) await new Promise((resolve) => socket.write('a', resolve));
    };
    return { tcp, held, encrypt, closed: once(tcp, 'close').catch(() => undefined) };
  });
  while (requestCount < connectionCount) await new Promise(setImmediate);
  await Promise.all(clients.map(({ encrypt }) => encrypt()));
  for (const { tcp, held } of clients) tcp.write(Buffer.concat(held));
  await Promise.all(clients.map(({ closed }) => closed));
}

test('a body of one-byte TLS records is throttled, and arrives completely', async () => {
  await start(true);
  await uploadSmallRecords(1, 20_000);
  expect(completedLengths).toEqual([20_000]);
  expect(mostChunksPerTurn).toBeLessThan(4000);
});

test('many such bodies at once are cut off, and later connections get their bodies', async () => {
  await start(true);
  await uploadSmallRecords(50, 2000);
  expect(completedLengths.length).toBeLessThan(50);
  expect(new Set(completedLengths)).toEqual(new Set([2000]));
  completedLengths = [];
  await upload(50, 3, true);
  expect(completedLengths).toEqual(Array(50).fill(3));
});
