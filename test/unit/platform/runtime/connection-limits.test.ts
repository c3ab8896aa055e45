import { describe, expect, test } from '@jest/globals';
import { connectionLimits, openFilesMax, requestsWithin } from '../../../../src/platform/runtime/connection-limits.ts';

const WANTED = { gateway: 10_000, admin: 256, console: 256, probes: 32, peers: 2_048, handshakes: 1_024 };

describe('the limits of connections', () => {
  test('are those wanted where the process may open many files', () => {
    expect(connectionLimits(1_048_576, WANTED)).toEqual(WANTED);
    expect(connectionLimits(Number.MAX_SAFE_INTEGER, WANTED)).toEqual(WANTED);
  });

  test.each([256, 512, 1024, 4096, 16_384])(
    'leave at least a quarter of %i files for the disk and for calls to peers',
    (filesMax) => {
      const limits = Object.values(connectionLimits(filesMax, WANTED)) as number[];
      expect(limits.reduce((sum, limit) => sum + limit)).toBeLessThanOrEqual(filesMax * 0.75);
      expect(Math.min(...limits)).toBeGreaterThanOrEqual(8);
    },
  );

  test('are never above what is wanted', () => {
    expect(connectionLimits(16_384, { ...WANTED, gateway: 5, peers: 5 })).toMatchObject({ gateway: 5, peers: 5 });
  });
});

test('requests are as many as wanted, but always fewer than connections', () => {
  expect(requestsWithin(10_000, 1024)).toBe(1024);
  expect(requestsWithin(417, 1024)).toBe(312);
  expect(requestsWithin(1, 1024)).toBe(1);
});

test('the process knows how many files it may open', () => {
  expect(openFilesMax()).toBeGreaterThanOrEqual(64);
});
