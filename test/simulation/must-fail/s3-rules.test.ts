/**
 * The object model has no rule flags. Instead, a seed must fail for each mutant in
 * scripts/mutation/object-model.mutants.ts that names this file (README.md).
 */
import { expect, test } from '@jest/globals';
import { IS_MUTATION_RUN } from '../../support/long-run.ts';
import { runS3Simulation } from '../harness/s3/s3-run.ts';

const KNOWN_SEEDS = [
  1, 2, 3, 5, 21, 30, 31, 33, 49, 59, 61, 73, 83, 90, 93, 105, 120, 125, 127, 128, 203, 224, 227, 308, 319, 1370853,
];
/** Any change to the model or the workload changes what a seed does, so a mutation run goes on searching. */
const SEARCHED_SEEDS = Array.from({ length: IS_MUTATION_RUN ? 400 : 0 }, (_, i) => i + 1);

test.each([...new Set([...KNOWN_SEEDS, ...SEARCHED_SEEDS])])('the S3 invariants hold for seed %i', async (seed) => {
  expect((await runS3Simulation(seed)).violation).toBeNull();
});
