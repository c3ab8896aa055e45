import { describe, expect, test } from '@jest/globals';
import { HLC_STEPS_PER_MS, type Ballot } from '../../../src/common/domain/ballot.ts';
import type { NodeId } from '../../../src/common/domain/ids.ts';
import { lastModified, readVerdict } from '../../../src/api/v1/objects/read-conditions.ts';

const DAY_MS = 86_400_000;
const NOW = Date.UTC(2026, 0, 2, 12) + 300;
const versionAt = (ms: number, step = 0): Ballot => ({
  epoch: 1,
  hlc: ms * HLC_STEPS_PER_MS + step,
  nodeId: '0'.repeat(32) as NodeId,
});
const ofSince = (date: string, version: Ballot, nowMs: number): string =>
  readVerdict({ 'if-modified-since': date }, version, nowMs).kind;

describe('Last-Modified', () => {
  test('is the time of the version, once that is over for good', () => {
    expect(lastModified(versionAt(NOW - DAY_MS), NOW)).toBe('Thu, 01 Jan 2026 12:00:00 GMT');
  });

  test.each([
    ['just written', 0],
    ['written by a clock that was a day ahead', DAY_MS],
    ['written some seconds ago', -5_000],
  ])('of a version %s is not later than now, and never makes a version after it "not modified"', (_when, ahead) => {
    const seen = versionAt(NOW + ahead);
    const date = lastModified(seen, NOW);
    expect(Date.parse(date)).toBeLessThanOrEqual(NOW);
    for (const laterMs of [0, 2_000, DAY_MS, 2 * DAY_MS])
      expect(ofSince(date, versionAt(NOW + ahead, 1), NOW + laterMs)).toBe('go-on');
  });

  test('makes a version that stays "not modified", once it is over for good', () => {
    const version = versionAt(NOW);
    const later = NOW + 61_000;
    expect(ofSince(lastModified(version, later), version, later)).toBe('not-modified');
  });
});

test('a date that is still to come says nothing of a version that is, too', () => {
  const [date, version] = [new Date(NOW + DAY_MS).toUTCString(), versionAt(NOW + DAY_MS)];
  expect(ofSince(date, version, NOW)).toBe('go-on');
  expect(readVerdict({ 'if-unmodified-since': date }, version, NOW).kind).toBe('failed');
  expect(ofSince(date, versionAt(NOW - DAY_MS), NOW)).toBe('not-modified');
});
