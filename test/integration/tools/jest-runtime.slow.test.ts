/** Runs several files in one Jest process, with the runtime and the environment of test/support/jest. */
import { spawnSync } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import path from 'node:path';
import { expect, test } from '@jest/globals';
import { directory, useTestDirectory } from '../../support/program.ts';

useTestDirectory();

interface JestReport {
  readonly testResults: readonly {
    readonly assertionResults: readonly { readonly title: string; readonly status: string }[];
  }[];
}

const ROOT = path.resolve(import.meta.dirname, '../../..');

const HELPER = `
  import { beforeEach } from '@jest/globals';
  export const shared = { fileCount: 0, hookCount: 0, read: () => 'original' };
  export const useHook = () => beforeEach(() => void shared.hookCount++);
`;

const TEST_FILE = `
  import { setTimeout as sleep } from 'node:timers/promises';
  import { expect, jest, test } from '@jest/globals';
  import { shared, useHook } from './helper.js';

  shared.hookCount = 0;
  useHook();
  test('only its own hook runs', () => expect(shared.hookCount).toBe(1));
  test('file ' + ++shared.fileCount, () => {});
  test('a failed assertion', () => expect(1).toBe(2));
  test('an unhandled rejection', () => { Promise.reject(new Error()); return sleep(10); });
  test('an uncaught exception', () => { setImmediate(() => { throw new Error(); }); return sleep(10); });
  test('a timeout', () => sleep(1500));
  test('the previous file left nothing behind', () => {
    expect([shared.read(), process.env.LEFT_BEHIND, 'clock' in setTimeout]).toEqual(['original', undefined, false]);
    jest.spyOn(shared, 'read').mockReturnValue('mocked');
    process.env.LEFT_BEHIND = '1';
    jest.useFakeTimers();
    jest.setTimeout(60_000);
  });
`;

test('files share their modules but not their hooks, mocks or variables, and every kind of failure is reported', () => {
  const config = {
    runtime: path.join(ROOT, 'test/support/jest/runtime.js'),
    testEnvironment: path.join(ROOT, 'test/support/jest/environment.js'),
    testEnvironmentOptions: { testTimeout: 1000 },
    transform: {},
  };
  writeFileSync(path.join(directory, 'package.json'), JSON.stringify({ type: 'module', jest: config }));
  writeFileSync(path.join(directory, 'helper.js'), HELPER);
  for (const name of ['a.test.js', 'b.test.js']) writeFileSync(path.join(directory, name), TEST_FILE);

  const args = [path.join(ROOT, 'node_modules/jest/bin/jest.js'), '--runInBand', '--json'];
  const { stdout, status } = spawnSync(process.execPath, args, { cwd: directory, encoding: 'utf8' });

  const { testResults } = JSON.parse(stdout) as JestReport;
  expect(testResults.map((file) => file.assertionResults.map((result) => `${result.status}: ${result.title}`))).toEqual(
    [1, 2].map((fileCount) => [
      'passed: only its own hook runs',
      `passed: file ${fileCount}`,
      'failed: a failed assertion',
      'failed: an unhandled rejection',
      'failed: an uncaught exception',
      'failed: a timeout',
      'passed: the previous file left nothing behind',
    ]),
  );
  expect(status).toBe(1);
});
