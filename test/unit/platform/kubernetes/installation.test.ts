import { expect, test } from '@jest/globals';
import type { ClusterInfo, ClusterRecord, DesiredNodes } from '../../../../src/common/ports/cluster-info.ts';
import type { Pod, PodControl } from '../../../../src/platform/kubernetes/pod-control.ts';
import { trackHostTolerance } from '../../../../src/platform/kubernetes/host-tolerance-record.ts';
import { Installation } from '../../../../src/platform/kubernetes/installation.ts';
import { Simulation } from '../../../simulation/harness/simulation.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { buildStatefulSet } from '../../../support/stateful-set-state.ts';
import { createTestScope } from '../../../support/test-scope.ts';

const RING = {
  isEveryRangeAvailable: true,
  memberCount: 5,
  downCount: 0,
  replicationFactor: 3,
  isCoded: false,
  isStarting: false,
};

const OUTAGE = { kind: 'unknown', detail: 'no response' } as const;

/** The installation as the pod dht-4 sees it. */
class Fixture {
  readonly sim = new Simulation({ seed: 1, durationMsMax: 600_000, eventsMax: 10_000, linesMax: 10 });
  readonly scope = createTestScope(this.sim.clock);
  desired: DesiredNodes = buildStatefulSet({ replicas: 5 });
  /** Null if pods cannot be listed. */
  ownerUid: string | null = 'u1';
  pod: Partial<Pod> = { name: 'dht-4', uid: 'p1', deletion: { graceMs: 86_400_000, isEviction: false } };
  record: Partial<ClusterRecord> = { clusterId: null };
  readonly info = {
    getDesiredNodes: () => Promise.resolve(this.desired),
    readRecord: () => Promise.resolve({ kind: 'record', record: this.record, version: '1' }),
    updateRecord: (entries: Partial<ClusterRecord>) => {
      this.record = { ...this.record, ...entries };
      return Promise.resolve({ kind: 'updated' });
    },
  } as unknown as ClusterInfo;
  readonly pods = {
    listPods: () =>
      Promise.resolve({
        kind: this.ownerUid === null ? 'denied' : 'ok',
        value: [{ ...this.pod, ownerUid: this.ownerUid }],
      }),
  } as unknown as PodControl;
  readonly installation = new Installation(
    { info: this.info, pods: this.pods, scope: this.scope, random: this.sim.random, log: silentLog },
    { podName: 'dht-4', statefulSet: 'dht', leavePolicy: 'auto', orphanRemovalDelayMs: 600_000 },
  );
}

async function run(script: (fixture: Fixture) => Promise<void>): Promise<void> {
  const fixture = new Fixture();
  const { violations } = await fixture.sim.run(async () => {
    await fixture.installation.readBootstrapCount();
    await fixture.installation.checkClusterId('c1');
    fixture.installation.watchOrphans(
      () => ({ members: [], replicationFactor: 3 }),
      () => undefined,
    );
    await script(fixture);
    fixture.scope.stop();
  });
  expect(violations).toEqual([]);
}

test('the desired member count follows the latest StatefulSet read, and is null if that read failed', () =>
  run(async (fixture) => {
    expect(fixture.installation.desiredMembers).toBe(5);
    for (const [next, expected] of [
      [{ kind: 'unknown', detail: 'no response' }, null],
      [buildStatefulSet(), 3],
      [{ kind: 'gone' }, null],
    ] as const) {
      fixture.desired = next;
      await fixture.sim.clock.sleep(61_000);
      expect([next.kind, fixture.installation.desiredMembers]).toEqual([next.kind, expected]);
    }
  }));

test.each([
  ['follows a recreated StatefulSet that has adopted it', 'u2', 'leave', 'u2'],
  ['follows a recreated StatefulSet if it cannot read its owner', null, 'leave', 'u2'],
  ['ignores the StatefulSet of a reinstall', 'u1', 'restart', 'u1'],
])('a pod %s', (_, ownerUid, kind, recordedUid) =>
  run(async (fixture) => {
    fixture.desired = buildStatefulSet({ uid: 'u2' });
    fixture.ownerUid = ownerUid;
    expect(await fixture.installation.decideShutdownAction(RING)).toMatchObject({ kind });
    await fixture.sim.clock.sleep(61_000);
    expect(fixture.record.statefulSetUid).toBe(recordedUid);
  }),
);

test.each<[string, DesiredNodes, boolean]>([
  ['an API outage', OUTAGE, false],
  ['the deletion of its StatefulSet', { kind: 'gone' }, true],
  ['the deletion of its Role', { ...OUTAGE, isDenied: true }, true],
  ['a scale-down to zero', buildStatefulSet({ replicas: 0 }), true],
])('after %s, a surplus pod waits for its handoff as long as that can succeed', (_, desired, isStopped) =>
  run(async (fixture) => {
    const { installation, sim } = fixture;
    for (fixture.desired of [buildStatefulSet(), desired])
      expect((await installation.decideShutdownAction({ ...RING, isStarting: true })).kind).toBe('wait');
    let [hasDownMember, isForced] = [false, false];
    void installation.waitForForcedStop(() => Promise.resolve(hasDownMember)).then(() => (isForced = true));
    await sim.clock.sleep(100_000);
    expect(isForced).toBe(false);
    hasDownMember = true;
    await sim.clock.sleep(40_000);
    expect(isForced).toBe(isStopped);
  }),
);

test.each([
  [true, 'restart'],
  [false, 'wait'],
])('during an API outage, a pod whose volume a scale-down would retain (%s) chooses %s', (retainsVolumes, kind) =>
  run(async (fixture) => {
    fixture.desired = buildStatefulSet({ replicas: 5, retainsVolumes });
    await fixture.sim.clock.sleep(61_000);
    fixture.desired = OUTAGE;
    expect(await fixture.installation.decideShutdownAction(RING)).toMatchObject({ kind });
  }),
);

test.each([
  [3, true],
  [5, false],
  [0, false],
])('with %i replicas, a stop signal waits until the volume is open: %s', (replicas, expected) =>
  run(async (fixture) => {
    fixture.desired = buildStatefulSet({ replicas });
    let isOpen = false;
    fixture.scope.after(30_000, 'open', () => (isOpen = true));
    await fixture.installation.waitIfSurplus(() => !isOpen);
    expect(isOpen).toBe(expected);
  }),
);

test.each<[string, Partial<Pod>, boolean[]]>([
  ['is left alone', {}, [false, false]],
  ['is force-deleted', { name: 'other' }, [true, true]],
  ['is force-deleted and recreated', { uid: 'p2', deletion: null }, [true, true]],
  ['gets a shorter grace period', { deletion: { graceMs: 30_000, isEviction: false } }, [false, true]],
])('a terminating pod that %s stops on time', (_, change, expected) =>
  run(async (fixture) => {
    let isForced = false;
    void fixture.installation.waitForForcedStop(() => Promise.resolve(true)).then(() => (isForced = true));
    const checkAfter = (delayMs: number): Promise<boolean> => fixture.sim.clock.sleep(delayMs).then(() => isForced);
    expect(await checkAfter(100_000)).toBe(false);
    fixture.pod = { ...fixture.pod, ...change };
    expect([await checkAfter(5_000), await checkAfter(30_000)]).toEqual(expected);
  }),
);

test('the best host tolerance of this cluster is expected until its entry is removed', () =>
  run(async (fixture) => {
    let [placed, expected] = [1, 0];
    const getExpectation = (): Promise<number> => fixture.sim.clock.sleep(30_000).then(() => expected);
    fixture.record = { ...fixture.record, hostTolerance: '2:earlier-cluster' };
    const node = {
      clusterId: 'c1',
      countPlacedHostOutages: () => placed,
      setExpectedHostOutages: (count: number) => (expected = count),
    };
    trackHostTolerance(fixture.info, node, fixture.scope);
    expect(await getExpectation()).toBe(1);
    placed = 0;
    expect(await getExpectation()).toBe(1);
    fixture.record = { ...fixture.record, hostTolerance: null };
    expect(await getExpectation()).toBe(0);
  }));

test('lists the nodes of all pods, so that they join together', () =>
  run(async (fixture) => {
    const { installation } = fixture;
    expect(installation.listNodeNames(7400).join()).toBe('dht-0:7400,dht-1:7400,dht-2:7400,dht-3:7400,dht-4:7400');
    fixture.desired = buildStatefulSet({ replicas: 2, firstOrdinal: 3 });
    await installation.readBootstrapCount();
    expect(installation.listNodeNames(7400).join()).toBe('dht-3:7400,dht-4:7400');
  }));
