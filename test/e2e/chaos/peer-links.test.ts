import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Socket } from 'node:net';
import { setImmediate as nextTick } from 'node:timers/promises';
import { afterEach, expect, test } from '@jest/globals';
import { PeerLinks } from './peer-links.ts';

const CLIENT_NODE = 0;
const SERVER_NODE = 1;
let cleanups: (() => void)[] = [];

afterEach(() => {
  for (const cleanup of cleanups) cleanup();
  cleanups = [];
});

/** Starts an echo server behind a fault-injecting proxy. The proxy attributes all connections to node 0. */
async function startProxiedServer(): Promise<{ links: PeerLinks; dial: () => Socket; serverSockets: Socket[] }> {
  const serverSockets: Socket[] = [];
  const server = createServer({ allowHalfOpen: true }, (socket) => {
    serverSockets.push(socket);
    socket.on('error', () => undefined);
    socket.pipe(socket);
  });
  server.listen(0, '127.0.0.1');
  await once(server, 'listening');
  const links = new PeerLinks(() => CLIENT_NODE);
  await links.listen(CLIENT_NODE, 1, 0);
  const port = await links.listen(SERVER_NODE, (server.address() as AddressInfo).port, 0);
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
  const { links, dial } = await startProxiedServer();
  const socket = dial();
  socket.write('hello');
  expect(await readReply(socket)).toBe('hello');
  expect(links.connectionCount).toBe(1);
  socket.end('bye');
  expect(await readReply(socket)).toBe('bye');
  await once(socket, 'end');
});

const waitForClose = (socket: Socket): Promise<void> =>
  new Promise((resolve) => {
    socket.once('close', () => resolve());
  });

test.each([
  ['toward', CLIENT_NODE, SERVER_NODE],
  ['from', SERVER_NODE, CLIENT_NODE],
])('blocking traffic %s the server buffers the data and delivers it in order once unblocked', async (_, from, to) => {
  const { links, dial } = await startProxiedServer();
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
  // Open three more connections, which gives the proxy enough time to forward the byte if the link were open.
  for (let i = 2; i <= 4; i++) {
    dial().write('x');
    while (links.connectionCount < i) await nextTick();
  }
  expect(isDelivered).toBe(false);
  links.openAll();
  expect(await reply).toBe('2');
  expect(links.isIntact).toBe(true);
});

test('the reset fault closes existing connections and rejects new ones', async () => {
  const { links, dial } = await startProxiedServer();
  const socket = dial();
  socket.write('1');
  expect(await readReply(socket)).toBe('1');
  const closed = waitForClose(socket);
  links.set(CLIENT_NODE, SERVER_NODE, { kind: 'reset' });
  await closed;
  await waitForClose(dial());
  links.openAll();
  const newSocket = dial();
  newSocket.write('2');
  expect(await readReply(newSocket)).toBe('2');
});

test('a reset by the server propagates to the client', async () => {
  const { dial, serverSockets } = await startProxiedServer();
  const socket = dial();
  socket.write('1');
  await readReply(socket);
  const closed = waitForClose(socket);
  serverSockets[0]?.resetAndDestroy();
  await closed;
});
