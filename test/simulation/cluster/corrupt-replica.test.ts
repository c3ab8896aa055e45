/**
 * Corruption on one replica is detected by reads or the scrub and repaired. Corrupt data is never served or treated as
 * a missing value.
 */
import { describe, expect, test } from '@jest/globals';
import { must } from '../../../src/common/domain/assert.ts';
import type { SimNode } from '../harness/sim-node.ts';
import type { Scenario } from '../../support/scenario.ts';
import { runOnThreeNodes } from './run-scenario.ts';
import { buildStreamingPut } from '../../support/builders.ts';
import { TestSource } from '../../support/large-bodies.ts';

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
  scenario.program(node).service.view().storage.scrub;

const waitForDetection = (scenario: Scenario, node: SimNode): Promise<void> =>
  scenario.until(() => getScrubStats(scenario, node).corrupt > 0, 'the scrub detects the corruption');
const waitForRepair = (scenario: Scenario, node: SimNode): Promise<void> =>
  scenario.until(() => getScrubStats(scenario, node).unhealed === 0, 'the replica is repaired');

describe('corruption on one replica', () => {
  test('an inline body is detected by the scrub and repaired by write-back', async () => {
    await runOnThreeNodes(async (scenario, [a, b, c]) => {
      await scenario.put(a, 'file', SMALL_BODY);
      await scenario.sleep(1_000);
      expect(injectCorruption(c, SMALL_BODY)).toBeGreaterThan(0);
      await scenario.until(() => getScrubStats(scenario, c).corrupt === 1, 'the scrub detects the corruption');
      await waitForRepair(scenario, c);
      await scenario.checkBodies(c);
      b.crash();
      expect(await scenario.get(c, 'file')).toBe(SMALL_BODY);
      b.start();
      await scenario.waitUntilQuiescent();
    });
  });

  test('a corrupt record is not served and is repaired', async () => {
    await runOnThreeNodes(async (scenario, [a, , c]) => {
      const name = 'a name that is easy to find';
      await scenario.put(a, name, SMALL_BODY);
      await scenario.sleep(1_000);
      expect(injectCorruption(c, name)).toBeGreaterThan(0);
      await waitForDetection(scenario, c);
      expect(await scenario.get(c, name)).toBe(SMALL_BODY);
      await waitForRepair(scenario, c);
      a.crash();
      expect(await scenario.get(c, name)).toBe(SMALL_BODY);
      a.start();
      await scenario.waitUntilQuiescent();
    });
  });

  test('a restart after repair does not replay the corrupt part of the log', async () => {
    await runOnThreeNodes(async (scenario, [a, , c]) => {
      const name = 'a name that is easy to find';
      await scenario.put(a, name, SMALL_BODY);
      await scenario.sleep(1_000);
      const nodeId = scenario.program(c).service.view().nodeId;
      expect(injectCorruption(c, name)).toBeGreaterThan(0);
      await waitForDetection(scenario, c);
      await waitForRepair(scenario, c);
      await scenario.sleep(1_000);
      c.kill();
      c.start();
      await scenario.waitUntilQuiescent();
      expect(scenario.program(c).service.view().nodeId).toBe(nodeId);
      expect(await scenario.get(c, name)).toBe(SMALL_BODY);
    });
  });

  test('a corrupt body file is quarantined and fetched from another replica', async () => {
    await runOnThreeNodes(async (scenario, [a, , c]) => {
      const marker = 'here is the middle of a large body';
      const body = Buffer.alloc(300 * 1024, 'x');
      body.write(marker, 200 * 1024);
      const source = new TestSource(body, body.length);
      const outcome = await scenario.program(a).service.objects.putStream(buildStreamingPut('large', source));
      expect(outcome.kind).toBe('stored');
      await scenario.sleep(2_000);
      expect(injectCorruption(c, marker)).toBe(1);
      await waitForDetection(scenario, c);
      await waitForRepair(scenario, c);
      const paths = [...c.disk.snapshot().keys()];
      expect(paths.filter((path) => path.includes('/quarantine/')).length).toBe(1);
      expect(
        must(
          [...c.disk.snapshot()].find(([path]) => path.includes('/bodies/')),
          'the file',
        )[1].includes(marker),
      ).toBe(true);
      await scenario.checkBodies(c);
    });
  });
});
