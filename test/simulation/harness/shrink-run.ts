/** Minimizes a failing full-node simulation by removing faults and operations and running it again. */
import type { RunCase } from './run-case.ts';
import { Shrinker, type ShrinkOptions } from './shrink.ts';
import { createCaseRun } from './swarm-run.ts';
import type { FullNodeRun } from './full-node-run.ts';

/**
 * Returns the minimized test case, or null if the original case does not fail.
 *
 * @param onRun - Called before each run starts.
 */
export async function shrinkRun(
  originalCase: RunCase,
  options: ShrinkOptions,
  onRun: (run: FullNodeRun) => void,
  onProgress: (text: string) => void,
): Promise<RunCase | null> {
  const findViolation = async (runCase: RunCase): Promise<string | null> => {
    const run = createCaseRun(runCase, 0);
    onRun(run);
    return (await run.run()).violations[0] ?? null;
  };
  return await new Shrinker({ findViolation, onProgress }, options).shrink(originalCase);
}
