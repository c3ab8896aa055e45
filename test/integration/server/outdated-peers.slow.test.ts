/** A directory of an earlier format stays unchanged while a peer from before release 0.7.0 is running. */
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { globSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { connect, createServer, type AddressInfo } from 'node:net';
import path from 'node:path';
import { pipeline } from 'node:stream';
import { afterEach, describe, expect, test } from '@jest/globals';
import { checkHostPeers, checkNodePeers } from '../../../src/app/program/peer-check.ts';
import type { ErrorCode } from '../../../src/common/domain/errors/error-catalog.ts';
import { crc32 } from '../../../src/common/encoding/crc32.ts';
import type { Listener } from '../../../src/common/ports/byte-network.ts';
import { DEFAULT_SETTINGS, type NodeSettings } from '../../../src/config/settings.ts';
import { NodeDisk } from '../../../src/platform/runtime/disk/node-disk.ts';
import { NodeNetwork } from '../../../src/platform/runtime/network/node-network.ts';
import { parseClusterSecret, type ClusterSecret } from '../../../src/platform/runtime/secrets/cluster-secret.ts';
import { encodeRejection } from '../../../src/rpc/protocol/hello.ts';
import { directory, Program, useTestDirectory, waitUntil } from '../../support/program.ts';
import { reservePorts } from '../../support/real-cluster.ts';

const HOST = '127.0.0.1';
const SECRET = parseClusterSecret(hash('sha256', 'ours'));
const ROOT_KEY = { MINIO_ROOT_USER: 'root-user', MINIO_ROOT_PASSWORD: 'root-password' };
const OUTDATED = { code: 'DHT_ERR_PEER_VERSION' };
const listeners: Listener[] = [];

useTestDirectory();
afterEach(() => Promise.all(listeners.splice(0).map((listener) => listener.close())));

/** Returns the address of a peer that rejects every HELLO with this code, or never replies. */
async function startPeer(secret: ClusterSecret | null, code: ErrorCode | null = 'DHT_ERR_PEER_VERSION') {
  const listener = await new NodeNetwork({ secret }).listen(HOST, 0, (stream) => {
    const onBytes = (): void => {
      if (code === null) return;
      stream.write([encodeRejection({ code, detail: 'rejected' })]);
      stream.end();
    };
    stream.start({ onBytes, onDrain: () => undefined, onClose: () => undefined });
  });
  listeners.push(listener);
  return `${HOST}:${listener.port}`;
}

function writeIdentity(file: string, fields: object): void {
  const line = JSON.stringify(fields);
  writeFileSync(file, `${line}\ncrc32 ${crc32(Buffer.from(line)).toString(16).padStart(8, '0')}\n`);
}

/** Creates a data directory with one node, and returns that node's settings. */
async function createNode(name: string, format: number, members: readonly string[]): Promise<NodeSettings> {
  const dataDir = path.join(directory, name);
  for (const each of [dataDir, `${dataDir}/${HOST}_1`]) await new NodeDisk().makeDirectory(each);
  const identity = { name: `${HOST}:1`, keyBits: 48, nodeId: 'a'.repeat(32), boot: 1, logSalt: 'b'.repeat(16) };
  writeIdentity(`${dataDir}/${HOST}_1/node.json`, { format, ...identity, members });
  return { ...DEFAULT_SETTINGS, host: HOST, port: 1, dataDir };
}

/** The modification time of a directory also reveals a file that was created and deleted again. */
function describeFiles(): string[] {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' }).map((name) => {
    const file = path.join(directory, name);
    const stats = statSync(file);
    return `${name} ${stats.mtimeMs} ${stats.isFile() ? hash('sha256', readFileSync(file)) : ''}`;
  });
}

describe('a node with an earlier format', () => {
  test.each([
    ['with the secret', SECRET, SECRET],
    ['without a secret', null, null],
    ['that lacks the new secret', null, SECRET],
  ])('refuses an outdated peer %s', async (_, peerSecret, secret) => {
    const settings = await createNode('data', 12, [await startPeer(peerSecret)]);
    await expect(checkNodePeers(settings, secret)).rejects.toMatchObject(OUTDATED);
  });

  test.each([
    ['another secret', SECRET],
    ['no secret', null],
  ])('refuses a peer whose release it cannot learn with %s', async (_, secret) => {
    const settings = await createNode('data', 4, [await startPeer(parseClusterSecret(hash('sha256', 'theirs')))]);
    await expect(checkNodePeers(settings, secret)).rejects.toMatchObject({ code: 'DHT_ERR_PEER_UNAUTHENTICATED' });
  });

  test('passes a peer without a secret that comes up during the check', async () => {
    const [port = 0, httpPort = 0, adminPort = 0] = await reservePorts(3);
    const ports = ['--port', `${port}`, '--http-port', `${httpPort}`, '--admin-port', `${adminPort}`];
    const peer = new Program(['node', '--data-dir', 'peer', '--insecure-transport', '--anonymous', ...ports], {});
    const isReady = async () => (await fetch(`http://${HOST}:${adminPort}/readyz`).catch(() => null))?.ok === true;
    await waitUntil(isReady, () => peer.stderr);
    let connections = 0;
    const proxy = createServer((socket) => {
      if (++connections === 1) socket.destroy();
      // The peer itself may also just close the connection, which would not look like another secret.
      else if (connections === 2)
        socket
          .on('error', () => undefined)
          .resume()
          .end('This is not TLS.');
      else pipeline(socket, connect(port, HOST), socket, () => undefined);
    });
    await once(proxy.listen(0, HOST), 'listening');
    const settings = await createNode('data', 12, [`${HOST}:${(proxy.address() as AddressInfo).port}`]);
    await expect(checkNodePeers(settings, null).finally(() => proxy.close())).resolves.toBeUndefined();
    expect(connections).toBe(3);
  }, 120_000);

  test('passes peers that are down or do not reply', async () => {
    const [port = 0] = await reservePorts(1);
    const settings = await createNode('data', 12, [`${HOST}:${port}`, await startPeer(SECRET, null)]);
    await expect(checkNodePeers(settings, SECRET)).resolves.toBeUndefined();
  }, 15_000);

  test('does not try plain TCP on a peer that accepts the secret, which would log a rejection', async () => {
    const [port = 0, httpPort = 0] = await reservePorts(2);
    const address = `${HOST}:${httpPort}`;
    const peer = new Program(['server', 'peer', '--address', address], { ...ROOT_KEY, DHT_PORT: String(port) });
    await waitUntil(
      () => (peer.stdout + peer.stderr).includes('API: '),
      () => peer.stderr,
    );
    const secret = parseClusterSecret(readFileSync(`${directory}/peer/.dht/cluster-secret`, 'utf8'));
    await checkNodePeers(await createNode('data', 12, [`${HOST}:${port}`]), secret);
    peer.process.kill('SIGTERM');
    await peer.exit;
    expect(peer.stderr).not.toContain('Rejected peer connection');
  }, 120_000);

  test('checks only its seeds if it has moved', async () => {
    const peer = await startPeer(SECRET);
    const moved = { ...(await createNode('data', 12, [peer])), advertise: { host: '127.0.0.2', port: 1 } };
    await expect(checkNodePeers(moved, SECRET)).resolves.toBeUndefined();
    const join = [{ host: HOST, port: Number(peer.split(':')[1]) }];
    await expect(checkNodePeers({ ...moved, join }, SECRET)).rejects.toMatchObject(OUTDATED);
  });
});

test('an upgraded node or host starts beside an outdated peer', async () => {
  const members = [await startPeer(null)];
  const [upgraded, earlier] = [await createNode('a', 13, members), await createNode('b', 12, members)];
  await expect(checkNodePeers(upgraded, null)).resolves.toBeUndefined();
  await expect(checkHostPeers(earlier, null)).rejects.toMatchObject(OUTDATED);
  const dataDir = `${upgraded.dataDir},${earlier.dataDir}`;
  await expect(checkHostPeers({ ...upgraded, dataDir }, null)).resolves.toBeUndefined();
});

test.each(['data', 'data1 data2'])(
  'dht server %s names an outdated peer, and changes nothing',
  async (drives) => {
    const args = ['server', ...drives.split(' '), '--address', `${HOST}:${String((await reservePorts(1))[0])}`];
    const first = new Program(args, ROOT_KEY);
    await waitUntil(
      () => (first.stdout + first.stderr).includes('API: '),
      () => first.stderr,
    );
    first.process.kill('SIGTERM');
    await first.exit;
    const [secretFile = ''] = globSync(`${directory}/*/.dht/cluster-secret`);
    const peer = await startPeer(parseClusterSecret(readFileSync(secretFile, 'utf8')));
    for (const file of globSync(`${directory}/*/.dht/*/node.json`)) {
      const identity = JSON.parse(readFileSync(file, 'utf8').split('\n')[0] ?? '') as { readonly name: string };
      writeIdentity(file, { ...identity, format: 12, members: [identity.name, peer] });
    }
    const before = describeFiles();
    const refused = new Program(args, ROOT_KEY);
    expect(await refused.exit).toBe(1);
    expect(refused.stderr).toContain(`is running at ${peer}. Nothing was changed. Stop all nodes`);
    expect(describeFiles()).toEqual(before);
  },
  120_000,
);
