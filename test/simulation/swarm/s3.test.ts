import { expect, test } from '@jest/globals';
import { ALL_RULES } from '../../../src/common/domain/rules.ts';
import { runS3Ring } from '../harness/s3/s3-ring-run.ts';
import { runS3 } from '../harness/s3/s3-run.ts';

const SEEDS = 100;
/** Each takes as long as fifteen of the others. */
const RING_SEEDS = 5;

test('under all rules every key is as some order of operations leaves it, and nothing is left behind', async () => {
  const totals = new Map<string, number>();
  const bad: string[] = [];
  for (let seed = 1; seed <= SEEDS; seed++) {
    const { violation, counts } = await runS3(seed, ALL_RULES);
    if (violation !== null) bad.push(`seed ${seed}: ${violation}`);
    for (const [name, count] of Object.entries(counts)) totals.set(name, (totals.get(name) ?? 0) + count);
  }
  expect(bad).toEqual([]);
  // It really happened.
  for (const name of [
    'crashes',
    's3 put stored',
    's3 put precondition-failed',
    's3 complete answer',
    's3 abort answer',
    's3 delete version deleted',
    's3 label answer',
    's3 create-bucket answer',
    's3 delete-bucket answer',
    's3 delete-bucket BucketNotEmpty',
  ])
    expect(totals.get(name)).toBeGreaterThan(0);
}, 120_000);

test('the same holds over whole nodes that crash and are cut off', async () => {
  const bad: string[] = [];
  for (let seed = 1; seed <= RING_SEEDS; seed++) {
    const { violation } = await runS3Ring(seed, ALL_RULES);
    if (violation !== null) bad.push(`seed ${seed}: ${violation}`);
  }
  expect(bad).toEqual([]);
}, 120_000);

test('the same seed gives the same run', async () => {
  expect(await runS3(7, ALL_RULES)).toEqual(await runS3(7, ALL_RULES));
});
