import { describe, expect, test } from '@jest/globals';
import { indexBytesMax, memoryLimit } from '../../../../src/platform/runtime/memory-limit.ts';

const GIB = 2 ** 30;

describe('the memory of a process', () => {
  test('is what its container has, and never more than the machine', () => {
    expect(memoryLimit(GIB, 16 * GIB)).toBe(GIB);
    // Without a limit the kernel reports the largest number it has, and other systems 0.
    expect(memoryLimit(2 ** 64, 16 * GIB)).toBe(16 * GIB);
    expect(memoryLimit(0, 16 * GIB)).toBe(16 * GIB);
  });

  test('goes to the index by half, or as the setting says', () => {
    expect(indexBytesMax(null, GIB)).toBe(GIB / 2);
    expect(indexBytesMax(700, GIB)).toBe(700 * 2 ** 20);
  });
});
