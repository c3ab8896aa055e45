/**
 * Entry point of `npm run sim`. Replays one cluster simulation from a seed or a saved test case, and prints its
 * transcript, counters and digest. `--shrink` first minimizes a failing run, saves it as a test case file, and prints
 * its message sequence chart.
 */
import { ALL_RULES, type Rules } from '../../../src/common/domain/rules.ts';
import { parseToolArguments } from '../../support/tool-arguments.ts';
import { readRunCase, writeCase } from '../../support/case-file.ts';
import { formatFault } from './fault.ts';
import { MessageChart } from './message-chart.ts';
import { shrinkRun } from './shrink-run.ts';
import { formatErrorStack } from './simulation.ts';
import { seedToCase, createCaseRun } from './swarm-run.ts';
import { addRun, NO_TOTALS, formatTotals } from './swarm-summary.ts';
import type { FullNodeRun } from './full-node-run.ts';

const SHRINK_OPTIONS = { runsMax: 600, timingVariations: 2 };
const CHART_ROWS = '150';

const USAGE = `Usage: npm run sim -- [--seed 1] [OPTION...]

Deterministically replays one full-node run. Exits with code 1 on a violation.
  --seed 1          seed to run
  --code K+M        erasure-code the cluster; "random" lets the seed choose the code
  --case FILE       run a case file instead of a seed
  --lines 20000     maximum transcript lines to print
  --drop RULE,...   disable these protocol rules
  --chart ROWS      print a message sequence chart instead of the transcript
  --shrink          minimize a failing run and save it as a case file
  --out FILE        output path for --shrink`;

const { values } = parseToolArguments(USAGE, {
  options: {
    seed: { type: 'string', default: '1' },
    code: { type: 'string' },
    case: { type: 'string' },
    lines: { type: 'string', default: '20000' },
    drop: { type: 'string', default: '' },
    chart: { type: 'string' },
    shrink: { type: 'boolean', default: false },
    out: { type: 'string' },
  },
});

let currentRun: FullNodeRun | null = null;
process.on('unhandledRejection', (error) => currentRun?.abort(`unhandled rejection: ${formatErrorStack(error)}`));

const disabledRules = values.drop
  .split(',')
  .filter((rule): rule is keyof Rules & string => rule !== '' && rule in ALL_RULES);
const linesMax = Number(values.lines);

/** Executes and prints the run. Returns whether it passed. */
async function runAndPrint(run: FullNodeRun, chart: MessageChart | null): Promise<boolean> {
  currentRun = run;
  if (chart !== null) run.observe(chart);
  const result = await run.run();
  if (chart === null) for (const line of result.lines) console.log(line);
  else console.log(chart.toText());
  console.log(formatTotals(addRun(NO_TOTALS, result)));
  for (const violation of result.violations) console.log(`VIOLATION ${violation}`);
  console.log(`digest ${result.digest}`);
  return result.violations.length === 0;
}

const initialCase =
  values.case === undefined ? seedToCase(Number(values.seed), disabledRules, values.code) : readRunCase(values.case);
let hasPassed: boolean;
if (values.shrink) {
  const minimalCase = await shrinkRun(
    initialCase,
    SHRINK_OPTIONS,
    (run) => {
      currentRun = run;
    },
    (text) => {
      console.error(text);
    },
  );
  if (minimalCase === null) {
    console.log('nothing to shrink: the run passes');
    hasPassed = true;
  } else {
    const file = values.out ?? `sim-case-${minimalCase.seed}.json`;
    await writeCase(file, minimalCase);
    hasPassed = await runAndPrint(createCaseRun(minimalCase, 0), new MessageChart(Number(values.chart ?? CHART_ROWS)));
    console.log(
      `${minimalCase.plan.faults.length} faults: ` +
        `${minimalCase.plan.faults.map(({ atMs, fault }) => `${atMs} ms ${formatFault(fault)}`).join('; ')}`,
    );
    console.log(`${minimalCase.operations.length} operations`);
    console.log(`replay: npm run sim -- --case ${file}`);
  }
} else {
  const chart = values.chart === undefined ? null : new MessageChart(Number(values.chart));
  hasPassed = await runAndPrint(createCaseRun(initialCase, linesMax), chart);
}
process.exitCode = hasPassed ? 0 : 1;
