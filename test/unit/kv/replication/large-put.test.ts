import { hash } from 'node:crypto';
import { beforeAll, beforeEach, describe, expect, test } from '@jest/globals';
import { countAllocatedChunks } from '../../../../src/common/domain/bodies/body-memory.ts';
import { BODY_LIMITS } from '../../../../src/common/domain/bodies/body-limits.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { PeerRequest, StageRequest } from '../../../../src/rpc/protocol/message.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import {
  createSingleRangeLayout,
  flushMicrotasks,
  ReplicaCluster,
  type ReplicaNode,
} from '../../../support/replica-cluster.ts';
import {
  generateBytes,
  getBodyId,
  getExisting,
  KEY,
  createLargeBodyCluster,
  putBytes,
  readAll,
  SMALL_BODY_LIMITS,
  startPut,
  TestSource,
  advanceUntil,
} from '../../../support/large-bodies.ts';
import { buildPut } from '../../../support/builders.ts';
import { peek } from '../../../support/peek.ts';
import { reclaimLeakedChunks } from '../../../support/chunk-pool.ts';

beforeAll(reclaimLeakedChunks);

const BYTES = generateBytes(330);
const CHUNK_COUNT = Math.ceil(330 / SMALL_BODY_LIMITS.chunkBytes);

/** Returns whether the node stores the object with a body equal to `bytes`. */
async function hasObject(node: ReplicaNode, bytes: Buffer): Promise<boolean> {
  if (peek(node.store).getSummary(KEY)?.kind !== 'object') return false;
  const body = await node.store.readBody(KEY, getBodyId(node), 0, bytes.length + 1);
  return body?.bytes.equals(bytes) === true;
}

async function expectReplicated(cluster: ReplicaCluster, nodes: readonly ReplicaNode[], bytes: Buffer): Promise<void> {
  await advanceUntil(cluster, () => nodes.every((node) => peek(node.store).getSummary(KEY)?.kind === 'object'));
  for (const node of nodes) expect(await hasObject(node, bytes)).toBe(true);
}

function listStageRequests({ calls }: ReplicaCluster, node?: ReplicaNode): StageRequest[] {
  return calls.flatMap(({ to, request }) => (request.kind === 'stage' && to === (node?.id ?? to) ? [request] : []));
}

function hasChunk(request: PeerRequest, chunk: number): boolean {
  const index = request.kind === 'stage' ? chunk - request.offset / SMALL_BODY_LIMITS.chunkBytes : -1;
  return request.kind === 'stage' && index >= 0 && index < request.chunks.length;
}

const sleep = (cluster: ReplicaCluster, ms: number): Promise<void> =>
  new Promise((resolve) => void cluster.clock.after(ms, resolve));

let cluster: ReplicaCluster;

beforeEach(() => {
  cluster = createLargeBodyCluster();
});

describe('a large put', () => {
  test.each([1, 20, 32, 33, 1000])(
    'reaches every replica in full chunks when the client sends %i bytes at a time',
    async (writeSize) => {
      const cluster = createLargeBodyCluster();
      const outcome = await cluster.clock.runUntilSettled(startPut(cluster.node(3), new TestSource(BYTES, writeSize)));
      expect(outcome).toMatchObject({
        kind: 'stored',
        isCreated: true,
        receipt: { size: 330, sha256: hash('sha256', BYTES, 'hex') },
      });
      await expectReplicated(cluster, cluster.nodes.slice(0, 3), BYTES);
      const chunkCount = listStageRequests(cluster).flatMap(({ chunks }) => chunks).length;
      expect([chunkCount, cluster.countSent('prepare'), cluster.countSent('accept')]).toEqual([3 * CHUNK_COUNT, 3, 3]);
      expect(cluster.calls.every(({ request }) => request.kind !== 'prepare' || request.body === null)).toBe(true);
      expect(peek(cluster.node(3).store).getSummary(KEY)).toBe(null);
    },
  );

  test('falls back to an inline put if the body is small', async () => {
    expect((await putBytes(cluster, cluster.node(0), generateBytes(16))).kind).toBe('stored');
    expect([cluster.countSent('stage'), cluster.countSent('prepare')]).toEqual([0, 3]);
    expect((await getExisting(cluster, cluster.node(1))).body).toEqual(generateBytes(16));
  });

  test('sends no empty chunk if the size is a multiple of the chunk size', async () => {
    expect(await putBytes(cluster, cluster.node(0), generateBytes(64))).toMatchObject({
      kind: 'stored',
      receipt: { size: 64 },
    });
    await expectReplicated(cluster, cluster.nodes.slice(0, 3), generateBytes(64));
    expect(listStageRequests(cluster).flatMap(({ chunks }) => chunks)).toHaveLength(6);
  });

  test('sends batches to replicas that have replied quickly, with the end in the last one', async () => {
    await putBytes(cluster, cluster.node(0), BYTES);
    cluster.calls.length = 0;
    const source = Object.assign(new TestSource(generateBytes(192), 20), { size: 192 });
    await cluster.clock.runUntilSettled(startPut(cluster.node(0), source));
    const requests = listStageRequests(cluster, cluster.node(1));
    expect(requests.map(({ chunks, end }) => [chunks.length, end?.size])).toEqual([
      [2, undefined],
      [2, undefined],
      [2, 192],
    ]);
  });

  test('does not hold back the chunk of a client that pauses', async () => {
    await putBytes(cluster, cluster.node(0), BYTES);
    cluster.calls.length = 0;
    const chunks = [generateBytes(32)];
    const next = (): Promise<Buffer> => new Promise((resolve) => chunks.splice(0).forEach(resolve));
    void startPut(cluster.node(0), { next });
    await cluster.clock.runUntilSettled(sleep(cluster, 250));
    expect(listStageRequests(cluster).map(({ chunks }) => chunks.length)).toEqual([1, 1, 1]);
  });

  test('returns to single chunks for a replica that has become slow', async () => {
    await putBytes(cluster, cluster.node(0), BYTES);
    for (const { store } of cluster.nodes) store.beforeAppend = () => sleep(cluster, 1_200);
    await putBytes(cluster, cluster.node(0), generateBytes(40));
    await cluster.clock.runUntilSettled(sleep(cluster, 100));
    cluster.calls.length = 0;
    expect((await putBytes(cluster, cluster.node(0), BYTES)).kind).toBe('stored');
    expect(Math.max(...listStageRequests(cluster).map(({ chunks }) => chunks.length))).toBe(1);
  });

  test('leaves no open writer or staging file', async () => {
    await putBytes(cluster, cluster.node(0), BYTES);
    await flushMicrotasks();
    for (const { store } of cluster.nodes) expect([store.writerCount, store.staging.size]).toEqual([0, 0]);
  });
});

describe('replica failure during an upload', () => {
  test.each(Array.from({ length: CHUNK_COUNT }, (_, i) => i))(
    'a replica that fails permanently at chunk %i is dropped and downloads the rest from its peers',
    async (chunk) => {
      const cluster = createLargeBodyCluster();
      const victim = cluster.node(2).id;
      let hasFailed = false;
      cluster.injectFault = (_from, to, request) =>
        to === victim && request.kind === 'stage' && (hasFailed ||= hasChunk(request, chunk))
          ? 'lose-request'
          : undefined;
      expect((await putBytes(cluster, cluster.node(0), BYTES)).kind).toBe('stored');
      await expectReplicated(cluster, cluster.nodes.slice(0, 3), BYTES);
      const firstLost = listStageRequests(cluster, cluster.node(2)).find((request) => hasChunk(request, chunk));
      expect(cluster.downloadedBytes).toBe(330 - (firstLost?.offset ?? NaN));
      expect(cluster.node(2).store.writerCount).toBe(0);
    },
  );

  test.each(Array.from({ length: CHUNK_COUNT }, (_, i) => i))(
    'chunk %i is resent after a transient failure',
    async (chunk) => {
      const cluster = createLargeBodyCluster();
      const victims = [cluster.node(1).id, cluster.node(2).id];
      let failuresLeft = 2;
      cluster.injectFault = (_from, to, request) =>
        victims.includes(to) && hasChunk(request, chunk) && failuresLeft-- > 0 ? 'lose-reply' : undefined;
      expect((await putBytes(cluster, cluster.node(0), BYTES)).kind).toBe('stored');
      await expectReplicated(cluster, cluster.nodes.slice(0, 3), BYTES);
      expect(cluster.downloadedBytes).toBe(0);
    },
  );

  test('the final message of the upload is resent if its reply is lost', async () => {
    let failuresLeft = 3;
    cluster.injectFault = (_from, _to, request) =>
      request.kind === 'stage' && request.end !== null && failuresLeft-- > 0 ? 'lose-reply' : undefined;
    expect((await putBytes(cluster, cluster.node(0), BYTES)).kind).toBe('stored');
    await expectReplicated(cluster, cluster.nodes.slice(0, 3), BYTES);
  });

  test('fails early without proposing if two of three replicas are unreachable', async () => {
    cluster.injectFault = (from, to) => (from !== to ? 'lose-request' : undefined);
    expect(await putBytes(cluster, cluster.node(0), BYTES)).toMatchObject({
      kind: 'not-applied',
      code: 'DHT_ERR_NO_QUORUM',
    });
    expect(cluster.countSent('prepare')).toBe(0);
    expect(cluster.clock.nowMs).toBeLessThan(5_000);
    await flushMicrotasks();
    expect(cluster.node(0).store.staging.size).toBe(0);
  });

  test('tolerates one full replica but rejects the put if two are full', async () => {
    cluster.node(2).store.isFull = true;
    expect(await putBytes(cluster, cluster.node(0), BYTES)).toMatchObject({
      kind: 'stored',
      receipt: { durableCopies: 2 },
    });
    cluster.node(1).store.isFull = true;
    expect(await putBytes(cluster, cluster.node(0), generateBytes(100, 2))).toMatchObject({
      kind: 'not-applied',
      code: 'DHT_ERR_DISK_FULL',
    });
  });
});

describe('upload flow control', () => {
  test('proceeds at the speed of the quorum; a replica that lags too far is dropped and repaired later', async () => {
    const disk = Promise.withResolvers<undefined>();
    cluster.node(2).store.beforeAppend = () => disk.promise;
    const largeBody = generateBytes(2_000);
    expect(await putBytes(cluster, cluster.node(0), largeBody)).toMatchObject({
      kind: 'stored',
      receipt: { durableCopies: 2 },
    });
    expect(cluster.clock.nowMs).toBeLessThanOrEqual(300);
    const slowReplicaChunks = listStageRequests(cluster, cluster.node(2)).flatMap(({ chunks }) => chunks);
    expect(slowReplicaChunks.length * SMALL_BODY_LIMITS.chunkBytes).toBeLessThanOrEqual(
      SMALL_BODY_LIMITS.lagBytesMax + SMALL_BODY_LIMITS.chunkBytes,
    );
    disk.resolve(undefined);
    await expectReplicated(cluster, cluster.nodes.slice(0, 3), largeBody);
    expect(cluster.downloadedBytes).toBeGreaterThan(1_000);
  });

  test('waits for a slightly slower replica', async () => {
    cluster.node(2).store.beforeAppend = () => sleep(cluster, 2);
    for (const i of [0, 1]) cluster.node(i).store.beforeAppend = () => sleep(cluster, 1);
    expect((await putBytes(cluster, cluster.node(0), generateBytes(3_000))).kind).toBe('stored');
    await expectReplicated(cluster, cluster.nodes.slice(0, 3), generateBytes(3_000));
    expect(cluster.downloadedBytes).toBe(0);
  });

  test('does not wait for a much slower replica', async () => {
    cluster.node(2).store.beforeAppend = () => sleep(cluster, 100);
    for (const i of [0, 1]) cluster.node(i).store.beforeAppend = () => sleep(cluster, 1);
    expect((await putBytes(cluster, cluster.node(0), generateBytes(3_000))).kind).toBe('stored');
    expect(cluster.clock.nowMs).toBeLessThan(500);
    await expectReplicated(cluster, cluster.nodes.slice(0, 3), generateBytes(3_000));
    expect(cluster.downloadedBytes).toBeGreaterThan(1_000);
  });

  test('applies backpressure to the source when the quorum is slow', async () => {
    const disk = Promise.withResolvers<undefined>();
    for (const i of [1, 2]) cluster.node(i).store.beforeAppend = () => disk.promise;
    const source = new TestSource(generateBytes(2_000), 20);
    const outcome = startPut(cluster.node(0), source);
    for (let i = 0; i < 20; i++) await flushMicrotasks();
    expect(source.consumedBytes).toBeLessThanOrEqual(SMALL_BODY_LIMITS.lagBytesMax);
    disk.resolve(undefined);
    expect((await cluster.clock.runUntilSettled(outcome)).kind).toBe('stored');
    expect(cluster.downloadedBytes).toBe(0);
  });

  test('rejects uploads above the concurrency limit without reading their bodies', async () => {
    const disk = Promise.withResolvers<undefined>();
    for (const { store } of cluster.nodes) store.beforeAppend = () => disk.promise;
    const sources = [1, 2, 3].map((salt) => new TestSource(generateBytes(2_000, salt), 20));
    const outcomes = sources.map((source, i) => startPut(cluster.node(0), source, { name: `n${i}` }));
    expect(await outcomes[2]).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_OVERLOADED' });
    expect(sources[2]?.consumedBytes).toBe(20);
    disk.resolve(undefined);
    expect((await cluster.clock.runUntilSettled(Promise.all(outcomes.slice(0, 2)))).map(({ kind }) => kind)).toEqual([
      'stored',
      'stored',
    ]);
  });
});

describe('a failed upload leaves no object or staged data', () => {
  const expectNothingStored = async (cluster: ReplicaCluster): Promise<void> => {
    await flushMicrotasks();
    expect([cluster.countSent('prepare'), cluster.countSent('accept')]).toEqual([0, 0]);
    for (const { store } of cluster.nodes) expect([store.staging.size, store.writerCount]).toEqual([0, 0]);
    expect(
      (await cluster.clock.runUntilSettled(cluster.node(1).coordinator.get({ name: 'n', wantBody: true }))).kind,
    ).toBe('absent');
  };

  test.each([0, 10, 20, 40, 100, 320])('when the client aborts after %i bytes', async (abortOffset) => {
    const source = new TestSource(BYTES, 20);
    source.failAfterBytes = abortOffset;
    expect(await cluster.clock.runUntilSettled(startPut(cluster.node(0), source))).toMatchObject({
      kind: 'not-applied',
      code: 'DHT_ERR_REQUEST_INVALID',
    });
    await expectNothingStored(cluster);
  });

  test.each([10, 330])('when the digest does not match (%i-byte body)', async (size) => {
    const verify = (): { code: 'DHT_ERR_DIGEST_MISMATCH'; detail: string } => ({
      code: 'DHT_ERR_DIGEST_MISMATCH',
      detail: 'no',
    });
    expect(await putBytes(cluster, cluster.node(0), generateBytes(size), { verify })).toMatchObject({
      kind: 'not-applied',
      code: 'DHT_ERR_DIGEST_MISMATCH',
    });
    await expectNothingStored(cluster);
  });

  test.each([329, 331, 5])('when the length differs from the declared %i bytes', async (expectedSize) => {
    expect(await putBytes(cluster, cluster.node(0), BYTES, { expectedSize })).toMatchObject({
      kind: 'not-applied',
      code: 'DHT_ERR_REQUEST_INVALID',
    });
    await expectNothingStored(cluster);
  });

  test('when the node shuts down mid-upload (no timers remain either)', async () => {
    cluster.injectFault = (from, to) => (from !== to ? 'lose-request' : undefined);
    const outcome = startPut(cluster.node(0), new TestSource(BYTES, 20));
    await flushMicrotasks();
    cluster.node(0).coordinator.stop();
    expect(await outcome).toMatchObject({ kind: 'not-applied' });
    for (const { staging, sleeper } of cluster.nodes) {
      sleeper.stop();
      await staging.stop();
    }
    await flushMicrotasks();
    expect(cluster.clock.timerCount).toBe(0);
  });
});

describe('a body that is lost between the upload and the Paxos ACCEPT', () => {
  /** On each ACCEPT, deletes the body from every node. Optionally partitions one node after the first ACCEPT. */
  const loseBodies = (cluster: ReplicaCluster, partitionedNode: NodeId | null): void => {
    cluster.injectFault = (from, to, request) => {
      if (request.kind === 'accept' && request.record.kind === 'object') {
        for (const { store } of cluster.nodes) store.corruptBody(request.record.body.bodyId, null);
      }
      return partitionedNode !== null &&
        from !== to &&
        (from === partitionedNode || to === partitionedNode) &&
        cluster.countSent('accept') > 0
        ? 'hang'
        : undefined;
    };
  };

  test('makes the put return "unknown" immediately if all replicas report the body missing', async () => {
    loseBodies(cluster, null);
    expect(await putBytes(cluster, cluster.node(3), BYTES)).toMatchObject({
      kind: 'unknown',
      detail: expect.stringContaining('no longer on any replica'),
    });
    expect(cluster.clock.nowMs).toBeLessThan(100);
  });

  test('makes the put return "unknown" immediately if a node that staged it is no longer a replica', async () => {
    const ids = cluster.nodes.map(({ id }) => id);
    const source = new TestSource(BYTES, 20);
    const next = source.next.bind(source);
    source.next = () => {
      if (source.consumedBytes === 100)
        for (const { views } of cluster.nodes) void views.adopt(createSingleRangeLayout(3, ids, ids.slice(1)));
      return next();
    };
    loseBodies(cluster, null);
    expect((await cluster.clock.runUntilSettled(startPut(cluster.node(3), source))).kind).toBe('unknown');
    expect(cluster.clock.nowMs).toBeLessThan(100);
  });

  test('makes the put return "unknown" before its deadline if the silent replica has been removed', async () => {
    const lostId = cluster.node(2).id;
    for (const { views } of cluster.nodes) {
      const { layout } = views.view;
      const members = layout.members.map((each) =>
        each.nodeId === lostId ? { ...each, state: 'lost' as const } : each,
      );
      void views.adopt({ ...layout, epoch: layout.epoch + 1, members });
    }
    loseBodies(cluster, lostId);
    expect((await cluster.clock.runUntilSettled(startPut(cluster.node(0), new TestSource(BYTES, 20)))).kind).toBe(
      'unknown',
    );
    expect(cluster.clock.nowMs).toBeLessThan(5_000);
  });

  test('makes the put time out as "unknown" if one replica hangs, and does not block the next write', async () => {
    loseBodies(cluster, cluster.node(2).id);
    const first = startPut(cluster.node(0), new TestSource(BYTES, 20));
    expect((await cluster.clock.runUntilSettled(first)).kind).toBe('unknown');
    expect(cluster.clock.nowMs).toBeLessThan(32_000);
    cluster.injectFault = () => undefined;
    const nextStartedAt = cluster.clock.nowMs;
    expect((await putBytes(cluster, cluster.node(0), generateBytes(3))).kind).toBe('stored');
    expect(cluster.clock.nowMs - nextStartedAt).toBeLessThan(1_000);
  });
});

describe('conditions and retries', () => {
  test('a precondition that already fails is reported before the body is uploaded', async () => {
    await putBytes(cluster, cluster.node(0), generateBytes(3));
    const outcome = await putBytes(cluster, cluster.node(1), BYTES, { condition: { kind: 'absent' } });
    expect(outcome.kind).toBe('precondition-failed');
    expect(cluster.countSent('stage')).toBe(0);
  });

  test('the precondition is evaluated again in the Paxos round', async () => {
    const source = new TestSource(BYTES, 20);
    const next = source.next.bind(source);
    let wasOverwritten = false;
    source.next = async () => {
      if (source.consumedBytes > 100 && !wasOverwritten) {
        wasOverwritten = true;
        await cluster.node(1).objects.put(buildPut('n', generateBytes(3)));
      }
      return next();
    };
    const outcome = await cluster.clock.runUntilSettled(
      startPut(cluster.node(0), source, { condition: { kind: 'absent' } }),
    );
    expect([wasOverwritten, outcome.kind]).toEqual([true, 'precondition-failed']);
    expect((await getExisting(cluster, cluster.node(2))).body).toEqual(generateBytes(3));
  });
});

describe('a layout change during an upload', () => {
  test('a new replica downloads the body when it receives the ACCEPT', async () => {
    const [a, b, c, d] = cluster.nodes.map(({ id }) => id) as [NodeId, NodeId, NodeId, NodeId];
    const source = new TestSource(BYTES, 20);
    const next = source.next.bind(source);
    source.next = () => {
      if (source.consumedBytes === 100)
        for (const { views } of cluster.nodes)
          void views.adopt(createSingleRangeLayout(2, [a, b, c, d], [a, b, c], [d, b, c]));
      return next();
    };
    cluster.injectFault = (_from, to, request) => (to === b && request.kind === 'accept' ? 'lose-request' : undefined);
    const outcome = await cluster.clock.runUntilSettled(startPut(cluster.node(0), source));
    expect(outcome.kind).toBe('stored');
    expect(await hasObject(cluster.node(3), BYTES)).toBe(true);
    expect(cluster.downloadedBytes).toBe(330);
    expect(cluster.calls.some(({ to, request }) => to === d && request.kind === 'stage')).toBe(false);
  });
});

describe('the chunk buffers of a large put', () => {
  beforeEach(reclaimLeakedChunks);

  /** Returns the number of pooled chunks still in use after all replicas have stored the object. */
  const countChunksInUse = async (cluster: ReplicaCluster, replicas: number): Promise<number> => {
    const before = countAllocatedChunks();
    const bytes = generateBytes(3 * BODY_LIMITS.chunkBytes);
    expect((await cluster.clock.runUntilSettled(startPut(cluster.node(3), new TestSource(bytes, 50_000)))).kind).toBe(
      'stored',
    );
    await expectReplicated(cluster, cluster.nodes.slice(0, replicas), bytes);
    return countAllocatedChunks() - before;
  };
  const createFullSizeCluster = (replicas: number): ReplicaCluster =>
    new ReplicaCluster(4, (ids) => createSingleRangeLayout(1, ids, ids.slice(0, replicas)), ALL_RULES, BODY_LIMITS);

  test('return to the pool once every replica has written them', async () => {
    expect(await countChunksInUse(createFullSizeCluster(3), 3)).toBe(0);
  });

  test('are not reused after a chunk was resent', async () => {
    // A third replica would be dropped before the resend.
    const cluster = createFullSizeCluster(2);
    let isLost = false;
    cluster.injectFault = (_from, _to, request) => {
      if (isLost || request.kind !== 'stage') return undefined;
      isLost = true;
      return 'lose-request';
    };
    expect(await countChunksInUse(cluster, 2)).toBe(3);
  });
});

describe('a read during an upload', () => {
  test('returns either the complete old object or the complete new one', async () => {
    const first = generateBytes(200, 5);
    await putBytes(cluster, cluster.node(0), first);
    const source = new TestSource(BYTES, 20);
    const resumeUpload = Promise.withResolvers<undefined>();
    const next = source.next.bind(source);
    source.next = async () => {
      if (source.consumedBytes === 200) await resumeUpload.promise;
      return next();
    };
    const outcome = startPut(cluster.node(1), source);
    const before = await getExisting(cluster, cluster.node(3));
    expect((await readAll(cluster, before.open({ offset: 0, length: 200 }))).equals(first)).toBe(true);
    resumeUpload.resolve(undefined);
    expect((await cluster.clock.runUntilSettled(outcome)).kind).toBe('stored');
    const after = await getExisting(cluster, cluster.node(3));
    expect((await readAll(cluster, after.open({ offset: 0, length: 330 }))).equals(BYTES)).toBe(true);
  });
});
