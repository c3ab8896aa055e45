import { expect, test } from '@jest/globals';
import {
  addLifecycleDays,
  DAY_MS,
  findExpiration,
  matchesRule,
  type LifecycleRule,
} from '../../../../src/model/buckets/lifecycle-rules.ts';

const NOON = Date.UTC(2026, 0, 1, 12);
const OBJECT = { key: 'logs/a', size: 10, tags: [['a', 'b']], modifiedMs: NOON } as const;
const rule = (overrides: Partial<LifecycleRule> = {}): LifecycleRule => ({
  id: 'x',
  isEnabled: true,
  prefix: '',
  tags: [],
  sizeAbove: null,
  sizeBelow: null,
  form: 'filter',
  expiration: { days: 1 },
  noncurrent: null,
  abortUploadsDays: null,
  ...overrides,
});

test.each<readonly [boolean, Partial<LifecycleRule>]>([
  [true, {}],
  [false, { isEnabled: false }],
  [true, { prefix: 'logs/' }],
  [false, { prefix: 'log/' }],
  [true, { tags: [['a', 'b']] }],
  [false, { tags: [['a', 'c']] }],
  [false, { tags: [['c', 'b']] }],
  [
    false,
    {
      tags: [
        ['a', 'b'],
        ['c', 'd'],
      ],
    },
  ],
  [true, { sizeAbove: 9, sizeBelow: 11 }],
  [false, { sizeAbove: 10 }],
  [false, { sizeBelow: 10 }],
])('filter matches: %s for %j', (expected, overrides) => {
  expect(matchesRule(rule(overrides), OBJECT)).toBe(expected);
});

test('expiration rounds up to midnight UTC, except with a shortened test day', () => {
  expect(addLifecycleDays(NOON, 1, DAY_MS)).toBe(Date.UTC(2026, 0, 3));
  expect(addLifecycleDays(Date.UTC(2026, 0, 1), 1, DAY_MS)).toBe(Date.UTC(2026, 0, 2));
  expect(addLifecycleDays(NOON, 2, 1000)).toBe(NOON + 2000);
});

test('the earliest expiration wins', () => {
  const date = { atMs: Date.UTC(2026, 0, 2) };
  const rules = [rule({ id: 'days' }), rule({ id: 'date', expiration: date }), rule({ id: 'off', isEnabled: false })];
  expect(findExpiration(rules, OBJECT, DAY_MS)).toEqual({ atMs: date.atMs, rule: 'date' });
  expect(findExpiration(rules.slice(0, 1), OBJECT, DAY_MS)).toEqual({ atMs: Date.UTC(2026, 0, 3), rule: 'days' });
  expect(findExpiration([rule({ prefix: 'other/' })], OBJECT, DAY_MS)).toBeNull();
  expect(
    findExpiration([rule({ expiration: { markers: true } }), rule({ expiration: null })], OBJECT, DAY_MS),
  ).toBeNull();
});
