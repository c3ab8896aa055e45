/** The reference must state what the provider suite asserts. */
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { LIMITED_SAMPLES, type Limit } from './samples.ts';
import { TARGETS, type Expectation } from './targets.ts';

const PAGE = path.resolve(import.meta.dirname, '../../../docs/reference/replication-targets.md');
const EXPECTATIONS = Object.entries<Expectation>(TARGETS);

/** Returns the cells of the first table below the heading, with its header row. */
function readTable(heading: string): string[][] {
  const [table = ''] = /^(\|.*\n)+/m.exec(readFileSync(PAGE, 'utf8').split(`\n## ${heading}\n`)[1] ?? '') ?? [];
  const rows = table.split('\n').filter((line) => line.startsWith('| '));
  return rows.map((line) => line.slice(2, -2).split(' | '));
}

test('the reference lists the objects that each target cannot store', () => {
  const rows = (Object.keys(LIMITED_SAMPLES) as Limit[]).map((limit) => [
    limit,
    ...EXPECTATIONS.map(([, { limits }]) => (limits.includes(limit) ? '**No**' : 'Yes')),
  ]);
  expect(readTable('What each target can restore')).toEqual([['Object', ...Object.keys(TARGETS)], ...rows]);
});

test('the reference lists what each target does not preserve by itself', () => {
  const rows = EXPECTATIONS.map(([name, { losses }]) => [name, losses.join('; ') || 'nothing that the probe tests']);
  expect(readTable('What a target does not preserve').slice(1)).toEqual(rows);
});
