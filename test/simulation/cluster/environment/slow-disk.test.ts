/** Slow and stalled disks are reported cluster-wide and do not block requests. */
import { describe, expect, test } from '@jest/globals';
import type { SimNode } from '../../harness/sim-node.ts';
import type { Scenario } from '../../../support/scenario.ts';
import { runOnThreeNodes } from '../run-scenario.ts';

const getWarnings = (scenario: Scenario, node: SimNode): string =>
  scenario.getInstance(node).service.ring().warnings.join(' ');

describe('disk latency', () => {
  test('a slow disk (over 1 s) raises a cluster-wide warning, which clears on recovery', async () => {
    await runOnThreeNodes(async (scenario, [a, , c]) => {
      c.setDiskLatency(2_000);
      await scenario.sleep(10_000);
      expect(getWarnings(scenario, a)).toContain('Slow disks: node:3');
      expect(scenario.getInstance(c).service.view().storage.isSlow).toBe(true);
      expect(await scenario.put(a, 'file', 'content')).toBe('stored');
      expect(await scenario.get(a, 'file')).toBe('content');
      c.setDiskLatency(null);
      await scenario.sleep(30_000);
      expect(getWarnings(scenario, a)).toBe('');
    });
  });

  test('a node with a stalled disk exits and can rejoin later, while the cluster stays available', async () => {
    await runOnThreeNodes(async (scenario, [a, b, c]) => {
      c.expectExits(true);
      c.setDiskLatency(600_000);
      expect(await scenario.put(a, 'file', 'earlier')).toBe('stored');
      await scenario.waitUntil(() => !c.isUp(), 'the process exits');
      expect(await scenario.put(a, 'file', 'content')).toBe('stored');
      c.setDiskLatency(null);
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
