/** Server-sent events at GET /v1/events: resumption, HEAD, the client limit and slow consumers. */
import * as net from 'node:net';
import { describe, expect, test } from '@jest/globals';
import { readProblem } from '../http-fixture.ts';
import { fixture, useHttpFixture } from '../per-test-fixture.ts';

useHttpFixture();

const addEvent = (message: string): void => {
  fixture.node.events.add({ kind: 'down', member: 'a:1', epoch: 3, count: null, message }, 0);
};

/** Reads the stream until it contains `text`, and returns everything read. */
async function readUntil(response: Response, text: string): Promise<string> {
  const reader = (response.body as ReadableStream<Uint8Array>).getReader();
  let received = '';
  while (!received.includes(text)) {
    const { value, done } = await reader.read();
    if (done) throw new Error(`Stream ended early: ${received}`);
    received += Buffer.from(value).toString();
  }
  await reader.cancel();
  return received;
}

describe('event stream', () => {
  test('replays retained events, streams new ones, and resumes after Last-Event-ID', async () => {
    addEvent('one');
    addEvent('two');
    const response = await fixture.fetchAdmin('/v1/events');
    expect(response.headers.get('content-type')).toBe('text/event-stream; charset=utf-8');
    expect(response.headers.get('cache-control')).toBe('no-store');
    addEvent('three');
    const received = await readUntil(response, 'three');
    expect(received).toContain(
      'id: 1-1\nevent: down\ndata: ' +
        '{"id":"1-1","at":"1970-01-01T00:00:00.000Z","kind":"down","member":"a:1",' +
        '"epoch":3,"count":null,"message":"one"}\n\n',
    );
    const resumed = await readUntil(
      await fixture.fetchAdmin('/v1/events', { headers: { 'last-event-id': '1-2' } }),
      'three',
    );
    expect(resumed).not.toContain('two');
  });

  test('allows at most 32 concurrent clients', async () => {
    const streams = await Promise.all(Array.from({ length: 32 }, () => fixture.fetchAdmin('/v1/events')));
    const rejection = await fixture.fetchAdmin('/v1/events');
    expect(rejection.headers.get('retry-after')).toBe('1');
    expect(await readProblem(rejection)).toMatchObject({ code: 'DHT_ERR_OVERLOADED' });
    for (const stream of streams) await stream.body?.cancel();
    for (let i = 0; ; i++) {
      const retry = await fixture.fetchAdmin('/v1/events');
      await retry.body?.cancel();
      if (retry.status === 200) break;
      expect(i).toBeLessThan(100);
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  });

  test('disconnects a client that does not read', async () => {
    const socket = net.connect(fixture.adminPort, '127.0.0.1');
    socket.pause();
    socket.write('GET /v1/events HTTP/1.1\r\nHost: localhost\r\n\r\n');
    const closed = new Promise<void>((resolve) => {
      socket.on('close', () => {
        resolve();
      });
      socket.on('error', () => undefined);
    });
    await new Promise((resolve) => setTimeout(resolve, 100));
    // Exceed the kernel's socket buffers.
    for (let i = 0; i < 400; i++) addEvent('x'.repeat(50_000));
    socket.resume();
    await closed;
  });

  test('HEAD returns without streaming, and GET returns 503 during startup', async () => {
    expect((await fixture.fetchAdmin('/v1/events', { method: 'HEAD' })).status).toBe(200);
    fixture.isStarted = false;
    expect((await fixture.fetchAdmin('/v1/events')).status).toBe(503);
  });
});

test('a client that half-closes its connection early does not count against the client limit', async () => {
  const socket = net.connect(fixture.adminPort, '127.0.0.1');
  const requestSuffix = 'HTTP/1.1\r\nHost: localhost\r\n\r\n';
  socket.end(`GET /livez ${requestSuffix}GET /v1/events ${requestSuffix}`);
  await new Promise((resolve) => socket.resume().on('close', resolve));
  const streams = await Promise.all(Array.from({ length: 32 }, () => fixture.fetchAdmin('/v1/events')));
  expect(streams.filter(({ ok }) => ok)).toHaveLength(32);
  for (const { body } of streams) await body?.cancel();
});
