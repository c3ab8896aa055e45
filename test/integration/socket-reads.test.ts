import { once } from 'node:events';
import type { AddressInfo } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import * as tls from 'node:tls';
import { expect, test } from '@jest/globals';
import { readSocket } from '../../src/platform/runtime/socket-reads.ts';
import { CERTIFICATE, CERTIFICATE_KEY } from '../support/gateway-certificate.ts';

test('a socket queues little while its receiver resumes only for a moment, again and again', async () => {
  const server = tls.createServer({ cert: CERTIFICATE, key: CERTIFICATE_KEY }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const sender = tls.connect({ host: '127.0.0.1', port: (server.address() as AddressInfo).port, ca: [CERTIFICATE] });
  const [receiver] = (await once(server, 'secureConnection')) as [tls.TLSSocket];
  readSocket(receiver, () => receiver.pause());
  sender.on('error', () => undefined).write(Buffer.alloc(32 * 2 ** 20));
  let mostQueued = 0;
  for (let i = 0; i < 500; i++) {
    receiver.resume();
    // As a busy connection does: it has several frames left of each piece.
    if (i % 4 !== 0) receiver.pause();
    await sleep(1);
    mostQueued = Math.max(mostQueued, receiver.readableLength);
  }
  sender.destroy();
  receiver.destroy();
  server.close();
  expect(mostQueued).toBeLessThan(2 ** 20);
});
