import { describe, expect, test } from '@jest/globals';
import { HLC_STEPS_PER_MS, type Ballot } from '../../../src/common/domain/ballot.ts';
import type { NodeId } from '../../../src/common/domain/ids.ts';
import { formatLastModified, evaluatePreconditions } from '../../../src/api/v1/objects/read-conditions.ts';

const DAY_MS = 86_400_000;
const NOW = Date.UTC(2026, 0, 2, 12) + 300;
/** A version is the Paxos ballot of a write. `hlc` is its hybrid logical clock timestamp. */
const createVersion = (ms: number, step = 0): Ballot => ({
  epoch: 1,
  hlc: ms * HLC_STEPS_PER_MS + step,
  nodeId: '0'.repeat(32) as NodeId,
});
const checkIfModifiedSince = (date: string, version: Ballot, nowMs: number): string =>
  evaluatePreconditions({ 'if-modified-since': date }, version, nowMs).kind;

describe('Last-Modified', () => {
  test('is the version timestamp once no later write can fall in the same second', () => {
    expect(formatLastModified(createVersion(NOW - DAY_MS), NOW)).toBe('Thu, 01 Jan 2026 12:00:00 GMT');
  });

  test.each([
    ['just written', 0],
    ['written by a node whose clock was a day ahead', DAY_MS],
    ['written a few seconds ago', -5_000],
  ])('is not in the future and does not yield 304 after an overwrite: version %s', (_name, offsetMs) => {
    const cachedVersion = createVersion(NOW + offsetMs);
    const date = formatLastModified(cachedVersion, NOW);
    expect(Date.parse(date)).toBeLessThanOrEqual(NOW);
    for (const laterMs of [0, 2_000, DAY_MS, 2 * DAY_MS])
      expect(checkIfModifiedSince(date, createVersion(NOW + offsetMs, 1), NOW + laterMs)).toBe('proceed');
  });

  test('yields 304 for an unchanged version that is more than a minute old', () => {
    const version = createVersion(NOW);
    const later = NOW + 61_000;
    expect(checkIfModifiedSince(formatLastModified(version, later), version, later)).toBe('not-modified');
  });
});

test('a future date does not yield 304 for a version with a future timestamp', () => {
  const [date, version] = [new Date(NOW + DAY_MS).toUTCString(), createVersion(NOW + DAY_MS)];
  expect(checkIfModifiedSince(date, version, NOW)).toBe('proceed');
  expect(evaluatePreconditions({ 'if-unmodified-since': date }, version, NOW).kind).toBe('failed');
  expect(checkIfModifiedSince(date, createVersion(NOW - DAY_MS), NOW)).toBe('not-modified');
});
