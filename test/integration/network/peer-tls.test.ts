/** Tests authentication and encryption of the peer transport over real TCP and TLS. */
import { afterEach, describe, expect, test } from '@jest/globals';
import { randomBytes } from 'node:crypto';
import * as net from 'node:net';
import * as tls from 'node:tls';
import { MIN_CLUSTER_SECRET_BYTES } from '../../../src/common/domain/limits.ts';
import type { ByteStream, Listener, RejectedConnection } from '../../../src/common/ports/byte-network.ts';
import {
  deriveAdminToken,
  deriveSecret,
  parseClusterSecret,
  deriveTransportKey,
} from '../../../src/platform/runtime/secrets/cluster-secret.ts';
import { NodeNetwork } from '../../../src/platform/runtime/network/node-network.ts';
import { useByteThreads } from '../../support/byte-threads.ts';
import { CERTIFICATE, CERTIFICATE_KEY } from '../../support/gateway-certificate.ts';

const SECRET = 'the secret of this cluster, 32 bytes and more';
const OTHER_SECRET = 'quite another secret, also long enough for us';
const CIPHERS = 'TLS_AES_128_GCM_SHA256:TLS_CHACHA20_POLY1305_SHA256';

const cleanups: (() => unknown)[] = [];
afterEach(async () => {
  for (const close of cleanups.splice(0).reverse()) await close();
});

const createNetwork = (text: string | null, handshakesMax?: number): NodeNetwork =>
  new NodeNetwork({
    secret: text === null ? null : parseClusterSecret(text),
    ...(handshakesMax !== undefined && { handshakesMax }),
  });

const dial = (secret: string | null, port: number): Promise<ByteStream> =>
  createNetwork(secret).dial({ host: '127.0.0.1', port }, 2000);
const UNAUTHENTICATED = { code: 'DHT_ERR_PEER_UNAUTHENTICATED' };

async function startEchoServer(
  text: string | null,
  handshakesMax?: number,
): Promise<{ readonly port: number; readonly rejections: RejectedConnection[]; readonly streams: ByteStream[] }> {
  const rejections: RejectedConnection[] = [];
  const streams: ByteStream[] = [];
  const listener: Listener = await createNetwork(text, handshakesMax).listen(
    '127.0.0.1',
    0,
    (stream) => {
      streams.push(stream);
      stream.start({
        onBytes: (bytes) => {
          stream.write([Buffer.from(bytes)]);
        },
        onDrain: () => {},
        onClose: () => {},
      });
    },
    (rejection) => {
      rejections.push(rejection);
    },
  );
  cleanups.push(() => {
    for (const stream of streams) stream.destroy();
    return listener.close();
  });
  return { port: listener.port, rejections, streams };
}

async function echo(stream: ByteStream, text: string): Promise<string> {
  const { promise, resolve } = Promise.withResolvers<string>();
  const chunks: Buffer[] = [];
  stream.start({
    onBytes: (bytes) => {
      chunks.push(Buffer.from(bytes));
      if (Buffer.concat(chunks).length >= text.length) resolve(Buffer.concat(chunks).toString());
    },
    onDrain: () => {},
    onClose: () => {
      resolve('closed');
    },
  });
  stream.write([Buffer.from(text)]);
  const reply = await promise;
  stream.destroy();
  return reply;
}

/** Starts a proxy that records all bytes in both directions. */
async function startRecordingProxy(port: number): Promise<{ readonly port: number; readonly bytes: () => Buffer }> {
  const capturedChunks: Buffer[] = [];
  const server = net.createServer((downstream) => {
    const upstream = net.connect(port, '127.0.0.1');
    downstream.on('data', (bytes: Buffer) => {
      capturedChunks.push(bytes);
      upstream.write(bytes);
    });
    upstream.on('data', (bytes: Buffer) => {
      capturedChunks.push(bytes);
      downstream.write(bytes);
    });
    for (const [one, other] of [
      [downstream, upstream],
      [upstream, downstream],
    ] as const) {
      one.on('close', () => other.destroy());
      one.on('error', () => other.destroy());
    }
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  cleanups.push(() => {
    server.close();
  });
  return { port: (server.address() as net.AddressInfo).port, bytes: () => Buffer.concat(capturedChunks) };
}

describe('a connection for bodies', () => {
  const threads = useByteThreads();
  const countOnThreads = (): number => threads.running[0]?.userCounts.peer ?? 0;
  const createThreaded = (secret: string): NodeNetwork => {
    const network = new NodeNetwork({ secret: parseClusterSecret(secret), threads });
    cleanups.push(() => network.close());
    return network;
  };
  const waitFor = async (condition: () => boolean): Promise<void> => {
    while (!condition()) await new Promise((resolve) => setTimeout(resolve, 5));
  };

  test('is authenticated on a byte thread, which reports a wrong secret on both sides', async () => {
    const network = createThreaded(SECRET);
    const rejections: RejectedConnection[] = [];
    const streams: ByteStream[] = [];
    const { port } = await network.listen(
      '127.0.0.1',
      0,
      (stream) => streams.push(stream),
      (rejection) => rejections.push(rejection),
    );
    network.expectBulk();
    const dialing = createThreaded(OTHER_SECRET).dial({ host: '127.0.0.1', port }, 5000, true);
    await expect(dialing).rejects.toMatchObject(UNAUTHENTICATED);
    await waitFor(() => rejections.length > 0 && countOnThreads() === 0);
    expect([rejections, streams]).toMatchObject([[{ error: UNAUTHENTICATED }], []]);
  });

  test('moves to a thread only if it is expected, and closes with the network', async () => {
    const network = createThreaded(SECRET);
    const streams: ByteStream[] = [];
    const { port } = await network.listen('127.0.0.1', 0, (stream) => streams.push(stream));
    await network.dial({ host: '127.0.0.1', port }, 5000);
    await waitFor(() => streams.length === 1);
    expect(countOnThreads()).toBe(0);
    network.expectBulk();
    await network.dial({ host: '127.0.0.1', port }, 5000, true);
    await waitFor(() => streams.length === 2);
    expect(countOnThreads()).toBe(2);
    const idleSockets = [1, 2, 3].map(() => net.connect(port, '127.0.0.1').on('error', () => undefined));
    await network.dial({ host: '127.0.0.1', port }, 5000);
    expect(countOnThreads()).toBe(3);
    network.close();
    await waitFor(() => countOnThreads() === 0);
    for (const socket of idleSockets) socket.destroy();
  });
});

describe('TLS with the cluster secret', () => {
  test('accepts a peer with the same secret and encrypts the traffic', async () => {
    const { port } = await startEchoServer(SECRET);
    const proxy = await startRecordingProxy(port);
    expect(await echo(await dial(SECRET, proxy.port), 'sensitive payload')).toBe('sensitive payload');
    expect(proxy.bytes().length).toBeGreaterThan(100);
    expect(proxy.bytes().includes('sensitive payload')).toBe(false);
    const plaintextServer = await startEchoServer(null);
    const plainProxy = await startRecordingProxy(plaintextServer.port);
    await echo(await dial(null, plainProxy.port), 'sensitive payload');
    expect(plainProxy.bytes().includes('sensitive payload')).toBe(true);
  });

  test('accepts a peer even when idle connections have reached the concurrent handshake limit', async () => {
    const { port } = await startEchoServer(SECRET, 10);
    const existingStream = await dial(SECRET, port);
    const idleSockets = Array.from({ length: 50 }, () => net.connect(port, '127.0.0.1').on('error', () => undefined));
    cleanups.push(() => {
      for (const socket of idleSockets) socket.destroy();
    });
    while (idleSockets.filter(({ closed }) => closed).length < 40)
      await new Promise((resolve) => setTimeout(resolve, 1));
    for (let i = 0; i < 20; i++) expect(await echo(await dial(SECRET, port), 'new')).toBe('new');
    expect(await echo(existingStream, 'still open')).toBe('still open');
  });

  test('closes a connection whose handshake times out', async () => {
    const { port } = await startEchoServer(SECRET);
    const stalledSocket = net.connect(port, '127.0.0.1').on('error', () => undefined);
    cleanups.push(() => stalledSocket.destroy());
    stalledSocket.resume().write(Buffer.from([0x16, 0x03, 0x01]));
    await new Promise((resolve) => stalledSocket.on('close', resolve));
    expect(stalledSocket.bytesRead).toBe(0);
  }, 10_000);

  test('closes an established connection when an invalid TLS record is injected', async () => {
    const { port } = await startEchoServer(SECRET);
    const upstream = net.connect(port, '127.0.0.1').on('error', () => undefined);
    const proxy = net.createServer((socket) => {
      socket.on('error', () => undefined);
      socket.pipe(upstream, { end: false }).pipe(socket);
    });
    await new Promise<void>((resolve) => proxy.listen(0, '127.0.0.1', resolve));
    const address = { host: '127.0.0.1', port: (proxy.address() as net.AddressInfo).port };
    const stream = await createNetwork(SECRET).dial(address, 2000);
    cleanups.push(() => {
      stream.destroy();
      upstream.destroy();
      proxy.close();
    });
    await new Promise((resolve) => {
      stream.start({ onBytes: resolve, onDrain: () => {}, onClose: () => {} });
      stream.write([Buffer.from('ping')]);
    });
    upstream.unpipe().resume();
    upstream.write(Buffer.concat([Buffer.from([0x17, 0x03, 0x03, 0x00, 0x20]), Buffer.alloc(0x20)]));
    await waitUntil(() => upstream.closed);
  });

  test('a mismatched secret fails on both the client and the server', async () => {
    const { port, rejections, streams } = await startEchoServer(SECRET);
    await expect(dial(OTHER_SECRET, port)).rejects.toMatchObject(UNAUTHENTICATED);
    await waitUntil(() => rejections.length === 1);
    expect(rejections[0]?.error.code).toBe('DHT_ERR_PEER_UNAUTHENTICATED');
    expect(streams).toEqual([]);
  });

  test('rejects a wrong key with a valid PSK identity', async () => {
    const { port, rejections, streams } = await startEchoServer(SECRET);
    const { identity } = deriveTransportKey(Buffer.from(SECRET));
    const error = await new Promise<Error>((resolve) => {
      tls
        .connect({
          host: '127.0.0.1',
          port,
          ciphers: CIPHERS,
          minVersion: 'TLSv1.3',
          pskCallback: () => ({ identity, psk: Buffer.alloc(32, 1) }),
          checkServerIdentity: () => undefined,
        })
        .once('error', resolve);
    });
    expect(error).toMatchObject({ code: 'ERR_SSL_TLSV1_ALERT_DECRYPT_ERROR' });
    await waitUntil(() => rejections.length === 1);
    expect(streams).toEqual([]);
  });

  test('rejects plaintext', async () => {
    const { port, rejections, streams } = await startEchoServer(SECRET);
    expect(await echo(await dial(null, port), 'GET / HTTP/1.1\r\n\r\n')).not.toContain('GET');
    await waitUntil(() => rejections.length === 1);
    expect(streams).toEqual([]);
  });

  test('rejects a server that presents a certificate', async () => {
    const server = tls.createServer({ key: CERTIFICATE_KEY, cert: CERTIFICATE, minVersion: 'TLSv1.3' }, (socket) => {
      socket.on('error', () => {});
    });
    server.on('tlsClientError', () => {});
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    cleanups.push(() => {
      server.close();
    });
    const { port } = server.address() as net.AddressInfo;
    await expect(dial(SECRET, port)).rejects.toMatchObject(UNAUTHENTICATED);
  });

  test('accepts both secrets during a rotation, and only the new one afterward', async () => {
    const { port } = await startEchoServer(`${SECRET}\n${OTHER_SECRET}\n`);
    for (const text of [SECRET, OTHER_SECRET, `${OTHER_SECRET}\n${SECRET}`]) {
      expect(await echo(await dial(text, port), 'hello')).toBe('hello');
    }
    const { port: rotatedPort } = await startEchoServer(OTHER_SECRET);
    await expect(dial(`${SECRET}\n${OTHER_SECRET}`, rotatedPort)).rejects.toMatchObject(UNAUTHENTICATED);
  });

  test('rejects the second secret once it is dropped', async () => {
    const network = createNetwork(`${SECRET}\n${OTHER_SECRET}`);
    const listener = await network.listen('127.0.0.1', 0, (stream) => cleanups.push(() => stream.destroy()));
    cleanups.push(() => listener.close());
    network.dropSecondSecret();
    await expect(dial(OTHER_SECRET, listener.port)).rejects.toMatchObject(UNAUTHENTICATED);
    (await dial(SECRET, listener.port)).destroy();
  });
});

describe('dial', () => {
  test('resolves localhost', async () => {
    const { port } = await startEchoServer(SECRET);
    expect(await echo(await createNetwork(SECRET).dial({ host: 'localhost', port }, 2000), 'hello')).toBe('hello');
  });

  test('rejects with a system error for an unknown host', async () => {
    await expect(createNetwork(SECRET).dial({ host: 'no-such-host.invalid', port: 1 }, 2000)).rejects.toMatchObject({
      code: expect.stringMatching(/^E/),
    });
  });

  test('times out if the peer does not respond', async () => {
    // This server accepts connections but never responds.
    const server = net.createServer(() => {});
    const sockets: net.Socket[] = [];
    server.on('connection', (socket) => {
      sockets.push(socket);
    });
    await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
    cleanups.push(() => {
      for (const socket of sockets) socket.destroy();
      server.close();
    });
    const { port } = server.address() as net.AddressInfo;
    await expect(createNetwork(SECRET).dial({ host: '127.0.0.1', port }, 100)).rejects.toMatchObject({
      code: 'ETIMEDOUT',
    });
  });
});

describe('cluster secret', () => {
  test('accepts a passphrase, so that existing clusters still start after an upgrade', () => {
    expect(parseClusterSecret('team-storage-team-storage-2025-0123456789').accepted).toHaveLength(1);
  });

  test.each([
    '',
    '\n',
    'x'.repeat(MIN_CLUSTER_SECRET_BYTES - 1),
    `${SECRET}\nshort`,
    `${SECRET}\n${OTHER_SECRET}\n${SECRET}`,
  ])('rejects %p', (text) => {
    expect(() => parseClusterSecret(text)).toThrow(expect.objectContaining({ code: 'DHT_ERR_SETTING_INVALID' }));
  });

  test.each([
    'a'.repeat(32),
    'ab'.repeat(100),
    'deadbeef'.repeat(4),
    '0123456789'.repeat(4),
    'changeme-changeme-with-a-random-secret',
    'an-example-secret-of-32-bytes-or-more',
  ])('rejects the weak secret %p, except during a rotation', (text) => {
    expect(() => parseClusterSecret(text)).toThrow('is too weak; generate one with: openssl rand -hex 32');
    expect(() => parseClusterSecret(`${text}\n${text}`)).toThrow('is too weak');
    for (const secretPair of [`${text}\n${SECRET}`, `${SECRET}\n${text}`])
      expect(parseClusterSecret(secretPair).accepted).toHaveLength(2);
  });

  test.each(['hex', 'base64'] as const)('accepts random %s secrets', (encoding) => {
    for (let i = 0; i < 500; i++) {
      const text = randomBytes(32).toString(encoding).slice(0, 32);
      expect(parseClusterSecret(text).active.length).toBe(32);
    }
  });

  test('derives a distinct, deterministic key for each purpose', () => {
    const secret = Buffer.from(SECRET);
    expect(deriveSecret(secret, 'admin')).toEqual(deriveSecret(Buffer.from(SECRET), 'admin'));
    expect(deriveSecret(secret, 'admin')).not.toEqual(deriveSecret(secret, 'transport'));
    expect(deriveAdminToken(parseClusterSecret(`${SECRET}\n`))).toBe(deriveSecret(secret, 'admin').toString('hex'));
    expect(deriveAdminToken(parseClusterSecret(OTHER_SECRET))).not.toBe(deriveAdminToken(parseClusterSecret(SECRET)));
  });
});

async function waitUntil(condition: () => boolean): Promise<void> {
  for (let i = 0; i < 400 && !condition(); i++) await new Promise((resolve) => setTimeout(resolve, 5));
  expect(condition()).toBe(true);
}
