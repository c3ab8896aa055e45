import { describe, expect, test } from '@jest/globals';
import type { FsckReportJson, FsckResultsJson } from '../../../../src/common/domain/http/fsck-types.ts';
import { MAX_OBJECT_NAME_BYTES, MAX_RECORD_VALUE_BYTES } from '../../../../src/common/domain/limits.ts';
import { mergeReport, NO_RESULTS } from '../../../../src/maintenance/fsck/results.ts';

const COUNTS = { versions: 900, bytes: 1, unavailable: 0, unverifiable: 0, underReplicated: 0, inconclusive: 0 };
const INTERVAL_MS = 60_000;

function buildReport(overrides: Partial<FsckReportJson> = {}, names: readonly string[] = []): FsckReportJson {
  const findings = names.map((name) => ({ name, versionId: 'null', cause: 'data-corrupt' }));
  return { ...COUNTS, prefix: '', isDeep: true, durationMs: 1000, damaged: names.length, findings, ...overrides };
}

function merge(...reports: FsckReportJson[]): FsckResultsJson {
  return reports.reduce((results, report, i) => mergeReport(results, report, i * INTERVAL_MS), NO_RESULTS);
}

describe.each([
  ['listed', buildReport({ prefix: 'a/' }, ['a/x'])],
  ['unlisted', buildReport({ prefix: 'a/', damaged: 1 })],
])('%s damage', (_kind, found) => {
  test.each([
    ['of another prefix', { prefix: 'b/' }],
    ['of part of the prefix', { prefix: 'a/y' }],
    ['that is shallower', { isDeep: false }],
    ['that could not check every version', { inconclusive: 1 }],
    ['that began before the damage was found', { durationMs: INTERVAL_MS + 1 }],
  ])('survives a clean run %s', (_title, overrides) => {
    expect(merge(found, buildReport(overrides))).toMatchObject({ damaged: 1, lastRun: { damaged: 0 } });
  });

  test.each(['', 'a/'])('is cleared by a clean run of "%s"', (prefix) => {
    expect(merge(found, buildReport({ prefix }))).toMatchObject({ damaged: 0, listed: [], overflow: null });
  });

  test('is counted once, and still needs a deep run, if a shallow run finds it again', () => {
    expect(merge(found, { ...found, isDeep: false }, buildReport({ isDeep: false })).damaged).toBe(1);
  });
});

test('a run of one key clears only that key, and does not count as a full run', () => {
  const results = merge(buildReport({}, ['a/x', 'a/y']), buildReport({ prefix: 'a/x' }));
  expect(results).toMatchObject({ damaged: 1, listed: [{ name: 'a/y' }], lastFullRun: { damaged: 2 } });
});

test('damage that does not fit in the list is still counted', () => {
  const listNames = (bucket: string): string[] => Array.from({ length: 40 }, (_, i) => `${bucket}/${i}`);
  const reports = ['a', 'b', 'c'].map((bucket) => buildReport({ prefix: `${bucket}/` }, listNames(bucket)));
  expect(merge(...reports.slice(0, 2))).toMatchObject({ damaged: 80, listed: { length: 50 } });
  const cleared = merge(...reports, buildReport({ prefix: 'a/' }), buildReport({ prefix: 'b/' }));
  expect(cleared.damaged).toBeGreaterThan(0);
});

test('the results fit in a record whatever the names', () => {
  const prefix = '\x01'.repeat(MAX_OBJECT_NAME_BYTES - 2);
  const names = Array.from({ length: 50 }, (_, i) => prefix + String(i));
  const results = merge(buildReport(), buildReport({ prefix }, names));
  expect(results.damaged).toBe(50);
  expect(Buffer.byteLength(JSON.stringify(results))).toBeLessThan(MAX_RECORD_VALUE_BYTES);
});
