import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { runS3Cluster } from '../harness/s3/s3-cluster-run.ts';
import { runS3Simulation } from '../harness/s3/s3-run.ts';
import { runSeeds } from '../../support/seed-search.ts';

const SEEDS = 100;
/** A full-node simulation takes about 15 times as long as an in-memory one. */
const FULL_NODE_SEEDS = 5;

test("each key's history is linearizable, and garbage collection leaves no orphaned data", async () => {
  const { failures, totals } = await runSeeds(runS3Simulation, SEEDS);
  expect(failures).toEqual([]);
  // Verify that the runs exercised each of these events. Operation counters are named "s3 OPERATION OUTCOME".
  for (const name of [
    'crashes',
    's3 put stored',
    's3 put precondition-failed',
    's3 complete response',
    's3 abort response',
    's3 delete version deleted',
    's3 put-tagging response',
    's3 create-bucket response',
    's3 delete-bucket response',
    's3 delete-bucket BucketNotEmpty',
  ])
    expect(totals.get(name)).toBeGreaterThan(0);
}, 120_000);

test('the S3 invariants hold on full nodes under crashes and partitions', async () => {
  expect((await runSeeds(runS3Cluster, FULL_NODE_SEEDS)).failures).toEqual([]);
}, 120_000);

test('the same seed produces the same result', async () => {
  expect(await runS3Simulation(7, ALL_RULES)).toEqual(await runS3Simulation(7, ALL_RULES));
});
