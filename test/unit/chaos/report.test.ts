import { expect, test } from '@jest/globals';
import { summarizeRun, type ScenarioResult } from '../../e2e/chaos/report.ts';

const createResult = (...violations: readonly string[]): ScenarioResult => ({
  kind: 'ran',
  dataLocation: null,
  outcome: {
    scenario: 'kill-pod',
    description: '',
    seed: 1,
    seconds: 1,
    violations,
    timeline: [],
    summary: [],
    historyFile: '',
    operationCount: 0,
  },
});

test('a run passes when every scenario ran without a violation', () => {
  expect(summarizeRun([createResult(), createResult()]).exitCode).toBe(0);
});

test.each<[string, readonly ScenarioResult[]]>([
  ['no scenario ran', []],
  ['1 violations', [createResult(), createResult('lost')]],
  [
    'full-disk did not run: needs root',
    [createResult(), { kind: 'skipped', scenario: 'full-disk', reason: 'needs root' }],
  ],
])('a run fails with "%s"', (reason, results) => {
  expect(summarizeRun(results)).toEqual({ text: `FAILED: ${reason}`, exitCode: 1 });
});
