import { expect, test } from '@jest/globals';
import { conclude, type ScenarioResult } from '../../e2e/chaos/report.ts';

const ran = (...wrong: readonly string[]): ScenarioResult => ({
  kind: 'ran',
  keptAt: null,
  verdict: {
    scenario: 'kill-pod',
    about: '',
    seed: 1,
    seconds: 1,
    wrong,
    timeline: [],
    summary: [],
    historyFile: '',
    operationCount: 0,
  },
});

test('a run passes when every scenario ran without a violation', () => {
  expect(conclude([ran(), ran()]).exitCode).toBe(0);
});

test.each<[string, readonly ScenarioResult[]]>([
  ['no scenario ran', []],
  ['1 violations', [ran(), ran('lost')]],
  ['full-disk did not run: needs root', [ran(), { kind: 'skipped', scenario: 'full-disk', why: 'needs root' }]],
])('a run fails with "%s"', (reason, results) => {
  expect(conclude(results)).toEqual({ text: `FAILED: ${reason}`, exitCode: 1 });
});
