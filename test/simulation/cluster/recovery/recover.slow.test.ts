/** Disaster recovery after permanent quorum loss. Any object stored on a surviving node must be readable afterward. */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { RecoverOutcome } from '../../../../src/node/status/node-service.ts';
import { objectKey } from '../../../../src/common/domain/cluster/hasher.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import type { Scenario } from '../../../support/scenario.ts';
import { runOnNodes } from '../run-scenario.ts';
import { peek } from '../../../support/peek.ts';

/** Time for every node to declare a failed peer down. */
const FAILURE_DETECTION_MS = 12_000;
const OBJECT_KEYS = Array.from({ length: 24 }, (_, i) => `file ${i}`);

function recover(scenario: Scenario, node: SimNode, acceptDataLoss = true): Promise<RecoverOutcome> {
  return scenario.getInstance(node).service.recover(acceptDataLoss);
}

function hasObject(scenario: Scenario, node: SimNode, name: string): boolean {
  const instance = scenario.getInstance(node);
  const { keyBits } = assertDefined(instance.layout(), 'a layout');
  return peek(instance.store).getSummary(objectKey(name, keyBits))?.kind === 'object';
}

describe('recovery after permanent quorum loss', () => {
  test('one of two nodes lost: the survivor serves all objects and admits new nodes', async () => {
    await runOnNodes(2, async (scenario, [survivor, lost]) => {
      const [nodeA, nodeB] = [assertDefined(survivor, 'a node'), assertDefined(lost, 'a node')];
      for (const name of OBJECT_KEYS) await scenario.put(nodeA, name, `body of ${name}`);
      expect(scenario.getInstance(nodeA).service.ring().warnings.join()).toContain(
        'one node failure makes its data unavailable',
      );
      nodeB.destroyPermanently();
      await scenario.sleep(FAILURE_DETECTION_MS);
      const rejection = await recover(scenario, nodeA, false);
      expect(rejection).toMatchObject({ kind: 'failed', code: 'DHT_ERR_CONFLICT' });
      expect(rejection.kind === 'failed' ? rejection.detail : '').toContain('Members to remove permanently: node:2.');
      expect(await recover(scenario, nodeA)).toMatchObject({ kind: 'recovered' });
      await scenario.waitUntilQuiescent();
      const clusterStatus = scenario.getInstance(nodeA).service.ring();
      expect(clusterStatus.warnings.join()).toContain('recovered with possible data loss');
      expect(clusterStatus.recoveries).toMatchObject([{ by: 'node:1', lost: ['node:2'] }]);
      for (const name of OBJECT_KEYS) expect(await scenario.get(nodeA, name)).toBe(`body of ${name}`);
      const nodeC = scenario.addNode('node:3', ['node:1'], 1);
      await scenario.waitUntilQuiescent();
      nodeA.crash();
      nodeA.start();
      await scenario.waitUntilQuiescent();
      for (const name of OBJECT_KEYS) expect(await scenario.get(nodeC, name)).toBe(`body of ${name}`);
      expect(await scenario.put(nodeC, 'new', 'content')).toBe('stored');
    });
  });

  test('one of two nodes lost: recovery succeeds after the survivor restarts', async () => {
    await runOnNodes(2, async (scenario, [survivor, lost]) => {
      const [nodeA, nodeB] = [assertDefined(survivor, 'a node'), assertDefined(lost, 'a node')];
      for (const name of OBJECT_KEYS) await scenario.put(nodeA, name, `body of ${name}`);
      nodeB.destroyPermanently();
      nodeA.crash();
      nodeA.start();
      await scenario.waitUntil(() => nodeA.instance() !== null, 'the survivor starts');
      expect(await recover(scenario, nodeA)).toMatchObject({ kind: 'failed' });
      await scenario.sleep(FAILURE_DETECTION_MS);
      expect(await recover(scenario, nodeA)).toMatchObject({ kind: 'recovered' });
      await scenario.waitUntilQuiescent();
      for (const name of OBJECT_KEYS) expect(await scenario.get(nodeA, name)).toBe(`body of ${name}`);
    });
  });

  test('two of three nodes lost: every object on the survivor is readable', async () => {
    await runOnNodes(3, async (scenario, nodes) => {
      const [nodeA, nodeB, nodeC] = [
        assertDefined(nodes[0], 'a node'),
        assertDefined(nodes[1], 'a node'),
        assertDefined(nodes[2], 'a node'),
      ];
      // nodeC will survive with every object. nodeB misses the second half of them.
      for (const name of OBJECT_KEYS.slice(0, 12)) await scenario.put(nodeA, name, `body of ${name}`);
      scenario.partition(nodeA, nodeB);
      for (const name of OBJECT_KEYS.slice(12)) await scenario.put(nodeA, name, `body of ${name}`);
      nodeA.destroyPermanently();
      nodeB.destroyPermanently();
      await scenario.sleep(FAILURE_DETECTION_MS);
      expect(await recover(scenario, nodeC)).toMatchObject({ kind: 'recovered' });
      await scenario.waitUntilQuiescent();
      for (const name of OBJECT_KEYS) expect(await scenario.get(nodeC, name)).toBe(`body of ${name}`);
    });
  });

  test('two of five nodes lost: the newest surviving write wins, and a returning node drops its data', async () => {
    await runOnNodes(5, async (scenario, nodes) => {
      const [firstLostNode, secondLostNode] = [assertDefined(nodes[3], 'a node'), assertDefined(nodes[4], 'a node')];
      const survivors = nodes.slice(0, 3);
      const coordinator = assertDefined(survivors[0], 'a node');
      for (const name of OBJECT_KEYS) await scenario.put(coordinator, name, `old body of ${name}`);
      await scenario.sleep(2_000);
      // Partition the coordinator from the other survivors so that at most one survivor gets the overwrites.
      for (const node of survivors.slice(1)) scenario.partition(coordinator, node);
      await scenario.sleep(1_000);
      const writtenKeys: string[] = [];
      for (const name of OBJECT_KEYS) {
        if (
          (await Promise.race([scenario.put(coordinator, name, `new body of ${name}`), scenario.sleep(1_500)])) ===
          'stored'
        )
          writtenKeys.push(name);
      }
      for (const node of [firstLostNode, secondLostNode]) node.crash();
      const survivingWrites = writtenKeys.filter((name) => survivors.some((node) => hasObject(scenario, node, name)));
      for (const node of survivors.slice(1)) scenario.heal(coordinator, node);
      await scenario.sleep(FAILURE_DETECTION_MS);
      expect(await recover(scenario, coordinator)).toMatchObject({ kind: 'recovered' });
      await scenario.waitUntil(
        () =>
          survivors.every(
            (node) => node.instance()?.layout()?.phase === 'stable' && node.instance()?.layout()?.members.length === 3,
          ),
        'the survivors form a stable cluster',
      );
      expect(survivingWrites.length).toBeGreaterThan(0);
      for (const name of survivingWrites) expect(await scenario.get(coordinator, name)).toBe(`new body of ${name}`);
      firstLostNode.start();
      await scenario.waitUntil(
        () =>
          firstLostNode.instance()?.layout()?.members.length === 4 &&
          firstLostNode.instance()?.layout()?.phase === 'stable',
        'the first lost node rejoins',
      );
      secondLostNode.start();
      await scenario.waitUntilQuiescent();
      for (const name of survivingWrites) expect(await scenario.get(secondLostNode, name)).toBe(`new body of ${name}`);
    });
  });

  test('recovery is rejected while cluster metadata and every token range still have a quorum', async () => {
    await runOnNodes(3, async (scenario, nodes) => {
      const nodeA = assertDefined(nodes[0], 'a node');
      expect(await recover(scenario, nodeA)).toMatchObject({ kind: 'failed', code: 'DHT_ERR_CONFLICT' });
      assertDefined(nodes[2], 'a node').crash();
      await scenario.sleep(FAILURE_DETECTION_MS);
      const outcome = await recover(scenario, nodeA);
      expect(outcome.kind === 'failed' ? outcome.detail : '').toContain('nothing to recover');
    });
  });
});
