/**
 * The coordinator's write metric counts each client write once, labeled by how many replicas acknowledged the write.
 */
import { describe, expect, test } from '@jest/globals';
import { flushMicrotasks, createSingleRangeLayout, ReplicaCluster } from '../../../support/replica-cluster.ts';
import { buildPut } from '../../../support/builders.ts';
import type { WriteCondition } from '../../../support/conditional-writes.ts';

const createCluster = (): ReplicaCluster => new ReplicaCluster(3, (ids) => createSingleRangeLayout(1, ids, ids));
const IF_ABSENT: WriteCondition = { kind: 'absent' };

async function put(cluster: ReplicaCluster, condition: WriteCondition = { kind: 'none' }): Promise<string> {
  const { kind } = await cluster.clock.runUntilSettled(
    cluster.node(0).objects.put(buildPut('n', 'x', { contentType: 'text/plain', condition })),
  );
  return kind;
}

async function remove(cluster: ReplicaCluster): Promise<string> {
  return (
    await cluster.clock.runUntilSettled(
      cluster.node(0).objects.delete({ name: 'n', condition: { kind: 'none' }, opId: null }),
    )
  ).kind;
}

test('counts writes that all replicas acknowledged as "full", and ignores a delete of an absent key', async () => {
  const cluster = createCluster();
  expect(await remove(cluster)).toBe('deleted');
  await flushMicrotasks();
  expect(cluster.writeOutcomes).toEqual([]);
  await put(cluster);
  await flushMicrotasks();
  await remove(cluster);
  await flushMicrotasks();
  expect(cluster.writeOutcomes).toEqual(['full', 'full']);
});

describe('with one of three replicas down', () => {
  test('counts a write as "quorum"', async () => {
    const cluster = createCluster();
    cluster.injectFault = (_from, to) => (to === cluster.node(2).id ? 'lose-request' : undefined);
    expect(await put(cluster)).toBe('stored');
    await flushMicrotasks();
    expect(cluster.writeOutcomes).toEqual(['quorum']);
  });

  test('responds to the client before the write is counted', async () => {
    const cluster = createCluster();
    cluster.injectFault = (_from, to, { kind }) =>
      to === cluster.node(2).id && kind === 'accept' ? 'hang' : undefined;
    expect(await put(cluster)).toBe('stored');
    expect(cluster.writeOutcomes).toEqual([]);
    cluster.clock.step();
    await flushMicrotasks();
    expect(cluster.writeOutcomes).toEqual(['quorum']);
  });
});

test('counts a write once if an ACCEPT is resent after the value has been chosen', async () => {
  // The majority on one host needs a fourth replica. One cannot be connected to, and the other replies late.
  const cluster = new ReplicaCluster(5, (ids) => {
    const layout = createSingleRangeLayout(1, ids, ids);
    return { ...layout, members: layout.members.map((member, i) => ({ ...member, machine: 'xxxyz'.charAt(i) })) };
  });
  const faults = { [cluster.node(3).id]: 'lose-request', [cluster.node(4).id]: 'late' } as const;
  cluster.injectFault = (_from, to, { kind }) => (kind === 'accept' ? faults[to] : undefined);
  cluster.replyDelayTicks = 1_000;
  await put(cluster);
  while (cluster.countSent('accept') < 6) cluster.clock.step();
  await flushMicrotasks();
  expect(cluster.writeOutcomes).toEqual(['quorum']);
});

describe('without a quorum', () => {
  test('counts a write that was never proposed as not applied', async () => {
    const cluster = createCluster();
    cluster.injectFault = (_from, to) => (to === cluster.node(0).id ? undefined : 'lose-request');
    expect(await put(cluster)).toBe('not-applied');
    expect(cluster.writeOutcomes).toEqual(['not_applied']);
  });

  test('counts a proposed write as "unknown", and does not count it again when it is resolved', async () => {
    const cluster = createCluster();
    cluster.injectFault = (_from, to, { kind }) =>
      to !== cluster.node(0).id && kind === 'accept' ? 'lose-request' : undefined;
    expect(await put(cluster)).toBe('unknown');
    cluster.injectFault = () => undefined;
    const { coordinator } = cluster.node(0);
    expect(coordinator.getLoad().unresolved).toBe(1);
    while (coordinator.getLoad().unresolved > 0) {
      cluster.clock.step();
      await flushMicrotasks();
    }
    expect(cluster.writeOutcomes).toEqual(['unknown']);
  });
});

test('counts a failed precondition as not applied', async () => {
  const cluster = createCluster();
  await put(cluster);
  await flushMicrotasks();
  expect(await put(cluster, IF_ABSENT)).toBe('precondition-failed');
  await flushMicrotasks();
  expect(cluster.writeOutcomes).toEqual(['full', 'not_applied']);
});
