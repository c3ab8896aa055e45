/** When the index nears its memory limit, new keys are rejected, while overwrites, deletes and repair still succeed. */
import { describe, expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { NODE_TUNING } from '../../../../src/node/lifecycle/node-tuning.ts';
import type { SimNode } from '../../harness/sim-node.ts';
import { Scenario } from '../../../support/scenario.ts';
import { runOnThreeNodes, type ThreeNodeSteps } from '../run-scenario.ts';

const storeTuning = {
  ...NODE_TUNING.store,
  segmentBytes: 2 ** 20,
  indexBytesMax: 100_000,
  space: { ...NODE_TUNING.store.space, ballastBytes: 0 },
};
const tombstoneGcTuning = {
  ...NODE_TUNING.tombstoneGc,
  ageMs: 5_000,
  minSinceAcceptMs: 500,
  staggerMs: 1_000,
  passDurationMs: 1_000,
  stepMs: 5,
};
const makeLongKey = (n: number): string => `${n}`.padEnd(1000, 'x');

function runScenario(steps: ThreeNodeSteps): Promise<void> {
  return runOnThreeNodes(steps, new Scenario(ALL_RULES, { store: storeTuning, tombstoneGc: tombstoneGcTuning }));
}

/** Writes numbered keys until a write is rejected. Returns the number of the rejected key. */
async function fillIndex(scenario: Scenario, coordinator: SimNode, from = 0): Promise<number> {
  let n = from;
  while ((await scenario.put(coordinator, makeLongKey(n), '')) === 'stored') n++;
  return n;
}

describe('a cluster near its index memory limit', () => {
  test('rejects new keys with DHT_ERR_INDEX_FULL until tombstone GC frees memory', async () => {
    await runScenario(async (scenario, [a, b, c]) => {
      const count = await fillIndex(scenario, a);
      expect(count).toBeGreaterThan(30);
      const { objects } = scenario.getInstance(b);
      const write = { name: 'new', contentType: '', meta: [], condition: { kind: 'none' }, opId: null } as const;
      expect(await objects.put({ ...write, body: Buffer.alloc(1) })).toMatchObject({
        kind: 'not-applied',
        code: 'DHT_ERR_INDEX_FULL',
        detail: expect.stringContaining('--index-memory'),
      });
      expect(scenario.getInstance(c).service.view().storage.detail).toContain('Writes to new keys fail with 507');
      expect(await scenario.put(b, makeLongKey(0), 'replaced')).toBe('stored');
      expect(await scenario.get(c, makeLongKey(0))).toBe('replaced');
      for (let n = 1; n < 15; n++) expect(await scenario.remove(a, makeLongKey(n))).toBe('deleted');
      await scenario.sleep(20_000);
      expect(await scenario.put(c, 'new', 'content')).toBe('stored');
      expect(await fillIndex(scenario, a, count)).toBeGreaterThan(count + 5);
    });
  });

  test('repairs a previously partitioned node even though client writes to new keys are rejected', async () => {
    await runScenario(async (scenario, [a, b, c]) => {
      for (const other of [a, b]) scenario.partition(other, c);
      await fillIndex(scenario, a);
      for (const other of [a, b]) scenario.heal(other, c);
      await scenario.sleep(60_000);
      expect(scenario.getInstance(c).service.ring().repair.underReplicatedObjects).toBe(0);
      expect(scenario.getInstance(c).store.totals().objects).toBe(scenario.getInstance(a).store.totals().objects);
      await scenario.waitUntilQuiescent();
    });
  });
});
