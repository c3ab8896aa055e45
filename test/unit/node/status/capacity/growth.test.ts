/** Tests the cluster usage history and the disk-full forecast. */
import { describe, expect, test } from '@jest/globals';
import { predictFirstFull, sumUsageHistory } from '../../../../../src/node/status/capacity/growth.ts';

const HOUR_MS = 3600_000;
const GIB = 2 ** 30;

/** Builds one sample per hour from the given byte counts. */
const buildHourlySamples = (
  bytes: readonly number[],
  offsetMs = 0,
): { atMs: number; usedBytes: number; bodyBytes: number }[] =>
  bytes.map((count, i) => ({ atMs: i * HOUR_MS + offsetMs, usedBytes: count, bodyBytes: count }));

describe('usage history', () => {
  test('sums all members despite clock skew', () => {
    const members = [{ samples: buildHourlySamples([1, 2, 3]) }, { samples: buildHourlySamples([10, 20, 30], 900) }];
    expect(sumUsageHistory(members).map(({ bodyBytes }) => bodyBytes)).toEqual([11, 22, 33]);
  });

  test('counts a member from its first sample and carries its last value across gaps', () => {
    const members = [
      { samples: buildHourlySamples([1, 1, 1, 1]) },
      { samples: buildHourlySamples([0, 10, 0, 30]).filter((_, i) => i % 2 === 1) },
    ];
    expect(sumUsageHistory(members).map(({ bodyBytes }) => bodyBytes)).toEqual([1, 11, 11, 31]);
    expect(sumUsageHistory([])).toEqual([]);
  });
});

describe('disk-full forecast', () => {
  const buildMember = (
    name: string,
    samples: ReturnType<typeof buildHourlySamples>,
  ): Parameters<typeof predictFirstFull>[0][number] => ({
    name,
    totalBytes: 100 * GIB,
    freeBytes: 50 * GIB,
    reserveBytes: 2 * GIB,
    samples,
  });

  test('reports the fastest-growing member and the time until it rejects writes', () => {
    const forecast = predictFirstFull([
      buildMember('slow:1', buildHourlySamples([0, 1 * GIB, 2 * GIB])),
      buildMember('fast:1', buildHourlySamples([0, 2 * GIB, 4 * GIB])),
      buildMember('shrinking:1', buildHourlySamples([9, 5, 1])),
    ]);
    expect(forecast).toEqual({ name: 'fast:1', seconds: 24 * 3600, measuredSeconds: 2 * 3600 });
  });

  test('is null without growth or with too little history', () => {
    expect(
      predictFirstFull([
        buildMember('a:1', buildHourlySamples([5, 5])),
        buildMember('b:1', buildHourlySamples([5])),
        buildMember('c:1', []),
      ]),
    ).toBeNull();
  });
});
