import { expect, test } from '@jest/globals';
import { runS3Cluster } from '../harness/s3/s3-cluster-run.ts';
import { runS3Simulation, runS3SimulationWithInvalidations } from '../harness/s3/s3-run.ts';
import { runSeeds } from '../../support/seed-search.ts';
import { scaled } from '../../support/long-run.ts';

const SEEDS = scaled(40, 400);
/** A full-node simulation takes about 30 times as long as an in-memory one. */
const FULL_NODE_SEEDS = scaled(1, 3);

test('the object model matches the reference model, delivers every change and leaks nothing', async () => {
  const { failures, totals } = await runSeeds(runS3Simulation, SEEDS);
  expect(failures).toEqual([]);
  // Verify that the runs exercised each of these events. Requests are counted as "KIND RESULT".
  for (const name of [
    'crashes',
    'retries',
    'put created',
    'put unknown',
    'put PreconditionFailed',
    'put ObjectLocked',
    'copy created',
    'copy SourceChanged',
    'delete created',
    'delete-version destroyed',
    'delete-version ObjectLocked',
    'protect updated',
    'complete created',
    'complete NoSuchUpload',
    'abort aborted',
    'abort NoSuchUpload',
    'set-versioning updated',
    'deleted buckets',
    'commits by jobs',
    'event deliveries',
    'latest-state deliveries',
  ])
    expect(totals.get(name)).toBeGreaterThan(0);
}, 300_000);

test('the S3 invariants hold if cache invalidations replace the waits', async () => {
  expect((await runSeeds(runS3SimulationWithInvalidations, SEEDS)).failures).toEqual([]);
}, 300_000);

test('the S3 invariants hold on full nodes under crashes, partitions and membership changes', async () => {
  expect((await runSeeds((seed) => runS3Cluster(seed), FULL_NODE_SEEDS)).failures).toEqual([]);
}, 300_000);

test('the same seed produces the same result', async () => {
  expect(await runS3Simulation(7)).toEqual(await runS3Simulation(7));
});
