import { describe, expect, test } from '@jest/globals';
import {
  maxSpaceLevel,
  isAtLeast,
  computeSpaceLevel,
  SPACE_LEVELS,
  acceptsRepairs,
  type SpaceLevel,
} from '../../../../src/common/domain/space-level.ts';

const GIB = 2 ** 30;
const getLevel = (usedFraction: number, previous: SpaceLevel, totalBytes = 100 * GIB): SpaceLevel =>
  computeSpaceLevel('bytes', { total: totalBytes, free: (1 - usedFraction) * totalBytes }, previous);

describe('disk space level', () => {
  test('rises at 85%, 92% and 97% usage', () => {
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

  test('stays `ample` at 98% usage if a large volume still has hundreds of gigabytes free', () => {
    expect(getLevel(0.98, 'ample', 100_000 * GIB)).toBe('ample');
    expect(computeSpaceLevel('bytes', { total: 100_000 * GIB, free: 39 * GIB }, 'ample')).toBe('read-only');
  });

  test('reflects inode usage if inodes are scarcer than bytes', () => {
    const getInodeLevel = (free: number, total: number): SpaceLevel =>
      computeSpaceLevel('inodes', { total, free }, 'ample');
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
