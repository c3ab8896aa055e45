import { ALL_RULES, type Rules } from '../../src/common/domain/rules.ts';
import type { SeedReport } from '../simulation/harness/memory/register-run.ts';

/**
 * Runs a simulation with up to `maxSeeds` consecutive seeds. Returns the first report that has a violation, or null.
 *
 * @param rules - Flags that enable each protocol safety rule.
 * @param firstSeed - A seed that is known to fail saves the search, until a code change shifts it.
 */
export async function findFirstViolation(
  run: (seed: number, rules: Rules) => Promise<SeedReport>,
  rules: Rules,
  maxSeeds: number,
  firstSeed = 1,
): Promise<SeedReport | null> {
  for (let seed = firstSeed; seed < firstSeed + maxSeeds; seed++) {
    const report = await run(seed, rules);
    if (report.violation !== null) return report;
  }
  return null;
}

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
