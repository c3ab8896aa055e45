/** A restore of all nodes from snapshots that were taken one after another (protocol#snapshot-restore). */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { MAX_INLINE_BODY_BYTES } from '../../../../src/common/domain/limits.ts';
import { PART_PREFIX, SALVAGE_PREFIX } from '../../../../src/common/domain/cluster/restore.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { reconcileSnapshots } from '../../../../src/maintenance/restore/reconciliation.ts';
import { scanIncludingCorrupt, scanRecords } from '../../../../src/model/records/scan.ts';
import { readAllBytes } from '../../../../src/model/uploads/upload-data.ts';
import type { DhtNode } from '../../../../src/node/lifecycle/dht-node.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import { SEGMENT_SUFFIX } from '../../harness/sim-disk.ts';
import { buildPut } from '../../../support/builders.ts';
import { MemoryObjects } from '../../../support/memory-objects.ts';
import { authorizeOwner, createTestObjectStore } from '../../../support/object-model-factory.ts';
import { Scenario } from '../../../support/scenario.ts';
import { silentLog } from '../../../support/silent-log.ts';
import { BUCKET, buildPut as buildObject, PLAIN_OBJECT } from '../../../support/store-fixture.ts';
import { createTestScope } from '../../../support/test-scope.ts';
import type { DiskSnapshot } from '../../harness/sim-disk.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes } from '../run-scenario.ts';
import { createObjectService } from '../../../support/conditional-writes.ts';

const RESTORE = { id: 'backup', without: [] };
const OLD_KEYS = Array.from({ length: 12 }, (_, i) => `old ${i}`);
const EMPTY_VOLUME: DiskSnapshot = { directories: [], files: [] };
const LARGE = 'x'.repeat(MAX_INLINE_BODY_BYTES + 1);

const getNode = (node: SimNode | undefined): DhtNode => assertDefined(node?.instance(), 'instance').service as DhtNode;
const getId = (node: SimNode): string | undefined => node.instance()?.status().nodeId;
const getRecoveryEpochs = (nodes: readonly SimNode[]): number[] => nodes.map((node) => getNode(node).recoveryEpoch);

async function put(node: SimNode | undefined, name: string, body = name): Promise<void> {
  expect((await createObjectService(getNode(node).objects).put(buildPut(name, body))).kind).toBe('stored');
}

async function read(node: SimNode | undefined, name: string): Promise<string> {
  const found = await getNode(node).objects.get({ name, wantBody: false });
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

function createFastPurgeScenario(): Scenario {
  const timing = { ageMs: 500, minSinceAcceptMs: 100, staggerMs: 500, passDurationMs: 300, stepMs: 5 };
  return new Scenario(ALL_RULES, { tombstoneGc: { ...NODE_TUNING.tombstoneGc, ...timing } });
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
    expect(getRecoveryEpochs(nodes)).toEqual([0, 0, 0]);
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
    // A new recovery epoch holds bucket replication, so a restart must neither end nor renew it.
    const { recoveryEpoch } = getNode(first);
    expect(recoveryEpoch).toBeGreaterThan(0);
    for (const node of nodes) node.crash();
    for (const node of nodes) node.start();
    await finishRestore(scenario, nodes);
    expect([nodes.map(getId), getNode(first).summary().epoch]).toEqual([ids, epoch]);
    expect(getRecoveryEpochs(nodes)).toEqual(nodes.map(() => recoveryEpoch));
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

// Otherwise the stale value would return if the last write turned out to lack its parts.
test('salvages a deletion that the first snapshot has missed', () =>
  runOnNodes(3, async (scenario, nodes) => {
    const [first] = nodes as [SimNode];
    const { objects } = getNode(first);
    const remove = () => objects.update({ name: 'x', opId: null, change: () => ({ kind: 'delete' }) });
    for (const name of OLD_KEYS) await put(first, name);
    const snapshots = new Map<SimNode, DiskSnapshot>();
    for (const [i, node] of nodes.entries()) {
      await (i === 1 ? remove() : put(first, 'x', `value ${i}`));
      await scenario.sleep(100);
      snapshots.set(node, node.disk.takeSnapshot());
    }
    for (const [node, snapshot] of snapshots) node.restoreBackup(snapshot, RESTORE);
    for (const node of nodes) node.start();
    await finishRestore(scenario, nodes);
    const prefix = `${SALVAGE_PREFIX}x\0`;
    const rows = await Array.fromAsync(scanRecords(getNode(first).objects, { prefix, limit: 10 }));
    const heads = rows.filter(({ name }) => name !== prefix);
    expect(await Promise.all(heads.map(({ name }) => read(first, name)))).toEqual(['value 0', '']);
  }));

test.each([
  ['returns the noncurrent null version that it replaced', false, [false, true]],
  ['does not return a null version whose deletion the first snapshot has missed', true, [false]],
])('a dropped multipart object %s', (_, isDeleted, expected) =>
  runOnNodes(3, async (scenario, nodes) => {
    const { clock } = scenario.sim;
    const authz = authorizeOwner(BUCKET, 'x');
    const getRegisters = () => getNode(nodes[2]).objects;
    const createModel = () => createTestObjectStore(new MemoryObjects(), 'model', clock, { registers: getRegisters() });
    const { buckets, objects, uploads } = createModel();
    await buckets.create(BUCKET, { owner: 'anna' }, false);
    for (const versioning of ['enabled', 'suspended'] as const) {
      await objects.put(authz, buildObject(LARGE));
      await buckets.update(BUCKET, () => ({ versioning }));
    }
    await scenario.sleep(100);
    const stale = nodes[0]?.disk.takeSnapshot();
    if (isDeleted) await objects.deleteVersion(authz, 'null', { bypassesGovernance: false });
    const upload = await uploads.create(authz, { ...PLAIN_OBJECT, owner: 'anna', checksum: null });
    await uploads.putPart(upload, 1, { body: { data: Buffer.from('x'), checksumAlgorithm: null }, customerKey: null });
    await uploads.complete(authz, upload.id, { parts: [{ number: 1, etag: null, checksum: null }] });
    for await (const { name } of scanRecords(getRegisters(), { prefix: PART_PREFIX, limit: 10 }))
      await getRegisters().update({ name, opId: null, change: () => ({ kind: 'delete' }) });
    await scenario.sleep(100);
    for (const node of nodes) node.restoreBackup((node === nodes[0] && stale) || node.disk.takeSnapshot(), RESTORE);
    for (const node of nodes) node.start();
    await waitUntil(scenario.sim, () => nodes.every((node) => node.instance()?.status().state === 'serving'));

    const restore = assertDefined(getNode(nodes[2]).unfinishedRestore, 'restore');
    const ports = { registers: getRegisters(), clock, log: silentLog, scope: createTestScope(clock) };
    await reconcileSnapshots({ ...ports, restore, isResponsible: () => true, onProgress: () => undefined });
    const request = { prefix: '', delimiter: null, limit: 10, after: null };
    const { versions } = await createModel().listings.listVersions(authz, request);
    expect(versions.map(({ version }) => version.id === 'null')).toEqual(expected);
  }),
);

// The reconciliation takes a watermark above a version's successor as proof that the version was deleted.
test('purges no tombstone until the reconciliation is complete', () =>
  runOnNodes(
    3,
    async (scenario, nodes) => {
      const [first] = nodes as [SimNode];
      const countTombstones = (): number => getNode(first).store.totals().tombstones;
      for (const name of OLD_KEYS) await put(first, name);
      await scenario.put(first, 'deleted', 'deleted');
      await scenario.remove(first, 'deleted');
      for (const node of nodes) node.restoreBackup(node.disk.takeSnapshot(), RESTORE);
      for (const node of nodes) node.start();
      await waitUntil(scenario.sim, () => nodes.every((node) => node.instance()?.status().state === 'serving'));
      await scenario.sleep(5_000);
      expect(countTombstones()).toBe(1);
      await finishRestore(scenario, nodes);
      await waitUntil(scenario.sim, () => countTombstones() === 0);
    },
    createFastPurgeScenario(),
  ));

describe('an old volume does not bring deleted objects back', () => {
  const DELETED = Array.from({ length: 40 }, (_, i) => `deleted ${i}`);

  /** Each letter is a node's zone. Nodes in the same zone share no token range, so they can be down together. */
  function runInZones(zones: string, steps: (scenario: Scenario, nodes: readonly SimNode[]) => Promise<void>) {
    const scenario = createFastPurgeScenario();
    for (const [i, zone] of zones.split('').entries()) scenario.locations.set(`node:${i + 1}`, { zone, machine: '' });
    const fillAndRun = async (_: Scenario, nodes: readonly SimNode[]): Promise<void> => {
      for (const name of OLD_KEYS) await put(nodes[0], name);
      for (const name of DELETED) await scenario.put(assertDefined(nodes[0], 'node'), name, name);
      await steps(scenario, nodes);
    };
    return runOnNodes(zones.length, fillAndRun, scenario);
  }

  function isStable(nodes: readonly SimNode[], memberCount: number): boolean {
    const layouts = nodes.map((node) => node.instance()?.layout());
    return layouts.every((layout) => layout?.phase === 'stable' && layout.members.length === memberCount);
  }

  async function purge(scenario: Scenario, node: SimNode): Promise<void> {
    for (const name of DELETED) await scenario.remove(node, name);
    await scenario.sleep(5_000);
  }

  async function expectDeleted(scenario: Scenario, nodes: readonly SimNode[]): Promise<void> {
    await finishRestore(scenario, nodes);
    expect(await Promise.all(DELETED.map((name) => read(nodes[0], name)))).toEqual(DELETED.map(() => 'absent'));
  }

  test.each(['started', 'gone'])('of a removed node that a failed member still lists, and that is %s', (volume) =>
    runInZones('aaaabc', async (scenario, nodes) => {
      // The failed member must not inherit the removed node's ranges, which would prevent the purge.
      const [removed, down] = nodes as [SimNode, SimNode];
      const members = nodes.slice(1);
      const up = members.filter((node) => node !== down) as [SimNode, ...SimNode[]];
      for (const node of [removed, down]) node.crash();
      const { service } = scenario.getInstance(up[0]);
      const countDown = (): number => service.ring().members.filter(({ liveness }) => liveness === 'down').length;
      await waitUntil(scenario.sim, () => countDown() === 2);
      await service.remove(removed.name, true);
      await waitUntil(scenario.sim, () => isStable(up, 5));
      await purge(scenario, up[0]);

      for (const node of members) node.restoreBackup(node.disk.takeSnapshot(), RESTORE);
      removed.restoreBackup(volume === 'started' ? removed.disk.takeSnapshot() : EMPTY_VOLUME, RESTORE);
      removed.expectExits(true);
      for (const node of [...members, removed]) {
        node.start();
        await scenario.sleep(20);
      }
      await expectDeleted(scenario, members);
    }),
  );

  test.each(['before', 'at the end of'])('of a member that failed %s a rebalance, and regains its ranges', (when) =>
    runInZones('abc', async (scenario, nodes) => {
      const [down, ...up] = nodes as [SimNode, SimNode, SimNode];
      if (when === 'before') down.crash();
      scenario.locations.set('node:4', { zone: 'a', machine: '' });
      const missing = scenario.addNode('node:4', ['node:2'], 0);
      if (when !== 'before') {
        await scenario.sim.waitUntil(() => isStable([down], 4), 60_000, 1);
        down.crash();
      }
      await waitUntil(scenario.sim, () => isStable([...up, missing], 4));
      await purge(scenario, up[0]);

      const restore = { ...RESTORE, without: [missing.name] };
      missing.restoreBackup(EMPTY_VOLUME, restore);
      for (const node of nodes) node.restoreBackup(node.disk.takeSnapshot(), restore);
      for (const node of [...nodes, missing]) node.start();
      await expectDeleted(scenario, nodes);
    }),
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
    snapshots.set(missing, EMPTY_VOLUME);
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

test('repairs a record that is corrupt in most snapshots from an identical copy, but never from an older one', () =>
  runOnNodes(3, async (scenario, nodes) => {
    const [first, second, stale] = nodes as [SimNode, SimNode, SimNode];
    for (const name of ['repairable', 'superseded']) await put(first, name, 'old');
    await scenario.sim.clock.sleep(500);
    await stale.stop();
    await put(first, 'superseded', 'new');
    // After a restart, the scrub soon writes a checkpoint. Without one, corruption would fail the replay of the log.
    for (const node of [first, second]) await node.stop();
    for (const node of [first, second]) node.start();
    await scenario.sim.clock.sleep(7_000);
    scenario.cluster.stopChecks();
    for (const node of nodes) node.restoreBackup(node.disk.takeSnapshot(), RESTORE);
    for (const node of [first, second]) for (const name of ['repairable', 'superseded']) corruptRecords(node, name);
    for (const node of nodes) node.start();
    await waitUntil(scenario.sim, () => nodes.every((node) => node.instance()?.status().state === 'serving'));
    expect(await read(stale, 'superseded')).toBe('unavailable');
    for (const node of nodes) {
      const listed = await Array.fromAsync(scanIncludingCorrupt(getNode(node).objects, 's'));
      expect(listed).toEqual([{ name: 'superseded', record: null }]);
    }
    // The read must not be what repairs it.
    await stale.stop();
    expect(await read(first, 'repairable')).toBe('old');
  }));

test('waits for space to copy a body, instead of skipping its record as corrupt', () =>
  runOnNodes(3, async (scenario, nodes) => {
    const [first, , stale] = nodes as [SimNode, SimNode, SimNode];
    await stale.stop();
    await put(first, 'large', LARGE);
    await scenario.sleep(100);
    scenario.cluster.stopChecks();
    for (const node of nodes) node.restoreBackup(node.disk.takeSnapshot(), RESTORE);
    // The volume looks empty enough, as it does when the body is larger than the free space.
    for (let i = 0; i < 20; i++) stale.failDisk('write', 'staging', 'ENOSPC', 0);
    for (const node of nodes) node.start();
    await waitUntil(scenario.sim, () => nodes.every((node) => node.instance()?.status().state === 'serving'));
    const lines = scenario.sim.transcript.lines();
    expect(lines.filter((line) => line.includes('corrupt in every snapshot'))).toEqual([]);
    expect(lines.some((line) => line.includes('is the volume full?'))).toBe(true);
  }));

function corruptRecords({ disk }: SimNode, name: string): void {
  for (const [path, bytes] of disk.snapshot())
    for (let at = bytes.indexOf(name); at >= 0 && path.endsWith(SEGMENT_SUFFIX); at = bytes.indexOf(name, at + 1))
      disk.flipBit(path, at, 2);
}
