import { afterEach, expect, test } from '@jest/globals';
import { chmodSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import type { Listener } from '../../../../../src/common/ports/byte-network.ts';
import { parseClusterSecret } from '../../../../../src/platform/runtime/secrets/cluster-secret.ts';
import { NodeNetwork, type NodeNetworkOptions } from '../../../../../src/platform/runtime/network/node-network.ts';

const HOST = '127.0.0.1';
const secret = parseClusterSecret('a secret for tests, long enough for the limit');
let socketDirectory = '';
let listener: Listener;

function createNetwork(options: Partial<NodeNetworkOptions> = {}): NodeNetwork {
  return new NodeNetwork({ secret, socketDirectory, ownHost: { name: HOST, listenHost: HOST }, ...options });
}

async function listen(port = 0): Promise<void> {
  if (port === 0) socketDirectory = mkdtempSync(path.join(tmpdir(), 'dht-'));
  listener = await createNetwork().listen(HOST, port, (stream) => stream.destroy());
}

async function isLocal(network = createNetwork()): Promise<boolean> {
  const stream = await network.dial({ host: HOST, port: listener.port }, 5_000);
  stream.destroy();
  return stream.remote === 'local';
}

afterEach(async () => {
  await listener.close();
  rmSync(socketDirectory, { recursive: true, force: true });
});

test('a sibling is dialed over its Unix socket', async () => {
  await listen();
  expect(await isLocal()).toBe(true);
});

test('a sibling is recognized by the address of its host name', async () => {
  await listen();
  const network = createNetwork({ ownHost: { name: 'localhost', listenHost: HOST } });
  await network.lookup('localhost');
  expect(await isLocal(network)).toBe(true);
});

test('another host with the port of a sibling is dialed over TCP', async () => {
  await listen();
  expect(await isLocal(createNetwork({ ownHost: { name: '127.0.0.2', listenHost: '127.0.0.2' } }))).toBe(false);
});

test('a directory that other users can enter is not trusted', async () => {
  await listen();
  chmodSync(socketDirectory, 0o755);
  expect(await isLocal()).toBe(false);
});

test('TCP takes over if the directory has been removed', async () => {
  await listen();
  rmSync(socketDirectory, { recursive: true });
  expect(await isLocal()).toBe(false);
});

test('a sibling with another secret is rejected', async () => {
  await listen();
  const network = createNetwork({ secret: parseClusterSecret('another secret, also long enough for the limit') });
  await expect(isLocal(network)).rejects.toMatchObject({ code: 'DHT_ERR_PEER_UNAUTHENTICATED' });
});

test('a restarted node replaces the socket that it left behind', async () => {
  await listen();
  const [name = ''] = readdirSync(socketDirectory);
  await listener.close();
  writeFileSync(path.join(socketDirectory, name), '');
  await listen(listener.port);
  expect(await isLocal()).toBe(true);
});
