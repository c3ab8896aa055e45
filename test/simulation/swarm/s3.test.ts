import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { runS3Ring } from '../harness/s3/s3-ring-run.ts';
import { runS3 } from '../harness/s3/s3-run.ts';

const SEEDS = 100;
/** A full-node simulation takes about 15 times as long as an in-memory one. */
const FULL_NODE_SEEDS = 5;

test("each key's history is linearizable, and garbage collection leaves no orphaned data", async () => {
  const totals = new Map<string, number>();
  const failures: string[] = [];
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { violation, counts } = await runS3(seed, ALL_RULES);
    if (violation !== null) failures.push(`seed ${seed}: ${violation}`);
    for (const [name, count] of Object.entries(counts)) totals.set(name, (totals.get(name) ?? 0) + count);
  }
  expect(failures).toEqual([]);
  // Verify that the runs exercised each of these events. Operation counters are named "s3 OPERATION OUTCOME".
  // The "label" operation sets an object tag.
  for (const name of [
    'crashes',
    's3 put stored',
    's3 put precondition-failed',
    's3 complete response',
    's3 abort response',
    's3 delete version deleted',
    's3 label response',
    's3 create-bucket response',
    's3 delete-bucket response',
    's3 delete-bucket BucketNotEmpty',
  ])
    expect(totals.get(name)).toBeGreaterThan(0);
}, 120_000);

test('the S3 invariants hold on full nodes under crashes and partitions', async () => {
  const failures: string[] = [];
  for (let seed = 1; seed <= FULL_NODE_SEEDS; seed++) {
    const { violation } = await runS3Ring(seed, ALL_RULES);
    if (violation !== null) failures.push(`seed ${seed}: ${violation}`);
  }
  expect(failures).toEqual([]);
}, 120_000);

test('the same seed produces the same result', async () => {
  expect(await runS3(7, ALL_RULES)).toEqual(await runS3(7, ALL_RULES));
});
