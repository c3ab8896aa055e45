/** Tests cluster behavior on nearly full volumes, and automatic recovery once space is freed. */
import { describe, expect, test } from '@jest/globals';
import type { SimNode } from '../../harness/sim-node.ts';
import { CodedScenario, generateText } from '../../../support/coded-scenario.ts';
import type { Scenario } from '../../../support/scenario.ts';
import { runOnNodes, runOnThreeNodes } from '../run-scenario.ts';
import { buildStreamingPut } from '../../../support/builders.ts';
import type { PutOutcome } from '../../../support/conditional-writes.ts';

/** Time for a node to measure its disk usage and report it to its peers. */
const PROPAGATION_MS = 6_000;

function putLarge(scenario: Scenario, coordinator: SimNode, name: string, onRead: () => void): Promise<PutOutcome> {
  let remaining = 4;
  const source = {
    next: () => {
      onRead();
      return Promise.resolve(remaining-- > 0 ? Buffer.alloc(128 * 1024, remaining) : null);
    },
  };
  return scenario.getInstance(coordinator).objects.putStream(buildStreamingPut(name, source));
}

describe('a cluster with nearly full volumes', () => {
  test('accepts writes and replicates to all nodes when one of three volumes is nearly full', async () => {
    await runOnThreeNodes(async (scenario, [a, b, c]) => {
      // Write enough data that index checkpoints are a negligible part of the disk usage.
      for (let i = 0; i < 100; i++) await scenario.put(a, `old ${i}`, 'x'.repeat(120_000));
      c.fillVolume(0.93);
      await scenario.sleep(PROPAGATION_MS);
      expect(await scenario.put(a, 'file', 'content')).toBe('stored');
      expect(await scenario.put(c, 'file 2', 'content')).toBe('stored');
      await scenario.sleep(1000);
      for (const node of [a, b, c]) await scenario.checkBodies(node);
      expect(scenario.getInstance(c).service.view().storage.level).toBe('full');
      expect(scenario.getInstance(a).service.ring().warnings.join()).toContain('Nearly full: node:3');
    });
  });

  test.each([0.86, 0.93])('repairs a previously partitioned node at volume usage %d', async (usage) => {
    await runOnThreeNodes(async (scenario, [a, b, c]) => {
      for (let i = 0; i < 100; i++) await scenario.put(a, `old ${i}`, 'x'.repeat(120_000));
      c.fillVolume(usage);
      await scenario.sleep(PROPAGATION_MS);
      for (const other of [a, b]) scenario.partition(other, c);
      for (let i = 0; i < 5; i++) expect(await scenario.put(a, `missed ${i}`, 'content')).toBe('stored');
      await scenario.sleep(20_000);
      for (const other of [a, b]) scenario.heal(other, c);
      await scenario.sleep(60_000);
      expect(scenario.getInstance(c).service.view().storage.level).not.toBe('ample');
      expect(scenario.getInstance(c).service.ring().repair.underReplicatedObjects).toBe(0);
      await scenario.waitUntilQuiescent();
    });
  });

  test('serves a read whose write-back needs a full replica that is behind', async () => {
    const scenario = new CodedScenario('2+1', { isReplicated: true });
    const bodies = { small: 'content', large: generateText('large') };
    await runOnThreeNodes(async (_, [a, b, c]) => {
      c.disk.foreignBytes = 2 ** 34;
      c.fillVolume(0.97);
      await scenario.sleep(PROPAGATION_MS);
      expect(scenario.getInstance(c).service.view().storage.level).toBe('full');
      const hold = scenario.hold((_request, from, to) => from === c.name || to === c.name);
      for (const [name, body] of Object.entries(bodies)) expect(await scenario.put(a, name, body)).toBe('stored');
      b.crash();
      hold.drop();
      for (const [name, body] of Object.entries(bodies)) {
        expect(scenario.getSummary(c, name)).toBeNull();
        expect(await scenario.get(a, name)).toBe(body);
      }
    }, scenario);
  });

  test('with two nearly full volumes, rejects uploads immediately but serves reads and deletes', async () => {
    await runOnThreeNodes(async (scenario, [a, b, c]) => {
      await scenario.put(a, 'file', 'x'.repeat(50_000));
      for (const node of [b, c]) node.fillVolume(0.93);
      await scenario.sleep(PROPAGATION_MS);
      const startMs = scenario.sim.clock.nowMs();
      let reads = 0;
      expect(
        await putLarge(scenario, a, 'large', () => {
          reads++;
        }),
      ).toMatchObject({ kind: 'not-applied', code: 'DHT_ERR_DISK_FULL' });
      expect(reads).toBe(0);
      for (const node of [a, b, c]) expect(await scenario.put(node, 'file 2', 'content')).toBe('not-applied');
      expect(scenario.sim.clock.nowMs() - startMs).toBeLessThan(100);
      expect((await scenario.get(b, 'file'))?.length).toBe(50_000);
      expect(
        (await scenario.getInstance(c).objects.delete({ name: 'file', condition: { kind: 'none' }, opId: null })).kind,
      ).toBe('deleted');
      for (const node of [b, c]) node.fillVolume(null);
      await scenario.sleep(PROPAGATION_MS + 10_000);
      expect(await scenario.put(a, 'file 2', 'content')).toBe('stored');
      expect(await scenario.get(b, 'file 2')).toBe('content');
    });
  });

  test.each([1, 3])('accepts writes again after a fifth of the small objects is deleted (%d nodes)', async (count) => {
    await runOnNodes(count, async (scenario, nodes) => {
      const node = scenario.getNode('node:1');
      for (const { disk } of nodes) disk.setCapacity(8 * 2 ** 20);
      await scenario.restartAll(nodes);
      const put = (name: string): Promise<string> => scenario.put(node, name, 'x'.repeat(40_000));
      let objects = 0;
      for (; (await put(`file ${objects}`)) === 'stored'; objects++) await scenario.sleep(objects > 170 ? 500 : 0);
      for (let i = 0; i < objects; i += 5) expect(await scenario.remove(node, `file ${i}`)).toBe('deleted');
      await scenario.sleep(20_000);
      for (let i = 0; i < objects / 10; i++) expect(await put(`new ${i}`)).toBe('stored');
      for (const each of nodes) await scenario.checkBodies(each);
    });
  });

  test('fails writes promptly even before two full volumes are reported to the coordinator', async () => {
    await runOnThreeNodes(async (scenario, [a, b, c]) => {
      await scenario.put(a, 'file', 'x'.repeat(50_000));
      for (const node of [b, c]) node.fillVolume(1);
      const startMs = scenario.sim.clock.nowMs();
      const outcomes = await Promise.all([
        scenario.put(a, 'file 2', 'y'.repeat(60_000)),
        scenario.put(b, 'file 3', 'z'.repeat(60_000)),
      ]);
      expect(outcomes.every((outcome) => outcome !== 'stored')).toBe(true);
      expect(scenario.sim.clock.nowMs() - startMs).toBeLessThan(35_000);
      for (const node of [b, c]) node.fillVolume(null);
      await scenario.sleep(PROPAGATION_MS + 10_000);
      await scenario.waitUntilQuiescent();
      expect(await scenario.put(a, 'file 2', 'content')).toBe('stored');
      for (const node of [a, b, c]) expect(await scenario.get(node, 'file 2')).toBe('content');
      for (const node of [a, b, c]) await scenario.checkBodies(node);
    });
  });
});
