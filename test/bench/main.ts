/**
 * Runs the benchmarks sequentially and prints one table. Results are noisy, so compare rows within a run and use the
 * ratios to the baselines.
 */
import { execSync } from 'node:child_process';
import { BODY_LIMITS } from '../../src/common/domain/bodies/body-limits.ts';
import { getErrorMessage } from '../../src/common/domain/errors/caught-errors.ts';
import { runAgingBench } from './aging/aging-bench.ts';
import { runCodeCostsBench } from './code-costs-bench.ts';
import { runCodecBench } from './codec-bench.ts';
import { runCompareBench } from './compare/compare-bench.ts';
import { COMPARE_FLAGS, COMPARE_USAGE, parseCompareOptions, type CompareOptions } from './compare/options.ts';
import { runCompleteUploadBench } from './complete-upload-bench.ts';
import { runExpiryBench } from './expiry-bench.ts';
import { DISK_BENCH } from './hardware/disk-bench.ts';
import { runHardwareBench } from './hardware/hardware-bench.ts';
import { isolateMounts } from './hardware/model-drive.ts';
import { NETWORK_BENCH } from './hardware/network-bench.ts';
import { MIN_KEYS, runIndexBench } from './index/index-bench.ts';
import { runLogBench } from './log-bench.ts';
import { MILLION_MEASUREMENTS, MIN_OBJECTS, runMillionBench, type MillionOptions } from './million-bench.ts';
import { runObjectModelBench } from './object-model-bench.ts';
import { runPeerBench } from './peer-bench.ts';
import { formatRow, type Report } from './report.ts';
import { runScaleBench } from './scale-bench.ts';
import { runStartupBench } from './startup-bench.ts';
import { runStoreBench } from './store-bench.ts';
import { exitWithUsage, parseToolArguments } from '../support/tool-arguments.ts';

const build = (): void => void execSync('npm run --silent build', { stdio: 'inherit' });

const BENCHES: Readonly<Record<string, (report: Report) => void | Promise<void>>> = {
  store: runStoreBench,
  log: runLogBench,
  codec: runCodecBench,
  peer: runPeerBench,
  million: (report) => {
    const options = parseMillionOptions();
    build();
    return runMillionBench(report, options);
  },
  'complete-upload': runCompleteUploadBench,
  scale: () => runScaleBench(nodeCounts, values.kinds),
  'code-costs': runCodeCostsBench,
  'object-model': (report) => {
    build();
    return runObjectModelBench(report);
  },
  expiry: (report) => {
    build();
    return runExpiryBench(report);
  },
  startup: (report) => {
    build();
    return runStartupBench(report, idleSeconds);
  },
  compare: () => {
    build();
    return runCompareBench(readCompareOptions());
  },
  aging: () => {
    if (values.baseline === undefined) build();
    return runAgingBench({
      driveCounts,
      dayMs,
      isShort: values.short,
      checkout: values.baseline,
      shouldWrite: values.write,
    });
  },
  index: (report) => {
    build();
    return runIndexBench(report, { keyCounts, directory: values['data-dir'] });
  },
  disks: () => {
    build();
    return runHardwareBench(DISK_BENCH);
  },
  network: () => {
    build();
    return runHardwareBench(NETWORK_BENCH);
  },
};
/** These check targets, and have a release suite of their own. */
const ONLY_BY_NAME = ['aging', 'index', 'disks', 'network'];

const USAGE = `Usage: npm run bench -- [NAME...] [OPTION...]

Benchmarks: ${Object.keys(BENCHES).join(', ')}.
With no names, runs all but ${ONLY_BY_NAME.join(', ')}, which fail if dht misses a target.
index and disks need root.

  --objects N       million: number of objects (1000000), at least ${MIN_OBJECTS}; measures at 10% and at 100%
  --size 1024       million: bytes per object, at most 262144
  --replicas 3      million: number of nodes, 1 to 3; each stores every object
  --clone           million: load through the storage engine of the stopped nodes instead of S3
  --keys 1,10,50    index: ascending millions of keys, from ${MIN_KEYS / 1e6}; each million takes 0.9 GB of disk
  --data-dir DIR    million, index: keep the data in DIR; a later run loads only what is missing
  --measure LIST    million: a subset of ${MILLION_MEASUREMENTS.join(',')}
  --idle 600        million, startup: seconds over which idle CPU use is averaged; with 0, startup skips that
  --nodes 3,12      scale: cluster sizes, from 3 to 200 (default 3,12,48,100)
  --kinds           scale: also list the traffic by message kind
  --baseline DIR    aging: a built checkout to measure instead of this one
  --drives 1,4      aging: the hosts to measure, by their drives: 1, 4 or both
  --short           aging: four months instead of a year
  --day 1.5         aging: seconds per day, at least 1; a busy machine needs more
  --write           aging: update the chart in docs/reference/performance.md

${COMPARE_USAGE}`;

const { values, positionals: selected } = parseToolArguments(USAGE, {
  allowPositionals: true,
  options: {
    objects: { type: 'string', default: '1000000' },
    size: { type: 'string', default: '1024' },
    replicas: { type: 'string', default: '3' },
    clone: { type: 'boolean', default: false },
    keys: { type: 'string', default: '1,10,50' },
    'data-dir': { type: 'string' },
    measure: { type: 'string', default: MILLION_MEASUREMENTS.join(',') },
    idle: { type: 'string', default: '600' },
    nodes: { type: 'string', default: '3,12,48,100' },
    kinds: { type: 'boolean', default: false },
    drives: { type: 'string', default: '1,4' },
    short: { type: 'boolean', default: false },
    day: { type: 'string', default: '1.5' },
    ...COMPARE_FLAGS,
  },
});
const idleSeconds = Number(values.idle);
const nodeCounts = values.nodes.split(',').map(Number);
if (!nodeCounts.every((count) => Number.isInteger(count) && count >= 3 && count <= 200))
  exitWithUsage(USAGE, `Invalid --nodes: ${values.nodes}`);
if (!['1', '4', '1,4'].includes(values.drives)) exitWithUsage(USAGE, `Invalid --drives: ${values.drives}`);
const driveCounts = values.drives.split(',').map(Number);
const dayMs = Math.round(1000 * Number(values.day));
if (!Number.isFinite(dayMs) || dayMs < 1000) exitWithUsage(USAGE, '--day must be at least 1');
const keyCounts = values.keys.split(',').map((millions) => Math.round(1e6 * Number(millions)));
if (!keyCounts.every((count, i) => Number.isInteger(count) && count >= (keyCounts[i - 1] ?? MIN_KEYS)))
  exitWithUsage(USAGE, `Invalid --keys: ${values.keys}`);
const unknown = selected.filter((name) => BENCHES[name] === undefined);
if (unknown.length > 0) exitWithUsage(USAGE, `Unknown benchmark: ${unknown.join(', ')}`);
const isSelected = (name: string): boolean =>
  selected.length > 0 ? selected.includes(name) : !ONLY_BY_NAME.includes(name);
if (values.write && !isSelected('compare') && !isSelected('aging'))
  exitWithUsage(USAGE, '--write applies only to compare and aging');
// Reject a wrong value before the other benchmarks have run.
if (isSelected('compare')) readCompareOptions();
if (selected.includes('disks') || selected.includes('index')) isolateMounts();
for (const [name, run] of Object.entries(BENCHES)) {
  if (!isSelected(name)) continue;
  console.log(`-- ${name}`);
  await run((row) => {
    console.log(formatRow(row));
  });
}

function readCompareOptions(): CompareOptions {
  try {
    return parseCompareOptions(values);
  } catch (error) {
    return exitWithUsage(USAGE, getErrorMessage(error));
  }
}

function parseMillionOptions(): MillionOptions {
  const objects = Number(values.objects);
  if (!Number.isInteger(objects) || objects < MIN_OBJECTS)
    exitWithUsage(USAGE, `--objects must be an integer of at least ${MIN_OBJECTS}`);
  const [objectBytes, nodeCount] = [Number(values.size), Number(values.replicas)];
  if (!Number.isInteger(objectBytes) || objectBytes < 1 || objectBytes > BODY_LIMITS.chunkBytes)
    exitWithUsage(USAGE, `Invalid --size: ${values.size}`);
  if (![1, 2, 3].includes(nodeCount)) exitWithUsage(USAGE, `Invalid --replicas: ${values.replicas}`);
  const measurements = values.measure.split(',');
  const invalid = measurements.find((name) => !MILLION_MEASUREMENTS.includes(name));
  if (invalid !== undefined) exitWithUsage(USAGE, `Unknown measurement: "${invalid}"`);
  return {
    objects,
    objectBytes,
    nodeCount,
    shouldClone: values.clone,
    directory: values['data-dir'],
    measurements,
    idleSeconds,
  };
}
