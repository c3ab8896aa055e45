/** Requests whose connection a byte thread owns: their bodies, their bounds, and the limits that span both sides. */
import { once } from 'node:events';
import * as net from 'node:net';
import { buffer, text } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import * as tls from 'node:tls';
import { afterEach, describe, expect, test } from '@jest/globals';
import { collectBody } from '../../../src/api/http/bodies/body-collector.ts';
import { RequestBody } from '../../../src/api/http/bodies/request-body.ts';
import { ResponseBody } from '../../../src/api/http/bodies/response-body.ts';
import { allowMove, freeBody } from '../../../src/common/domain/bodies/body-memory.ts';
import type { Sealing, SealPlan } from '../../../src/common/domain/bodies/seal-plan.ts';
import { CHUNK_BYTES } from '../../../src/common/domain/limits.ts';
import { countTransferredBytes } from '../../../src/common/pacing/socket-progress.ts';
import type { HttpRequest, HttpResponse } from '../../../src/common/ports/http-exchange.ts';
import { HttpServer, type HttpServerOptions } from '../../../src/platform/runtime/http/http-server.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { HTTP_SERVER_OPTIONS } from '../../support/builders.ts';
import {
  countThreadChunks,
  createTestThreads,
  expectNoThreadChunks,
  TEST_WORKER_URL,
  useByteThreads,
} from '../../support/byte-threads.ts';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../support/gateway-certificate.ts';
import { fc } from '../../support/property-testing.ts';
import {
  arbitraryUpload,
  computeExpectedOutcome,
  createUpload,
  finishSealing,
  generateData,
  SIGNING,
  type Upload,
} from '../../support/sealed-uploads.ts';

interface Exchange {
  readonly client: net.Socket;
  readonly req: HttpRequest;
  readonly res: HttpResponse;
}

const MIB = 2 ** 20;
const BODY = generateData(4 * MIB + 12_345);
const UPLOAD = createUpload(BODY);
const TLS = { cert: Buffer.from(CERTIFICATE), key: Buffer.from(CERTIFICATE_KEY) };
const FAST_WATCHDOG = { intervalMs: 50, sentBytesMin: 1, stalledChecksMax: 3 };
const clock = new NodeClock();
const threads = useByteThreads();

let server: HttpServer;
let isTls: boolean;
/** By URL. */
const awaited = new Map<string, (exchange: Omit<Exchange, 'client'>) => void>();
const clients: net.Socket[] = [];

afterEach(async () => {
  for (const client of clients.splice(0)) client.destroy();
  await server.close(0);
  await expectNoThreadChunks(threads);
});

async function start(options: Partial<HttpServerOptions> = {}): Promise<void> {
  isTls = Boolean(options.tls);
  server = await HttpServer.start((req, res) => awaited.get(req.url ?? '')?.({ req, res }), {
    ...HTTP_SERVER_OPTIONS,
    formatErrorResponse: () => Buffer.alloc(0),
    threads,
    ...options,
  });
}

/** Sends the head of a request on a new connection, and waits until it is served. */
async function request(length: number, headers = 'Connection: close\r\n'): Promise<Exchange> {
  const address = { host: '127.0.0.1', port: server.port };
  const client = isTls ? tls.connect({ ...address, ca: [CERTIFICATE] }) : net.connect(address);
  const url = `/${clients.push(client.on('error', () => undefined))}`;
  const served = new Promise<Omit<Exchange, 'client'>>((resolve) => awaited.set(url, resolve));
  client.write(`PUT ${url} HTTP/1.1\r\nHost: a\r\nContent-Length: ${length}\r\n${headers}\r\n`);
  return { client, ...(await served) };
}

function startSealing({ req, res }: Exchange, plan: SealPlan = UPLOAD.plan): Sealing {
  const body = new RequestBody(req, res, { maxBytes: Infinity, onBytes: () => undefined });
  const sealing = body.toSource(plan.size, { clock, waitToParse: () => Promise.resolve() }).seal?.(plan);
  if (!sealing) throw new Error('Expected the thread to seal the body.');
  return sealing;
}

/** With "Expect", even a small body stays on the thread. */
async function expectToSeal(upload: Upload): Promise<void> {
  const exchange = await request(Math.max(upload.input.length, 1), 'Expect: 100-continue\r\n');
  exchange.client.write(upload.input);
  expect(await finishSealing(startSealing(exchange, upload.plan), upload.plan)).toEqual(computeExpectedOutcome(upload));
}

/** Waits until the client's writes make no more progress, and returns what the server has read. */
async function measureReadAhead({ req }: Exchange): Promise<number> {
  for (let bytes = -1; bytes !== req.socket.bytesRead; await sleep(300)) bytes = req.socket.bytesRead;
  return req.socket.bytesRead;
}

const closed = (res: HttpResponse): Promise<void> => new Promise((resolve) => res.once('close', resolve));

describe('a sealed body', () => {
  test.each([null, TLS])('matches the reference, beside other and disconnecting uploads (%#)', async (identity) => {
    await start({ tls: identity });
    const upload = arbitraryUpload(CHUNK_BYTES, 5).filter(({ input }) => input.length > 0);
    await fc.assert(
      fc.property(fc.array(upload, { minLength: 3, maxLength: 4 }), async (uploads) => {
        const aborted = await request(BODY.length);
        aborted.client.write(BODY.subarray(0, MIB), () => aborted.client.destroy());
        const sealing = startSealing(aborted);
        const failure = expect(finishSealing(sealing, UPLOAD.plan)).rejects.toThrow(/aborted/);
        await Promise.all([...uploads.map(expectToSeal), failure]);
      }),
      { numRuns: 2 },
    );
  });

  test('is read no further than a window while its stripes wait', async () => {
    await start();
    const exchange = await request(BODY.length);
    exchange.client.write(BODY);
    const sealing = startSealing(exchange);
    (await sealing.advance()).stripes.flat().forEach(freeBody);
    expect(await measureReadAhead(exchange)).toBeLessThan(1.5 * MIB);
    expect(exchange.req.isPaused()).toBe(true);
    sealing.abort();
  });

  test('frees the stripes that wait when it is aborted', async () => {
    await start();
    const exchange = await request(BODY.length);
    const sealing = startSealing(exchange);
    exchange.client.write(BODY.subarray(0, CHUNK_BYTES));
    (await sealing.advance()).stripes.flat().forEach(freeBody);
    exchange.client.write(BODY.subarray(CHUNK_BYTES));
    while (exchange.req.socket.bytesRead < MIB) await sleep(5);
    await measureReadAhead(exchange);
    const before = countThreadChunks(threads);
    sealing.abort();
    // At once, because the garbage collector would free them too.
    expect(countThreadChunks(threads)).toBeLessThan(before);
  });

  test('does not need the pool, which unfreed cells have exhausted', async () => {
    await start();
    const links = (await request(0)) && threads.running[0]?.root.links;
    const cells = links?.copy([Buffer.alloc(200 * CHUNK_BYTES)]) ?? [];
    expect(cells.at(-1)?.buffer).toBeInstanceOf(ArrayBuffer);
    await expectToSeal(createUpload(BODY, { dataShards: 2, parityIndexes: [2] }));
    cells.forEach(freeBody);
  });

  test('is not starved by uploads in one-byte chunks', async () => {
    await start();
    const plan = { ...UPLOAD.plan, awsChunked: { signing: null }, size: 2 ** 40 };
    const others = await Promise.all([1, 2, 3].map(() => request(2 ** 40)));
    const failures = others.map((exchange) => {
      exchange.client.write('1\r\nx\r\n'.repeat(4 * MIB));
      return expect(finishSealing(startSealing(exchange, plan), plan)).rejects.toThrow(/aborted/);
    });
    await expectToSeal(UPLOAD);
    for (const { req } of others) req.socket.destroy();
    await Promise.all(failures);
  });

  test('reports a wrong signature, after which the response still arrives', async () => {
    await start();
    const { plan, input } = createUpload(BODY.subarray(0, MIB), { awsChunked: { signing: SIGNING } });
    const exchange = await request(input.length);
    exchange.client.write(input.fill(0, 1000, 1010));
    await expect(startSealing(exchange, plan).advance()).rejects.toMatchObject({ code: 'SignatureDoesNotMatch' });
    exchange.res.writeHead(403).end();
    expect(String(await once(exchange.client, 'data'))).toMatch(/^HTTP\/1.1 403/);
  });

  test('fails once its socket is destroyed, although the thread has sent all of it', async () => {
    await start();
    const upload = createUpload(BODY.subarray(0, 2 * CHUNK_BYTES));
    const exchange = await request(upload.input.length);
    const sealing = startSealing(exchange, upload.plan);
    exchange.client.write(upload.input.subarray(0, CHUNK_BYTES));
    (await sealing.advance()).stripes.flat().forEach(freeBody);
    const rest = finishSealing(sealing, upload.plan);
    await new Promise((resolve) => exchange.client.write(upload.input.subarray(CHUNK_BYTES), resolve));
    // The thread finishes meanwhile, but the event loop does not see its reports yet.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 100);
    exchange.req.socket.destroy();
    await expect(rest).rejects.toThrow(/aborted/);
  });

  test('times out if the client stalls, but not while the event loop holds it back', async () => {
    await start({ progress: FAST_WATCHDOG });
    const exchange = await request(BODY.length + 1);
    exchange.client.write(BODY);
    const sealing = startSealing(exchange, { ...UPLOAD.plan, size: BODY.length + 1 });
    (await sealing.advance()).stripes.flat().forEach(freeBody);
    await sleep(500);
    expect(exchange.res.shouldKeepAlive).toBe(true);
    await expect(finishSealing(sealing, UPLOAD.plan)).rejects.toMatchObject({ code: 'DHT_ERR_REQUEST_TIMEOUT' });
    expect(exchange.res.shouldKeepAlive).toBe(false);
  });
});

describe('an unsealed body', () => {
  test.each([1, 65_536, 65_537, BODY.length])('of %d bytes arrives intact', async (length) => {
    await start();
    const { client, req, res } = await request(length);
    client.write(BODY.subarray(0, length));
    const body = await collectBody(req, res, length);
    expect('bytes' in body && body.bytes.equals(BODY.subarray(0, length))).toBe(true);
  });

  test('is read no further than a window while the reader pauses', async () => {
    await start();
    const exchange = await request(BODY.length);
    exchange.client.write(BODY);
    exchange.req.on('data', () => exchange.req.pause());
    expect(await measureReadAhead(exchange)).toBeLessThan(MIB);
  });

  test('is discarded after the response, up to a limit', async () => {
    await start();
    const { client, req, res } = await request(2 ** 40, '');
    req.resume();
    await sleep(20);
    res.end();
    client.resume().write(Buffer.alloc(16 * MIB));
    await new Promise((resolve) => client.once('close', resolve));
    expect(req.destroyed).toBe(true);
  });
});

describe.each([null, TLS])('a download (%#)', (identity) => {
  /** Sends BODY again and again. Every other chunk may be moved, and the others are overwritten when freed. */
  function download(
    { res }: Exchange,
    count: number,
  ): { readonly sent: Promise<boolean>; readonly read: () => number } {
    let [offset, chunkCount] = [0, 0];
    const next = (): Promise<Buffer | null> => {
      const chunk =
        offset < count * BODY.length ? Buffer.from(BODY.subarray(offset % BODY.length).subarray(0, MIB)) : null;
      offset += chunk?.length ?? 0;
      return Promise.resolve(chunk && (chunkCount++ % 2 === 0 ? allowMove(chunk) : chunk));
    };
    const body = new ResponseBody(
      res,
      { next, free: (chunk) => chunk.length > 0 && chunk.fill(0), cancel: () => undefined },
      clock,
    );
    res.writeHead(200, ['content-length', String(count * BODY.length)]);
    return { sent: next().then((first) => body.send(first, count * BODY.length, () => undefined)), read: () => offset };
  }

  test('arrives intact', async () => {
    await start({ tls: identity });
    const exchange = await request(0);
    const [response, isSent] = await Promise.all([buffer(exchange.client), download(exchange, 3).sent]);
    expect([isSent, response.subarray(-3 * BODY.length).equals(Buffer.concat([BODY, BODY, BODY]))]).toEqual([
      true,
      true,
    ]);
  });

  test('holds little while its client stalls, reports its progress, and then times out', async () => {
    await start({ tls: identity, progress: { ...FAST_WATCHDOG, stalledChecksMax: 10 } });
    const exchange = await request(0);
    exchange.client.pause();
    const { sent, read } = download(exchange, 1000);
    while (countTransferredBytes(exchange.req.socket) === 0) await sleep(20);
    expect(countThreadChunks(threads)).toBeLessThanOrEqual(8);
    expect(await sent).toBe(false);
    expect(read()).toBeLessThan(32 * MIB);
  });
});

test('an invalid header throws on the event loop, which can still respond', async () => {
  await start();
  const { client, res } = await request(0);
  expect(() => res.writeHead(200, ['a', 'b\r\nc: d'])).toThrow(/Invalid character/);
  res.writeHead(500).end();
  expect(await text(client)).toMatch(/^HTTP\/1.1 500/);
});

test('a connection whose complete response is unread can be evicted', async () => {
  await start({ connectionsMax: 2 });
  const { client, res } = await request(0);
  client.pause();
  const eviction = closed(res);
  res.writeHead(200).end(Buffer.alloc(32 * MIB));
  while (!res.closed) {
    clients.push(net.connect(server.port, '127.0.0.1').on('error', () => undefined));
    await Promise.race([eviction, sleep(50)]);
  }
  expect(res.req.socket.destroyed).toBe(true);
});

test('a flood of connections that outpaces the thread locks out no other client', async () => {
  const source = `await new Promise((done) => setTimeout(done, 1000)); await import('${TEST_WORKER_URL.href}');`;
  const slowThreads = createTestThreads({ workerUrl: new URL(`data:text/javascript,${encodeURIComponent(source)}`) });
  await start({ connectionsMax: 20, threads: slowThreads });
  const flood = Array.from({ length: 300 }, () =>
    net.connect({ host: '127.0.0.1', port: server.port, localAddress: '127.0.0.2' }).on('error', () => undefined),
  );
  clients.push(...flood);
  await Promise.all(flood.map((socket) => once(socket, 'connect')));
  // The queue drains once the thread has started, so only its peak shows the limit.
  const queued: number[] = [];
  const sample = (): number => queued.push(slowThreads.running[0]?.userCounts.client ?? 0);
  const sampler = setInterval(sample, 5);
  const { client, res } = await request(0);
  clearInterval(sampler);
  sample();
  expect(Math.max(...queued)).toBeLessThanOrEqual(128);
  res.end();
  expect(await text(client)).toMatch(/^HTTP\/1.1 200/);
  await server.close(0);
  await slowThreads.stop();
}, 10_000);

test('the event loop learns of the certificate, a half-close and a disconnect', async () => {
  await start({ tls: TLS });
  const { client, req, res } = await request(0);
  expect([req.socket.encrypted, req.socket.getX509Certificate?.()?.checkHost('localhost')]).toEqual([
    true,
    'localhost',
  ]);
  client.end();
  await new Promise<void>((resolve) => req.socket.once('end', resolve));
  client.destroy();
  const timer = setInterval(() => res.write('x'), 5);
  await closed(res);
  clearInterval(timer);
});
