import { expect, test } from '@jest/globals';
import type { ClusterInfo, ClusterRecord, DesiredNodes } from '../../../../src/common/ports/cluster-info.ts';
import type { Pod, PodControl } from '../../../../src/platform/kubernetes/pod-control.ts';
import { trackHostTolerance } from '../../../../src/platform/kubernetes/host-tolerance-record.ts';
import { Installation } from '../../../../src/platform/kubernetes/installation.ts';
import { Simulation } from '../../../simulation/harness/simulation.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { buildStatefulSet } from '../../../support/stateful-set-state.ts';
import { createTestScope } from '../../../support/test-scope.ts';

/** The installation as the pod dht-4 sees it. */
class Fixture {
  readonly sim = new Simulation({ seed: 1, durationMsMax: 600_000, eventsMax: 10_000, linesMax: 10 });
  readonly scope = createTestScope(this.sim.clock);
  desired: DesiredNodes = buildStatefulSet({ replicas: 5 });
  /** Null if pods cannot be listed. */
  ownerUid: string | null = 'u1';
  pod: Partial<Pod> = { name: 'dht-4', uid: 'p1' };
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
    {
      ...{ info: this.info, pods: this.pods, scope: this.scope, random: this.sim.random, log: silentLog },
      secrets: { restoreAll: () => Promise.resolve(), deletionWarning: null },
      hasOwnData: () => Promise.resolve(true),
    },
    { podName: 'dht-4', statefulSet: 'dht', orphanRemovalDelayMs: 600_000 },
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
  ['follows a recreated StatefulSet that has adopted it', 'u2', 'u2'],
  ['follows a recreated StatefulSet if it cannot read its owner', null, 'u2'],
  ['ignores the StatefulSet of a reinstall', 'u1', 'u1'],
])('a pod %s', (_, ownerUid, recordedUid) =>
  run(async (fixture) => {
    fixture.desired = buildStatefulSet({ uid: 'u2' });
    fixture.ownerUid = ownerUid;
    await fixture.sim.clock.sleep(61_000);
    expect(fixture.record.statefulSetUid).toBe(recordedUid);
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

test('stops listing a node whose scale-up was reverted, so that the others do not wait for it', () =>
  run(async (fixture) => {
    const { installation } = fixture;
    fixture.desired = buildStatefulSet({ replicas: 2 });
    await fixture.sim.clock.sleep(61_000);
    expect(installation.listNodeNames(7400).join()).toBe('dht-0:7400,dht-1:7400');
  }));
