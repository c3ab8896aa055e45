/**
 * Tests the peer connections that carry large object bodies: ordering, backpressure and isolation from small calls. A
 * `stage` request uploads one chunk.
 */
import { beforeAll, describe, expect, test } from '@jest/globals';
import { ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import { countAllocatedChunks, freeBody, isPageAligned } from '../../../../src/common/domain/bodies/body-memory.ts';
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import { MAX_FRAME_BODY_BYTES, MAX_INLINE_BODY_BYTES } from '../../../../src/common/domain/limits.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { ABSENT_REPLY, buildChunkFetch } from '../../../../src/rpc/peer/chunk-fetches.ts';
import type { CallOutcome } from '../../../../src/rpc/peer/peer-caller.ts';
import { encodeMessage } from '../../../../src/rpc/protocol/codec.ts';
import { buildFault, type PeerReply, type StageRequest } from '../../../../src/rpc/protocol/message.ts';
import { encodeFakeHello } from './hello-bytes.ts';
import { CLUSTER_ID, runPeerSimulation } from './peer-simulation.ts';
import { reclaimLeakedChunks } from '../../../support/chunk-pool.ts';

beforeAll(reclaimLeakedChunks);

const A = 'a:1';
const B = { advertise: 'b:1', nodeId: null };
const CHUNK_BYTES = 256 * 1024;
/** The connection that carries the `dial-back` requests of uploads. */
const DATA_CONNECTIONS = 1;
const bodyId = (n: number): BodyId => n.toString(16).padStart(32, '0') as BodyId;
const stageRequest = (body: number, offset: number, bytes = 64): StageRequest => ({
  kind: 'stage',
  name: 'x',
  bodyId: bodyId(body),
  freesSpace: false,
  offset,
  end: null,
  chunks: [Buffer.alloc(bytes, offset)],
});
const stageReply = (length: number): PeerReply => ({ kind: 'stage-reply', state: 'ok', length });
const fetchRequest = (offset: number, length: number) =>
  buildChunkFetch({ key: objectKey('x', 32), bodyId: bodyId(1), offset, length });
const READ = { kind: 'read', epoch: 1, name: 'x', wantBody: false } as const;
const readReply: PeerReply = {
  kind: 'read-reply',
  epoch: 1,
  promised: ZERO_BALLOT,
  accepted: null,
  watermark: ZERO_BALLOT,
  body: null,
};

describe('large body transfer', () => {
  test('delivers chunks of any size intact and in order across concurrent uploads', async () => {
    await runPeerSimulation(1, { splitProbability: 0.4, lossProbability: 0.1 }, async ({ startNode: node }) => {
      const [a, b] = [await node(A, '1'), await node(B.advertise, '2')];
      const sizes = [1, 5000, CHUNK_BYTES, MAX_FRAME_BODY_BYTES, 0, 70_000, 2 * CHUNK_BYTES + 1];
      const offsetsByBody = new Map<BodyId, number[]>();
      b.handle = (_from, request) => {
        if (request.kind !== 'stage') throw new Error(request.kind);
        expect(Buffer.concat(request.chunks).equals(Buffer.alloc(sizes[request.offset] ?? 0, request.offset))).toBe(
          true,
        );
        offsetsByBody.set(request.bodyId, [...(offsetsByBody.get(request.bodyId) ?? []), request.offset]);
        return Promise.resolve(stageReply(1));
      };
      const calls: Promise<CallOutcome<'stage'>>[] = [];
      for (const [offset, bytes] of sizes.entries()) {
        for (let body = 0; body < 12; body++) calls.push(a.client.call(B, stageRequest(body, offset, bytes), 60_000));
      }
      for (const outcome of await Promise.all(calls)) expect(outcome).toMatchObject({ kind: 'reply' });
      expect([...offsetsByBody.values()]).toEqual(Array.from({ length: 12 }, () => sizes.map((_, offset) => offset)));
    });
  });

  test('uses one connection per body and at most four in total', async () => {
    await runPeerSimulation(2, {}, async ({ startNode: node, network, sleep }) => {
      const [a, b] = [await node(A, '1'), await node(B.advertise, '2')];
      b.handle = () => Promise.resolve(stageReply(1));
      for (let offset = 0; offset < 40; offset++) void a.client.call(B, stageRequest(1, offset, CHUNK_BYTES), 60_000);
      await sleep(5000);
      expect(network.connectionCount(A)).toBe(1 + DATA_CONNECTIONS);
      await Promise.all(Array.from({ length: 100 }, (_, body) => a.client.call(B, stageRequest(body, 0), 60_000)));
      expect(network.connectionCount(A)).toBe(4 + DATA_CONNECTIONS);
    });
  });

  test('receives fetched chunks in pooled buffers', async () => {
    const before = countAllocatedChunks();
    await runPeerSimulation(6, {}, async ({ startNode: node }) => {
      const [a, b] = [await node(A, '1'), await node(B.advertise, '2')];
      b.handle = () =>
        Promise.resolve({
          ...ABSENT_REPLY,
          state: 'intact',
          size: 40 * CHUNK_BYTES,
          body: Buffer.alloc(CHUNK_BYTES, 7),
        });
      for (let i = 0; i < 40; i++) {
        const outcome = await a.client.call(B, fetchRequest(i * CHUNK_BYTES, CHUNK_BYTES), 60_000);
        const body = outcome.kind === 'reply' && 'body' in outcome.reply ? outcome.reply.body : null;
        expect([body?.length, body?.at(-1), countAllocatedChunks()]).toEqual([CHUNK_BYTES, 7, before + 1]);
        if (body !== null) freeBody(body);
      }
    });
    expect(countAllocatedChunks()).toBe(before);
  });

  test('receives the chunks of a message in aligned buffers, and counts each toward the limit', async () => {
    const before = countAllocatedChunks();
    await runPeerSimulation(7, {}, async ({ startNode: node, sleep }) => {
      const [a, b] = [await node(A, '1'), await node(B.advertise, '2', { bodyRequestsInFlightMax: 8 })];
      const received: Buffer[] = [];
      b.handle = async (_from, request) => {
        if (request.kind === 'stage') received.push(...request.chunks);
        await sleep(2000);
        return stageReply(1);
      };
      const calls = [0, 1, 2].map((offset) => a.client.call(B, stageRequest(1, offset, MAX_FRAME_BODY_BYTES), 60_000));
      await sleep(1000);
      expect(received.map(isPageAligned)).toEqual(Array<boolean>(8).fill(true));
      await Promise.all(calls);
    });
    expect(countAllocatedChunks()).toBeLessThanOrEqual(before);
  });

  test('does not reuse the chunks of a failed request, which a write may still hold', async () => {
    await runPeerSimulation(8, {}, async ({ startNode: node }) => {
      const [a, b] = [await node(A, '1'), await node(B.advertise, '2')];
      const received: Buffer[] = [];
      b.handle = (_from, request) => {
        if (request.kind === 'stage') received.push(...request.chunks);
        return Promise.resolve(buildFault('DHT_ERR_OVERLOADED', 'the disk is slow'));
      };
      for (const offset of [1, 2]) await a.client.call(B, stageRequest(1, offset, CHUNK_BYTES), 60_000);
      expect(received.map((chunk) => chunk[0])).toEqual([1, 2]);
    });
  });

  test('applies backpressure without failing calls or blocking other channels', async () => {
    await runPeerSimulation(3, {}, async ({ startNode: node, sleep }) => {
      const [a, b] = [await node(A, '1'), await node(B.advertise, '2', { bodyRequestsInFlightMax: 4 })];
      let isUnblocked = false;
      let inFlight = 0;
      let maxInFlight = 0;
      b.handle = async (_from, request) => {
        if (request.kind !== 'stage')
          return request.kind === 'read' ? readReply : { kind: 'layout-reply', layout: null };
        maxInFlight = Math.max(maxInFlight, ++inFlight);
        while (!isUnblocked) await sleep(10);
        inFlight--;
        return stageReply(1);
      };
      const outcomes: CallOutcome<'stage'>[] = [];
      // Far more than the send queue limit of the other channels.
      const calls = Array.from({ length: 64 }, (_, offset) =>
        a.client.call(B, stageRequest(1, offset, CHUNK_BYTES), 60_000).then((outcome) => {
          outcomes.push(outcome);
        }),
      );
      await sleep(1000);
      expect(outcomes).toEqual([]);
      expect(maxInFlight).toBe(4);
      expect(a.meter.value('dht_peer_bytes_total', { direction: 'out' })).toBeLessThan(8 * CHUNK_BYTES);
      expect(await a.client.call(B, READ, 20)).toMatchObject({ kind: 'reply' });
      expect(await a.client.call(B, { kind: 'layout-fetch' }, 20)).toMatchObject({ kind: 'reply' });
      isUnblocked = true;
      await Promise.all(calls);
      expect(outcomes.every(({ kind }) => kind === 'reply')).toBe(true);
      expect(maxInFlight).toBe(4);
    });
  });

  test('never sends a chunk that times out in the queue', async () => {
    await runPeerSimulation(4, {}, async ({ startNode: node, sleep }) => {
      const [a, b] = [await node(A, '1'), await node(B.advertise, '2', { bodyRequestsInFlightMax: 1 })];
      const started: number[] = [];
      b.handle = async (_from, request) => {
        if (request.kind === 'stage') started.push(request.offset);
        await sleep(1000);
        return stageReply(1);
      };
      const before = [0, 1, 2].map((offset) => a.client.call(B, stageRequest(1, offset, MAX_FRAME_BODY_BYTES), 10_000));
      const shortDeadlineCall = a.client.call(B, stageRequest(1, 3, MAX_FRAME_BODY_BYTES), 300);
      const last = a.client.call(B, stageRequest(1, 4), 10_000);
      expect(await shortDeadlineCall).toMatchObject({ kind: 'not-sent' });
      for (const call of [...before, last]) expect(await call).toMatchObject({ kind: 'reply' });
      expect(started).toEqual([0, 1, 2, 4]);
    });
  });

  test('fails pending chunks when the connection breaks, then reconnects', async () => {
    await runPeerSimulation(5, {}, async ({ startNode: node, crash, sim, sleep }) => {
      const a = await node(A, '1');
      const b = await node(B.advertise, '2', { bodyRequestsInFlightMax: 1 });
      b.handle = () => new Promise(() => {});
      const calls = Array.from({ length: 20 }, (_, offset) =>
        a.client.call(B, stageRequest(1, offset, CHUNK_BYTES), 60_000),
      );
      await sleep(100);
      crash(B.advertise);
      const crashedAtMs = sim.clock.nowMs();
      const kinds = (await Promise.all(calls)).map(({ kind }) => kind);
      expect(sim.clock.nowMs() - crashedAtMs).toBeLessThan(100);
      const sentCount = kinds.indexOf('not-sent');
      expect(sentCount).toBeGreaterThan(0);
      expect(kinds).toEqual(kinds.map((_, i) => (i < sentCount ? 'no-reply' : 'not-sent')));
      const restarted = await node(B.advertise, '2');
      restarted.handle = () => Promise.resolve(stageReply(7));
      expect(await a.client.call(B, stageRequest(1, 0), 1000)).toMatchObject({ kind: 'reply', reply: { length: 7 } });
    });
  });

  test('is rejected if the sender does not belong to a cluster', async () => {
    await runPeerSimulation(6, {}, async ({ startNode: node }) => {
      const a = await node(A, '1');
      await node(B.advertise, '2');
      a.self.clusterId = null;
      expect(await a.client.call(B, stageRequest(1, 0), 500)).toMatchObject({
        kind: 'reply',
        reply: { kind: 'fault', code: 'DHT_ERR_CLUSTER_FOREIGN' },
      });
      a.self.clusterId = CLUSTER_ID;
    });
  });
});

describe('body fetch', () => {
  test('spreads 1 MiB requests over the least loaded connections, with bounded server concurrency', async () => {
    await runPeerSimulation(7, {}, async ({ startNode: node, network, sleep }) => {
      const [a, b] = [await node(A, '1'), await node(B.advertise, '2', { bodyRequestsInFlightMax: 4 })];
      let inFlight = 0;
      let maxInFlight = 0;
      b.handle = async (_from, request) => {
        if (request.kind !== 'chunk-fetch') throw new Error(request.kind);
        maxInFlight = Math.max(maxInFlight, ++inFlight);
        await sleep(1);
        inFlight--;
        return { ...ABSENT_REPLY, state: 'intact', size: 1, body: Buffer.alloc(request.length, request.offset) };
      };
      expect(await a.client.call(B, fetchRequest(0, MAX_FRAME_BODY_BYTES), 1000)).toMatchObject({ kind: 'reply' });
      expect(await a.client.call(B, fetchRequest(1, MAX_FRAME_BODY_BYTES), 1000)).toMatchObject({ kind: 'reply' });
      // Sequential requests need only one connection.
      expect(network.connectionCount(A)).toBe(1);
      const outcomes = await Promise.all(
        Array.from({ length: 48 }, (_, offset) => a.client.call(B, fetchRequest(offset, MAX_FRAME_BODY_BYTES), 60_000)),
      );
      outcomes.forEach((outcome, offset) => {
        if (outcome.kind !== 'reply' || outcome.reply.kind !== 'chunk-fetch-reply')
          throw new Error(JSON.stringify(outcome));
        expect(outcome.reply.body?.equals(Buffer.alloc(MAX_FRAME_BODY_BYTES, offset))).toBe(true);
      });
      expect(network.connectionCount(A)).toBe(4);
      expect(maxInFlight).toBeLessThanOrEqual(4 * 4);
    });
  });

  test('frees a body that was read from a file once it is sent, but not one that a cache may hold', async () => {
    await runPeerSimulation(10, {}, async ({ startNode: node, sleep, network }) => {
      const [a, b] = [await node(A, '1'), await node(B.advertise, '2', { bodyRequestsInFlightMax: 1 })];
      const bodies = [MAX_INLINE_BODY_BYTES, CHUNK_BYTES, CHUNK_BYTES, CHUNK_BYTES].map((size) => Buffer.alloc(size));
      b.handle = (_from, request) => {
        const body = request.kind === 'chunk-fetch' ? (bodies[request.offset] ?? ABSENT_REPLY.body) : ABSENT_REPLY.body;
        return Promise.resolve({ ...ABSENT_REPLY, state: 'intact', size: 1, body });
      };
      for (const offset of [0, 1]) await a.client.call(B, fetchRequest(offset, 1), 1000);
      await sleep(2000);
      expect(bodies.map(({ length }) => length)).toEqual([MAX_INLINE_BODY_BYTES, 0, CHUNK_BYTES, CHUNK_BYTES]);

      // The first reply fills the TCP window, so the second one stays in the send queue.
      network.block(B.advertise, A);
      for (const offset of [2, 3]) await a.client.call(B, fetchRequest(offset, 1), 100);
      await sleep(2000);
      expect(bodies[3]?.length).toBe(CHUNK_BYTES);
      network.healAll();
      await sleep(5000);
      expect(bodies[3]?.length).toBe(0);
    });
  });

  test('stops processing requests while the client is not reading', async () => {
    await runPeerSimulation(9, {}, async ({ startNode: node, network, sleep }) => {
      const b = await node(B.advertise, '2');
      let started = 0;
      b.handle = () => {
        started++;
        return Promise.resolve({ ...ABSENT_REPLY, state: 'intact', size: 1, body: Buffer.alloc(MAX_FRAME_BODY_BYTES) });
      };
      const stream = await network.endpoint('evil:1').dial({ host: 'b', port: 1 }, 1000);
      stream.start({ onBytes: () => {}, onDrain: () => {}, onClose: () => {} });
      stream.write([encodeFakeHello('body')]);
      await sleep(100);
      stream.pause();
      for (let i = 1; i <= 50; i++) {
        const request = encodeMessage(fetchRequest(i, MAX_FRAME_BODY_BYTES), {
          reqId: i,
          epoch: 1,
          timeoutMs: 60_000,
        });
        if (request.kind === 'encoded') stream.write(request.chunks);
      }
      await sleep(5000);
      // Bounded by the concurrency limit plus the replies that fit in the TCP window.
      expect(started).toBeLessThan(12);
      stream.resume();
      await sleep(5000);
      expect(started).toBe(50);
      stream.destroy();
    });
  });

  test('uses an open connection during dial backoff', async () => {
    await runPeerSimulation(8, {}, async ({ startNode: node, sleep }) => {
      const a = await node(A, '1');
      const b = await node(B.advertise, '2', { acceptedConnectionsMax: 1 });
      b.handle = async () => {
        await sleep(300);
        return ABSENT_REPLY;
      };
      expect(await a.client.call(B, fetchRequest(0, 1), 1000)).toMatchObject({ kind: 'reply' });
      const first = a.client.call(B, fetchRequest(1, 1), 1000);
      // This call opens a second connection, which the server rejects.
      expect(await a.client.call(B, fetchRequest(2, 1), 1000)).toMatchObject({ kind: 'not-sent' });
      // During the backoff, the call uses the open connection.
      expect(await a.client.call(B, fetchRequest(3, 1), 1000)).toMatchObject({ kind: 'reply' });
      expect(await first).toMatchObject({ kind: 'reply' });
    });
  });
});
