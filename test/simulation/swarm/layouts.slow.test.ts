/** Runs the randomized simulation of layout consensus, which decides membership and replica placement. */
import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { runComponent } from '../harness/component-swarm.ts';
import { runLayouts } from '../harness/memory/layout-run.ts';
import { scaled } from '../../support/long-run.ts';
import { runSeeds } from '../../support/seed-search.ts';

const SEEDS = scaled(40, 80);
const CODED_SEEDS = scaled(3, 6);

test("nodes agree on each epoch's layout, no data is lost or resurrected, and the cluster converges", async () => {
  const { failures, totals } = await runSeeds(runLayouts, SEEDS);
  expect(failures).toEqual([]);
  // Check that the runs produced enough events of each kind for the result to be meaningful.
  for (const [name, minPerSeed] of [
    ['epochs', 5],
    ['crashes', 1],
    ['wipes', 0.2],
    ['losses', 0.1],
    ['removals', 0.1],
    ['joins', 2],
    ['leaves', 1],
    ['partitions', 2],
    ['operations', 20],
  ] as const)
    expect(totals.get(name)).toBeGreaterThan(minPerSeed * SEEDS);
}, 300_000);

test('the same holds with an erasure code, and no replica changes its slot', async () => {
  const { failures, totals } = await runSeeds((seed) => runComponent('layouts', seed, 'random'), CODED_SEEDS);
  expect(failures).toEqual([]);
  for (const name of ['successive rebalances', 'bodies restaged', 'bodies recoded', 'shards decoded', 'shards swept'])
    expect(totals.get(name)).toBeGreaterThan(CODED_SEEDS / 2);
}, 300_000);

test('the same seed produces the same result', async () => {
  expect(await runLayouts(7, ALL_RULES)).toEqual(await runLayouts(7, ALL_RULES));
});
