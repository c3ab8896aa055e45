/** Contract tests for ByteNetwork, run against the Node (plain and TLS) and simulated implementations. */
import { afterAll, describe, expect, test } from '@jest/globals';
import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { CHUNK_BYTES } from '../../../src/common/domain/limits.ts';
import type { ByteNetwork, ByteStream } from '../../../src/common/ports/byte-network.ts';
import { parseClusterSecret } from '../../../src/platform/runtime/secrets/cluster-secret.ts';
import { NodeNetwork } from '../../../src/platform/runtime/network/node-network.ts';
import { expectNoThreadChunks, useByteThreads } from '../../support/byte-threads.ts';
import { HEALTHY_NETWORK, SimNetwork } from '../../simulation/harness/sim-network.ts';
import { Simulation } from '../../simulation/harness/simulation.ts';

const HOST = '127.0.0.1';
/** Dialed and accepted sockets read in different ways. */
const SIDES = ['client', 'server'] as const;

interface Harness {
  readonly network: ByteNetwork;
  sleep(ms: number): Promise<void>;
}

type HarnessRunner = (main: (harness: Harness) => Promise<void>) => Promise<void>;

const secret = parseClusterSecret('a secret for tests, long enough for the limit');
const siblings = {
  ownHost: { name: HOST, listenHost: HOST },
  socketDirectory: mkdtempSync(path.join(tmpdir(), 'dht-')),
};
afterAll(() => rmSync(siblings.socketDirectory, { recursive: true, force: true }));

function createNodeNetworkRunner(options: ConstructorParameters<typeof NodeNetwork>[0]): HarnessRunner {
  return (main) =>
    main({ network: new NodeNetwork(options), sleep: (ms) => new Promise((resolve) => setTimeout(resolve, ms)) });
}

const threads = useByteThreads();

function createThreadRunner(options: ConstructorParameters<typeof NodeNetwork>[0]): HarnessRunner {
  return async (main) => {
    const bulk = new NodeNetwork({ ...options, threads });
    bulk.expectBulk();
    const network: ByteNetwork = {
      lookup: (host) => bulk.lookup(host),
      dial: (address, timeoutMs) => bulk.dial(address, timeoutMs, true),
      listen: (...args) => bulk.listen(...args),
    };
    await main({ network, sleep: (ms) => new Promise((resolve) => setTimeout(resolve, ms)) });
    await expectNoThreadChunks(threads);
  };
}

const runOnSimNetwork: HarnessRunner = async (main) => {
  const sim = new Simulation({ seed: 5, durationMsMax: 600_000, eventsMax: 1_000_000, linesMax: 0 });
  const network = new SimNetwork(
    { clock: sim.clock, random: sim.random.fork('network') },
    { ...HEALTHY_NETWORK, splitProbability: 0.3 },
  );
  const result = await sim.run(() =>
    main({ network: network.endpoint(`${HOST}:1`), sleep: (ms) => sim.clock.sleep(ms) }),
  );
  if (result.violations.length > 0) throw new Error(result.violations.join('\n'));
};

/** One end of a stream. Records its events. */
class Endpoint {
  readonly stream: ByteStream;
  readonly received: Buffer[] = [];
  onBytes: (bytes: Buffer) => void = () => undefined;
  drains = 0;
  closes: (Error | null)[] = [];

  constructor(stream: ByteStream) {
    this.stream = stream;
    stream.start({
      onBytes: (bytes) => {
        this.received.push(Buffer.from(bytes));
        this.onBytes(bytes);
      },
      onDrain: () => {
        this.drains++;
      },
      onClose: (error) => {
        this.closes.push(error);
      },
    });
  }

  get bytes(): Buffer {
    return Buffer.concat(this.received);
  }
}

async function waitUntil(harness: Harness, condition: () => boolean): Promise<void> {
  for (let i = 0; i < 2000 && !condition(); i++) await harness.sleep(5);
  expect(condition()).toBe(true);
}

/** Returns two connected endpoints. */
async function connectPair(
  harness: Harness,
): Promise<{ client: Endpoint; server: Endpoint; close: () => Promise<void> }> {
  const acceptedEndpoints: Endpoint[] = [];
  const listener = await harness.network.listen(HOST, 0, (stream) => {
    acceptedEndpoints.push(new Endpoint(stream));
  });
  const client = new Endpoint(await harness.network.dial({ host: HOST, port: listener.port }, 2000));
  await waitUntil(harness, () => acceptedEndpoints.length === 1);
  return { client, server: acceptedEndpoints[0]!, close: () => listener.close() };
}

const createPattern = (length: number): Buffer => {
  const bytes = Buffer.alloc(length);
  for (let i = 0; i < length; i++) bytes[i] = (i * 31 + (i >> 8)) & 255;
  return bytes;
};
const sha256 = (bytes: Buffer): string => createHash('sha256').update(bytes).digest('hex');

describe.each<readonly [string, HarnessRunner]>([
  ['SimNetwork', runOnSimNetwork],
  ['NodeNetwork, plain', createNodeNetworkRunner({ secret: null })],
  ['NodeNetwork, TLS', createNodeNetworkRunner({ secret })],
  ['NodeNetwork, Unix socket', createNodeNetworkRunner({ secret, ...siblings })],
  ['a byte thread, plain', createThreadRunner({ secret: null })],
  ['a byte thread, TLS', createThreadRunner({ secret })],
])('%s', (name, run) => {
  test.each(SIDES)('fills memory that the %s offers, or leaves it alone', (side) =>
    run(async (harness) => {
      const pair = await connectPair(harness);
      const [receiver, sender] = side === 'client' ? [pair.client, pair.server] : [pair.server, pair.client];
      const pattern = createPattern(8 * CHUNK_BYTES);
      const targets = [CHUNK_BYTES, 1, 3 * CHUNK_BYTES].map((length) => Buffer.alloc(length));
      let filledCount = 0;
      receiver.onBytes = (bytes) => {
        if (bytes === targets[filledCount]) filledCount++;
        const target = targets[filledCount];
        if (target !== undefined) receiver.stream.readInto?.(target);
      };
      sender.stream.write([pattern]);
      await waitUntil(harness, () => receiver.bytes.length === pattern.length);
      expect(sha256(receiver.bytes)).toBe(sha256(pattern));
      const isSupported = side === 'client' && name.startsWith('NodeNetwork');
      expect([filledCount, targets[0]?.some(Boolean)]).toEqual(isSupported ? [3, true] : [0, false]);
      sender.stream.destroy();
      await pair.close();
    }),
  );

  test('transfers bytes in both directions, in order', () =>
    run(async (harness) => {
      const { client, server, close } = await connectPair(harness);
      client.stream.write([Buffer.from('hello '), Buffer.alloc(0), Buffer.from('there')]);
      server.stream.write([Buffer.from('good ')]);
      server.stream.write([Buffer.from('day')]);
      await waitUntil(harness, () => server.bytes.length === 11 && client.bytes.length === 8);
      expect([server.bytes.toString(), client.bytes.toString()]).toEqual(['hello there', 'good day']);
      client.stream.destroy();
      await waitUntil(harness, () => client.closes.length === 1 && server.closes.length === 1);
      await close();
    }));

  test('transfers several megabytes in chunks of varying size', () =>
    run(async (harness) => {
      const { client, server, close } = await connectPair(harness);
      const bytes = createPattern(3_000_000);
      let offset = 0;
      for (let size = 1; offset < bytes.length; size = (size * 7 + 3) % 200_000)
        client.stream.write([bytes.subarray(offset, (offset += size))]);
      await waitUntil(harness, () => server.received.reduce((sum, chunk) => sum + chunk.length, 0) === bytes.length);
      expect(sha256(server.bytes)).toBe(sha256(bytes));
      expect(client.stream.queuedBytes()).toBe(0);
      client.stream.destroy();
      await close();
    }));

  test('preserves order when small buffers alternate with buffers around the body chunk size', () =>
    run(async (harness) => {
      const { client, server, close } = await connectPair(harness);
      const sizes = [-1, 0, 0, 1, CHUNK_BYTES + 7].flatMap((excess) => [100, CHUNK_BYTES + excess]);
      const bytes = createPattern(sizes.reduce((sum, size) => sum + size));
      let offset = 0;
      client.stream.write(sizes.map((size) => bytes.subarray(offset, (offset += size))));
      client.stream.end();
      await waitUntil(harness, () => client.closes.length === 1 && server.closes.length === 1);
      expect(sha256(server.bytes)).toBe(sha256(bytes));
      expect(client.stream.queuedBytes()).toBe(0);
      await close();
    }));

  test.each(SIDES)('signals backpressure and drain when the %s pauses', (side) =>
    run(async (harness) => {
      const { client, server, close } = await connectPair(harness);
      const [sender, receiver] = side === 'server' ? [client, server] : [server, client];
      receiver.stream.pause();
      let writes = 0;
      // The kernel buffers absorb several megabytes, so keep writing until the stream stops draining.
      for (let drains = -1; drains < sender.drains && writes < 2000; await harness.sleep(100)) {
        drains = sender.drains;
        do writes++;
        while (sender.stream.write([Buffer.alloc(64 * 1024)]) && writes < 2000);
      }
      expect(writes).toBeLessThan(2000);
      expect(sender.stream.queuedBytes()).toBeGreaterThan(0);
      expect(receiver.received.length).toBeLessThan(2);
      const drainsBefore = sender.drains;
      receiver.stream.resume();
      await waitUntil(harness, () => sender.drains === drainsBefore + 1);
      await waitUntil(
        harness,
        () => receiver.received.reduce((sum, chunk) => sum + chunk.length, 0) === writes * 64 * 1024,
      );
      sender.stream.destroy();
      await close();
    }),
  );

  test('end() flushes earlier writes, then closes both ends cleanly', () =>
    run(async (harness) => {
      const { client, server, close } = await connectPair(harness);
      client.stream.write([createPattern(1_000_000)]);
      client.stream.end();
      client.stream.write([Buffer.from('too late')]);
      await waitUntil(harness, () => client.closes.length === 1 && server.closes.length === 1);
      expect(sha256(server.bytes)).toBe(sha256(createPattern(1_000_000)));
      expect([client.closes, server.closes]).toEqual([[null], [null]]);
      await close();
    }));

  test.each(SIDES)(
    'delivers nothing while the %s is paused, and preserves order if it pauses after each chunk',
    (side) =>
      run(async (harness) => {
        const { client, server, close } = await connectPair(harness);
        const [sender, receiver] = side === 'server' ? [client, server] : [server, client];
        let isPaused = false;
        let deliveriesWhilePaused = 0;
        receiver.onBytes = () => {
          if (isPaused) deliveriesWhilePaused++;
          isPaused = true;
          receiver.stream.pause();
        };
        sender.stream.write([createPattern(1_000_000)]);
        sender.stream.end();
        await waitUntil(harness, () => {
          isPaused = false;
          receiver.stream.resume();
          return receiver.closes.length === 1;
        });
        expect([deliveriesWhilePaused, sha256(receiver.bytes)]).toEqual([0, sha256(createPattern(1_000_000))]);
        await close();
      }),
  );

  test('destroy() closes both ends exactly once and delivers nothing afterward', () =>
    run(async (harness) => {
      const { client, server, close } = await connectPair(harness);
      server.stream.write([Buffer.from('x')]);
      client.stream.destroy();
      client.stream.destroy();
      client.stream.end();
      await waitUntil(harness, () => client.closes.length === 1 && server.closes.length === 1);
      await harness.sleep(50);
      expect(client.closes).toEqual([null]);
      expect(client.received).toEqual([]);
      expect(server.closes.length).toBe(1);
      server.stream.write([Buffer.from('y')]);
      await close();
    }));

  test('reports the bound port and rejects a port in use', () =>
    run(async (harness) => {
      const listener = await harness.network.listen(HOST, 0, () => {});
      expect(listener.port).toBeGreaterThan(0);
      await expect(harness.network.listen(HOST, listener.port, () => {})).rejects.toMatchObject({ code: 'EADDRINUSE' });
      await listener.close();
      await (await harness.network.listen(HOST, listener.port, () => {})).close();
    }));

  test('rejects a connection to a closed port', () =>
    run(async (harness) => {
      const listener = await harness.network.listen(HOST, 0, () => {});
      await listener.close();
      await expect(harness.network.dial({ host: HOST, port: listener.port }, 1000)).rejects.toMatchObject({
        code: 'ECONNREFUSED',
      });
    }));

  test('closing a listener leaves existing streams open', () =>
    run(async (harness) => {
      const { client, server, close } = await connectPair(harness);
      await close();
      client.stream.write([Buffer.from('still here')]);
      await waitUntil(harness, () => server.bytes.toString() === 'still here');
      client.stream.destroy();
      await waitUntil(harness, () => server.closes.length === 1);
    }));
});
