/**
 * Entry point of `npm run sim:swarm` (swarm testing). Runs a range of seeds, each with a different mix of faults, on
 * full nodes or on a single component. Prints progress, failing seeds with replay commands, and counters. `--twice N`
 * reruns every Nth full-node seed and compares the trace digests to detect nondeterminism.
 */
import { spawn } from 'node:child_process';
// oxlint-disable-next-line no-restricted-imports -- Picks the first seed, outside any simulation.
import { randomInt } from 'node:crypto';
import { exitWithUsage, parseToolArguments } from '../../support/tool-arguments.ts';
import {
  addComponentTotals,
  CODED_COMPONENTS,
  COMPONENTS,
  NO_COMPONENT_TOTALS,
  runComponentSeeds,
  type Component,
  type ComponentTotals,
} from './component-swarm.ts';
import { formatErrorStack } from './simulation.ts';
import { createCaseRun, seedToCase } from './swarm-run.ts';
import type { SwarmTotals } from './swarm-summary.ts';
import { addRun, addTotals, NO_TOTALS, formatTotals } from './swarm-summary.ts';
import type { FullNodeRun } from './full-node-run.ts';

const SEEDS_PER_PROGRESS_LINE = 25;
/** A process stops after this many failing seeds. */
const MAX_FAILED_SEEDS = 10;
/** Number of seeds between progress lines when a single component is simulated. */
const COMPONENT_BATCH_SIZE = 1_000;
const HOSTS_BATCH_SIZE = 50;
/** Above the seeds that development and CI have already run. */
const RANDOM_SEED_MIN = 1_000_000;
const RANDOM_SEED_MAX = 1_000_000_000;

/** Results for a range of seeds. */
interface BatchResult {
  readonly failed: number;
  readonly totals: SwarmTotals;
  readonly component: ComponentTotals;
}

const EMPTY_RESULT: BatchResult = { failed: 0, totals: NO_TOTALS, component: NO_COMPONENT_TOTALS };

/** Runs full-node seeds in this process. */
async function runSeeds(from: number, seeds: number, rerunInterval: number): Promise<BatchResult> {
  let totals = NO_TOTALS;
  let failed = 0;
  let currentRun: FullNodeRun | null = null;
  process.on('unhandledRejection', (error) => currentRun?.abort(`unhandled rejection: ${formatErrorStack(error)}`));
  for (let seed = from; seed < from + seeds && failed < MAX_FAILED_SEEDS; seed++) {
    currentRun = createCaseRun(seedToCase(seed, [], code), 0);
    const result = await currentRun.run();
    const violations = [...result.violations];
    if (rerunInterval > 0 && seed % rerunInterval === 0) {
      currentRun = createCaseRun(seedToCase(seed, [], code), 0);
      const rerun = await currentRun.run();
      if (rerun.digest !== result.digest)
        violations.push(`nondeterministic run: digests ${result.digest} and ${rerun.digest} differ`);
    }
    totals = addRun(totals, result);
    if (violations.length > 0) {
      failed++;
      const replay = ['npm run sim -- --seed', seed, ...codeArgs].join(' ');
      console.log(`seed ${seed} FAILED (replay: ${replay}; minimize: ${replay} --shrink)`);
      for (const violation of violations) console.log(`  ${violation}`);
    }
    if (totals.seeds % SEEDS_PER_PROGRESS_LINE === 0)
      console.log(`${totals.seeds} of ${seeds} seeds from ${from} done, ${failed} failed`);
  }
  return { ...EMPTY_RESULT, totals, failed };
}

async function runComponentBatch(component: Component, from: number, seeds: number): Promise<BatchResult> {
  let totals = NO_COMPONENT_TOTALS;
  const batchSize = component === 'hosts' ? HOSTS_BATCH_SIZE : COMPONENT_BATCH_SIZE;
  for (let done = 0; done < seeds && totals.failed < MAX_FAILED_SEEDS; done += batchSize) {
    const chunk = await runComponentSeeds(
      component,
      from + done,
      Math.min(batchSize, seeds - done),
      MAX_FAILED_SEEDS,
      (seed, violation) => {
        const replay = [`npm run sim:swarm -- --part ${component} --from ${seed} --seeds 1`, ...codeArgs].join(' ');
        console.log(`seed ${seed} of ${component} FAILED (replay: ${replay})\n  ${violation}`);
      },
      code,
    );
    totals = addComponentTotals(totals, chunk);
    console.log(`${totals.seeds} of ${seeds} seeds of ${component} from ${from} done, ${totals.failed} failed`);
  }
  return { ...EMPTY_RESULT, failed: totals.failed, component: totals };
}

/** Splits the seeds across child processes. */
async function runJobs(from: number, seeds: number, jobs: number, extraArgs: readonly string[]): Promise<BatchResult> {
  const seedsPerJob = Math.ceil(seeds / jobs);
  const batches = Array.from({ length: jobs }, (_, job) => ({
    from: from + job * seedsPerJob,
    seeds: Math.min(seedsPerJob, seeds - job * seedsPerJob),
  }));
  const results = await Promise.all(
    batches
      .filter((batch) => batch.seeds > 0)
      .map(
        (batch) =>
          new Promise<BatchResult>((resolve, reject) => {
            const args = [
              import.meta.filename,
              '--from',
              String(batch.from),
              '--seeds',
              String(batch.seeds),
              '--jobs',
              '1',
              '--json',
              ...extraArgs,
            ];
            const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
            let pending = '';
            child.stdout.setEncoding('utf8');
            child.stdout.on('data', (text: string) => {
              const lines = (pending + text).split('\n');
              pending = lines.pop() ?? '';
              for (const line of lines) {
                if (line.startsWith('{')) resolve(JSON.parse(line) as BatchResult);
                else console.log(line);
              }
            });
            child.on('error', reject);
            child.on('close', (code) =>
              reject(new Error(`the process for seeds from ${batch.from} exited with code ${String(code)}`)),
            );
          }),
      ),
  );
  return results.reduce(
    (a, b) => ({
      failed: a.failed + b.failed,
      totals: addTotals(a.totals, b.totals),
      component: addComponentTotals(a.component, b.component),
    }),
    EMPTY_RESULT,
  );
}

const USAGE = `Usage: npm run sim:swarm -- [--seeds 100] [OPTION...]

Runs many seeds, each with its own fault mix, and prints the failures. Exits with code 1 if a seed fails.
  --seeds 100       number of seeds
  --from 1          first seed, or "random"
  --jobs 1          number of parallel processes
  --part NAME       simulate one component: ${COMPONENTS.join(', ')}
  --code K+M        erasure-code the cluster; "random" lets each seed choose, and some change the code
  --twice 0         rerun every Nth seed and compare digests (0 disables)
  --json            print the totals as JSON on the last line`;

const { values } = parseToolArguments(USAGE, {
  options: {
    seeds: { type: 'string', default: '100' },
    from: { type: 'string' },
    jobs: { type: 'string', default: '1' },
    code: { type: 'string' },
    part: { type: 'string' },
    twice: { type: 'string', default: '0' },
    json: { type: 'boolean', default: false },
  },
});
const component = values.part === undefined ? null : COMPONENTS.find((name) => name === values.part);
if (component === undefined)
  exitWithUsage(USAGE, `unknown component "${String(values.part)}"; expected one of: ${COMPONENTS.join(', ')}`);
const { code } = values;
const codeArgs = code === undefined ? [] : ['--code', code];
if (code !== undefined && component !== null && !CODED_COMPONENTS.includes(component))
  exitWithUsage(USAGE, `"${component}" cannot run with a code`);
const [from, seeds, jobs, twice] = [
  values.from === 'random' ? randomInt(RANDOM_SEED_MIN, RANDOM_SEED_MAX) : Number(values.from ?? 1),
  Number(values.seeds),
  Number(values.jobs),
  Number(values.twice),
];
if (![from, seeds, jobs, twice].every(Number.isSafeInteger)) exitWithUsage(USAGE, 'expected an integer');
if (values.from === 'random') console.log(`first seed: ${from} (repeat with --from ${from})`);
const startedSeconds = process.uptime();

async function runAll(): Promise<BatchResult> {
  if (jobs > 1)
    return await runJobs(from, seeds, jobs, [
      ...(component === null ? [] : ['--part', component as string]),
      ...codeArgs,
      '--twice',
      String(twice),
    ]);
  return component === null
    ? await runSeeds(from, seeds, twice)
    : await runComponentBatch(component as Component, from, seeds);
}

const result = await runAll();
if (values.json) {
  console.log(JSON.stringify(result));
} else {
  const { totals } = result;
  const seedCount = component === null ? totals.seeds : result.component.seeds;
  console.log(
    component === null
      ? formatTotals(totals)
      : `${seedCount} seeds of ${component}: ${Object.entries(result.component.counts)
          .map(([name, count]) => `${count} ${name}`)
          .join(', ')}`,
  );
  console.log(`${result.failed} seeds failed; ${(seedCount / (process.uptime() - startedSeconds)).toFixed(1)} seeds/s`);
}
process.exitCode = result.failed === 0 ? 0 : 1;
