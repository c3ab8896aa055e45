/**
 * The object model has no rule flags. Instead, each mutant in scripts/mutation/object-model.mutants.ts must make one of
 * these seeds fail. After a change to the model or the workload, a surviving mutant needs a new seed (README.md).
 */
import { expect, test } from '@jest/globals';
import { runS3Simulation } from '../harness/s3/s3-run.ts';

const SEEDS = [
  1, 2, 3, 5, 7, 13, 14, 16, 21, 23, 30, 33, 41, 44, 49, 61, 65, 66, 72, 73, 83, 109, 110, 112, 117, 120, 123, 125, 136,
  158, 168, 173, 201, 203, 227, 236, 260, 264, 319, 397, 477, 494, 903, 998, 1370853, 8433234,
];

test.each(SEEDS)('the S3 invariants hold for seed %i', async (seed) => {
  expect((await runS3Simulation(seed)).violation).toBeNull();
});
