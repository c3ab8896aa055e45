/** Corrupt records on any number of replicas of complete nodes, including a cluster of one node. */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import { encodeRow } from '../../../../src/model/records/record-codec.ts';
import { buildStreamingPut } from '../../../support/builders.ts';
import { createDamageScenario, readOrFail } from '../../../support/damage-scenario.ts';
import { TestSource } from '../../../support/large-bodies.ts';
import { KEY_BITS, type Scenario } from '../../../support/scenario.ts';
import { exportCopy } from '../../harness/offline-copy.ts';
import { corruptRecord } from '../../harness/record-damage.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes, runOnThreeNodes } from '../run-scenario.ts';
import { peek } from '../../../support/peek.ts';

const LOST = 'DHT_ERR_DATA_LOST';
/** Longer than a scrub pass and the first repair attempts. */
const REPAIR_MS = 10_000;

async function countLost(scenario: Scenario, node: SimNode): Promise<number> {
  const { lostItems } = scenario.getInstance(node);
  await scenario.waitUntil(() => lostItems.count > 0, 'a loss is known');
  await scenario.sleep(REPAIR_MS);
  return lostItems.count;
}

async function listNames(scenario: Scenario, node: SimNode): Promise<readonly string[] | string> {
  const request = {
    prefix: 'k',
    delimiter: null,
    limit: 100,
    cursor: null,
    records: 'all',
    includesCorrupt: true,
  } as const;
  const page = await scenario.getInstance(node).service.objects.list(request);
  return page.kind === 'page' ? page.objects.map(({ name }) => name) : page.code;
}

test.each([1, 2, 3])('on %i nodes, only a record that is corrupt on every replica is lost', async (count) => {
  await runOnNodes(
    count,
    async (scenario, nodes) => {
      const first = assertDefined(nodes[0], 'a node');
      // Key i is corrupt on the nodes whose bits are set in i.
      const names = Array.from({ length: 2 ** count }, (_, i) => `k${i}`);
      for (const body of ['old', 'new']) for (const name of names) await scenario.put(first, name, body);
      await scenario.put(first, 'kdeleted', 'old');
      await scenario.remove(first, 'kdeleted');
      await scenario.sleep(1_000);
      for (const [bit, node] of nodes.entries())
        for (const name of [...names.filter((_, i) => i & (1 << bit)), 'kdeleted']) corruptRecord(node, name);
      const expected = [...names.map((_, i) => (i === names.length - 1 ? LOST : 'new')), 'absent'];
      const check = async (): Promise<void> => {
        for (const node of nodes) {
          expect(await listNames(scenario, node)).toEqual(names);
          const reads = [...names, 'kdeleted'].map((name) => readOrFail(scenario, node, name));
          expect(await Promise.all(reads)).toEqual(expected);
        }
      };
      await check();
      expect(await countLost(scenario, first)).toBe(1);
      for (const node of nodes) expect(scenario.getInstance(node).service.view().storage.scrub.unhealed).toBe(0);
      await scenario.restartAll(nodes);
      await check();
    },
    createDamageScenario(),
  );
});

test('a lost record is readable again when its bytes return on one replica', async () => {
  await runOnThreeNodes(async (scenario, nodes) => {
    await scenario.put(nodes[0], 'k', 'data');
    await scenario.sleep(1_000);
    const [undo] = nodes.map((node) => corruptRecord(node, 'k'));
    expect(await countLost(scenario, nodes[2])).toBe(1);
    undo?.();
    expect(await readOrFail(scenario, nodes[1], 'k')).toBe('data');
    await scenario.sleep(30_000);
    for (const node of nodes) expect(scenario.getInstance(node).lostItems.count).toBe(0);
  }, createDamageScenario());
});

test('a record is restored from a previous replica if the rebalance ended before the new one had it', async () => {
  await runOnThreeNodes(async (scenario, nodes) => {
    const [first] = nodes;
    const names = Array.from({ length: 6 }, (_, i) => `k${i}`);
    for (const name of names) await scenario.put(first, name, 'data');
    await scenario.sleep(1_000);
    const joiner = scenario.addNode('node:4', [first.name], 1);
    await scenario.sim.waitUntil(() => joiner.instance()?.layout()?.phase === 'moving', 10_000, 0.1);
    const store = scenario.getInstance(joiner).store;
    store.registers.accept = () => new Promise(() => undefined);
    await scenario.waitUntil(() => first.instance()?.layout()?.epoch === 3, 'the rebalance has ended');
    joiner.crash();
    const name = assertDefined(
      names.find((candidate) => scenario.findReplicas(candidate, first).includes(joiner.name)),
      'a key that has moved',
    );
    for (const node of nodes) if (scenario.findReplicas(name, first).includes(node.name)) corruptRecord(node, name);
    expect(String((await exportCopy(scenario.sim, [...nodes, joiner], 'k')).bodies.get(name))).toBe('data');
    joiner.start();
    await scenario.sleep(REPAIR_MS);
    expect(await readOrFail(scenario, joiner, name)).toBe('data');
    expect(nodes.map((node) => scenario.getInstance(node).lostItems.count)).toEqual([0, 0, 0]);
  }, createDamageScenario());
});

test('a record that was lost during a rebalance is readable again when its bytes return', async () => {
  await runOnNodes(
    1,
    async (scenario, nodes) => {
      const first = assertDefined(nodes[0], 'a node');
      await scenario.put(first, 'k', 'data');
      const undo = corruptRecord(first, 'k');
      const all = [first, ...['node:2', 'node:3'].map((name) => scenario.addNode(name, [first.name], 1))];
      await scenario.waitUntilQuiescent();
      for (const node of all) expect(await countLost(scenario, node)).toBe(1);
      await scenario.restartAll(all);
      undo?.();
      for (const node of all.toReversed()) expect(await readOrFail(scenario, node, 'k')).toBe('data');
      await scenario.sleep(60_000);
      for (const node of all) expect(scenario.getInstance(node).lostItems.count).toBe(0);
    },
    createDamageScenario(),
  );
});

test.each([1, 3])('on %i nodes, only an update that opts in replaces a lost record', async (count) => {
  await runOnNodes(
    count,
    async (scenario, nodes) => {
      const first = assertDefined(nodes[0], 'a node');
      await scenario.put(first, 'k', 'data');
      await scenario.sleep(1_000);
      for (const node of nodes) corruptRecord(node, 'k');
      expect(await countLost(scenario, first)).toBe(1);
      const { objects } = scenario.getInstance(first).service;
      const update = { name: 'k', opId: null, change: () => encodeRow({}) };
      expect(await objects.update(update)).toMatchObject({ kind: 'not-applied', code: LOST });
      expect(await objects.update({ ...update, replacesLost: true })).toMatchObject({ kind: 'written' });
      await scenario.sleep(2_000);
      for (const node of nodes) expect(scenario.getInstance(node).lostItems.count).toBe(0);
      await scenario.restartAll(nodes);
      expect(await readOrFail(scenario, first, 'k')).toBe('');
    },
    createDamageScenario(),
  );
});

test('a lost record stays lost, and keeps its bytes and its body, when its only node is replaced', async () => {
  await runOnNodes(
    1,
    async (scenario, nodes) => {
      const first = assertDefined(nodes[0], 'a node');
      const large = Buffer.alloc(300 * 1024, 'x');
      await scenario
        .getInstance(first)
        .objects.putStream(buildStreamingPut('klarge', new TestSource(large, large.length)));
      for (const name of ['ksmall', 'kintact']) await scenario.put(first, name, 'data');
      for (const name of ['klarge', 'ksmall']) corruptRecord(first, name);
      const second = scenario.addNode('node:2', [first.name], 1);
      await scenario.waitUntilQuiescent();
      for (const name of ['node:3', 'node:4']) scenario.addNode(name, [first.name], 1);
      await scenario.waitUntilQuiescent();
      expect(await scenario.getInstance(second).service.remove(first.name)).toEqual({ kind: 'leaving' });
      await scenario.waitUntil(() => first.instance() === null, 'the first node has left');
      const names = ['kintact', 'klarge', 'ksmall'];
      expect(await Promise.all(names.map((name) => readOrFail(scenario, second, name)))).toEqual(['data', LOST, LOST]);
      expect([await listNames(scenario, second), await countLost(scenario, second)]).toEqual([names, 2]);
      const { store } = scenario.getInstance(second);
      expect(names.map((name) => peek(store).getSummary(objectKey(name, KEY_BITS))?.size)).toEqual([
        4,
        large.length,
        4,
      ]);
      await scenario.checkBodies(second);
      const setAside = [...first.disk.snapshot()].filter(([path]) => path.includes('/salvaged/'));
      expect(names.map((name) => setAside.filter(([, bytes]) => bytes.includes(name)).length)).toEqual([0, 1, 1]);
    },
    createDamageScenario(),
  );
});

test('the removal of a member that is down does not wait for its copy of a corrupt record', async () => {
  await runOnNodes(
    4,
    async (scenario, nodes) => {
      const [first, dead] = [assertDefined(nodes[0], 'a node'), assertDefined(nodes[3], 'a node')];
      const names = Array.from({ length: 6 }, (_, i) => `k${i}`);
      for (const name of names) await scenario.put(first, name, 'data');
      await scenario.sleep(1_000);
      for (const name of names)
        for (const node of nodes) if (scenario.findReplicas(name, first).includes(node.name)) corruptRecord(node, name);
      dead.crash();
      // These writes fail, and leave promises that make catch-up need a write-back.
      const { objects } = scenario.getInstance(first).service;
      for (const name of names) void objects.update({ name, opId: null, change: () => encodeRow({}) });
      await scenario.sleep(5_000);
      expect(await scenario.getInstance(first).service.remove(dead.name, true)).toEqual({ kind: 'leaving' });
      await scenario.waitUntil(() => first.instance()?.layout()?.members.length === 3, 'the member is removed');
      for (const name of names) expect(await readOrFail(scenario, first, name)).toBe(LOST);
    },
    createDamageScenario(),
  );
});

test.each(['chunk', 'footer'])('a joining node copies the body of a lost record despite a corrupt %s', async (part) => {
  await runOnNodes(
    1,
    async (scenario, nodes) => {
      const first = assertDefined(nodes[0], 'a node');
      const large = Buffer.alloc(300 * 1024, 'x');
      await scenario.getInstance(first).objects.putStream(buildStreamingPut('k', new TestSource(large, large.length)));
      corruptRecord(first, 'k');
      for (const [path, size] of first.disk.files())
        if (path.includes('/bodies/')) first.disk.flipBit(path, part === 'chunk' ? 5 : size - 1, 1);
      const second = scenario.addNode('node:2', [first.name], 1);
      for (const node of [first, second]) node.expectLostBodies();
      await scenario.waitUntilQuiescent();
      expect(await readOrFail(scenario, second, 'k')).toBe(LOST);
      for (const { disk } of [first, second]) {
        const files = [...disk.snapshot()].filter(([path]) => path.includes('/bodies/'));
        expect(files.map(([, bytes]) => bytes.includes(large.subarray(6)))).toEqual([true]);
      }
    },
    createDamageScenario(),
  );
});

test('a listing that opts in continues past records that are corrupt on every replica that is up', async () => {
  await runOnThreeNodes(async (scenario, [a, b, c]) => {
    for (const name of ['k-corrupt', 'k-intact', 'k-stale']) await scenario.put(a, name, 'data');
    await scenario.sleep(1_000);
    await c.stop();
    await scenario.put(a, 'k-stale', 'newer');
    await a.stop();
    for (const name of ['k-corrupt', 'k-stale']) corruptRecord(b, name);
    c.start();
    await scenario.waitUntil(() => c.instance() !== null, 'it has started');
    corruptRecord(c, 'k-corrupt');
    await scenario.sleep(REPAIR_MS);
    const request = { prefix: 'k', delimiter: null, limit: 9, cursor: null, records: 'all' } as const;
    const tolerance = { includesCorrupt: true, includesUnavailable: true };
    const page = await scenario.getInstance(b).service.objects.list({ ...request, ...tolerance });
    expect(page.kind === 'page' && page.objects.map(({ name, isUnavailable }) => [name, isUnavailable])).toEqual([
      ['k-corrupt', true],
      ['k-intact', undefined],
      ['k-stale', true],
    ]);
    expect(await listNames(scenario, b)).toBe('DHT_ERR_NO_QUORUM');
    expect(scenario.getInstance(b).lostItems.count).toBe(0);
    a.start();
    await scenario.waitUntilQuiescent();
    expect(await readOrFail(scenario, c, 'k-stale')).toBe('newer');
  }, createDamageScenario());
});

test('removing a dead node that has the last intact record requires accepting data loss', async () => {
  await runOnNodes(
    4,
    async (scenario, nodes) => {
      const any = assertDefined(nodes[0], 'a node');
      await scenario.put(any, 'k', 'data');
      await scenario.sleep(1_000);
      const [dead, ...others] = scenario.findReplicas('k', any).map((name) => scenario.getNode(name));
      const survivor = assertDefined(others[0], 'a replica');
      dead?.crash();
      for (const node of others) corruptRecord(node, 'k');
      await scenario.sleep(REPAIR_MS);
      expect(await readOrFail(scenario, survivor, 'k')).toBe('DHT_ERR_NO_QUORUM');
      const { service } = scenario.getInstance(survivor);
      const refusal = { kind: 'failed', detail: expect.stringContaining('--accept-data-loss') };
      expect(await service.remove(dead?.name ?? '')).toMatchObject(refusal);
      await service.remove(dead?.name ?? '', true);
      await scenario.waitUntil(() => scenario.getInstance(survivor).layout()?.members.length === 3, 'it is removed');
      expect(await readOrFail(scenario, survivor, 'k')).toBe(LOST);
    },
    createDamageScenario(),
  );
});

test.each([
  ['alone', 0],
  ['with all the others', 3],
])('a removed node that starts %s restores the lost records before it drops its own', async (_, restartCount) => {
  await runOnNodes(
    4,
    async (scenario, nodes) => {
      const [survivor, removed] = [assertDefined(nodes[0], 'a node'), assertDefined(nodes[3], 'a node')];
      const names = Array.from({ length: 12 }, (_, i) => `k${i}`).filter((name) =>
        scenario.findReplicas(name, survivor).includes(removed.name),
      );
      const readAll = (): Promise<string[]> => Promise.all(names.map((name) => readOrFail(scenario, survivor, name)));
      for (const name of names) await scenario.put(survivor, name, name);
      await scenario.sleep(1_000);
      removed.crash();
      for (const name of names) for (const node of nodes.slice(0, 3)) corruptRecord(node, name);
      await scenario.sleep(REPAIR_MS);
      await scenario.getInstance(survivor).service.remove(removed.name, true);
      await scenario.waitUntil(() => scenario.getInstance(survivor).layout()?.members.length === 3, 'it is removed');
      expect(await readAll()).toEqual(names.map(() => LOST));
      await scenario.sleep(REPAIR_MS);
      await scenario.restartAll([removed, ...nodes.slice(0, restartCount)]);
      await scenario.waitUntil(() => scenario.getInstance(survivor).layout()?.members.length === 4, 'it rejoins');
      await scenario.waitUntilHealthy(survivor);
      expect(await readAll()).toEqual(names);
    },
    createDamageScenario(),
  );
});
