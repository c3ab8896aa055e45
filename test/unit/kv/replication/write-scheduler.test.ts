import { beforeEach, describe, expect, test } from '@jest/globals';
import type { NodeId } from '../../../../src/common/domain/ids.ts';
import type { RegisterChange, UpdateOutcome } from '../../../../src/common/domain/registers/register-update.ts';
import { Sleeper } from '../../../../src/common/pacing/sleeper.ts';
import { TURN_LEASE_MS, TurnQueues } from '../../../../src/kv/replication/turn-queues.ts';
import { createSingleRangeLayout, flushMicrotasks, OPTIONS, ReplicaCluster } from '../../../support/replica-cluster.ts';

let cluster: ReplicaCluster;

beforeEach(() => {
  cluster = new ReplicaCluster(4, (ids) => createSingleRangeLayout(1, ids, ids.slice(0, 3)));
});

const settle = <T>(promise: Promise<T>): Promise<T> => cluster.clock.runUntilSettled(promise);

function update(node: number, name = 'n'): Promise<UpdateOutcome> {
  return cluster.node(node).coordinator.update({ name, opId: null, change: () => ({ kind: 'delete' }) });
}

/** Starts a change that takes the turn, adds `node` to `order`, and runs until the returned function is called. */
function holdTurn(node: number, order: number[] = []): () => void {
  const { promise, resolve } = Promise.withResolvers<void>();
  void cluster.node(node).coordinator.serialize('n', async (onConflict) => {
    await onConflict();
    order.push(node);
    await promise;
  });
  return resolve;
}

describe('an update that waits for another step', () => {
  function updateAfter(after: Promise<unknown>, onChange: () => void): Promise<UpdateOutcome> {
    const change = (): RegisterChange => {
      onChange();
      return { kind: 'delete' };
    };
    return cluster.node(1).coordinator.update({ name: 'n', opId: null, change, after });
  }

  test.each([1, 10 * OPTIONS.operationTimeoutMs])('prepares at once, and changes only after %d ms', async (delayMs) => {
    const { promise, reject } = Promise.withResolvers<void>();
    let sent: string[] = [];
    cluster.clock.after(delayMs, () => {
      sent = cluster.calls.map(({ request }) => request.kind);
      reject(new Error('failed'));
    });
    const changedAt: number[] = [];
    const outcome = await settle(updateAfter(promise, () => changedAt.push(cluster.clock.nowMs)));
    expect([outcome.kind, changedAt, sent]).toEqual(['written', [delayMs], ['prepare', 'prepare', 'prepare']]);
  });

  test('lets that step write the same key', async () => {
    const step = flushMicrotasks().then(() => update(1));
    const outcomes = await settle(Promise.all([updateAfter(step, () => undefined), step]));
    expect(outcomes).toMatchObject([{ kind: 'written' }, { kind: 'written' }]);
  });
});

describe('on one node', () => {
  test('changes run in FIFO order, and their updates do not wait for the queue or for their own turn', async () => {
    const { coordinator } = cluster.node(1);
    const order: string[] = [];
    const change = (label: string): Promise<void> =>
      coordinator.serialize('n', async (onConflict) => {
        await onConflict();
        await update(1);
        await coordinator.serialize('other', () => update(1, 'other'));
        order.push(label);
      });
    const single = async (label: string): Promise<void> => void order.push(`${label} ${(await update(1)).kind}`);
    await settle(Promise.all([single('a'), change('b'), single('c'), change('d')]));
    expect(order).toEqual(['a written', 'b', 'c written', 'd']);
    expect(cluster.clock.nowMs).toBe(0);
  });
  test('a change that throws does not block the next one', async () => {
    const { coordinator } = cluster.node(1);
    const failing = coordinator.serialize('n', () => Promise.reject(new Error('failed')));
    const next = coordinator.serialize('n', () => Promise.resolve('done'));
    await expect(failing).rejects.toThrow('failed');
    expect(await next).toBe('done');
  });
  test('the length of the queue and the wait in it are bounded', async () => {
    holdTurn(1);
    const codes = Array.from({ length: OPTIONS.maxQueuedWritesPerKey + 1 }, () =>
      cluster
        .node(1)
        .coordinator.serialize('n', () => Promise.resolve('ran'))
        .catch((error: { code: string }) => error.code),
    );
    expect(await settle(Promise.all(codes))).toEqual([
      ...Array<string>(OPTIONS.maxQueuedWritesPerKey).fill('DHT_ERR_NO_QUORUM'),
      'DHT_ERR_OVERLOADED',
    ]);
    expect(cluster.clock.nowMs).toBe(OPTIONS.operationTimeoutMs);
  });
  test('an uncontended change sends no additional messages', async () => {
    await settle(cluster.node(1).coordinator.serialize('n', () => update(1)));
    expect(new Set(cluster.calls.map(({ request }) => request.kind))).toEqual(new Set(['prepare', 'accept']));
  });
});

describe('between nodes', () => {
  test('turns are granted one at a time, in FIFO order', async () => {
    const order: number[] = [];
    const releases = [3, 1, 0, 2].map((node) => holdTurn(node, order));
    for (const [i, release] of releases.entries()) {
      await flushMicrotasks();
      expect(order).toEqual([3, 1, 0, 2].slice(0, i + 1));
      release();
    }
  });
  test("the owner's PREPARE reply makes a coordinator wait for the turn, which expires", async () => {
    holdTurn(3);
    await flushMicrotasks();
    await settle(update(1));
    expect(cluster.clock.nowMs).toBe(0);
    expect(await settle(update(1))).toMatchObject({ kind: 'written' });
    expect(cluster.clock.nowMs).toBe(TURN_LEASE_MS);
  });
  test('a coordinator stops taking turns when the contention ends', async () => {
    const release = holdTurn(3);
    await flushMicrotasks();
    await settle(update(1));
    release();
    cluster.clock.nowMs += 5_000;
    await settle(update(1));
    expect(cluster.countSent('turn')).toBe(1);
  });
  test.each(['lose-request', 'hang'] as const)('a change proceeds if the owner does not reply (%s)', async (fault) => {
    cluster.injectFault = (_, to) => (to === cluster.node(0).id ? fault : undefined);
    const change = cluster.node(1).coordinator.serialize('n', (onConflict) => onConflict().then(() => update(1)));
    expect(await settle(change)).toMatchObject({ kind: 'written' });
    expect(cluster.clock.nowMs).toBeLessThanOrEqual(OPTIONS.callTimeoutMs);
  });
  test('an owner tracks a bounded number of turns, and reuses the expired ones', async () => {
    const queues = new TurnQueues(new Sleeper(cluster.clock));
    const acquire = (i: number): Promise<boolean> => queues.acquire(`key ${i}`, 'a' as NodeId, 1);
    await expect(Promise.all(Array.from({ length: 600 }, (_, i) => acquire(i)))).rejects.toThrow('too many');
    cluster.clock.nowMs += TURN_LEASE_MS;
    expect(await acquire(-1)).toBe(true);
  });
});
