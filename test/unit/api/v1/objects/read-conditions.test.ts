import { expect, test } from '@jest/globals';
import { evaluatePreconditions } from '../../../../../src/api/v1/objects/read-conditions.ts';
import type { ObjectVersion } from '../../../../../src/model/records/object-version.ts';

const DAY_MS = 86_400_000;
const NOW = Date.UTC(2026, 0, 2, 12) + 300;

function evaluate(header: string, dateMs: number, modifiedMs: number): string {
  const object = { version: { modifiedMs } as ObjectVersion, revision: '' };
  return evaluatePreconditions({ [header]: new Date(dateMs).toUTCString() }, object, NOW).kind;
}

test('dates are compared at the resolution of Last-Modified', () => {
  expect(evaluate('if-modified-since', NOW, NOW)).toBe('not-modified');
  expect(evaluate('if-modified-since', NOW - 1000, NOW)).toBe('proceed');
  expect(evaluate('if-unmodified-since', NOW, NOW)).toBe('proceed');
  expect(evaluate('if-unmodified-since', NOW - 1000, NOW)).toBe('failed');
});

test('a future date does not yield 304 for a version with a future timestamp', () => {
  expect(evaluate('if-modified-since', NOW + DAY_MS, NOW + DAY_MS)).toBe('proceed');
  expect(evaluate('if-unmodified-since', NOW + DAY_MS, NOW + DAY_MS)).toBe('failed');
  expect(evaluate('if-modified-since', NOW + DAY_MS, NOW - DAY_MS)).toBe('not-modified');
});
