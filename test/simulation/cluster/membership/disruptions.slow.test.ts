/** Kubernetes maintenance that acts as soon as the disruption budgets and readiness allow. */
import { describe, expect, test } from '@jest/globals';
import { JOIN_EXPIRY_MS } from '../../../../src/app/program/graceful-shutdown.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { awaitsOwnHost } from '../../../../src/platform/kubernetes/disruption-rules.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import { KEY_BITS } from '../../../support/scenario.ts';
import type { MessageHold } from '../../harness/message-filter.ts';
import { SimKubernetes, type SimPod } from './sim-kubernetes.ts';
import { peek } from '../../../support/peek.ts';

const NAMES = ['a', 'b', 'c', 'd', 'e', 'f'];
const COPIES = ['h0', 'h1', 'h2'];
const CODED = [...COPIES, ...COPIES];

class Maintenance {
  readonly scenario: CodedScenario;
  readonly kube: SimKubernetes;

  constructor(scenario: CodedScenario, hosts: readonly string[]) {
    this.scenario = scenario;
    this.kube = new SimKubernetes(scenario, hosts);
  }

  /** Reads the node's store, and so does not depend on what the cluster reports. */
  hasAllData({ node }: SimPod): boolean {
    const store = node.instance()?.store;
    return NAMES.map((name) => objectKey(name, KEY_BITS)).every((key) => {
      const bodyId = peek(store)?.getSummary(key)?.bodyId ?? null;
      return bodyId !== null && peek(store)?.hasBody(key, bodyId) === true;
    });
  }

  /** The invariant: the pods that are stopped, lack data or can be evicted besides those are all on one host. */
  isSafe(): boolean {
    const { pods } = this.kube;
    const lacking = pods.filter((pod) => !this.hasAllData(pod));
    const evictable =
      lacking.length === 0 ? [] : pods.filter((pod) => pod.state.deletion === null && this.kube.mayEvict(pod));
    return new Set([...lacking, ...evictable].map(({ host }) => host)).size <= 1;
  }

  async staysSafe(durationMs: number): Promise<boolean> {
    return !(await this.scenario.sim.waitUntil(() => !this.isSafe(), durationMs, 10));
  }

  /** Replaces the volumes of a host. Their rebuild stalls until the result is released. */
  async replaceVolumes(host: string): Promise<MessageHold> {
    const pods = await this.drain(host, true);
    const names = pods.map(({ node }) => node.name);
    this.kube.cordonedHosts.clear();
    return this.scenario.hold(({ kind }, from) => kind === 'chunk-fetch' && names.includes(from));
  }

  async drain(host: string, deletesClaims = false): Promise<readonly SimPod[]> {
    const pods = this.kube.pods.filter((pod) => pod.host === host);
    this.kube.cordonedHosts.add(host);
    for (const pod of pods) {
      await this.kube.evict(pod);
      pod.isClaimDeleted = deletesClaims;
    }
    await this.scenario.waitUntil(() => pods.every(({ state }) => state.deletion === null), 'the host is drained');
    return pods;
  }

  breakPod(ordinal: number): SimPod {
    const pod = this.kube.getPod(ordinal);
    pod.brokenRevision = pod.state.revision;
    pod.node.kill();
    return pod;
  }

  listReadiness(): readonly boolean[] {
    return this.kube.pods.map(({ state }) => state.isReady);
  }

  async getWarnings(ordinal: number): Promise<string> {
    return (await this.scenario.getStatus(this.kube.getPod(ordinal).node)).warnings.join('\n');
  }

  async waitUntilRolledOut(): Promise<void> {
    expect(await this.scenario.sim.waitUntil(() => this.kube.isRolledOut, 150_000, 50)).toBe(true);
  }
}

async function run(
  hosts: readonly string[],
  script: (maintenance: Maintenance, kube: SimKubernetes, scenario: CodedScenario) => Promise<void>,
): Promise<void> {
  const scenario = hosts === CODED ? new CodedScenario('4+2') : new CodedScenario('2+1', { isReplicated: true });
  const violations = await scenario.run(async () => {
    const maintenance = new Maintenance(scenario, hosts);
    const { kube } = maintenance;
    await maintenance.waitUntilRolledOut();
    await scenario.waitUntilQuiescent();
    for (const name of NAMES) await scenario.put(kube.getPod(0).node, name, generateText(name));
    await scenario.sleep(10_000);
    await script(maintenance, kube, scenario);
    kube.stop();
  });
  expect(violations).toEqual([]);
}

describe.each([
  ['three copies', COPIES],
  ['4+2 on three hosts', CODED],
])('%s', (_, hosts) => {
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

test('a pod that leaves beside a drained one may stop once the other hosts have all data', () =>
  run([...COPIES, 'h0'], async (maintenance, kube, scenario) => {
    kube.cordonedHosts.add('h0');
    await kube.evict(kube.getPod(0));
    await scenario.sleep(10_000);
    const service = kube.getPod(3).process?.service;
    const mayStop = async (): Promise<boolean> => {
      const cluster = (await service?.fetchStopSafety()) ?? null;
      return cluster !== null && awaitsOwnHost(cluster, { podName: 'dht-3', machine: 'h0' });
    };
    expect(await mayStop()).toBe(false);
    await service?.leave();
    await scenario.sleep(30_000);
    expect(await mayStop()).toBe(true);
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
