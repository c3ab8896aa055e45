/** Checks that an idle cluster has few timer wakeups, because wakeups dominate idle CPU usage. */
import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../../src/common/domain/rules.ts';
import { Scenario } from '../../../support/scenario.ts';

const DURATION_SECONDS = 60;
/** Per node, in a three-node cluster. Covers four pings, their replies and background maintenance. */
const MAX_WAKEUPS_PER_SECOND = 7;

test('each node of an idle cluster has fewer than seven timer wakeups per second', async () => {
  const scenario = new Scenario(ALL_RULES);
  const wakeups = new Set<number>();
  const violations = await scenario.run(async () => {
    await scenario.bootstrap(['node:1', 'node:2', 'node:3']);
    const { clock } = scenario.sim;
    const scheduleTimer = clock.after.bind(clock);
    clock.after = (delayMs, fn) =>
      scheduleTimer(delayMs, () => {
        wakeups.add(clock.nowMs());
        fn();
      });
    await scenario.sleep(DURATION_SECONDS * 1000);
  });
  expect(violations).toEqual([]);
  expect(wakeups.size / DURATION_SECONDS / 3).toBeLessThan(MAX_WAKEUPS_PER_SECOND);
});
