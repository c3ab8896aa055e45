import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { afterEach, expect, test } from '@jest/globals';
import { PeerLinks } from './peer-links.ts';

const FROM = 0;
const TO = 1;
let cleanups: (() => void)[] = [];

afterEach(() => {
  for (const cleanup of cleanups) cleanup();
  cleanups = [];
});

/** Starts an echo server behind a proxy. All connections count as coming from node 0. */
async function open(): Promise<{ links: PeerLinks; dial: () => Socket; serverSockets: Socket[] }> {
  const serverSockets: Socket[] = [];
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    serverSockets.push(socket);
    socket.on('error', () => undefined);
    socket.pipe(socket);
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const links = new PeerLinks(() => FROM);
  await links.listen(FROM, 1, 0);
  const port = await links.listen(TO, (server.address() as AddressInfo).port, 0);
  const dial = (): Socket => {
    const socket = connect({ port, host: '127.0.0.1', allowHalfOpen: true });
    socket.on('error', () => undefined);
    cleanups.push(() => socket.destroy());
    return socket;
  };
  cleanups.push(() => {
    for (const socket of serverSockets) socket.destroy();
    server.close();
    void links.close();
  });
  return { links, dial, serverSockets };
}

async function readReply(socket: Socket): Promise<string> {
  const [bytes] = (await once(socket, 'data')) as [Buffer];
  return bytes.toString();
}

test('a link forwards bytes in both directions', async () => {
  const { links, dial } = await open();
  const socket = dial();
  socket.write('hello');
  expect(await readReply(socket)).toBe('hello');
  expect(links.connections).toBe(1);
  socket.end('bye');
  expect(await readReply(socket)).toBe('bye');
  await once(socket, 'end');
});

const waitForClose = (socket: Socket): Promise<void> =>
  new Promise((resolve) => {
    socket.once('close', () => resolve());
  });

test.each([
  ['toward', FROM, TO],
  ['from', TO, FROM],
])('a link blocked %s the server buffers data and delivers it in order when reopened', async (_, from, to) => {
  const { links, dial } = await open();
  const socket = dial();
  socket.write('1');
  expect(await readReply(socket)).toBe('1');
  links.set(from, to, { kind: 'blocked' });
  expect(links.isIntact).toBe(false);
  let isDelivered = false;
  const reply = readReply(socket).then((text) => {
    isDelivered = true;
    return text;
  });
  socket.write('2');
  // After three more connections, the proxy has had enough event-loop ticks to forward the byte.
  for (let i = 2; i <= 4; i++) {
    dial().write('x');
    while (links.connections < i)
      await new Promise((resolve) => {
        setImmediate(resolve);
      });
  }
  expect(isDelivered).toBe(false);
  links.openAll();
  expect(await reply).toBe('2');
  expect(links.isIntact).toBe(true);
});

test('a reset link closes its connections and rejects new ones', async () => {
  const { links, dial } = await open();
  const socket = dial();
  socket.write('1');
  expect(await readReply(socket)).toBe('1');
  const closed = waitForClose(socket);
  links.set(FROM, TO, { kind: 'reset' });
  await closed;
  await waitForClose(dial());
  links.openAll();
  const newSocket = dial();
  newSocket.write('2');
  expect(await readReply(newSocket)).toBe('2');
});

test('a reset by the server propagates to the client', async () => {
  const { dial, serverSockets } = await open();
  const socket = dial();
  socket.write('1');
  await readReply(socket);
  const closed = waitForClose(socket);
  serverSockets[0]?.resetAndDestroy();
  await closed;
});
