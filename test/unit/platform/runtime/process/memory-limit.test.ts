import { describe, expect, test } from '@jest/globals';
import {
  getMemoryLimit,
  planConversionCache,
  planMemory,
} from '../../../../../src/platform/runtime/process/memory-limit.ts';

const GIB = 2 ** 30;

describe('memory limit', () => {
  test("is the container limit, capped at the machine's memory", () => {
    expect(getMemoryLimit(GIB, 16 * GIB)).toBe(GIB);
    // Without a limit, Linux reports the maximum integer and other systems report 0.
    expect(getMemoryLimit(2 ** 64, 16 * GIB)).toBe(16 * GIB);
    expect(getMemoryLimit(0, 16 * GIB)).toBe(16 * GIB);
  });

  test.each([
    [{ indexMemory: null }, 1, 256],
    [{ indexMemory: 700 }, 1, 700],
    [{ indexMemory: null, driveCount: 4 }, 1, 16],
    [{ indexMemory: null, driveCount: 16 }, 64, 1298],
    [{ indexMemory: 400, driveCount: 4 }, 2, 100],
    [{ indexMemory: 16, driveCount: 4 }, 2, 16],
  ])('%j in %d GiB gives each node a cache of %d MiB', (demand, limitGib, cacheMib) => {
    expect(planMemory(demand, limitGib * GIB)).toEqual({ cacheMib, shortage: null });
  });

  test.each([
    [{ indexMemory: null }, 0.25, /^256 MiB .* 1 drive needs 272 MiB.* limit$/],
    [{ indexMemory: null, driveCount: 16 }, 2, /^2048 MiB .* 16 drives need 3488 MiB.* 3232 MiB .* 256 MiB .* limit$/],
    [{ indexMemory: 900 }, 1, /needs 1156 MiB.*lower --index-memory$/],
  ])('%j does not fit in %d GiB', (demand, limitGib, message) => {
    expect(planMemory(demand, limitGib * GIB).shortage).toMatch(message);
  });
});

test.each([
  { indexMemory: null, drives: 1, limitMib: 512, cacheMib: 21 },
  { indexMemory: 200, drives: 1, limitMib: 512, cacheMib: 21 },
  { indexMemory: 32, drives: 1, limitMib: 4096, cacheMib: 32 },
  { indexMemory: null, drives: 4, limitMib: 1024, cacheMib: 64 },
])('the nodes of a conversion leave memory to its reader: %j', ({ indexMemory, drives, limitMib, cacheMib }) => {
  expect(planConversionCache(indexMemory, drives, limitMib * 2 ** 20)).toBe(cacheMib);
});
