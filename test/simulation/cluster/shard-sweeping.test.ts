/** The space of replaced and abandoned shards returns on complete nodes. */
import { expect, test } from '@jest/globals';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import { CodedScenario, generateText } from '../../support/coded-scenario.ts';
import type { SimNode } from '../harness/sim-node.ts';

type Nodes = readonly [SimNode, SimNode, SimNode];

test('a deleted object is swept while a replica is down, and on that replica after its restart', async () => {
  const s = new CodedScenario('2+1');
  const violations = await s.runOnCluster(async (nodes) => {
    const [a, b, c] = nodes as Nodes;
    await s.put(a, 'x', generateText('v1'));
    await s.waitUntilComplete('x');
    c.crash();
    expect(await s.remove(a, 'x')).toBe('deleted');
    expect([a, b].map((node) => s.listShards(node).length)).toEqual([1, 1]);
    await s.waitUntilSwept();
    c.start();
    await s.waitUntil(() => s.listShards(c).length === 0, 'the last shard is swept');
  });
  expect(violations).toEqual([]);
});

test('the shards of a write whose condition fails are swept, and the object is unchanged', async () => {
  const s = new CodedScenario('2+1');
  const violations = await s.runOnCluster(async (nodes) => {
    const [a, b] = nodes as Nodes;
    await s.put(a, 'x', generateText('v1'));
    expect(await s.put(b, 'x', generateText('v2'), { kind: 'absent' })).not.toBe('stored');
    await s.waitUntilSwept();
    expect(nodes.map((node) => s.listShards(node).length)).toEqual([1, 1, 1]);
    expect(await s.get(b, 'x')).toBe(generateText('v1'));
  });
  expect(violations).toEqual([]);
});

test('with the default delays, a replaced shard is kept until the disk is full, where deletes still work', async () => {
  const s = new CodedScenario('2+1', { tuning: { shardSweeper: NODE_TUNING.shardSweeper } });
  const violations = await s.runOnCluster(async (nodes) => {
    const [a] = nodes as Nodes;
    for (const version of ['v1', 'v2']) await s.put(a, 'x', generateText(version));
    await s.sleep(20_000);
    expect(nodes.map((node) => s.listShards(node).length)).toEqual([2, 2, 2]);
    for (const { disk } of nodes) {
      disk.write(disk.open('/data/filler', 'create'), 0, Buffer.alloc(16 * 2 ** 20));
      disk.setUsedFraction(0.99);
    }
    await s.sleep(5_000);
    expect(nodes.map((node) => s.listShards(node).length)).toEqual([1, 1, 1]);
    expect([await s.put(a, 'y', generateText('v1')), await s.remove(a, 'x')]).toEqual(['not-applied', 'deleted']);
    await s.sleep(10_000);
    expect(nodes.flatMap((node) => s.listShards(node))).toEqual([]);
  });
  expect(violations).toEqual([]);
});
