import { globSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { describe, expect, test } from '@jest/globals';
import { findDifferences } from '../../bench/aging/model.ts';
import { isFlat, type Point } from '../../bench/aging/results.ts';
import { createScaledBuild, RULES, scaleBundle } from '../../bench/aging/scaled-build.ts';

describe('flatness', () => {
  const sampleYear = (measure: (day: number) => number): Point[] =>
    Array.from({ length: 73 }, (_, i) => [5 * (i + 1), measure(5 * (i + 1))]);

  test.each<[string, (day: number) => number]>([
    ['growth during the first retention period', (day) => Math.min(day, 35)],
    ['a sawtooth', (day) => 100 + 4 * (day % 15)],
    ['an outlier', (day) => (day === 200 ? 200 : 100)],
    ['a rise of 15%', (day) => (day > 200 ? 115 : 100)],
  ])('accepts %s', (_, measure) => {
    expect(isFlat(sampleYear(measure))).toBe(true);
  });

  test.each<[string, (day: number) => number]>([
    ['slow growth', (day) => 100 + 0.075 * day],
    ['growth under a sawtooth', (day) => 100 + 4 * (day % 15) + 0.1 * day],
    ['a leak that a restart resets', (day) => 100 + 0.2 * (day % 300)],
    ['a step in the last month', (day) => (day > 335 ? 125 : 100)],
    ['growing bursts', (day) => (day % 30 === 0 ? 100 + day : 100)],
    ['a broken measurement', () => 0],
  ])('rejects %s', (_, measure) => {
    expect(isFlat(sampleYear(measure))).toBe(false);
  });

  test('rejects a run that is too short to tell', () => {
    expect(isFlat(sampleYear(() => 1).slice(0, 13))).toBe(false);
  });
});

describe('the model', () => {
  const version = { key: 'a', versionId: '1', etag: 'e', body: null, due: { fromMs: 100, toMs: 110 } };
  const at = (ms: number) => ({ fromMs: ms, toMs: ms });

  test('requires a version until it is due', () => {
    expect(findDifferences([version], [], at(99))).toEqual([expect.stringContaining('missing')]);
    expect(findDifferences([version], [], at(100))).toEqual([]);
  });

  test('allows an expired version only during the grace period', () => {
    expect(findDifferences([version], [version], at(109))).toEqual([]);
    expect(findDifferences([version], [version], at(110))).toEqual([expect.stringContaining('gone')]);
  });

  test('reports a deleted version and wrong content', () => {
    expect(findDifferences([], [version], at(0))).toHaveLength(1);
    expect(findDifferences([version], [{ ...version, etag: 'other' }], at(0))).toHaveLength(2);
  });
});

describe('scaling', () => {
  test.each([
    ['src/storage/a.ts', 'var NEW_PASS_MS2 = 7 * 24 * 36e5;', 'var NEW_PASS_MS2 = 7000;'],
    ['src/kv/a.ts', '{ delayMs: 5 * MINUTE_MS, stepMs: 50 }', '{ delayMs: 1000, stepMs: 50 }'],
    ['src/kv/a.ts', '{ segmentBytes: 2 ** 10 }', '{ segmentBytes: 4 }'],
    ['src/kv/a.ts', 'var CALL_TIMEOUT_MS = 6e4;', 'var CALL_TIMEOUT_MS = 6e4;'],
    ['src/kv/a.ts', 'var HOUR_MS = 36e5;', 'var HOUR_MS = 36e5;'],
    ['src/host/a.ts', 'var RESTART_MS = 6e4;', 'var RESTART_MS = 6e4;'],
  ])('%s: %s', (file, source, expected) => {
    expect(scaleBundle(`// ${file}\n${source}\n`, 1000).text).toBe(`// ${file}\n${expected}\n`);
  });

  test('finds its constants in the current build', () => {
    const target = mkdtempSync(path.join(os.tmpdir(), 'dht-scaled-'));
    try {
      const names = createScaledBuild(path.resolve(import.meta.dirname, '../../..'), target, 1000).map(
        ({ name }) => name,
      );
      expect(names).toEqual(
        expect.arrayContaining([...Object.keys(RULES), 'minSinceAcceptMs', 'passDurationMs', 'GARBAGE_RETENTION_MS']),
      );
      const sources = globSync(path.join(target, 'dist/app/*.js')).map((file) => readFileSync(file, 'utf8'));
      expect(sources.some((source) => source.includes('first: bucket & -256, last: bucket | 255'))).toBe(true);
    } finally {
      rmSync(target, { recursive: true });
    }
  });
});
