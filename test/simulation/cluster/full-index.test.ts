/**
 * Nodes whose index has little memory left: clients learn why, what is there can be changed, and copies still come in.
 */
import { describe, expect, test } from '@jest/globals';
import { must } from '../../../src/common/domain/assert.ts';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { NODE_TUNING } from '../../../src/node/lifecycle/node-tuning.ts';
import type { SimNode } from '../harness/sim-node.ts';
import { Scenario } from '../../support/scenario.ts';

const NAMES = ['node:1', 'node:2', 'node:3'];
const store = {
  ...NODE_TUNING.store,
  segmentBytes: 2 ** 20,
  indexBytesMax: 100_000,
  space: { ...NODE_TUNING.store.space, ballastBytes: 0 },
};
const erasure = { ...NODE_TUNING.erasure, ageMs: 5_000, settledMs: 500, turnMs: 1_000, passMs: 1_000, stepMs: 5 };
const longName = (n: number): string => `${n}`.padEnd(1000, 'x');

async function play(
  story: (scenario: Scenario, nodes: readonly [SimNode, SimNode, SimNode]) => Promise<void>,
): Promise<void> {
  const scenario = new Scenario(ALL_RULES, { store, erasure });
  expect(
    await scenario.run(async () => {
      const [a, b, c] = await scenario.found(NAMES);
      await story(scenario, [must(a, 'a'), must(b, 'b'), must(c, 'c')]);
    }),
  ).toEqual([]);
}

/** Stores new names until one is refused; returns its number. */
async function fill(scenario: Scenario, through: SimNode, from = 0): Promise<number> {
  let n = from;
  while ((await scenario.put(through, longName(n), '')) === 'stored') n++;
  return n;
}

describe('a ring whose indexes have little memory left', () => {
  test('refuses new names with the reason, and takes new ones again once deletes are forgotten', async () => {
    await play(async (scenario, [a, b, c]) => {
      const count = await fill(scenario, a);
      expect(count).toBeGreaterThan(30);
      const { objects } = scenario.program(b).service;
      const write = { name: 'new', contentType: '', meta: [], condition: { kind: 'none' }, opId: null } as const;
      expect(await objects.put({ ...write, body: Buffer.alloc(1) })).toMatchObject({
        kind: 'not-applied',
        code: 'DHT_ERR_INDEX_FULL',
        detail: expect.stringContaining('--index-memory'),
      });
      expect(scenario.program(c).service.view().storage.detail).toContain('Writes to new keys fail with 507');
      expect(await scenario.put(b, longName(0), 'replaced')).toBe('stored');
      expect(await scenario.get(c, longName(0))).toBe('replaced');
      for (let n = 1; n < 15; n++) expect(await scenario.remove(a, longName(n))).toBe('deleted');
      await scenario.sleep(20_000);
      expect(await scenario.put(c, 'new', 'content')).toBe('stored');
      expect(await fill(scenario, a, count)).toBeGreaterThan(count + 5);
    });
  });

  test('a node that was away takes what it missed, though it takes no new names of clients', async () => {
    await play(async (scenario, [a, b, c]) => {
      for (const other of [a, b]) scenario.separate(other, c);
      await fill(scenario, a);
      for (const other of [a, b]) scenario.unite(other, c);
      await scenario.sleep(60_000);
      expect(scenario.program(c).service.ring().repair.underReplicatedObjects).toBe(0);
      expect(scenario.program(c).store.totals().objects).toBe(scenario.program(a).store.totals().objects);
      await scenario.rest();
    });
  });
});
