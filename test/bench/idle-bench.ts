/** Measures the CPU usage of an idle three-node cluster. */
import { setTimeout as sleep } from 'node:timers/promises';
import { readCpuSeconds } from '../support/process-time.ts';
import { RealRing } from '../support/real-ring.ts';
import type { Report } from './report.ts';

/**
 * A new node preallocates its reserved disk space about two minutes after startup. The measurement starts after that.
 */
const WARMUP_MS = 150_000;
const MEASUREMENT_MINUTES = 2;

export async function runIdleBench(report: Report): Promise<void> {
  const cluster = await RealRing.create({ isBuilt: true });
  const totalCpuSeconds = async (): Promise<number> =>
    (await Promise.all(cluster.nodes.map((node) => readCpuSeconds(node.process?.pid ?? 0)))).reduce((a, b) => a + b);
  try {
    await cluster.startStable(3);
    console.log(
      `waiting ${WARMUP_MS / 1000} s for the nodes to settle, then measuring for ${MEASUREMENT_MINUTES} minutes`,
    );
    await sleep(WARMUP_MS);
    const before = await totalCpuSeconds();
    await sleep(MEASUREMENT_MINUTES * 60_000);
    report({
      label: 'idle: CPU seconds per minute, three nodes',
      perSecond: ((await totalCpuSeconds()) - before) / MEASUREMENT_MINUTES,
    });
  } finally {
    await cluster.stop();
  }
}
