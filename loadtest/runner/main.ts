/**
 * Runs one k6 scenario against a new local cluster, existing gateways or a Helm release, prints the report, and then
 * reads back every acknowledged object.
 *
 * Exit code: 0 if all thresholds passed, 1 if any failed, 2 if the test could not run.
 */
import { createReadStream } from 'node:fs';
import { mkdir, readFile, writeFile } from 'node:fs/promises';
import path from 'node:path';
import { createInterface } from 'node:readline';
import { AcknowledgedWrites, RejectionCounter } from '../lib/log-lines.ts';
import type { Profile, ScenarioName } from '../lib/profile.ts';
import type { Report } from '../lib/report.ts';
import { parseCommandLine, PROFILES_DIR, USAGE, type CommandLine } from './command-line.ts';
import { planFaults, injectFaults } from './fault-plan.ts';
import { describeExitCode, findK6, toOutcome, runK6, type Outcome } from './k6-binary.ts';
import { createExternalTarget, type Target } from './target.ts';

const LOADTEST_DIR = path.resolve(import.meta.dirname, '..');
/** Maximum number of k6 error lines to print. The console log file contains all of them. */
const MAX_LOGGED_ERRORS = 50;

const command = parseCommandLine(process.argv.slice(2), Math.floor(Date.now() / 1000));
if (typeof command === 'string') {
  console.error(`${command}\n\n${USAGE}`);
  process.exit(2);
}
const k6 = findK6(process.env);
if (k6.kind === 'missing') {
  console.error(k6.reason);
  process.exit(2);
}
process.exitCode = await run(command, k6.program);

async function run(options: CommandLine, k6Program: string): Promise<number> {
  const directory = path.join(
    LOADTEST_DIR,
    'reports',
    `${new Date().toISOString().slice(0, 19).replace(/[:T]/g, '-')}-${options.scenario}`,
  );
  await mkdir(directory, { recursive: true });
  const target = await createTarget(options);
  try {
    console.log(
      `${options.scenario} against ${target.baseUrls.join(', ')}; seed ${options.seed}; reports in ` +
        `${path.relative(process.cwd(), directory)}`,
    );
    const outcome = await runScenario(options, k6Program, target, directory, options.scenario, options.keysFile);
    const keysFile =
      outcome === 'not-run' || !options.shouldVerify || options.scenario === 'verify'
        ? null
        : await writeAcknowledgedFile(directory, options.scenario);
    const verifyOutcome =
      keysFile === null ? 'passed' : await runScenario(options, k6Program, target, directory, 'verify', keysFile);
    const outcomes = [outcome, verifyOutcome];
    return outcomes.includes('not-run') ? 2 : outcomes.includes('failed') ? 1 : 0;
  } finally {
    await target.stop();
  }
}

/** Imports a target on demand, because loading all of them takes longer than a short scenario. */
async function createTarget(options: CommandLine): Promise<Target> {
  if (options.release !== null) {
    const { createClusterTarget } = await import('./cluster-target.ts');
    return await createClusterTarget(options.release, options.namespace, options.allowFaults);
  }
  if (options.urls.length > 0) return createExternalTarget(options.urls, options.adminUrls);
  const { startLocalTarget } = await import('./local-target.ts');
  return await startLocalTarget(options.nodes);
}

async function runScenario(
  options: CommandLine,
  k6Program: string,
  target: Target,
  directory: string,
  scenario: ScenarioName,
  keysFile: string | null,
): Promise<Outcome> {
  const consoleFile = path.join(directory, `${scenario}-console.log`);
  const summaryFile = path.join(directory, `${scenario}.json`);
  const isVerify = scenario === 'verify';
  const { rate, seconds } = isVerify ? { rate: null, seconds: null } : options.overrides;
  let isFinished = false;
  const faults =
    target.faults === null ? Promise.resolve() : runFaultPlan(options, target, scenario, consoleFile, () => isFinished);
  const faultError = faults.then(
    () => null,
    (error: unknown) => (error instanceof Error ? error.message : String(error)),
  );
  const exitCode = await runK6({
    program: k6Program,
    script: path.join(LOADTEST_DIR, 'scenarios', `${scenario}.ts`),
    consoleFile,
    htmlFile: isVerify ? null : path.join(directory, `${scenario}.html`),
    environment: {
      BASE_URL: target.baseUrls.join(','),
      ADMIN_URL: target.adminUrls.join(','),
      TOKEN: process.env['TOKEN'] ?? target.token,
      API: options.api,
      PROFILE: options.profile,
      SEED: String(options.seed),
      SUMMARY_FILE: summaryFile,
      ACKED_LOG: isVerify ? '' : '1',
      ENVIRONMENT: JSON.stringify(target.environment),
      RATE: String(rate ?? ''),
      DURATION: String(seconds ?? ''),
      ...(keysFile !== null && { KEYS_FILE: keysFile }),
    },
  });
  isFinished = true;
  const report = await readFile(summaryFile, 'utf8').then(
    (text) => JSON.parse(text) as Report,
    () => null,
  );
  await printScriptErrors(consoleFile);
  const reason = await faultError;
  if (reason !== null) console.error(`Fault injection failed: ${reason}`);
  const outcome = reason === null ? toOutcome(exitCode, report?.isPassed ?? null) : 'not-run';
  if (outcome === 'not-run') console.error(describeExitCode(exitCode));
  return outcome;
}

async function runFaultPlan(
  options: CommandLine,
  target: Target,
  scenario: ScenarioName,
  consoleFile: string,
  isFinished: () => boolean,
): Promise<void> {
  const profile = JSON.parse(await readFile(path.join(PROFILES_DIR, `${options.profile}.json`), 'utf8')) as Profile;
  const plan = planFaults(scenario, profile, options.overrides);
  if (target.faults !== null && plan.length > 0)
    await injectFaults(plan, target.faults, consoleFile, isFinished, (line) => {
      console.log(line);
    });
}

/**
 * Writes the list of acknowledged objects that the `verify` scenario reads back. Returns the file path, or null if the
 * list is empty.
 */
async function writeAcknowledgedFile(directory: string, scenario: ScenarioName): Promise<string | null> {
  const writes = new AcknowledgedWrites();
  const file = path.join(directory, 'acknowledged.json');
  for await (const line of readLines(path.join(directory, `${scenario}-console.log`))) writes.consumeLine(line);
  const acknowledged = writes.listNewest();
  await writeFile(file, JSON.stringify(acknowledged));
  return acknowledged.length === 0 ? null : file;
}

async function printScriptErrors(consoleFile: string): Promise<void> {
  const writes = new AcknowledgedWrites();
  let printedCount = 0;
  const rejections = new RejectionCounter();
  for await (const line of readLines(consoleFile))
    if (!writes.consumeLine(line) && !rejections.consumeLine(line) && printedCount++ < MAX_LOGGED_ERRORS)
      console.error(line);
  for (const line of rejections.formatSummary().slice(0, MAX_LOGGED_ERRORS)) console.log(line);
}

function readLines(file: string): AsyncIterable<string> {
  return createInterface({ input: createReadStream(file), crlfDelay: Infinity });
}
