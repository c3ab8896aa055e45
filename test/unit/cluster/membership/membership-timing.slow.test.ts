/** Convergence time of membership changes, on a virtual clock. */
import { describe, expect, test } from '@jest/globals';
import { MembershipCluster } from '../../../simulation/harness/membership/membership-cluster.ts';
import { buildJoinEvent, OPTIONS } from './membership-fixture.ts';

const names = Array.from({ length: 10 }, (_, i) => `localhost:${7400 + i}`);
const firstNodeName = names[0] as string;

/** Grows a cluster one node at a time through random seed nodes. Also returns the duration of the slowest join. */
function growCluster(seed: number, members: readonly string[]): { cluster: MembershipCluster; slowestMs: number } {
  const cluster = new MembershipCluster(seed, OPTIONS);
  let slowestMs = 0;
  members.forEach((name, i) => {
    const startedMs = cluster.nowMs;
    cluster.start(
      name,
      i === 0 ? { kind: 'bootstrap' } : buildJoinEvent([members[cluster.random.intBelow(i)] as string]),
    );
    const joinedNames = members.slice(0, i + 1);
    const isDone = (): boolean => cluster.checkNeighbors(joinedNames).length === 0 && cluster.node(name).outcome.joined;
    if (!cluster.run(startedMs + 10_000, isDone))
      throw new Error(
        `join of ${name}: ${cluster.checkNeighbors(joinedNames).join('; ')} ${cluster.machine(name).state.detail}`,
      );
    slowestMs = Math.max(slowestMs, cluster.nowMs - startedMs);
    cluster.run(cluster.nowMs + 1000);
  });
  return { cluster, slowestMs };
}

describe('convergence in an idle cluster', () => {
  test.each([5, 10])('each join converges within 2 s, up to %i nodes', (count) => {
    for (const seed of [1, 2, 3]) expect(growCluster(seed, names.slice(0, count)).slowestMs).toBeLessThan(2000);
  });

  test.each([2, 3, 5, 10])('a leave from a cluster of %i converges within 2 s', (count) => {
    for (const seed of [1, 2, 3]) {
      const members = names.slice(0, count);
      const { cluster } = growCluster(seed, members);
      const leavingNode = members[seed % count] as string;
      const others = members.filter((name) => name !== leavingNode);
      const startedMs = cluster.nowMs;
      cluster.dispatch(leavingNode, { kind: 'leave' });
      const isDone = (): boolean =>
        cluster.node(leavingNode).outcome.left &&
        others.every((name) => cluster.machine(name).clusterView()?.layout.members.length === others.length) &&
        cluster.checkNeighbors(others).length === 0;
      expect(cluster.run(startedMs + 2000, isDone)).toBe(true);
    }
  });

  test.each([2, 3, 5, 10])('ring neighbors converge within 3 s after one of %i nodes crashes', (count) => {
    for (const mode of ['connection-refused', 'timeout'] as const) {
      for (const seed of [1, 2, 3, 4]) {
        const members = names.slice(0, count);
        const { cluster } = growCluster(seed, members);
        const victim = members[seed % count] as string;
        const others = members.filter((name) => name !== victim);
        cluster.run(cluster.nowMs + cluster.random.intBelow(500));
        const startedMs = cluster.nowMs;
        if (mode === 'timeout') for (const other of others) cluster.disconnect(victim, other);
        cluster.crash(victim);
        if (!cluster.run(startedMs + 3000, () => cluster.checkNeighbors(others).length === 0)) {
          throw new Error(`${mode}, seed ${seed}: ${cluster.checkNeighbors(others).join('; ')}`);
        }
        cluster.run(startedMs + 8000);
        expect(cluster.checkNeighbors(others)).toEqual([]);
        const victimId = cluster.node(victim).disk.nodeId;
        expect(others.map((name) => cluster.machine(name).memberLiveness(victimId))).toEqual(others.map(() => 'down'));
      }
    }
  });

  test('a crashed node that restarts with its disk is visible to all nodes within 2 s', () => {
    const members = names.slice(0, 7);
    const { cluster } = growCluster(5, members);
    const victim = members[3] as string;
    cluster.crash(victim);
    cluster.run(cluster.nowMs + 10_000);
    const startedMs = cluster.nowMs;
    cluster.start(victim, buildJoinEvent([firstNodeName]));
    expect(cluster.run(startedMs + 2000, () => cluster.checkNeighbors(members).length === 0)).toBe(true);
  });

  test('a node that announces a restart stops being a ring neighbor immediately and is never suspected', () => {
    const members = names.slice(0, 5);
    const { cluster } = growCluster(6, members);
    const victim = members[2] as string;
    const others = members.filter((name) => name !== victim);
    const startedMs = cluster.nowMs;
    cluster.dispatch(victim, { kind: 'stopping' });
    expect(cluster.run(startedMs + 300, () => cluster.checkNeighbors(others).length === 0)).toBe(true);
    cluster.crash(victim);
    cluster.run(cluster.nowMs + 20_000);
    const victimId = cluster.node(victim).disk.nodeId;
    expect(others.map((name) => cluster.machine(name).memberLiveness(victimId))).toEqual(
      others.map(() => 'restarting'),
    );
  });

  test('an idle cluster of 10 sends little more than ping traffic', () => {
    const { cluster } = growCluster(7, names);
    cluster.run(cluster.nowMs + 5000);
    const before = cluster.messageCount;
    cluster.run(cluster.nowMs + 10_000);
    const messagesPerNodePerSecond = (cluster.messageCount - before) / 10 / 10;
    expect(messagesPerNodePerSecond).toBeLessThan(13);
    expect(messagesPerNodePerSecond).toBeGreaterThan(10);
  });
});
