import { createHash } from 'node:crypto';
import * as net from 'node:net';
import { describe, expect, test } from '@jest/globals';
import { MAX_INLINE_BODY_BYTES } from '../../../src/common/domain/limits.ts';
import type { BodySource } from '../../../src/common/domain/registers/object-operation.ts';
import { readProblem } from '../http-fixture.ts';
import { fixture, restartFixture, useHttpFixture } from '../per-test-fixture.ts';

useHttpFixture();

/** Streaming uploads through /v1: bodies too large to store inline in the log, and slow or misbehaving clients. */
const MIB = 1024 * 1024;
const LARGE_BODY = Buffer.alloc(3 * MIB + 5, 'large body ');

const put = (name: string, body: Buffer, headers: Record<string, string> = {}): Promise<Response> =>
  fixture.fetchObject(name, { method: 'PUT', body, headers });
const putChunked = (name: string, body: Buffer, headers: Record<string, string> = {}): Promise<Response> =>
  fixture.fetchObject(name, {
    method: 'PUT',
    body: new Blob([new Uint8Array(body)]).stream(),
    duplex: 'half',
    headers,
  } as RequestInit);
const getStoredBody = (name: string): Buffer | undefined => fixture.node.storedObjects.get(name)?.body;
const waitUntil = async (condition: () => boolean): Promise<void> => {
  while (!condition()) await new Promise((resolve) => setImmediate(resolve));
};

describe('large upload', () => {
  test('streams a body with Content-Length and passes on its size, headers and precondition', async () => {
    const response = await put('x', LARGE_BODY, {
      'content-type': 'text/plain',
      'x-dht-meta-color': 'blue',
      'if-none-match': '*',
      'idempotency-key': 'k',
    });
    expect(response.status).toBe(201);
    expect(await response.json()).toMatchObject({
      size: LARGE_BODY.length,
      sha256: createHash('sha256').update(LARGE_BODY).digest('hex'),
    });
    expect(fixture.node.streams[0]?.size).toBe(LARGE_BODY.length);
    expect(fixture.node.storedObjects.get('x')?.record).toMatchObject({
      contentType: 'text/plain',
      meta: [['color', 'blue']],
    });
    expect(fixture.node.updates[0]?.opId).toMatch(/^[0-9a-f]{32}$/);
    expect(getStoredBody('x')?.equals(LARGE_BODY)).toBe(true);
    expect((await put('x', LARGE_BODY, { 'if-none-match': '*' })).status).toBe(412);
    expect((await put('x', LARGE_BODY)).status).toBe(200);
  });

  test('streams a chunked body regardless of its size', async () => {
    for (const length of [1, MAX_INLINE_BODY_BYTES, MAX_INLINE_BODY_BYTES + 1, LARGE_BODY.length]) {
      expect((await putChunked(`${length}`, LARGE_BODY.subarray(0, length))).status).toBe(201);
      expect(fixture.node.streams.at(-1)?.size).toBeNull();
      expect(getStoredBody(`${length}`)?.equals(LARGE_BODY.subarray(0, length))).toBe(true);
    }
  });

  test('buffers a body up to the inline limit and streams a larger body', async () => {
    await put('at', LARGE_BODY.subarray(0, MAX_INLINE_BODY_BYTES));
    expect(fixture.node.streams).toHaveLength(0);
    await put('above', LARGE_BODY.subarray(0, MAX_INLINE_BODY_BYTES + 1));
    expect(fixture.node.streams).toHaveLength(1);
  });

  test('stores the body only if it matches the declared digests', async () => {
    const digestHeaders = {
      'content-md5': createHash('md5').update(LARGE_BODY).digest('base64'),
      'content-digest': `sha-256=:${createHash('sha256').update(LARGE_BODY).digest('base64')}:`,
      'repr-digest': `sha-512=:${createHash('sha512').update(LARGE_BODY).digest('base64')}:`,
    };
    expect((await put('good', LARGE_BODY, digestHeaders)).status).toBe(201);
    for (const header of Object.keys(digestHeaders)) {
      for (const send of [put, putChunked]) {
        const corruptBody = Buffer.from(LARGE_BODY);
        corruptBody[LARGE_BODY.length - 1] = 0;
        expect(
          await readProblem(
            await send('bad', corruptBody, { [header]: digestHeaders[header as keyof typeof digestHeaders] }),
          ),
        ).toMatchObject({
          status: 422,
          code: 'DHT_ERR_DIGEST_MISMATCH',
          outcome: 'not-applied',
        });
      }
    }
    expect(getStoredBody('bad')).toBeUndefined();
  });

  test('rejects the body as soon as its declared or received size exceeds the maximum', async () => {
    await restartFixture({ objectBytesMax: MIB });
    const declaredSizeResponse = await fixture.sendRaw(
      `PUT /v1/objects/x HTTP/1.1\r\nHost: x\r\nContent-Length: ${MIB + 1}\r\n\r\n`,
      {
        end: true,
      },
    );
    expect(declaredSizeResponse).toMatch(/^HTTP\/1\.1 413 /);
    expect(declaredSizeResponse).toContain('"outcome":"not-applied"');
    expect(fixture.node.streams).toHaveLength(0);
    expect(await readProblem(await putChunked('x', LARGE_BODY.subarray(0, MIB + 1)))).toMatchObject({
      status: 413,
      outcome: 'not-applied',
    });
    expect((await putChunked('y', LARGE_BODY.subarray(0, MIB))).status).toBe(201);
    expect(getStoredBody('x')).toBeUndefined();
    const overflowResponse = await fixture.sendRaw(
      'PUT /v1/objects/x HTTP/1.1\r\nHost: x\r\nContent-Length: 99999999999999999999\r\n\r\n',
    );
    expect(overflowResponse).toMatch(/^HTTP\/1\.1 4(13|00) /);
  });

  test('sends 100 Continue only when the node starts reading the body', async () => {
    const requestHeaders =
      'PUT /v1/objects/x HTTP/1.1\r\nHost: x\r\nConnection: close\r\nExpect: 100-continue\r\nContent-Length: ' +
      `${LARGE_BODY.length}\r\n\r\n`;
    expect(await fixture.sendRaw(Buffer.concat([Buffer.from(requestHeaders), LARGE_BODY]))).toMatch(
      /^HTTP\/1\.1 100 Continue\r\n\r\nHTTP\/1\.1 201 /,
    );
    fixture.node.objects.stage = () =>
      Promise.resolve({ kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM', detail: 'alone' });
    const rejection = await fixture.sendRaw(requestHeaders.replace('Connection: close\r\n', ''));
    expect(rejection).toMatch(/^HTTP\/1\.1 503 /);
    expect(rejection.toLowerCase()).toContain('connection: close');
  });

  test('sends a response and keeps the connection usable after rejecting an upload midway', async () => {
    fixture.node.objects.stage = async (_name, source) => {
      await (source as BodySource).next();
      return { kind: 'not-applied', code: 'DHT_ERR_DISK_FULL', detail: 'full' };
    };
    const get = 'GET /v1/objects/none HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n';
    const response = await fixture.sendRaw(
      Buffer.concat([
        Buffer.from(`PUT /v1/objects/x HTTP/1.1\r\nHost: x\r\nContent-Length: ${LARGE_BODY.length}\r\n\r\n`),
        LARGE_BODY,
        Buffer.from(get),
      ]),
    );
    expect(response).toMatch(/^HTTP\/1\.1 507 [^]*HTTP\/1\.1 404 /);
  });
});

describe('slow or misbehaving clients', () => {
  test.each([
    ['aborts the upload', `Content-Length: ${LARGE_BODY.length}\r\n\r\n${'x'.repeat(MIB)}`],
    ['sends fewer bytes than Content-Length', `Content-Length: ${MIB + 1}\r\n\r\n${'x'.repeat(MIB)}`],
    ['aborts between chunks', `Transfer-Encoding: chunked\r\n\r\n40000\r\n${'x'.repeat(0x40000)}\r\n`],
    ['aborts within a chunk', `Transfer-Encoding: chunked\r\n\r\n40001\r\n${'x'.repeat(0x40000)}`],
    ['sends an invalid chunk size', `Transfer-Encoding: chunked\r\n\r\n40000\r\n${'x'.repeat(0x40000)}\r\nzz\r\n`],
  ])('the previous version stays intact if the client %s', async (_label, requestTail) => {
    await put('x', Buffer.from('old'));
    await fixture.sendRaw(`PUT /v1/objects/x HTTP/1.1\r\nHost: x\r\n${requestTail}`, { end: true });
    await waitUntil(() => fixture.node.streams.length === 1);
    expect(getStoredBody('x')?.toString()).toBe('old');
    expect((await put('y', LARGE_BODY)).status).toBe(201);
    expect(fixture.logLines).toEqual([]);
  });

  test('reading the request body fails after the client disconnects midway', async () => {
    const socket = net.connect(fixture.port, '127.0.0.1');
    socket.on('error', () => undefined);
    socket.write(
      `PUT /v1/objects/x HTTP/1.1\r\nHost: x\r\nContent-Length: ${LARGE_BODY.length}\r\n\r\n${'x'.repeat(200_000)}`,
    );
    await waitUntil(() => fixture.node.streams.length === 1);
    socket.resetAndDestroy();
    while (
      !(await (await fixture.fetchAdmin('/metrics')).text()).includes(
        'dht_gateway_aborted_transfers_total{transfer="upload"} 1',
      )
    );
    await expect(fixture.node.streams[0]?.next()).rejects.toThrow('aborted');
    expect(fixture.node.updates).toEqual([]);
  });

  test('backpressure applies if the client sends faster than the cluster writes', async () => {
    let unblockReads: () => void = () => undefined;
    const readsUnblocked = new Promise<void>((resolve) => (unblockReads = resolve));
    let reads = 0;
    fixture.node.beforeRead = () => (reads++ === 0 ? Promise.resolve() : readsUnblocked);
    const size = 64 * MIB;
    const socket = net.connect(fixture.port, '127.0.0.1');
    socket.write(`PUT /v1/objects/x HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: ${size}\r\n\r\n`);
    const block = Buffer.alloc(MIB);
    for (let sent = 0; sent < size; sent += MIB) socket.write(block);
    let before = -1;
    const getFlushedBytes = (): number => socket.bytesWritten - socket.writableLength;
    while (before !== getFlushedBytes() || getFlushedBytes() === 0) {
      before = getFlushedBytes();
      await new Promise((resolve) => setTimeout(resolve, 50));
    }
    expect(socket.bytesWritten - socket.writableLength).toBeLessThan(24 * MIB);
    fixture.node.discardsBodies = true;
    unblockReads();
    const response = await new Promise<string>((resolve) =>
      socket.once('data', (chunk: Buffer) => resolve(chunk.toString())),
    );
    expect(response).toMatch(/^HTTP\/1\.1 201 /);
    socket.destroy();
  });

  test.each([
    [
      'stalls in a large body',
      `PUT /v1/objects/x HTTP/1.1\r\nHost: x\r\nContent-Length: ${LARGE_BODY.length}\r\n\r\nabc`,
    ],
    ['stalls in a small body', 'PUT /v1/objects/x HTTP/1.1\r\nHost: x\r\nContent-Length: 10\r\n\r\nabc'],
    [
      'stalls in a form',
      'POST /v1/objects HTTP/1.1\r\nHost: x\r\nContent-Type: multipart/form-data; ' +
        'boundary=b\r\nTransfer-Encoding: chunked\r\n\r\n3\r\n--b\r\n',
    ],
  ])('a client that %s gets 408', async (_label, bytes) => {
    await restartFixture({ progress: { intervalMs: 20, sentBytesMin: 1, stalledChecksMax: 3 } });
    expect(await fixture.sendRaw(bytes)).toMatch(/^HTTP\/1.1 408 [^]*DHT_ERR_REQUEST_TIMEOUT/);
    expect(fixture.node.updates).toEqual([]);
    expect((await put('y', LARGE_BODY)).status).toBe(201);
  });

  test('a client that does not read the response is disconnected', async () => {
    await restartFixture({ progress: { intervalMs: 20, sentBytesMin: 1, stalledChecksMax: 3 } });
    await put('x', LARGE_BODY);
    let isCanceled = false;
    fixture.node.stubDownload('x', 1e9, () => ({
      next: () => Promise.resolve(LARGE_BODY),
      cancel: () => (isCanceled = true),
    }));
    const socket = net.connect(fixture.port, '127.0.0.1');
    socket.on('error', () => undefined);
    socket.pause();
    socket.write('GET /v1/objects/x HTTP/1.1\r\nHost: x\r\n\r\n');
    await waitUntil(() => isCanceled);
    socket.destroy();
  });

  test('a slow upload succeeds as long as it makes progress', async () => {
    await restartFixture({ progress: { intervalMs: 100, sentBytesMin: 10, stalledChecksMax: 3 } });
    const socket = net.connect(fixture.port, '127.0.0.1');
    const response = new Promise<string>((resolve) =>
      socket.once('data', (chunk: Buffer) => resolve(chunk.toString())),
    );
    socket.write('PUT /v1/objects/x HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n');
    for (let i = 0; i < 20; i++) {
      socket.write('a\r\n0123456789\r\n');
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
    socket.write('0\r\n\r\n');
    expect(await response).toMatch(/^HTTP\/1\.1 201 /);
    expect(getStoredBody('x')?.length).toBe(200);
    socket.destroy();
  });
});

test('memory use stays bounded during a 400 MiB upload and download', async () => {
  const size = 400 * MIB;
  fixture.node.discardsBodies = true;
  const chunk = Buffer.alloc(256 * 1024);
  let peak = 0;
  const sampler = setInterval(() => (peak = Math.max(peak, process.memoryUsage.rss())), 5);
  const initialRss = process.memoryUsage.rss();
  try {
    async function* generateChunks(): AsyncGenerator<Buffer> {
      for (let sent = 0; sent < size; sent += chunk.length) {
        await new Promise((resolve) => setImmediate(resolve));
        yield chunk;
      }
    }
    const response = await fixture.fetchObject('x', {
      method: 'PUT',
      body: generateChunks(),
      duplex: 'half',
    } as unknown as RequestInit);
    expect(response.status).toBe(201);
    await put('y', LARGE_BODY);
    fixture.node.discardsBodies = false;
    await put('y', LARGE_BODY);
    let producedBytes = 0;
    fixture.node.stubDownload('y', size, () => ({
      next: () => Promise.resolve((producedBytes += chunk.length) <= size ? chunk : null),
      cancel: () => undefined,
    }));
    let received = 0;
    for await (const part of (await fixture.fetchObject('y')).body ?? []) received += (part as Uint8Array).length;
    expect(received).toBe(size);
  } finally {
    clearInterval(sampler);
  }
  // The bound is loose because the client allocates in the same process.
  expect(peak - initialRss).toBeLessThan(0.6 * size);
});
