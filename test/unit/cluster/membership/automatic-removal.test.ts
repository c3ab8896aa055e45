/** Automatic removal of down members in small clusters, on a virtual clock. */
import { describe, expect, test } from '@jest/globals';
import { MembershipCluster } from '../../../simulation/harness/membership/membership-cluster.ts';
import { buildJoinEvent, expectWithin, OPTIONS, startNodes } from './membership-fixture.ts';

const REMOVAL_DELAY_MS = 30_000;
const options = { ...OPTIONS, outAfterMs: REMOVAL_DELAY_MS };
const NAMES = ['localhost:7400', 'localhost:7401', 'localhost:7402', 'localhost:7403', 'localhost:7404'] as const;
const [a, b, c, d, e] = NAMES;

function createCluster(...names: readonly string[]): MembershipCluster {
  const cluster = new MembershipCluster(1, options);
  startNodes(cluster, names);
  cluster.run(cluster.nowMs + 5000);
  return cluster;
}

const listMembers = (cluster: MembershipCluster, name: string): readonly string[] =>
  (cluster.machine(name).clusterView()?.layout.members ?? []).map((m) => m.name).sort();
const isRemoved = (cluster: MembershipCluster, name: string, target: string): boolean =>
  !listMembers(cluster, name).includes(target) && cluster.machine(name).clusterView()?.layout.phase === 'stable';

/** Returns the milliseconds until `observer` sees `target` removed, or null on timeout. */
function measureRemovalMs(
  cluster: MembershipCluster,
  observer: string,
  target: string,
  timeoutMs: number,
): number | null {
  const startMs = cluster.nowMs;
  return cluster.run(startMs + timeoutMs, () => isRemoved(cluster, observer, target)) ? cluster.nowMs - startMs : null;
}

describe('a member that stays down', () => {
  test('is removed once its failure is detected and the removal delay (outAfterMs) has passed', () => {
    const cluster = createCluster(a, b, c, d);
    cluster.crash(c);
    const elapsedMs = measureRemovalMs(cluster, a, c, 60_000) ?? 0;
    expect(elapsedMs).toBeGreaterThan(REMOVAL_DELAY_MS);
    expect(elapsedMs).toBeLessThan(REMOVAL_DELAY_MS + 10_000);
    expectWithin(cluster, 2_000, () => cluster.checkNeighbors([a, b, d]).length === 0);
  });

  test('is kept in a three-node cluster, which reports the reason', () => {
    const cluster = createCluster(a, b, c);
    const { nodeId } = cluster.node(c).disk;
    cluster.crash(c);
    expect(measureRemovalMs(cluster, a, c, 120_000)).toBeNull();
    expect(cluster.machine(a).downMembers.get(nodeId)).toMatchObject({
      decision: { kind: 'blocked', reason: { kind: 'no-spare-node', up: 2, members: 3 } },
    });
  });

  test('restarts its removal timer each time it returns', () => {
    const cluster = createCluster(a, b, c, d);
    for (let outage = 0; outage < 4; outage++) {
      cluster.crash(c);
      expect(measureRemovalMs(cluster, a, c, 25_000)).toBeNull();
      cluster.start(c, buildJoinEvent([a]));
      cluster.run(cluster.nowMs + 3000);
    }
    expect(cluster.checkNeighbors([a, b, c, d])).toEqual([]);
  });

  test('keeps its accumulated downtime when its peers restart, but is removed only after they recheck it', () => {
    const cluster = createCluster(a, b, c, d, e);
    const victim = NAMES.find(
      (name) => !cluster.machine(a).clusterView()?.layout.voters.includes(cluster.node(name).disk.nodeId),
    ) as string;
    const others = NAMES.filter((name) => name !== victim);
    cluster.crash(victim);
    cluster.run(cluster.nowMs + REMOVAL_DELAY_MS + 3_000);
    for (const name of others) {
      cluster.crash(name);
      cluster.start(name, buildJoinEvent([a]));
      cluster.run(cluster.nowMs + 500);
    }
    const elapsedMs = measureRemovalMs(cluster, others[0] as string, victim, 60_000) ?? Infinity;
    expect(elapsedMs).toBeLessThan(REMOVAL_DELAY_MS - 5_000);
    expect(elapsedMs).toBeGreaterThan(8_000);
  });

  test('is not removed by the minority side of a partition, or just after the partition heals', () => {
    const cluster = createCluster(a, b, c, d, e);
    for (const isolated of [d, e]) for (const other of [a, b, c]) cluster.disconnect(isolated, other);
    cluster.run(cluster.nowMs + 3 * REMOVAL_DELAY_MS);
    for (const name of NAMES) expect(listMembers(cluster, name)).toEqual([...NAMES]);
    cluster.blockedLinks.clear();
    cluster.run(cluster.nowMs + REMOVAL_DELAY_MS);
    expect(cluster.checkNeighbors(NAMES)).toEqual([]);
    expect(listMembers(cluster, a)).toEqual([...NAMES]);
  });

  test('is removed only after an additional grace period if it announced a restart', () => {
    const cluster = createCluster(a, b, c, d);
    cluster.dispatch(c, { kind: 'stopping' });
    cluster.run(cluster.nowMs + 100);
    cluster.crash(c);
    const elapsedMs = measureRemovalMs(cluster, a, c, 200_000) ?? 0;
    expect(elapsedMs).toBeGreaterThan(60_000 + REMOVAL_DELAY_MS);
  });
});

describe('a removed member that returns', () => {
  test('rejoins automatically with its node ID at a later epoch', () => {
    const cluster = createCluster(a, b, c, d);
    const { nodeId } = cluster.node(c).disk;
    cluster.crash(c);
    expect(measureRemovalMs(cluster, a, c, 60_000)).not.toBeNull();
    const removalEpoch = cluster.machine(a).clusterView()?.layout.epoch ?? 0;
    cluster.start(c, null);
    expectWithin(cluster, 10_000, () => cluster.checkNeighbors([a, b, c, d]).length === 0);
    expect(cluster.node(c).disk.nodeId).toBe(nodeId);
    expect(cluster.node(c).outcome.left).toBe(false);
    expect(cluster.machine(c).clusterView()?.layout.epoch).toBeGreaterThan(removalEpoch);
  });

  test('does not mistake its in-progress removal for a voluntary leave', () => {
    const cluster = new MembershipCluster(2, { ...options, catchUpMs: [3000, 4000] });
    startNodes(cluster, [a, b, c, d], 20_000);
    cluster.run(cluster.nowMs + 10_000);
    cluster.crash(c);
    expectWithin(
      cluster,
      60_000,
      () =>
        cluster
          .machine(a)
          .clusterView()
          ?.layout.members.some((m) => m.name === c && m.state === 'lost') === true,
    );
    cluster.start(c, null);
    expectWithin(
      cluster,
      40_000,
      () => cluster.checkNeighbors([a, b, c, d]).length === 0 && cluster.machine(c).state.kind === 'member',
    );
    expect(cluster.node(c).outcome.left).toBe(false);
  });
});
