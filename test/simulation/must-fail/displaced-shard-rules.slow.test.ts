/** C8 (docs/internals/erasure-coding/reads.md#c8)). */
import { expect, test } from '@jest/globals';
import { assertDefined } from '../../../src/common/domain/errors/assert.ts';
import type { Rules } from '../../../src/common/domain/rules.ts';
import { CodedScenario, generateText } from '../../support/coded-scenario.ts';
import type { SimNode } from '../harness/sim-node.ts';
import { SIM_BODIES } from '../harness/sim-tuning.ts';

const TEXT = generateText('x');

/** Returns the violations. One node repairs its file while the other cannot, and the third is down. */
function repairOneOfTwo(rules: Partial<Rules>): Promise<readonly string[]> {
  const scenario = new CodedScenario('2+1', { rules });
  return scenario.runOnCluster(async () => {
    const [a, b, c] = scenario.listReplicas('x') as [SimNode, SimNode, SimNode];
    await scenario.put(a, 'x', TEXT);
    await scenario.waitUntilComplete('x');
    c.crash();
    await scenario.sleep(12_000);
    const swaps = [a, b].map((node, i) => {
      const { file } = assertDefined(scenario.findShard(node, 'x'), 'a shard');
      const other = assertDefined(scenario.findShard(i === 0 ? b : a, 'x'), 'a shard').file;
      const bytes = Buffer.from(other.read(0, other.size));
      node.expectLostBodies();
      return () => {
        node.disk.write(file, 0, bytes);
        file.markSynced(file.changeCount);
      };
    });
    for (const swap of swaps) swap();
    const hold = scenario.hold(({ kind }, from) => kind === 'chunk-fetch' && from === b.name);
    await scenario.get(a, 'x');
    await scenario.waitUntil(() => scenario.findShard(a, 'x')?.index === 0, 'the first repair');
    await scenario.sleep(3_000);
    a.crash();
    a.start();
    await scenario.sleep(5_000);
    expect(await scenario.get(a, 'x')).toBe(TEXT);
    hold.drop();
    c.start();
    await scenario.waitUntilComplete('x');
    await scenario.waitUntilSwept();
  });
}

test('a displaced shard is served, survives a crash, and is deleted once it is spare', async () => {
  expect(await repairOneOfTwo({})).toEqual([]);
});

test('without keepDisplaced, the repair destroys a needed shard', async () => {
  const violations = await repairOneOfTwo({ keepDisplaced: false });
  expect(violations).toEqual([expect.stringMatching(/^I33/), expect.stringContaining('Cannot read')]);
});

/** Returns the violations. A node returns after a recovery, but cannot contribute its shard before the staging TTL. */
function returnSlowly(rules: Partial<Rules>): Promise<readonly string[]> {
  const scenario = new CodedScenario('2+1', { rules, tuning: { bodies: { ...SIM_BODIES, stagingTtlMs: 2_000 } } });
  return scenario.runOnCluster(async (nodes) => {
    const [survivor, returning, lost] = nodes as [SimNode, SimNode, SimNode];
    await scenario.put(survivor, 'x', TEXT);
    await scenario.waitUntilComplete('x');
    returning.crash();
    lost.destroyPermanently();
    await scenario.sleep(12_000);
    await scenario.getInstance(survivor).service.recover(true);
    await scenario.waitUntil(() => survivor.instance()?.layout()?.phase === 'stable', 'the recovery');
    const hold = scenario.hold(({ kind }) => ['page', 'chunk-fetch', 'body-handover'].includes(kind));
    returning.start();
    const hasDiscarded = (): boolean => returning.instance() !== null && scenario.getSummary(returning, 'x') === null;
    await scenario.waitUntil(hasDiscarded, 'the node has regained the range');
    await scenario.sleep(6_000);
    hold.drop();
    await scenario.waitUntil(() => survivor.instance()?.layout()?.phase === 'stable', 'the rebalance');
    expect(await scenario.get(survivor, 'x')).toBe(TEXT);
  });
}

test('a node that regains a range keeps its shards for as long as the rebalance takes', async () => {
  expect(await returnSlowly({})).toEqual([]);
});

test('without keepPrevious, the shard that would complete a lost body expires', async () => {
  expect(await returnSlowly({ keepPrevious: false })).toEqual([expect.stringContaining('Cannot read')]);
});
