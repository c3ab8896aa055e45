/** All fixed scenarios, ordered by number. */
import type { Scenario } from './scenario.ts';
import { FAILURES, REPEATED_KILLS } from './scenarios-failures.ts';
import { FAULTS } from './scenarios-faults.ts';
import { MEMBERS } from './scenarios-members.ts';
import { API_OUTAGE, randomScenario } from './scenarios-random.ts';
import { UPGRADES } from './scenarios-upgrades.ts';

export const SCENARIOS: readonly Scenario[] = [
  ...FAILURES,
  REPEATED_KILLS,
  ...MEMBERS,
  ...FAULTS,
  ...UPGRADES,
  API_OUTAGE,
].sort((a, b) => a.number - b.number);

/**
 * Lists the scenarios of the local driver.
 *
 * @param minutes - The duration of `random`.
 */
export const listLocalScenarios = (minutes: number): readonly Scenario[] => [...SCENARIOS, randomScenario(minutes)];

/** Finds a scenario by name or number. */
export function findScenario(text: string, minutes: number): Scenario | null {
  return listLocalScenarios(minutes).find(({ name, number }) => name === text || String(number) === text) ?? null;
}
