/** What a ring costs that nobody uses: each wake-up of a process costs more than what it then does. */
import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { Scenario } from '../../support/scenario.ts';

const SECONDS = 60;
/** A second, for each of three nodes: four pings and their answers, and what each node looks after. */
const WAKES_MAX = 7;

test('a ring at rest wakes its nodes for pings and little else', async () => {
  const scenario = new Scenario(ALL_RULES);
  const wakes = new Set<number>();
  const violations = await scenario.run(async () => {
    await scenario.found(['node:1', 'node:2', 'node:3']);
    const { clock } = scenario.sim;
    const after = clock.after.bind(clock);
    clock.after = (delayMs, fn) =>
      after(delayMs, () => {
        wakes.add(clock.nowMs());
        fn();
      });
    await scenario.sleep(SECONDS * 1000);
  });
  expect(violations).toEqual([]);
  expect(wakes.size / SECONDS / 3).toBeLessThan(WAKES_MAX);
});
