import { describe, expect, test } from '@jest/globals';
import {
  fitOpenFiles,
  fitConnectionLimits,
  getOpenFileLimit,
  capConcurrentRequests,
} from '../../../../../src/platform/runtime/network/connection-limits.ts';

const CONFIGURED_LIMITS = { gateway: 10_000, admin: 256, console: 256, probes: 32, peers: 2_048, handshakes: 1_024 };

describe('connection limits', () => {
  test('are unchanged if the open file limit is high', () => {
    expect(fitConnectionLimits(1_048_576, CONFIGURED_LIMITS)).toEqual(CONFIGURED_LIMITS);
    expect(fitConnectionLimits(Number.MAX_SAFE_INTEGER, CONFIGURED_LIMITS)).toEqual(CONFIGURED_LIMITS);
  });

  test.each([256, 512, 1024, 4096, 16_384])(
    'reserve at least a quarter of %i descriptors for disk I/O and peer connections',
    (openFileLimit) => {
      const limits = Object.values(fitConnectionLimits(openFileLimit, CONFIGURED_LIMITS)) as number[];
      expect(limits.reduce((sum, limit) => sum + limit)).toBeLessThanOrEqual(openFileLimit * 0.75);
      expect(Math.min(...limits)).toBeGreaterThanOrEqual(8);
    },
  );

  test('never exceed the configured values', () => {
    expect(fitConnectionLimits(16_384, { ...CONFIGURED_LIMITS, gateway: 5, peers: 5 })).toMatchObject({
      gateway: 5,
      peers: 5,
    });
  });
});

test('the request limit is capped at 75% of the connection limit', () => {
  expect(capConcurrentRequests(10_000, 1024)).toBe(1024);
  expect(capConcurrentRequests(417, 1024)).toBe(312);
  expect(capConcurrentRequests(1, 1024)).toBe(1);
});

test('reads the open file limit of the process', () => {
  expect(getOpenFileLimit()).toBeGreaterThanOrEqual(64);
});

test('each cache of open files grows with the open file limit, within bounds', () => {
  expect([256, 1024, 4096, 2 ** 20].map(fitOpenFiles)).toEqual([16, 64, 256, 512]);
});
