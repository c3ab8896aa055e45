/**
 * Runs the benchmarks sequentially and prints one table. Results are noisy, so compare rows within a run and use the
 * ratios to the baselines. `compare`, `repair`, `join` and `idle` run only when named.
 */
import { execSync } from 'node:child_process';
import { runBalanceBench } from './balance-bench.ts';
import { runCompareBench } from './compare-bench.ts';
import { runIdleBench } from './idle-bench.ts';
import { runIndexMemoryBench } from './index-memory-bench.ts';
import { runJoinBench } from './join-bench.ts';
import { runLargeBench } from './large-bench.ts';
import { runListBench } from './list-bench.ts';
import { runPeerBench } from './peer-bench.ts';
import { runRepairBench } from './repair-bench.ts';
import { formatRow, type Report } from './report.ts';
import { runRestartBench } from './restart-bench.ts';
import { runRingBench } from './ring-bench.ts';
import { runS3Bench } from './s3-bench.ts';
import { runStoreBench } from './store-bench.ts';
import { exitWithUsage, parseToolArguments } from '../support/tool-arguments.ts';

const BENCHES: Readonly<Record<string, (report: Report) => void | Promise<void>>> = {
  balance: runBalanceBench,
  store: runStoreBench,
  memory: runIndexMemoryBench,
  restart: runRestartBench,
  peer: runPeerBench,
  ring: runRingBench,
  large: runLargeBench,
  list: runListBench,
  s3: runS3Bench,
};

const OPT_IN_BENCHES = ['compare', 'repair', 'join', 'idle'];

const USAGE = `Usage: npm run bench -- [NAME...] [--rounds 3] [--seconds 5] [--gib 1]

Benchmarks: ${[...Object.keys(BENCHES), ...OPT_IN_BENCHES].join(', ')}.
With no names, runs all except the last four.

  --rounds 3        compare: number of rounds; medians are reported
  --seconds 5       compare: duration of each measurement
  --gib 1           repair, join: data set size`;

const { values, positionals: selected } = parseToolArguments(USAGE, {
  allowPositionals: true,
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '5' },
    gib: { type: 'string', default: '1' },
  },
});
const unknown = selected.filter((name) => !OPT_IN_BENCHES.includes(name) && BENCHES[name] === undefined);
if (unknown.length > 0) exitWithUsage(USAGE, `Unknown benchmark: ${unknown.join(', ')}`);
// The opt-in benchmarks measure the compiled build.
if (selected.some((name) => OPT_IN_BENCHES.includes(name))) execSync('npm run --silent build', { stdio: 'inherit' });
for (const [name, run] of Object.entries(BENCHES)) {
  if (selected.length > 0 && !selected.includes(name)) continue;
  console.log(`-- ${name}`);
  await run((row) => {
    console.log(formatRow(row));
  });
}
if (selected.includes('compare')) {
  console.log('-- compare');
  await runCompareBench(Number(values.rounds), Number(values.seconds));
}
const print: Report = (row) => {
  console.log(formatRow(row));
};
if (selected.includes('repair')) {
  console.log('-- repair');
  await runRepairBench(print, { gib: Number(values.gib) });
}
if (selected.includes('join')) {
  console.log('-- join');
  await runJoinBench(print, { gib: Number(values.gib) });
}
if (selected.includes('idle')) {
  console.log('-- idle');
  await runIdleBench(print);
}
