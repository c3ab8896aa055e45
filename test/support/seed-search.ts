import { ALL_RULES, type Rules } from '../../src/common/domain/rules.ts';

/** Runs seeds 1 to `seeds` with all rules enabled. Returns the violations and the sum of each event count. */
export async function runSeeds(
  run: (seed: number, rules: Rules) => Promise<{ violation: string | null; counts: object }>,
  seeds: number,
): Promise<{ failures: string[]; totals: Map<string, number> }> {
  const totals = new Map<string, number>();
  const failures: string[] = [];
  for (let seed = 1; seed <= seeds; seed++) {
    const { violation, counts } = await run(seed, ALL_RULES);
    if (violation !== null) failures.push(`seed ${seed}: ${violation}`);
    for (const [name, count] of Object.entries(counts)) totals.set(name, (totals.get(name) ?? 0) + Number(count));
  }
  return { failures, totals };
}
