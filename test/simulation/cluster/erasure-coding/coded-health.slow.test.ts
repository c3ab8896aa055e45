/** Compares the verdict of a coded cluster with the shard files on its disks. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { RingView } from '../../../../src/node/status/node-service.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import type { MessageHold } from '../../harness/message-filter.ts';
import type { SimNode } from '../../harness/sim-node.ts';

const NAMES = ['one', 'two', 'three', 'four', 'five', 'six'];
/** A collector may reuse reports from before a fault for this long. */
const POLL_CACHE_MS = 250;

type Script = (scenario: CodedScenario, first: SimNode, second: SimNode, victim: SimNode) => Promise<void>;

/** Runs the script on a healthy cluster that stores all of NAMES. */
async function runWithObjects(code: string, script: Script): Promise<void> {
  const scenario = new CodedScenario(code);
  const violations = await scenario.runOnCluster(async (nodes) => {
    const [first, second, victim] = nodes as readonly [SimNode, SimNode, SimNode];
    await putAll(scenario, first, 'first');
    for (const name of NAMES) await scenario.waitUntilComplete(name);
    await scenario.waitUntilHealthy(first);
    await script(scenario, first, second, victim);
  });
  expect(violations).toEqual([]);
}

async function putAll(scenario: CodedScenario, coordinator: SimNode, label: string): Promise<void> {
  const results = await Promise.all(NAMES.map((name) => scenario.put(coordinator, name, generateText(label + name))));
  expect(new Set(results)).toEqual(new Set(['stored']));
}

/** Returns the largest number of replicas that lack their part of one object. `observer` has the current records. */
function countMissing(scenario: CodedScenario, observer: SimNode): number {
  const countFor = (name: string): number => {
    const { bodyId, dataShards } = assertDefined(scenario.getSummary(observer, name), 'a record');
    const isStored = (node: SimNode, slot: number): boolean =>
      node.instance() !== null &&
      scenario.getSummary(node, name)?.bodyId === bodyId &&
      (dataShards === 1 || scenario.findShard(node, name)?.index === slot);
    return scenario.listReplicas(name).filter((node, slot) => !isStored(node, slot)).length;
  };
  return Math.max(...NAMES.map(countFor));
}

/** Returns the status, which must not claim more than the disks hold. */
async function getTruthfulStatus(scenario: CodedScenario, observer: SimNode): Promise<RingView> {
  const status = await scenario.getStatus(observer);
  const missing = countMissing(scenario, observer);
  if (missing > 0) expect(status.safety).not.toMatch(/^Healthy/);
  expect(status.coding?.toleratedLosses).toBeLessThanOrEqual(scenario.code.parityShards - missing);
  return status;
}

/** Polls while shards stay missing, and returns the last status. */
async function expectDegraded(scenario: CodedScenario, observer: SimNode, seconds: number): Promise<RingView> {
  await scenario.sleep(POLL_CACHE_MS);
  for (let i = 0; i < seconds; i++) {
    await getTruthfulStatus(scenario, observer);
    await scenario.sleep(1_000);
  }
  expect(countMissing(scenario, observer)).toBeGreaterThan(0);
  return await getTruthfulStatus(scenario, observer);
}

async function expectRecovery(scenario: CodedScenario, observer: SimNode): Promise<void> {
  for (let i = 0; i < 300 && !(await getTruthfulStatus(scenario, observer)).isSafe; i++) await scenario.sleep(200);
  expect(await getTruthfulStatus(scenario, observer)).toMatchObject({
    health: 'healthy',
    coding: { toleratedLosses: scenario.code.parityShards, degradedObjects: 0, rebuild: { shardsLeft: 0 } },
  });
}

const holdRebuilds = (scenario: CodedScenario, node: SimNode): MessageHold =>
  scenario.hold((message, from) => message.kind === 'chunk-fetch' && from === node.name);

const listCauses = ({ causes }: RingView): string[] => causes.map(({ code }) => code);

test('stays healthy while all nodes overwrite the same objects', () =>
  runWithObjects('2+2', async (scenario, ...nodes) => {
    for (let round = 0; round < 8; round++) {
      const writes = Promise.all(nodes.map((node) => putAll(scenario, node, `${round} ${node.name}`)));
      await scenario.sleep(round);
      expect(listCauses(await scenario.getStatus(nodes[0]))).toEqual([]);
      await Promise.all([writes, scenario.sleep(800)]);
    }
  }));

test('is degraded from a crash until the node has rebuilt what it missed, but not while recoding is due', () =>
  runWithObjects('3+2', async (scenario, first, _, victim) => {
    victim.crash();
    const { coding } = await expectDegraded(scenario, first, 5);
    expect(coding).toMatchObject({ code: '3+2', toleratedLosses: 1, degradedObjects: NAMES.length });
    await putAll(scenario, first, 'missed');
    const hold = holdRebuilds(scenario, victim);
    // An upload that is still retrying would deliver the shards.
    const uploads = scenario.hold(({ kind }, _from, to) => kind === 'stage' && to === victim.name);
    victim.start();
    expect(listCauses(await expectDegraded(scenario, first, 8))).not.toContain('node-down');
    uploads.drop();
    hold.drop();
    await expectRecovery(scenario, first);
    expect((await scenario.getStatus(first)).coding?.recoding.objectsLeft).toBe(NAMES.length);
  }));

test('is degraded while a replica that was dropped from an upload rebuilds its shard', () =>
  runWithObjects('2+2', async (scenario, first, _, victim) => {
    const upload = scenario.hold((message, _from, to) => message.kind === 'stage' && to === victim.name);
    const hold = holdRebuilds(scenario, victim);
    expect(await scenario.put(first, 'one', generateText('dropped'))).toBe('stored');
    upload.drop();
    await scenario.waitUntil(() => hold.messages.length > 0, 'the rebuild starts');
    await scenario.sleep(500);
    const status = await expectDegraded(scenario, first, 1);
    expect(listCauses(status)).toEqual(['shards-missing']);
    expect(status.coding).toMatchObject({ degradedObjects: 1, rebuild: { shardsLeft: 1 } });
    await expectDegraded(scenario, first, 15);
    hold.drop();
    await expectRecovery(scenario, first);
  }));

test('is degraded until a replaced disk is rebuilt, even after the rebalance has ended', () =>
  runWithObjects('2+1', async (scenario, first, _, victim) => {
    const hold = holdRebuilds(scenario, victim);
    victim.wipe([first.name]);
    victim.start();
    const status = await expectDegraded(scenario, first, 20);
    expect(listCauses(status)).toContain('shards-missing');
    expect(status.coding?.rebuild.shardsLeft).toBeGreaterThan(0);
    hold.drop();
    await expectRecovery(scenario, first);
  }));

test('is degraded from the detection of a corrupt shard until its rebuild', () =>
  runWithObjects('2+1', async (scenario, first, _, victim) => {
    const hold = holdRebuilds(scenario, victim);
    victim.expectLostBodies();
    victim.disk.flipBit(assertDefined(scenario.findShard(victim, 'one'), 'a shard').path, 10, 2);
    while (scenario.getInstance(victim).service.view().storage.scrub.corrupt === 0) await scenario.sleep(200);
    expect((await expectDegraded(scenario, first, 5)).coding).toMatchObject({ degradedObjects: 1 });
    hold.drop();
    await expectRecovery(scenario, first);
  }));

test('is degraded for the rest of a rebalance in which a restart may have lost hints', () =>
  runWithObjects('2+2', async (scenario, first, second, victim) => {
    const stall = scenario.hold((message, from) => message.kind === 'page' && from === 'node:5');
    scenario.join('node:5');
    await scenario.waitUntil(() => stall.messages.length > 0, 'the rebalance starts');
    await scenario.waitUntilHealthy(first);
    second.crash();
    second.start();
    await scenario.sleep(5_000);
    expect(listCauses(await scenario.getStatus(victim))).toEqual(['shards-unverified']);
    stall.drop();
    await scenario.waitUntilHealthy(first);
    expect((await scenario.getStatus(first)).phase).toBe('stable');
  }));

test('still tolerates a loss after a join, however slow anti-entropy is', () =>
  runWithObjects('2+1', async (scenario, first) => {
    const hold = scenario.hold(({ kind }) => kind === 'digests');
    scenario.join('node:4');
    await scenario.waitUntil(() => scenario.cluster.newestLayout()?.members.length === 4, 'the rebalance starts');
    await scenario.waitUntil(() => scenario.cluster.newestLayout()?.phase === 'stable', 'the rebalance ends');
    await scenario.sleep(POLL_CACHE_MS);
    expect((await getTruthfulStatus(scenario, first)).coding?.toleratedLosses).toBe(1);
    hold.drop();
    await expectRecovery(scenario, first);
  }));

test.each([
  ['none', []],
  ['3+2', ['too-few-replicas']],
])('suspects no replica when a conversion to %s starts, however slow anti-entropy is', async (code, causes) => {
  const scenario = new CodedScenario('2+2', { nodeCount: 5 });
  const violations = await scenario.runOnCluster(async (nodes) => {
    const first = assertDefined(nodes[0], 'a node');
    await putAll(scenario, first, 'first');
    await scenario.waitUntilHealthy(first);
    const hold = scenario.hold(({ kind }) => kind === 'digests' || kind === 'page' || kind === 'chunk-fetch');
    await scenario.getInstance(first).service.changeTopology({ code });
    const status = await scenario.getStatus(first);
    expect(listCauses(status)).toEqual(causes);
    expect(status.coding?.toleratedLosses).toBe(2);
    hold.drop();
  });
  expect(violations).toEqual([]);
});

test('every node counts the objects of a dead drive once, including those that it does not store', async () => {
  const scenario = new CodedScenario('2+1', { nodeCount: 5 });
  const names = Array.from({ length: 30 }, (_, i) => `object ${i}`);
  const violations = await scenario.runOnCluster(async (nodes) => {
    const [first, victim, ...others] = nodes as readonly [SimNode, SimNode, ...SimNode[]];
    for (const name of names) await scenario.put(first, name, generateText(name));
    await scenario.waitUntilHealthy(first);
    const count = names.filter((name) => scenario.listReplicas(name).includes(victim)).length;
    expect(count).toBeLessThan(names.length);
    victim.crash();
    await scenario.sleep(5_000);
    for (const node of [first, ...others])
      expect(await scenario.getStatus(node)).toMatchObject({
        repair: { underReplicatedObjects: count },
        coding: { degradedObjects: count },
        removal: `No: ${count} objects are under-replicated.`,
      });
  });
  expect(violations).toEqual([]);
});

test('shows the progress of a replaced drive on another node', () =>
  runWithObjects('2+1', async (scenario, first, _, victim) => {
    const listDrives = async () =>
      (await scenario.getStatus(first)).hosts.flatMap(({ drives }) => drives.filter((it) => it.member === victim.name));
    const hold = holdRebuilds(scenario, victim);
    victim.wipe([first.name]);
    victim.start();
    await scenario.waitUntil(() => hold.messages.length > 0, 'the rebuild starts');
    await scenario.sleep(1_000);
    const drives = await listDrives();
    expect(drives).toMatchObject([{ state: 'rebuilding' }]);
    expect(drives[0]?.rebuild?.progress).toBeLessThan(1);
    hold.drop();
    await expectRecovery(scenario, first);
    expect(await listDrives()).toMatchObject([{ state: 'ok', rebuild: null }]);
  }));
