import { readFileSync } from 'node:fs';
import { expect, test } from '@jest/globals';
import { renderChart } from '../../bench/compare/chart.ts';
import { renderDocuments, RESULTS_PATH } from '../../bench/compare/documents.ts';
import { formatValue, summarize, type ResultRow, type Results } from '../../bench/compare/results.ts';
import { renderCpuTables, renderTables } from '../../bench/compare/tables.ts';
import { median } from '../../bench/median.ts';

const ROW: ResultRow = {
  label: 'PUT',
  unit: 'ops/s',
  readKeys: 640,
  samples: {
    dht: [
      { value: 100, failures: 1, clientCpuShare: 0.3, serverCpuMs: 4 },
      { value: 20, failures: 2, clientCpuShare: 0.1, serverCpuMs: 2 },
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
  systems: [
    { name: 'dht', version: '1.0', configuration: 'fsync', comparedWith: ['Faster', 'Missing'] },
    { name: 'Faster', version: '2.0', configuration: 'no fsync' },
    { name: 'Missing', version: null, configuration: 'unused' },
  ],
  rows: [ROW],
};

test('the median of an even count is the mean of the middle values', () => {
  expect([median([9, 100, 20]), median([100, 9, 20, 30]), median([7]), median([])]).toEqual([20, 25, 7, NaN]);
});

test('a summary has the median, the range and all failures', () => {
  expect(summarize(ROW, 'dht')).toEqual({ median: 50, min: 20, max: 100, failures: 3, clientCpuShare: 0.2 });
  expect(summarize(ROW, 'Missing')).toBeNull();
});

test('values keep about three digits', () => {
  expect([0.567, 9.999, 18.64, 99.99, 7389.4].map(formatValue)).toEqual(['0.57', '10.0', '18.6', '100', '7,389']);
});

test('the tables show spread, ratio, failures, configuration and missing systems', () => {
  const lines = `${renderTables(RESULTS)}\n${renderCpuTables(RESULTS)}`.replace(/ +/g, ' ').split('\n');
  expect(lines).toContain('| PUT, ops/s | 50.0 (20.0 to 100), 3 failed | 200 (190 to 230), 0.25× | not measured |');
  expect(lines).toContain('| Faster | 2.0 | no fsync |');
  expect(lines).toContain('| Missing | - | not measured: not on the PATH |');
  expect(lines).toContain('| PUT | 3.00 | - | - |');
  expect(lines).toContain('| PUT | 20% | - | - |');
  expect(lines).toContain('Objects read: 640 for PUT.');
});

test('each baseline has its own table and highlighted bars, and no system of a partial run is left out', () => {
  const systems = [
    { name: 'Single', comparedWith: ['Rival', 'Not selected'] },
    { name: 'Rival' },
    { name: 'Coded', comparedWith: ['Rival'] },
    { name: 'Alone' },
  ].map((system) => ({ ...system, version: '1.0', configuration: '' }));
  const samples = Object.fromEntries(systems.map(({ name }, i) => [name, [{ value: 100 * (i + 1) }]]));
  const results = { ...RESULTS, systems, rows: [{ ...ROW, samples }] };
  const lines = renderTables(results).replace(/ +/g, ' ').split('\n');
  expect(lines.filter((line) => line.startsWith('| PUT, ops/s'))).toEqual([
    '| PUT, ops/s | 100 (100 to 100) | 200 (200 to 200), 0.50× |',
    '| PUT, ops/s | 300 (300 to 300) | 200 (200 to 200), 1.50× |',
    '| PUT, ops/s | 400 (400 to 400) |',
  ]);
  const classes = [...renderChart(results).matchAll(/<rect class="(\w+)" x=/g)].map(([, name]) => name);
  expect(classes).toEqual(['baseline', 'other', 'baseline', 'other']);
});

test('bars and whiskers share a scale that starts at zero', () => {
  const svg = renderChart(RESULTS);
  const findNumbers = (pattern: RegExp): number[][] => [...svg.matchAll(pattern)].map((m) => m.slice(1).map(Number));
  expect(findNumbers(/<rect class="\w+" x="(\d+)" y="-7" width="([\d.]+)"/g)).toEqual([
    [96, 50],
    [96, 200],
  ]);
  expect(findNumbers(/d="M([\d.]+) [^H]+H([\d.]+)/g)).toEqual([
    [96 + 20, 96 + 100],
    [96 + 190, 96 + 230],
  ]);
});

test('the chart names failures and missing systems, and escapes text', () => {
  const svg = renderChart(RESULTS);
  for (const text of ['>50.0, 3 failed<', '>not measured<', '&#60;R&#38;D&#62;']) expect(svg).toContain(text);
});

test('the published page and chart match the published results', () => {
  const results = JSON.parse(readFileSync(RESULTS_PATH, 'utf8')) as Results;
  for (const [file, text] of Object.entries(renderDocuments(results))) expect(readFileSync(file, 'utf8')).toBe(text);
});
