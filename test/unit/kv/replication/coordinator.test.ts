import { beforeEach, describe, expect, test } from '@jest/globals';
import type { NodeId, OpId } from '../../../../src/common/domain/ids.ts';
import { MAX_INLINE_BODY_BYTES } from '../../../../src/common/domain/limits.ts';
import type { GetOutcome } from '../../../../src/common/domain/registers/object-operation.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { parseBallot } from '../../../../src/common/domain/registers/ballot.ts';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import {
  flushMicrotasks,
  createSingleRangeLayout,
  OPTIONS,
  ReplicaCluster,
  type ReplicaNode,
} from '../../../support/replica-cluster.ts';
import { opId } from '../../../support/register-replica.ts';
import { buildPut } from '../../../support/builders.ts';
import type { PutOutcome, WriteCondition } from '../../../support/conditional-writes.ts';
import { peek } from '../../../support/peek.ts';

const createCluster = (): ReplicaCluster =>
  new ReplicaCluster(4, (ids) => createSingleRangeLayout(1, ids, ids.slice(0, 3)));

function put(
  cluster: ReplicaCluster,
  node: ReplicaNode,
  text: string,
  condition: WriteCondition = { kind: 'none' },
  op: OpId | null = null,
): Promise<PutOutcome> {
  return cluster.clock.runUntilSettled(
    node.objects.put(buildPut('n', text, { contentType: 'text/plain', meta: [['k', 'v']], condition, opId: op })),
  );
}

function get(cluster: ReplicaCluster, node: ReplicaNode): Promise<GetOutcome> {
  return cluster.clock.runUntilSettled(node.coordinator.get({ name: 'n', wantBody: true }));
}

const getBodyText = (outcome: GetOutcome): string | null =>
  outcome.kind === 'found' ? (outcome.body?.toString() ?? null) : null;
const isolate =
  (...ids: readonly NodeId[]) =>
  (from: NodeId, to: NodeId) =>
    from !== to && (ids.includes(from) || ids.includes(to)) ? ('lose-request' as const) : undefined;

let cluster: ReplicaCluster;

beforeEach(() => {
  cluster = createCluster();
});

describe('put and get', () => {
  test('an object written through one node is readable through every node', async () => {
    const outcome = await put(cluster, cluster.node(3), 'hello');
    expect(outcome).toMatchObject({
      kind: 'stored',
      isCreated: true,
      receipt: { name: 'n', size: 5, replicationFactor: 3 },
    });
    for (const node of cluster.nodes) expect(getBodyText(await get(cluster, node))).toBe('hello');
  });
  test('a put sends one PREPARE and one ACCEPT per replica; a get sends one READ and one ballot query', async () => {
    await put(cluster, cluster.node(0), 'hello');
    await flushMicrotasks();
    expect([cluster.countSent('prepare'), cluster.countSent('accept')]).toEqual([3, 3]);
    await get(cluster, cluster.node(0));
    expect([
      cluster.countSent('read'),
      cluster.countSent('ballots'),
      cluster.countSent('prepare'),
      cluster.countSent('chunk-fetch'),
    ]).toEqual([1, 1, 3, 0]);
  });
  test('the result lists the replicas that acknowledged the write', async () => {
    cluster.injectFault = isolate(cluster.node(2).id);
    const outcome = await put(cluster, cluster.node(0), 'hello');
    if (outcome.kind !== 'stored') throw new Error(outcome.kind);
    expect(outcome.receipt.replicas).toEqual([
      { node: 'node:0', durable: true },
      { node: 'node:1', durable: true },
      { node: 'node:2', durable: false },
    ]);
    expect(outcome.receipt.durableCopies).toBe(2);
    expect(outcome.receipt.etag).toBe(`"${outcome.receipt.version}"`);
  });
  test('an unresponsive replica adds no latency', async () => {
    cluster.injectFault = (from, to) => (from !== to && to === cluster.node(2).id ? 'hang' : undefined);
    const outcome = cluster.node(0).objects.put(buildPut('n', 'x'));
    await flushMicrotasks();
    expect((await outcome).kind).toBe('stored');
    expect(cluster.clock.nowMs).toBe(0);
  });
  test('the third replica receives the write in the background', async () => {
    await put(cluster, cluster.node(0), 'hello');
    await flushMicrotasks();
    for (const node of cluster.nodes.slice(0, 3))
      expect(peek(node.store).getSummary(objectKey('n', 48))?.kind).toBe('object');
  });
  test('a write without a quorum is reported as not applied', async () => {
    cluster.injectFault = isolate(cluster.node(1).id, cluster.node(2).id);
    expect(await put(cluster, cluster.node(0), 'x')).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM' });
    expect(cluster.clock.nowMs).toBeLessThanOrEqual(OPTIONS.operationTimeoutMs + 1);
    expect(await get(cluster, cluster.node(0))).toMatchObject({ kind: 'unavailable', code: 'DHT_ERR_NO_QUORUM' });
  });
  test('fails early if a quorum is unreachable, but waits for the full deadline if RPCs hang', async () => {
    for (const [fault, atLeastMs, atMostMs] of [
      ['lose-request', 9_000, 11_000],
      ['hang', 29_000, 30_001],
    ] as const) {
      const cluster = createCluster();
      cluster.injectFault = (from, to) => (from !== to ? fault : undefined);
      expect(await put(cluster, cluster.node(0), 'x')).toMatchObject({
        kind: 'not-applied',
        code: 'DHT_ERR_NO_QUORUM',
      });
      const putMs = cluster.clock.nowMs;
      expect(await get(cluster, cluster.node(0))).toMatchObject({ kind: 'unavailable', code: 'DHT_ERR_NO_QUORUM' });
      for (const ms of [putMs, cluster.clock.nowMs - putMs])
        expect([ms >= atLeastMs, ms <= atMostMs]).toEqual([true, true]);
    }
  });
  test('a write that has sent ACCEPT waits for the full deadline', async () => {
    cluster.injectFault = (from, to, request) =>
      from !== to && (request.kind === 'accept' || cluster.countSent('accept') > 0) ? 'lose-request' : undefined;
    expect((await put(cluster, cluster.node(0), 'x')).kind).toBe('unknown');
    expect(cluster.clock.nowMs).toBeGreaterThan(29_000);
  });
  test('a write is abandoned when the client disconnects, unless ACCEPT was already sent', async () => {
    for (const [lost, isApplied] of [
      ['prepare', false],
      ['accept', true],
    ] as const) {
      const cluster = createCluster();
      let isClientWaiting = true;
      cluster.injectFault = (from, to, request) => (from !== to && request.kind === lost ? 'lose-request' : undefined);
      const outcome = cluster
        .node(0)
        .objects.put(buildPut('n', 'x', { opId: opId('a'), isClientWaiting: () => isClientWaiting }));
      await flushMicrotasks();
      isClientWaiting = false;
      cluster.injectFault = () => undefined;
      expect(await cluster.clock.runUntilSettled(outcome)).toMatchObject(
        isApplied ? { kind: 'stored' } : { kind: 'not-applied', code: 'DHT_ERR_NO_QUORUM' },
      );
      expect(getBodyText(await get(cluster, cluster.node(1)))).toBe(isApplied ? 'x' : null);
    }
  });
  test.each([
    [6, 'stored'],
    [8, 'stored'],
    [30, 'unknown'],
  ] as const)(
    'a delayed write is not reapplied after its retry succeeded and %i more writes followed',
    async (laterWrites, kind) => {
      const cluster = createCluster();
      cluster.injectFault = (from, to, request) =>
        from === cluster.node(0).id && from !== to && request.kind === 'prepare' ? 'lose-request' : undefined;
      const putWithOpId = (nodeIndex: number, body: string, id: string): Promise<PutOutcome> =>
        cluster.node(nodeIndex).objects.put(buildPut('n', body, { opId: opId(id) }));
      const delayedAttempt = putWithOpId(0, 'early', 'a');
      while (cluster.clock.nowMs < 1_500) {
        await flushMicrotasks();
        cluster.clock.step();
      }
      expect((await cluster.clock.runUntilSettled(putWithOpId(1, 'early', 'a'))).kind).toBe('stored');
      for (let i = 0; i < laterWrites; i++)
        expect((await cluster.clock.runUntilSettled(put(cluster, cluster.node(1), `other ${i}`))).kind).toBe('stored');
      cluster.injectFault = () => undefined;
      expect((await cluster.clock.runUntilSettled(delayedAttempt)).kind).toBe(kind);
      expect(getBodyText(await get(cluster, cluster.node(1)))).toBe(`other ${laterWrites - 1}`);
      // The operation ID has been evicted from the key's history, so resending it counts as a new write.
      expect((await cluster.clock.runUntilSettled(putWithOpId(0, 'early', 'a'))).kind).toBe('stored');
    },
  );
  test('a delayed first attempt is applied regardless of how many writes preceded it', async () => {
    for (let i = 0; i < 20; i++) await put(cluster, cluster.node(1), `before ${i}`);
    cluster.clock.nowMs += 10;
    cluster.injectFault = (from, to, request) =>
      from === cluster.node(0).id && from !== to && request.kind === 'prepare' ? 'lose-request' : undefined;
    const delayedPut = cluster.node(0).objects.put(buildPut('n', 'x', { opId: opId('a') }));
    while (cluster.clock.nowMs < 5_000) {
      await flushMicrotasks();
      cluster.clock.step();
    }
    cluster.injectFault = () => undefined;
    expect((await cluster.clock.runUntilSettled(delayedPut)).kind).toBe('stored');
    expect(getBodyText(await get(cluster, cluster.node(1)))).toBe('x');
  });
  test('sends no ACCEPT if the client disconnects after PREPARE', async () => {
    const outcome = cluster.clock.runUntilSettled(
      cluster.node(0).objects.put(buildPut('n', 'x', { isClientWaiting: () => cluster.countSent('prepare') === 0 })),
    );
    expect((await outcome).kind).toBe('not-applied');
    expect([cluster.countSent('prepare'), cluster.countSent('accept')]).toEqual([3, 0]);
  });
  test('stores and reads an empty body', async () => {
    await put(cluster, cluster.node(0), '');
    expect(getBodyText(await get(cluster, cluster.node(3)))).toBe('');
  });
  test('uploads a body above the inline limit before the Paxos round', async () => {
    const body = Buffer.alloc(MAX_INLINE_BODY_BYTES + 1);
    const outcome = await cluster.node(0).objects.put(buildPut('n', body));
    expect(outcome).toMatchObject({ kind: 'stored', receipt: { size: body.length } });
    expect(cluster.calls.filter(({ request }) => request.kind === 'prepare' && request.body !== null)).toEqual([]);
  });
});

describe('conditions and deletes', () => {
  test('a create-only write fails on an existing object and reports its version', async () => {
    const first = await put(cluster, cluster.node(0), 'a');
    const second = await put(cluster, cluster.node(1), 'b', { kind: 'absent' });
    if (first.kind !== 'stored' || second.kind !== 'precondition-failed')
      throw new Error(`${first.kind} ${second.kind}`);
    expect(second.current).toEqual(parseBallot(first.receipt.version));
    expect(getBodyText(await get(cluster, cluster.node(2)))).toBe('a');
  });
  test('only one of two writes conditional on the same version succeeds', async () => {
    const first = await put(cluster, cluster.node(0), 'a');
    if (first.kind !== 'stored') throw new Error(first.kind);
    const version = parseBallot(first.receipt.version);
    if (version === null) throw new Error('version');
    const condition: WriteCondition = { kind: 'version', versions: [version] };
    expect(await put(cluster, cluster.node(1), 'b', condition)).toMatchObject({ kind: 'stored', isCreated: false });
    expect(await put(cluster, cluster.node(2), 'c', condition)).toMatchObject({ kind: 'precondition-failed' });
    expect(getBodyText(await get(cluster, cluster.node(0)))).toBe('b');
  });
  test('a delete removes the object, and a second delete is a no-op', async () => {
    await put(cluster, cluster.node(0), 'a');
    const remove = (): Promise<unknown> =>
      cluster.clock.runUntilSettled(
        cluster.node(1).objects.delete({ name: 'n', condition: { kind: 'none' }, opId: null }),
      );
    expect(await remove()).toEqual({ kind: 'deleted', wasPresent: true });
    expect(await remove()).toEqual({ kind: 'deleted', wasPresent: false });
    expect(await get(cluster, cluster.node(2))).toEqual({ kind: 'absent' });
  });
  test('deleting a key that never existed writes nothing', async () => {
    expect(
      await cluster.clock.runUntilSettled(
        cluster.node(0).objects.delete({ name: 'n', condition: { kind: 'none' }, opId: null }),
      ),
    ).toEqual({ kind: 'deleted', wasPresent: false });
    expect(cluster.countSent('accept')).toBe(0);
  });
  test('writes with the same operation ID are applied once', async () => {
    const first = await put(cluster, cluster.node(0), 'a', { kind: 'absent' }, opId('1'));
    const retry = await put(cluster, cluster.node(1), 'a', { kind: 'absent' }, opId('1'));
    if (first.kind !== 'stored' || retry.kind !== 'stored') throw new Error(retry.kind);
    expect(retry.isCreated).toBe(true);
    expect(retry.receipt.version).toBe(first.receipt.version);
  });
});

describe('write metrics', () => {
  test('count writes by result: all replicas, quorum only, not applied or unknown', async () => {
    const { objects } = cluster.node(0);
    const request = buildPut('name', 'x');
    await cluster.clock.runUntilSettled(objects.put(request));
    await flushMicrotasks();
    cluster.injectFault = isolate(cluster.node(1).id);
    await cluster.clock.runUntilSettled(objects.put(request));
    await cluster.clock.runUntilSettled(objects.put({ ...request, condition: { kind: 'absent' } }));
    await cluster.clock.runUntilSettled(objects.delete({ name: 'name', condition: { kind: 'none' }, opId: null }));
    await flushMicrotasks();
    expect(cluster.writeOutcomes).toEqual(['full', 'quorum', 'not_applied', 'quorum']);
    cluster.injectFault = isolate(cluster.node(1).id, cluster.node(2).id);
    await cluster.clock.runUntilSettled(objects.put(request));
    expect(cluster.writeOutcomes.at(-1)).toBe('not_applied');
    cluster.injectFault = (from, to, message) =>
      from !== to && message.kind === 'accept' ? 'lose-request' : undefined;
    await cluster.clock.runUntilSettled(objects.put(request));
    expect(cluster.writeOutcomes.at(-1)).toBe('unknown');
  });
});

describe('retries', () => {
  const isolateMajority = (cluster: ReplicaCluster): void => {
    cluster.injectFault = isolate(cluster.node(1).id, cluster.node(2).id);
  };

  test('are counted by operation type, and only after a failure', async () => {
    await put(cluster, cluster.node(0), 'a');
    await get(cluster, cluster.node(0));
    expect(cluster.retriedOperations).toEqual([]);
    isolateMajority(cluster);
    await put(cluster, cluster.node(0), 'b');
    await get(cluster, cluster.node(0));
    expect(new Set(cluster.retriedOperations)).toEqual(new Set(['update', 'get']));
  });
  test('are delayed by the retry budget without failing the operations', async () => {
    isolateMajority(cluster);
    const names = Array.from({ length: 90 }, (_, i) => `n${i}`);
    const { objects } = cluster.node(0);
    const puts = names.map((name) => objects.put(buildPut(name, 'x')));
    await flushMicrotasks();
    while (cluster.clock.nowMs < 3_000) {
      cluster.clock.step();
      await flushMicrotasks();
    }
    // The budget allows a burst of 100 retries and then 100 per second. In addition, each operation may retry once
    // every 2 s, which is the maximum wait. Without the budget there would be about 1,000 retries.
    expect(cluster.retriedOperations.length).toBeLessThan(100 + 3 * 100 + 2 * 90);
    cluster.injectFault = () => undefined;
    for (const result of puts) expect(await cluster.clock.runUntilSettled(result)).toMatchObject({ kind: 'stored' });
  });
});

describe('unknown outcomes', () => {
  test('a write with lost acknowledgments reports an unknown outcome and completes in the background', async () => {
    cluster.injectFault = (from, to, request) =>
      request.kind === 'accept' && from !== to
        ? 'lose-reply'
        : request.kind === 'prepare' && cluster.countSent('accept') > 0 && from !== to
          ? 'lose-request'
          : undefined;
    expect(await put(cluster, cluster.node(0), 'unacknowledged')).toMatchObject({ kind: 'unknown' });
    expect(cluster.node(0).coordinator.getLoad().unresolved).toBe(1);
    cluster.injectFault = () => undefined;
    while (cluster.node(0).coordinator.getLoad().unresolved > 0) {
      await flushMicrotasks();
      if (cluster.node(0).coordinator.getLoad().unresolved > 0 && cluster.clock.timerCount > 0) cluster.clock.step();
    }
    expect(getBodyText(await get(cluster, cluster.node(1)))).toBe('unacknowledged');
  });
  test('a retry recognizes its own write by operation ID after a lost acknowledgment', async () => {
    let lost = 0;
    cluster.injectFault = (from, to, request) =>
      request.kind === 'accept' && from !== to && lost++ < 2 ? 'lose-reply' : undefined;
    expect(await put(cluster, cluster.node(0), 'a')).toMatchObject({ kind: 'stored', isCreated: true });
    expect(lost).toBeGreaterThanOrEqual(2);
    expect(getBodyText(await get(cluster, cluster.node(1)))).toBe('a');
  });
  test('with idempotent retries disabled, a retry mistakes its first attempt for another write', async () => {
    const cluster = new ReplicaCluster(4, (ids) => createSingleRangeLayout(1, ids, ids.slice(0, 3)), {
      ...ALL_RULES,
      idempotentRetry: false,
    });
    let lost = 0;
    cluster.injectFault = (from, to, request) =>
      request.kind === 'accept' && from !== to && lost++ < 2 ? 'lose-reply' : undefined;
    expect(await put(cluster, cluster.node(0), 'a', { kind: 'absent' })).toMatchObject({ kind: 'precondition-failed' });
  });
});

describe('reads', () => {
  test('write back a value held by a minority before returning it', async () => {
    await put(cluster, cluster.node(0), 'old');
    cluster.injectFault = (from, to, request) =>
      request.kind === 'accept' && from !== to
        ? 'lose-request'
        : request.kind === 'prepare' && cluster.countSent('accept') > 3 && from !== to
          ? 'lose-request'
          : undefined;
    expect(await put(cluster, cluster.node(0), 'new')).toMatchObject({ kind: 'unknown' });
    cluster.injectFault = isolate(cluster.node(2).id);
    expect(getBodyText(await get(cluster, cluster.node(1)))).toBe('new');
    cluster.injectFault = isolate(cluster.node(0).id);
    expect(getBodyText(await get(cluster, cluster.node(1)))).toBe('new');
  });
  test('request the full record from a replica with a different ballot', async () => {
    await put(cluster, cluster.node(0), 'old');
    await flushMicrotasks();
    cluster.injectFault = isolate(cluster.node(0).id);
    await put(cluster, cluster.node(1), 'new');
    await flushMicrotasks();
    cluster.injectFault = () => undefined;
    expect(getBodyText(await get(cluster, cluster.node(0)))).toBe('new');
    expect([cluster.countSent('ballots'), cluster.countSent('read')]).toEqual([1, 3]);
  });
  test('fall back to READ if a replica does not support ballot queries', async () => {
    await put(cluster, cluster.node(0), 'x');
    cluster.injectFault = (_from, _to, request) => (request.kind === 'ballots' ? 'lose-request' : undefined);
    expect(getBodyText(await get(cluster, cluster.node(0)))).toBe('x');
    expect([cluster.countSent('ballots'), cluster.countSent('read')]).toEqual([1, 2]);
    expect(getBodyText(await get(cluster, cluster.node(0)))).toBe('x');
    expect(cluster.countSent('ballots')).toBeLessThanOrEqual(2);
  });
  test('batch ballot queries issued in the same tick', async () => {
    const names = ['a', 'b', 'c', 'missing'];
    for (const name of names.slice(0, 3))
      await cluster.clock.runUntilSettled(cluster.node(0).objects.put(buildPut(name, name)));
    await flushMicrotasks();
    const gets = names.map((name) => cluster.node(0).coordinator.get({ name, wantBody: true }));
    expect((await cluster.clock.runUntilSettled(Promise.all(gets))).map(getBodyText)).toEqual(['a', 'b', 'c', null]);
    expect(cluster.countSent('ballots')).toBeLessThanOrEqual(2);
  });
  test('are not stalled by a hung replica when the other two disagree', async () => {
    for (const [lagging, hanging] of [
      [0, 1],
      [0, 2],
      [1, 0],
      [1, 2],
      [2, 0],
      [2, 1],
    ] as const) {
      const cluster = createCluster();
      cluster.injectFault = isolate(cluster.node(lagging).id);
      await cluster.clock.runUntilSettled(cluster.node(3).objects.put(buildPut('n', 'x')));
      await flushMicrotasks();
      cluster.injectFault = (_from, to) => (to === cluster.node(hanging).id ? 'hang' : undefined);
      for (let i = 0; i < 6; i++) {
        const startedAt = cluster.clock.nowMs;
        expect(getBodyText(await get(cluster, cluster.node(3)))).toBe('x');
        expect(cluster.clock.nowMs - startedAt).toBeLessThan(5 * OPTIONS.readHedgeDelayMs);
      }
    }
  });
  test('skip a replica with a corrupt body', async () => {
    await put(cluster, cluster.node(0), 'good');
    await flushMicrotasks();
    const summary = peek(cluster.node(0).store).getSummary(objectKey('n', 48));
    if (summary === null || summary.bodyId === null) throw new Error('no body');
    cluster.node(0).store.corruptBody(summary.bodyId, Buffer.from('evil'));
    expect(getBodyText(await get(cluster, cluster.node(0)))).toBe('good');
    cluster.node(1).store.corruptBody(summary.bodyId, null);
    expect(getBodyText(await get(cluster, cluster.node(0)))).toBe('good');
  });
  test.each([0, 1, 2])('report a lost record only if every replica says so (%i down)', async (downCount) => {
    await put(cluster, cluster.node(0), 'x');
    await flushMicrotasks();
    for (const { store } of cluster.nodes) {
      store.load = () => Promise.reject(new DhtError('DHT_ERR_DATA_DAMAGED', 'Checksum mismatch.'));
      store.loadListed = (entries) => Promise.resolve(entries.map(() => null));
    }
    const fault = isolate(...cluster.nodes.slice(0, downCount).map(({ id }) => id));
    cluster.injectFault = (from, to, { kind }) => (kind === 'read' ? fault(from, to) : undefined);
    const request = { prefix: '', delimiter: null, limit: 10, cursor: null } as const;
    const { coordinator } = cluster.node(3);
    const page = await cluster.clock.runUntilSettled(coordinator.list({ ...request, records: 'all' }));
    for (const outcome of [page, await get(cluster, cluster.node(3))])
      expect(outcome).toMatchObject({ code: downCount > 0 ? 'DHT_ERR_NO_QUORUM' : 'DHT_ERR_DATA_LOST' });
    expect(await cluster.clock.runUntilSettled(coordinator.list(request))).toMatchObject({ objects: [{ name: 'n' }] });
  });
  test('hedge the body fetch if a replica hangs after returning the record', async () => {
    await put(cluster, cluster.node(0), 'x');
    await flushMicrotasks();
    const hungNodes = new Set<NodeId>();
    cluster.injectFault = (_from, to, request) => {
      // Hang two replicas: the one that receives the READ with `wantBody`, and the first one that receives a body
      // fetch.
      if ((request.kind === 'read' && request.wantBody) || (request.kind === 'chunk-fetch' && hungNodes.size === 1))
        hungNodes.add(to);
      return hungNodes.has(to) ? 'hang' : undefined;
    };
    const startedAt = cluster.clock.nowMs;
    expect(getBodyText(await get(cluster, cluster.node(3)))).toBe('x');
    expect(hungNodes.size).toBe(2);
    expect(cluster.clock.nowMs - startedAt).toBeLessThanOrEqual(3 * OPTIONS.readHedgeDelayMs);
    expect(cluster.countSent('chunk-fetch')).toBe(2);
  });
});

describe('epochs', () => {
  test('a coordinator with a stale layout adopts the newer one and continues', async () => {
    const ids = cluster.nodes.map((node) => node.id);
    const newer = createSingleRangeLayout(2, ids, ids.slice(1));
    for (const node of cluster.nodes.slice(1)) await node.views.adopt(newer);
    expect(await put(cluster, cluster.node(0), 'x')).toMatchObject({ kind: 'stored' });
    expect(cluster.node(0).views.view.layout.epoch).toBe(2);
    expect(peek(cluster.node(0).store).getSummary(objectKey('n', 48))?.kind).toBe('none');
  });
  test('replicas with a stale layout receive the newer one', async () => {
    const ids = cluster.nodes.map((node) => node.id);
    await cluster.node(0).views.adopt(createSingleRangeLayout(2, ids, ids.slice(1)));
    expect(await put(cluster, cluster.node(0), 'x')).toMatchObject({ kind: 'stored' });
    expect(getBodyText(await get(cluster, cluster.node(2)))).toBe('x');
    expect(cluster.node(3).views.view.layout.epoch).toBe(2);
  });
  test('a write during a rebalance needs a majority of both the old and the new replica set', async () => {
    const cluster = new ReplicaCluster(6, (ids) => createSingleRangeLayout(2, ids, ids.slice(0, 3), ids.slice(3)));
    cluster.injectFault = isolate(cluster.node(4).id, cluster.node(5).id);
    expect(await put(cluster, cluster.node(0), 'x')).toMatchObject({ kind: 'not-applied' });
    cluster.injectFault = isolate(cluster.node(5).id);
    expect(await put(cluster, cluster.node(0), 'x')).toMatchObject({ kind: 'stored' });
  });
});

describe('bounds', () => {
  test('writes to one key are serialized, and rejected when its queue is full', async () => {
    const outcomes = Array.from({ length: OPTIONS.maxQueuedWritesPerKey + 3 }, (_, i) =>
      cluster.node(0).objects.put(buildPut('n', `${i}`)),
    );
    const results = await cluster.clock.runUntilSettled(Promise.all(outcomes));
    expect(results.filter((result) => result.kind === 'stored')).toHaveLength(OPTIONS.maxQueuedWritesPerKey + 1);
    expect(
      results.filter((result) => result.kind === 'not-applied' && result.code === 'DHT_ERR_OVERLOADED'),
    ).toHaveLength(2);
    // No write preempted another, so each took one round.
    expect(cluster.countSent('prepare')).toBe(3 * (OPTIONS.maxQueuedWritesPerKey + 1));
    expect(getBodyText(await get(cluster, cluster.node(1)))).toBe(`${OPTIONS.maxQueuedWritesPerKey}`);
  });
  test('concurrent writes to one key through different coordinators all complete', async () => {
    const write = (node: ReplicaNode, text: string): Promise<PutOutcome> => node.objects.put(buildPut('n', text));
    const results = await cluster.clock.runUntilSettled(
      Promise.all(cluster.nodes.map((node, i) => write(node, `${i}`))),
    );
    expect(results.map((result) => result.kind)).toEqual(['stored', 'stored', 'stored', 'stored']);
    expect(results.filter((result) => result.kind === 'stored' && result.isCreated)).toHaveLength(1);
  });
  test('shutdown fails waiting operations and leaves no timers', async () => {
    cluster.injectFault = isolate(cluster.node(1).id, cluster.node(2).id);
    const outcome = cluster.node(0).objects.put(buildPut('n', 'x'));
    await flushMicrotasks();
    cluster.node(0).coordinator.stop();
    expect(await outcome).toMatchObject({ kind: 'not-applied' });
    expect(cluster.clock.timerCount).toBe(0);
  });
});
