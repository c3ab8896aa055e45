/** Wakeups and file calls are nearly all of the CPU usage of an idle node, so they have a budget too. */
import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import type { Clock } from '../../../src/common/ports/clock.ts';
import { Scenario } from '../../support/scenario.ts';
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
    // The ballast is allocated in the second minute.
    await cluster.sim.clock.sleep(3 * MINUTE_MS);
    costs = { timers: 0, fileCalls: 0 };
    await cluster.sim.clock.sleep(MINUTE_MS);
    return { ...costs };
  };
  const { timers, fileCalls } = await runAtScale(1, measure, {
    wrapClock,
    wrapDisk: (disk) => watchDisk(disk, () => costs.fileCalls++),
  });
  expect(timers).toBeLessThanOrEqual(118);
  expect(fileCalls).toBeLessThanOrEqual(60);
});

test.each([0, 3_300, 6_600])('a single node that has slept for 20 s and %i ms monitors its first peer', async (ms) => {
  const scenario = new Scenario(ALL_RULES);
  const violations = await scenario.run(async () => {
    const first = scenario.addNode('node:1', [], 1);
    await scenario.sleep(20_000 + ms);
    scenario.addNode('node:2', ['node:1'], 0);
    const listLiveness = (): string[] =>
      scenario
        .getInstance(first)
        .service.ring()
        .members.map(({ liveness }) => liveness);
    await scenario.waitUntil(() => listLiveness().join() === 'alive,alive', 'the peer has joined');
    await scenario.waitUntilQuiescent();
    scenario.network.partition(['node:1'], ['node:2']);
    await scenario.sleep(3_000);
    expect(listLiveness()).not.toEqual(['alive', 'alive']);
  });
  expect(violations).toEqual([]);
});
