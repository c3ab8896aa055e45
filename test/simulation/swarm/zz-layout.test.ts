import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { createSwarmRun } from '../harness/swarm-run.ts';
test('seeds', async () => {
  const bad = [];
  for (let seed = 1; seed <= 200; seed++) {
    const { violations } = await createSwarmRun({ seed, linesMax: 0, rules: ALL_RULES }).run();
    if (violations.length) bad.push([seed, violations[0].slice(0, 400)]);
  }
  expect(bad).toEqual([]);
}, 500000);
