/** Expiration never overtakes replication. scripts/mutation/archive.mutants.ts shows that these seeds detect it. */
import { expect, test } from '@jest/globals';
import { runComponentSeeds } from '../harness/component-swarm.ts';

test('an expired or confirmed version has its copy, and every copied version expires', async () => {
  const violations: string[] = [];
  const { counts } = await runComponentSeeds('archive', 1, 6, 1, (seed, text) => violations.push(`${seed}: ${text}`));
  expect(violations).toEqual([]);
  for (const event of ['crashes', 'moves', 'losses', 'expirations in an outage'])
    expect([event, counts[event]]).not.toEqual([event, 0]);
});
