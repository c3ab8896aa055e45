import { describe, expect, test } from '@jest/globals';
import {
  formatAckedLine,
  AcknowledgedWrites,
  PREPARED_LINE,
  formatRejectedLine,
  RejectionCounter,
  formatRemovedLine,
} from '../../../loadtest/lib/log-lines.ts';
import { parseCommandLine } from '../../../loadtest/runner/command-line.ts';
import { findK6, toOutcome } from '../../../loadtest/runner/k6-binary.ts';

describe('command-line parsing', () => {
  test('parses a scenario with options, and reports invalid arguments', () => {
    expect(parseCommandLine(['steady', '--url', 'http://a,http://b', '--rate', '7'], 5)).toMatchObject({
      scenario: 'steady',
      profile: 'ci',
      urls: ['http://a', 'http://b'],
      overrides: { rate: 7, seconds: null },
      seed: 5,
    });
    expect(parseCommandLine([], 5)).toBe('Missing scenario.');
    expect(parseCommandLine(['stedy'], 5)).toContain('stedy');
    expect(parseCommandLine(['steady', '--profile', 'fast'], 5)).toContain('fast');
    expect(parseCommandLine(['steady', '--rate', '-1'], 5)).toContain('--rate');
    expect(parseCommandLine(['steady', '--speed', '1'], 5)).toContain('--speed');
  });

  test('verify requires --keys-file and --url', () => {
    expect(parseCommandLine(['verify', '--url', 'http://a'], 5)).toContain('--keys-file');
    expect(parseCommandLine(['verify', '--keys-file', 'x.json'], 5)).toContain('--url');
    expect(parseCommandLine(['verify', '--keys-file', '/x.json', '--url', 'http://a'], 5)).toMatchObject({
      keysFile: '/x.json',
    });
  });
});

test('distinguishes failed thresholds from a run that did not complete', () => {
  expect(toOutcome(0, true)).toBe('passed');
  expect(toOutcome(0, false)).toBe('failed');
  expect(toOutcome(99, false)).toBe('failed');
  // k6 exits with 99 when a threshold is crossed. The ramp scenario does so deliberately at the saturation point.
  expect(toOutcome(99, true)).toBe('passed');
  for (const exitCode of [107, 110, 1, null]) expect(toOutcome(exitCode, true)).toBe('not-run');
  expect(toOutcome(0, null)).toBe('not-run');
});

test('prints installation instructions if k6 is missing', () => {
  const missing = findK6({ K6: '/nowhere/k6' });
  expect(missing.kind === 'missing' && missing.reason).toContain('https://github.com/grafana/k6/releases');
});

describe('AcknowledgedWrites', () => {
  const formatVersion = (clock: number): string => `1-${clock.toString(16)}-${'0'.repeat(32)}`;

  test('keeps the newest version of each key that was not deleted', () => {
    const writes = new AcknowledgedWrites();
    for (const line of [
      PREPARED_LINE,
      formatAckedLine('a', 1, formatVersion(16)),
      formatAckedLine('a', 3, formatVersion(17)),
      formatAckedLine('a', 2, formatVersion(9)),
      formatAckedLine('b', 1, formatVersion(1)),
      formatRemovedLine('b'),
      formatAckedLine('c', 1, formatVersion(1)),
      '',
    ]) {
      expect(writes.consumeLine(line)).toBe(true);
    }
    expect(writes.listNewest()).toEqual([
      ['a', 3, formatVersion(17)],
      ['c', 1, formatVersion(1)],
    ]);
  });

  test('ignores error lines from the script', () => {
    expect(new AcknowledgedWrites().consumeLine('lost: a: 404, but generation 3 was acknowledged')).toBe(false);
  });
});

test('counts rejections by operation and reason', () => {
  const rejections = new RejectionCounter();
  const formatProblem = (code: string): string =>
    `503 {"code":"${code}","detail":"12 requests\nare being served","outcome":"not-applied"}`;
  for (const line of [
    formatRejectedLine('put', formatProblem('A')),
    formatRejectedLine('put', formatProblem('B')),
    formatRejectedLine('put', formatProblem('B')),
    formatRejectedLine('get', 'dial: connection refused'),
  ])
    expect(rejections.consumeLine(line)).toBe(true);
  expect(rejections.consumeLine('lost: a')).toBe(false);
  expect(rejections.formatSummary()).toEqual([
    '     2 rejected  put: B, not-applied',
    '     1 rejected  put: A, not-applied',
    '     1 rejected  get: dial: connection refused',
  ]);
});
