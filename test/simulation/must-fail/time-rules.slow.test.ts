/**
 * One clock at a time jumps while clients use locks and lifecycle rules. Some of these seeds must fail with each mutant
 * of the clock monitor in scripts/mutation/time.mutants.ts.
 */
import { expect, test } from '@jest/globals';
import { runS3Cluster } from '../harness/s3/s3-cluster-run.ts';

const PROFILE = { hasLocks: true, hasLifecycle: true, deletesBucket: false, thinkMs: 800, retentionMs: 5_000 } as const;

test.each([1, 2, 3, 6, 9, 10])('nothing is deleted or dated before its true time with seed %i', async (seed) => {
  expect((await runS3Cluster(seed, PROFILE)).violation).toBeNull();
});
