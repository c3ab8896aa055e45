/** Tests that reads and writes store a repair hint for each replica that missed a write. */
import { describe, expect, test } from '@jest/globals';
import { isZeroBallot } from '../../../../src/common/domain/registers/ballot.ts';
import type { PeerRequest } from '../../../../src/rpc/protocol/message.ts';
import { flushMicrotasks, createSingleRangeLayout, ReplicaCluster } from '../../../support/replica-cluster.ts';
import { buildPut } from '../../../support/builders.ts';
import { peek } from '../../../support/peek.ts';

const NAME = 'n';

async function put(cluster: ReplicaCluster, body: string): Promise<string> {
  const outcome = await cluster.clock.runUntilSettled(
    cluster.node(0).objects.put(buildPut(NAME, body, { contentType: 'text/plain' })),
  );
  await flushMicrotasks();
  return outcome.kind;
}

const createCluster = (): ReplicaCluster => new ReplicaCluster(3, (ids) => createSingleRangeLayout(1, ids, ids));

function dropRequests(cluster: ReplicaCluster, kinds: readonly PeerRequest['kind'][]): void {
  cluster.injectFault = (_from, to, request) =>
    to === cluster.node(2).id && kinds.includes(request.kind) ? 'lose-request' : undefined;
}

describe('hinted handoff', () => {
  test('stores a hint only for the replica that did not reply', async () => {
    const cluster = createCluster();
    dropRequests(cluster, ['prepare', 'accept']);
    expect(await put(cluster, 'x')).toBe('stored');
    const accepted = [...peek(cluster.node(0).store).listRegisters()][0]?.accepted;
    expect(cluster.missed).toEqual([
      { seenBy: cluster.node(0).id, missedBy: cluster.node(2).id, name: NAME, accepted, cause: 'write' },
    ]);
  });

  test('stores a hint when the ACCEPT times out after the write has completed', async () => {
    const cluster = createCluster();
    cluster.injectFault = (_from, to, request) =>
      to === cluster.node(2).id && request.kind === 'accept' ? 'hang' : undefined;
    expect(await put(cluster, 'x')).toBe('stored');
    expect(cluster.missed).toEqual([]);
    cluster.clock.step();
    await flushMicrotasks();
    expect(cluster.missed).toMatchObject([{ missedBy: cluster.node(2).id, cause: 'write' }]);
  });

  test('stores a hint if a replica with a newer layout rejects the write, however late it replies', async () => {
    for (const delayTicks of [0, 1, 4, 16, 64]) {
      const cluster = createCluster();
      const ids = cluster.nodes.map(({ id }) => id);
      const newer = createSingleRangeLayout(2, ids, ids);
      cluster.injectFault = (_from, to, request) => {
        if (to !== cluster.node(2).id || request.kind !== 'accept' || request.epoch === newer.epoch) return undefined;
        cluster.node(2).views.view = { ...cluster.node(2).views.view, layout: newer };
        return 'late';
      };
      cluster.replyDelayTicks = delayTicks;
      expect(await put(cluster, 'x')).toBe('stored');
      const hasAccepted = peek(cluster.node(2).store)
        .listRegisters()
        .some(({ accepted }) => !isZeroBallot(accepted));
      expect({
        replyDelayTicks: delayTicks,
        hasAccepted,
        missedBy: cluster.missed.map(({ missedBy }) => missedBy),
      }).toEqual({
        replyDelayTicks: delayTicks,
        hasAccepted,
        missedBy: hasAccepted ? [] : [cluster.node(2).id],
      });
    }
  });

  test('stores no hint for a replica that adopts the newer layout and accepts', async () => {
    const cluster = createCluster();
    const ids = cluster.nodes.map(({ id }) => id);
    cluster.node(0).views.view = { ...cluster.node(0).views.view, layout: createSingleRangeLayout(2, ids, ids) };
    expect(await put(cluster, 'x')).toBe('stored');
    expect(cluster.missed).toEqual([]);
  });

  test('stores no hint if all replicas accepted', async () => {
    const cluster = createCluster();
    expect(await put(cluster, 'x')).toBe('stored');
    expect(cluster.missed).toEqual([]);
  });

  test('stores no hint for a write that did not reach a quorum', async () => {
    const cluster = createCluster();
    cluster.injectFault = (_from, to, request) =>
      to !== cluster.node(0).id && request.kind === 'accept' ? 'lose-request' : undefined;
    void put(cluster, 'x');
    await flushMicrotasks();
    expect(cluster.missed).toEqual([]);
  });
});

describe('read repair', () => {
  test('stores a hint for a stale replica', async () => {
    const cluster = createCluster();
    dropRequests(cluster, ['prepare', 'accept']);
    await put(cluster, 'x');
    cluster.missed.length = 0;
    cluster.injectFault = () => undefined;
    // Node 2 first reads from itself and one peer. The two replies differ, so it also reads from the third replica.
    const outcome = await cluster.clock.runUntilSettled(
      cluster.node(2).coordinator.get({ name: NAME, wantBody: true }),
    );
    expect(outcome.kind).toBe('found');
    expect(cluster.missed).toMatchObject([
      { seenBy: cluster.node(2).id, missedBy: cluster.node(2).id, name: NAME, cause: 'read' },
    ]);
  });
});
