import { EventEmitter, once } from 'node:events';
import { globSync, readFileSync } from 'node:fs';
import * as http from 'node:http';
import { createRequire } from 'node:module';
import type { AddressInfo, LookupFunction } from 'node:net';
import * as path from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterEach, beforeEach, describe, expect, test } from '@jest/globals';
import { getUploadAllowanceMs, type HttpClientRequest } from '../../../../../src/common/ports/http-client.ts';
import { signWithAccessKey } from '../../../../../src/common/s3-client/signing.ts';
import { NodeHttpClient } from '../../../../../src/platform/runtime/http/node-http-client.ts';
import { readProgramVersion } from '../../../../../src/platform/runtime/program/program-version.ts';

const MIB = 2 ** 20;
const IDLE_TIMEOUT_MS = 20_000;
/** Exceeds the error of undici's timers, plus the real time that a test takes on a busy machine. */
const MARGIN_MS = 8_000;

const undiciTimers = createRequire(import.meta.url)('undici/lib/util/timers.js') as { tick(ms: number): void };

let server: http.Server;
let client: NodeHttpClient;
let head: Omit<HttpClientRequest, 'body'>;

beforeEach(async () => {
  server = http.createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  client = new NodeHttpClient({ bytesMax: 100 });
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  head = { method: 'PUT', url, headers: {}, idleTimeoutMs: IDLE_TIMEOUT_MS };
});

afterEach(() => {
  server.closeAllConnections();
  server.close();
});

/** Advances the clock of undici's timeouts. */
async function advance(ms: number): Promise<void> {
  await sleep(10);
  // A timer that was just set starts at the next tick.
  undiciTimers.tick(1);
  undiciTimers.tick(ms);
  await sleep(10);
}

async function accept(): Promise<[http.IncomingMessage, http.ServerResponse]> {
  return (await once(server, 'request')) as [http.IncomingMessage, http.ServerResponse];
}

function sendBuffered(size: number): Promise<unknown> {
  return client.send({ ...head, body: Buffer.alloc(size) }).catch((error: unknown) => error);
}

function sendStreamed(size: number): Promise<unknown> {
  const chunks = [Buffer.alloc(size)];
  const source = { next: () => Promise.resolve(chunks.pop() ?? null) };
  return client.upload({ ...head, source, size }).catch((error: unknown) => error);
}

test.each([
  [0, 0],
  [8191, 0],
  [MIB, 128_000],
  [8 * MIB, 600_000],
  [null, 600_000],
])('a body of %s bytes has an allowance of %d ms', (size, allowanceMs) => {
  expect(getUploadAllowanceMs(size)).toBe(allowanceMs);
});

describe.each([
  ['buffered', sendBuffered],
  ['streamed', sendStreamed],
])('a %s upload', (_name, send) => {
  test('has no total timeout', async () => {
    const size = 128 * MIB;
    const result = send(size);
    const [req, res] = await accept();
    let received = 0;
    for await (const chunk of req as AsyncIterable<Buffer>) {
      // More than the kernel can buffer passes between two pauses.
      received += chunk.length;
      if (received % (48 * MIB) < chunk.length) await advance(500_000);
    }
    res.end();
    expect(await result).toMatchObject({ status: 200 });
    expect([received, req.headers['content-length']]).toEqual([size, String(size)]);
  });

  test.each([
    ['after reading a small body', 100, 0],
    ['after reading the body', MIB, 128_000],
    ['before reading the body', 64 * MIB, 600_000],
  ])('times out after its allowance if the server hangs %s', async (_when, size, allowanceMs) => {
    const result = send(size);
    const [req] = await accept();
    if (size <= MIB) await once(req.resume(), 'end');
    await advance(IDLE_TIMEOUT_MS + allowanceMs - MARGIN_MS);
    expect(await Promise.race([result, sleep(0, 'pending')])).toBe('pending');
    // The socket may have accepted a last write after the clock advanced.
    if (size > MIB) await advance(allowanceMs + IDLE_TIMEOUT_MS);
    await advance(2 * MARGIN_MS);
    expect(await Promise.race([result, sleep(1000, 'pending')])).toMatchObject({ mayHaveArrived: true });
  });

  test('ends at an early response', async () => {
    server.on('request', (_req, res: http.ServerResponse) => res.writeHead(403).end());
    expect(await send(64 * MIB)).toMatchObject({ status: 403 });
  });
});

describe('connecting', () => {
  const sendToName = (body: Buffer | null = null): Promise<unknown> =>
    client.send({ ...head, url: head.url.replace('127.0.0.1', 'localhost'), body }).catch((error: unknown) => error);

  test('may take longer during an upload, but not for the first connection', async () => {
    const lookups = new EventEmitter();
    client = new NodeHttpClient({ bytesMax: 100, connect: { lookup: () => void lookups.emit('hang') } });
    const failToConnect = async (body: Buffer | null): Promise<string> => {
      const result = sendToName(body);
      await once(lookups, 'hang');
      await advance(70_000);
      expect(await result).toMatchObject({ mayHaveArrived: false });
      return String(await result);
    };
    expect(await failToConnect(Buffer.alloc(MIB))).toContain('timeout: 10000ms');
    const upload = sendBuffered(MIB);
    const [req, res] = await accept();
    await once(req.resume(), 'end');
    expect(await failToConnect(null)).toContain('timeout: 60000ms');
    res.end();
    expect(await upload).toMatchObject({ status: 200 });
    expect(await failToConnect(null)).toContain('timeout: 10000ms');
  });

  test('waits for the first address if the short attempts at all addresses timed out', async () => {
    const timeout = Object.assign(new Error('timed out'), { code: 'ETIMEDOUT' });
    const lookup: LookupFunction = (_host, { all }, callback) =>
      void setImmediate(() => callback(all === true ? timeout : null, '127.0.0.1', 4));
    client = new NodeHttpClient({ bytesMax: 100, connect: { lookup } });
    server.on('request', (_req, res: http.ServerResponse) => res.end());
    expect(await sendToName()).toMatchObject({ status: 200 });
  });
});

describe('User-Agent', () => {
  const echo = async (headers: HttpClientRequest['headers']): Promise<string> => {
    server.on('request', (req: http.IncomingMessage, res: http.ServerResponse) => res.end(req.headers['user-agent']));
    return (await client.send({ ...head, headers, body: null })).body.toString();
  };

  test('names the version, and is not signed', async () => {
    const { headers } = signWithAccessKey({ ...head, body: null }, { id: 'a', secret: 'b' }, 'us-east-1', 0);
    expect(await echo(headers)).toBe(`dht/${readProgramVersion()}`);
    expect(headers['authorization']).not.toContain('user-agent');
  });

  test("is not added if the caller's headers have one", async () => {
    expect(await echo({ 'user-agent': 'other' })).toBe('other');
  });

  test('is set by every file that can send HTTP requests', () => {
    const root = path.resolve(import.meta.dirname, '../../../../../src');
    const sender = /'(undici|openid-client|node:http2)'|KubeConfig\(|createRemoteJWKSet|[hH]ttps?\.(request|get)\(/;
    const omitting = globSync('platform/**/*.ts', { cwd: root }).filter((file) => {
      const text = readFileSync(path.join(root, file), 'utf8');
      return (sender.test(text) || /(?<![.\w])fetch\(/.test(text)) && !/'user-agent'/i.test(text);
    });
    // A proxy must pass on what its client sent, which policies can test.
    expect(omitting).toEqual(['platform/runtime/http/loopback-proxy.ts']);
  });
});

test.each([0, 60_000])('keepAliveMs closes an idle connection that the server keeps for %i ms', async (serverMs) => {
  server.keepAliveTimeout = serverMs;
  client = new NodeHttpClient({ bytesMax: 100, keepAliveMs: 10 });
  const response = sendBuffered(1);
  const [{ socket }, res] = await accept();
  const closed = once(socket, 'close', { signal: AbortSignal.timeout(3_000) });
  res.end();
  expect(await response).toMatchObject({ status: 200 });
  await closed;
});
