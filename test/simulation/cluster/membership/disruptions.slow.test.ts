/** Kubernetes maintenance that acts as soon as the disruption budgets and readiness allow. */
import { describe, expect, test } from '@jest/globals';
import { sumShares } from '../../../../src/cluster/ring/shares.ts';
import { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { JOIN_EXPIRY_MS } from '../../../../src/platform/kubernetes/pod-shutdown.ts';
import { generateText } from '../../../support/coded-scenario.ts';
import { limitVolume } from '../../../support/limit-volume.ts';
import { scaled } from '../../../support/long-run.ts';
import { CODED, COPIES, NAMES, run } from './maintenance.ts';
import type { SimKubernetes } from './sim-kubernetes.ts';

const LAYOUTS = [
  ['three copies', COPIES],
  ['4+2 on three hosts', CODED],
] as const;

describe.each(LAYOUTS.slice(0, scaled(1, 2)))('%s', (_, hosts) => {
  test('replacing every host in turn loses nothing', () =>
    run(hosts, async (maintenance, kube, scenario) => {
      for (const host of COPIES) {
        const rebuild = await maintenance.replaceVolumes(host);
        expect(await maintenance.staysSafe(20_000)).toBe(true);
        expect(maintenance.listReadiness()).not.toContain(false);
        rebuild.release();
      }
      await scenario.waitUntilHealthy(kube.getPod(0).node);
      for (const name of NAMES) expect(await scenario.get(kube.getPod(0).node, name)).toBe(generateText(name));
      expect(kube.events.join('\n')).toMatch(/DrainBlocked: Drains wait: dht-0 is rebuilding/);
    }));

  test('a rolling update waits for a rebuild', () =>
    run(hosts, async (maintenance, kube) => {
      const rebuild = await maintenance.replaceVolumes('h0');
      await maintenance.waitUntilRolledOut();
      kube.revision = 'r2';
      expect(await maintenance.staysSafe(45_000)).toBe(true);
      expect(kube.events.join('\n')).toContain('ShutdownDelayed');
      rebuild.release();
      await maintenance.waitUntilRolledOut();
    }));

  test.each([0, 1_000])('an update that starts %i ms after an eviction stops one host at a time', (delayMs) =>
    run(hosts, async (maintenance, kube, scenario) => {
      await kube.evict(kube.getPod(0));
      await scenario.sleep(delayMs);
      kube.revision = 'r2';
      await scenario.sim.waitUntil(() => kube.isRolledOut || !maintenance.isSafe(), 150_000, 10);
      expect(kube.isRolledOut).toBe(true);
    }),
  );
});

test.each([
  ['the budget stays closed while the API is unreachable', 'unknown', true],
  ['without permissions the invariant fails, and the pods keep serving', 'denied', false],
] as const)('%s', (_, fault, isGuarded) =>
  run(COPIES, async (maintenance, kube, scenario) => {
    for (const pod of kube.pods) pod.apiFault = fault;
    const rebuild = await maintenance.replaceVolumes('h2');
    expect(await maintenance.staysSafe(30_000)).toBe(isGuarded);
    await scenario.sleep(10_000);
    expect(maintenance.listReadiness()).toEqual([true, true, !isGuarded]);
    expect(await maintenance.getWarnings(0)).toContain(
      isGuarded ? 'cannot read the Kubernetes API' : 'Drains are not guarded',
    );
    expect(kube.getPod(0).process?.meter.value('dht_kubernetes_drains_blocked')).toBe(Number(isGuarded));
    rebuild.release();
    await maintenance.waitUntilRolledOut();
  }),
);

test('an update that waits for a drained host does not block the rest of that drain', () =>
  run(CODED, async (maintenance, kube) => {
    kube.cordonedHosts.add('h0');
    await kube.evict(kube.getPod(0));
    expect(await maintenance.staysSafe(5_000)).toBe(true);
    kube.revision = 'r2';
    expect(await maintenance.staysSafe(10_000)).toBe(true);
    await kube.evict(kube.getPod(3));
    expect(await maintenance.staysSafe(10_000)).toBe(true);
    expect(kube.getPod(3).node.isUp()).toBe(false);
  }));

test('a pod that leaves beside a drained one stops once the other hosts have all data', () =>
  run([...COPIES, 'h0'], async (maintenance, kube, scenario) => {
    kube.cordonedHosts.add('h0');
    await kube.evict(kube.getPod(0));
    await scenario.sleep(10_000);
    kube.scale(3);
    expect(await scenario.sim.waitUntil(() => !kube.getPod(3).exists, 60_000, 100)).toBe(true);
    expect([1, 2].map((ordinal) => maintenance.hasAllData(kube.getPod(ordinal)))).toEqual([true, true]);
  }));

test('a node that withdraws its join soon knows whether it is a member', async () => {
  const outcomes = new Set<boolean>();
  for (const delayMs of [0, 5, 20, 60, 600])
    await run(COPIES, async (_, kube, scenario) => {
      const node = scenario.addNode('dht-3:7400', ['dht-0:7400'], 1);
      if (!node.isUp()) node.start();
      await scenario.sim.waitUntil(() => node.instance()?.service instanceof DhtNode, 10_000, 1);
      const service = node.instance()?.service as DhtNode;
      await scenario.sleep(delayMs);
      service.withdrawJoin();
      await scenario.sleep(JOIN_EXPIRY_MS);
      const isMember = service.ring().members.length > 0;
      await scenario.sleep(10_000);
      expect(kube.getPod(0).process?.service.ring().members).toHaveLength(isMember ? 4 : 3);
      outcomes.add(isMember);
    });
  expect(outcomes.size).toBe(2);
});

test('a broken pod can be evicted, also after a second one has broken', () =>
  run(COPIES, async (maintenance, kube, scenario) => {
    for (const ordinal of [0, 1]) {
      maintenance.breakPod(ordinal);
      await scenario.sleep(15_000);
      expect(kube.pods.map((pod) => kube.mayEvict(pod))).toEqual([true, false, false]);
    }
    expect(await maintenance.getWarnings(2)).toContain('Drains wait: dht-0 is down, dht-1 is down');
    expect(maintenance.listReadiness()).toEqual([false, false, true]);
  }));

test('a pod that crashes while another rebuilds cannot be evicted', () =>
  run(COPIES, async (maintenance, kube, scenario) => {
    await maintenance.replaceVolumes('h2');
    await scenario.sleep(10_000);
    const pod = maintenance.breakPod(0);
    expect(await scenario.sim.waitUntil(() => kube.mayEvict(pod), 30_000, 10)).toBe(false);
  }));

test.each([[[0]], [[0, 1]], [[0, 1, 2]]])('an update replaces the broken pods %j', (ordinals) =>
  run(COPIES, async (maintenance, kube, scenario) => {
    for (const ordinal of ordinals) maintenance.breakPod(ordinal);
    await scenario.sleep(10_000);
    kube.revision = 'r2';
    if (ordinals.length === 1) expect(await maintenance.staysSafe(60_000)).toBe(true);
    await maintenance.waitUntilRolledOut();
  }),
);

test.each([2, null])('an update with the partition %s leaves a broken pod outside it alone', (partition) =>
  run(COPIES, async (maintenance, kube, scenario) => {
    const pod = maintenance.breakPod(0);
    kube.partition = partition;
    kube.revision = 'r2';
    kube.delete(kube.getPod(2), 60_000);
    await scenario.sleep(60_000);
    expect([pod.state.revision, kube.getPod(2).state.revision]).toEqual(['r1', 'r2']);
  }),
);

test('a revision that cannot start does not spread to a pod that crashes later', () =>
  run(COPIES, async (maintenance, kube, scenario) => {
    kube.getPod(2).brokenRevision = kube.revision = 'r2';
    await scenario.waitUntil(() => kube.getPod(2).state.revision === 'r2', 'the first pod is replaced');
    const pod = maintenance.breakPod(0);
    await scenario.sleep(60_000);
    expect(pod.state.revision).toBe('r1');
  }));

test.each([
  ['a shorter grace period', (kube: SimKubernetes) => kube.delete(kube.getPod(2), 60_000)],
  ['deleting all pods', (kube: SimKubernetes) => kube.pods.forEach((pod) => kube.delete(pod))],
])('%s ends the wait of an update for a drained host', (_, override) =>
  run(COPIES, async (maintenance, kube, scenario) => {
    await maintenance.drain('h0');
    kube.revision = 'r2';
    expect(await maintenance.staysSafe(60_000)).toBe(true);
    override(kube);
    const pod = kube.getPod(2);
    await scenario.waitUntil(() => pod.state.revision === 'r2' && pod.state.isReady, 'the pod is replaced');
  }),
);

test('a volume expansion does not end the wait of an update', () =>
  run(COPIES, async (maintenance, kube) => {
    await maintenance.drain('h0');
    kube.revision = 'r2';
    expect(await maintenance.staysSafe(5_000)).toBe(true);
    kube.orphan(kube.getPod(2));
    expect(await maintenance.staysSafe(15_000)).toBe(true);
  }));

test('a pod that is cut off leaves the Service, unless no pod has a quorum', () =>
  run(COPIES, async (maintenance, kube, scenario) => {
    const [a, b, c] = [kube.getPod(0).node, kube.getPod(1).node, kube.getPod(2).node];
    for (const other of [a, b]) scenario.partition(c, other);
    await scenario.sleep(20_000);
    expect(maintenance.listReadiness()).toEqual([true, true, false]);
    expect(kube.pods.map((pod) => kube.mayEvict(pod))).toEqual([false, false, true]);
    scenario.partition(a, b);
    await scenario.sleep(20_000);
    expect(maintenance.listReadiness()).toEqual([true, true, true]);
  }));

test('a single pod can be drained', () =>
  run(['h0'], async (maintenance) => {
    expect(await maintenance.getWarnings(0)).toBe('');
    await maintenance.drain('h0');
  }));

test('two pods can be updated, but not drained', () =>
  run(['h0', 'h1'], async (maintenance, kube) => {
    expect(kube.pods.some((pod) => kube.mayEvict(pod))).toBe(false);
    expect(await maintenance.getWarnings(0)).toContain('too few replicas');
    kube.revision = 'r2';
    await maintenance.waitUntilRolledOut();
  }));

test('a host with two of three copies gives up only one at a time', () =>
  run(['h0', 'h0', 'h1'], async (maintenance, kube, scenario) => {
    kube.cordonedHosts.add('h0');
    await kube.evict(kube.getPod(0));
    expect(await scenario.sim.waitUntil(() => kube.mayEvict(kube.getPod(1)), 30_000, 10)).toBe(false);
    expect(await maintenance.getWarnings(2)).toContain('dht-0 is down, and the other hosts cannot serve without h0');
  }));

test.each([
  [COPIES, 1, []],
  [['h0', 'h0', 'h1'], 0, []],
  [['h0', 'h0', 'h1'], 1, [{ code: 'host-tolerance-reduced', nodes: ['dht-0:7400', 'dht-1:7400'] }]],
  [['h0'], 1, []],
])('on the hosts %j, after a host tolerance of %i, the health has the causes %j', (hosts, expected, causes) =>
  run(hosts, async (_, kube, scenario) => {
    kube.getPod(0).process?.service.setExpectedHostOutages(expected);
    expect((await scenario.getStatus(kube.getPod(0).node)).causes).toMatchObject(causes);
  }),
);

test('a pod that labels itself closes the budget of pods that cannot read the API', () =>
  run(COPIES, async (_, kube, scenario) => {
    for (const ordinal of [0, 1]) kube.getPod(ordinal).apiFault = 'unknown';
    scenario.partition(kube.getPod(1).node, kube.getPod(2).node);
    scenario.partition(kube.getPod(0).node, kube.getPod(2).node);
    await scenario.waitUntil(() => kube.getPod(2).state.eviction !== null, 'the pod is labeled');
    await scenario.sleep(500);
    expect(kube.getPod(2).state.isReady).toBe(true);
    expect([0, 1].map((ordinal) => kube.mayEvict(kube.getPod(ordinal)))).toEqual([false, false]);
  }));

test('a store that is merely full can be drained, host after host', () =>
  run(COPIES, async (maintenance, kube, scenario) => {
    for (const { node } of kube.pods) node.fillVolume(0.95);
    await scenario.sleep(15_000);
    expect((await scenario.getStatus(kube.getPod(0).node)).health).toBe('unavailable');
    for (const host of COPIES) {
      await maintenance.drain(host);
      kube.cordonedHosts.clear();
      await maintenance.waitUntilRolledOut();
    }
  }));

test('a full replica that has missed a write blocks the drain of the others', () =>
  run(COPIES, async (maintenance, kube, scenario) => {
    kube.getPod(2).node.fillVolume(1);
    await scenario.sleep(15_000);
    expect(await scenario.put(kube.getPod(0).node, 'missed', generateText('missed'))).toBe('stored');
    await scenario.sleep(30_000);
    expect([0, 1].map((ordinal) => kube.mayEvict(kube.getPod(ordinal)))).toEqual([false, false]);
    expect(await maintenance.getWarnings(0)).toContain('Drains wait: dht-2 is full');
    expect(kube.getPod(0).process?.meter.value('dht_kubernetes_drains_blocked')).toBe(1);
  }));

test('an update that waits for a full pod names the command that updates that pod first', () =>
  run(COPIES, async (maintenance, kube, scenario) => {
    const full = kube.getPod(0);
    full.node.fillVolume(1);
    await scenario.sleep(15_000);
    expect(await scenario.put(kube.getPod(1).node, 'missed', generateText('missed'))).toBe('stored');
    await scenario.sleep(30_000);
    kube.revision = 'r2';
    await scenario.sleep(15_000);
    expect(kube.events.join('\n')).toMatch(/run "kubectl --namespace \S+ delete pod dht-0"/);
    kube.delete(full);
    await scenario.waitUntil(() => full.state.revision === 'r2', 'the full pod is updated');
    expect(kube.getPod(2).state.revision).toBe('r1');
    full.node.fillVolume(null);
    await maintenance.waitUntilRolledOut();
  }));

test('the drain of the only host waits, and names the value that lets it finish', () =>
  run(['h0', 'h0', 'h0'], async (maintenance, kube, scenario) => {
    kube.cordonedHosts.add('h0');
    await kube.evict(kube.getPod(0));
    expect(await scenario.sim.waitUntil(() => kube.mayEvict(kube.getPod(1)), 40_000, 10)).toBe(false);
    expect(kube.events.join('\n')).toMatch(/DrainBlocked: .*set podDisruptionBudget.enabled=false/);
    kube.hasBudgets = false;
    await scenario.sleep(35_000);
    await maintenance.drain('h0');
  }));

describe('with network volumes', () => {
  const countHosts = (kube: SimKubernetes): number => new Set(kube.pods.map(({ host }) => host)).size;

  test('the host tolerance returns after a round of drains', () =>
    run(COPIES, async (maintenance, kube, scenario) => {
      kube.hasNetworkVolumes = true;
      for (const host of COPIES) {
        kube.cordonedHosts.clear();
        await maintenance.drain(host);
      }
      await maintenance.waitUntilRolledOut();
      expect(countHosts(kube)).toBe(2);
      kube.cordonedHosts.clear();
      expect(await scenario.sim.waitUntil(() => countHosts(kube) === 3, 60_000, 100)).toBe(true);
      await scenario.waitUntilHealthy(kube.getPod(0).node);
      expect(kube.selfEvictions).toHaveLength(1);
      expect(kube.events.join()).toContain('MovingPod');
    }));

  test('a pod that changes hosts moves no data onto full volumes, until they have room', () =>
    run(
      [...COPIES, 'h1'],
      async (maintenance, kube, scenario) => {
        const getStatus = () => scenario.getStatus(kube.getPod(0).node);
        for (const { node } of kube.pods) node.fillVolume(0.99);
        await scenario.sleep(8_000);
        kube.hasNetworkVolumes = true;
        kube.cordonedHosts.add('h1').add('h0');
        await kube.evict(kube.getPod(3));
        await scenario.waitUntil(() => kube.getPod(3).host === 'h2' && kube.isRolledOut, 'the pod has moved');
        await scenario.sleep(8_000);
        const { phase, isSettled, warnings, epoch } = await getStatus();
        expect([phase, isSettled]).toEqual(['stable', false]);
        expect(warnings.join()).toContain('A rebalance waits, because dht-1:7400 would run out of space');
        expect(kube.pods.map((pod) => kube.mayEvict(pod))).toEqual([true, true, true, true]);
        // A recipient that restarts does not report its space.
        kube.getPod(1).node.kill();
        await scenario.sleep(20_000);
        expect(await getStatus()).toMatchObject({ epoch });
        kube.cordonedHosts.clear();
        for (const { node } of kube.pods) node.fillVolume(null);
        await scenario.waitUntil(() => maintenance.hasAllData(kube.getPod(1)), 'the only pod of h1 has all data');
      },
      4,
    ));

  const rooms = [
    ['fill its volume', 0.7, false],
    ['fit on its volume', 16, true],
  ] as const;

  test.each(rooms.slice(0, scaled(1, 2)))(
    'six pods return to two per host, if a pod that is alone on its host would %s',
    (_, roomRatio, isRebalanced) =>
      run(
        [...COPIES, ...COPIES],
        async (maintenance, kube, scenario) => {
          kube.hasNetworkVolumes = true;
          await maintenance.drain('h2');
          await maintenance.waitUntilRolledOut();
          await scenario.waitUntilQuiescent();
          for (const { node } of kube.pods) limitVolume(node, roomRatio * 2 ** 30);
          kube.cordonedHosts.clear();
          const inflated = new WeakSet<object>();
          let maxShare = 0;
          const isSpread = (): boolean => {
            kube.skipBackoff();
            // Each pod holds about half of the data, and seems to have room for `roomRatio` times as much again.
            for (const { store } of kube.pods.flatMap(({ node }) => node.instance() ?? [])) {
              if (inflated.has(store)) continue;
              const totals = store.totals.bind(store);
              inflated.add(Object.assign(store, { totals: () => ({ ...totals(), bodyBytes: 2 ** 40 }) }));
            }
            const layout = kube.getPod(0).node.instance()?.layout();
            if (layout) maxShare = Math.max(maxShare, ...sumShares(layout, 'new').values());
            return COPIES.every((host) => kube.pods.filter((pod) => pod.host === host).length === 2);
          };
          expect(await scenario.sim.waitUntil(isSpread, 100_000, 100)).toBe(true);
          expect(maxShare > 0.99).toBe(isRebalanced);
          await maintenance.waitUntilRolledOut();
          await scenario.waitUntilHealthy(kube.getPod(0).node);
        },
        4,
      ),
  );

  test('the attempts to move a pod back off while its host is away', () =>
    run(COPIES, async (maintenance, kube, scenario) => {
      kube.hasNetworkVolumes = true;
      await maintenance.drain('h2');
      await scenario.sleep(130_000);
      expect(kube.selfEvictions).toHaveLength(1);
      kube.cordonedHosts.clear();
      expect(await scenario.sim.waitUntil(() => countHosts(kube) === 3, 60_000, 100)).toBe(true);
    }));
});

test('a pod whose volume has never moved is not evicted', () =>
  run(['h0', 'h0', 'h1'], async (_, kube, scenario) => {
    for (const { process } of kube.pods) process?.service.setExpectedHostOutages(1);
    await scenario.sleep(40_000);
    expect(kube.getPod(0).process?.service.listCrowdedMembers()).toHaveLength(2);
    expect(kube.selfEvictions).toEqual([]);
  }));

test('the status and an event report a deleted Secret', () =>
  run(COPIES, async (maintenance, kube, scenario) => {
    kube.secrets.deletionWarning = 'The Secret has been deleted.';
    await scenario.sleep(12_000);
    expect(await maintenance.getWarnings(0)).toContain('The Secret has been deleted.');
    expect(kube.events).toContain('SecretMissing: The Secret has been deleted.');
  }));
