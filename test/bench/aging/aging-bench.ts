/** Compresses a year of writes and deletes on real processes, and checks that no cost grows with age. */
import { writeFileSync } from 'node:fs';
import os from 'node:os';
import path from 'node:path';
import { readDhtVersion } from '../compare/builds.ts';
import { checkMachine, describeMachine } from '../compare/compare-bench.ts';
import { formatValue } from '../compare/results.ts';
import { Sandbox } from '../compare/sandbox.ts';
import { S3_PROFILE } from '../compare/systems.ts';
import { ageServer } from './aging-run.ts';
import { AgingServer } from './aging-server.ts';
import { renderAgingChart } from './chart.ts';
import {
  FIRST_STEADY_DAY,
  formatGrowth,
  isFlat,
  QUANTITIES,
  QUANTITY_IDS,
  RETENTION_DAYS,
  summarizePeriods,
  type AgingRun,
} from './results.ts';
import { createScaledBuild, JOB_INTERVAL_DAYS, SIZE_DIVISOR, type ScaledConstant } from './scaled-build.ts';

const ROOT = path.resolve(import.meta.dirname, '../../..');
/** A baseline, a period with restarts, and one to compare. */
const SHORT_DAYS = FIRST_STEADY_DAY + 3 * RETENTION_DAYS;
const FULL_DAYS = 365;

export interface AgingOptions {
  readonly driveCounts: readonly number[];
  readonly isShort: boolean;
  /** Real milliseconds per day. */
  readonly dayMs: number;
  /** A built checkout to measure instead of this one. */
  readonly checkout: string | undefined;
  /** Whether to update the chart in docs/reference/performance.md. */
  readonly shouldWrite: boolean;
}

/** Prints progress to stderr and the results to stdout. Sets the exit code to 1 unless every quantity is flat. */
export async function runAgingBench(options: AgingOptions): Promise<void> {
  const { driveCounts, isShort, dayMs, checkout, shouldWrite } = options;
  checkMachine();
  const subject = checkout ?? `${readDhtVersion()}, S3 profile ${S3_PROFILE}`;
  const subtitle = `${dayMs / 1000} s per day; dht ${subject}; ${describeMachine()}`;
  const build = new Sandbox();
  reportScaling(createScaledBuild(checkout ?? ROOT, build.directory, dayMs), dayMs);
  const runs: AgingRun[] = [];
  for (const driveCount of driveCounts) {
    const run = await measureHost(build.directory, driveCount, isShort ? SHORT_DAYS : FULL_DAYS, dayMs);
    reportRun(run);
    runs.push(run);
  }
  await build.close();
  const file = shouldWrite
    ? path.join(ROOT, 'docs/reference/aging.svg')
    : path.join(os.tmpdir(), `dht-aging-${process.pid}.svg`);
  writeFileSync(file, renderAgingChart(runs, subtitle));
  console.log(`Chart: ${file}`);
  if (!runs.every(({ series }) => Object.values(series).every(isFlat))) process.exitCode = 1;
}

async function measureHost(build: string, driveCount: number, days: number, dayMs: number): Promise<AgingRun> {
  const name = driveCount === 1 ? '1 drive' : `${driveCount} drives`;
  console.error(`Aging ${name} for ${days} days`);
  const sandbox = new Sandbox();
  const server = await AgingServer.create(sandbox, build, driveCount);
  try {
    return { name, ...(await ageServer(server, days, dayMs)) };
  } catch (error) {
    console.error(sandbox.readLogTails());
    throw new Error(`Failed to age ${name}`, { cause: error });
  } finally {
    await server.client.close();
    await sandbox.close();
  }
}

function reportScaling(constants: readonly ScaledConstant[], dayMs: number): void {
  console.error(
    `A day lasts ${dayMs} ms. Shorter periods last a day, or ${JOB_INTERVAL_DAYS} between the runs of a job. ` +
      'Timeouts are unchanged.\n' +
      `Segments, checkpoint intervals, caches and tombstone watermarks have 1/${SIZE_DIVISOR} of their size.`,
  );
  for (const { file, name, from, to } of constants)
    console.error(`  ${path.basename(file)} ${name}: ${from} -> ${Number(to.toFixed(2))}`);
}

function reportRun({ name, series }: AgingRun): void {
  console.log(`${name}: largest rise, and the means of ${RETENTION_DAYS} days after day ${FIRST_STEADY_DAY}`);
  for (const id of QUANTITY_IDS) {
    const { label, unit } = QUANTITIES[id];
    const verdict = `${isFlat(series[id]) ? 'flat ' : 'GROWS'} ${formatGrowth(series[id]).padStart(5)}`;
    const means = summarizePeriods(series[id]).map(([, value]) => formatValue(value));
    console.log(`  ${label.padEnd(22)}${verdict}  ${means.join(' ')} (${unit})`);
  }
}
