/** Changes of the replica count on Kubernetes, and taking them back. */
import { expect, jest, test } from '@jest/globals';
import { generateText } from '../../../support/coded-scenario.ts';
import { limitVolume } from '../../../support/limit-volume.ts';
import type { MessageHold } from '../../harness/message-filter.ts';
import { CODED, COPIES, NAMES, run, type Maintenance } from './maintenance.ts';

const FIVE_HOSTS = [...COPIES, 'h3', 'h4'];
/** With one token per node, some handoffs would move no object. */
const TOKENS = 4;
/** Rejects body files, although its free space is far above its reserve. */
const SMALL_VOLUME_BYTES = 60 * 2 ** 20;
const DEADLINE_METRIC = 'dht_kubernetes_scale_down_deadline_timestamp_seconds';

async function expectReadable({ scenario, kube }: Maintenance): Promise<void> {
  for (const name of NAMES) expect(await scenario.get(kube.getPod(0).node, name)).toBe(generateText(name));
}

function listMemberIds({ kube }: Maintenance): readonly string[] {
  return (kube.getPod(0).node.instance()?.layout()?.members ?? []).map(({ nodeId }) => nodeId).sort();
}

function isRebalancing({ kube }: Maintenance): boolean {
  return kube.getPod(0).node.instance()?.layout()?.phase === 'moving';
}

/** Keeps every rebalance from completing until the result is released. */
function stallRebalances({ scenario }: Maintenance): MessageHold {
  return scenario.hold(({ kind }) => kind === 'chunk-fetch' || kind === 'caught');
}

/** Makes the stored objects seem larger than any volume. */
function inflateObjects({ scenario, kube }: Maintenance): void {
  for (const { node } of kube.pods) {
    const { store } = scenario.getInstance(node);
    const totals = store.totals.bind(store);
    jest.spyOn(store, 'totals').mockImplementation(() => ({ ...totals(), bodyBytes: 2 ** 44 }));
    limitVolume(node, 2 ** 30);
  }
}

/** The invariant: at most one node is stopped at a time. */
async function expectRestartsInTurn(maintenance: Maintenance): Promise<void> {
  const { kube, scenario } = maintenance;
  const countStopped = (): number => kube.pods.filter(({ state }) => !state.isReady).length;
  await scenario.sim.waitUntil(() => kube.isRolledOut || countStopped() > 1, 150_000, 10);
  expect(kube.isRolledOut).toBe(true);
  await scenario.waitUntilHealthy(kube.getPod(0).node);
  await expectReadable(maintenance);
}

test('surplus pods hand off their data', () =>
  run(
    FIVE_HOSTS,
    async (maintenance, kube) => {
      kube.scale(3);
      await maintenance.waitUntilRolledOut();
      expect(listMemberIds(maintenance)).toHaveLength(3);
      expect(kube.pods.map((pod) => maintenance.hasAllData(pod))).toEqual([true, true, true]);
      expect(kube.events.join()).not.toContain('ScaleDownBlocked');
    },
    TOKENS,
  ));

test('a scale-down that does not fit moves nothing, says so, and can be reverted', () =>
  run(
    FIVE_HOSTS,
    async (maintenance, kube, scenario) => {
      const members = listMemberIds(maintenance);
      inflateObjects(maintenance);
      kube.scale(3);
      expect(await scenario.sim.waitUntil(() => isRebalancing(maintenance), 30_000, 10)).toBe(false);
      const deadlineMs = kube.getPod(3).state.deletion?.deadlineMs ?? 0;
      for (const text of [await maintenance.getWarnings(0), kube.events.join('\n')]) {
        expect(text).toContain('would run out of space');
        expect(text).toContain(`at ${new Date(deadlineMs).toISOString()}`);
        expect(text).toMatch(/"helm upgrade dht .* replicaCount=5".* scale statefulset\/dht --replicas=5"/);
      }
      expect(kube.getPod(0).process?.meter.value(DEADLINE_METRIC, { reason: 'space' })).toBe(deadlineMs / 1000);
      kube.scale(5);
      await expectRestartsInTurn(maintenance);
      expect(listMemberIds(maintenance)).toEqual(members);
      expect(kube.getPod(0).process?.meter.value(DEADLINE_METRIC, { reason: 'space' })).toBe(0);
    },
    TOKENS,
  ));

test('a scale-down does not count on the last 64 MiB of a small volume, which no body file may use', () =>
  run(
    [...COPIES, 'h3'],
    async (maintenance, kube, scenario) => {
      for (const { node } of kube.pods) limitVolume(node, SMALL_VOLUME_BYTES, 1);
      await scenario.sleep(6_000);
      kube.scale(3);
      await scenario.sleep(10_000);
      expect(await maintenance.getWarnings(0)).toContain('would run out of space');
    },
    TOKENS,
  ));

test('a volume that Kubernetes will delete is handed off even if its data may not fit', () =>
  run(
    FIVE_HOSTS,
    async (maintenance, kube) => {
      inflateObjects(maintenance);
      kube.scale(4, { retainsVolumes: false });
      await maintenance.waitUntilRolledOut();
      expect(listMemberIds(maintenance)).toHaveLength(4);
    },
    TOKENS,
  ));

test('a handoff during which the volumes fill up is canceled, and not repeated at once', () =>
  run(
    FIVE_HOSTS,
    async (maintenance, kube, scenario) => {
      const members = listMemberIds(maintenance);
      const stall = stallRebalances(maintenance);
      kube.scale(3);
      await scenario.waitUntil(() => isRebalancing(maintenance), 'the handoff starts');
      const volumes = kube.pods.slice(0, 3).map(({ node }) => limitVolume(node, SMALL_VOLUME_BYTES, 1));
      await scenario.waitUntil(() => !isRebalancing(maintenance), 'the handoff is canceled');
      stall.release();
      await expectReadable(maintenance);
      for (const volume of volumes) volume.mockRestore();
      expect(await scenario.sim.waitUntil(() => isRebalancing(maintenance), 25_000, 50)).toBe(false);
      expect(listMemberIds(maintenance)).toEqual(members);
      expect(await maintenance.getWarnings(0)).toContain('The scale-down is blocked');
    },
    TOKENS,
  ));

test('the stalled handoff of a volume that Kubernetes will delete is reported, and can be reverted', () =>
  run(
    [...COPIES, 'h3'],
    async (maintenance, kube, scenario) => {
      const stall = scenario.hold(({ kind }) => kind === 'chunk-fetch');
      kube.scale(3, { retainsVolumes: false });
      await scenario.waitUntil(() => isRebalancing(maintenance), 'the handoff starts');
      const volumes = kube.pods.slice(0, 3).map(({ node }) => limitVolume(node, 1));
      await scenario.sleep(15_000);
      stall.release();
      await scenario.sleep(15_000);
      for (const text of [await maintenance.getWarnings(0), kube.events.join('\n')])
        expect(text).toMatch(/dht-\d is full.* kills dht-3 .* --replicas=4"/);
      expect(kube.getPod(0).process?.meter.value(DEADLINE_METRIC, { reason: 'space' })).toBeGreaterThan(0);
      expect((await scenario.getStatus(kube.getPod(3).node)).isRemovable).toBe(false);
      kube.scale(4);
      for (const volume of volumes) volume.mockRestore();
      await maintenance.waitUntilRolledOut();
      await expectReadable(maintenance);
    },
    TOKENS,
  ));

test('a scale-down that is reverted during the handoff keeps its members', () =>
  run(
    FIVE_HOSTS,
    async (maintenance, kube, scenario) => {
      const members = listMemberIds(maintenance);
      const stall = stallRebalances(maintenance);
      kube.scale(3);
      await scenario.waitUntil(() => isRebalancing(maintenance), 'the handoff starts');
      kube.scale(5);
      await scenario.waitUntil(() => !isRebalancing(maintenance), 'the handoff is canceled');
      stall.release();
      // A node is unready for a moment while it persists a layout.
      await scenario.sleep(200);
      await expectRestartsInTurn(maintenance);
      expect(listMemberIds(maintenance)).toEqual(members);
    },
    TOKENS,
  ));

test('a pod that was killed during its handoff stays a member once it is wanted again', () =>
  run(
    FIVE_HOSTS,
    async (maintenance, kube, scenario) => {
      const members = listMemberIds(maintenance);
      const stall = stallRebalances(maintenance);
      kube.scale(4);
      await scenario.waitUntil(() => isRebalancing(maintenance), 'the handoff starts');
      kube.getPod(4).node.kill();
      await scenario.sleep(3_000);
      kube.scale(5);
      await scenario.sleep(20_000);
      stall.release();
      await expectRestartsInTurn(maintenance);
      expect(listMemberIds(maintenance)).toEqual(members);
    },
    TOKENS,
  ));

test('a scale-up that is reverted during the join needs no consent', () =>
  run(['h0'], async (maintenance, kube, scenario) => {
    stallRebalances(maintenance);
    kube.scale(3);
    await scenario.waitUntil(() => isRebalancing(maintenance), 'the join starts');
    kube.scale(1);
    await maintenance.waitUntilRolledOut();
    expect(listMemberIds(maintenance)).toHaveLength(1);
    await expectReadable(maintenance);
  }));

test('without consent, pods that the rest need keep serving through an update and a volume expansion', () =>
  run(COPIES, async (maintenance, kube, scenario) => {
    kube.scale(1);
    await scenario.sleep(10_000);
    kube.revision = 'r2';
    await scenario.waitUntil(() => kube.getPod(0).state.revision === 'r2' && kube.getPod(0).state.isReady, 'updated');
    kube.desiredOverride = { kind: 'gone' };
    for (const ordinal of [1, 2]) kube.orphan(kube.getPod(ordinal));
    await scenario.sleep(10_000);
    kube.desiredOverride = null;
    await scenario.sleep(20_000);
    await expectReadable(maintenance);
    expect(kube.pods).toHaveLength(3);
    expect(await maintenance.getWarnings(0)).toContain('replicaCount=1,cluster.acceptFewerReplicas=true');
    kube.scale(1, { acceptsFewerReplicas: true });
    await maintenance.waitUntilRolledOut();
    expect(listMemberIds(maintenance)).toHaveLength(1);
    await expectReadable(maintenance);
  }));

test.each([
  ['three copies', COPIES],
  ['4+2', CODED],
])('with %s, one pod too few stops as a member, because the rest can serve', (_, hosts) =>
  run(hosts, async (maintenance, kube) => {
    kube.scale(hosts.length - 1);
    await maintenance.waitUntilRolledOut();
    expect(listMemberIds(maintenance)).toHaveLength(hosts.length);
    await expectReadable(maintenance);
  }),
);

test('a scale-down waits for a member that is down', () =>
  run(
    FIVE_HOSTS,
    async (maintenance, kube, scenario) => {
      await maintenance.drain('h1');
      kube.scale(4);
      expect(await scenario.sim.waitUntil(() => isRebalancing(maintenance), 20_000, 10)).toBe(false);
      expect(await maintenance.getWarnings(0)).toContain('The scale-down is blocked: dht-1 is down');
      kube.cordonedHosts.clear();
      await maintenance.waitUntilRolledOut();
      expect(listMemberIds(maintenance)).toHaveLength(4);
    },
    TOKENS,
  ));

test.each([
  ['scaling to zero', 10_000, false],
  ['an uninstall', 45_000, true],
])('%s ends a blocked scale-down within %i ms', (_, limitMs, isUninstall) =>
  run(COPIES, async (_maintenance, kube, scenario) => {
    kube.scale(1);
    await scenario.sleep(10_000);
    if (isUninstall) kube.desiredOverride = { kind: 'gone' };
    kube.scale(0);
    expect(await scenario.sim.waitUntil(() => kube.pods.length === 0, limitMs, 100)).toBe(true);
  }),
);

test('a reinstall ends a blocked scale-down, although it never restores the access of the old pods', () =>
  run(COPIES, async (_, kube, scenario) => {
    kube.scale(1);
    await scenario.sleep(10_000);
    const { uid } = kube.getPod(2).state;
    kube.desiredOverride = { kind: 'unknown', detail: 'Unauthorized', isDenied: true };
    kube.cordonedHosts.add('h0');
    kube.delete(kube.getPod(0));
    await scenario.sleep(12_000);
    kube.cordonedHosts.clear();
    kube.scale(3);
    expect(await scenario.sim.waitUntil(() => kube.getPod(2).state.uid !== uid, 45_000, 100)).toBe(true);
  }));

test('a shorter grace period ends a blocked scale-down', () =>
  run(COPIES, async (_, kube, scenario) => {
    kube.scale(1);
    await scenario.sleep(10_000);
    kube.delete(kube.getPod(2), 20_000);
    await scenario.sleep(15_000);
    expect(kube.pods).toHaveLength(2);
  }));

test.each([
  ['does not report its free space', 'h3'],
  ['is down on the same host', 'h0'],
])('a scale-down that does not fit stays blocked while the small member %s', (_, host) =>
  run(
    [...COPIES, host],
    async (maintenance, kube, scenario) => {
      inflateObjects(maintenance);
      for (const { node } of kube.pods.slice(1)) limitVolume(node, 2 ** 40);
      kube.scale(3);
      await scenario.sleep(8_000);
      if (host === 'h0') maintenance.breakPod(0);
      else scenario.hold(({ kind }, from) => kind === 'capacity-reply' && from === kube.getPod(0).node.name);
      await scenario.sleep(15_000);
      expect(await maintenance.getWarnings(1)).toContain('dht-0 would run out of space');
    },
    TOKENS,
  ),
);

test('the handoff of a pod that cannot learn of the scale-up is not aborted again and again', () =>
  run(
    FIVE_HOSTS,
    async (maintenance, kube, scenario) => {
      const getEpoch = (): number | undefined => kube.getPod(0).node.instance()?.layout()?.epoch;
      stallRebalances(maintenance);
      kube.scale(4);
      await scenario.waitUntil(() => isRebalancing(maintenance), 'the handoff starts');
      const epoch = getEpoch();
      kube.getPod(4).process?.scope.stop();
      kube.scale(5);
      await scenario.sleep(10_000);
      expect(getEpoch()).toBe(epoch);
    },
    TOKENS,
  ));

test('a surplus pod that stops as a member first lets the update of the others finish', () =>
  run(COPIES, async (maintenance, kube) => {
    kube.revision = 'r2';
    kube.scale(2);
    await maintenance.waitUntilRolledOut();
  }));
