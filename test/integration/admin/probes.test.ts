import * as net from 'node:net';
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { createHealthChecks } from '../../../src/api/admin/health.ts';
import { createProbesApp } from '../../../src/api/admin/probes-app.ts';
import type { HealthView } from '../../../src/node/status/node-service.ts';
import { HttpServer } from '../../../src/platform/runtime/http/http-server.ts';
import { NodeClock } from '../../../src/platform/runtime/node-clock.ts';
import { FakeNode } from '../fake-node.ts';
import { HTTP_SERVER_OPTIONS } from '../../support/builders.ts';

const OK: HealthView = { isOk: true, reason: 'serving in epoch 7' };

let server: HttpServer;
let node: FakeNode;
let drainReason: string | null;

beforeEach(async () => {
  node = new FakeNode();
  node.health = OK;
  drainReason = null;
  server = await HttpServer.start(
    createProbesApp(
      createHealthChecks({
        clock: new NodeClock(),
        node: () => node,
        waitReason: () => null,
        startupDelayReason: () => null,
        drainReason: () => drainReason,
        maintenanceReason: () => null,
      }),
    ),
    { ...HTTP_SERVER_OPTIONS, connectionsMax: 16, formatErrorResponse: () => Buffer.from('HTTP/1.1 400 \r\n\r\n') },
  );
});

afterEach(() => server.close(0));

async function probe(path: string, method = 'GET'): Promise<string> {
  const response = await fetch(`http://127.0.0.1:${server.port}${path}`, { method });
  return `${response.status} ${(await response.text()).trim()}`;
}

test('the probe port returns only a status and exposes no node details', async () => {
  for (const path of ['/livez', '/readyz', '/startupz', '/readyz?verbose']) expect(await probe(path)).toBe('200 ok');
  drainReason = 'draining';
  expect(await probe('/readyz')).toBe('503 unavailable');
  node.health = { isOk: false, reason: 'waiting for 10.0.0.7' };
  expect(await probe('/startupz')).toBe('503 unavailable');
  expect(await probe('/livez')).toBe('200 ok');
  for (const path of ['/', '/metrics', '/v1/node', '/v1/ring']) expect(await probe(path)).toBe('404 not found');
});

test('probes succeed while other clients stall or flood the port', async () => {
  const abusiveSockets = [
    '',
    'GET /livez HT',
    'GET /livez HTTP/1.1\r\nHost: x\r\n\r\n'.repeat(500),
    'POST /livez HTTP/1.1\r\nHost: x\r\nContent-Length: 1000000\r\n\r\nx',
  ].flatMap((bytes) =>
    Array.from({ length: 50 }, () => {
      const socket = net.connect(server.port, '127.0.0.1').on('error', () => undefined);
      socket.pause();
      if (bytes !== '') socket.write(bytes);
      return socket;
    }),
  );
  for (let i = 0; i < 20; i++) expect(await probe('/livez')).toBe('200 ok');
  for (const socket of abusiveSockets) socket.destroy();
});
