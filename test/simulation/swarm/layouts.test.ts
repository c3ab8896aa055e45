/** Many seeds of the simulation of layouts under all rules. What it finds without one: must-fail/layout-rules. */
import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { runLayouts } from '../harness/memory/layout-run.ts';

const SEEDS = 250;

test(
  'in a storm of joins, leaves, crashes, lost disks and partitions there is one layout an epoch, nothing is lost or ' +
    'comes back, and the ring comes to rest',
  async () => {
    const start = performance.now();
    const totals = new Map<string, number>();
    const bad: string[] = [];
    for (let seed = 1; seed <= SEEDS; seed++) {
      const { violation, counts } = await runLayouts(seed, ALL_RULES);
      if (violation !== null) bad.push(`seed ${seed}: ${violation}`);
      for (const [name, count] of Object.entries(counts)) totals.set(name, (totals.get(name) ?? 0) + count);
    }
    console.log(
      `layouts: ${SEEDS} seeds, ${Math.round((SEEDS * 1000) / (performance.now() - start))} seeds/s, ` +
        [...totals].map(([name, count]) => `${count} ${name}`).join(', '),
    );
    expect(bad).toEqual([]);
    // A storm that does nothing proves nothing.
    for (const [name, least] of [
      ['epochs', 5],
      ['crashes', 1],
      ['wipes', 0.2],
      ['losses', 0.1],
      ['outs', 0.1],
      ['joins', 2],
      ['leaves', 1],
      ['partitions', 2],
      ['operations', 20],
    ] as const)
      expect(totals.get(name)).toBeGreaterThan(least * SEEDS);
  },
  120_000,
);

test('the same seed gives the same run', async () => {
  expect(await runLayouts(7, ALL_RULES)).toEqual(await runLayouts(7, ALL_RULES));
});
