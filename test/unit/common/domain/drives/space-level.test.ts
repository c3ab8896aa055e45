import { describe, expect, test } from '@jest/globals';
import {
  maxSpaceLevel,
  isAtLeast,
  computeByteLevel,
  computeInodeLevel,
  computeReserveBytes,
  SPACE_LEVELS,
  acceptsRepairs,
  type SpaceLevel,
} from '../../../../../src/common/domain/drives/space-level.ts';

const GIB = 2 ** 30;
const getLevel = (usedFraction: number, previous: SpaceLevel, totalBytes = 10 * GIB): SpaceLevel =>
  computeByteLevel(
    { totalBytes, freeBytes: (1 - usedFraction) * totalBytes, reserveBytes: computeReserveBytes(totalBytes) },
    previous,
  );

describe('disk space level', () => {
  test('of a small volume rises at 85%, 92% and 97% usage', () => {
    expect([0.849, 0.851, 0.919, 0.921, 0.969, 0.971, 1].map((used) => getLevel(used, 'ample'))).toEqual([
      'ample',
      'low',
      'low',
      'full',
      'full',
      'read-only',
      'read-only',
    ]);
  });

  test("falls only when free space is at least 8/7 of the level's threshold (hysteresis)", () => {
    expect(getLevel(0.965, 'read-only')).toBe('full');
    expect(getLevel(0.968, 'read-only')).toBe('read-only');
    expect(getLevel(0.915, 'full')).toBe('full');
    expect(getLevel(0.905, 'full')).toBe('low');
    expect(getLevel(0.84, 'low')).toBe('low');
    expect(getLevel(0.82, 'low')).toBe('ample');
  });

  test('can fall several levels at once', () => {
    expect(getLevel(0.1, 'read-only')).toBe('ample');
  });

  test.each([200, 100_000])('of a volume of %i GiB depends only on the free bytes', (totalGib) => {
    const levels = [14, 1.1, 0.9, 0.3].map((freeGib) => getLevel(1 - freeGib / totalGib, 'ample', totalGib * GIB));
    expect(levels).toEqual(SPACE_LEVELS);
  });

  test('of a member that reports no reserve uses an estimate', () => {
    expect(computeByteLevel({ totalBytes: 200 * GIB, freeBytes: 14 * GIB })).toBe('full');
  });

  test('reflects inode usage if inodes are scarcer than bytes', () => {
    const getInodeLevel = (free: number, total: number): SpaceLevel => computeInodeLevel(total, free, 'ample');
    expect([200, 140, 70, 20].map((free) => getInodeLevel(free, 1000))).toEqual(['ample', 'low', 'full', 'read-only']);
    expect(getInodeLevel(2_000_000, 10 ** 9)).toBe('ample');
    expect(getInodeLevel(0, 0)).toBe('ample');
    expect(maxSpaceLevel(['low', 'read-only', 'ample'])).toBe('read-only');
  });

  test('repair writes are accepted at every level except `read-only`', () => {
    expect(SPACE_LEVELS.filter(acceptsRepairs)).toEqual(['ample', 'low', 'full']);
  });

  test('levels are ordered', () => {
    expect(SPACE_LEVELS.map((level) => isAtLeast(level, 'full'))).toEqual([false, false, true, true]);
  });
});
