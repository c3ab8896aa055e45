/**
 * Corruption on one replica is detected by reads or the scrub and repaired. Corrupt data is never served or treated as
 * a missing value.
 */
import { describe, expect, test } from '@jest/globals';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import type { Scenario } from '../../../support/scenario.ts';
import { runOnThreeNodes } from '../run-scenario.ts';
import { buildStreamingPut } from '../../../support/builders.ts';
import { TestSource } from '../../../support/large-bodies.ts';

const SMALL_BODY = 'small and long enough to be found in the log '.repeat(20);

/** Flips a bit in every occurrence of `text` on the node's disk, and returns the number of occurrences. */
function injectCorruption(node: SimNode, text: string): number {
  let count = 0;
  for (const [path, bytes] of node.disk.snapshot()) {
    for (let offset = bytes.indexOf(text); offset >= 0; offset = bytes.indexOf(text, offset + text.length)) {
      node.disk.flipBit(path, offset + 3, 2);
      count++;
    }
  }
  return count;
}

// `unhealed` is the API's field name for corrupt objects not yet repaired.
const getScrubStats = (scenario: Scenario, node: SimNode): { unhealed: number; corrupt: number } =>
  scenario.getInstance(node).service.view().storage.scrub;

const waitForDetection = (scenario: Scenario, node: SimNode): Promise<void> =>
  scenario.waitUntil(() => getScrubStats(scenario, node).corrupt > 0, 'the scrub detects the corruption');
const waitForRepair = (scenario: Scenario, node: SimNode): Promise<void> =>
  scenario.waitUntil(() => getScrubStats(scenario, node).unhealed === 0, 'the replica is repaired');

describe('corruption on one replica', () => {
  test('the scrub detects and repairs a corrupt small object that is stored inline in the log', async () => {
    await runOnThreeNodes(async (scenario, [nodeA, nodeB, nodeC]) => {
      await scenario.put(nodeA, 'file', SMALL_BODY);
      await scenario.sleep(1_000);
      expect(injectCorruption(nodeC, SMALL_BODY)).toBeGreaterThan(0);
      await scenario.waitUntil(() => getScrubStats(scenario, nodeC).corrupt === 1, 'the scrub detects the corruption');
      await waitForRepair(scenario, nodeC);
      await scenario.checkBodies(nodeC);
      nodeB.crash();
      expect(await scenario.get(nodeC, 'file')).toBe(SMALL_BODY);
      nodeB.start();
      await scenario.waitUntilQuiescent();
    });
  });

  test('a corrupt metadata record is never served and is repaired', async () => {
    await runOnThreeNodes(async (scenario, [nodeA, , nodeC]) => {
      const name = 'a name that is easy to find';
      await scenario.put(nodeA, name, SMALL_BODY);
      await scenario.sleep(1_000);
      expect(injectCorruption(nodeC, name)).toBeGreaterThan(0);
      await waitForDetection(scenario, nodeC);
      expect(await scenario.get(nodeC, name)).toBe(SMALL_BODY);
      await waitForRepair(scenario, nodeC);
      nodeA.crash();
      expect(await scenario.get(nodeC, name)).toBe(SMALL_BODY);
      nodeA.start();
      await scenario.waitUntilQuiescent();
    });
  });

  test('a restart after repair does not replay the corrupt part of the log', async () => {
    await runOnThreeNodes(async (scenario, [nodeA, , nodeC]) => {
      const name = 'a name that is easy to find';
      await scenario.put(nodeA, name, SMALL_BODY);
      await scenario.sleep(1_000);
      const nodeId = scenario.getInstance(nodeC).service.view().nodeId;
      expect(injectCorruption(nodeC, name)).toBeGreaterThan(0);
      await waitForDetection(scenario, nodeC);
      await waitForRepair(scenario, nodeC);
      await scenario.sleep(1_000);
      nodeC.kill();
      nodeC.start();
      await scenario.waitUntilQuiescent();
      expect(scenario.getInstance(nodeC).service.view().nodeId).toBe(nodeId);
      expect(await scenario.get(nodeC, name)).toBe(SMALL_BODY);
    });
  });

  test('a corrupt body file is rebuilt from another replica', async () => {
    await runOnThreeNodes(async (scenario, [nodeA, , nodeC]) => {
      const marker = 'here is the middle of a large body';
      const body = Buffer.alloc(300 * 1024, 'x');
      body.write(marker, 200 * 1024);
      const source = new TestSource(body, body.length);
      const outcome = await scenario.getInstance(nodeA).objects.putStream(buildStreamingPut('large', source));
      expect(outcome.kind).toBe('stored');
      await scenario.sleep(2_000);
      expect(injectCorruption(nodeC, marker)).toBe(1);
      await waitForDetection(scenario, nodeC);
      await waitForRepair(scenario, nodeC);
      expect(
        assertDefined(
          [...nodeC.disk.snapshot()].find(([path]) => path.includes('/bodies/')),
          'the file',
        )[1].includes(marker),
      ).toBe(true);
      await scenario.checkBodies(nodeC);
    });
  });
});
