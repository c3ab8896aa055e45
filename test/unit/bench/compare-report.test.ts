import { readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { renderChart } from '../../bench/compare/chart.ts';
import { readPublishedResults, renderDocuments } from '../../bench/compare/documents.ts';
import { formatValue, ONE_DRIVE, summarize, type ResultRow, type Results } from '../../bench/compare/results.ts';
import { createWorkloads, selectWorkloads } from '../../bench/compare/rows/workloads.ts';
import { renderRunReport } from '../../bench/compare/run-report.ts';
import { renderSummaryChart } from '../../bench/compare/summary-chart.ts';
import { renderTables } from '../../bench/compare/tables.ts';
import { median } from '../../bench/median.ts';

const ROW: ResultRow = {
  label: 'PUT',
  concurrency: 8,
  distinctReads: 640,
  samples: {
    dht: [
      { value: 100, clientCpuShare: 0.3, serverCpuMs: 4 },
      { value: 20, clientCpuShare: 0.1, serverCpuMs: 2 },
      { value: 50, clientCpuShare: 0.2 },
    ],
    Faster: [{ value: 200 }, { value: 230 }, { value: 190 }],
  },
};
const RESULTS: Results = {
  date: '2026-01-01',
  machine: '<R&D>',
  rounds: 3,
  seconds: 2,
  s3Profile: 'minio',
  systems: [
    { name: 'dht', version: '1.0', configuration: 'fsync', comparedWith: ['Faster', 'Missing'] },
    { name: 'Faster', version: '2.0', configuration: 'no fsync' },
    { name: 'Missing', version: null, configuration: 'unused' },
  ],
  rows: [ROW],
};

/** Describes a run in which each system has one sample, which took 4 ms of CPU time per operation. */
function createRun(systems: readonly (readonly [name: string, value: number, comparedWith?: string[]])[]): Results {
  const samples = Object.fromEntries(systems.map(([name, value]) => [name, [{ value, serverCpuMs: 4 }]]));
  return {
    ...RESULTS,
    systems: systems.map(([name, , comparedWith]) => ({ name, comparedWith, version: '1.0', configuration: '' })),
    rows: [{ ...ROW, label: 'PUT 4 KiB', samples }],
  };
}

const splitLines = (text: string): string[] => text.replace(/ +/g, ' ').split('\n');

test('the median of an even count is the mean of the middle values', () => {
  expect([median([9, 100, 20]), median([100, 9, 20, 30]), median([7]), median([])]).toEqual([20, 25, 7, NaN]);
});

test('a summary has the median, the range and the CPU use', () => {
  expect(summarize(ROW, 'dht')).toEqual({
    median: 50,
    min: 20,
    max: 100,
    cpu: { ms: 3, cores: 0.22 },
  });
  expect(summarize(ROW, 'Missing')).toBeNull();
});

test('values keep about three digits', () => {
  expect([0.567, 9.999, 18.64, 99.99, 7389.4].map(formatValue)).toEqual(['0.57', '10.0', '18.6', '100', '7,389']);
});

test('the tables show spread, ratio, configuration and missing systems', () => {
  const lines = splitLines(renderTables(RESULTS));
  expect(lines).toContain('| PUT | 0.25 |');
  expect(lines).toContain('| PUT | 8 | 50.0±100% | 200±15% | - |');
  expect(lines).toContain('| Faster | 2.0 | no fsync |');
  expect(lines).toContain('| Missing | - | not measured: not on the PATH |');
});

test('each dht system has its ratios and highlighted bars, and no system of a partial run is left out', () => {
  const results = createRun([
    ['Single', 100, ['Rival', 'Not selected']],
    ['Rival', 200],
    ['Coded', 300, ['Rival']],
    ['Alone', 400],
  ]);
  const lines = splitLines(renderTables(results));
  expect(lines).toContain('| | Single / Rival | Coded / Rival |');
  expect(lines).toContain('| PUT 4 KiB | 0.50 | 1.50 |');
  expect(lines).toContain('| PUT 4 KiB | 8 | 100 | 200 | 300 | 400 |');
  const classes = [...renderChart(results).matchAll(/<rect class="(\w+)" x=/g)].map(([, name]) => name);
  expect(classes).toEqual(['baseline', 'other', 'baseline', 'other']);
});

test('memory has a ratio, and a row that one system skipped has none', () => {
  const samples = { dht: [{ value: 100, serverCpuMs: 6 }], Faster: [{ value: 200, serverCpuMs: 4 }] };
  const rows = [
    { label: 'PUT', concurrency: 1, samples },
    { label: 'Skipped', concurrency: 1, samples: { dht: samples.dht } },
    { label: 'Memory', samples: { dht: [{ value: 30 }], Faster: [{ value: 10 }] } },
  ];
  const [ratios = ''] = renderTables({ ...RESULTS, rows }).split('Median');
  expect(splitLines(ratios).filter((line) => /^\| \w/.test(line))).toEqual(['| PUT | 0.50 |', '| Memory | 3.00 |']);
});

test('a run reports medians, ratios with their range, and the geometric mean of the published rows', () => {
  const createRow = (id: string, values: number[], isPublished: boolean): ResultRow => ({
    id,
    label: 'PUT',
    isPublished,
    concurrency: 8,
    samples: {
      dht: values.map((value) => ({ value, serverCpuMs: 2, loopCpuMs: 1, threadCpuMs: 1.5, clientCpuShare: 0.2 })),
      Faster: values.map(() => ({ value: 10, serverCpuMs: 4, threadCpuMs: 1 })),
    },
  });
  const rows = [createRow('a', [10, 20, 40], true), createRow('b', [90, 80, 40], true), createRow('c', [1], false)];
  const lines = splitLines(renderRunReport({ ...RESULTS, rows }));
  expect(lines).toContain('| a * | PUT x8 | 20.0±100% | 2.00 | 1.00 | 1.50 | 20% |');
  expect(lines).toContain('| a * | 2.00 (1.00 to 4.00) | 0.50 | - | 1.50 |');
  expect(lines).toContain('| c | 0.10 | 0.50 | - | 1.50 |');
  expect(lines).toContain('| Geometric mean of 2 published rows | 4.00 (3.00 to 4.00) | 0.50 | - | 1.50 |');
});

test('the rows that are marked as published are those of the published results', () => {
  const published = readPublishedResults().rows.filter(({ concurrency }) => concurrency !== undefined);
  const describe = ({ label, concurrency }: Omit<ResultRow, 'samples'>): string => `${label} x${concurrency}`;
  expect(selectWorkloads(createWorkloads(''), ['published']).map(describe)).toEqual(published.map(describe));
});

test('the tables and the chart name the S3 profile', () => {
  for (const text of [renderTables(RESULTS), renderChart(RESULTS)]) expect(text).toContain('S3 profile minio');
});

test('bars and whiskers share a scale that starts at zero', () => {
  const svg = renderChart(RESULTS);
  const findNumbers = (pattern: RegExp): number[][] => [...svg.matchAll(pattern)].map((m) => m.slice(1).map(Number));
  expect(findNumbers(/<rect class="\w+" x="(\d+)" y="-7" width="([\d.]+)"/g)).toEqual([
    [96, 32.6],
    [96, 130.4],
  ]);
  expect(findNumbers(/d="M([\d.]+) [^H]+H([\d.]+)/g)).toEqual([
    [96 + 13, 96 + 65.2],
    [96 + 123.9, 96 + 150],
  ]);
});

test('the chart names missing systems, and escapes text', () => {
  const svg = renderChart(RESULTS);
  for (const text of ['>50.0<', '>not measured<', '&#60;R&#38;D&#62;']) expect(svg).toContain(text);
});

test('the chart gives the CPU use of one drive', () => {
  const warm = createRun([
    [ONE_DRIVE.dht, 300, [ONE_DRIVE.minio]],
    [ONE_DRIVE.minio, 450],
  ]);
  for (const text of ['at most 1.2 cores', '>4.00<', '>1.8<']) expect(renderChart(warm)).toContain(text);
});

test('the summary draws a loss as long as the same win, and names the profile and configurations', () => {
  const svg = renderSummaryChart(
    createRun([
      [ONE_DRIVE.dht, 200],
      [ONE_DRIVE.minio, 100],
      ['dht, 4 drives', 100],
      ['MinIO, 4 drives', 200],
    ]),
  );
  const bars = [...svg.matchAll(/<rect class="(\w+)" x="(-?\d+)" y="\d+" width="(\d+)".*?>([\d.]+)</g)];
  expect(bars.map((match) => match.slice(1))).toEqual([
    ['baseline', '0', '40', '2.00'],
    ['slower', '-40', '40', '0.50'],
  ]);
  for (const text of ['S3 profile minio', 'Four drives, code 2+2', 'not measured']) expect(svg).toContain(text);
});

test('the published summary has all of its bars', () => {
  expect(renderSummaryChart(readPublishedResults()).match(/height="14"/g)).toHaveLength(27);
});

test('the published documents match the published results', () => {
  const documents = renderDocuments(readPublishedResults());
  for (const [file, text] of Object.entries(documents)) expect(readFileSync(file, 'utf8')).toBe(text);
});
