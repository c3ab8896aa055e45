/**
 * All benchmarks, one after the other, as one table: `npm run bench [-- store memory restart balance peer ring large
 * list s3]`. Machines are noisy: compare rows of one run, and the ratios to the plain way of doing the same. `compare`,
 * `repair`, `join` and `idle` run only when they are named.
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
import { rowText, type Report } from './report.ts';
import { runRestartBench } from './restart-bench.ts';
import { runRingBench } from './ring-bench.ts';
import { runS3Bench } from './s3-bench.ts';
import { runStoreBench } from './store-bench.ts';
import { endWithUsage, toolArguments } from '../support/tool-arguments.ts';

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

const ONLY_NAMED = ['compare', 'repair', 'join', 'idle'];

const USAGE = `Usage: npm run bench -- [NAME...] [--rounds 3] [--seconds 5] [--gib 1]

Runs those that are named: ${[...Object.keys(BENCHES), ...ONLY_NAMED].join(', ')};
without a name all but the last four.

  --rounds 3        compare: how often everything is measured; medians are printed
  --seconds 5       compare: for each measurement
  --gib 1           repair, join: data`;

const { values, positionals: wanted } = toolArguments(USAGE, {
  allowPositionals: true,
  options: {
    rounds: { type: 'string', default: '3' },
    seconds: { type: 'string', default: '5' },
    gib: { type: 'string', default: '1' },
  },
});
const unknown = wanted.filter((name) => !ONLY_NAMED.includes(name) && BENCHES[name] === undefined);
if (unknown.length > 0) endWithUsage(USAGE, `no such benchmark: ${unknown.join(', ')}`);
// These measure the program as it is shipped.
if (wanted.some((name) => ONLY_NAMED.includes(name))) execSync('npm run --silent build', { stdio: 'inherit' });
for (const [name, run] of Object.entries(BENCHES)) {
  if (wanted.length > 0 && !wanted.includes(name)) continue;
  console.log(`-- ${name}`);
  await run((row) => {
    console.log(rowText(row));
  });
}
if (wanted.includes('compare')) {
  console.log('-- compare');
  await runCompareBench(Number(values.rounds), Number(values.seconds));
}
const print: Report = (row) => {
  console.log(rowText(row));
};
if (wanted.includes('repair')) {
  console.log('-- repair');
  await runRepairBench(print, { gib: Number(values.gib) });
}
if (wanted.includes('join')) {
  console.log('-- join');
  await runJoinBench(print, { gib: Number(values.gib) });
}
if (wanted.includes('idle')) {
  console.log('-- idle');
  await runIdleBench(print);
}
