/**
 * Measures 64 MiB puts and gets at concurrency 4 on a local three-node cluster, with and without peer TLS. The baseline
 * is writing and fsyncing three local files in the same run.
 */
import { peakResidentMiB } from '../support/process-memory.ts';
import { RealRing } from '../support/real-ring.ts';
import { IN_FLIGHT, putAndGetFiles, measureDiskBaseline, type Rate } from './large-files.ts';
import type { Report } from './report.ts';

const SECONDS = Number(process.env['BENCH_SECONDS'] ?? 6);
/** Performance targets, in MB/s and MiB. */
const BUDGET = { put: 250, get: 1000 };
const RESIDENT_BUDGET_MIB = 300;

export async function runLargeBench(report: Report): Promise<void> {
  const baseline = await measureDiskBaseline(SECONDS);
  report({
    label: 'baseline: write + fsync three 64 MiB files, MB/s',
    concurrency: IN_FLIGHT,
    perSecond: baseline.megabytesPerSecond,
  });
  for (const isInsecure of [false, true]) await benchCluster(isInsecure, baseline, report);
}

async function benchCluster(isInsecure: boolean, baseline: Rate, report: Report): Promise<void> {
  const label = `3 nodes${isInsecure ? ' without TLS' : ''}`;
  const cluster = await RealRing.create({ isInsecure });
  try {
    await cluster.startStable(3);
    const { put, get } = await putAndGetFiles(cluster, SECONDS);
    report({
      label: `${label}: put 64 MiB, MB/s`,
      concurrency: IN_FLIGHT,
      perSecond: put.megabytesPerSecond,
      failures: put.failures,
      ratioToBaseline: put.megabytesPerSecond / baseline.megabytesPerSecond,
      budget: BUDGET.put,
    });
    report({
      label: `${label}: get 64 MiB, MB/s`,
      concurrency: IN_FLIGHT,
      perSecond: get.megabytesPerSecond,
      failures: get.failures,
      budget: BUDGET.get,
    });
    const peaks = await Promise.all(cluster.nodes.map((node) => peakResidentMiB(node.process?.pid ?? 0)));
    report({
      label: `${label}: peak node RSS, MiB`,
      perSecond: Math.max(...peaks),
      budget: RESIDENT_BUDGET_MIB,
    });
  } finally {
    await cluster.stop();
  }
}
