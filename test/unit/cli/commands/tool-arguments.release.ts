/** Development scripts print their usage for --help, and reject unknown options without a stack trace. */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import path from 'node:path';
import { expect, test } from '@jest/globals';

const ROOT = path.resolve(import.meta.dirname, '../../../..');
const { scripts } = JSON.parse(readFileSync(path.join(ROOT, 'package.json'), 'utf8')) as {
  scripts: Readonly<Record<string, string>>;
};
const TOOLS = [
  'sim',
  'sim:swarm',
  'sim:explore',
  'bench',
  'generate',
  'chaos',
  'chaos:cluster',
  'histories',
  'test:release',
];

test.each(TOOLS)(
  'npm run %s prints its usage and rejects unknown options',
  (tool) => {
    const run = (...args: string[]): ReturnType<typeof spawnSync> =>
      spawnSync(process.execPath, [...(scripts[tool] ?? '').split(' ').slice(1), ...args], {
        cwd: ROOT,
        encoding: 'utf8',
      });
    const help = run('--help');
    expect([help.status, help.stderr]).toEqual([0, '']);
    expect(help.stdout).toContain(`Usage: npm run ${tool} -- `);
    const invalid = run('--nonsense');
    expect([invalid.status, invalid.stdout]).toEqual([2, '']);
    expect(invalid.stderr).toMatch(/^Unknown option '--nonsense'[^]*Usage: /);
    expect(invalid.stderr).not.toMatch(/\n +at /);
  },
  60_000,
);

test('npm run bench rejects --write for a benchmark that writes nothing', () => {
  const { status, stderr } = spawnSync(process.execPath, ['test/bench/main.ts', 'code-costs', '--write'], {
    cwd: ROOT,
    encoding: 'utf8',
  });
  expect([status, stderr]).toEqual([2, expect.stringMatching(/^--write applies only to compare and aging/)]);
});
