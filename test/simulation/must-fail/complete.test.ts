/**
 * Each protocol safety rule has a flag that disables it, and a test that shows the resulting failure. This file checks
 * that the table in README.md lists every flag, and that each listed test disables its flag.
 */
import { readdirSync, readFileSync } from 'node:fs';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';

const ROOT = path.resolve(import.meta.dirname, '..');

interface Row {
  readonly rule: string;
  readonly flag: string;
  readonly tests: readonly string[];
}

const ROWS: readonly Row[] = readFileSync(path.join(import.meta.dirname, 'README.md'), 'utf8')
  .split('\n')
  .filter((line) => line.startsWith('| ') && !line.startsWith('| rule '))
  .map((line) => {
    const [rule = '', , flag = '', , tests = ''] = line
      .split('|')
      .slice(1)
      .map((cell) => cell.trim());
    return {
      rule,
      flag: flag.replaceAll('`', ''),
      tests: tests.split(',').map((name) => name.trim().replaceAll('`', '')),
    };
  });

const TEST_SOURCES = new Map(
  ['must-fail', 'swarm', 'cluster'].flatMap((directory) =>
    readdirSync(path.join(ROOT, directory), { recursive: true, encoding: 'utf8' })
      .filter((name) => name.endsWith('.test.ts'))
      .map((name): [string, string] => [
        (directory === 'cluster' ? '../cluster/' : '') + name.replace(/(?:\.slow)?\.test\.ts$/, ''),
        readFileSync(path.join(ROOT, directory, name), 'utf8'),
      ]),
  ),
);

test('the table lists exactly the existing rule flags', () => {
  // The four extra flags are defined by the tests instead of in `Rules`.
  const flags = [...Object.keys(ALL_RULES), 'adoptBeforeSlot', 'voteDurable', 'startEpochVariant', 'isEpochInBallot'];
  expect([...new Set(ROWS.map((row) => row.flag))].sort()).toEqual([...new Set(flags)].sort());
});

test.each(ROWS.flatMap(({ rule, flag, tests }) => tests.map((name): [string, string, string] => [flag, name, rule])))(
  'flag %s is disabled by test file %s (rule %s)',
  (flag, name) => {
    const source = TEST_SOURCES.get(name) ?? '';
    const uses = [`'${flag}'`, `{ ${flag}: `, `{ ${flag} }`, `${flag}: false`];
    expect(uses.some((use) => source.includes(use))).toBe(true);
  },
);
