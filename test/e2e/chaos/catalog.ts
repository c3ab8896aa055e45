/** All scripted (non-random) chaos scenarios, ordered by number. */
import type { Scenario } from './scenario.ts';
import { CRASH_SCENARIOS, REPEATED_KILLS } from './scenarios-failures.ts';
import { FAULT_SCENARIOS } from './scenarios-faults.ts';
import { MEMBERSHIP_SCENARIOS } from './scenarios-membership.ts';
import { API_OUTAGE, createLocalRandomScenario } from './scenarios-random.ts';
import { ROTATION_SCENARIOS } from './scenarios-rotations.ts';

export const SCENARIOS: readonly Scenario[] = [
  ...CRASH_SCENARIOS,
  REPEATED_KILLS,
  ...MEMBERSHIP_SCENARIOS,
  ...FAULT_SCENARIOS,
  ...ROTATION_SCENARIOS,
  API_OUTAGE,
].sort((a, b) => a.number - b.number);

/**
 * Lists the chaos scenarios that run against local processes instead of Kubernetes.
 *
 * @param minutes - The duration of the randomized scenario.
 */
export const listLocalScenarios = (minutes: number): readonly Scenario[] => [
  ...SCENARIOS,
  createLocalRandomScenario(minutes),
];

/** Finds a scenario by name or number. */
export function findScenario(nameOrNumber: string, minutes: number): Scenario | null {
  return (
    listLocalScenarios(minutes).find(({ name, number }) => name === nameOrNumber || String(number) === nameOrNumber) ??
    null
  );
}
