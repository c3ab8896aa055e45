import type { Rules } from '../../src/common/domain/rules.ts';
import type { SeedReport } from '../simulation/harness/memory/register-run.ts';

/** Returns the report of the first seed from 1 to `maxSeeds` that produces a violation, or null if none does. */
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
