/** Replays and records the stored cases of the component simulations. See README.md. */
import path from 'node:path';
import { expect, test } from '@jest/globals';
import type { Mutant } from '../../../scripts/mutation/mutant.ts';
import type { ComponentCase, ComponentReport, SeedOrCase } from '../harness/component-simulation.ts';
import { CASE_TIMEOUT_MS, expectStoredViolation, formatUpdateAdvice, loadCase, readCase } from './stored-case.ts';

type Run = (source: SeedOrCase) => Promise<ComponentReport>;

const SEEDS_MAX = 5_000;
const MUTANT_CASE_ADVICE =
  'Copy any case to its name, and record it: UPDATE_CASES=1 npm run test:release -- mutation -- --only MUTANT';

/**
 * Asserts that the case `SIMULATION/RULE` produces the expected violation.
 *
 * @param toSeed - Maps the numbers from 1 to the seeds that a recording tries.
 * @returns The case with the salt that produced the violation.
 */
export async function expectComponentViolation(
  name: string,
  expected: RegExp,
  run: Run,
  toSeed = (attempt: number) => attempt,
): Promise<ComponentCase> {
  return await expectStoredViolation<ComponentCase>({
    name,
    expected,
    findViolation: async (runCase) => (await run(runCase)).violation,
    drawCase: (attempt) => ({ seed: toSeed(attempt), salt: 0 }),
    seedsMax: SEEDS_MAX,
    // The choices are known only after a run.
    confirm: async (runCase) => (await run(runCase)).runCase,
  });
}

/** Asserts that a stored case violates no invariant, and that its run counts each of the events. */
export async function expectSituation(name: string, events: readonly string[], run: Run): Promise<void> {
  const listMissing = ({ counts }: ComponentReport): string[] => events.filter((event) => (counts[event] ?? 0) === 0);
  const runCase = await loadCase(name, async () => {
    const found = await findCase(run, (candidate) => listMissing(candidate).length === 0);
    if (found === null) throw new Error(`None of ${SEEDS_MAX} seeds produced the case`);
    return found;
  });
  const report = await run(runCase);
  expect(report.violation).toBeNull();
  const missing = listMissing(report);
  if (missing.length > 0) throw new Error(`The case ${name} lacks: ${missing.join(', ')}. ${formatUpdateAdvice()}`);
}

/**
 * Defines a test for each mutant that names the test file. It replays a case that fails with the mutant, and must pass
 * without it. The case can be recorded only while its mutant is applied.
 */
export function testMutantCases(simulation: string, mutants: readonly Mutant[], testFile: string, run: Run): void {
  const applied = JSON.parse(process.env['DHT_MUTANT'] ?? 'null') as Mutant | null;
  const own = mutants.filter(({ tests }) => tests.some((file) => path.basename(file) === path.basename(testFile)));
  test.each(own.map(({ name }) => name))(
    'the invariants hold in the case that detects: %s',
    async (mutantName) => {
      const name = `${simulation}/${mutantName.toLowerCase().replaceAll(' ', '-')}`;
      const isApplied = applied?.name.endsWith(`: ${mutantName}`) === true;
      const read = (): ComponentCase => readCase(name, MUTANT_CASE_ADVICE) as ComponentCase;
      // A search without a result must not fail the test, because that would count as killing the mutant.
      const search = async () => (await findCase(run, ({ violation }) => violation !== null)) ?? read();
      const runCase = isApplied ? await loadCase(name, search) : read();
      expect((await run(runCase)).violation).toBeNull();
    },
    CASE_TIMEOUT_MS,
  );
}

async function findCase(run: Run, isWanted: (report: ComponentReport) => boolean): Promise<ComponentCase | null> {
  for (let seed = 1; seed <= SEEDS_MAX; seed++) {
    const report = await run(seed);
    if (isWanted(report)) return report.runCase;
  }
  return null;
}
