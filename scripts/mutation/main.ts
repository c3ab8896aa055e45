/** `npm run test:release -- mutation`: checks that the tests fail for every mutant in `*.mutants.ts`. See README.md. */
import { execFileSync, spawnSync } from 'node:child_process';
import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { parseArgs } from 'node:util';
import { COMPILE_CACHE, HEAP_FLAGS } from '../../test/support/jest/node-settings.ts';
import { applyMutant, type Mutant } from './mutant.ts';

interface JestReport {
  readonly success: boolean;
  readonly numPassedTests: number;
  readonly testResults: readonly {
    readonly message: string;
    readonly assertionResults: readonly { readonly status: string; readonly fullName: string }[];
  }[];
}

/** `error`: the run proves nothing, for example because the mutant does not compile. */
type TestResult = { readonly kind: 'passed' } | { readonly kind: 'failed' | 'error'; readonly detail: string };

const ROOT = join(import.meta.dirname, '../..');
const SUFFIX = '.mutants.ts';
const TIMEOUT_MS = 300_000;

async function loadMutants(): Promise<Mutant[]> {
  const mutants: Mutant[] = [];
  for (const file of readdirSync(import.meta.dirname).filter((name) => name.endsWith(SUFFIX))) {
    const { MUTANTS } = (await import(`./${file}`)) as { readonly MUTANTS: readonly Mutant[] };
    const area = file.slice(0, -SUFFIX.length);
    mutants.push(...MUTANTS.map((mutant) => ({ ...mutant, name: `${area}: ${mutant.name}` })));
  }
  return mutants;
}

function runTests(testFile: string, mutant: Mutant | null): TestResult {
  const nodeArgs = ['--import', import.meta.resolve('./register.ts'), 'node_modules/jest/bin/jest.js'];
  // Without --roots, Jest spends more time on listing all test files than on running a typical one.
  const jestArgs = ['--runInBand', '--forceExit', '--json', `--roots=${dirname(testFile)}`, '--runTestsByPath'];
  const { stdout, stderr, error } = spawnSync(process.execPath, [...HEAP_FLAGS, ...nodeArgs, ...jestArgs, testFile], {
    cwd: ROOT,
    env: { ...process.env, NODE_COMPILE_CACHE: COMPILE_CACHE, DHT_MUTANT: JSON.stringify(mutant) },
    encoding: 'utf8',
    timeout: TIMEOUT_MS,
    killSignal: 'SIGKILL',
    maxBuffer: 2 ** 28,
  });
  if (error !== undefined || !stdout.startsWith('{')) return { kind: 'error', detail: error?.message ?? stderr };
  const report = JSON.parse(stdout) as JestReport;
  if (report.success && report.numPassedTests > 0) return { kind: 'passed' };
  const failed = report.testResults.flatMap((file) => file.assertionResults).find(({ status }) => status === 'failed');
  if (failed !== undefined) return { kind: 'failed', detail: failed.fullName };
  return { kind: 'error', detail: report.testResults.map(({ message }) => message).join('\n') };
}

function matchesSource(mutant: Mutant): boolean {
  try {
    applyMutant(readFileSync(join(ROOT, mutant.file), 'utf8'), mutant);
    const missing = mutant.tests.find((test) => !existsSync(join(ROOT, test)));
    if (missing !== undefined) throw new Error(`${missing} does not exist`);
    return true;
  } catch (error) {
    console.log(`STALE     ${mutant.name}\n          ${String(error)}`);
    return false;
  }
}

function isKilled(mutant: Mutant): boolean {
  for (const test of mutant.tests) {
    const result = runTests(test, mutant);
    if (result.kind === 'passed') continue;
    console.log(`${result.kind === 'failed' ? 'killed' : 'ERROR '}    ${mutant.name}  <-  ${result.detail}`);
    return result.kind === 'failed';
  }
  console.log(`SURVIVED  ${mutant.name}`);
  return false;
}

/** Returns the paths, relative to the root, of the files that differ between a commit and the working tree. */
function listChangedFiles(commit: string): Set<string> {
  const paths = execFileSync('git', ['diff', '--name-only', commit, '--'], { cwd: ROOT, encoding: 'utf8' });
  return new Set(paths.split('\n'));
}

async function main(): Promise<boolean> {
  const pattern = { type: 'string', default: '' } as const;
  const { values } = parseArgs({
    options: { only: pattern, tests: pattern, since: { type: 'string' }, check: { type: 'boolean' } },
  });
  const changedFiles = values.since === undefined ? null : listChangedFiles(values.since);
  const selected = (await loadMutants()).filter(
    ({ name, file, tests }) =>
      new RegExp(values.only).test(name) &&
      tests.some((test) => new RegExp(values.tests).test(test)) &&
      (changedFiles?.has(file) ?? true),
  );
  if (selected.length === 0) throw new Error('No mutant matches --only, --tests and --since.');
  const mutants = selected.filter(matchesSource);
  if (values.check === true || mutants.length === 0) {
    console.log(`${mutants.length} of ${selected.length} mutants match the source; no tests were run`);
    return mutants.length === selected.length;
  }
  // A test that already fails would appear to kill every mutant.
  for (const test of new Set(mutants.flatMap(({ tests }) => tests))) {
    const baseline = runTests(test, null);
    if (baseline.kind !== 'passed') throw new Error(`${test} fails without a mutant: ${baseline.detail}`);
  }
  const killedCount = mutants.filter(isKilled).length;
  console.log(`${killedCount} of ${selected.length} mutants killed`);
  return killedCount === selected.length;
}

process.exitCode = (await main()) ? 0 : 1;
