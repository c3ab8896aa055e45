/**
 * Tests bootstrap, join, leave and replacement, using the production state machines on a virtual clock. A layout is the
 * agreed membership and replica placement; its voters are the members that choose the next layout.
 */
import { describe, expect, test } from '@jest/globals';
import { MembershipCluster } from '../../../simulation/harness/membership/membership-cluster.ts';
import { buildJoinEvent, expectWithin, OPTIONS, RING_CONFIG, startNodes } from './membership-fixture.ts';

const [a, b, c, d] = ['localhost:7400', 'localhost:7401', 'localhost:7402', 'localhost:7403'] as const;

function createCluster(...names: readonly string[]): MembershipCluster {
  const cluster = new MembershipCluster(1, OPTIONS);
  startNodes(cluster, names);
  cluster.run(cluster.nowMs + 1000, () => cluster.checkNeighbors(names).length === 0);
  expect(cluster.checkNeighbors(names)).toEqual([]);
  return cluster;
}

const getEpoch = (cluster: MembershipCluster, name: string): number =>
  cluster.machine(name).clusterView()?.layout.epoch ?? 0;

describe('bootstrap', () => {
  test('bootstrapping creates a single-node cluster at epoch 1', () => {
    const cluster = createCluster(a);
    expect(getEpoch(cluster, a)).toBe(1);
    expect(cluster.machine(a).state.kind).toBe('member');
  });

  test('a node stays idle without a bootstrap or join command', () => {
    const cluster = new MembershipCluster(1, OPTIONS);
    cluster.start(a, null);
    cluster.run(10_000);
    expect(cluster.machine(a).state.kind).toBe('idle');
    expect(cluster.machine(a).clusterView()).toBeNull();
  });

  test('three initial nodes bootstrap one cluster only once all three are up', () => {
    const cluster = new MembershipCluster(1, OPTIONS);
    const initialNames = [a, b, c];
    const joinEvent = buildJoinEvent(initialNames, { initialNames });
    cluster.start(a, joinEvent);
    cluster.start(b, joinEvent);
    cluster.run(5000);
    expect(cluster.machine(a).clusterView()).toBeNull();
    expect(cluster.machine(a).state.detail).toContain(c);
    expect(cluster.node(b).disk.promisedBootstrapNode).toBe(cluster.node(a).disk.nodeId);
    cluster.start(c, joinEvent);
    expect(cluster.run(8000, () => cluster.checkNeighbors(initialNames).length === 0)).toBe(true);
    expect(getEpoch(cluster, c)).toBe(1);
    expect(cluster.clusters.size).toBe(1);
  });

  test('initial nodes that list themselves under an alias bootstrap one cluster', () => {
    const cluster = new MembershipCluster(1, OPTIONS);
    for (const name of [a, b, c]) {
      const initialNames = [a, b, c].map((other) => (other === name ? name.replace('localhost', '127.0.0.1') : other));
      cluster.start(name, buildJoinEvent(initialNames, { initialNames }));
    }
    expect(cluster.run(8000, () => cluster.checkNeighbors([a, b, c]).length === 0)).toBe(true);
    expect(cluster.clusters.size).toBe(1);
  });

  test('a node still follows its chosen bootstrap node after a crash', () => {
    const cluster = new MembershipCluster(1, OPTIONS);
    const initialNames = [a, b, c];
    const joinEvent = buildJoinEvent(initialNames, { initialNames });
    cluster.start(a, joinEvent);
    cluster.start(b, joinEvent);
    cluster.run(3000);
    cluster.crash(b);
    cluster.start(b, null);
    expect(cluster.node(b).disk.promisedBootstrapNode).toBe(cluster.node(a).disk.nodeId);
  });

  test('an initial node that is wiped after bootstrap rejoins instead of creating a second cluster', () => {
    const cluster = new MembershipCluster(1, OPTIONS);
    const initialNames = [a, b, c];
    const joinEvent = buildJoinEvent(initialNames, { initialNames });
    for (const name of initialNames) cluster.start(name, joinEvent);
    cluster.run(5000);
    cluster.wipe(a);
    cluster.start(a, joinEvent);
    expect(cluster.run(15_000, () => cluster.checkNeighbors(initialNames).length === 0)).toBe(true);
    expect(cluster.clusters.size).toBe(1);
  });
});

describe('joining', () => {
  test('fails with the seed address if no seed replies before the timeout', () => {
    const cluster = new MembershipCluster(1, OPTIONS);
    cluster.start(a, buildJoinEvent([b], { timeoutMs: 2000 }));
    cluster.run(4000);
    expect(cluster.node(a).outcome.joinFailure).toContain(b);
    expect(cluster.machine(a).state.kind).toBe('failed');
  });

  test('rejects a node with a different hash width (keyBits, reported as M)', () => {
    const cluster = createCluster(a, b);
    const other = new MembershipCluster(2, { ...OPTIONS, ring: { ...RING_CONFIG, keyBits: 20 } });
    cluster.nodes.set(d, other.node(d));
    cluster.start(d, buildJoinEvent([a]));
    cluster.run(cluster.nowMs + 3000);
    expect(cluster.node(d).outcome.joinFailure).toContain('M = 16');
  });

  test('a node abandons its empty single-node cluster to join the cluster of its seed nodes', () => {
    const cluster = createCluster(a, b);
    cluster.start(c, { kind: 'bootstrap' });
    cluster.run(cluster.nowMs + 1000);
    cluster.dispatch(c, buildJoinEvent([a], { ifAlreadyMember: 'switch-cluster', timeoutMs: 10_000 }));
    expectWithin(cluster, 5000, () => cluster.checkNeighbors([a, b, c]).length === 0);
    expect(cluster.node(c).outcome.joinFailure).toBeNull();
  });

  test('fails if the node already belongs to another cluster and must keep that membership', () => {
    const cluster = createCluster(a, b);
    cluster.start(c, { kind: 'bootstrap' });
    cluster.run(cluster.nowMs + 1000);
    cluster.dispatch(c, buildJoinEvent([a], { ifAlreadyMember: 'require-same-cluster', timeoutMs: 10_000 }));
    cluster.run(cluster.nowMs + 3000);
    expect(cluster.node(c).outcome.joinFailure).toContain('already in a cluster');
    expect(cluster.machine(c).state.kind).toBe('member');
  });

  test('succeeds immediately if the node is already a member', () => {
    const cluster = createCluster(a, b);
    cluster.node(b).outcome.joined = false;
    cluster.dispatch(b, buildJoinEvent([a], { ifAlreadyMember: 'require-same-cluster', timeoutMs: 10_000 }));
    expectWithin(cluster, 1000, () => cluster.node(b).outcome.joined);
    expect(getEpoch(cluster, b)).toBe(getEpoch(cluster, a));
  });

  test('a node restarted with its original disk reclaims its tokens from its replacement', () => {
    const cluster = createCluster(a, b, c, d);
    const originalDisk = cluster.node(d).disk;
    const oldTokens = cluster
      .machine(a)
      .clusterView()
      ?.layout.members.find((member) => member.nodeId === originalDisk.nodeId)?.tokens;
    cluster.wipe(d);
    cluster.start(d, buildJoinEvent([a]));
    expectWithin(
      cluster,
      10_000,
      () => cluster.checkNeighbors([a, b, c, d]).length === 0 && cluster.node(d).outcome.joined,
    );
    const findMembersNamedD = () =>
      cluster
        .machine(a)
        .clusterView()
        ?.layout.members.filter((member) => member.name === d) ?? [];
    expect(findMembersNamedD()).toMatchObject([{ tokens: oldTokens, nodeId: cluster.node(d).disk.nodeId }]);
    cluster.crash(d);
    cluster.node(d).disk = originalDisk;
    cluster.start(d, buildJoinEvent([a]));
    expectWithin(
      cluster,
      20_000,
      () => cluster.machine(d).state.kind === 'member' && cluster.checkNeighbors([a, b, c, d]).length === 0,
    );
    expect(findMembersNamedD()).toMatchObject([{ tokens: oldTokens, nodeId: originalDisk.nodeId, state: 'member' }]);
  });

  test('a node restarted with an old disk rejoins after all members have been replaced', () => {
    const cluster = createCluster(a, b, c);
    const originalDisk = cluster.node(c).disk;
    const areAllMembers = (): boolean =>
      cluster.checkNeighbors([a, b, c]).length === 0 &&
      [a, b, c].every((name) => cluster.machine(name).state.kind === 'member');
    for (const name of [c, a, b]) {
      cluster.wipe(name);
      cluster.start(name, buildJoinEvent([a, b, c].filter((other) => other !== name)));
      expectWithin(cluster, 20_000, areAllMembers);
    }
    cluster.crash(c);
    cluster.node(c).disk = originalDisk;
    cluster.start(c, buildJoinEvent([a]));
    expectWithin(cluster, 30_000, areAllMembers);
  });
});

describe('leaving', () => {
  test('the last member stops and keeps its layout', () => {
    const cluster = createCluster(a);
    cluster.dispatch(a, { kind: 'leave' });
    expect(cluster.node(a).outcome.left).toBe(true);
    expect(cluster.node(a).disk.layout).not.toBeNull();
  });

  test('if both members leave concurrently, one hands off to the other and both finish', () => {
    const cluster = createCluster(a, b);
    cluster.dispatch(a, { kind: 'leave' });
    cluster.dispatch(b, { kind: 'leave' });
    expectWithin(cluster, 8000, () => cluster.node(a).outcome.left && cluster.node(b).outcome.left);
  });

  test('a leaving node waits until a majority of voters has stored the layout that removes the node', () => {
    const cluster = createCluster(a, b, c, d);
    cluster.dispatch(d, { kind: 'leave' });
    const isRemoved = (): boolean => cluster.node(d).disk.layout?.members.every((member) => member.name !== d) === true;
    expectWithin(cluster, 5000, () => {
      if (!cluster.node(d).outcome.left) return false;
      const layout = cluster.node(d).disk.layout;
      const upToDateVoters = [a, b, c].filter(
        (name) =>
          layout?.voters.includes(cluster.node(name).disk.nodeId) &&
          (cluster.node(name).disk.layout?.epoch ?? 0) >= layout.epoch,
      );
      expect(isRemoved()).toBe(true);
      expect(upToDateVoters.length).toBeGreaterThan((layout?.voters.length ?? 0) / 2);
      return true;
    });
  });

  test('a leaving node resumes leaving after a crash', () => {
    const cluster = createCluster(a, b, c, d);
    cluster.dispatch(d, { kind: 'leave' });
    expectWithin(
      cluster,
      5000,
      () =>
        cluster.node(d).disk.layout?.members.some((member) => member.name === d && member.state === 'leaving') === true,
    );
    cluster.crash(d);
    cluster.start(d, buildJoinEvent([a]));
    expectWithin(cluster, 20_000, () => cluster.node(d).outcome.left);
    expect(cluster.checkNeighbors([a, b, c])).toEqual([]);
  });

  test('a node that is readmitted by a stale join request leaves again', () => {
    const cluster = createCluster(a, b, c, d);
    cluster.dispatch(d, { kind: 'leave' });
    expectWithin(cluster, 5000, () => cluster.node(d).outcome.left);
    const {
      identity: from,
      disk: { nodeId },
    } = cluster.node(d);
    cluster.dispatch(a, {
      kind: 'request',
      id: 1_000_000,
      from,
      epoch: 0,
      request: {
        kind: 'join',
        node: { nodeId, name: d, advertise: d },
        zone: '',
        machine: '',
        weight: 1,
        keyBits: RING_CONFIG.keyBits,
      },
    });
    const isDInLayoutOf = (name: string): boolean =>
      cluster.node(name).disk.layout?.members.some((member) => member.name === d) === true;
    expectWithin(cluster, 5000, () => isDInLayoutOf(a) && isDInLayoutOf(d));
    cluster.run(cluster.nowMs + 10);
    expect(cluster.machine(d).state.kind).toBe('leaving');
    expectWithin(cluster, 20_000, () => !isDInLayoutOf(a) && cluster.machine(d).state.kind === 'left');
    expectWithin(cluster, 5000, () => cluster.checkNeighbors([a, b, c]).length === 0);
  });

  test('a duplicate leave request is ignored after its sender has left and rejoined', () => {
    const cluster = createCluster(a, b, c, d);
    const {
      identity: from,
      disk: { nodeId, layout },
    } = cluster.node(d);
    const epoch = layout?.epoch ?? 0;
    cluster.dispatch(d, { kind: 'leave' });
    expectWithin(cluster, 5000, () => cluster.node(d).outcome.left);
    cluster.crash(d);
    cluster.run(cluster.nowMs + 3000);
    cluster.start(d, buildJoinEvent([a]));
    const isMember = (): boolean =>
      cluster.node(a).disk.layout?.members.some((member) => member.name === d && member.state === 'member') === true;
    expectWithin(cluster, 5000, () => isMember() && cluster.checkNeighbors([a, b, c, d]).length === 0);
    for (const [i, name] of [a, b, c].entries())
      cluster.dispatch(name, {
        kind: 'request',
        id: 1_000_000 + i,
        from,
        epoch,
        request: { kind: 'leave', nodeId, checkedEpoch: null },
      });
    expect(cluster.run(cluster.nowMs + 5000, () => !isMember())).toBe(false);
  });

  test('a node that left can rejoin with the same disk', () => {
    const cluster = createCluster(a, b, c, d);
    cluster.dispatch(d, { kind: 'leave' });
    cluster.run(cluster.nowMs + 5000, () => cluster.node(d).outcome.left);
    cluster.crash(d);
    cluster.run(cluster.nowMs + 3000);
    cluster.start(d, buildJoinEvent([a]));
    expectWithin(
      cluster,
      5000,
      () => cluster.checkNeighbors([a, b, c, d]).length === 0 && cluster.node(d).outcome.joined,
    );
  });
});

describe('outages', () => {
  test('a node that missed a layout change fetches the latest layout on restart', () => {
    const cluster = createCluster(a, b, c);
    cluster.crash(c);
    cluster.start(d, buildJoinEvent([a]));
    cluster.run(cluster.nowMs + 8000, () => cluster.node(d).outcome.joined);
    cluster.start(c, buildJoinEvent([a]));
    expectWithin(cluster, 3000, () => cluster.checkNeighbors([a, b, c, d]).length === 0);
  });

  test('a link failure makes a node unreachable only for the peer on that link', () => {
    const cluster = createCluster(a, b, c, d);
    const neighbor = cluster
      .machine(a)
      .clusterView()
      ?.layout.members.find((member) => member.name === b)?.nodeId;
    cluster.disconnect(a, b);
    cluster.run(cluster.nowMs + 10_000);
    const affectedNodes = [a, b, c, d].filter(
      (name) => neighbor !== undefined && cluster.machine(name).clusterView()?.unreachable.has(neighbor),
    );
    expect(affectedNodes).toEqual([a]);
    cluster.blockedLinks.clear();
    expectWithin(cluster, 1500, () => cluster.checkNeighbors([a, b, c, d]).length === 0);
  });

  test('membership changes block without a majority of voters and resume when it is restored', () => {
    const cluster = createCluster(a, b, c);
    cluster.crash(b);
    cluster.crash(c);
    cluster.start(d, buildJoinEvent([a]));
    cluster.run(cluster.nowMs + 15_000);
    expect(getEpoch(cluster, d)).toBe(0);
    cluster.start(b, buildJoinEvent([a]));
    cluster.start(c, buildJoinEvent([a]));
    expectWithin(cluster, 10_000, () => cluster.checkNeighbors([a, b, c, d]).length === 0);
  });
});
