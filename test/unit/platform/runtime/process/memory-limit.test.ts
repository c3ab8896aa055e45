import { describe, expect, test } from '@jest/globals';
import { getIndexMemoryBudget, getMemoryLimit } from '../../../../../src/platform/runtime/process/memory-limit.ts';

const GIB = 2 ** 30;

describe('memory limit', () => {
  test("is the container limit, capped at the machine's memory", () => {
    expect(getMemoryLimit(GIB, 16 * GIB)).toBe(GIB);
    // Without a limit, Linux reports the maximum integer and other systems report 0.
    expect(getMemoryLimit(2 ** 64, 16 * GIB)).toBe(16 * GIB);
    expect(getMemoryLimit(0, 16 * GIB)).toBe(16 * GIB);
  });

  test('sets the index memory budget to half of the limit, unless a budget is configured', () => {
    expect(getIndexMemoryBudget(null, GIB)).toBe(GIB / 2);
    expect(getIndexMemoryBudget(700, GIB)).toBe(700 * 2 ** 20);
  });
});
