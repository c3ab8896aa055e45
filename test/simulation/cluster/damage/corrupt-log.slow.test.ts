/** A node with a corrupt log must never rejoin Paxos under its old ID, nor discard data that the cluster may need. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import type { Scenario } from '../../../support/scenario.ts';
import { corruptCell } from '../../../support/shard-damage.ts';
import { runOnThreeNodes, type ThreeNodeSteps } from '../run-scenario.ts';

const OBJECT_KEYS = Array.from({ length: 12 }, (_, i) => `file ${i}`);

function runScenario(steps: ThreeNodeSteps): Promise<void> {
  return runOnThreeNodes(async (scenario, nodes) => {
    for (const file of OBJECT_KEYS) await scenario.put(nodes[0], file, `content of ${file}`);
    await scenario.sleep(2_000);
    await steps(scenario, nodes);
  });
}

async function readAll(scenario: Scenario, coordinator: SimNode): Promise<void> {
  for (const file of OBJECT_KEYS) expect(await scenario.get(coordinator, file)).toBe(`content of ${file}`);
}

describe('a node with a corrupt log', () => {
  test('rejoins as a new member and is repopulated if the other nodes have a quorum for every range', async () => {
    await runScenario(async (scenario, [a, b, c]) => {
      const oldNodeId = scenario.getInstance(c).service.view().nodeId;
      c.crash();
      expect(c.corruptLog()).toBe(true);
      c.start();
      await scenario.waitUntilQuiescent();
      expect(scenario.getInstance(c).service.view().nodeId).not.toBe(oldNodeId);
      expect(scenario.getInstance(a).service.view().clusterId).toBe(scenario.getInstance(c).service.view().clusterId);
      await scenario.waitUntil(
        () => scenario.getInstance(c).store.totals().objects === OBJECT_KEYS.length,
        'all objects are replicated to the node',
      );
      // Stop another node so that reads depend on the rebuilt replica.
      b.crash();
      await readAll(scenario, c);
      b.start();
      await scenario.waitUntilQuiescent();
    });
  });

  test('keeps its shards under its new ID, although the other nodes have a quorum', async () => {
    const scenario = new CodedScenario('2+1');
    const text = generateText('coded');
    await runOnThreeNodes(async (_, [a, b, c]) => {
      await scenario.put(a, 'x', text);
      await scenario.waitUntilComplete('x');
      await scenario.sleep(2_000);
      c.crash();
      expect(c.corruptLog()).toBe(true);
      corruptCell(b, assertDefined(scenario.findShard(b, 'x'), 'a shard'), 0);
      await scenario.sleep(20_000);
      c.start();
      await scenario.waitUntilQuiescent();
      await scenario.waitUntilComplete('x');
      expect(await scenario.get(a, 'x')).toBe(text);
    }, scenario);
  });

  test('does not start or modify its disk while another member is down', async () => {
    await runScenario(async (scenario, [a, b, c]) => {
      const oldNodeId = scenario.getInstance(c).service.view().nodeId;
      b.crash();
      c.crash();
      c.corruptLog();
      const disk = new Map(c.disk.snapshot());
      c.expectExits(true);
      c.start();
      await scenario.sleep(60_000);
      expect(c.instance()).toBeNull();
      for (const [path, bytes] of disk) expect(c.disk.snapshot().get(path)?.equals(bytes)).toBe(true);
      b.start();
      await scenario.waitUntil(() => c.instance() !== null, 'the node starts once its peers are up');
      c.expectExits(false);
      await scenario.waitUntilQuiescent();
      expect(scenario.getInstance(c).service.view().nodeId).not.toBe(oldNodeId);
      await readAll(scenario, a);
    });
  });

  test('keeps its log when two of three nodes are corrupt', async () => {
    await runScenario(async (scenario, [, b, c]) => {
      for (const node of [b, c]) {
        node.crash();
        node.corruptLog();
        node.expectExits(true);
        node.start();
      }
      await scenario.sleep(60_000);
      for (const node of [b, c]) {
        expect(node.instance()).toBeNull();
        node.crash();
        node.expectExits(false);
      }
    });
  });
});
