/**
 * Fault schedules. `during-chaos` kills a node a quarter of the way through the load and restarts it halfway.
 * `scale-out` adds two nodes after the baseline phase. Times are relative to the end of preloading, whose duration
 * varies.
 */
import { readFile } from 'node:fs/promises';
import { PREPARED_LINE } from '../lib/log-lines.ts';
import { getScenarioSettings, type Overrides, type Profile, type ScenarioName } from '../lib/profile.ts';
import type { Faults } from './target.ts';

interface PlannedFault {
  readonly afterSeconds: number;
  readonly inject: (faults: Faults) => Promise<string>;
}

export function planFaults(scenario: ScenarioName, profile: Profile, overrides: Overrides): readonly PlannedFault[] {
  const { warmupSeconds } = profile;
  if (scenario === 'during-chaos') {
    const { seconds } = getScenarioSettings(profile, scenario, overrides);
    return [
      { afterSeconds: warmupSeconds + seconds / 4, inject: (faults) => faults.kill() },
      { afterSeconds: warmupSeconds + seconds / 2, inject: (faults) => faults.restart() },
    ];
  }
  if (scenario === 'scale-out')
    return [
      {
        afterSeconds: warmupSeconds + getScenarioSettings(profile, scenario, overrides).baselineSeconds,
        inject: (faults) => faults.scaleOut(),
      },
    ];
  return [];
}

const POLL_MS = 200;

/** Executes the plan, returning early once `isFinished` is true. Rejects if a fault cannot be injected. */
export async function injectFaults(
  plan: readonly PlannedFault[],
  faults: Faults,
  k6LogFile: string,
  isFinished: () => boolean,
  print: (line: string) => void,
): Promise<void> {
  while (!(await isPreloadComplete(k6LogFile))) {
    if (isFinished()) return;
    await sleep(POLL_MS);
  }
  const startMs = performance.now();
  for (const { afterSeconds, inject } of plan) {
    while (performance.now() - startMs < 1000 * afterSeconds) {
      if (isFinished()) return;
      await sleep(POLL_MS);
    }
    const description = await inject(faults);
    print(`${((performance.now() - startMs) / 1000).toFixed(1)} s: ${description}`);
  }
}

async function isPreloadComplete(k6LogFile: string): Promise<boolean> {
  return (await readFile(k6LogFile, 'utf8').catch(() => '')).split('\n').includes(PREPARED_LINE);
}

function sleep(milliseconds: number): Promise<void> {
  return new Promise((resolve) => {
    setTimeout(resolve, milliseconds);
  });
}
