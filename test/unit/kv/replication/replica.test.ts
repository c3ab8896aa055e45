import { hash } from 'node:crypto';
import { beforeEach, describe, expect, jest, test } from '@jest/globals';
import { ZERO_BALLOT } from '../../../../src/common/domain/registers/ballot.ts';
import type { BodyId } from '../../../../src/common/domain/ids.ts';
import { ALL_RULES, type Rules } from '../../../../src/common/domain/rules.ts';
import type { LiveRecord } from '../../../../src/common/domain/registers/stored-object.ts';
import type { AcceptRequest, PrepareRequest } from '../../../../src/rpc/protocol/message.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { buildChunkFetch } from '../../../../src/rpc/peer/chunk-fetches.ts';
import { flushMicrotasks, createSingleRangeLayout, ReplicaCluster } from '../../../support/replica-cluster.ts';
import { ballot, createLiveRecord } from '../../../support/register-replica.ts';
import { peek } from '../../../support/peek.ts';

const KEY = objectKey('n', 48);
const BODY = Buffer.from('hello');
const BODY_ID = '1'.repeat(32) as BodyId;
const SHA = hash('sha256', BODY, 'hex');

const createCluster = (rules: Rules = ALL_RULES): ReplicaCluster =>
  new ReplicaCluster(4, (ids) => createSingleRangeLayout(2, ids, ids.slice(0, 3)), rules);

function buildRecord(hlc: number): LiveRecord {
  const base = createLiveRecord(ballot(hlc, 2));
  if (base.kind !== 'object') throw new Error(base.kind);
  return { ...base, body: { bodyId: BODY_ID, size: BODY.length, digest: SHA, where: 'inline', chunkCrcs: [] } };
}

const buildPrepare = (hlc: number, epoch = 2, body: Buffer | null = BODY): PrepareRequest => ({
  kind: 'prepare',
  epoch,
  name: 'n',
  ballot: ballot(hlc, epoch),
  origin: body === null ? 'replica' : 'client',
  staged: body === null ? null : { bodyId: BODY_ID, digest: SHA },
  body,
});

const buildAccept = (cluster: ReplicaCluster, hlc: number, epoch = 2): AcceptRequest => ({
  kind: 'accept',
  epoch,
  name: 'n',
  ballot: ballot(hlc, epoch),
  record: buildRecord(hlc),
  holders: cluster.nodes.map((node) => node.id),
  freesSpace: false,
});

const isSettled = async (promise: Promise<unknown>): Promise<boolean> => {
  let isDone = false;
  void promise.then(() => {
    isDone = true;
  });
  await flushMicrotasks();
  return isDone;
};

let cluster: ReplicaCluster;

beforeEach(() => {
  cluster = createCluster();
});

describe('fsync before reply', () => {
  test('PREPARE, ACCEPT, rejection and read replies wait for fsync', async () => {
    const { replica, store } = cluster.node(0);
    store.pauseSyncs();
    const pendingReplies = [
      replica.prepare(buildPrepare(5), 1_000),
      replica.prepare(buildPrepare(4), 1_000),
      replica.accept(buildAccept(cluster, 5), 100),
    ];
    const read = replica.read({ kind: 'read', epoch: 2, name: 'n', wantBody: false }, 1_000);
    for (const reply of [...pendingReplies, read]) expect(await isSettled(reply)).toBe(false);
    store.resumeSyncs();
    expect(await Promise.all(pendingReplies)).toMatchObject([
      { state: 'promised' },
      { state: 'rejected' },
      { state: 'accepted' },
    ]);
    expect(await read).toMatchObject({ kind: 'read-reply', accepted: { ballot: ballot(5, 2) } });
  });
  test('replies do not wait if the replyAfterFsync rule is disabled', async () => {
    const { replica, store } = createCluster({ ...ALL_RULES, replyAfterFsync: false }).node(0);
    store.pauseSyncs();
    expect(await isSettled(replica.prepare(buildPrepare(5), 1_000))).toBe(true);
  });
});

describe('layout epoch check', () => {
  test("replies stale-epoch on a mismatch, and includes the layout only if the sender's epoch is older", async () => {
    const { replica, views } = createCluster().node(0);
    expect(await replica.prepare(buildPrepare(5, 1), 1_000)).toEqual({
      kind: 'stale-epoch',
      epoch: 2,
      layout: views.view.layout,
    });
    expect(await replica.prepare(buildPrepare(5, 3), 1_000)).toEqual({ kind: 'stale-epoch', epoch: 2, layout: null });
  });
  test('rejects a request for a key that the node does not replicate', async () => {
    expect(await createCluster().node(3).replica.prepare(buildPrepare(5), 1_000)).toMatchObject({
      kind: 'fault',
      code: 'DHT_ERR_CONFLICT',
    });
  });
  test('holds requests while a new layout is being persisted, then checks the epoch', async () => {
    const { replica, views } = cluster.node(0);
    const { promise: barrier, resolve: releaseBarrier } = Promise.withResolvers<void>();
    views.pendingBarrier = barrier;
    const reply = replica.prepare(buildPrepare(5), 1_000);
    expect(await isSettled(reply)).toBe(false);
    const ids = cluster.nodes.map((node) => node.id);
    await views.adopt(createSingleRangeLayout(3, ids, ids.slice(0, 3)));
    views.pendingBarrier = null;
    releaseBarrier();
    expect(await reply).toMatchObject({ kind: 'stale-epoch', epoch: 3 });
  });
  test.each([
    ['prepare', (cluster: ReplicaCluster) => cluster.node(0).replica.prepare(buildPrepare(5), 1_000)],
    [
      'accept',
      (cluster: ReplicaCluster) =>
        cluster
          .node(0)
          .replica.accept(
            { ...buildAccept(cluster, 5), record: { ...buildRecord(5), body: { ...buildRecord(5).body, size: 0 } } },
            1_000,
          ),
    ],
    [
      'read',
      (cluster: ReplicaCluster) =>
        cluster.node(0).replica.read({ kind: 'read', epoch: 2, name: 'n', wantBody: false }, 1_000),
    ],
  ])('drops a %s that expired while a new layout was being persisted', async (_kind, send) => {
    for (const [waitedMs, isExpired] of [
      [999, false],
      [1_000, true],
    ] as const) {
      const cluster = createCluster();
      const { replica, store, views } = cluster.node(0);
      // Store the body first, so that only the layout change delays the ACCEPT.
      await replica.prepare(buildPrepare(4), 1_000);
      const { promise: barrier, resolve: releaseBarrier } = Promise.withResolvers<void>();
      views.pendingBarrier = barrier;
      const reply = send(cluster);
      cluster.clock.nowMs += waitedMs;
      views.pendingBarrier = null;
      releaseBarrier();
      expect((await reply).kind === 'fault').toBe(isExpired);
      if (isExpired) expect(peek(store).getSummary(KEY)).toMatchObject({ promised: ballot(4, 2) });
    }
  });
  test('keeps waiting if a second layout arrives right after the first is persisted', async () => {
    const { replica, views } = cluster.node(0);
    const { promise: first, resolve: openFirst } = Promise.withResolvers<void>();
    const { promise: second, resolve: openSecond } = Promise.withResolvers<void>();
    let checkCount = 0;
    // `layoutBarrier` returns a promise while a layout is being persisted. The single null between the two promises
    // simulates a second layout that arrives immediately after the first.
    const barriers = [first, first, null, second, second, null, null];
    jest
      .spyOn(views, 'layoutBarrier')
      .mockImplementation(() => barriers[Math.min(checkCount++, barriers.length - 1)] ?? null);
    const reply = replica.prepare(buildPrepare(5), 1_000);
    openFirst();
    expect(await isSettled(reply)).toBe(false);
    openSecond();
    expect(await reply).toMatchObject({ state: 'promised' });
  });
  test('accepts any epoch if the epochFence rule is disabled', async () => {
    expect(
      await createCluster({ ...ALL_RULES, epochFence: false })
        .node(0)
        .replica.prepare(buildPrepare(5, 1), 1_000),
    ).toMatchObject({ state: 'promised' });
  });
});

describe('bodies', () => {
  test('ACCEPT fetches a missing body before accepting the record', async () => {
    await cluster.node(1).store.stage(KEY, BODY_ID, BODY);
    expect(await cluster.node(0).replica.accept(buildAccept(cluster, 5), 1_000)).toMatchObject({ state: 'accepted' });
    expect(peek(cluster.node(0).store).hasBody(KEY, BODY_ID)).toBe(true);
  });
  test('a repeated ACCEPT refetches a corrupt body before succeeding', async () => {
    const { replica, store } = cluster.node(0);
    await store.stage(KEY, BODY_ID, BODY);
    await replica.accept(buildAccept(cluster, 5), 1_000);
    store.corruptBody(BODY_ID, null);
    cluster.injectFault = () => 'lose-request';
    expect(await replica.accept(buildAccept(cluster, 5), 1_000)).toMatchObject({ state: 'body-missing' });
    cluster.injectFault = () => undefined;
    await cluster.node(1).store.stage(KEY, BODY_ID, BODY);
    expect(await replica.accept(buildAccept(cluster, 5), 1_000)).toMatchObject({ state: 'accepted' });
    expect(peek(store).hasBody(KEY, BODY_ID)).toBe(true);
  });
  test('ACCEPT fails and changes nothing if no replica has the body', async () => {
    expect(await cluster.node(0).replica.accept(buildAccept(cluster, 5), 1_000)).toMatchObject({
      state: 'body-missing',
    });
    expect(peek(cluster.node(0).store).getSummary(KEY)).toBeNull();
  });
  test('a fetched body with the wrong digest is rejected', async () => {
    await cluster.node(1).store.stage(KEY, BODY_ID, Buffer.from('jello'));
    expect(await cluster.node(0).replica.accept(buildAccept(cluster, 5), 1_000)).toMatchObject({
      state: 'body-missing',
    });
  });
  test('ACCEPT honors a promise made while the body was being fetched', async () => {
    await cluster.node(1).store.stage(KEY, BODY_ID, BODY);
    cluster.injectFault = (_from, _to, request) => {
      if (request.kind === 'chunk-fetch') void cluster.node(0).replica.prepare(buildPrepare(9, 2, null), 1_000);
      return undefined;
    };
    expect(await cluster.node(0).replica.accept(buildAccept(cluster, 5), 1_000)).toMatchObject({
      state: 'rejected',
      promised: ballot(9, 2),
    });
  });
  test('a rejected PREPARE still stores its body for a later ACCEPT', async () => {
    const { replica, store } = createCluster().node(0);
    await replica.prepare(buildPrepare(9, 2, null), 1_000);
    expect(await replica.prepare(buildPrepare(5), 1_000)).toMatchObject({ state: 'rejected', isStaged: true });
    expect(peek(store).hasBody(KEY, BODY_ID)).toBe(true);
  });
  test('bodies are served in any epoch', async () => {
    const { replica, store } = createCluster().node(3);
    await store.stage(KEY, BODY_ID, BODY);
    const request = buildChunkFetch({ key: KEY, bodyId: BODY_ID, offset: 1, length: 3 });
    expect(await replica.readChunks(request, 2_000)).toMatchObject({
      state: 'intact',
      size: 5,
      body: Buffer.from('ell'),
    });
    expect(await replica.readChunks({ ...request, bodyId: '2'.repeat(32) as BodyId }, 2_000)).toMatchObject({
      state: 'absent',
    });
  });
});

test('inspect reports the stored record and the digest of the stored bytes', async () => {
  const { replica, store } = cluster.node(0);
  expect(await replica.inspect({ kind: 'inspect', name: 'n' }, 100)).toMatchObject({
    accepted: null,
    sha256: null,
    promised: ZERO_BALLOT,
  });
  await replica.prepare(buildPrepare(5), 1_000);
  await replica.accept(buildAccept(cluster, 5), 100);
  expect(await replica.inspect({ kind: 'inspect', name: 'n' }, 100)).toMatchObject({
    sha256: SHA,
    isDurable: true,
    epoch: 2,
  });
  store.corruptBody(BODY_ID, Buffer.from('jello'));
  expect(await replica.inspect({ kind: 'inspect', name: 'n' }, 100)).toMatchObject({
    sha256: hash('sha256', 'jello', 'hex'),
  });
});

describe('the ballot in the reply to shard-read', () => {
  const readBallot = async (epoch: number): Promise<unknown> => {
    const request = { kind: 'shard-read', epoch, key: KEY, bodyId: BODY_ID, shardBytes: 3 } as const;
    const reply = await cluster.node(0).replica.readShard(request, 1_000);
    return reply.kind === 'fault' ? reply : reply.accepted;
  };

  beforeEach(async () => {
    await cluster.node(0).replica.prepare(buildPrepare(5), 1_000);
  });

  test('is withheld until it is durable', async () => {
    const { replica, store } = cluster.node(0);
    store.pauseSyncs();
    const accepting = replica.accept(buildAccept(cluster, 5), 100);
    expect(await readBallot(2)).toBeNull();
    store.resumeSyncs();
    await accepting;
    expect(await readBallot(2)).toEqual(ballot(5, 2));
  });

  test('is withheld in another epoch', async () => {
    await cluster.node(0).replica.accept(buildAccept(cluster, 5), 100);
    expect(await readBallot(1)).toBeNull();
  });
});
