/** What a ring of three costs while nobody uses it. */
import { setTimeout as sleep } from 'node:timers/promises';
import { processorSeconds } from '../support/process-time.ts';
import { RealRing } from '../support/real-ring.ts';
import type { Report } from './report.ts';

/** A new node writes its ballast file in its second minute. */
const SETTLE_MS = 150_000;
const MINUTES = 2;

export async function runIdleBench(report: Report): Promise<void> {
  const ring = await RealRing.create({ isBuilt: true });
  const spent = async (): Promise<number> =>
    (await Promise.all(ring.nodes.map((node) => processorSeconds(node.process?.pid ?? 0)))).reduce((a, b) => a + b);
  try {
    await ring.startStable(3);
    console.log(`waiting ${SETTLE_MS / 1000} s for the nodes to settle, then measuring for ${MINUTES} minutes`);
    await sleep(SETTLE_MS);
    const before = await spent();
    await sleep(MINUTES * 60_000);
    report({ what: 'idle: CPU seconds a minute, three nodes', perSecond: ((await spent()) - before) / MINUTES });
  } finally {
    await ring.stop();
  }
}
