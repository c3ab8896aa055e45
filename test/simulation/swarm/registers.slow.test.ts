import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { runRegisters } from '../harness/memory/register-run.ts';
import { runSeeds } from '../../support/seed-search.ts';
import { scaled } from '../../support/long-run.ts';

const SEEDS = scaled(20, 80);

test("each key's history is linearizable, and every key is readable after the faults stop", async () => {
  const { failures, totals } = await runSeeds(runRegisters, SEEDS);
  expect(failures).toEqual([]);
  // Guard against a vacuous run.
  for (const [name, minPerSeed] of [
    ['operations', 100],
    ['crashes', 2],
    ['wipes', 0.2],
    ['rebalances', 2],
    ['purges', 5],
    ['bodyFetches', 5],
  ] as const)
    expect(totals.get(name)).toBeGreaterThan(minPerSeed * SEEDS);
}, 300_000);

test('the same seed produces the same result', async () => {
  expect(await runRegisters(7, ALL_RULES)).toEqual(await runRegisters(7, ALL_RULES));
});
