/** One clock at a time jumps while clients use locks and lifecycle rules. */
import { expect, test } from '@jest/globals';
import { runS3Cluster } from '../harness/s3/s3-cluster-run.ts';
import { MUTANTS } from '../../../scripts/mutation/time.mutants.ts';
import { scaled } from '../../support/long-run.ts';
import { testMutantCases } from './component-case.ts';

const PROFILE = { hasLocks: true, hasLifecycle: true, deletesBucket: false, thinkMs: 800, retentionMs: 5_000 } as const;
const SEEDS = scaled([3], [1, 2, 3, 6, 9, 10]);

testMutantCases('time', MUTANTS, import.meta.filename, (source) => runS3Cluster(source, PROFILE));

test.each(SEEDS)('nothing is deleted or dated before its true time with seed %i', async (seed) => {
  expect((await runS3Cluster(seed, PROFILE)).violation).toBeNull();
});
