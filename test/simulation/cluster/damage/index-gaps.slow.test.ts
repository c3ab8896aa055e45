/** Damage to the index files of running nodes. */
import { expect, jest, test } from '@jest/globals';
import { DhtError } from '../../../../src/common/domain/errors/error-catalog.ts';
import type { LocalStore } from '../../../../src/storage/local-store.ts';
import type { Scenario } from '../../../support/scenario.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { runOnNodes } from '../run-scenario.ts';

const NAMES = ['first', 'second', 'third'];
/** Longer than two checks for a rebuild. */
const WAIT_MS = 150_000;

function getStore(scenario: Scenario, node: SimNode): LocalStore {
  return scenario.getInstance(node).store as LocalStore;
}

/** Flips a bit in every block that has the first name, and lets the scrub find it. */
async function damageIndex(scenario: Scenario, node: SimNode, copies: RegExp): Promise<void> {
  const store = getStore(scenario, node);
  store.maintenance.requestCheckpoint();
  await scenario.sleep(2_000);
  for (const [path, bytes] of node.disk.snapshot('/index'))
    if (copies.test(path) && bytes.includes('first')) node.disk.flipBit(path, bytes.indexOf('first'), 0);
  await store.maintenance.verify(() => Promise.resolve());
}

async function listCauses(scenario: Scenario, node: SimNode): Promise<readonly string[]> {
  return (await scenario.getStatus(node)).causes.map(({ code }) => code);
}

test.each([
  { size: 1, damaged: 1, isRebuilt: false },
  { size: 2, damaged: 1, isRebuilt: false },
  { size: 3, damaged: 2, isRebuilt: false },
  { size: 3, damaged: 1, isRebuilt: true },
])('a gap on $damaged of $size nodes causes a rebuild: $isRebuilt', async ({ size, damaged, isRebuilt }) => {
  await runOnNodes(size, async (scenario, nodes) => {
    const [first, last] = [nodes[0], nodes.at(-1)] as [SimNode, SimNode];
    for (const name of NAMES) await scenario.put(last, name, name);
    const nodeId = first.currentId();
    if (isRebuilt) first.expectStateLoss();
    first.expectExits(isRebuilt);
    for (const node of nodes.slice(0, damaged)) await damageIndex(scenario, node, /\d\.[ab]$/);
    expect(await listCauses(scenario, last)).toContain('index-damaged');
    await scenario.sleep(WAIT_MS);
    expect(first.currentId() !== nodeId).toBe(isRebuilt);
    if (isRebuilt) await scenario.waitUntilHealthy(last);
    else expect(await listCauses(scenario, last)).toContain('index-damaged');
    expect(await scenario.put(first, 'new', 'new')).toBe('stored');
    if (isRebuilt) for (const name of NAMES) expect(await scenario.get(first, name)).toBe(name);
  });
});

test('a salvaged node is not rebuilt from a peer with a gap', async () => {
  await runOnNodes(3, async (scenario, nodes) => {
    const [first, second, third] = nodes as [SimNode, SimNode, SimNode];
    await scenario.put(third, 'first', 'first');
    for (const node of [first, second]) await damageIndex(scenario, node, /\d\.[ab]$/);
    const { causes, ranges } = await scenario.getStatus(third);
    expect(ranges.healthy).toBe(0);
    expect(causes[0]).toMatchObject({ health: 'unavailable', nextStep: expect.stringContaining('--restore') });
    const nodeId = first.currentId();
    await getStore(scenario, first).node.markRolledBack('');
    first.expectExits(true);
    first.crash();
    first.start();
    await scenario.sleep(WAIT_MS);
    expect(
      getStore(scenario, third)
        .node.layout()
        ?.members.map((member) => member.nodeId),
    ).toContain(nodeId);
    expect(first.instance()).toBeNull();
    first.crash();
    first.expectExits(false);
  });
});

test('requests for a key in a gap fail early, and never find it absent', async () => {
  await runOnNodes(1, async (scenario, nodes) => {
    const [node] = nodes as [SimNode];
    await scenario.put(node, 'first', 'first');
    // A real gap would be hidden by the cache, and the checkers of a restart cannot read past it.
    jest
      .spyOn(getStore(scenario, node).state.index, 'hold')
      .mockRejectedValue(new DhtError('DHT_ERR_DATA_DAMAGED', 'a gap'));
    const startedAt = scenario.sim.clock.monotonicNow();
    const read = await scenario.getInstance(node).service.objects.get({ name: 'first', wantBody: true });
    expect(read).toMatchObject({ kind: 'unavailable', detail: expect.stringContaining('damaged index') });
    expect(await scenario.put(node, 'first', 'new')).not.toBe('stored');
    expect(scenario.sim.clock.monotonicNow() - startedAt).toBeLessThan(25_000);
  });
});

test('damage that a twin repairs leaves the node healthy', async () => {
  await runOnNodes(1, async (scenario, nodes) => {
    const [node] = nodes as [SimNode];
    await scenario.put(node, 'first', 'first');
    await damageIndex(scenario, node, /\d\.a$/);
    expect(getStore(scenario, node).state.index.tables.stats().repairedBlocks).toBeGreaterThan(0);
    expect(await listCauses(scenario, node)).toEqual([]);
  });
});
