import { describe, expect, jest, test } from '@jest/globals';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { GetOutcome } from '../../../../src/common/domain/registers/object-operation.ts';
import { buildChunkFetch } from '../../../../src/rpc/peer/chunk-fetches.ts';
import { type ReplicaCluster, flushMicrotasks, TRANSFER_TIMEOUT_MS } from '../../../support/replica-cluster.ts';
import {
  getBodyId,
  generateBytes,
  getExisting,
  KEY,
  createLargeBodyCluster,
  putBytes,
  readAll,
  SMALL_BODY_LIMITS,
} from '../../../support/large-bodies.ts';
import { peek } from '../../../support/peek.ts';

const BYTES = generateBytes(330);
const FULL_RANGE = { offset: 0, length: 330 };

async function createClusterWithObject(bytes: Buffer): Promise<ReplicaCluster> {
  const cluster = createLargeBodyCluster();
  await putBytes(cluster, cluster.node(0), bytes);
  return cluster;
}

/** Delays the non-empty body reads of the first node. */
function slowDownReads(cluster: ReplicaCluster, delayMs: number): Record<'startedCount' | 'emptyCount', () => number> {
  const { store } = cluster.node(0);
  const readBody = store.readHeldBody.bind(store);
  let [count, emptyCount] = [0, 0];
  store.readHeldBody = async (key, bodyId, offset, length) => {
    if (length === 0) emptyCount++;
    else {
      count++;
      await new Promise<void>((resolve) => {
        cluster.clock.after(delayMs, resolve);
      });
    }
    return await readBody(key, bodyId, offset, length);
  };
  return { startedCount: () => count, emptyCount: () => emptyCount };
}

describe('a busy disk', () => {
  async function fetchConcurrently(count: number, readMs: number) {
    const cluster = await createClusterWithObject(BYTES);
    const { bodyId } = (await getExisting(cluster, cluster.node(0))).record.body;
    const counts = slowDownReads(cluster, readMs);
    const expectBodyRead = jest.spyOn(cluster.node(0).store, 'expectBodyRead');
    const fetch = async (length: number): Promise<string> => {
      const request = buildChunkFetch({ key: KEY, bodyId, offset: 0, length });
      const reply = await cluster.node(0).replica.readChunks(request, 3_000);
      return reply.kind === 'fault' ? reply.code : 'read';
    };
    const results = Promise.all(Array.from({ length: count }, () => fetch(1)));
    await flushMicrotasks();
    return { ...counts, expectBodyRead, fetch, finish: () => cluster.clock.runUntilSettled(results) };
  }

  test('gets eight reads at a time, and probes do not wait', async () => {
    const { startedCount, fetch, finish } = await fetchConcurrently(40, 10);
    expect([startedCount(), await fetch(0)]).toEqual([8, 'read']);
    expect(await finish()).toEqual(Array(40).fill('read'));
  });

  test('keeps the file of a queued read from an overwrite, without a further read', async () => {
    const { expectBodyRead, emptyCount, finish } = await fetchConcurrently(9, 10);
    expect([expectBodyRead.mock.calls.length, emptyCount()]).toEqual([1, 0]);
    await finish();
  });

  test.each([
    [false, 16],
    [true, 20],
  ])('gets 16 inline reads at a time, unless they are cached (%s)', async (isCached, expected) => {
    const cluster = await createClusterWithObject(generateBytes(4));
    const { store, replica, views } = cluster.node(0);
    jest.spyOn(store, 'isBodyCached').mockReturnValue(isCached);
    const { startedCount } = slowDownReads(cluster, 10);
    const request = { kind: 'read', epoch: views.view.layout.epoch, name: 'n', wantBody: true } as const;
    const replies = Promise.all(Array.from({ length: 20 }, () => replica.read(request, 2_000)));
    await flushMicrotasks();
    expect(startedCount()).toBe(expected);
    await cluster.clock.runUntilSettled(replies);
  });

  test('gets no more probes of a file whose probe hangs', async () => {
    const cluster = await createClusterWithObject(BYTES);
    const { bodyId } = (await getExisting(cluster, cluster.node(0))).record.body;
    const { store, replica } = cluster.node(0);
    jest.spyOn(store, 'readHeldBody').mockReturnValueOnce(Promise.withResolvers<null>().promise);
    const probe = buildChunkFetch({ key: KEY, bodyId, offset: 0, length: 0 });
    void replica.readChunks(probe, 2_000);
    await cluster.clock.runUntilSettled(new Promise<void>((resolve) => void cluster.clock.after(2_001, resolve)));
    expect(await replica.readChunks(probe, 2_000)).toMatchObject({ code: 'DHT_ERR_OVERLOADED' });
  });

  test('fails a download as overloaded, which is no evidence of data loss', async () => {
    const cluster = await createClusterWithObject(BYTES);
    const { open } = await getExisting(cluster, cluster.node(0));
    cluster.injectFault = (_from, to) =>
      to === cluster.node(1).id ? { kind: 'fault', code: 'DHT_ERR_OVERLOADED', detail: '' } : 'lose-request';
    await expect(readAll(cluster, open(FULL_RANGE))).rejects.toMatchObject({ code: 'DHT_ERR_OVERLOADED' });
  });

  test('gets no read whose caller would probably time out', async () => {
    const { startedCount, fetch, finish } = await fetchConcurrently(40, 1_000);
    expect(await finish()).toEqual([
      ...Array<string>(16).fill('read'),
      ...Array<string>(24).fill('DHT_ERR_OVERLOADED'),
    ]);
    void fetch(1);
    await flushMicrotasks();
    expect(startedCount()).toBe(17);
  });
});

describe('reading a large object', () => {
  test('returns the same bytes through every node', async () => {
    const cluster = await createClusterWithObject(BYTES);
    for (const node of cluster.nodes) {
      const outcome = await getExisting(cluster, node);
      expect([outcome.body, outcome.record.body.where]).toEqual([null, 'file']);
      expect((await readAll(cluster, outcome.open(FULL_RANGE))).equals(BYTES)).toBe(true);
    }
  });

  test.each([
    [0, 1],
    [31, 2],
    [32, 32],
    [100, 150],
    [329, 1],
    [320, 500],
    [330, 5],
    [0, 0],
  ])('returns the range at offset %i with length %i', async (offset, length) => {
    const cluster = await createClusterWithObject(BYTES);
    const { open } = await getExisting(cluster, cluster.node(1));
    expect((await readAll(cluster, open({ offset, length }))).equals(BYTES.subarray(offset, offset + length))).toBe(
      true,
    );
  });

  test('serves ranges of a small body without another RPC', async () => {
    const cluster = await createClusterWithObject(generateBytes(16));
    const { open } = await getExisting(cluster, cluster.node(3));
    const calls = cluster.calls.length;
    expect((await readAll(cluster, open({ offset: 3, length: 5 }))).equals(generateBytes(16).subarray(3, 8))).toBe(
      true,
    );
    expect(cluster.calls.length).toBe(calls);
  });

  test('reads locally if this node is a replica', async () => {
    const cluster = await createClusterWithObject(BYTES);
    const initialCount = cluster.calls.length;
    await readAll(cluster, (await getExisting(cluster, cluster.node(2))).open(FULL_RANGE));
    const fetches = cluster.calls.slice(initialCount).filter(({ request }) => request.kind === 'chunk-fetch');
    expect(new Set(fetches.map(({ to }) => to))).toEqual(new Set([cluster.node(2).id]));
  });

  test('fetches lazily and limits read-ahead', async () => {
    const cluster = await createClusterWithObject(generateBytes(3_000));
    const reader = (await getExisting(cluster, cluster.node(3))).open({ offset: 0, length: 3_000 });
    await flushMicrotasks();
    const initialCount = cluster.countSent('chunk-fetch');
    expect(initialCount).toBe(1);
    await reader.next();
    await flushMicrotasks();
    expect(cluster.countSent('chunk-fetch') - initialCount).toBeLessThanOrEqual(3);
    reader.cancel();
    expect(await reader.next()).toBe(null);
  });
});

describe('a caller that reads the whole body', () => {
  const SMALL = generateBytes(60);
  const RANGE = { offset: 0, length: SMALL.length };

  async function getWhole(cluster: ReplicaCluster): Promise<Extract<GetOutcome, { kind: 'found' }>> {
    const request = { name: 'n', wantBody: true, readsWhole: true } as const;
    const outcome = await cluster.clock.runUntilSettled(cluster.node(0).coordinator.get(request));
    if (outcome.kind !== 'found') throw new Error(outcome.kind);
    return outcome;
  }

  test('gets a body of one fetch without a probe, and can still read it again', async () => {
    const cluster = await createClusterWithObject(SMALL);
    const { open } = await getWhole(cluster);
    expect(await readAll(cluster, open(RANGE))).toEqual(SMALL);
    expect(cluster.countSent('chunk-fetch')).toBe(1);
    expect(await readAll(cluster, open(RANGE))).toEqual(SMALL);
    expect(cluster.countSent('chunk-fetch')).toBe(2);
  });

  test('gets only the range that it opens', async () => {
    const cluster = await createClusterWithObject(SMALL);
    const { open } = await getWhole(cluster);
    expect(await readAll(cluster, open({ offset: 0, length: 40 }))).toEqual(SMALL.subarray(0, 40));
  });

  test('allows the fetch as much time as a streamed read', async () => {
    const cluster = await createClusterWithObject(SMALL);
    await getWhole(cluster);
    const timeouts = cluster.calls.flatMap(({ request, timeoutMs }) =>
      request.kind === 'chunk-fetch' ? timeoutMs : [],
    );
    expect(timeouts).toEqual([TRANSFER_TIMEOUT_MS]);
  });

  test('reads the body once if a hedged probe overtakes the local fetch', async () => {
    const cluster = await createClusterWithObject(SMALL);
    const { startedCount } = slowDownReads(cluster, 100);
    expect(await readAll(cluster, (await getWhole(cluster)).open(RANGE))).toEqual(SMALL);
    expect(startedCount()).toBe(1);
  });

  test.each(['lose-reply', 'hang'] as const)('fails over if the first fetch meets %s', async (fault) => {
    const cluster = await createClusterWithObject(SMALL);
    await flushMicrotasks();
    cluster.injectFault = (_from, to, { kind }) =>
      to === cluster.node(0).id && kind === 'chunk-fetch' ? fault : undefined;
    expect(await readAll(cluster, (await getWhole(cluster)).open(RANGE))).toEqual(SMALL);
  });
});

describe('a logged copy that is too large to travel with its record', () => {
  const LOGGED = generateBytes(SMALL_BODY_LIMITS.chunkBytes);
  const WHOLE = { offset: 0, length: LOGGED.length };
  const PART = { offset: 5, length: 4 };

  async function createCluster(): Promise<ReplicaCluster> {
    const limits = { ...SMALL_BODY_LIMITS, inlineBytesMax: LOGGED.length };
    const cluster = createLargeBodyCluster(limits);
    await putBytes(cluster, cluster.node(0), LOGGED);
    await flushMicrotasks();
    limits.inlineBytesMax = SMALL_BODY_LIMITS.inlineBytesMax;
    return cluster;
  }

  test.each([
    [null, WHOLE],
    [null, PART],
    [PART, PART],
  ])('is fetched by the lookup, and outlasts an overwrite (predicted %j, opened %j)', async (predicted, range) => {
    const cluster = await createCluster();
    const request = { name: 'n', wantBody: true, predictRange: () => predicted };
    const outcome = await cluster.clock.runUntilSettled(cluster.node(3).coordinator.get(request));
    if (outcome.kind !== 'found') throw new Error(outcome.kind);
    expect([outcome.body, outcome.record.body.where]).toEqual([null, 'inline']);
    await putBytes(cluster, cluster.node(0), generateBytes(4));
    expect(await readAll(cluster, outcome.open(range))).toEqual(
      LOGGED.subarray(range.offset).subarray(0, range.length),
    );
    const lengths = cluster.calls.flatMap(({ request }) => (request.kind === 'chunk-fetch' ? request.length : []));
    expect(lengths).toEqual([(predicted ?? WHOLE).length]);
  });

  test.each(['lose-reply', 'hang'] as const)('fails over on %s, and can be read again', async (fault) => {
    const cluster = await createCluster();
    cluster.injectFault = (_from, to, { kind }) =>
      to === cluster.node(0).id && kind === 'chunk-fetch' ? fault : undefined;
    const { open } = await getExisting(cluster, cluster.node(0));
    for (let i = 0; i < 2; i++) expect(await readAll(cluster, open(WHOLE))).toEqual(LOGGED);
  });

  test('can be copied', async () => {
    const cluster = await createCluster();
    const { coordinator } = cluster.node(3);
    const { record } = await getExisting(cluster, cluster.node(3));
    const copying = coordinator.copyBody({
      name: 'copy',
      sourceName: 'n',
      source: record,
      bytes: null,
      freesSpace: false,
    });
    expect(await cluster.clock.runUntilSettled(copying)).toMatchObject({
      kind: 'staged',
      body: { descriptor: { size: LOGGED.length, digest: record.body.digest } },
    });
  });
});

describe('replica failure during a read', () => {
  const OFFSETS = Array.from(
    { length: Math.ceil(330 / SMALL_BODY_LIMITS.chunkBytes) },
    (_, i) => i * SMALL_BODY_LIMITS.chunkBytes,
  );

  test.each(OFFSETS)('fails over to another replica at byte %i', async (offset) => {
    for (const fault of ['lose-reply', 'hang'] as const) {
      const cluster = await createClusterWithObject(BYTES);
      await flushMicrotasks();
      const { open } = await getExisting(cluster, cluster.node(0));
      cluster.injectFault = (_from, to, request) =>
        to === cluster.node(0).id && request.kind === 'chunk-fetch' && request.offset >= offset ? fault : undefined;
      expect((await readAll(cluster, open(FULL_RANGE))).equals(BYTES)).toBe(true);
    }
  });

  test('waits if all replicas are temporarily unreachable', async () => {
    const cluster = await createClusterWithObject(BYTES);
    const { open } = await getExisting(cluster, cluster.node(3));
    const reader = open(FULL_RANGE);
    const first = await cluster.clock.runUntilSettled(reader.next());
    const startedAt = cluster.clock.nowMs;
    cluster.injectFault = (_from, _to, request) =>
      request.kind === 'chunk-fetch' && cluster.clock.nowMs < startedAt + 10_000 ? 'lose-request' : undefined;
    expect(Buffer.concat([first ?? Buffer.alloc(0), await readAll(cluster, reader)]).equals(BYTES)).toBe(true);
  });

  test('rejects instead of truncating the body if all replicas stay unreachable', async () => {
    const cluster = await createClusterWithObject(generateBytes(3_000));
    const reader = (await getExisting(cluster, cluster.node(3))).open({ offset: 0, length: 3_000 });
    await cluster.clock.runUntilSettled(reader.next());
    cluster.injectFault = () => 'lose-request';
    await expect(readAll(cluster, reader)).rejects.toThrow('no replica that holds the object data responded');
  });
});

describe('overwriting an object', () => {
  test('fails a read in progress immediately, instead of mixing versions', async () => {
    const cluster = await createClusterWithObject(generateBytes(3_000));
    const reader = (await getExisting(cluster, cluster.node(3))).open({ offset: 0, length: 3_000 });
    await cluster.clock.runUntilSettled(reader.next());
    await putBytes(cluster, cluster.node(0), BYTES);
    await flushMicrotasks();
    const startedAt = cluster.clock.nowMs;
    await expect(readAll(cluster, reader)).rejects.toMatchObject({ code: 'DHT_ERR_BODY_GONE' });
    expect(cluster.clock.nowMs).toBe(startedAt);
  });

  test('restarts a read on the new version if no bytes have been sent yet', async () => {
    const cluster = await createClusterWithObject(generateBytes(200, 3));
    await flushMicrotasks();
    const oldBodyId = getBodyId(cluster.node(0));
    let isReplaced = false;
    cluster.injectFault = (_from, _to, request) => {
      if (request.kind !== 'chunk-fetch' || request.bodyId !== oldBodyId || isReplaced) return undefined;
      isReplaced = true;
      for (const { store } of cluster.nodes) store.corruptBody(oldBodyId, null);
      void putBytes(cluster, cluster.node(1), BYTES);
      return undefined;
    };
    const { open } = await getExisting(cluster, cluster.node(0));
    expect([isReplaced, (await readAll(cluster, open(FULL_RANGE))).equals(BYTES)]).toEqual([true, true]);
  });
});

describe('a read error on every replica', () => {
  const get = { name: 'n', wantBody: true } as const;

  function failReads(
    cluster: ReplicaCluster,
    method: 'readHeldBody' | 'load',
    errno: string,
    durationMs: number,
  ): void {
    const cause = Object.assign(new Error(errno), { code: errno });
    for (const { store } of cluster.nodes) {
      const spy = jest.spyOn(store, method).mockRejectedValue(new DhtError('DHT_ERR_DISK_FAILED', errno, { cause }));
      if (durationMs < Infinity) cluster.clock.after(durationMs, () => spy.mockRestore());
    }
  }

  test.each([
    ['readHeldBody', 'EMFILE', 10, 'DHT_ERR_NO_QUORUM'],
    ['readHeldBody', 'EMFILE', 330, 'DHT_ERR_NO_QUORUM'],
    ['load', 'EMFILE', 10, 'DHT_ERR_NO_QUORUM'],
    ['readHeldBody', 'EIO', 330, 'DHT_ERR_DATA_LOST'],
    ['load', 'EIO', 10, 'DHT_ERR_DATA_LOST'],
  ] as const)('in %s with %s fails a read of %i bytes with %s', async (method, errno, size, code) => {
    const cluster = await createClusterWithObject(generateBytes(size));
    await flushMicrotasks();
    failReads(cluster, method, errno, Infinity);
    expect(await cluster.clock.runUntilSettled(cluster.node(3).coordinator.get(get))).toMatchObject({ code });
  });

  test.each([
    ['EMFILE', 300],
    ['EIO', 1],
  ])('with %s for %i ms only delays a download', async (errno, durationMs) => {
    const cluster = await createClusterWithObject(BYTES);
    await flushMicrotasks();
    const { open } = await getExisting(cluster, cluster.node(3));
    failReads(cluster, 'readHeldBody', errno, durationMs);
    expect((await readAll(cluster, open(FULL_RANGE))).equals(BYTES)).toBe(true);
  });
});

describe('a corrupt body', () => {
  const corruptBytes = Buffer.from(BYTES).fill(0, 100, 101);

  async function getAfterLoss(size: number, isOneReplicaSilent: boolean): Promise<GetOutcome> {
    const cluster = await createClusterWithObject(generateBytes(size));
    await flushMicrotasks();
    const bodyId = getBodyId(cluster.node(0));
    for (const { store } of cluster.nodes) store.corruptBody(bodyId, null);
    cluster.injectFault = (_from, to) => (isOneReplicaSilent && to === cluster.node(2).id ? 'lose-request' : undefined);
    return await cluster.clock.runUntilSettled(cluster.node(3).coordinator.get({ name: 'n', wantBody: true }));
  }

  test.each([10, 330])('of %i bytes fails the read before its deadline if every replica has lost it', async (size) => {
    expect(await getAfterLoss(size, false)).toMatchObject({ code: 'DHT_ERR_DATA_LOST' });
  });

  test.each([10, 330])('of %i bytes is retried until the deadline if a silent replica may have it', async (size) => {
    expect(await getAfterLoss(size, true)).toMatchObject({ detail: expect.stringContaining('deadline') });
  });

  test('found during a read fails it as lost data', async () => {
    const cluster = await createClusterWithObject(BYTES);
    await flushMicrotasks();
    const outcome = await cluster.clock.runUntilSettled(cluster.node(3).coordinator.get({ name: 'n', wantBody: true }));
    if (outcome.kind !== 'found') throw new Error('expected the object');
    const bodyId = getBodyId(cluster.node(0));
    for (const { store } of cluster.nodes) store.corruptBody(bodyId, null);
    await expect(readAll(cluster, outcome.open(FULL_RANGE))).rejects.toMatchObject({ code: 'DHT_ERR_DATA_LOST' });
  });

  test('changes the SHA-256 that the inspect RPC reports', async () => {
    const cluster = await createClusterWithObject(BYTES);
    await flushMicrotasks();
    const { replica, store } = cluster.node(1);
    const intactReply = await replica.inspect({ kind: 'inspect', name: 'n' }, 1_000);
    store.corruptBody(getBodyId(cluster.node(1)), corruptBytes);
    const corruptReply = await replica.inspect({ kind: 'inspect', name: 'n' }, 1_000);
    if (intactReply.kind !== 'inspect-reply' || corruptReply.kind !== 'inspect-reply')
      throw new Error('expected an inspect reply');
    expect(intactReply.accepted?.record).toMatchObject({ body: { digest: intactReply.sha256 } });
    expect(corruptReply.sha256).not.toBe(intactReply.sha256);
  });
});

test('a replica that cannot fetch a large body rejects the Paxos ACCEPT and queues a repair', async () => {
  const cluster = await createClusterWithObject(BYTES);
  await flushMicrotasks();
  const acceptRequest = cluster.calls.find(({ request }) => request.kind === 'accept')?.request;
  if (acceptRequest?.kind !== 'accept') throw new Error('expected an ACCEPT');
  const [a, b, c] = cluster.nodes.map(({ id }) => id) as [NodeId, NodeId, NodeId];
  const record =
    acceptRequest.record.kind === 'object'
      ? { ...acceptRequest.record, body: { ...acceptRequest.record.body, bodyId: 'e'.repeat(32) as never } }
      : acceptRequest.record;
  const request = {
    ...acceptRequest,
    ballot: { ...acceptRequest.ballot, hlc: acceptRequest.ballot.hlc + 1 },
    record,
    holders: [a, b, c],
  };
  const reply = await cluster.clock.runUntilSettled(cluster.node(2).replica.accept(request, 2_000));
  expect(reply).toMatchObject({ kind: 'accept-reply', state: 'body-missing' });
  expect(peek(cluster.node(2).store).getSummary(KEY)?.accepted).toEqual(acceptRequest.ballot);
  await flushMicrotasks();
  expect(cluster.node(2).queuedRepairs).toEqual([KEY]);
});
