import type { Rules } from '../../src/common/domain/rules.ts';
import type { SeedReport } from '../simulation/harness/memory/register-run.ts';

/**
 * Runs a simulation with seeds 1 to `maxSeeds`. Returns the first report that has a violation, or null.
 *
 * @param rules - Flags that enable each protocol safety rule.
 */
export async function findFirstViolation(
  run: (seed: number, rules: Rules) => Promise<SeedReport>,
  rules: Rules,
  maxSeeds: number,
): Promise<SeedReport | null> {
  for (let seed = 1; seed <= maxSeeds; seed++) {
    const report = await run(seed, rules);
    if (report.violation !== null) return report;
  }
  return null;
}
