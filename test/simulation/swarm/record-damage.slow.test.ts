/** `npm run test:release -- swarm` runs many more seeds. */
import { expect, test } from '@jest/globals';
import { runRecordDamageSimulation } from '../harness/record-damage-run.ts';

test.each([1, 2, 3])(
  'a corrupt record is repaired or lost, but never absent or older, for seed %i',
  async (seed) => {
    expect((await runRecordDamageSimulation(seed)).violation).toBeNull();
  },
  120_000,
);
