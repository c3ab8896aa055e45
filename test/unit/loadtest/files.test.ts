/** Checks that the scenario scripts, profiles and shared library of the load test are consistent. */
import { expect, test } from '@jest/globals';
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { CORRECTNESS_THRESHOLDS } from '../../../loadtest/lib/thresholds.ts';
import { SCENARIOS, getScenarioSettings, type Profile } from '../../../loadtest/lib/profile.ts';

const LOADTEST = path.resolve(import.meta.dirname, '../../../loadtest');
const listBaseNames = (directory: string): string[] =>
  readdirSync(path.join(LOADTEST, directory))
    .map((file) => file.replace(/\.[a-z]+$/, ''))
    .sort();
const readText = (file: string): string => readFileSync(path.join(LOADTEST, file), 'utf8');
const profiles = listBaseNames('profiles').map((name): readonly [string, Profile] => [
  name,
  JSON.parse(readText(`profiles/${name}.json`)) as Profile,
]);
const describeShape = (value: unknown): unknown =>
  Array.isArray(value)
    ? 'array'
    : value !== null && typeof value === 'object'
      ? Object.fromEntries(Object.entries(value).map(([key, inner]) => [key, describeShape(inner)]))
      : typeof value;

test('scenarios and scripts correspond one to one', () => {
  expect(listBaseNames('scenarios')).toEqual([...SCENARIOS].sort());
});

test('all profiles have the same fields and cover every scenario', () => {
  const shape = describeShape(profiles[0]?.[1]);
  for (const [, profile] of profiles) expect(describeShape(profile)).toEqual(shape);
  expect(Object.keys(profiles[0]?.[1].scenarios ?? {}).sort()).toEqual([...SCENARIOS].sort());
});

test('every scenario applies the correctness thresholds and hard-codes no latency threshold', () => {
  expect(CORRECTNESS_THRESHOLDS).toEqual({
    lost_objects: ['count==0'],
    corrupt_objects: ['count==0'],
    stale_reads: ['count==0'],
  });
  for (const name of SCENARIOS) {
    const script = readText(`scenarios/${name}.ts`);
    expect([name, script.includes('buildOptions(')]).toEqual([name, true]);
    expect([name, /['`](p\(\d+\)|max|avg|med)<=?\d/.exec(script)]).toEqual([name, null]);
  }
});

test('RATE and DURATION override only the matching profile fields', () => {
  const profile = profiles[0]?.[1] as Profile;
  expect(getScenarioSettings(profile, 'steady', { rate: 3, seconds: null })).toEqual({
    ...profile.scenarios.steady,
    rate: 3,
  });
  expect(getScenarioSettings(profile, 'smoke', { rate: 3, seconds: 4 })).toEqual(profile.scenarios.smoke);
});
