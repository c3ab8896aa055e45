/** Checks that every scenario in the chaos catalog is implemented by a driver and documented in the README. */
import { existsSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { listLocalScenarios } from '../../e2e/chaos/catalog.ts';
import { listClusterScenarios } from '../../e2e/chaos/cluster-scenarios.ts';

const MINUTES = 10;
const SCENARIO_NUMBERS = Array.from({ length: 30 }, (_, i) => i + 1);
/** Scenarios that run only in simulation, because they need a disk that crashes the process at a chosen operation. */
const SIMULATED = new Map([[23, 'test/integration/crash/every-crash-point.test.ts']]);
const ROOT = path.resolve(import.meta.dirname, '../../..');

interface Row {
  readonly local: readonly string[];
  readonly cluster: readonly string[];
  readonly seconds: string;
}

const parseNames = (cell: string | undefined): readonly string[] =>
  [...(cell ?? '').matchAll(/`([^`]+)`/g)].map(([, name]) => name ?? '');

const rows: ReadonlyMap<number, Row> = new Map(
  readFileSync(path.join(ROOT, 'test/e2e/chaos/README.md'), 'utf8')
    .split('\n')
    .flatMap((line) => {
      const [number, local, cluster, seconds] = line
        .split('|')
        .slice(1)
        .map((cell) => cell.trim());
      return /^\d+$/.test(number ?? '')
        ? [
            [
              Number(number),
              { local: parseNames(local), cluster: parseNames(cluster), seconds: seconds ?? '' },
            ] as const,
          ]
        : [];
    }),
);

const findScenarioNames = (
  scenarios: readonly { readonly number: number; readonly name: string }[],
  number: number,
): readonly string[] => scenarios.filter((scenario) => scenario.number === number).map(({ name }) => name);

describe.each(SCENARIO_NUMBERS)('scenario %i', (number) => {
  const local = findScenarioNames(listLocalScenarios(MINUTES), number);
  const cluster = findScenarioNames(listClusterScenarios(MINUTES), number);

  test('is implemented by a driver or a dedicated test', () => {
    const simulated = SIMULATED.get(number);
    if (simulated === undefined) expect([...local, ...cluster]).not.toEqual([]);
    else expect(existsSync(path.join(ROOT, simulated))).toBe(true);
  });

  test('is listed in the README with its name in each driver and its duration', () => {
    expect(rows.get(number)).toMatchObject({ local, cluster });
    if (!SIMULATED.has(number)) expect(rows.get(number)?.seconds).toMatch(/^(\d+(, \d+)*|`--minutes`)$/);
  });
});

test('scenario names are unique within each driver', () => {
  for (const scenarios of [listLocalScenarios(MINUTES), listClusterScenarios(MINUTES)]) {
    const names = scenarios.map(({ name }) => name);
    expect(new Set(names).size).toBe(names.length);
  }
});
