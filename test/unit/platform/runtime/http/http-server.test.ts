import { execFileSync } from 'node:child_process';
import { expect, test } from '@jest/globals';
import { HTTP_STALL_THRESHOLDS } from '../../../../../src/app/program/limits.ts';
import { HttpServer } from '../../../../../src/platform/runtime/http/http-server.ts';

test('a request is not served if its client hid its address by resetting the connection', async () => {
  const addresses: (string | undefined)[] = [];
  const server = await HttpServer.start(
    (req, res) => {
      addresses.push(req.socket.remoteAddress);
      res.end();
    },
    {
      host: '127.0.0.1',
      port: 0,
      connectionsMax: 8,
      tls: null,
      progress: HTTP_STALL_THRESHOLDS,
      formatErrorResponse: () => Buffer.alloc(0),
    },
  );
  // Blocks this process, so that the reset arrives before the connection is accepted.
  execFileSync(process.execPath, [
    '-e',
    `const socket = net.connect(${server.port}, '127.0.0.1');
     socket.write('DELETE / HTTP/1.1\\r\\nHost: a\\r\\n\\r\\n', () => socket.resetAndDestroy());`,
  ]);
  await fetch(`http://127.0.0.1:${server.port}`);
  await server.close(0);
  expect(addresses).toEqual(['127.0.0.1']);
});
