/** Minimizes a failing full-node simulation by removing faults and operations and running it again. */
import type { OperationId, RunCase } from './run-case.ts';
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
  let operations: readonly OperationId[] = [];
  const shrinker = new Shrinker(
    {
      findViolation: async (runCase) => {
        const run = createCaseRun(runCase, 0);
        onRun(run);
        const { violations } = await run.run();
        if (violations.length > 0) operations = run.operations();
        return violations[0] ?? null;
      },
      listOperations: () => operations,
      onProgress,
    },
    options,
  );
  return await shrinker.shrink(originalCase);
}
