import { expect, test } from '@jest/globals';
import type { LayoutPlanInput } from '../../../../src/cluster/layout/next-layout.ts';
import { computeRingShares } from '../../../../src/cluster/ring/shares.ts';
import { assertDefined } from '../../../../src/common/domain/errors/assert.ts';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { encodeLayouts, tryDecodeLayout } from '../../../../src/rpc/protocol/message-fields.ts';
import { pick, SimRandom } from '../../../simulation/harness/sim-random.ts';
import { planNextLayout } from '../../../support/blocking-layouts.ts';
import { scaled } from '../../../support/long-run.ts';
import { buildInitialLayout, buildJoiningNode, steadyState } from '../ring/ring-fixture.ts';
import { SlotChurn } from './slot-churn.ts';

const SEEDS = scaled(15, 50);

test('over many random changes, slots are distinct and no retained replica changes its slot', () => {
  const totals: Record<string, number> = {};
  for (let seed = 1; seed <= SEEDS; seed++) {
    const churn = new SlotChurn(seed, ALL_RULES);
    for (let i = 0; i < 25; i++) churn.step();
    expect({ seed, violations: churn.violations.slice(0, 3) }).toEqual({ seed, violations: [] });
    expect(tryDecodeLayout(encodeLayouts(churn.layout))).toEqual(churn.layout);
    for (const [name, count] of Object.entries(churn.counts)) totals[name] = (totals[name] ?? 0) + count;
  }
  expect(Object.values(totals).reduce((sum, count) => sum + count)).toBeGreaterThan(20 * SEEDS);
  expect(Math.min(...Object.values(totals))).toBeGreaterThan(SEEDS / 2);
}, 120_000);

test.each([
  ['inheritSlot', /duplicate slot/],
  ['awaitNewcomer', /empty slot/],
])('the random changes find a violation without the rule %s', (rule, expected) => {
  const violations = [1, 2, 3].flatMap((seed) => {
    const churn = new SlotChurn(seed, { ...ALL_RULES, [rule]: false });
    for (let i = 0; i < 25; i++) churn.step();
    return churn.violations;
  });
  expect(violations.join()).toMatch(expected);
});

test('with 12 members, the layout stays balanced and below 100 KB although their names keep changing', () => {
  const random = new SimRandom('1');
  const nodes = Array.from({ length: 12 }, (_, i) => buildJoiningNode(`first-${i}:7000`));
  const ring = { keyBits: 48, tokensPerNode: 16, candidatesPerToken: 8, code: { dataShards: 4, parityShards: 2 } };
  let layout = buildInitialLayout(nodes, ring);
  let maxBytes = 0;
  const plan = (change: Partial<LayoutPlanInput>): void => {
    const options = { abortAfterMs: Infinity, catchUpWaitMs: 0 };
    layout = assertDefined(planNextLayout(layout, steadyState(layout, change), options), 'a next layout');
    maxBytes = Math.max(maxBytes, encodeLayouts(layout).length);
  };
  const rangeCounts = Array.from({ length: 40 }, (_, i) => {
    const joins = [buildJoiningNode(`later-${i}:7000`)];
    const live = new Set([...layout.members, ...joins].map(({ nodeId }) => nodeId));
    plan({ joins, live, leaves: new Set([pick(random, layout.members).nodeId]) });
    const ends = new Set(layout.ranges.map(({ end }) => end));
    plan({ caughtUp: new Map([...live].map((nodeId) => [nodeId, ends])) });
    return layout.ranges.length;
  });
  // Only a member's first token, the hash of its name, adds a boundary.
  const growth = (layout.ranges.length - assertDefined(rangeCounts[19], 'a count')) / 20;
  expect(growth).toBeLessThanOrEqual(1);
  expect((maxBytes / layout.ranges.length) * (layout.ranges.length + 1000 * growth)).toBeLessThan(100_000);
  const shares = [...computeRingShares(layout).values()].map(({ heldShare }) => heldShare);
  expect(Math.max(...shares)).toBeLessThan(1.25 * (6 / 12));
}, 120_000);
