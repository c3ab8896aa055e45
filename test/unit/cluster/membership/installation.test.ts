/**
 * Membership under an orchestrator such as Kubernetes. The cluster ID is recorded outside the nodes to prevent a second
 * bootstrap. Members whose pods were deleted by a scale-down (orphans) are removed from the cluster.
 */
import { describe, expect, test } from '@jest/globals';
import type { MembershipEvent } from '../../../../src/cluster/membership/membership-event.ts';
import { MembershipCluster } from '../../../simulation/harness/membership/membership-cluster.ts';
import { buildJoinEvent, expectWithin, OPTIONS } from './membership-fixture.ts';

const NAMES = ['dht-0:7400', 'dht-1:7400', 'dht-2:7400', 'dht-3:7400', 'dht-4:7400'] as const;
const INITIAL_NAMES = NAMES.slice(0, 3);
const joinEvent: MembershipEvent = buildJoinEvent(INITIAL_NAMES, { initialNames: INITIAL_NAMES });

function createCluster(seed: number): MembershipCluster {
  return new MembershipCluster(seed, { ...OPTIONS, outAfterMs: null, requiresBootstrapLock: true });
}

const areMembers = (cluster: MembershipCluster, names: readonly string[]): boolean =>
  cluster.checkNeighbors(names).length === 0 && names.every((name) => cluster.machine(name).state.kind === 'member');

describe('a cluster whose ID is recorded externally', () => {
  test('bootstraps once the ID of the bootstrap node is recorded', () => {
    const cluster = createCluster(1);
    for (const name of INITIAL_NAMES) cluster.start(name, joinEvent);
    expect(cluster.run(20_000, () => areMembers(cluster, INITIAL_NAMES))).toBe(true);
    expect([...cluster.clusters]).toEqual([cluster.recordedBootstrapNode]);
  });

  test.each([1, 2, 3, 4, 5])('is not bootstrapped again after all initial nodes are wiped (seed %d)', (seed) => {
    const cluster = createCluster(seed);
    for (const name of INITIAL_NAMES) cluster.start(name, joinEvent);
    expect(cluster.run(20_000, () => areMembers(cluster, INITIAL_NAMES))).toBe(true);
    for (const name of INITIAL_NAMES) cluster.wipe(name);
    for (const name of INITIAL_NAMES) cluster.start(name, joinEvent);
    cluster.run(cluster.nowMs + 60_000);
    expect(cluster.clusters.size).toBe(1);
    for (const name of INITIAL_NAMES) expect(cluster.machine(name).state.kind).toBe('joining');
    expect(cluster.machine(INITIAL_NAMES[0] as string).state.detail).toContain('not authorized');
  });

  test('readmits a node that lost its disk', () => {
    const cluster = createCluster(7);
    for (const name of INITIAL_NAMES) cluster.start(name, joinEvent);
    cluster.run(20_000, () => areMembers(cluster, INITIAL_NAMES));
    cluster.wipe(INITIAL_NAMES[0] as string);
    cluster.run(cluster.nowMs + 5_000);
    cluster.start(INITIAL_NAMES[0] as string, joinEvent);
    expectWithin(cluster, 30_000, () => areMembers(cluster, INITIAL_NAMES));
    expect(cluster.clusters.size).toBe(1);
  });
});

describe('members reported as orphaned', () => {
  function createFiveNodeCluster(): MembershipCluster {
    const cluster = createCluster(11);
    for (const name of NAMES) cluster.start(name, joinEvent);
    expect(cluster.run(40_000, () => areMembers(cluster, NAMES))).toBe(true);
    return cluster;
  }

  test.each(NAMES.slice(0, 3))('are removed if they are down (reported by %s)', (reporter) => {
    const cluster = createFiveNodeCluster();
    let remainingNames: readonly string[] = NAMES;
    for (const orphan of ['dht-4:7400', 'dht-3:7400']) {
      remainingNames = remainingNames.filter((name) => name !== orphan);
      cluster.crash(orphan);
      cluster.run(cluster.nowMs + 15_000);
      cluster.dispatch(reporter, { kind: 'orphans', names: [orphan] });
      const hasAppliedRemoval = (name: string): boolean =>
        cluster.machine(name).clusterView()?.layout.members.length === remainingNames.length;
      expectWithin(
        cluster,
        30_000,
        () => areMembers(cluster, remainingNames) && remainingNames.every(hasAppliedRemoval),
      );
    }
  });

  test('are kept if they are still up', () => {
    const cluster = createFiveNodeCluster();
    cluster.dispatch('dht-0:7400', { kind: 'orphans', names: ['dht-4:7400', 'unknown:1'] });
    cluster.run(cluster.nowMs + 20_000);
    expect(areMembers(cluster, NAMES)).toBe(true);
  });
});
