/** Checks what `.ci/run` reports as passed, failed and not run. */
import { afterEach, beforeEach, expect, test } from '@jest/globals';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';

const ROOT = path.resolve(import.meta.dirname, '../..');
const HOST_TEST = 'partition (not run: needs DHT_TEST_NODE_CUT)';

let directory: string;

beforeEach(() => {
  directory = mkdtempSync(path.join(tmpdir(), 'dht-ci-'));
});
afterEach(() => rmSync(directory, { recursive: true }));

/** Runs commands as a step on a machine without cluster tooling. Returns their output, then the step's result. */
function runStep(commands: string, variables: Readonly<Record<string, string>> = {}): readonly string[] {
  const script = `
    source .ci/lib.sh
    install_kubernetes_clients() { :; }
    docker() { echo docker "$@"; }
    kind() { echo kind "$@"; }
    reports=$KUBE_DIR step=example passed=0 failed=0
    (set -e; ${commands})
    record_result $?
    echo "$result"`;
  const env = { PATH: process.env['PATH'], HOME: directory, KUBE_DIR: directory, ...variables };
  return spawnSync('bash', ['-uc', script], { cwd: ROOT, env, encoding: 'utf8' }).stdout.trim().split('\n');
}

test.each([
  ['todo', HOST_TEST, '1 ok, 0 failing, 1 not run'],
  ['todo', 'unwritten', '1 ok, 1 failing'],
  ['pending', HOST_TEST, '1 ok, 1 failing'],
  ['failed', HOST_TEST, '1 ok, 1 failing'],
])('a passed test and the %s test "%s" count as %s', (status, fullName, result) => {
  const assertionResults = [{ status: 'passed' }, { status, fullName }];
  const report = { numRuntimeErrorTestSuites: 0, testResults: [{ assertionResults }] };
  writeFileSync(path.join(directory, 'example.json'), JSON.stringify(report));
  expect(runStep('true')).toEqual([result]);
});

test('the ten slowest files of all steps are listed', () => {
  const toResult = (seconds: number) => ({ name: `${ROOT}/${seconds}.ts`, startTime: 0, endTime: 1000 * seconds });
  for (const [step, times] of Object.entries({ first: [1, 3, 5, 7, 9, 11], second: [2, 4, 6, 8, 10, 12] }))
    writeFileSync(path.join(directory, `${step}.json`), JSON.stringify({ testResults: times.map(toResult) }));
  const lines = runStep('list_slowest_files').slice(0, -1);
  expect(lines.map((line) => line.trim())).toEqual([12, 11, 10, 9, 8, 7, 6, 5, 4, 3].map((n) => `${n} s  ${n}.ts`));
});

test('a cluster step is not run if no context is named', () => {
  expect(runStep('select_cluster; echo ran')).toEqual([expect.stringMatching(/^not run: .*TEST_KUBE_CONTEXT/)]);
});

test.each<Record<string, string>>([{ CI: 'true' }, { TEST_KUBE_CONTEXT: 'staging' }])(
  'a cluster step fails with only %j',
  (variables) => {
    expect(runStep('select_cluster; echo ran', variables)).toEqual(['0 ok, 1 failing']);
  },
);

test('the image is built and loaded into the named kind cluster once', () => {
  expect(runStep('(select_cluster); select_cluster; printenv DHT_TEST_IMAGE', { TEST_KUBE_CONTEXT: 'kind-a' })).toEqual(
    [
      'docker build --tag dht:ci .',
      'kind load docker-image dht:ci --name a',
      'docker.io/library/dht:ci',
      '1 ok, 0 failing',
    ],
  );
});

test('a given image is not built, and only cluster steps see its variable', () => {
  const commands = 'printenv DHT_TEST_IMAGE || echo unset; select_cluster; printenv DHT_TEST_IMAGE';
  const variables = { TEST_KUBE_CONTEXT: 'kind-a', DHT_TEST_IMAGE: 'mine:1' };
  expect(runStep(commands, variables)).toEqual(['unset', 'mine:1', '1 ok, 0 failing']);
});
