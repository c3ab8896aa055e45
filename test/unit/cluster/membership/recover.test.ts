/** Operator-initiated recovery from permanent quorum loss, using the real state machines on a virtual clock. */
import { describe, expect, test } from '@jest/globals';
import type { MembershipEvent } from '../../../../src/cluster/membership/membership-event.ts';
import { MembershipCluster } from '../../../simulation/harness/membership/membership-cluster.ts';
import { buildJoinEvent, expectWithin, OPTIONS, startNodes } from './membership-fixture.ts';

const NAMES = ['localhost:7400', 'localhost:7401', 'localhost:7402', 'localhost:7403', 'localhost:7404'] as const;
const [a, b, c, d, e] = NAMES;
const FORCE_RECOVERY: MembershipEvent = { kind: 'recover', acceptDataLoss: true, atMs: 1_000 };
/** Time after which every node has confirmed a failure. */
const FAILURE_CONFIRMED_MS = 10_000;

function createCluster(...names: readonly string[]): MembershipCluster {
  const cluster = new MembershipCluster(1, OPTIONS);
  startNodes(cluster, names);
  cluster.run(cluster.nowMs + 5000);
  expect(cluster.checkNeighbors(names)).toEqual([]);
  return cluster;
}

const getLayout = (cluster: MembershipCluster, name: string) => cluster.machine(name).clusterView()?.layout;
const listMembers = (cluster: MembershipCluster, name: string): readonly string[] =>
  (getLayout(cluster, name)?.members ?? []).map((m) => m.name).sort();

function recover(cluster: MembershipCluster, name: string, event: MembershipEvent = FORCE_RECOVERY): string | null {
  cluster.node(name).outcome.recovery = null;
  cluster.dispatch(name, event);
  cluster.run(cluster.nowMs + 12_000, () => cluster.node(name).outcome.recovery !== null);
  return cluster.node(name).outcome.recovery;
}

/** Runs until exactly `names` form a stable cluster. Returns false on timeout. */
function runUntilStable(cluster: MembershipCluster, names: readonly string[], timeoutMs = 15_000): boolean {
  return cluster.run(
    cluster.nowMs + timeoutMs,
    () =>
      cluster.checkNeighbors(names).length === 0 &&
      names.every(
        (name) =>
          getLayout(cluster, name)?.phase === 'stable' && getLayout(cluster, name)?.members.length === names.length,
      ),
  );
}

describe('recovery is rejected', () => {
  test('while the voters and every range have a quorum', () => {
    const cluster = createCluster(a, b, c);
    expect(recover(cluster, a)).toContain('nothing to recover');
    cluster.crash(c);
    cluster.run(cluster.nowMs + FAILURE_CONFIRMED_MS);
    expect(recover(cluster, a)).toContain('nothing to recover');
  });

  test('until the other members are confirmed down', () => {
    const cluster = createCluster(a, b);
    cluster.crash(b);
    cluster.run(cluster.nowMs + 2_000);
    expect(recover(cluster, a)).toContain(`${b} is not yet confirmed down`);
  });

  test('without acceptDataLoss, reporting the expected loss and the nodes to restart instead', () => {
    const cluster = createCluster(a, b, c);
    cluster.crash(b);
    cluster.crash(c);
    cluster.run(cluster.nowMs + FAILURE_CONFIRMED_MS);
    const epoch = getLayout(cluster, a)?.epoch;
    const rejection = recover(cluster, a, { kind: 'recover', acceptDataLoss: false, atMs: 1 }) ?? '';
    expect(rejection).toContain('nothing was changed, because --accept-data-loss');
    expect(rejection).toContain(`Members to remove permanently: ${b}, ${c}.`);
    expect(rejection).toContain('Only a minority of replicas survives for 100.0 % of the key space');
    expect(rejection).toMatch(/To avoid data loss, start localhost:740[12] with its disk/);
    expect(getLayout(cluster, a)?.epoch).toBe(epoch);
  });

  test('if another survivor can reach a member presumed lost', () => {
    const cluster = createCluster(a, b, c, d, e);
    for (const name of [c, d]) cluster.crash(name);
    cluster.run(cluster.nowMs + FAILURE_CONFIRMED_MS);
    cluster.disconnect(a, e);
    cluster.run(cluster.nowMs + FAILURE_CONFIRMED_MS);
    expect(recover(cluster, a)).toMatch(/did not agree|is still reachable|nothing to recover/);
    expect(getLayout(cluster, a)?.recoveries).toEqual([]);
  });
});

describe('recovery of a two-node cluster', () => {
  test.each([
    [a, b],
    [b, a],
  ])('%s recovers without %s, records the recovery and accepts joins', (survivor, lost) => {
    const cluster = createCluster(a, b);
    const epoch = getLayout(cluster, survivor)?.epoch ?? 0;
    cluster.wipe(lost);
    cluster.run(cluster.nowMs + FAILURE_CONFIRMED_MS);
    expect(recover(cluster, survivor)).toBe('recovered');
    expect(runUntilStable(cluster, [survivor])).toBe(true);
    expect(getLayout(cluster, survivor)?.recoveries).toMatchObject([
      { fromEpoch: epoch, by: survivor, lost: [lost], atMs: 1_000 },
    ]);
    cluster.start(lost, buildJoinEvent([survivor]));
    expect(runUntilStable(cluster, [a, b])).toBe(true);
    cluster.crash(survivor);
    cluster.start(survivor, buildJoinEvent([lost]));
    expect(runUntilStable(cluster, [a, b])).toBe(true);
  });

  test.each([
    [a, b],
    [b, a],
  ])('%s recovers without %s, which later rejoins automatically with its disk intact', (survivor, lost) => {
    const cluster = createCluster(a, b);
    cluster.crash(lost);
    cluster.run(cluster.nowMs + FAILURE_CONFIRMED_MS);
    expect(recover(cluster, survivor)).toBe('recovered');
    expect(runUntilStable(cluster, [survivor])).toBe(true);
    cluster.start(lost, buildJoinEvent([survivor]));
    expect(runUntilStable(cluster, [a, b], 60_000)).toBe(true);
    expect(cluster.machine(lost).fork).toBeNull();
  });

  test('recovering both sides of a partition creates two clusters that never merge', () => {
    const cluster = createCluster(a, b);
    cluster.disconnect(a, b);
    cluster.run(cluster.nowMs + FAILURE_CONFIRMED_MS);
    expect(recover(cluster, a)).toBe('recovered');
    expect(recover(cluster, b)).toBe('recovered');
    cluster.run(cluster.nowMs + 5_000);
    cluster.blockedLinks.clear();
    expectWithin(cluster, 60_000, () => cluster.machine(a).fork !== null && cluster.machine(b).fork !== null);
    cluster.run(cluster.nowMs + 60_000);
    expect([listMembers(cluster, a), listMembers(cluster, b)]).toEqual([[a], [b]]);
  });
});

describe('recovery of three-node and five-node clusters', () => {
  test('the only survivor of three recovers and accepts joins', () => {
    const cluster = createCluster(a, b, c);
    cluster.wipe(a);
    cluster.wipe(b);
    cluster.run(cluster.nowMs + FAILURE_CONFIRMED_MS);
    expect(recover(cluster, c)).toBe('recovered');
    expect(runUntilStable(cluster, [c])).toBe(true);
    cluster.start(a, buildJoinEvent([c]));
    cluster.start(b, buildJoinEvent([c]));
    expect(runUntilStable(cluster, [a, b, c], 30_000)).toBe(true);
  });

  test('concurrent recoveries on two survivors produce one cluster', () => {
    for (let delayMs = 0; delayMs < 40; delayMs += 2) {
      const cluster = createCluster(a, b, c, d, e);
      for (const name of [c, d, e]) cluster.crash(name);
      cluster.run(cluster.nowMs + FAILURE_CONFIRMED_MS);
      cluster.dispatch(a, FORCE_RECOVERY);
      cluster.schedule(delayMs, () => {
        cluster.dispatch(b, FORCE_RECOVERY);
      });
      cluster.run(cluster.nowMs + 12_000);
      const outcomes = [a, b].map((name) => cluster.node(name).outcome.recovery);
      if (!outcomes.includes('recovered')) expect(recover(cluster, a)).toBe('recovered');
      expect(runUntilStable(cluster, [a, b])).toBe(true);
    }
  });

  test('a retry completes the recovery after all survivors crash during it', () => {
    for (let crashMs = 1; crashMs < 30; crashMs += 2) {
      const cluster = createCluster(a, b, c, d, e);
      for (const name of [c, d, e]) cluster.crash(name);
      cluster.run(cluster.nowMs + FAILURE_CONFIRMED_MS);
      cluster.dispatch(a, FORCE_RECOVERY);
      cluster.run(cluster.nowMs + crashMs);
      for (const name of [a, b]) cluster.crash(name);
      for (const name of [a, b]) cluster.start(name, buildJoinEvent([a, b]));
      cluster.run(cluster.nowMs + 2 * FAILURE_CONFIRMED_MS);
      if (getLayout(cluster, a)?.recoveries.length === 0) expect(recover(cluster, a)).toBe('recovered');
      expect(runUntilStable(cluster, [a, b], 30_000)).toBe(true);
    }
  });

  test('lost members that return one at a time rejoin and cannot vote with their old layout', () => {
    const cluster = createCluster(a, b, c, d, e);
    for (const name of [c, d, e]) cluster.crash(name);
    cluster.run(cluster.nowMs + FAILURE_CONFIRMED_MS);
    expect(recover(cluster, a)).toBe('recovered');
    expect(runUntilStable(cluster, [a, b])).toBe(true);
    for (const [i, name] of [c, d, e].entries()) {
      cluster.start(name, buildJoinEvent([a]));
      expect(runUntilStable(cluster, [a, b, ...[c, d, e].slice(0, i + 1)], 60_000)).toBe(true);
    }
  });

  test('removed members that kept a quorum during a partition report a split brain (fork) on reconnecting', () => {
    const cluster = createCluster(a, b, c, d, e);
    for (const name of [c, d, e]) cluster.disconnect(a, name);
    for (const name of [c, d, e]) cluster.disconnect(b, name);
    cluster.run(cluster.nowMs + FAILURE_CONFIRMED_MS);
    expect(recover(cluster, a)).toBe('recovered');
    cluster.run(cluster.nowMs + 5_000);
    cluster.blockedLinks.clear();
    expectWithin(cluster, 60_000, () => [c, d, e].some((name) => cluster.machine(name).fork !== null));
    cluster.run(cluster.nowMs + 30_000);
    expect(listMembers(cluster, a)).toEqual([a, b]);
    for (const name of [c, d, e]) expect(getLayout(cluster, name)?.recoveries).toEqual([]);
  });

  test('a second recovery removes a survivor that is lost during the first', () => {
    const cluster = new MembershipCluster(3, { ...OPTIONS, catchUpMs: [60_000, 60_000] });
    startNodes(cluster, NAMES, 200_000);
    cluster.run(cluster.nowMs + 100_000);
    for (const name of [d, e]) cluster.wipe(name);
    cluster.run(cluster.nowMs + FAILURE_CONFIRMED_MS);
    expect(recover(cluster, a)).toBe('recovered');
    expect(getLayout(cluster, a)?.phase).toBe('moving');
    cluster.wipe(b);
    cluster.run(cluster.nowMs + FAILURE_CONFIRMED_MS);
    const secondResult = recover(cluster, a);
    if (secondResult !== 'recovered') expect(secondResult).toContain('nothing to recover');
    expectWithin(cluster, 300_000, () => getLayout(cluster, a)?.phase === 'stable');
  });
});
