/** Wakeups and file calls are nearly all of the CPU usage of an idle node, so they have a budget too. */
import { expect, test } from '@jest/globals';
import type { Clock } from '../../../src/common/ports/clock.ts';
import { runAtScale, type ScaleCluster } from '../scale/scale-cluster.ts';
import { watchDisk } from './counters.ts';

const MINUTE_MS = 60_000;

test('a single node stays within its budget for an idle minute', async () => {
  let costs = { timers: 0, fileCalls: 0 };
  const wrapClock = (clock: Clock): Clock => ({
    monotonicNow: () => clock.monotonicNow(),
    wallNow: () => clock.wallNow(),
    after: (delayMs, fn) =>
      clock.after(delayMs, () => {
        costs.timers++;
        fn();
      }),
  });
  const measure = async (cluster: ScaleCluster): Promise<typeof costs> => {
    cluster.startBackgroundWork();
    await cluster.sim.clock.sleep(MINUTE_MS);
    costs = { timers: 0, fileCalls: 0 };
    await cluster.sim.clock.sleep(MINUTE_MS);
    return { ...costs };
  };
  const { timers, fileCalls } = await runAtScale(1, measure, {
    wrapClock,
    wrapDisk: (disk) => watchDisk(disk, () => costs.fileCalls++),
  });
  expect(timers).toBeLessThanOrEqual(180);
  expect(fileCalls).toBeLessThanOrEqual(80);
});
