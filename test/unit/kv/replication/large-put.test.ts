import { hash } from 'node:crypto';
import { describe, expect, test } from '@jest/globals';
import { chunksInUse } from '../../../../src/common/domain/body-memory.ts';
import { BODY_LIMITS } from '../../../../src/common/domain/body-limits.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { layoutOf, drained, ReplicaRing, type RingNode } from '../../../support/replica-ring.ts';
import {
  bytesOf,
  bodyIdAt,
  found,
  KEY,
  largeRing,
  putBytes,
  readAll,
  SMALL,
  startPut,
  TestSource,
  until,
} from '../../../support/large-bodies.ts';

const BYTES = bytesOf(330);
const CHUNKS = Math.ceil(330 / SMALL.chunkBytes);

/** Returns whether the node holds the record and a body equal to `bytes`. */
async function hasObject(node: RingNode, bytes: Buffer): Promise<boolean> {
  if (node.store.head(KEY)?.kind !== 'object') return false;
  const body = await node.store.readBody(KEY, bodyIdAt(node), 0, bytes.length + 1);
  return body?.bytes.equals(bytes) === true;
}

async function expectReplicated(cluster: ReplicaRing, nodes: readonly RingNode[], bytes: Buffer): Promise<void> {
  await until(cluster, () => nodes.every((node) => node.store.head(KEY)?.kind === 'object'));
  for (const node of nodes) expect(await hasObject(node, bytes)).toBe(true);
}

describe('a large put', () => {
  test.each([1, 20, 32, 33, 1000])(
    'reaches every replica in full chunks when the client sends %i bytes at a time',
    async (writeSize) => {
      const cluster = largeRing();
      const outcome = await cluster.clock.until(startPut(cluster.node(3), new TestSource(BYTES, writeSize)));
      expect(outcome).toMatchObject({
        kind: 'stored',
        isCreated: true,
        receipt: { size: 330, sha256: hash('sha256', BYTES, 'hex') },
      });
      await expectReplicated(cluster, cluster.nodes.slice(0, 3), BYTES);
      expect([
        cluster.sent('stage'),
        cluster.sent('stage-end'),
        cluster.sent('prepare'),
        cluster.sent('accept'),
      ]).toEqual([3 * CHUNKS, 3, 3, 3]);
      expect(cluster.calls.every(({ request }) => request.kind !== 'prepare' || request.body === null)).toBe(true);
      expect(cluster.node(3).store.head(KEY)).toBe(null);
    },
  );

  test('falls back to an inline put if the body is small', async () => {
    const cluster = largeRing();
    expect((await putBytes(cluster, cluster.node(0), bytesOf(16))).kind).toBe('stored');
    expect([cluster.sent('stage'), cluster.sent('prepare')]).toEqual([0, 3]);
    expect((await found(cluster, cluster.node(1))).body).toEqual(bytesOf(16));
  });

  test('sends no empty chunk if the size is a multiple of the chunk size', async () => {
    const cluster = largeRing();
    expect(await putBytes(cluster, cluster.node(0), bytesOf(64))).toMatchObject({
      kind: 'stored',
      receipt: { size: 64 },
    });
    await expectReplicated(cluster, cluster.nodes.slice(0, 3), bytesOf(64));
    expect(cluster.sent('stage')).toBe(6);
  });

  test('leaves no open writer or staging file', async () => {
    const cluster = largeRing();
    await putBytes(cluster, cluster.node(0), BYTES);
    await drained();
    for (const { store } of cluster.nodes) expect([store.writerCount, store.staging.size]).toEqual([0, 0]);
  });
});

describe('replica failure during an upload', () => {
  test.each(Array.from({ length: CHUNKS }, (_, i) => i))(
    'a replica that fails permanently at chunk %i is dropped and downloads the rest from its peers',
    async (chunk) => {
      const cluster = largeRing();
      const victim = cluster.node(2).id;
      cluster.interfere = (_from, to, request) =>
        to === victim && request.kind === 'stage' && request.offset >= chunk * SMALL.chunkBytes
          ? 'lose-request'
          : undefined;
      expect((await putBytes(cluster, cluster.node(0), BYTES)).kind).toBe('stored');
      await expectReplicated(cluster, cluster.nodes.slice(0, 3), BYTES);
      expect(cluster.downloadedBytes).toBe(330 - chunk * SMALL.chunkBytes);
      expect(cluster.node(2).store.writerCount).toBe(0);
    },
  );

  test.each(Array.from({ length: CHUNKS }, (_, i) => i))(
    'chunk %i is resent after a transient failure',
    async (chunk) => {
      const cluster = largeRing();
      const victims = [cluster.node(1).id, cluster.node(2).id];
      let failuresLeft = 2;
      cluster.interfere = (_from, to, request) =>
        victims.includes(to) &&
        request.kind === 'stage' &&
        request.offset === chunk * SMALL.chunkBytes &&
        failuresLeft-- > 0
          ? 'lose-reply'
          : undefined;
      expect((await putBytes(cluster, cluster.node(0), BYTES)).kind).toBe('stored');
      await expectReplicated(cluster, cluster.nodes.slice(0, 3), BYTES);
      expect(cluster.downloadedBytes).toBe(0);
    },
  );

  test('stage-end is resent if its reply is lost', async () => {
    const cluster = largeRing();
    let failuresLeft = 3;
    cluster.interfere = (_from, _to, request) =>
      request.kind === 'stage-end' && failuresLeft-- > 0 ? 'lose-reply' : undefined;
    expect((await putBytes(cluster, cluster.node(0), BYTES)).kind).toBe('stored');
    await expectReplicated(cluster, cluster.nodes.slice(0, 3), BYTES);
  });

  test('fails early without proposing if two of three replicas are unreachable', async () => {
    const cluster = largeRing();
    cluster.interfere = (from, to) => (from !== to ? 'lose-request' : undefined);
    expect(await putBytes(cluster, cluster.node(0), BYTES)).toMatchObject({
      kind: 'not-applied',
      code: 'DHT_ERR_NO_QUORUM',
    });
    expect(cluster.sent('prepare')).toBe(0);
    expect(cluster.clock.nowMs).toBeLessThan(5_000);
    await drained();
    expect(cluster.node(0).store.staging.size).toBe(0);
  });

  test('tolerates one full replica but rejects the put if two are full', async () => {
    const cluster = largeRing();
    cluster.node(2).store.isFull = true;
    expect(await putBytes(cluster, cluster.node(0), BYTES)).toMatchObject({
      kind: 'stored',
      receipt: { durableCopies: 2 },
    });
    cluster.node(1).store.isFull = true;
    expect(await putBytes(cluster, cluster.node(0), bytesOf(100, 2))).toMatchObject({
      kind: 'not-applied',
      code: 'DHT_ERR_DISK_FULL',
    });
  });
});

describe('upload flow control', () => {
  test('follows the second fastest replica, and drops and repairs one that exceeds the lag limit', async () => {
    const cluster = largeRing();
    const disk = Promise.withResolvers<undefined>();
    cluster.node(2).store.beforeAppend = () => disk.promise;
    const largeBody = bytesOf(2_000);
    expect(await putBytes(cluster, cluster.node(0), largeBody)).toMatchObject({
      kind: 'stored',
      receipt: { durableCopies: 2 },
    });
    expect(cluster.clock.nowMs).toBeLessThanOrEqual(250);
    const slowReplicaCalls = cluster.calls.filter(
      ({ to, request }) => to === cluster.node(2).id && request.kind === 'stage',
    );
    expect(slowReplicaCalls.length * SMALL.chunkBytes).toBeLessThanOrEqual(SMALL.lagBytesMax + SMALL.chunkBytes);
    disk.resolve(undefined);
    await expectReplicated(cluster, cluster.nodes.slice(0, 3), largeBody);
    expect(cluster.downloadedBytes).toBeGreaterThan(1_000);
  });

  test('waits for a slightly slower replica', async () => {
    const cluster = largeRing();
    cluster.node(2).store.beforeAppend = () =>
      new Promise((resolve) => {
        cluster.clock.after(2, () => {
          resolve();
        });
      });
    for (const i of [0, 1])
      cluster.node(i).store.beforeAppend = () =>
        new Promise((resolve) => {
          cluster.clock.after(1, () => {
            resolve();
          });
        });
    expect((await putBytes(cluster, cluster.node(0), bytesOf(3_000))).kind).toBe('stored');
    await expectReplicated(cluster, cluster.nodes.slice(0, 3), bytesOf(3_000));
    expect(cluster.downloadedBytes).toBe(0);
  });

  test('does not wait for a much slower replica', async () => {
    const cluster = largeRing();
    cluster.node(2).store.beforeAppend = () =>
      new Promise((resolve) => {
        cluster.clock.after(100, () => {
          resolve();
        });
      });
    for (const i of [0, 1])
      cluster.node(i).store.beforeAppend = () =>
        new Promise((resolve) => {
          cluster.clock.after(1, () => {
            resolve();
          });
        });
    expect((await putBytes(cluster, cluster.node(0), bytesOf(3_000))).kind).toBe('stored');
    expect(cluster.clock.nowMs).toBeLessThan(500);
    await expectReplicated(cluster, cluster.nodes.slice(0, 3), bytesOf(3_000));
    expect(cluster.downloadedBytes).toBeGreaterThan(1_000);
  });

  test('applies backpressure to the source when the quorum is slow', async () => {
    const cluster = largeRing();
    const disk = Promise.withResolvers<undefined>();
    for (const i of [1, 2]) cluster.node(i).store.beforeAppend = () => disk.promise;
    const source = new TestSource(bytesOf(2_000), 20);
    const outcome = startPut(cluster.node(0), source);
    for (let i = 0; i < 20; i++) await drained();
    expect(source.takenBytes).toBeLessThanOrEqual(SMALL.lagBytesMax);
    disk.resolve(undefined);
    expect((await cluster.clock.until(outcome)).kind).toBe('stored');
    expect(cluster.downloadedBytes).toBe(0);
  });

  test('rejects uploads above the concurrency limit without reading their bodies', async () => {
    const cluster = largeRing();
    const disk = Promise.withResolvers<undefined>();
    for (const { store } of cluster.nodes) store.beforeAppend = () => disk.promise;
    const sources = [1, 2, 3].map((salt) => new TestSource(bytesOf(2_000, salt), 20));
    const outcomes = sources.map((source, i) => startPut(cluster.node(0), source, { name: `n${i}` }));
    expect(await outcomes[2]).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_OVERLOADED' });
    expect(sources[2]?.takenBytes).toBe(20);
    disk.resolve(undefined);
    expect((await cluster.clock.until(Promise.all(outcomes.slice(0, 2)))).map(({ kind }) => kind)).toEqual([
      'stored',
      'stored',
    ]);
  });
});

describe('a failed upload leaves no object or staged data', () => {
  const expectNoTrace = async (cluster: ReplicaRing): Promise<void> => {
    await drained();
    expect([cluster.sent('prepare'), cluster.sent('accept')]).toEqual([0, 0]);
    for (const { store } of cluster.nodes) expect([store.staging.size, store.writerCount]).toEqual([0, 0]);
    expect(
      (
        await cluster.clock.until(
          cluster.node(1).coordinator.get({ name: 'n', consistency: 'linearizable', wantBody: true }),
        )
      ).kind,
    ).toBe('absent');
  };

  test.each([0, 10, 20, 40, 100, 320])('when the client aborts after %i bytes', async (abortOffset) => {
    const cluster = largeRing();
    const source = new TestSource(BYTES, 20);
    source.breaksAt = abortOffset;
    expect(await cluster.clock.until(startPut(cluster.node(0), source))).toMatchObject({
      kind: 'not-applied',
      code: 'DHT_ERR_REQUEST_INVALID',
    });
    await expectNoTrace(cluster);
  });

  test.each([10, 330])('when the digest does not match (%i-byte body)', async (size) => {
    const cluster = largeRing();
    const verify = (): { code: 'DHT_ERR_DIGEST_MISMATCH'; detail: string } => ({
      code: 'DHT_ERR_DIGEST_MISMATCH',
      detail: 'no',
    });
    expect(await putBytes(cluster, cluster.node(0), bytesOf(size), { verify })).toMatchObject({
      kind: 'not-applied',
      code: 'DHT_ERR_DIGEST_MISMATCH',
    });
    await expectNoTrace(cluster);
  });

  test.each([329, 331, 5])('when the length differs from the declared %i bytes', async (expectedSize) => {
    const cluster = largeRing();
    expect(await putBytes(cluster, cluster.node(0), BYTES, { expectedSize })).toMatchObject({
      kind: 'not-applied',
      code: 'DHT_ERR_REQUEST_INVALID',
    });
    await expectNoTrace(cluster);
  });

  test('when the node shuts down mid-upload, and leaves no timers', async () => {
    const cluster = largeRing();
    cluster.interfere = (from, to) => (from !== to ? 'lose-request' : undefined);
    const outcome = startPut(cluster.node(0), new TestSource(BYTES, 20));
    await drained();
    cluster.node(0).coordinator.stop();
    expect(await outcome).toMatchObject({ kind: 'not-applied' });
    for (const { staging, pauses } of cluster.nodes) {
      pauses.stop();
      await staging.stop();
    }
    await drained();
    expect(cluster.clock.timerCount).toBe(0);
  });
});

describe('a body that is lost between staging and ACCEPT', () => {
  /** Deletes the body from every node on each ACCEPT, and optionally partitions one node from then on. */
  const loseBodies = (cluster: ReplicaRing, partitionedNode: NodeId | null): void => {
    cluster.interfere = (from, to, request) => {
      if (request.kind === 'accept' && request.record.kind === 'object') {
        for (const { store } of cluster.nodes) store.spoil(request.record.body.bodyId, null);
      }
      return partitionedNode !== null &&
        from !== to &&
        (from === partitionedNode || to === partitionedNode) &&
        cluster.sent('accept') > 0
        ? 'hang'
        : undefined;
    };
  };

  test('on all replicas fails the put immediately with an unknown outcome', async () => {
    const cluster = largeRing();
    loseBodies(cluster, null);
    expect(await putBytes(cluster, cluster.node(3), BYTES)).toMatchObject({
      kind: 'unknown',
      detail: expect.stringContaining('no longer on any replica'),
    });
    expect(cluster.clock.nowMs).toBeLessThan(100);
  });

  test('while one replica hangs times out as unknown and does not block the next write', async () => {
    const cluster = largeRing();
    loseBodies(cluster, cluster.node(2).id);
    const first = startPut(cluster.node(0), new TestSource(BYTES, 20));
    expect((await cluster.clock.until(first)).kind).toBe('unknown');
    expect(cluster.clock.nowMs).toBeLessThan(32_000);
    cluster.interfere = () => undefined;
    const nextAt = cluster.clock.nowMs;
    expect((await putBytes(cluster, cluster.node(0), bytesOf(3))).kind).toBe('stored');
    expect(cluster.clock.nowMs - nextAt).toBeLessThan(1_000);
  });
});

describe('conditions and retries', () => {
  test('a precondition that already fails is reported before the body is uploaded', async () => {
    const cluster = largeRing();
    await putBytes(cluster, cluster.node(0), bytesOf(3));
    const outcome = await putBytes(cluster, cluster.node(1), BYTES, { condition: { kind: 'absent' } });
    expect(outcome.kind).toBe('precondition-failed');
    expect(cluster.sent('stage')).toBe(0);
  });

  test('the precondition is evaluated again in the Paxos round', async () => {
    const cluster = largeRing();
    const source = new TestSource(BYTES, 20);
    const first = source.next.bind(source);
    let wasOvertaken = false;
    source.next = async () => {
      if (source.takenBytes > 100 && !wasOvertaken) {
        wasOvertaken = true;
        await cluster.node(1).coordinator.put({
          name: 'n',
          body: bytesOf(3),
          contentType: '',
          meta: [],
          condition: { kind: 'none' },
          opId: null,
        });
      }
      return first();
    };
    const outcome = await cluster.clock.until(startPut(cluster.node(0), source, { condition: { kind: 'absent' } }));
    expect([wasOvertaken, outcome.kind]).toEqual([true, 'precondition-failed']);
    expect((await found(cluster, cluster.node(2))).body).toEqual(bytesOf(3));
  });
});

describe('a layout change during an upload', () => {
  test('a new replica downloads the body when it receives the ACCEPT', async () => {
    const cluster = largeRing();
    const [a, b, c, d] = cluster.nodes.map(({ id }) => id) as [NodeId, NodeId, NodeId, NodeId];
    const source = new TestSource(BYTES, 20);
    const next = source.next.bind(source);
    source.next = () => {
      if (source.takenBytes === 100)
        for (const { views } of cluster.nodes) void views.adopt(layoutOf(2, [a, b, c, d], [a, b, c], [d, b, c]));
      return next();
    };
    cluster.interfere = (_from, to, request) => (to === b && request.kind === 'accept' ? 'lose-request' : undefined);
    const outcome = await cluster.clock.until(startPut(cluster.node(0), source));
    expect(outcome.kind).toBe('stored');
    expect(await hasObject(cluster.node(3), BYTES)).toBe(true);
    expect(cluster.downloadedBytes).toBe(330);
    expect(cluster.calls.some(({ to, request }) => to === d && request.kind === 'stage')).toBe(false);
  });
});

describe('the chunk buffers of a large put', () => {
  /** Returns the number of pooled chunks still in use after all replicas have stored the object. */
  const countChunksInUse = async (cluster: ReplicaRing): Promise<number> => {
    const before = chunksInUse();
    const bytes = bytesOf(3 * BODY_LIMITS.chunkBytes);
    expect((await cluster.clock.until(startPut(cluster.node(3), new TestSource(bytes, 50_000)))).kind).toBe('stored');
    await expectReplicated(cluster, cluster.nodes.slice(0, 3), bytes);
    return chunksInUse() - before;
  };
  const createFullSizeCluster = (): ReplicaRing =>
    new ReplicaRing(4, (ids) => layoutOf(1, ids, ids.slice(0, 3)), ALL_RULES, BODY_LIMITS);

  test('return to the pool once every replica has written them', async () => {
    expect(await countChunksInUse(createFullSizeCluster())).toBe(0);
  });

  test('are not reused after a chunk was resent', async () => {
    const cluster = createFullSizeCluster();
    let isLost = false;
    cluster.interfere = (_from, _to, request) => {
      if (isLost || request.kind !== 'stage') return undefined;
      isLost = true;
      return 'lose-request';
    };
    expect(await countChunksInUse(cluster)).toBe(3);
  });
});

describe('a read during an upload', () => {
  test('returns either the complete old object or the complete new one', async () => {
    const cluster = largeRing();
    const first = bytesOf(200, 5);
    await putBytes(cluster, cluster.node(0), first);
    const source = new TestSource(BYTES, 20);
    const gate = Promise.withResolvers<undefined>();
    const next = source.next.bind(source);
    source.next = async () => {
      if (source.takenBytes === 200) await gate.promise;
      return next();
    };
    const outcome = startPut(cluster.node(1), source);
    const before = await found(cluster, cluster.node(3));
    expect((await readAll(cluster, before.open({ offset: 0, length: 200 }))).equals(first)).toBe(true);
    gate.resolve(undefined);
    expect((await cluster.clock.until(outcome)).kind).toBe('stored');
    const after = await found(cluster, cluster.node(3));
    expect((await readAll(cluster, after.open({ offset: 0, length: 330 }))).equals(BYTES)).toBe(true);
  });
});
