/** A restore of all nodes from snapshots that were taken one after another (protocol#snapshot-restore). */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/assert.ts';
import { MAX_INLINE_BODY_BYTES } from '../../../src/common/domain/limits.ts';
import { SALVAGE_PREFIX } from '../../../src/common/domain/restore.ts';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { scanRecords } from '../../../src/model/records/scan.ts';
import { readAllBytes } from '../../../src/model/uploads/upload-data.ts';
import type { DhtNode } from '../../../src/node/lifecycle/dht-node.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { buildPut } from '../../support/builders.ts';
import { Scenario } from '../../support/scenario.ts';
import type { DiskSnapshot } from '../harness/sim-disk.ts';
import type { SimNode } from '../harness/sim-node.ts';
import { runOnNodes } from './run-scenario.ts';

const RESTORE = { id: 'backup', without: [] };
const OLD_KEYS = Array.from({ length: 12 }, (_, i) => `old ${i}`);
const LARGE = 'x'.repeat(MAX_INLINE_BODY_BYTES + 1);

const getNode = (node: SimNode | undefined): DhtNode => assertDefined(node?.instance(), 'instance').service as DhtNode;
const getId = (node: SimNode): string | undefined => node.instance()?.status().nodeId;

async function put(node: SimNode | undefined, name: string, body = name): Promise<void> {
  expect((await getNode(node).objects.put(buildPut(name, body))).kind).toBe('stored');
}

async function read(node: SimNode | undefined, name: string): Promise<string> {
  const found = await getNode(node).objects.get({ name, consistency: 'linearizable', wantBody: false });
  if (found.kind !== 'found') return found.kind;
  return String(await readAllBytes(found.open({ offset: 0, length: found.record.body.size })));
}

/** Each node's peers record a later log position than its snapshot has. */
async function backUp({ sim }: Scenario, nodes: readonly SimNode[]): Promise<Map<SimNode, DiskSnapshot>> {
  for (const name of OLD_KEYS) await put(nodes[0], name);
  await put(nodes[0], 'overwritten', LARGE);
  const snapshots = new Map<SimNode, DiskSnapshot>();
  for (const node of nodes) {
    await sim.clock.sleep(100);
    snapshots.set(node, node.disk.takeSnapshot());
    for (const other of nodes) other.expectExits(true);
    for (const name of ['overwritten', ...OLD_KEYS.slice(0, 4).map((key) => `${key} after ${node.name}`)])
      await put(node, name, `after ${node.name}`);
    // A peer persists a position with the next write after it learns of a new boot.
    await node.stop();
    node.start();
    await waitUntil(sim, () => node.instance()?.status().state === 'serving');
    await put(node, 'flush');
  }
  return snapshots;
}

async function waitUntil(sim: Scenario['sim'], condition: () => boolean): Promise<void> {
  expect(await sim.waitUntil(condition, 60_000, 50)).toBe(true);
}

async function finishRestore({ sim, cluster }: Scenario, nodes: readonly SimNode[]): Promise<void> {
  await waitUntil(sim, () => nodes.every((node) => node.instance()?.status().state === 'serving'));
  for (const node of nodes) await getNode(node).finishRestore();
  await waitUntil(sim, () => cluster.isQuiescent());
  expect(await Promise.all(OLD_KEYS.map((name) => read(nodes[0], name)))).toEqual(OLD_KEYS);
}

test('waits for every member, salvages replaced heads, and takes effect only once', () =>
  runOnNodes(3, async (scenario, nodes) => {
    const { sim } = scenario;
    const ids = nodes.map(getId);
    const snapshots = await backUp(scenario, nodes);
    for (const [node, snapshot] of snapshots) node.restoreBackup(snapshot, RESTORE);
    const [first, ...others] = nodes as [SimNode, ...SimNode[]];
    for (const node of others) node.start();
    await sim.clock.sleep(5_000);
    expect(scenario.cluster.gateways()).toEqual([]);
    first.start();
    await finishRestore(scenario, nodes);
    expect([nodes.map(getId), await read(first, 'overwritten')]).toEqual([ids, 'after node:2']);
    const salvage = scanRecords(getNode(first).objects, { prefix: `${SALVAGE_PREFIX}overwritten\0`, limit: 10 });
    const salvaged = await Promise.all((await Array.fromAsync(salvage)).map(({ name }) => read(others[0], name)));
    expect(salvaged).toEqual([LARGE, 'after node:1']);

    const { epoch } = getNode(first).summary();
    for (const node of nodes) node.crash();
    for (const node of nodes) node.start();
    await finishRestore(scenario, nodes);
    expect([nodes.map(getId), getNode(first).summary().epoch]).toEqual([ids, epoch]);
  }));

test.each([
  ['ahead', 3_600_000, 'crash'],
  ['behind', -3_600_000, 'crash'],
  ['ahead', 3_600_000, 'stop'],
] as const)('salvages replaced heads if one clock is %s by %d ms, after a %s', (_, skewMs, exit) =>
  runOnNodes(3, async (scenario, nodes) => {
    const [first, skewed] = nodes as [SimNode, SimNode];
    for (const name of OLD_KEYS) await put(first, name);
    skewed.skew.skewMs = skewMs;
    await put(skewed, 'skewed');
    await scenario.sleep(2_000);
    // The slow clock writes both values, because a ballot never falls below the previous one.
    const writer = skewMs < 0 ? skewed : first;
    await put(writer, 'overwritten', 'earlier');
    await scenario.sleep(100);
    const snapshots = new Map<SimNode, DiskSnapshot>();
    for (const node of nodes) {
      if (exit === 'stop') await node.stop();
      snapshots.set(node, node.disk.takeSnapshot());
      if (exit === 'stop') node.start();
      await scenario.waitUntilQuiescent();
      if (node === first) await put(writer, 'overwritten', 'later');
    }
    for (const [node, snapshot] of snapshots) node.restoreBackup(snapshot, RESTORE);
    for (const node of nodes) node.start();
    await finishRestore(scenario, nodes);
    const salvage = scanRecords(getNode(first).objects, { prefix: `${SALVAGE_PREFIX}overwritten\0`, limit: 10 });
    expect(await Promise.all((await Array.fromAsync(salvage)).map(({ name }) => read(first, name)))).toEqual([
      'earlier',
    ]);
  }),
);

test('the volume of a node that was removed while down does not bring deleted objects back', () => {
  const tombstoneGc = { ...NODE_TUNING.tombstoneGc, ageMs: 500, minSinceAcceptMs: 100, staggerMs: 500 };
  const steps = async (scenario: Scenario, nodes: readonly SimNode[]): Promise<void> => {
    const byId = nodes.toSorted((a, b) => ((getId(a) ?? '') < (getId(b) ?? '') ? -1 : 1));
    const [removed, ...others] = byId as [SimNode, SimNode, ...SimNode[]];
    const deleted = OLD_KEYS.map((name) => `deleted ${name}`);
    for (const name of OLD_KEYS) await put(removed, name);
    for (const name of deleted) await scenario.put(removed, name, name);
    removed.crash();
    const { service } = scenario.getInstance(others[0]);
    await waitUntil(scenario.sim, () => service.ring().members.some(({ liveness }) => liveness === 'down'));
    await service.remove(removed.name);
    await waitUntil(scenario.sim, () => others.every((node) => node.instance()?.layout()?.members.length === 3));
    for (const name of deleted) await scenario.remove(others[0], name);
    await waitUntil(scenario.sim, () => others.every((node) => node.instance()?.store.totals().tombstones === 0));
    await scenario.sleep(1_000);

    for (const node of nodes) node.restoreBackup(node.disk.takeSnapshot(), RESTORE);
    removed.expectExits(true);
    // The removed node has the lowest ID, and is the first to see all the others.
    for (const node of [...others, removed]) {
      node.start();
      await scenario.sleep(20);
    }
    await finishRestore(scenario, others);
    expect(await Promise.all(deleted.map((name) => read(others[0], name)))).toEqual(deleted.map(() => 'absent'));
  };
  return runOnNodes(
    4,
    steps,
    new Scenario(ALL_RULES, { tombstoneGc: { ...tombstoneGc, passDurationMs: 300, stepMs: 5 } }),
  );
});

test.each(['before', 'after'])('a node that is later rolled back to %s the restore rejoins empty (R16)', (when) =>
  runOnNodes(3, async (scenario, nodes) => {
    const snapshots = await backUp(scenario, nodes);
    for (const [node, snapshot] of snapshots) node.restoreBackup(snapshot, RESTORE);
    for (const node of nodes) node.start();
    await finishRestore(scenario, nodes);
    const victim = assertDefined(nodes[2], 'node');
    const id = getId(victim);
    const snapshot = when === 'after' ? victim.disk.takeSnapshot() : assertDefined(snapshots.get(victim), 'snapshot');
    await put(victim, 'later');
    await scenario.sim.clock.sleep(3_000);
    victim.restore(snapshot, ['node:1']);
    victim.start();
    await waitUntil(scenario.sim, () => (getId(victim) ?? id) !== id && scenario.cluster.isQuiescent());
    expect(await read(victim, 'later')).toBe('later');
    // A second merge could grow the log past the recorded position, so the position check alone is not enough.
    const reason = when === 'before' ? 'have completed restore backup' : 'acknowledged state was lost';
    expect(scenario.sim.transcript.lines().join('\n')).toContain(reason);
  }),
);

test('without the flag, no node discards its data, and the restore can still be run', () =>
  runOnNodes(5, async (scenario, nodes) => {
    const ids = nodes.map(getId);
    const snapshots = await backUp(scenario, nodes);
    scenario.cluster.stopChecks();
    for (const [node, snapshot] of snapshots) node.restoreBackup(snapshot, undefined);
    for (const node of nodes.toReversed()) {
      node.start();
      await scenario.sim.clock.sleep(500);
    }
    await scenario.sim.clock.sleep(25_000);
    expect(scenario.sim.transcript.lines().join('\n')).toMatch(/was rolled back.*start every node with --restore/);
    for (const node of nodes) node.restoreBackup(node.disk.takeSnapshot(), RESTORE);
    for (const node of nodes) node.start();
    await finishRestore(scenario, nodes);
    expect(nodes.map(getId)).toEqual(ids);
  }));

test('continues without a missing snapshot only on request, and the empty node joins afterward', () =>
  runOnNodes(4, async (scenario, nodes) => {
    const snapshots = await backUp(scenario, nodes);
    const [missing, ...others] = nodes as [SimNode, ...SimNode[]];
    snapshots.set(missing, { directories: [], files: [] });
    for (const without of [[], ['node:1', 'node:9'], ['node:1']]) {
      expect(without.length === 0 || others.every((node) => node.instance() === null)).toBe(true);
      for (const [node, snapshot] of snapshots) node.restoreBackup(snapshot, { ...RESTORE, without });
      for (const node of nodes) node.start();
      await scenario.sim.clock.sleep(4_000);
    }
    expect(missing.instance()?.layout()).toBeNull();
    expect(scenario.sim.transcript.lines().join('\n')).toMatch(
      /node:1 \(running with an empty data directory\).*restart all nodes with --restore-without node:1/,
    );
    await finishRestore(scenario, others);
  }));

test('skips a member whose snapshot has its ID and predates its join', () =>
  runOnNodes(3, async (scenario, nodes) => {
    const late = scenario.cluster.add({ host: 'node', port: 4, seeds: ['node:1'], bootstrapExpect: 0 });
    nodes[0]?.pause();
    await waitUntil(scenario.sim, () => late.instance() !== null);
    const empty = late.disk.takeSnapshot();
    nodes[0]?.resume();
    await waitUntil(scenario.sim, () => late.instance()?.status().state === 'serving');
    await waitUntil(scenario.sim, () => scenario.cluster.isQuiescent());
    late.expectExits(true);
    const snapshots = (await backUp(scenario, nodes)).set(late, empty);
    for (const [node, snapshot] of snapshots) node.restoreBackup(snapshot, RESTORE);
    for (const node of snapshots.keys()) node.start();
    await finishRestore(scenario, nodes);
    expect(late.instance()?.status().state).toBe('serving');
  }));
