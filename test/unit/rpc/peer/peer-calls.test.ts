import { afterEach, beforeEach, describe, expect, jest, test } from '@jest/globals';
import { ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import type { BodyId, ClusterId, NodeId } from '../../../../src/common/domain/ids.ts';
import type { PeerTarget } from '../../../../src/common/domain/cluster/peer-identity.ts';
import { PROTOCOL_VERSIONS } from '../../../../src/common/domain/cluster/protocol-versions.ts';
import type { Position } from '../../../../src/common/domain/cluster/ring-position.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { ABSENT_REPLY, buildChunkFetch } from '../../../../src/rpc/peer/chunk-fetches.ts';
import type { CallOutcome } from '../../../../src/rpc/peer/peer-caller.ts';
import { decodeMessage, encodeMessage, FRAME_LIMITS } from '../../../../src/rpc/protocol/codec.ts';
import { FrameDecoder } from '../../../../src/rpc/protocol/frame.ts';
import { HELLO_TYPE } from '../../../../src/rpc/protocol/hello.ts';
import { MESSAGES, type RequestOf, type PeerReply, type PrepareRequest } from '../../../../src/rpc/protocol/message.ts';
import { encodeFakeHello } from './hello-bytes.ts';
import { CLUSTER_ID, runPeerSimulation, type PeerNode } from './peer-simulation.ts';
import type { SimNetwork } from '../../../simulation/harness/sim-network.ts';
import type { ByteStream } from '../../../../src/common/ports/byte-network.ts';

const A = 'a:1';
const B = 'b:1';
const C = 'c:1';
const FIND_SUCCESSOR: RequestOf<'find-successor'> = { kind: 'find-successor', position: 5 as Position, hops: 3 };
const toTarget = (advertise: string, idDigit: string | null = null): PeerTarget => ({
  advertise,
  nodeId: idDigit === null ? null : (idDigit.repeat(32) as NodeId),
});
const READ = { kind: 'read', epoch: 1, name: 'x', wantBody: true } as const;
const buildReadReply = (body: Buffer | null): PeerReply => ({
  kind: 'read-reply',
  epoch: 1,
  promised: ZERO_BALLOT,
  accepted: null,
  watermark: ZERO_BALLOT,
  body,
});
const neverReply = (): Promise<PeerReply> => new Promise(() => {});

function buildPrepareRequest(bytes: number): PrepareRequest {
  return {
    kind: 'prepare',
    epoch: 1,
    name: 'x',
    ballot: ZERO_BALLOT,
    origin: 'client',
    staged: { bodyId: '1'.repeat(32) as BodyId, digest: '2'.repeat(64) },
    body: Buffer.alloc(bytes, 3),
  };
}

/** Connects to node B without a handshake and discards what it sends. */
async function dialRaw(network: SimNetwork): Promise<{ stream: ByteStream; isClosed: () => boolean }> {
  const stream = await network.endpoint('evil:1').dial({ host: 'b', port: 1 }, 1000);
  let isClosed = false;
  stream.start({ onBytes: () => {}, onDrain: () => {}, onClose: () => void (isClosed = true) });
  return { stream, isClosed: () => isClosed };
}

describe('mixed protocol versions', () => {
  const NEWER_VERSION_REQUEST = { kind: 'capacity' } as const;
  const { min: OLD_VERSION, max } = PROTOCOL_VERSIONS;

  // Emulates a future protocol version that adds this request.
  beforeEach(() => {
    jest.replaceProperty(MESSAGES.capacity, 'minVersion', max + 1);
  });
  afterEach(() => {
    jest.restoreAllMocks();
  });

  test('sends only messages that the negotiated version supports, in both directions', async () => {
    await runPeerSimulation(31, {}, async ({ startNode: node }) => {
      const [a, b] = [await node(A, '1'), await node(B, '2')];
      a.self.versions = { min: OLD_VERSION, max: OLD_VERSION };
      b.self.versions = { min: OLD_VERSION, max: max + 1 };
      for (const [from, to] of [
        [a, B],
        [b, A],
      ] as const) {
        expect(await from.client.call(toTarget(to), NEWER_VERSION_REQUEST, 1000)).toMatchObject({
          kind: 'not-sent',
          detail: expect.stringContaining(`version ${OLD_VERSION}`),
        });
        expect(await from.client.call(toTarget(to), FIND_SUCCESSOR, 1000)).toMatchObject({ kind: 'reply' });
      }
    });
  });

  test('closes an open connection once the node requires a higher version than it has negotiated', async () => {
    await runPeerSimulation(33, {}, async ({ startNode: node }) => {
      const [a, b] = [await node(A, '1'), await node(B, '2')];
      a.self.versions = { min: OLD_VERSION, max: OLD_VERSION };
      expect(await a.client.call(toTarget(B), FIND_SUCCESSOR, 1000)).toMatchObject({ kind: 'reply' });
      b.self.versions = { min: max + 1, max: max + 1 };
      expect(await a.client.call(toTarget(B), FIND_SUCCESSOR, 1000)).toMatchObject({
        detail: expect.stringContaining(`requires at least version ${max + 1}`),
      });
    });
  });

  test('replies to an unsupported request with an error and keeps the connection open', async () => {
    await runPeerSimulation(32, {}, async ({ startNode: node, network, sleep }) => {
      (await node(B, '2')).self.versions = { min: OLD_VERSION, max: max + 1 };
      const stream = await network.endpoint('old:1').dial({ host: 'b', port: 1 }, 1000);
      const frames: PeerReply['kind'][] = [];
      const decoder = new FrameDecoder(FRAME_LIMITS);
      let isClosed = false;
      stream.start({
        onBytes: (bytes) => {
          decoder.push(bytes);
          for (let frame = decoder.next(); frame.kind === 'frame'; frame = decoder.next()) {
            const decoded = frame.type === HELLO_TYPE ? null : decodeMessage(frame);
            if (decoded?.kind === 'message') frames.push(decoded.message.kind as PeerReply['kind']);
          }
        },
        onDrain: () => {},
        onClose: () => {
          isClosed = true;
        },
      });
      stream.write([encodeFakeHello()]);
      for (const [i, request] of ([NEWER_VERSION_REQUEST, FIND_SUCCESSOR] as const).entries()) {
        const encoded = encodeMessage(request, { reqId: i + 1, epoch: 1, timeoutMs: 1000 });
        if (encoded.kind === 'encoded') stream.write(encoded.chunks);
      }
      await sleep(500);
      expect(frames).toEqual(['fault', 'find-successor-reply']);
      expect(isClosed).toBe(false);
      stream.destroy();
    });
  });
});

describe('a successful call', () => {
  test('returns the reply and the responder ID', async () => {
    await runPeerSimulation(1, {}, async ({ startNode: node }) => {
      const [a, b] = [await node(A, '1'), await node(B, '2')];
      const outcome = await a.client.call(toTarget(B, '2'), FIND_SUCCESSOR, 1000);
      expect(outcome).toMatchObject({
        kind: 'reply',
        from: b.self.identity.nodeId,
        reply: { kind: 'find-successor-reply', hops: 4 },
      });
    });
  });

  test('transfers bodies intact in both directions', async () => {
    await runPeerSimulation(2, { splitProbability: 0.5 }, async ({ startNode: node }) => {
      const [a, b] = [await node(A, '1'), await node(B, '2')];
      let storedBody: Buffer | null = null;
      b.handle = (_from, request) => {
        if (request.kind === 'prepare') storedBody = request.body && Buffer.from(request.body);
        return Promise.resolve(
          request.kind === 'prepare' ? { kind: 'stale-epoch', epoch: 2, layout: null } : buildReadReply(storedBody),
        );
      };
      for (const bytes of [0, 1, 4096, 128 * 1024]) {
        expect((await a.client.call(toTarget(B), buildPrepareRequest(bytes), 1000)).kind).toBe('reply');
        expect(await a.client.call(toTarget(B), READ, 1000)).toMatchObject({
          kind: 'reply',
          reply: { body: Buffer.alloc(bytes, 3) },
        });
      }
    });
  });

  test('shares one connection per channel (control or data) and matches out-of-order replies', async () => {
    await runPeerSimulation(3, { splitProbability: 0.2 }, async ({ startNode: node, network, sim }) => {
      const [a, b] = [await node(A, '1'), await node(B, '2')];
      b.handle = async (_from, request) => {
        await sim.clock.sleep(sim.random.float() * 50);
        return request.kind === 'read'
          ? { kind: 'stale-epoch', epoch: request.epoch, layout: null }
          : { kind: 'layout-reply', layout: null };
      };
      const outcomes = await Promise.all(
        Array.from({ length: 60 }, (_, epoch) => a.client.call(toTarget(B), { ...READ, epoch }, 1000)),
      );
      outcomes.forEach((outcome, epoch) => expect(outcome).toMatchObject({ kind: 'reply', reply: { epoch } }));
      expect(network.connectionCount(A)).toBe(1);
      await a.client.call(toTarget(B), { kind: 'layout-fetch' }, 1000);
      expect(network.connectionCount(A)).toBe(2);
    });
  });

  test('opens more data connections under load, up to the limit', async () => {
    await runPeerSimulation(4, {}, async ({ startNode: node, network, sleep }) => {
      const [a, b] = [await node(A, '1', { busyCallThreshold: 4, dataConnectionsMax: 3 }), await node(B, '2')];
      b.handle = neverReply;
      for (let i = 0; i < 40; i++) {
        void a.client.call(toTarget(B), READ, 60_000);
        await sleep(5);
      }
      expect(network.connectionCount(A)).toBe(3);
    });
  });

  test('opens fewer data connections once the cluster has grown', async () => {
    await runPeerSimulation(4, {}, async ({ startNode: node, network, sleep }) => {
      const options = { busyCallThreshold: 4, dataConnectionsMax: 8, acceptedConnectionsMax: 5_000 };
      const [a, b] = [await node(A, '1', options), await node(B, '2')];
      b.handle = neverReply;
      for (let i = 0; i < 40; i++) {
        void a.client.call(toTarget(B), READ, 60_000);
        a.self.memberCount = 1_000;
        await sleep(5);
      }
      expect(network.connectionCount(A)).toBe(1);
    });
  });

  test('to the local node bypasses the network, starts asynchronously and respects its deadline', async () => {
    await runPeerSimulation(5, {}, async ({ startNode: node, network }) => {
      const a = await node(A, '1');
      let started = false;
      const defaultHandler = a.handle;
      a.handle = (...request) => {
        started = true;
        return defaultHandler(...request);
      };
      const call = a.client.call(toTarget(A, '1'), FIND_SUCCESSOR, 1000);
      expect(started).toBe(false);
      expect(await call).toMatchObject({ kind: 'reply', reply: { hops: 4 } });
      expect(await a.client.call(toTarget(A), FIND_SUCCESSOR, 1000)).toMatchObject({ kind: 'reply' });
      expect(await a.client.call(toTarget(A, '9'), FIND_SUCCESSOR, 1000)).toMatchObject({ kind: 'wrong-node' });
      a.handle = neverReply;
      expect(await a.client.call(toTarget(A), FIND_SUCCESSOR, 100)).toMatchObject({ kind: 'no-reply' });
      expect(network.connectionCount(A)).toBe(0);
    });
  });

  test('propagates the remaining deadline', async () => {
    await runPeerSimulation(6, { latencyMinMs: 50, latencyMaxMs: 50 }, async ({ startNode: node }) => {
      const [a, b] = [await node(A, '1'), await node(B, '2')];
      const deadlines: number[] = [];
      b.handle = (_from, _request, remainingMs) => {
        deadlines.push(remainingMs);
        return Promise.resolve({ kind: 'layout-reply', layout: null });
      };
      await a.client.call(toTarget(B), { kind: 'layout-fetch' }, 1000);
      // Dialing and HELLO took two round trips before the request was sent.
      expect(deadlines).toEqual([800]);
    });
  });
});

describe('a failed call', () => {
  test('reports "not-sent" if the connection is refused, and fails immediately during backoff', async () => {
    await runPeerSimulation(7, {}, async ({ startNode: node, sim }) => {
      const a = await node(A, '1');
      expect(await a.client.call(toTarget(B), FIND_SUCCESSOR, 1000)).toMatchObject({ kind: 'not-sent' });
      const before = sim.clock.nowMs();
      expect(await a.client.call(toTarget(B), FIND_SUCCESSOR, 1000)).toMatchObject({ kind: 'not-sent' });
      expect(sim.clock.nowMs()).toBe(before);
      expect(a.meter.value('dht_peer_connection_failures_total', { reason: 'refused' })).toBe(1);
    });
  });

  test('reports "not-sent" if the address is invalid', async () => {
    await runPeerSimulation(8, {}, async ({ startNode: node }) => {
      const a = await node(A, '1');
      expect(await a.client.call(toTarget('nonsense'), FIND_SUCCESSOR, 1000)).toMatchObject({ kind: 'not-sent' });
    });
  });

  test('reports "not-sent" if it times out before connecting', async () => {
    await runPeerSimulation(9, {}, async ({ startNode: node, network, sim }) => {
      const a = await node(A, '1');
      await node(B, '2');
      network.block(A, B);
      const before = sim.clock.nowMs();
      expect(await a.client.call(toTarget(B), FIND_SUCCESSOR, 500)).toMatchObject({ kind: 'not-sent' });
      expect(sim.clock.nowMs() - before).toBe(500);
    });
  });

  test('reports "no-reply" if it times out after being sent', async () => {
    await runPeerSimulation(10, {}, async ({ startNode: node, sim }) => {
      const [a, b] = [await node(A, '1'), await node(B, '2')];
      b.handle = neverReply;
      await a.client.call(toTarget(B), { kind: 'layout-fetch' }, 10);
      const before = sim.clock.nowMs();
      const [slow, quick] = [
        a.client.call(toTarget(B), FIND_SUCCESSOR, 400),
        a.client.call(toTarget(B), FIND_SUCCESSOR, 300),
      ];
      expect(await quick).toMatchObject({ kind: 'no-reply' });
      expect(sim.clock.nowMs() - before).toBe(300);
      expect(await slow).toMatchObject({ kind: 'no-reply' });
      expect(sim.clock.nowMs() - before).toBe(400);
    });
  });

  test('reports "no-reply" if the connection breaks after it was sent', async () => {
    await runPeerSimulation(11, {}, async ({ startNode: node, crash, sleep }) => {
      const [a, b] = [await node(A, '1'), await node(B, '2')];
      b.handle = neverReply;
      const call = a.client.call(toTarget(B), FIND_SUCCESSOR, 60_000);
      await sleep(100);
      crash(B);
      expect(await call).toMatchObject({ kind: 'no-reply' });
    });
  });

  test('never reports "not-sent" if the request was delivered', async () => {
    const counts = { reply: 0, 'no-reply': 0, 'not-sent': 0, 'wrong-node': 0 };
    for (let seed = 100; seed < 140; seed++) {
      await runPeerSimulation(
        seed,
        { resetProbability: 0.05, splitProbability: 0.3, lossProbability: 0.05 },
        async ({ startNode: node, sleep, sim }) => {
          const [a, b] = [await node(A, '1'), await node(B, '2')];
          const deliveredOffsets = new Set<number>();
          b.handle = async (_from, request) => {
            if (request.kind === 'chunk-fetch') deliveredOffsets.add(request.offset);
            await sim.clock.sleep(sim.random.float() * 40);
            return ABSENT_REPLY;
          };
          const outcomes: CallOutcome<'chunk-fetch'>[] = [];
          for (let offset = 0; offset < 60; offset++) {
            void a.client
              .call(
                toTarget(B),
                buildChunkFetch({ key: objectKey('x', 32), bodyId: '1'.repeat(32) as BodyId, offset, length: 1 }),
                300,
              )
              .then((outcome) => {
                outcomes[offset] = outcome;
              });
            await sleep(sim.random.float() * 20);
          }
          await sleep(1000);
          expect(Object.keys(outcomes).length).toBe(60);
          outcomes.forEach((outcome, offset) => {
            if (outcome.kind === 'not-sent') expect(deliveredOffsets.has(offset)).toBe(false);
            if (outcome.kind === 'reply') expect(deliveredOffsets.has(offset)).toBe(true);
          });
          for (const { kind } of outcomes) counts[kind]++;
        },
      );
    }
    expect(counts).toMatchObject({ 'wrong-node': 0 });
    for (const kind of ['reply', 'no-reply', 'not-sent'] as const) expect(counts[kind]).toBeGreaterThan(50);
  });
});

describe('a peer', () => {
  test('is reachable within a second of restarting', async () => {
    await runPeerSimulation(12, {}, async ({ startNode: node, crash, sleep, sim }) => {
      const a = await node(A, '1');
      await node(B, '2');
      expect((await a.client.call(toTarget(B), FIND_SUCCESSOR, 500)).kind).toBe('reply');
      crash(B);
      for (let i = 0; i < 20; i++) {
        await sleep(500);
        expect((await a.client.call(toTarget(B), FIND_SUCCESSOR, 500)).kind).not.toBe('reply');
      }
      await node(B, '2');
      const startedAt = sim.clock.nowMs();
      while ((await a.client.call(toTarget(B), FIND_SUCCESSOR, 500)).kind !== 'reply') await sleep(50);
      expect(sim.clock.nowMs() - startedAt).toBeLessThan(1000);
    });
  });

  test('is reachable soon after a partition heals', async () => {
    await runPeerSimulation(13, {}, async ({ startNode: node, network, sleep, sim }) => {
      const a = await node(A, '1');
      await node(B, '2');
      await a.client.call(toTarget(B), FIND_SUCCESSOR, 500);
      network.block(B, A);
      for (let i = 0; i < 16; i++) {
        void a.client.call(toTarget(B), FIND_SUCCESSOR, 500).then((outcome) => {
          expect(outcome.kind).not.toBe('reply');
        });
        await sleep(500);
      }
      await sleep(500);
      network.healAll();
      const startedAt = sim.clock.nowMs();
      while ((await a.client.call(toTarget(B), FIND_SUCCESSOR, 500)).kind !== 'reply') await sleep(50);
      expect(sim.clock.nowMs() - startedAt).toBeLessThan(1500);
    });
  });

  test('with an unexpected node ID receives no request but is reported to onPeerSeen', async () => {
    await runPeerSimulation(14, {}, async ({ startNode: node }) => {
      const [a, b] = [await node(A, '1'), await node(B, '2')];
      let calls = 0;
      b.handle = () => {
        calls++;
        return neverReply();
      };
      expect(await a.client.call(toTarget(B, '3'), FIND_SUCCESSOR, 500)).toMatchObject({ kind: 'wrong-node' });
      expect(calls).toBe(0);
      expect(a.peerContacts).toMatchObject([
        { peer: { nodeId: '2'.repeat(32), advertise: B }, epoch: 1, bootPosition: { bootCount: 1, position: 100 } },
      ]);
    });
  });

  test('from another cluster is rejected, counted and logged', async () => {
    await runPeerSimulation(15, {}, async ({ startNode: node }) => {
      const [a, b] = [await node(A, '1'), await node(B, '2')];
      b.self.clusterId = 'd'.repeat(32) as ClusterId;
      expect(await a.client.call(toTarget(B), FIND_SUCCESSOR, 500)).toMatchObject({
        kind: 'wrong-node',
        detail: expect.stringContaining('cluster'),
      });
      expect(b.meter.value('dht_peer_handshake_failures_total', { reason: 'cluster_id' })).toBe(1);
      expect(b.log.lines).toMatchObject([{ level: 'warn', fields: { code: 'DHT_ERR_CLUSTER_FOREIGN' } }]);
      expect(b.peerContacts).toEqual([]);
    });
  });

  test('that has not joined a cluster may send control requests but not data requests', async () => {
    await runPeerSimulation(16, {}, async ({ startNode: node }) => {
      const [a, b] = [await node(A, '1'), await node(B, '2')];
      a.self.clusterId = null;
      expect(await a.client.call(toTarget(B), FIND_SUCCESSOR, 500)).toMatchObject({ kind: 'reply' });
      expect(await a.client.call(toTarget(B), READ, 500)).toMatchObject({
        kind: 'reply',
        reply: { kind: 'fault', code: 'DHT_ERR_CLUSTER_FOREIGN' },
      });
      a.self.clusterId = CLUSTER_ID;
      b.handle = () => Promise.resolve(buildReadReply(null));
      expect(await a.client.call(toTarget(B), READ, 500)).toMatchObject({
        kind: 'reply',
        reply: { kind: 'read-reply' },
      });
    });
  });

  test('is disconnected when it joins a different cluster', async () => {
    await runPeerSimulation(17, {}, async ({ startNode: node }) => {
      const a = await node(A, '1');
      await node(B, '2');
      a.self.clusterId = null;
      expect((await a.client.call(toTarget(B), FIND_SUCCESSOR, 500)).kind).toBe('reply');
      a.self.clusterId = 'd'.repeat(32) as ClusterId;
      expect((await a.client.call(toTarget(B), FIND_SUCCESSOR, 500)).kind).toBe('no-reply');
      expect(await a.client.call(toTarget(B), FIND_SUCCESSOR, 500)).toMatchObject({ kind: 'wrong-node' });
    });
  });

  test('reports its epoch in every frame', async () => {
    await runPeerSimulation(18, {}, async ({ startNode: node }) => {
      const [a, b] = [await node(A, '1'), await node(B, '2')];
      await a.client.call(toTarget(B), FIND_SUCCESSOR, 500);
      b.self.epoch = 7;
      await a.client.call(toTarget(B), FIND_SUCCESSOR, 500);
      await a.client.call(toTarget(B), FIND_SUCCESSOR, 500);
      expect(a.peerContacts.map(({ epoch }) => epoch)).toEqual([1, 7]);
    });
  });
});

describe('a server', () => {
  test('limits concurrent requests per connection and eventually serves all of them', async () => {
    await runPeerSimulation(19, {}, async ({ startNode: node, sim }) => {
      const [a, b] = [await node(A, '1', { dataConnectionsMax: 1 }), await node(B, '2', { requestsInFlightMax: 8 })];
      let inFlight = 0;
      let maxInFlight = 0;
      b.handle = async () => {
        maxInFlight = Math.max(maxInFlight, ++inFlight);
        await sim.clock.sleep(1);
        inFlight--;
        return buildReadReply(null);
      };
      const outcomes = await Promise.all(Array.from({ length: 200 }, () => a.client.call(toTarget(B), READ, 10_000)));
      expect(outcomes.every((outcome) => outcome.kind === 'reply')).toBe(true);
      expect(maxInFlight).toBe(8);
    });
  });

  test('drops requests that expire while queued', async () => {
    await runPeerSimulation(20, {}, async ({ startNode: node, sim }) => {
      const [a, b] = [await node(A, '1', { dataConnectionsMax: 1 }), await node(B, '2', { requestsInFlightMax: 1 })];
      let startedCount = 0;
      b.handle = async () => {
        startedCount++;
        await sim.clock.sleep(80);
        return buildReadReply(null);
      };
      await Promise.all(Array.from({ length: 20 }, () => a.client.call(toTarget(B), READ, 200)));
      await sim.clock.sleep(1000);
      expect(startedCount).toBeLessThan(5);
      expect(b.meter.value('dht_peer_dropped_frames_total', { reason: 'expired' })).toBe(20 - startedCount);
    });
  });

  test('replaces an oversized reply with an error', async () => {
    await runPeerSimulation(21, {}, async ({ startNode: node }) => {
      const [a, b] = [await node(A, '1'), await node(B, '2')];
      b.handle = () => Promise.resolve(buildReadReply(Buffer.alloc(200_000)));
      expect(await a.client.call(toTarget(B), READ, 500)).toMatchObject({
        kind: 'reply',
        reply: { kind: 'fault', code: 'DHT_ERR_INTERNAL' },
      });
    });
  });

  test('bounds buffering for a peer that stops reading, then disconnects it', async () => {
    await runPeerSimulation(22, {}, async ({ startNode: node, network, sim }) => {
      const b = await node(B, '2', { queuedBytesMax: 1024 * 1024, requestsInFlightMax: 8 });
      let startedCount = 0;
      b.handle = () => {
        startedCount++;
        return Promise.resolve(buildReadReply(Buffer.alloc(128 * 1024)));
      };
      const { stream, isClosed } = await dialRaw(network);
      stream.write([encodeFakeHello()]);
      await sim.clock.sleep(100);
      stream.pause();
      for (let i = 1; i <= 100; i++) {
        const read = encodeMessage(READ, { reqId: i, epoch: 1, timeoutMs: 1_000_000 });
        if (read.kind === 'encoded') stream.write(read.chunks);
      }
      await sim.clock.sleep(5000);
      expect(startedCount).toBeLessThan(30);
      expect(isClosed()).toBe(false);
      await sim.clock.sleep(7000);
      expect(isClosed()).toBe(true);
      expect(b.meter.value('dht_peer_connection_failures_total', { reason: 'stalled' })).toBe(1);
    });
  });

  test('closes connections that exceed the connection limit', async () => {
    await runPeerSimulation(23, {}, async ({ startNode: node, network, sleep }) => {
      const b = await node(B, '2', { acceptedConnectionsMax: 3 });
      for (let i = 0; i < 10; i++) await dialRaw(network);
      await sleep(10);
      expect(network.connectionCount(B)).toBe(3);
      // Connections that never send HELLO time out.
      await sleep(5000);
      expect(network.connectionCount(B)).toBe(0);
      expect(b.meter.value('dht_peer_handshake_failures_total', { reason: 'timeout' })).toBe(3);
    });
  });
});

describe('a server at its connection limit', () => {
  test('evicts connections that have not completed the handshake in order to admit members', async () => {
    await runPeerSimulation(25, {}, async ({ startNode: node, network, sleep }) => {
      const [a, c] = [await node(A, '1'), await node(C, '3')];
      await node(B, '2', { acceptedConnectionsMax: 3 });
      expect((await a.client.call(toTarget(B), FIND_SUCCESSOR, 500)).kind).toBe('reply');
      for (let i = 0; i < 100; i++) await dialRaw(network);
      expect((await c.client.call(toTarget(B), FIND_SUCCESSOR, 500)).kind).toBe('reply');
      await sleep(10);
      expect(network.connectionCount(B)).toBe(3);
      expect((await a.client.call(toTarget(B), FIND_SUCCESSOR, 500)).kind).toBe('reply');
      expect(a.meter.value('dht_peer_connection_failures_total', { reason: 'reset' })).toBe(0);
    });
  });

  test('evicts a non-member, but not a member, to admit a new connection', async () => {
    await runPeerSimulation(26, {}, async ({ startNode: node }) => {
      const [a, c] = [await node(A, '1'), await node(C, '3')];
      const b = await node(B, '2', { acceptedConnectionsMax: 1 });
      b.self.isMember = false;
      expect((await a.client.call(toTarget(B), FIND_SUCCESSOR, 500)).kind).toBe('reply');
      expect((await c.client.call(toTarget(B), FIND_SUCCESSOR, 500)).kind).toBe('reply');
      b.self.isMember = true;
      expect((await a.client.call(toTarget(B), FIND_SUCCESSOR, 500)).kind).toBe('not-sent');
    });
  });
});

describe('invalid input', () => {
  async function expectDisconnect(
    bytes: (node: PeerNode) => readonly Buffer[],
    check: (b: PeerNode) => void,
  ): Promise<void> {
    await runPeerSimulation(24, {}, async ({ startNode: node, network, sleep }) => {
      const [a, b] = [await node(A, '1'), await node(B, '2')];
      let calls = 0;
      const defaultHandler = b.handle;
      b.handle = (...request) => {
        calls++;
        return defaultHandler(...request);
      };
      const { stream, isClosed } = await dialRaw(network);
      stream.write(bytes(b));
      await sleep(100);
      expect(isClosed()).toBe(true);
      expect(calls).toBe(0);
      check(b);
      // Other connections are unaffected.
      expect((await a.client.call(toTarget(B), FIND_SUCCESSOR, 500)).kind).toBe('reply');
    });
  }

  test('closes the connection on non-protocol bytes', async () => {
    await expectDisconnect(
      () => [Buffer.from('GET / HTTP/1.1\r\nhost: b\r\n\r\n'.repeat(10))],
      (b) => {
        expect(b.meter.value('dht_peer_handshake_failures_total', { reason: 'protocol' })).toBe(1);
        expect(b.log.lines).toMatchObject([{ level: 'warn', fields: { code: 'DHT_ERR_PEER_PROTOCOL' } }]);
      },
    );
  });

  test('closes the connection on a request before HELLO', async () => {
    const read = encodeMessage(FIND_SUCCESSOR, { reqId: 1, epoch: 1, timeoutMs: 1000 });
    await expectDisconnect(
      () => (read.kind === 'encoded' ? read.chunks.map((chunk) => Buffer.from(chunk)) : []),
      () => {},
    );
  });

  test('closes the connection on an oversized frame', async () => {
    const oversizedFrame = Buffer.alloc(40);
    encodeFakeHello().copy(oversizedFrame, 0, 0, 40);
    oversizedFrame.writeUInt32BE(1 << 30, 32);
    await expectDisconnect(
      () => [oversizedFrame],
      () => {},
    );
  });

  test('closes the connection on an unsolicited reply', async () => {
    const reply = encodeMessage({ kind: 'notify-reply' }, { reqId: 1, epoch: 1, timeoutMs: 0 });
    await expectDisconnect(
      () => [encodeFakeHello(), ...(reply.kind === 'encoded' ? reply.chunks.map((chunk) => Buffer.from(chunk)) : [])],
      () => {},
    );
  });
});

test('runs are deterministic for a given seed', async () => {
  const run = (seed: number): Promise<string> =>
    runPeerSimulation(
      seed,
      { resetProbability: 0.02, splitProbability: 0.3, lossProbability: 0.1 },
      async ({ startNode: node, sleep }) => {
        const [a, b] = [await node(A, '1'), await node(B, '2')];
        for (let i = 0; i < 50; i++) {
          void a.client.call(toTarget(B), FIND_SUCCESSOR, 200);
          void b.client.call(toTarget(A), READ, 200);
          await sleep(7);
        }
      },
    );
  expect(await run(77)).toBe(await run(77));
  expect(await run(77)).not.toBe(await run(78));
});
