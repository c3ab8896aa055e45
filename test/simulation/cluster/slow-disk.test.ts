/** Slow and stalled disks are reported cluster-wide and do not block requests. */
import { describe, expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import type { SimNode } from '../harness/sim-node.ts';
import { Scenario } from '../../support/scenario.ts';

const NODE_NAMES = ['node:1', 'node:2', 'node:3'];

async function runScenario(
  steps: (scenario: Scenario, nodes: readonly [SimNode, SimNode, SimNode]) => Promise<void>,
): Promise<void> {
  const scenario = new Scenario(ALL_RULES);
  expect(
    await scenario.run(async () => {
      await steps(scenario, (await scenario.bootstrap(NODE_NAMES)) as unknown as readonly [SimNode, SimNode, SimNode]);
    }),
  ).toEqual([]);
}

const getWarnings = (scenario: Scenario, node: SimNode): string =>
  scenario.program(node).service.ring().warnings.join(' ');

describe('a disk', () => {
  test('with over 1 s of latency raises a cluster-wide warning, which clears on recovery', async () => {
    await runScenario(async (scenario, [a, , c]) => {
      c.slowDisk(2_000);
      await scenario.sleep(10_000);
      expect(getWarnings(scenario, a)).toContain('Slow disks: node:3');
      expect(scenario.program(c).service.view().storage.isSlow).toBe(true);
      expect(await scenario.put(a, 'file', 'content')).toBe('stored');
      expect(await scenario.get(a, 'file')).toBe('content');
      c.slowDisk(null);
      await scenario.sleep(30_000);
      expect(getWarnings(scenario, a)).toBe('');
    });
  });

  test('that stalls makes its node exit; the cluster stays available and the node can rejoin', async () => {
    await runScenario(async (scenario, [a, b, c]) => {
      c.expectExits(true);
      c.slowDisk(600_000);
      await scenario.until(
        () => !c.isUp(),
        () => 'the process exits',
      );
      expect(await scenario.put(a, 'file', 'content')).toBe('stored');
      c.slowDisk(null);
      c.crash();
      c.start();
      await scenario.waitUntilQuiescent();
      c.expectExits(false);
      b.crash();
      expect(await scenario.get(c, 'file')).toBe('content');
      b.start();
      await scenario.waitUntilQuiescent();
    });
  });
});
